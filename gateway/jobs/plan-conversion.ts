/**
 * Moves the stripes of all buckets and their history to the pool of the applied plan (invariant Y1).
 *
 * The job stores no progress. A *pass* searches the indexes for misplaced versions, so after a restart
 * it skips those that have moved. The active controller decides when the plan is done.
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { poolOfStripes } from "../../client/class/bucket-index/index-values.ts";
import type { OwnerEntry } from "../../client/class/bucket-index/relocation-class.ts";
import { ALLOW_WHEN_FULL } from "../../client/class/space.ts";
import { AssertionError, assertDefined } from "../../cluster/base/assert.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { messageOf } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { HOUR_MS, MINUTE_MS } from "../../cluster/base/units.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { rawFactor } from "../../cluster/map/pool-info.ts";
import {
  findDestination,
  isMisplaced,
  listAllBuckets,
  type PlanPools,
  searchBucket,
} from "../history/misplaced.ts";
import type { HistoryStore } from "../history/retention.ts";
import { SegmentCopier } from "../service/segment-copier.ts";
import { copySegment, selectBatch, type TransitionOptions } from "../service/transition.ts";
import { qualifiedName } from "../store/bucket-record.ts";
import type { Bucket } from "../store/buckets.ts";
import type { Share } from "../store/marks.ts";
import { isIndexError } from "../store/operation.ts";
import { findPoolProblem } from "../store/pool-problem.ts";
import type { StripePool } from "../store/stripes.ts";
import { createPacer } from "./pacer.ts";

const SLICE_MS = MINUTE_MS;
/** Maximum versions that are moved at once. Each holds one window of a segment in memory. */
const MAX_CONCURRENT_VERSIONS = 8;
/** While passes move nothing, the rest after each doubles between these bounds. */
const MIN_REST_MS = 10_000;
const MAX_REST_MS = HOUR_MS;
/** The rest after such a pass is also at least this many times its duration. */
const REST_FACTOR = 10;
/** While an OSD is backfillfull, copying stops once garbage takes this share of the disks. */
const MAX_GARBAGE_SHARE = 0.005;
const BYTES_PER_WEIGHT = 2 ** 40 / 0x10000;

export interface PlanConversionOptions {
  readonly gateway: TransitionOptions["gateway"];
  readonly store: HistoryStore;
  readonly map: () => OsdMap | undefined;
  readonly readPlanPools: () => PlanPools | undefined;
  /** Returns the size of the stripes that await garbage collection. */
  readonly measureGarbage: () => Promise<number>;
}

interface Misplaced {
  readonly bucket: Bucket;
  readonly key: string;
  readonly version: NonNullable<OwnerEntry["version"]>;
}

interface Pass {
  /** The iterator and its unfinished page are the cursor between the slices. */
  readonly pages: AsyncIterator<readonly Misplaced[], void>;
  page: readonly Misplaced[] | undefined;
  readonly failures: JobAlerts;
  readonly startedAtMs: number;
  movedCount: number;
}

/** Ends a slice. The next one repeats the unfinished page. */
class Interruption extends Error {}
/** An interruption that the operator must hear about. */
class TargetUnavailable extends Interruption {}

export class PlanConversion {
  readonly #options: PlanConversionOptions;
  #planEpoch: number | undefined;
  #pass: Pass | undefined;
  /** The failures of the last complete pass. */
  #failures = new JobAlerts();
  #restMs = MIN_REST_MS;
  #nextPassAtMs = 0;
  /** The disk space that this slice's copies may still take if an OSD is backfillfull. */
  #allowanceBytes = 0;

  constructor(options: PlanConversionOptions) {
    this.#options = options;
  }

  /** Works for one slice of time. */
  async run(signal: AbortSignal, alerts: JobAlerts, share: Share): Promise<void> {
    const { gateway, readPlanPools } = this.#options;
    const [map, planPools] = [this.#options.map(), readPlanPools()];
    if (map?.plan?.state !== "running" || planPools === undefined) return;
    if (map.plan.epoch !== this.#planEpoch) this.#restart(map.plan.epoch);
    if (gateway.clock.nowMs() >= this.#nextPassAtMs) {
      this.#pass ??= this.#createPass(planPools, share);
      this.#allowanceBytes = (await this.#measureAllowance(map, planPools)) / share.count;
      await this.#continuePass(this.#pass, signal).catch((error: unknown) => {
        if (!(error instanceof Interruption)) throw error;
        if (error instanceof TargetUnavailable) alerts.raise("TRANSITION_FAILED", error.message);
      });
    }
    const [failures] = [...(this.#pass?.failures.all ?? []), ...this.#failures.all];
    for (const detail of failures?.details ?? []) alerts.raise("TRANSITION_FAILED", detail);
  }

  #restart(planEpoch: number): void {
    this.#planEpoch = planEpoch;
    this.#pass = undefined;
    this.#failures = new JobAlerts();
    [this.#restMs, this.#nextPassAtMs] = [MIN_REST_MS, 0];
  }

  #createPass(planPools: PlanPools, share: Share): Pass {
    const { store, gateway } = this.#options;
    const failures = new JobAlerts();
    const pages = listMisplaced(store, planPools, share, failures);
    return { pages, page: undefined, failures, startedAtMs: gateway.clock.nowMs(), movedCount: 0 };
  }

  /** A copy takes additional space until garbage collection has deleted its source (invariant Y4). */
  async #measureAllowance(map: OsdMap, { targetPool }: PlanPools): Promise<number> {
    if (findPoolProblem(map, targetPool) === undefined) return 0;
    const garbageBytes = await this.#options.measureGarbage();
    return MAX_GARBAGE_SHARE * measureDisks(map) - garbageBytes * rawFactor(map, targetPool);
  }

  async #continuePass(pass: Pass, signal: AbortSignal): Promise<void> {
    const { clock } = this.#options.gateway;
    const rest = createPacer(clock, (durationMs) => sleep(clock, durationMs), signal);
    const pace = () => rest().then(() => void this.#requireCurrentMap());
    const move = (item: Misplaced) =>
      this.#moveVersion(pass, item, pace).catch((error: unknown) => {
        if (signal.aborted || error instanceof Interruption) throw error;
        recordFailure(pass.failures, formatSubject(item.bucket, item.key), error);
      });
    for (const endMs = clock.nowMs() + SLICE_MS; clock.nowMs() < endMs;) {
      await pace();
      pass.page ??= (await pass.pages.next()).value ?? undefined;
      if (pass.page === undefined) return this.#endPass(pass);
      await forEachConcurrently(pass.page, new Semaphore(MAX_CONCURRENT_VERSIONS), move);
      pass.page = undefined;
    }
  }

  #endPass({ failures, movedCount, startedAtMs }: Pass): void {
    const nowMs = this.#options.gateway.clock.nowMs();
    this.#pass = undefined;
    this.#failures = failures;
    this.#restMs = movedCount > 0 ? MIN_REST_MS : Math.min(2 * this.#restMs, MAX_REST_MS);
    const searchMs = movedCount > 0 ? 0 : nowMs - startedAtMs;
    this.#nextPassAtMs = nowMs + Math.max(this.#restMs, REST_FACTOR * searchMs);
  }

  /** Moves the version in batches of segments. Another job or a client may change it meanwhile. */
  async #moveVersion(pass: Pass, item: Misplaced, pace: () => Promise<void>): Promise<void> {
    try {
      while (await this.#moveBatch(item, pace)) pass.movedCount += 1;
    } catch (error) {
      if (!isIndexError(error, "NO_VERSION", "PRECONDITION", "GONE")) throw error;
    }
  }

  /** Returns false if no segment of the version is misplaced. */
  async #moveBatch({ bucket, key, version }: Misplaced, pace: () => Promise<void>) {
    const { gateway, readPlanPools } = this.#options;
    const { ref, storageClass } = version;
    await pace();
    const planPools = assertDefined(readPlanPools(), "the pools of the running plan");
    const pool = findDestination(planPools, storageClass);
    if (pool === undefined) throw new Error(`storage class ${storageClass} has no usable pool`);
    return await gateway.readers.withRead(async (read) => {
      const { found } = await bucket.index.callByKey(indexClass.readPast, key, { ref });
      if (found?.stored.data.type !== "striped") return false;
      gateway.readers.pin(read, found.stored.data);
      const sourceOf = (stripes: string) => poolOfStripes(stripes) ?? planPools.defaultPool;
      const misplaced = found.stored.data.segments.filter(
        ({ stripes, size }) => size > 0 && isMisplaced(planPools, sourceOf(stripes), storageClass),
      );
      if (misplaced.length === 0) return false;
      const isCoded = this.#requireCurrentMap().erasureProfiles.has(pool);
      const stripes = isCoded ? allowWritesWhenFull(gateway.stripes) : gateway.stripes;
      const copier = new SegmentCopier({ ...gateway, stripes }, bucket, key, indexClass.intendCopy);
      const moved = new Map<string, string>();
      for (const segment of selectBatch(misplaced)) {
        const source = sourceOf(segment.stripes);
        if (!this.#reserveSpace(source, pool, segment.size)) break;
        const beforeWindow = () => pace().then(() => void this.#checkTarget(source, pool));
        const copy = { ...found, segment, pool, beforeWindow };
        moved.set(segment.stripes, await copySegment(gateway.stripes, copier, copy));
      }
      if (moved.size === 0) throw new Interruption();
      const input = { sequence: found.version.sequence, holder: found.holder, moved };
      await bucket.index.callByKey(indexClass.relocate, key, input);
      return true;
    });
  }

  /** Throws if the plan has been paused or replaced. */
  #requireCurrentMap(): OsdMap {
    const map = this.#options.map();
    if (map?.plan?.state === "running" && map.plan.epoch === this.#planEpoch) return map;
    throw new Interruption();
  }

  /** Throws unless a copy of data in `source` may be written to `target`. */
  #checkTarget(source: PoolId, target: PoolId): OsdMap {
    const map = this.#requireCurrentMap();
    const ignoresFullness = freesSpace(map, source, target);
    const problem = findPoolProblem(map, target, { ignoresFullness });
    if (problem === undefined) return map;
    throw new TargetUnavailable(`the plan cannot write its copies: ${problem}`);
  }

  /** Returns false if the copy must wait for garbage collection. */
  #reserveSpace(source: PoolId, target: PoolId, bytes: number): boolean {
    const map = this.#checkTarget(source, target);
    if (findPoolProblem(map, target) === undefined) return true;
    if (this.#allowanceBytes <= 0) return false;
    this.#allowanceBytes -= bytes * rawFactor(map, target);
    return true;
  }
}

function recordFailure(failures: JobAlerts, subject: string, error: unknown): void {
  if (error instanceof AssertionError) throw error;
  failures.raise("TRANSITION_FAILED", `${subject}: ${messageOf(error)}`);
}

/** A bucket that cannot be searched does not hold up the others. */
async function* listMisplaced(
  store: HistoryStore,
  planPools: PlanPools,
  share: Share,
  failures: JobAlerts,
): AsyncGenerator<Misplaced[], void> {
  for await (const bucket of listAllBuckets(store)) {
    if (!isInShare(bucket, share)) continue;
    try {
      for (const kind of ["e", "v", "h"] as const)
        for await (const page of searchBucket(bucket, kind, planPools))
          yield page.flatMap(({ key, version }) => (version ? { bucket, key, version } : []));
    } catch (error) {
      recordFailure(failures, formatSubject(bucket), error);
    }
  }
}

function isInShare({ id }: Bucket, { index, count }: Share): boolean {
  return Buffer.from(id).reduce((sum, byte) => sum + byte, 0) % count === index;
}

function formatSubject(bucket: Bucket, key?: string): string {
  const suffix = key === undefined ? "" : `, key ${JSON.stringify(key)}`;
  return `bucket ${qualifiedName(bucket, ":")}${suffix}`;
}

/** The OSDs stop only erasure-coded writes at their failsafe limit (invariant D10). */
function freesSpace(map: OsdMap, source: PoolId, target: PoolId): boolean {
  return map.erasureProfiles.has(target) && rawFactor(map, target) < rawFactor(map, source);
}

/** A CRUSH weight of 1 stands for 1 TiB. */
function measureDisks({ crush }: OsdMap): number {
  const weights = crush.buckets.map((bucket) => bucket?.weight ?? 0);
  return BYTES_PER_WEIGHT * weights.reduce((most, weight) => Math.max(most, weight), 0);
}

/** `#reserveSpace` decides instead of the OSDs whether a full one may be written to. */
function allowWritesWhenFull(stripes: StripePool): StripePool {
  const { client } = stripes;
  const operate: typeof client.operate = (address, steps, options) =>
    client.operate(address, [...steps, ALLOW_WHEN_FULL], options);
  return { ...stripes, client: { ...client, operate } };
}
