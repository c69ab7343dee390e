/**
 * Replicates all buckets, as a job of the first gateway.
 *
 * With one sender, a key's versions arrive in order, and a remote's bandwidth limit is exact. Two
 * gateways can both believe that they are the first, so the sender also holds a lease (invariant X39):
 * it stops unless it has read its own ID within LEASE_MS, and a successor waits for longer than that.
 */
import { isDeepStrictEqual } from "node:util";
import type { S3Client } from "../../client/s3/s3-client.ts";
import { PromiseCache } from "../../cluster/base/cache.ts";
import type { Timer } from "../../cluster/base/clock.ts";
import { coalesce } from "../../cluster/base/concurrency.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { formatDuration, formatQuantity } from "../../cluster/base/format.ts";
import { pause, Semaphore } from "../../cluster/base/waiters.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { MAX_REMOTES, type Remote, remoteRecord } from "../remotes/remote.ts";
import type { RemoteStore } from "../remotes/remote-store.ts";
import { ignoreMissingBucket } from "../store/bucket-errors.ts";
import { parseBucketObjectName, qualifiedName } from "../store/bucket-record.ts";
import type { Replication } from "../store/bucket-replication.ts";
import type { Bucket } from "../store/buckets.ts";
import { listMarked, listMarkedShards, WHOLE_POOL } from "../store/marks.ts";
import type { IndexPool, PoolListing } from "../store/operation.ts";
import {
  MAX_LAG_MS,
  ReplicationBoard,
  type ReplicationReport,
  WAKEUP_INTERVAL_MS,
} from "../store/replication-status.ts";
import { BucketStream, type Link, type StreamServices } from "./bucket-stream.ts";
import { MAX_CONCURRENT_KEYS, MAX_LARGE_TRANSFERS } from "./copy.ts";
import { findRemote } from "./destination.ts";
import { type MarkedShards, PendingQueue } from "./pending-queue.ts";
import { SWEEP_INTERVAL_MS } from "./scheduler.ts";
import { describeError } from "./sender.ts";

/** The interval of the job, which raises the health check and starts the replicator when needed. */
export const REPLICATION_INTERVAL_MS = 3_000;
export const LEASE_MS = 5_000;
const TAKEOVER_MS = 1.2 * LEASE_MS;
/** A replaced sender waits this long, so that two contenders take turns instead of both waiting. */
const REPLACED_PAUSE_MS = 30_000;
const IDLE_SWEEP_INTERVAL_MS = 60_000;
/** The health check is raised when an error has lasted this long, or the lag exceeds MAX_LAG_MS. */
const MAX_ERROR_MS = 60_000;
/** Large versions in progress per remote. Their requests take turns. */
const MAX_LARGE_VERSIONS = 256;

export type ReplicatorOptions = StreamServices &
  IndexPool &
  PoolListing & {
    readonly remotes: Pick<RemoteStore, "get">;
    readonly newId: () => string;
    connect(remote: Remote): S3Client;
  };

export class Replicator {
  readonly #options: ReplicatorOptions;
  readonly #board: ReplicationBoard;
  readonly #id: string;
  readonly #remotes: PromiseCache<Remote>;
  /** Keyed by bucket ID. */
  readonly #streams = new Map<string, BucketStream>();
  /** Keyed by the remote's name. */
  readonly #links = new Map<string, Link>();
  /** Errors that no bucket's status shows, by subject. Each sweep retries their work. */
  readonly #errors = new Map<string, string>();
  readonly #listShards = coalesce(() => listPendingShards(this.#options));
  #session: Promise<void> | undefined;
  #sweptAtMs = -Infinity;
  #isPaused = false;

  constructor(options: ReplicatorOptions) {
    this.#options = options;
    this.#board = new ReplicationBoard(options);
    this.#id = options.newId();
    this.#remotes = new PromiseCache(options.clock, { ttlMs: 1_000, maxSize: MAX_REMOTES });
  }

  get reports(): readonly (readonly [bucket: string, ReplicationReport])[] {
    return [...this.#streams.values()].flatMap(({ bucket, report }) =>
      report ? [[qualifiedName(bucket, ":"), report] as const] : [],
    );
  }

  /** Sending continues in the background, until it is paused or aborted, or no bucket is replicated. */
  async run(signal: AbortSignal, alerts: JobAlerts, { isPaused = false } = {}): Promise<void> {
    this.#isPaused = isPaused;
    if (isPaused) return;
    for (const [bucket, report] of this.reports) {
      const delay = describeDelay(report, this.#options.clock.wallMs());
      if (delay !== undefined) alerts.raise("REPLICATION_DELAYED", `bucket ${bucket}: ${delay}`);
    }
    for (const [subject, error] of this.#errors)
      alerts.raise("REPLICATION_DELAYED", `${subject}: ${error}`);
    this.#session ??= this.#isolate("replication", () => this.#runSession(signal)).finally(() => {
      this.#session = undefined;
    });
  }

  async #runSession(jobSignal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    const first = await this.#board.poll();
    this.#errors.delete("replication");
    if (first.woken.length === 0 && !(await this.#hasMarkedWork())) return;
    if (first.senderId !== this.#id) {
      await this.#board.claim(this.#id);
      if (first.senderId !== undefined) await pause(clock, TAKEOVER_MS, jobSignal);
    }
    if (jobSignal.aborted) return;
    const session = new AbortController();
    const end = (): void => {
      session.abort();
      for (const stream of this.#streams.values()) stream.stop();
      for (const { client } of this.#links.values()) client.close();
      this.#links.clear();
      this.#sweptAtMs = -Infinity;
    };
    jobSignal.addEventListener("abort", end);
    const isReplaced = await this.#holdLease(session.signal, end).finally(() => {
      jobSignal.removeEventListener("abort", end);
      end();
    });
    if (isReplaced) await pause(clock, REPLACED_PAUSE_MS, jobSignal);
  }

  async #hasMarkedWork(): Promise<boolean> {
    const nowMs = this.#options.clock.nowMs();
    if (nowMs - this.#sweptAtMs < IDLE_SWEEP_INTERVAL_MS) return false;
    for (const mark of ["replication", "pending"] as const) {
      if (!(await listMarked({ share: WHOLE_POOL, ...this.#options }, mark).next()).done)
        return true;
    }
    this.#sweptAtMs = nowMs;
    this.#errors.clear();
    return false;
  }

  /** Resolves with true if another gateway has taken over. */
  async #holdLease(signal: AbortSignal, end: () => void): Promise<boolean> {
    const { clock } = this.#options;
    let expiry: Timer | undefined;
    try {
      for (; !signal.aborted; await pause(clock, WAKEUP_INTERVAL_MS, signal)) {
        if (this.#isPaused) break;
        const expiresAtMs = clock.nowMs() + LEASE_MS;
        const { senderId, woken } = await this.#board.poll(this.#id);
        if (senderId !== this.#id) return senderId !== undefined;
        if (expiry === undefined) void this.#keepSweeping(signal, end);
        expiry?.cancel();
        expiry = clock.after(Math.max(0, expiresAtMs - clock.nowMs()), end);
        for (const { object, keys } of woken) void this.#openNamed(object, signal, keys);
      }
      return false;
    } finally {
      expiry?.cancel();
    }
  }

  async #keepSweeping(signal: AbortSignal, end: () => void): Promise<void> {
    while (!signal.aborted) {
      this.#errors.clear();
      await this.#isolate("replication", () => this.#sweep(signal));
      await pause(this.#options.clock, SWEEP_INTERVAL_MS, signal);
      if (!signal.aborted && this.#streams.size === 0) end();
    }
  }

  async #sweep(signal: AbortSignal): Promise<void> {
    const { buckets } = this.#options;
    for await (const object of listMarked({ share: WHOLE_POOL, ...this.#options }, "replication"))
      await this.#openNamed(object, signal);
    // These buckets may have been deleted, or have lost their configuration.
    const ids = [
      ...(await this.#listShards()).buckets.keys(),
      ...(await this.#board.readAll()).keys(),
    ];
    for (const id of ids.filter((each) => !this.#streams.has(each))) {
      await this.#isolate(`bucket ${id}`, async () => {
        const bucket = await buckets.findById(id).catch(ignoreMissingBucket);
        if (bucket === undefined) await this.#board.write(id, undefined);
        else this.#open(bucket, signal);
      });
    }
  }

  #openNamed(object: string, signal: AbortSignal, keys?: readonly string[]): Promise<void> {
    return this.#isolate(object, async () => {
      const name = parseBucketObjectName(object);
      if (name !== undefined) this.#open(await this.#options.buckets.get(name), signal, keys);
    });
  }

  #open(bucket: Bucket, signal: AbortSignal, keys?: readonly string[]): void {
    this.#streams.get(bucket.id)?.wake(keys);
    if (signal.aborted || this.#streams.has(bucket.id)) return;
    const queue = new PendingQueue(this.#options, this.#listShards);
    const getLink = (replication: Replication) => this.#getLink(replication, signal);
    const stream = new BucketStream(
      { ...this.#options, board: this.#board, queue, getLink },
      bucket,
    );
    this.#streams.set(bucket.id, stream);
    void this.#isolate(`bucket ${qualifiedName(bucket, ":")}`, () => stream.run()).then(() =>
      this.#streams.delete(bucket.id),
    );
  }

  async #getLink(replication: Replication, signal: AbortSignal): Promise<Link> {
    const { remotes, connect } = this.#options;
    const remote = await this.#remotes.get(replication.remote.id, () =>
      findRemote(remotes, replication),
    );
    signal.throwIfAborted();
    const old = this.#links.get(remote.name);
    if (old && isDeepStrictEqual(encode(remoteRecord, old.remote), encode(remoteRecord, remote)))
      return old;
    old?.client.close();
    const slots = {
      smallKeys: new Semaphore(MAX_CONCURRENT_KEYS),
      largeVersions: new Semaphore(MAX_LARGE_VERSIONS),
      transfers: new Semaphore(MAX_LARGE_TRANSFERS),
    };
    const link = { remote, client: connect(remote), slots, scrubTurn: new Semaphore(1) };
    this.#links.set(remote.name, link);
    return link;
  }

  async #isolate(subject: string, work: () => Promise<void>): Promise<void> {
    await work()
      .catch(ignoreMissingBucket)
      .catch((error: unknown) => {
        // An unavailable PG raises its own health check.
        if (!isClusterError(error, "TIMEOUT")) this.#errors.set(subject, describeError(error));
      });
  }
}

async function listPendingShards({ client, pool }: PoolListing): Promise<MarkedShards> {
  const marked = { buckets: new Map<string, Map<string, number>>(), isComplete: true };
  const onUnavailable = (): void => {
    marked.isComplete = false;
  };
  const listing = { client, pool, share: WHOLE_POOL, onUnavailable };
  for await (const { bucket, object, markMs } of listMarkedShards(listing, "pending"))
    marked.buckets.set(bucket, (marked.buckets.get(bucket) ?? new Map()).set(object, markMs));
  return marked;
}

function describeDelay(report: ReplicationReport, nowMs: number): string | undefined {
  const {
    problem,
    failed,
    failures: [failure],
    oldestMs = nowMs,
  } = report;
  const lagMs = nowMs - oldestMs;
  if (problem && nowMs - problem.sinceMs >= MAX_ERROR_MS) return problem.message;
  if (failure && lagMs >= MAX_ERROR_MS)
    return `${formatQuantity(failed, "version")} failed: ${failure.reason}`;
  if (lagMs < MAX_LAG_MS) return undefined;
  // Rounding keeps the job from logging a changed alert in every run.
  return `versions have waited for ${formatDuration(lagMs - (lagMs % MAX_LAG_MS))} or more`;
}
