/**
 * Runs one job for each volume or file system that has history, so that each can fail or hang alone.
 *
 * The controller's backup of the catalog shows which jobs are needed. Until one is, the scheduler
 * opens no connection. The backup can be stale, so each run reads its own record.
 */
import type { ServiceConnection } from "../../client/service-connection.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { pause, Semaphore } from "../../cluster/base/waiters.ts";
import { readHistoryClock } from "../../cluster/coordination/history-clock.ts";
import { ALERTS_PATH } from "../../cluster/coordination/paths.ts";
import type { JobRunner, ScheduledJob } from "../../cluster/jobs/job-runner.ts";
import { isPoolNearlyFull } from "../../cluster/map/osd-map-placement.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { decodeBackup, type StoredBackup } from "../recovery/catalog-backup.ts";
import type { HistoryKind } from "../view/history.ts";
import { type IdleSpan, IdleSpans } from "./idle-spans.ts";
import { computeInterval, type PlanInput } from "./timeline.ts";

const MAX_CONCURRENT_RUNS = 4;
/** A run that takes longer no longer counts towards MAX_CONCURRENT_RUNS. */
const SLOW_RUN_MS = 2_000;

export type ScheduledSubject = Readonly<{
  name: string;
  id: string;
  periodMs: number;
  pools: PoolId[];
}>;
export type RunInput = Omit<PlanInput, "time"> & { readonly signal: AbortSignal };

export interface HistoryAdapter {
  readonly connection: Pick<ServiceConnection, "client" | "close" | "createJobRunner">;
  /** Carries out `planHistory`, and reports unchanged data. The subject may no longer exist. */
  maintain(subject: ScheduledSubject, input: RunInput): Promise<IdleSpan | undefined>;
}

export interface ScheduledKind {
  readonly name: HistoryKind;
  readonly noun: string;
  /** Decodes a catalog record. Returns undefined unless it has history. */
  parse(value: Uint8Array): ScheduledSubject | undefined;
  open(): Promise<HistoryAdapter>;
}

export class HistoryScheduler {
  readonly #kind: ScheduledKind;
  readonly #client: ZooKeeperClient;
  readonly #idleSpans: IdleSpans;
  readonly #slots = new Semaphore(MAX_CONCURRENT_RUNS);
  readonly #jobs = new Map<string, ScheduledJob>();
  #backup: StoredBackup | undefined;
  #opened: { adapter: HistoryAdapter; runner: JobRunner } | undefined;

  constructor(kind: ScheduledKind, client: ZooKeeperClient) {
    this.#kind = kind;
    this.#client = client;
    this.#idleSpans = new IdleSpans(client, kind.name);
  }

  /** Starts and stops jobs to match the catalog. `signal` must abort before `stop` is called. */
  async update(backup: StoredBackup | undefined, signal: AbortSignal): Promise<void> {
    if (backup === undefined || backup === this.#backup) return;
    const all = decodeBackup(backup)?.entries.flatMap(({ value }) => this.#kind.parse(value) ?? []);
    const wanted = new Map(all?.map((each) => [`${each.id} ${each.name} ${each.periodMs}`, each]));
    for (const [key, job] of this.#jobs) {
      if (wanted.has(key)) continue;
      this.#jobs.delete(key);
      void job.stop();
    }
    for (const [key, subject] of wanted) {
      if (this.#jobs.has(key)) continue;
      this.#opened ??= await this.#open();
      if (signal.aborted) return this.stop();
      const { adapter, runner } = this.#opened;
      const job = runner.start({
        name: `history of ${this.#kind.noun} ${subject.name}`,
        deletesData: true,
        intervalMs: computeInterval(subject.periodMs),
        run: (signal) => this.#run(adapter, subject, signal),
      });
      this.#jobs.set(key, job);
    }
    if (all) await this.#idleSpans.removeExcept(new Set(all.map(({ id }) => id)));
    this.#backup = backup;
  }

  /** Closes the connection once the running jobs have released their locks. */
  stop(): void {
    const stopped = Promise.all([...this.#jobs.values()].map((job) => job.stop()));
    this.#opened?.runner.stop();
    stopped.then(() => this.#opened?.adapter.connection.close()).catch(() => {});
  }

  async #open() {
    const adapter = await this.#kind.open();
    return { adapter, runner: adapter.connection.createJobRunner(ALERTS_PATH) };
  }

  async #run(adapter: HistoryAdapter, subject: ScheduledSubject, signal: AbortSignal) {
    const maintain = async () => {
      const map = await adapter.connection.client.ready();
      const isNearlyFull = subject.pools.some((pool) => isPoolNearlyFull(map, pool));
      const historyClock = await readHistoryClock(this.#client);
      signal.throwIfAborted();
      const idle = await adapter.maintain(subject, { historyClock, isNearlyFull, signal });
      if (idle && !signal.aborted) await this.#idleSpans.record(subject.id, idle);
    };
    await this.#slots.acquire();
    const ended = new AbortController();
    void pause(this.#client.clock, SLOW_RUN_MS, ended.signal).then(() => this.#slots.release());
    await maintain().finally(() => ended.abort());
  }
}
