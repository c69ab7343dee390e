/**
 * Sends alerts. Each destination has its own job and state machine (alert-state.ts), so that a slow
 * receiver delays no other. The systemd journal is treated as one more destination.
 *
 * A destination gets messages about *incidents*, which open and end, and *announcements*, which
 * report single events such as a new admin (invariant A14). A destination of the kind "heartbeat"
 * gets neither: it is pinged regularly, so that an external service notices when the pings stop.
 */
import { isDeepStrictEqual } from "node:util";
import { type Clock, exponentialBackoffMs } from "../../cluster/base/clock.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { MINUTE_MS } from "../../cluster/base/units.ts";
import {
  type Announcement,
  describeAnnouncement,
} from "../../cluster/coordination/announcements.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { JobRunner, ScheduledJob } from "../../cluster/jobs/job-runner.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import {
  AlertState,
  type DeliveryRecord,
  deliveryRecord,
  EMPTY_RECORD,
  type Notice,
  type Observation,
} from "./alert-state.ts";
import type { Destination } from "./destination.ts";
import { formatJournalLines } from "./journal.ts";
import { composeMessage, type sendMessage } from "./send.ts";

/** The ID of the journal's delivery record. */
export const JOURNAL = "journal";
export const OBSERVE_INTERVAL_MS = 5_000;
const MIN_MESSAGE_GAP_MS = 30_000;
/** Keeps a chat message short enough to avoid truncation. */
const ANNOUNCEMENTS_PER_MESSAGE = 3;
const HEARTBEAT_INTERVAL_MS = MINUTE_MS;
const FIRST_RETRY_MS = 10_000;
const MAX_RETRY_MS = 5 * MINUTE_MS;
/** `quietMs` is rounded down to this step when it is saved, so that it rarely causes a write. */
const QUIET_STEP_MS = 10 * MINUTE_MS;

const DAMAGE = "The record of sent alerts was damaged, so some may be missing or repeated";
/**
 * Replaces a record that cannot be decoded. No incident matches its entry, so the destination is
 * told about the damage once, as if an incident had been resolved.
 */
const DAMAGED_RECORD: DeliveryRecord = {
  entries: new Map([["alert-record", { headline: DAMAGE, codes: [], level: 0 }]]),
  quietMs: 0,
  lastError: DAMAGE,
};

export function decodeDeliveryRecord(data: Uint8Array | undefined): DeliveryRecord {
  if (data === undefined) return EMPTY_RECORD;
  return tryDecode(deliveryRecord, data) ?? DAMAGED_RECORD;
}

export interface DispatcherOptions {
  readonly clock: Clock;
  readonly jobs: JobRunner;
  /** Whether an incident is reported even if it ends before a delivery succeeds. */
  readonly reportsMissed: boolean;
  readonly sendMessage: typeof sendMessage;
  readonly announcements?: {
    listUnsent(id: string): Promise<Announcement[]>;
    markSent(id: string, number: number): Promise<void>;
  };
  /** Whether incidents also go to `writeJournal`. */
  readonly hasJournal: boolean;
  writeJournal(lines: Uint8Array): Promise<void>;
  observe(): Promise<Observation>;
  /** Reads a destination's delivery record. Resolves with undefined if there is none. */
  load(id: string): Promise<Uint8Array | undefined>;
  save(id: string, record: Uint8Array): Promise<void>;
}

/**
 * Starts the journal's job, if there is a journal. Returns a function that takes the current
 * destinations, and starts and stops jobs to match. It compares only their IDs, so a changed
 * destination needs a new ID.
 */
export function startDispatcher(options: DispatcherOptions) {
  const { jobs, writeJournal, sendMessage } = options;
  const running = new Map<string, ScheduledJob>();
  const send: Receiver["send"] = (notices) => writeJournal(formatJournalLines(notices));
  if (options.hasJournal)
    jobs.start(new DeliveryJob({ id: JOURNAL, name: JOURNAL, send }, options));
  return (destinations: readonly Destination[]): void => {
    for (const [id, job] of running) {
      if (destinations.some((each) => each.id === id)) continue;
      void job.stop();
      running.delete(id);
    }
    for (const each of destinations.filter(({ id }) => !running.has(id))) {
      const send: Receiver["send"] = (notices) => sendMessage(each, composeMessage(notices));
      running.set(each.id, jobs.start(new DeliveryJob({ ...each, send }, options)));
    }
  };
}

interface Receiver extends Pick<Destination, "id" | "name"> {
  readonly kind?: Destination["kind"];
  send(notices: readonly Notice[]): Promise<void>;
}

class DeliveryJob {
  readonly name: string;
  readonly deletesData = false;
  readonly intervalMs = OBSERVE_INTERVAL_MS;
  readonly #options: Receiver & DispatcherOptions;
  #state: AlertState | undefined;
  #saved = EMPTY_RECORD;
  #nextSendAtMs = Number.NEGATIVE_INFINITY;
  #failureCount = 0;

  constructor(receiver: Receiver, options: DispatcherOptions) {
    this.name = `alerts to ${receiver.name}`;
    this.#options = { ...options, ...receiver };
  }

  async run(signal: AbortSignal, alerts: JobAlerts): Promise<void> {
    const { name, kind, clock, reportsMissed, observe } = this.#options;
    const state = await this.#loadState();
    const observation = await observe();
    if (kind === "heartbeat") {
      // A heartbeat carries no incidents or announcements. It stops while no incident could be
      // reported, as on a controller that is cut off from the quorum.
      if (observation.isComplete && this.#maySend()) await this.#deliver(state, signal);
    } else {
      state.observe(observation, clock.nowMs());
      // Only a delivery clears `lastError`, so send a message even if there is nothing to report.
      const mustClearError = reportsMissed && state.record.lastError !== undefined;
      const hasMessage = state.isDue || mustClearError;
      if (hasMessage && observation.isComplete && this.#maySend())
        await this.#deliver(state, signal);
      if (this.#maySend()) await this.#announce(state);
    }
    await this.#save(state, signal);
    if (state.record.lastError) alerts.raise("ALERT_FAILED", `${name}: ${state.record.lastError}`);
  }

  /** Only the first call reads the delivery record. */
  async #loadState(): Promise<AlertState> {
    if (this.#state === undefined) {
      const { id, load } = this.#options;
      this.#saved = decodeDeliveryRecord(await load(id));
      this.#state = new AlertState(this.#saved);
    }
    return this.#state;
  }

  /** Whether the pause after the previous attempt has ended. */
  #maySend(): boolean {
    return this.#options.clock.nowMs() >= this.#nextSendAtMs;
  }

  async #deliver(state: AlertState, signal: AbortSignal): Promise<void> {
    const { reportsMissed } = this.#options;
    const notices = state.listNotices();
    if (reportsMissed) state.markPending(notices);
    // Save before sending, so that a failover cannot lose a pending incident (invariant A12).
    await this.#save(state, signal);
    const isAccepted = await this.#send(state, notices);
    if (isAccepted) state.markDelivered(notices);
  }

  async #announce(state: AlertState): Promise<void> {
    const { id, announcements } = this.#options;
    if (announcements === undefined) return;
    const unsent = await announcements.listUnsent(id);
    const batch = unsent.slice(0, ANNOUNCEMENTS_PER_MESSAGE);
    const last = batch.at(-1);
    if (last === undefined) return;
    const isAccepted = await this.#send(state, batch.map(toNotice));
    if (isAccepted) await announcements.markSent(id, last.number);
  }

  /**
   * Returns whether the receiver accepted the message, and sets the time of the next attempt. A
   * failure is stored in `lastError` instead of being thrown.
   */
  async #send(state: AlertState, notices: readonly Notice[]): Promise<boolean> {
    const { clock, kind, send } = this.#options;
    let pauseMs = kind === "heartbeat" ? HEARTBEAT_INTERVAL_MS : MIN_MESSAGE_GAP_MS;
    try {
      await send(notices);
      this.#failureCount = 0;
    } catch (error) {
      state.record = { ...state.record, lastError: messageOf(error) };
      const maxMs = kind === "heartbeat" ? pauseMs : MAX_RETRY_MS;
      pauseMs = exponentialBackoffMs(this.#failureCount, FIRST_RETRY_MS, maxMs);
      this.#failureCount += 1;
    }
    this.#nextSendAtMs = clock.nowMs() + pauseMs;
    return this.#failureCount === 0;
  }

  /** Stores the delivery record if it has changed. Throws if the job has been stopped. */
  async #save({ record }: AlertState, signal: AbortSignal): Promise<void> {
    // A controller that has stepped down must not overwrite its successor's record.
    signal.throwIfAborted();
    const rounded = { ...record, quietMs: record.quietMs - (record.quietMs % QUIET_STEP_MS) };
    if (isDeepStrictEqual(rounded, this.#saved)) return;
    await this.#options.save(this.#options.id, encode(deliveryRecord, rounded));
    this.#saved = rounded;
  }
}

function toNotice(entry: Announcement): Notice {
  const id = `${entry.topic}:${entry.wallMs}.${entry.number}`;
  return { id, event: "announced", severity: "HEALTH_WARN", headline: describeAnnouncement(entry) };
}
