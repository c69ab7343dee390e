/**
 * Scans buckets for versions to move between storage classes, for lifecycle rules and for
 * `kelp bucket convert`. A rule that is due takes precedence, so neither undoes the other's work.
 *
 * A scan can take days. It is therefore separate from expiration, and each run gives every bucket
 * one time slice and saves its progress. The value of the bucket's mark is the time of the next scan.
 */
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import { positionAfterVersion, positionOfKey } from "../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  MAX_PAGE_ITEMS,
} from "../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import { AssertionError } from "../../cluster/base/assert.ts";
import { EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import type { JobAlerts } from "../../cluster/jobs/job-alerts.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import {
  getTransitionRules,
  type LifecycleVersion,
  selectTransition,
} from "../s3/protocol/lifecycle.ts";
import { parseVersionId } from "../s3/protocol/names.ts";
import { storedTags, type Tags } from "../s3/protocol/tagging.ts";
import { WINDOW_BYTES } from "../service/segment-copier.ts";
import { getClassSetting } from "../service/storage-classes.ts";
import {
  ClassUnavailableError,
  poolOfClass,
  type TransitionOptions,
  transitionVersion,
} from "../service/transition.ts";
import {
  PROGRESS_XATTR,
  RESCAN_XATTR,
  readProgress,
  type ScanCursor,
  type TransitionProgress,
  transitionProgress,
} from "../store/bucket-class.ts";
import { collectPages } from "../store/bucket-index.ts";
import { annotateBucket, parseBucketObjectName } from "../store/bucket-record.ts";
import { mayBeRaisedPast, readSite } from "../store/bucket-replication.ts";
import type { Bucket } from "../store/buckets.ts";
import type { CollectorOptions } from "../store/collector.ts";
import { listMarked, type MarkListing, markStep } from "../store/marks.ts";
import { ignoreDeletedBucket } from "./lifecycle-run.ts";
import { createPacer } from "./pacer.ts";
import { listRuleRanges } from "./rule-ranges.ts";

const SLICE_MS = 60_000;
const SAVE_INTERVAL_MS = 2_000;
const MAX_CONCURRENT_VERSIONS = 16;
/** Delay before a blocked scan continues. For scans with failures, it doubles up to MAX_RETRY_MS. */
const RETRY_MS = 60_000;
const MAX_RETRY_MS = 24 * 3_600_000;

export interface TransitionRunOptions extends MarkListing, Omit<TransitionOptions, "pace"> {
  readonly client: Omit<CollectorOptions["client"], "mayHaveReverted">;
  readonly alerts: JobAlerts;
  readonly dayMs: number;
  /** Interval between the scans of a bucket that has transition rules. */
  readonly scanIntervalMs: number;
  readonly rest: (durationMs: number) => Promise<void>;
}

interface ScannedVersion extends Pick<LifecycleVersion, "key" | "noncurrent"> {
  readonly version: IndexedVersion;
  readonly cursor: ScanCursor;
}

const NEW_SCAN = {
  isScanning: true,
  cursor: undefined,
  objects: 0,
  bytes: 0,
  partialBytes: 0,
  failures: 0,
  firstFailure: undefined,
} as const;

export async function runTransitions(
  options: TransitionRunOptions,
  signal: AbortSignal,
): Promise<void> {
  const { gateway, alerts, scanIntervalMs } = options;
  const isDue = (markMs: number): boolean => {
    const aheadMs = markMs - gateway.clock.wallMs();
    // A mark that is two intervals ahead was written by a wrong clock.
    return aheadMs <= 0 || aheadMs >= 2 * scanIntervalMs;
  };
  for await (const object of listMarked(options, "transitions", isDue)) {
    const name = parseBucketObjectName(object);
    if (signal.aborted) return;
    if (name === undefined) continue;
    await alerts.isolate("TRANSITION_FAILED", `bucket ${name.name}`, () =>
      gateway.buckets
        .get(name)
        .then((bucket) => new BucketScan(options, bucket, signal).run())
        .catch(ignoreDeletedBucket),
    );
  }
}

/** One time slice of the work on a bucket. It ends early if the bucket's settings change. */
class BucketScan {
  readonly #options: TransitionRunOptions;
  readonly #bucket: Bucket;
  readonly #signal: AbortSignal;
  readonly #progress: { -readonly [K in keyof TransitionProgress]: TransitionProgress[K] };
  /** The progress as it was last read or written. */
  #stored: Uint8Array | undefined;
  readonly #pace: () => Promise<void>;

  constructor(options: TransitionRunOptions, bucket: Bucket, signal: AbortSignal) {
    this.#options = options;
    this.#bucket = bucket;
    this.#signal = signal;
    this.#pace = createPacer(options.gateway.clock, options.rest, signal);
    const conversionId = getClassSetting(bucket).conversion?.id;
    this.#progress = {
      ...NEW_SCAN,
      isScanning: false,
      conversionId,
      isConverted: conversionId === undefined,
      rescanToken: EMPTY_BYTES,
      failedScans: 0,
      updatedAtMs: -Infinity,
    };
  }

  async run(): Promise<void> {
    const { gateway, alerts } = this.#options;
    const [bucket, progress] = [this.#bucket, this.#progress];
    if (bucket.closing !== undefined) return;
    const { conversion } = getClassSetting(bucket);
    const found = await readProgress(this.#options, bucket, conversion);
    const { rescanToken = EMPTY_BYTES } = found;
    const needsRescan = () =>
      conversion !== undefined && !equalBytes(rescanToken, progress.rescanToken);
    this.#stored = found.stored;
    Object.assign(progress, found.progress);
    if (progress.isConverted && needsRescan())
      Object.assign(progress, NEW_SCAN, { isConverted: false, rescanToken });
    if (this.#hasWork && Math.abs(gateway.clock.wallMs() - progress.updatedAtMs) >= this.#delayMs) {
      if (!progress.isScanning) Object.assign(progress, NEW_SCAN, { rescanToken });
      progress.blockedBy = undefined;
      await this.#scan().catch((error: unknown) => {
        progress.blockedBy = describeFailure(error);
      });
      if (this.#signal.aborted || !(await this.#save())) return;
    }
    const { blockedBy, failures, firstFailure, isScanning, updatedAtMs } = progress;
    const problem = blockedBy ?? (firstFailure && `${failures} not moved, first ${firstFailure}`);
    if (this.#hasWork && problem)
      return alerts.raise("TRANSITION_FAILED", `bucket ${bucket.name}: ${problem}`);
    if ((this.#hasWork && isScanning) || needsRescan()) return;
    await annotateBucket(
      this.#options,
      bucket,
      { type: "compareAttribute", name: RESCAN_XATTR, value: found.rescanToken },
      markStep("transitions", this.#hasWork, Math.ceil(updatedAtMs + this.#delayMs)),
    );
  }

  get #hasWork(): boolean {
    return !this.#progress.isConverted || getTransitionRules(this.#bucket).length > 0;
  }

  /** The time from the last slice to the next. */
  get #delayMs(): number {
    const { scanIntervalMs } = this.#options;
    const { isScanning, blockedBy, failedScans } = this.#progress;
    if (isScanning) return blockedBy === undefined ? 0 : Math.min(RETRY_MS, scanIntervalMs);
    if (failedScans === 0) return scanIntervalMs;
    const limitMs = getTransitionRules(this.#bucket).length > 0 ? scanIntervalMs : MAX_RETRY_MS;
    return Math.min(RETRY_MS * 2 ** (failedScans - 1), limitMs);
  }

  async #scan(): Promise<void> {
    const { clock } = this.#options.gateway;
    const [bucket, progress] = [this.#bucket, this.#progress];
    const findPool = () =>
      progress.isConverted ? undefined : poolOfClass(this.#options, getClassSetting(bucket).name);
    const pool = findPool();
    if (pool !== progress.pool) Object.assign(progress, NEW_SCAN, { pool });
    // After this, every write commits with the conversion's settings, and can request a rescan.
    if (!progress.isConverted && progress.cursor === undefined)
      await bucket.index.configure(bucket);
    const startedAtMs = clock.nowMs();
    let savedAtMs = startedAtMs;
    const ranges = progress.isConverted ? listRuleRanges(getTransitionRules(bucket)) : undefined;
    const prefixes = ranges?.map(({ prefix }) => prefix) ?? [""];
    for await (const group of groupVersions(listVersions(bucket, prefixes, progress.cursor))) {
      for (let isDone = false; !isDone;) {
        await this.#pace();
        isDone = await this.#moveGroup(group);
        const nowMs = clock.nowMs();
        if (nowMs - startedAtMs >= SLICE_MS || findPool() !== pool) return;
        if (isDone && nowMs - savedAtMs < SAVE_INTERVAL_MS) continue;
        if (!(await this.#save())) return;
        savedAtMs = nowMs;
      }
    }
    progress.isScanning = false;
    progress.isConverted ||= progress.failures === 0;
    progress.failedScans = progress.failures === 0 ? 0 : progress.failedScans + 1;
  }

  /** Advances the cursor and returns true, unless a version needs another batch. */
  async #moveGroup(group: readonly ScannedVersion[]): Promise<boolean> {
    const progress = this.#progress;
    const failures: string[] = [];
    const remaining = await waitForAll(
      group.map((scanned) =>
        this.#moveVersion(scanned).catch((error: unknown) => {
          if (this.#blocksScan(error)) throw error;
          failures.push(`${JSON.stringify(scanned.key)}: ${describeFailure(error)}`);
          return undefined;
        }),
      ),
    );
    const bytes = group.reduce((sum, { version }) => sum + version.summary.size, 0);
    if (remaining.some((size) => size !== undefined)) {
      progress.partialBytes = remaining.reduce<number>((moved, size = 0) => moved - size, bytes);
      return false;
    }
    progress.cursor = group.at(-1)?.cursor;
    progress.objects += group.filter(({ version }) => !version.isDeleteMarker).length;
    progress.bytes += bytes;
    progress.partialBytes = 0;
    progress.failures += failures.length;
    progress.firstFailure ??= failures[0];
    return true;
  }

  /** A conversion waits for its target. The target of one rule must not hold up the other rules. */
  #blocksScan(error: unknown): boolean {
    const isTarget =
      error instanceof ClassUnavailableError &&
      error.storageClass === getClassSetting(this.#bucket).name;
    return this.#signal.aborted || (isTarget && !this.#progress.isConverted);
  }

  async #moveVersion(scanned: ScannedVersion): Promise<number | undefined> {
    const bucket = this.#bucket;
    const { key, version } = scanned;
    if (version.isDeleteMarker) return undefined;
    const needsTags = getTransitionRules(bucket).some(
      ({ filter }) => filter.tags.length > 0 && key.startsWith(filter.prefix ?? ""),
    );
    if (!needsTags && this.#selectClass(bucket, scanned, []) === undefined) return undefined;
    return await transitionVersion(
      { pace: this.#pace, ...this.#options },
      {
        bucket,
        key,
        // In a replicated bucket, an undelete changes the sequence number (invariant X44).
        selector:
          readSite(bucket) && (bucket.versioning === "enabled" || !version.isNull)
            ? parseVersionId(formatVersionId(version))
            : { type: "sequence", sequence: version.sequence },
        selectClass: (current, tags) =>
          this.#selectClass(current, scanned, decode(storedTags, tags)),
      },
    );
  }

  #selectClass(
    bucket: Bucket,
    { version, ...scanned }: ScannedVersion,
    tags: Tags,
  ): string | undefined {
    const { gateway, dayMs } = this.#options;
    const { summary, modifiedAtMs, isStriped } = version;
    const { name, conversion } = getClassSetting(bucket);
    const isConverting = conversion !== undefined && !this.#progress.isConverted;
    const candidate = { tags, modifiedAtMs, ...summary, ...scanned };
    const selected =
      selectTransition(getTransitionRules(bucket), candidate, {
        nowMs: gateway.clock.wallMs(),
        dayMs,
      }) ?? (isConverting && !conversion.keepsClasses ? name : summary.storageClass);
    // Only the manifest shows whether a version is in the present pool of its class.
    return selected !== summary.storageClass || (isConverting && isStriped) ? selected : undefined;
  }

  /** Returns false if the bucket's settings have changed, or another gateway has saved first. */
  async #save(): Promise<boolean> {
    this.#progress.updatedAtMs = Math.floor(this.#options.gateway.clock.wallMs());
    const value = encode(transitionProgress, this.#progress);
    const isSaved = await annotateBucket(
      this.#options,
      this.#bucket,
      { type: "compareAttribute", name: PROGRESS_XATTR, value: this.#stored },
      { type: "setAttributes", attributes: new Map([[PROGRESS_XATTR, value]]) },
    );
    if (isSaved) this.#stored = value;
    return isSaved;
  }
}

function describeFailure(error: unknown): string {
  if (!(error instanceof Error) || error instanceof AssertionError) throw error;
  return error.message;
}

/** Lists by position, so shard splits and merges do not affect the scan. */
async function* listVersions(
  bucket: Bucket,
  prefixes: readonly string[],
  after: ScanCursor | undefined,
): AsyncGenerator<ScannedVersion> {
  for (let cursor = after, index = 0; index < prefixes.length;) {
    const page = await collectPages(bucket, {
      from: cursor ? positionAfterVersion(cursor.key, cursor.sequence) : EMPTY_BYTES,
      prefix: prefixes[index] ?? "",
      delimiter: "",
      limit: MAX_PAGE_ITEMS,
      fetchPage: (query) => bucket.index.listPage(indexClass.listVersions, query),
    });
    if (page.isComplete) index += 1;
    if (cursor && readSite(bucket)) yield* listRaised(bucket, cursor);
    for (const item of page.items) {
      if (item.type !== "version") continue;
      const { key, version, isCurrent } = item;
      const successor = isCurrent ? undefined : cursor;
      const noncurrent = successor && {
        replacedAtMs: successor.modifiedAtMs,
        newerCount: successor.noncurrentCount,
      };
      const noncurrentCount: number = successor ? successor.noncurrentCount + 1 : 0;
      cursor = {
        key,
        sequence: version.sequence,
        modifiedAtMs: version.modifiedAtMs,
        noncurrentCount,
      };
      yield { key, version, cursor, ...(noncurrent && { noncurrent }) };
    }
  }
}

/** Yields the current version of the cursor's key, if an undelete has moved it behind the cursor. */
async function* listRaised(bucket: Bucket, cursor: ScanCursor): AsyncGenerator<ScannedVersion> {
  const { key, sequence } = cursor;
  const query = { bucket: bucket.id, from: positionOfKey(key), prefix: key, delimiter: "" };
  const [item] = (await bucket.index.listPage(indexClass.listVersions, { ...query, limit: 1 }))
    .items;
  if (item?.type !== "version" || item.key !== key) return;
  if (mayBeRaisedPast(bucket, item.version, sequence)) yield { key, version: item.version, cursor };
}

/** Yields either one version, or several that fit in a window together. */
async function* groupVersions(versions: AsyncIterable<ScannedVersion>) {
  let group: ScannedVersion[] = [];
  let bytes = 0;
  for await (const scanned of versions) {
    const { size } = scanned.version.summary;
    if (
      group.length === MAX_CONCURRENT_VERSIONS ||
      (group.length > 0 && bytes + size > WINDOW_BYTES)
    ) {
      yield group;
      [group, bytes] = [[], 0];
    }
    group.push(scanned);
    bytes += size;
  }
  if (group.length > 0) yield group;
}
