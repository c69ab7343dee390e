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
import { sleep } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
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
  type Placement,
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
/** Each holds up to one window of a segment in memory. */
const MAX_CONCURRENT_VERSIONS = 8;
/** The rest after a pass doubles between these bounds while passes move nothing. */
const MIN_REST_MS = 10_000;
const MAX_REST_MS = HOUR_MS;
/** The share of the disks that copies may take on crowded OSDs, until their sources are deleted. */
const LOAN_SHARE = 0.005;
const BYTES_PER_WEIGHT = 2 ** 40 / 0x10000;

export interface PlanConversionOptions {
  readonly gateway: TransitionOptions["gateway"];
  readonly store: HistoryStore;
  readonly map: () => OsdMap | undefined;
  readonly readPlacement: () => Placement | undefined;
  /** How long garbage collection keeps a replaced segment. */
  readonly garbageAgeMs: () => number;
}

interface Misplaced {
  readonly bucket: Bucket;
  readonly key: string;
  readonly version: NonNullable<OwnerEntry["version"]>;
}

interface Pass {
  /** Serves as the cursor between the slices. */
  readonly pages: AsyncIterator<readonly Misplaced[], void>;
  readonly failures: JobAlerts;
  movedCount: number;
}

interface Slice {
  readonly pass: Pass;
  readonly pace: () => Promise<void>;
  readonly share: Share;
}

type BatchResult = "finished" | "partial" | "crowded";

export class PlanConversion {
  readonly #options: PlanConversionOptions;
  #planEpoch: number | undefined;
  #pass: Pass | undefined;
  /** The failures of the last complete pass. */
  #failures = new JobAlerts();
  #restMs = MIN_REST_MS;
  #nextPassAtMs = 0;
  #loan = { bytes: 0, repaidAtMs: 0 };

  constructor(options: PlanConversionOptions) {
    this.#options = options;
  }

  /** Works for one slice of time. */
  async run(signal: AbortSignal, alerts: JobAlerts, share: Share): Promise<void> {
    const { gateway, map, readPlacement } = this.#options;
    const [plan, placement] = [map()?.plan, readPlacement()];
    if (plan?.state !== "running" || placement === undefined) return;
    if (plan.epoch !== this.#planEpoch) this.#restart(plan.epoch);
    if (gateway.clock.nowMs() >= this.#nextPassAtMs) {
      this.#pass ??= this.#createPass(placement, share);
      const pace = createPacer(gateway.clock, (ms) => sleep(gateway.clock, ms), signal);
      const obstacle = await this.#continuePass({ pass: this.#pass, pace, share }, signal);
      if (obstacle !== undefined) alerts.raise("TRANSITION_FAILED", `the plan waits: ${obstacle}`);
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

  get #isCurrent(): boolean {
    const plan = this.#options.map()?.plan;
    return plan?.state === "running" && plan.epoch === this.#planEpoch;
  }

  #createPass(placement: Placement, share: Share): Pass {
    const failures = new JobAlerts();
    const pages = listMisplaced(this.#options.store, placement, share, failures);
    return { pages, failures, movedCount: 0 };
  }

  /** Returns what keeps the pass from continuing, if anything does. */
  async #continuePass(slice: Slice, signal: AbortSignal): Promise<string | undefined> {
    const { clock } = this.#options.gateway;
    const { pass, pace } = slice;
    for (const endMs = clock.nowMs() + SLICE_MS; clock.nowMs() < endMs && this.#isCurrent;) {
      await pace();
      const obstacle = this.#findObstacle();
      if (obstacle !== undefined) return obstacle;
      const page = await pass.pages.next();
      if (page.done) return void this.#endPass(pass);
      await forEachConcurrently(page.value, new Semaphore(MAX_CONCURRENT_VERSIONS), (item) =>
        pass.failures.isolate("TRANSITION_FAILED", formatSubject(item.bucket, item.key), () =>
          this.#moveVersion(slice, item).catch((error: unknown) => {
            // The next pass finds an interrupted version again.
            if (!signal.aborted && this.#isCurrent && !this.#findObstacle()) throw error;
          }),
        ),
      );
    }
    return undefined;
  }

  #endPass({ failures, movedCount }: Pass): void {
    this.#pass = undefined;
    this.#failures = failures;
    this.#restMs = movedCount > 0 ? MIN_REST_MS : Math.min(2 * this.#restMs, MAX_REST_MS);
    this.#nextPassAtMs = this.#options.gateway.clock.nowMs() + this.#restMs;
  }

  /** Crowded OSDs are no obstacle while the conversion frees space. */
  #findObstacle(): string | undefined {
    const [map, placement] = [this.#options.map(), this.#options.readPlacement()];
    if (map === undefined || placement === undefined) return undefined;
    const { formerPools, targetPool } = placement;
    const mayFreeSpace = formerPools.values().some((pool) => freesSpace(map, pool, targetPool));
    return findPoolProblem(map, targetPool, { ignoresFullness: mayFreeSpace });
  }

  /** Moves the version in batches of segments. Another job or a client may change it meanwhile. */
  async #moveVersion(slice: Slice, item: Misplaced): Promise<void> {
    try {
      for (let result: BatchResult = "partial"; result !== "finished";) {
        if (result === "crowded") await sleep(this.#options.gateway.clock, MIN_REST_MS);
        await slice.pace();
        result = await this.#moveBatch(slice, item);
      }
    } catch (error) {
      if (!isIndexError(error, "NO_VERSION", "PRECONDITION", "GONE")) throw error;
    }
  }

  async #moveBatch(slice: Slice, { bucket, key, version }: Misplaced): Promise<BatchResult> {
    const { gateway, readPlacement } = this.#options;
    const { ref, storageClass } = version;
    const placement = readPlacement();
    if (placement === undefined || !this.#isCurrent) return "finished";
    const pool = findDestination(placement, storageClass);
    if (pool === undefined) throw new Error(`storage class ${storageClass} has no usable pool`);
    return await gateway.readers.withRead(async (read) => {
      const { found } = await bucket.index.callByKey(indexClass.readPast, key, { ref });
      if (found?.stored.data.type !== "striped") return "finished";
      gateway.readers.pin(read, found.stored.data);
      const sourceOf = (stripes: string) => poolOfStripes(stripes) ?? placement.defaultPool;
      const misplaced = found.stored.data.segments.filter(
        ({ stripes, size }) => size > 0 && isMisplaced(placement, sourceOf(stripes), storageClass),
      );
      if (misplaced.length === 0) return "finished";
      const isCoded = this.#options.map()?.erasureProfiles.has(pool);
      const stripes = isCoded ? allowWritesWhenFull(gateway.stripes) : gateway.stripes;
      const copier = new SegmentCopier({ ...gateway, stripes }, bucket, key, indexClass.intendCopy);
      const moved = new Map<string, string>();
      for (const segment of selectBatch(misplaced)) {
        const source = sourceOf(segment.stripes);
        if (!this.#borrowSpace(slice, source, pool, segment.size)) break;
        const beforeWindow = () => slice.pace().then(() => void this.#checkTarget(source, pool));
        const copy = { ...found, segment, pool, beforeWindow };
        moved.set(segment.stripes, await copySegment(gateway.stripes, copier, copy));
      }
      if (moved.size === 0) return "crowded";
      const input = { sequence: found.version.sequence, holder: found.holder, moved };
      await bucket.index.callByKey(indexClass.relocate, key, input);
      slice.pass.movedCount += 1;
      return moved.size < misplaced.length ? "partial" : "finished";
    });
  }

  /** Throws unless the pass may write a copy of data in `source` to `target`. */
  #checkTarget(source: PoolId, target: PoolId): OsdMap {
    const map = this.#options.map();
    if (map === undefined || !this.#isCurrent) throw new Error("the plan has changed");
    const ignoresFullness = freesSpace(map, source, target);
    const problem = findPoolProblem(map, target, { ignoresFullness });
    if (problem !== undefined) throw new Error(problem);
    return map;
  }

  /**
   * A copy takes space until garbage collection deletes its source. On crowded OSDs, the copies of that
   * period form a *loan*. Returns false if the loan has reached its limit (invariant Y4).
   */
  #borrowSpace({ share }: Slice, source: PoolId, target: PoolId, bytes: number): boolean {
    const map = this.#checkTarget(source, target);
    if (findPoolProblem(map, target) === undefined) return true;
    const nowMs = this.#options.gateway.clock.nowMs();
    const owedBytes = nowMs < this.#loan.repaidAtMs ? this.#loan.bytes : 0;
    if (owedBytes >= (LOAN_SHARE * measureDisks(map)) / share.count) return false;
    const repaidAtMs = nowMs + this.#options.garbageAgeMs();
    this.#loan = { bytes: owedBytes + bytes * rawFactor(map, target), repaidAtMs };
    return true;
  }
}

/** A bucket that cannot be searched does not hold up the others. */
async function* listMisplaced(
  store: HistoryStore,
  placement: Placement,
  share: Share,
  failures: JobAlerts,
): AsyncGenerator<Misplaced[], void> {
  for await (const bucket of listAllBuckets(store)) {
    if (!isInShare(bucket, share)) continue;
    try {
      for (const kind of ["e", "v", "h"] as const)
        for await (const page of searchBucket(bucket, kind, placement))
          yield page.flatMap(({ key, version }) => (version ? { bucket, key, version } : []));
    } catch (error) {
      await failures.isolate("TRANSITION_FAILED", formatSubject(bucket), () =>
        Promise.reject(error),
      );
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

/** `#borrowSpace` decides instead of the OSDs whether a full one may be written to. */
function allowWritesWhenFull(stripes: StripePool): StripePool {
  const { client } = stripes;
  const operate: typeof client.operate = (address, steps, options) =>
    client.operate(address, [...steps, ALLOW_WHEN_FULL], options);
  return { ...stripes, client: { ...client, operate } };
}
