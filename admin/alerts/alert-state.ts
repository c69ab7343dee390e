/**
 * Decides what to tell one alert destination, and when (invariant A12). This is a state machine
 * without I/O; dispatcher.ts sends the messages.
 *
 * - An *incident* groups the health checks that have one cause, such as a failed disk.
 * - The *delivery record* lists the incidents that the destination has been told are open.
 * - A *notice* is one item of a message, such as the opening or the end of an incident.
 * - A *hold* is how long a change must last before it is reported.
 *
 * A message is the difference between the current incidents and the delivery record, so there is no
 * queue that could grow during an outage of the receiver. All times are sums of observed intervals,
 * which makes them independent of wall clocks.
 */
import { exponentialBackoffMs } from "../../cluster/base/clock.ts";
import { DAY_MS, HOUR_MS, MINUTE_MS } from "../../cluster/base/units.ts";
import { map, optional, record, str, type TypeOf, u8, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { type Incident, NO_ACTION, textList } from "../view/incidents.ts";

/** How long an incident must be open, or worse than reported, before a message is due. */
export const OPEN_HOLD_MS = 45_000;
/** How long an incident must be absent to count as ended. It doubles with each recurrence. */
export const END_HOLD_MS = MINUTE_MS;
const MAX_END_HOLD_MS = HOUR_MS;
/** A message also includes the changes that would be due within this time. */
const BATCH_MS = 15_000;
/** An incident that returns after this long does not count as flapping. */
const FLAP_WINDOW_MS = 2 * HOUR_MS;
/** A longer interval between observations is a stall, and counts only this much. */
const MAX_STEP_MS = 25_000;
/** Maximum entries in a delivery record. Further incidents wait until others have ended. */
const MAX_INCIDENTS = 256;

const deliveryEntry = record({
  /** The announced headline, which the message about the end repeats. */
  headline: str,
  codes: textList,
  /** The highest level that the receiver has accepted, or 0 before the first delivery. */
  level: u8,
});

export const deliveryRecord = versioned(
  1,
  record({
    entries: map(str, deliveryEntry, { max: MAX_INCIDENTS }),
    /** How long incidents have been open since the last message. */
    quietMs: u53,
    /** Why an attempt to send has failed. Only `markDelivered` clears it. */
    lastError: optional(str),
  }),
);
export type DeliveryRecord = TypeOf<typeof deliveryRecord>;
export const EMPTY_RECORD: DeliveryRecord = { entries: new Map(), quietMs: 0 };

export interface Observation {
  readonly incidents: readonly Incident[];
  /** An incomplete observation is ignored. */
  readonly isComplete: boolean;
  /**
   * The health checks that the observer cannot have raised yet, as after a failover. Their absence
   * ends no incident.
   */
  readonly pendingCodes: readonly string[];
}

export type Notice =
  | (Incident & { readonly event: "opened" | "worsened" | "ongoing" })
  | (Pick<Incident, "id" | "headline"> & { readonly event: "resolved" })
  | (Pick<Incident, "id" | "headline" | "severity"> & { readonly event: "announced" });

interface Timing {
  /**
   * For each level, the total time at that level or above. Absences shorter than the end hold do
   * not reset it.
   */
  activeMs: number[];
  /** How long the incident has been absent without interruption. */
  absentMs: number;
  /** How often it has been reported as resolved while flapping. Each time doubles the end hold. */
  endCount: number;
}

/** The stages of a bad disk, and those of a filling cluster, from the mildest to the worst. */
const STAGES = ["DISK_FAILING", "DISK_FAILED", "OSD_NEARFULL", "OSD_BACKFILLFULL", "OSD_FULL"];

/** An incident worsens when its level rises. Levels start at 1, and order by severity, then stage. */
function levelOf({ severity, codes }: Incident): number {
  const stage = STAGES.findLastIndex((code) => codes.includes(code)) + 1;
  return 1 + stage + (severity === "HEALTH_ERR" ? STAGES.length + 1 : 0);
}

/**
 * Whether the incident is repeated daily. A warning without a health check is not: it is an outage
 * whose data has been rebuilt.
 */
const needsReminder = ({ severity, codes }: Incident): boolean =>
  severity === "HEALTH_ERR" || codes.length > 0;

const endHoldOf = ({ endCount }: Timing): number =>
  exponentialBackoffMs(endCount, END_HOLD_MS, MAX_END_HOLD_MS);

/** Whether the incident is open, or the observation cannot show that it has ended. */
function mayBeOpen(id: string, codes: readonly string[], { incidents, pendingCodes }: Observation) {
  if (incidents.some((each) => each.id === id)) return true;
  if (codes.some((code) => pendingCodes.includes(code))) return true;
  if (isAboutHost(id)) return false;
  const hosts = incidents.filter((each) => isAboutHost(each.id));
  // A host that is down cannot report its disks.
  if (hosts.length > 0 && isAboutOsd(id)) return true;
  // A host's incident absorbs the health checks of other incidents.
  return hosts.some((host) => host.codes.some((code) => codes.includes(code)));
}

const isAboutHost = (incidentId: string): boolean => incidentId.startsWith("host:");
const isAboutOsd = (incidentId: string): boolean => incidentId.startsWith("osd:");

function needsOperator({ isMuted, isExpected, nextStep }: Incident): boolean {
  return !isMuted && !isExpected && nextStep !== NO_ACTION;
}

export class AlertState {
  record: DeliveryRecord;
  readonly #timings = new Map<string, Timing>();
  /** The incidents that need the operator. */
  #active: readonly Incident[] = [];
  #observedAtMs: number | undefined;

  constructor(stored: DeliveryRecord) {
    this.record = stored;
  }

  /** Advances the timers of all incidents. The time before an incomplete observation is lost. */
  observe(observation: Observation, nowMs: number): void {
    const { incidents, isComplete } = observation;
    const previousMs = this.#observedAtMs ?? nowMs;
    const elapsedMs = Math.round(Math.min(nowMs - previousMs, MAX_STEP_MS));
    this.#observedAtMs = nowMs;
    if (!isComplete) return;
    const { entries, quietMs, lastError } = this.record;
    this.#active = incidents
      .filter(needsOperator)
      // Do not tell a failing destination of ALERT_FAILED: it would be outdated on arrival.
      .filter(({ codes }) => !(lastError && codes.includes("ALERT_FAILED")));
    for (const incident of this.#active) {
      const timing = this.#ensureTiming(incident.id);
      const advance = (_: unknown, level: number) => (timing.activeMs[level] ?? 0) + elapsedMs;
      timing.activeMs = Array.from({ length: levelOf(incident) + 1 }, advance);
    }
    for (const id of new Set([...entries.keys(), ...this.#timings.keys()])) {
      const timing = this.#ensureTiming(id);
      const isOpen = mayBeOpen(id, entries.get(id)?.codes ?? [], observation);
      timing.absentMs = isOpen ? 0 : timing.absentMs + elapsedMs;
      if (timing.absentMs >= endHoldOf(timing)) timing.activeMs = [];
      if (timing.absentMs >= FLAP_WINDOW_MS && !entries.has(id)) this.#timings.delete(id);
    }
    if (entries.size > 0) this.record = { ...this.record, quietMs: quietMs + elapsedMs };
  }

  /** Whether a change has outlasted its hold, or the daily reminder is due. */
  get isDue(): boolean {
    const isReminderDue = this.record.quietMs >= DAY_MS;
    return this.listNotices(0).some(
      (notice) => notice.event !== "ongoing" || (isReminderDue && needsReminder(notice)),
    );
  }

  /**
   * Returns the content of the next message, which always includes the ongoing incidents. It also
   * includes the changes whose hold ends within `earlyMs`.
   */
  listNotices(earlyMs = BATCH_MS): Notice[] {
    const { entries } = this.record;
    const notices: Notice[] = [];
    let room = MAX_INCIDENTS - entries.size;
    for (const incident of this.#active) {
      const entry = entries.get(incident.id);
      const sentLevel = entry?.level ?? 0;
      const aboveSentLevelMs = this.#ensureTiming(incident.id).activeMs[sentLevel + 1] ?? 0;
      const isHeld = aboveSentLevelMs + earlyMs < OPEN_HOLD_MS;
      if (entry === undefined) {
        if (isHeld || room <= 0) continue;
        room -= 1;
      }
      if (sentLevel === 0) notices.push({ ...incident, event: "opened" });
      else notices.push({ ...incident, event: isHeld ? "ongoing" : "worsened" });
    }
    for (const [id, { headline }] of entries) {
      const timing = this.#ensureTiming(id);
      if (timing.absentMs + earlyMs >= endHoldOf(timing))
        notices.push({ id, headline, event: "resolved" });
    }
    return notices;
  }

  /** Records new incidents before the attempt, so that they are reported even if they end first. */
  markPending(notices: readonly Notice[]): void {
    const entries = new Map(this.record.entries);
    for (const notice of notices) {
      if (notice.event !== "opened" || entries.has(notice.id)) continue;
      entries.set(notice.id, { headline: notice.headline, codes: notice.codes, level: 0 });
    }
    this.record = { ...this.record, entries };
  }

  /** Records that the receiver has accepted the notices. It also clears `lastError`. */
  markDelivered(notices: readonly Notice[]): void {
    const entries = new Map(this.record.entries);
    for (const notice of notices) {
      const { id, headline } = notice;
      if (notice.event === "resolved") {
        entries.delete(id);
        const endCount = this.#ensureTiming(id).endCount + 1;
        this.#timings.set(id, { activeMs: [], absentMs: 0, endCount });
      } else if (notice.event === "opened" || notice.event === "worsened") {
        entries.set(id, { headline, codes: notice.codes, level: levelOf(notice) });
      }
    }
    this.record = { entries, quietMs: 0 };
  }

  #ensureTiming(id: string): Timing {
    const timing = this.#timings.get(id) ?? { activeMs: [], absentMs: 0, endCount: 0 };
    this.#timings.set(id, timing);
    return timing;
  }
}
