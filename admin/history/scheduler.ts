/**
 * Runs one job for each "subject", a volume or file system that has history, so that each can fail
 * or hang alone. The job takes and drops snapshots (see timeline.ts).
 *
 * The "backup" here is the controller's copy of the volume or file system catalog in the
 * coordinator (see recovery/catalog-backup.ts), which is split into partitions. It shows which jobs
 * are needed. Until one is, the scheduler opens no connection to the OSDs. The backup can be stale,
 * so each run reads the subject's record from the catalog itself.
 */
import type { ServiceConnection } from "../../client/service-connection.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { yieldTurn } from "../../cluster/base/clock.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { pause, Semaphore } from "../../cluster/base/waiters.ts";
import { readHistoryClock } from "../../cluster/coordination/history-clock.ts";
import {
  ALERTS_PATH,
  HISTORY_IDLE_PATH,
  historySizePath,
} from "../../cluster/coordination/paths.ts";
import type { JobRunner, ScheduledJob } from "../../cluster/jobs/job-runner.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { deleteIfExists } from "../../cluster/zookeeper/recipe/protected-node.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { decodePartition, isComplete, type StoredBackup } from "../recovery/catalog-backup.ts";
import type { HistoryKind } from "../view/history.ts";
import { type IdleSpan, IdleSpans } from "./idle-spans.ts";
import { computeInterval, type PlanInput } from "./timeline.ts";
import { readSavedUsage } from "./usage.ts";

const MAX_CONCURRENT_RUNS = 16;
/** A run that takes longer no longer counts towards MAX_CONCURRENT_RUNS. */
const SLOW_RUN_MS = 2_000;
/** Spreads the first runs over the interval, so that they do not all queue for a slot at once. */
const START_SPACING_MS = 50;

export type ScheduledSubject = Readonly<{
  name: string;
  id: string;
  periodMs: number;
  pools: [data: PoolId, ...others: PoolId[]];
  /** The volume's size, or the file system's quota. 0 means no limit. */
  maxBytes: number;
  budgetBytes?: number | undefined;
  isRemoved: boolean;
  /** A summary of the record. When it changes, the history is measured again (see budgets.ts). */
  fingerprint: string;
  /** Whether the history's size stays the same until `fingerprint` changes. */
  isIdle: boolean;
}>;
type HistorySizes = Readonly<{ bytes: number; liveBytes: number }>;
export type RunInput = Omit<PlanInput, "time"> & { readonly signal: AbortSignal };

export interface HistoryAdapter {
  readonly connection: Pick<ServiceConnection, "client" | "close" | "createJobRunner">;
  /**
   * Carries out `planHistory`. Returns a span if the data is unchanged since the last snapshot.
   * Returns undefined otherwise, and if the subject no longer exists.
   */
  maintain(subject: ScheduledSubject, input: RunInput): Promise<IdleSpan | undefined>;
  /** Fails instead of waiting for unavailable data. Returns undefined if the subject is gone. */
  measure(ref: ScheduledSubject, signal: AbortSignal): Promise<HistorySizes | undefined>;
}

export interface ScheduledKind {
  readonly name: HistoryKind;
  readonly noun: string;
  /** Decodes a catalog record. Returns undefined unless it has history. */
  parse(value: Uint8Array): ScheduledSubject | undefined;
  open(): Promise<HistoryAdapter>;
  readPool(pool: PoolId): Readonly<{ bytes?: number; isNearlyFull: boolean }>;
}

/** The subjects in one partition of the backup, and their jobs. */
type Partition = Readonly<{
  data: Uint8Array | undefined;
  subjects: readonly ScheduledSubject[];
  jobs: Map<string, ScheduledJob>;
}>;

export class HistoryScheduler {
  /** Undefined until a complete and undamaged backup of the catalog has been read. */
  subjects: readonly ScheduledSubject[] | undefined;
  readonly #kind: ScheduledKind;
  readonly #client: ZooKeeperClient;
  readonly #idleSpans: IdleSpans;
  readonly #runSlots = new Semaphore(MAX_CONCURRENT_RUNS);
  readonly #partitions = new Map<string, Partition>();
  /** Whether the coordinator may have idle spans or sizes of subjects that no longer exist. */
  #mayHaveUnusedRecords = true;
  #appliedBackup: StoredBackup | undefined;
  #opened: { adapter: HistoryAdapter; runner: JobRunner } | undefined;

  constructor(kind: ScheduledKind, client: ZooKeeperClient) {
    this.#kind = kind;
    this.#client = client;
    this.#idleSpans = new IdleSpans(client, kind.name);
  }

  /**
   * Measures a subject's history. Returns undefined if it is gone, or no connection is open yet.
   */
  measure: HistoryAdapter["measure"] = async (...run) => this.#opened?.adapter.measure(...run);

  /** Starts and stops jobs to match the catalog. `signal` must abort before `stop` is called. */
  async update(backup: StoredBackup | undefined, signal: AbortSignal): Promise<void> {
    if (backup === undefined || backup === this.#appliedBackup) return;
    let startedCount = 0;
    for (const name of new Set([...this.#partitions.keys(), ...backup.partitions.keys()])) {
      const data = backup.partitions.get(name);
      const old = this.#partitions.get(name);
      if (data === old?.data) continue;
      await yieldTurn(this.#client.clock);
      const subjects = decodePartition(data).flatMap(({ value }) => this.#kind.parse(value) ?? []);
      if (subjects.length > 0 && this.#opened === undefined) this.#opened = await this.#open();
      // `stop` may have run before `#open` finished. Call it again to close that connection.
      if (signal.aborted) return this.stop();
      const jobs: Partition["jobs"] = new Map();
      for (const subject of subjects) {
        const key = `${subject.id} ${subject.name} ${subject.periodMs}`;
        if (jobs.has(key)) continue;
        let job = old?.jobs.get(key);
        if (job === undefined) {
          job = this.#startJob(subject, startedCount);
          startedCount += 1;
        }
        jobs.set(key, job);
      }
      for (const [key, job] of old?.jobs ?? []) {
        if (jobs.has(key)) continue;
        this.#mayHaveUnusedRecords = true;
        void job.stop();
      }
      this.#partitions.set(name, { data, subjects, jobs });
    }
    // A damaged or incomplete backup may lack subjects that still exist, so do not publish its list
    // or delete any records.
    if (backup.isDamaged || !isComplete(backup)) return;
    this.subjects = [...this.#partitions.values()].flatMap(({ subjects }) => subjects);
    if (this.#mayHaveUnusedRecords)
      await this.#removeRecordsExcept(new Set(this.subjects.map(({ id }) => id)));
    this.#mayHaveUnusedRecords = false;
    this.#appliedBackup = backup;
  }

  #startJob(subject: ScheduledSubject, position: number): ScheduledJob {
    const { adapter, runner } = assertDefined(this.#opened, "the connection");
    const name = `history of ${this.#kind.noun} ${subject.name}`;
    const intervalMs = computeInterval(subject.periodMs);
    const run = (signal: AbortSignal) => this.#run(adapter, subject, signal);
    const delayMs = (position * START_SPACING_MS) % intervalMs;
    return runner.start({ name, deletesData: true, intervalMs, run }, delayMs);
  }

  /** Stops all jobs without waiting. The connection closes once they have released their locks. */
  stop(): void {
    const jobs = [...this.#partitions.values()].flatMap((each) => [...each.jobs.values()]);
    const stopped = Promise.all(jobs.map((job) => job.stop()));
    this.#opened?.runner.stop();
    stopped.then(() => this.#opened?.adapter.connection.close()).catch(() => {});
  }

  /** Deletes the saved idle spans and sizes of all other subjects. */
  async #removeRecordsExcept(ids: ReadonlySet<string>): Promise<void> {
    const { name } = this.#kind;
    for (const path of [`${HISTORY_IDLE_PATH}/${name}`, historySizePath(name)]) {
      const listed = await ignoreError("NONODE", this.#client.getChildren(path));
      for (const id of listed?.children ?? [])
        if (!ids.has(id)) await deleteIfExists(this.#client, `${path}/${id}`);
    }
  }

  async #open() {
    const adapter = await this.#kind.open();
    return { adapter, runner: adapter.connection.createJobRunner(ALERTS_PATH) };
  }

  async #run(adapter: HistoryAdapter, subject: ScheduledSubject, signal: AbortSignal) {
    const maintain = async () => {
      await adapter.connection.client.ready();
      const isNearlyFull = subject.pools.some((pool) => this.#kind.readPool(pool).isNearlyFull);
      const { doublings } = (await readSavedUsage(this.#client, this.#kind.name, subject.id)) ?? {};
      const historyClock = await readHistoryClock(this.#client);
      signal.throwIfAborted();
      const input = { historyClock, isNearlyFull, doublings, signal };
      const idle = await adapter.maintain(subject, input);
      if (idle && !signal.aborted) await this.#idleSpans.record(subject.id, idle);
    };
    await this.#runSlots.acquire();
    // The slot is released when the run ends, or earlier if the run is slow.
    const ended = new AbortController();
    void pause(this.#client.clock, SLOW_RUN_MS, ended.signal).then(() => this.#runSlots.release());
    await maintain().finally(() => ended.abort());
  }
}
