/**
 * Measures the history of each "subject", a volume or file system, and compares it with its budget
 * (invariant H19).
 *
 * A budget is a size in bytes. A subject that exceeds it gets snapshots less often: its interval is
 * doubled one or more times. No history is deleted. The snapshot jobs only read the saved result
 * (see usage.ts), so a slow measurement never delays them.
 */
import { isDeepStrictEqual } from "node:util";
import { yieldTurn } from "../../cluster/base/clock.ts";
import { formatBytes, formatDuration } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import { HOUR_MS, MINUTE_MS } from "../../cluster/base/units.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { HistoryKind } from "../view/history.ts";
import type { HistoryAdapter, ScheduledKind, ScheduledSubject } from "./scheduler.ts";
import { computeCurrentInterval, computeInterval } from "./timeline.ts";
import {
  isFresh,
  readSavedUsage,
  type SavedUsage,
  saveTotal,
  saveUsage,
  type TotalUsage,
} from "./usage.ts";

/** The default budget of a subject without a size limit is at least this share of its pool. */
const POOL_SHARE = 0.1;
/** The interval doubles for each started share of this size by which history exceeds the budget. */
const STEP_SHARE = 0.1;
const MAX_DOUBLINGS = 7;
/** After a measurement, the next one waits for this multiple of its duration. */
const PAUSE_FACTOR = 10;
/**
 * The same subject is measured again after this multiple, within limits, or once its fingerprint
 * changes.
 */
const REPEAT_FACTOR = 1_000;
const IDLE_REPEAT_MS = 6 * HOUR_MS;
const REVIEWS_PER_TURN = 200;

type ReadPool = ScheduledKind["readPool"];

interface Entry {
  subject: ScheduledSubject;
  /** The contents of the subject's znode. */
  saved: SavedUsage | undefined;
  /** The latest measurement, which the next `review` saves. */
  measured: SavedUsage["measured"];
  /** The next measurement is due at this time, or once the subject has another fingerprint. */
  dueMs: number;
  fingerprint?: string;
}

export class HistoryBudgets {
  /** The pause before the next measurement. Undefined if none was due. */
  pauseMs: number | undefined;
  readonly #kind: HistoryKind;
  readonly #client: ZooKeeperClient;
  readonly #log: Log;
  readonly #entries = new Map<string, Entry>();
  #total: TotalUsage | undefined;

  constructor(kind: HistoryKind, client: ZooKeeperClient, log: Log) {
    this.#kind = kind;
    this.#client = client;
    this.#log = log;
  }

  /** Saves each changed result, and raises an alert for each subject that is over its budget. */
  async review(subjects: readonly ScheduledSubject[], readPool: ReadPool, alerts: JobAlerts) {
    const client = this.#client;
    const kind = this.#kind;
    const ids = new Set(subjects.map(({ id }) => id));
    for (const id of this.#entries.keys()) if (!ids.has(id)) this.#entries.delete(id);
    const poolIds = new Set(subjects.flatMap(({ pools }) => pools));
    const pools = new Map([...poolIds].map((id) => [id, readPool(id)]));
    const total = { bytes: 0, liveBytes: 0, isComplete: true };
    for (const [index, subject] of subjects.entries()) {
      if (index % REVIEWS_PER_TURN === 0) await yieldTurn(client.clock);
      const entry = this.#entries.get(subject.id) ?? (await this.#load(subject));
      entry.subject = subject;
      const usage = applyBudget(entry, pools, Math.round(client.clock.wallMs()));
      if (!isDeepStrictEqual(usage, entry.saved)) await saveUsage(client, kind, subject.id, usage);
      entry.saved = usage;
      total.liveBytes += usage.measured?.liveBytes ?? 0;
      if (usage.measured) total.bytes += usage.measured.bytes;
      else total.isComplete = false;
      if (usage.doublings)
        alerts.raise("HISTORY_OVER_BUDGET", describeExcess(kind, subject, usage));
    }
    if (!isDeepStrictEqual(total, this.#total)) await saveTotal(client, kind, total);
    this.#total = total;
  }

  /**
   * Measures one subject that is due, and sets `pauseMs`. It knows only the subjects that `review`
   * has seen. A failed measurement is logged, and keeps the previous result.
   */
  async measureNext(measure: HistoryAdapter["measure"], signal: AbortSignal) {
    const { clock } = this.#client;
    const startMs = clock.nowMs();
    const entry = [...this.#entries.values()].find(
      ({ subject, dueMs, fingerprint }) => dueMs <= startMs || fingerprint !== subject.fingerprint,
    );
    this.pauseMs = undefined;
    if (entry === undefined) return;
    const { subject } = entry;
    // Moving the entry to the end gives every other subject its turn first.
    this.#entries.delete(subject.id);
    this.#entries.set(subject.id, entry);
    const sizes = await measure(subject, signal).catch((error: unknown) => {
      signal.throwIfAborted();
      this.#log.warn(`cannot measure the history of ${this.#kind}:${subject.name}`, { error });
    });
    if (sizes) entry.measured = { ...sizes, atMs: Math.round(clock.wallMs()) };
    const durationMs = clock.nowMs() - startMs;
    const intervalMs = computeInterval(subject.periodMs);
    const repeatMs = Math.min(Math.max(MINUTE_MS, REPEAT_FACTOR * durationMs), intervalMs);
    entry.dueMs = clock.nowMs() + (sizes && subject.isIdle ? IDLE_REPEAT_MS : repeatMs);
    entry.fingerprint = subject.fingerprint;
    // Make the next review save the total even if it is unchanged, which replaces a damaged record.
    this.#total = undefined;
    this.pauseMs = Math.min(PAUSE_FACTOR * durationMs, HOUR_MS);
  }

  async #load(subject: ScheduledSubject): Promise<Entry> {
    const saved = await readSavedUsage(this.#client, this.#kind, subject.id);
    const entry = { subject, saved, measured: saved?.measured, dueMs: -Infinity };
    this.#entries.set(subject.id, entry);
    return entry;
  }
}

/** Returns the usage to save. Without a recent measurement or a budget, nothing is slowed. */
function applyBudget(entry: Entry, pools: Map<PoolId, ReturnType<ReadPool>>, wallMs: number) {
  const { subject, saved } = entry;
  const measured = isFresh(entry.measured, wallMs) ? entry.measured : undefined;
  const poolBytes = pools.get(subject.pools[0])?.bytes;
  const held = holdDefault(entry, computeDefault(subject, measured, poolBytes), wallMs);
  const budgetBytes = subject.budgetBytes ?? held.defaultBytes;
  const takesSnapshots = !subject.isRemoved && subject.periodMs > 0;
  let doublings = 0;
  if (measured && budgetBytes && takesSnapshots)
    doublings = countDoublings(measured.bytes, budgetBytes, saved);
  const isNearlyFull = subject.pools.some((pool) => pools.get(pool)?.isNearlyFull);
  return { measured, ...held, budgetBytes, doublings, isNearlyFull };
}

/** Returns the default budget, or undefined if its inputs are not known yet. */
function computeDefault(
  { maxBytes }: ScheduledSubject,
  measured: SavedUsage["measured"],
  poolBytes: number | undefined,
): number | undefined {
  if (maxBytes > 0) return maxBytes;
  if (measured === undefined || poolBytes === undefined) return undefined;
  if (poolBytes === 0) return 0;
  return Math.max(measured.liveBytes, Math.ceil(POOL_SHARE * poolBytes));
}

function countDoublings(bytes: number, budgetBytes: number, saved: SavedUsage | undefined): number {
  const steps = Math.ceil((bytes / budgetBytes - 1) / STEP_SHARE);
  if (steps > 0) return Math.min(steps, MAX_DOUBLINGS);
  // A subject that was over this budget stays slowed until it is a whole step below it.
  const wasOver = saved?.budgetBytes === budgetBytes && saved.doublings > 0;
  return wasOver && steps === 0 ? 1 : 0;
}

/**
 * Returns the default budget to use, given the newly computed `bytes`. It rises at once, but falls
 * only after a whole period, to the highest value computed in that time. Otherwise a stolen API key
 * could slow the snapshots by lowering the default's inputs (invariant H20).
 */
function holdDefault({ subject, saved }: Entry, bytes: number | undefined, wallMs: number) {
  const { defaultBytes, hold } = saved ?? {};
  if (bytes === undefined) return { defaultBytes, hold };
  const sinceMs = hold?.sinceMs ?? wallMs;
  const maxBytes = Math.max(bytes, hold?.maxBytes ?? 0);
  const isHeld = bytes < (defaultBytes ?? 0) && Math.abs(wallMs - sinceMs) < subject.periodMs;
  if (isHeld) return { defaultBytes, hold: { sinceMs, maxBytes } };
  return { defaultBytes: maxBytes, hold: undefined };
}

function describeExcess(kind: HistoryKind, subject: ScheduledSubject, usage: SavedUsage): string {
  const { measured, budgetBytes = 0 } = usage;
  const interval = formatDuration(computeCurrentInterval(subject.periodMs, usage));
  // Suggest a power of two, which keeps the text the same from one measurement to the next.
  const enough = formatBytes(2 ** Math.ceil(Math.log2(1.5 * (measured?.bytes ?? 0))));
  const command = `kelp ${kind} set ${subject.name} --history-budget ${enough.replace(" ", "")}`;
  return `${kind}:${subject.name} has exceeded its budget of ${formatBytes(budgetBytes)}, and now gets a snapshot every ${interval}. To allow more, run "${command}".`;
}
