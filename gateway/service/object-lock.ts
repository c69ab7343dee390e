/** A bucket's object lock configuration. The index enforces the locks (invariant G12). */
import type { CopiedVersion } from "../../client/class/bucket-index/index-class.ts";
import {
  type ObjectLock,
  RETENTION_MODES,
  type VersionExtras,
} from "../../client/class/bucket-index/index-values.ts";
import { DYNAMIC_MANIFEST } from "../../client/s3/protocol/object-headers.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { oneOf, optional, record, type TypeOf, u32 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { ServiceError } from "../service-error.ts";
import { type Bucket, readSetting } from "../store/buckets.ts";
import type { DataOptions } from "./object-data.ts";

/** A replicate grant can lock a version for this long, or for the default retention. */
const MAX_GRANTED_LOCK_DAYS = 366;

/** Object lock is enabled if the bucket has this setting, which is never removed. */
export const lockConfiguration = versioned(
  1,
  record({
    defaultRetention: optional(
      record({ mode: oneOf(...RETENTION_MODES), unit: oneOf("Days", "Years"), count: u32 }),
    ),
  }),
);
export type LockConfiguration = TypeOf<typeof lockConfiguration>;

export function hasObjectLock({ settings }: Pick<Bucket, "settings">): boolean {
  return settings.has("objectLock");
}

/** A lock on a manifest would leave its segments, and so its content, open to change. */
export function checkNotManifest(
  headers: ReadonlyMap<string, string>,
  extras: VersionExtras | undefined,
): void {
  if (extras?.largeObject === undefined && !headers.has(DYNAMIC_MANIFEST)) return;
  throw new ServiceError(
    "MANIFEST_NOT_LOCKABLE",
    "Object lock cannot protect the segments of a Swift large object. Upload it in one piece, or with S3.",
  );
}

export function checkCopiedLock(bucket: Bucket, lock: ObjectLock | undefined): void {
  if (hasObjectLock(bucket) || (lock?.retention === undefined && !lock?.hasLegalHold)) return;
  const message = `The version is locked. Enable object lock on bucket ${bucket.name}.`;
  throw new ServiceError("COPY_REJECTED", message);
}

/** Returns the lock of a new version: the requested one, or else the bucket's default retention. */
export function withDefaultRetention(
  requested: ObjectLock | undefined,
  bucket: Bucket,
  nowMs: number,
): ObjectLock | undefined {
  const rule = readSetting(bucket, "objectLock", lockConfiguration)?.defaultRetention;
  if (rule === undefined || requested?.retention !== undefined) return requested;
  return { ...requested, retention: toRetention(rule, nowMs) };
}

type DefaultRetention = NonNullable<LockConfiguration["defaultRetention"]>;

export function toRetention({ mode, unit, count }: DefaultRetention, nowMs: number) {
  const until = new Date(unit === "Days" ? nowMs + count * DAY_MS : nowMs);
  if (unit === "Years") until.setUTCFullYear(until.getUTCFullYear() + count);
  return { mode, untilMs: until.getTime() };
}

export interface LockMinimum {
  /** The bucket's default retention applies even if the copy has its own (invariant X48). */
  readonly hasMinimumLock?: boolean;
}

/** Takes the later date and the stricter mode of a lock and the bucket's default retention. */
export function withMinimumRetention(lock: ObjectLock | undefined, bucket: Bucket, nowMs: number) {
  const minimum = withDefaultRetention(undefined, bucket, nowMs)?.retention;
  if (minimum === undefined) return lock;
  const own = lock?.retention && lock.retention.untilMs > nowMs ? lock.retention : minimum;
  const mode = own.mode === "COMPLIANCE" ? own.mode : minimum.mode;
  return { ...lock, retention: { mode, untilMs: Math.max(own.untilMs, minimum.untilMs) } };
}

/** Returns `lock` itself unless it is longer than a replicate grant allows (invariant X48). */
export function limitRetention(lock: ObjectLock | undefined, bucket: Bucket, nowMs: number) {
  const defaultMs = withDefaultRetention(undefined, bucket, nowMs)?.retention?.untilMs ?? 0;
  // The extra day allows for a source with the same default and another clock.
  const untilMs = Math.max(Math.floor(nowMs) + MAX_GRANTED_LOCK_DAYS * DAY_MS, defaultMs) + DAY_MS;
  return cutRetention(lock, untilMs);
}

/** Returns `lock` itself unless it is longer than the setting retention-max (invariant G52). */
export function capRetention(lock: ObjectLock | undefined, { clock, maxRetentionMs }: DataOptions) {
  return maxRetentionMs ? cutRetention(lock, Math.floor(clock.wallMs()) + maxRetentionMs()) : lock;
}

export function checkRetention(lock: ObjectLock | undefined, options: DataOptions): void {
  if (capRetention(lock, options) === lock) return;
  const maxDays = Math.floor((options.maxRetentionMs?.() ?? 0) / DAY_MS);
  const message = `The retention exceeds ${maxDays} days. An operator can raise the setting retention-max.`;
  throw new ServiceError("RETENTION_TOO_LONG", message);
}

/** Returns the lock with which a version is committed. An import keeps the original one. */
export function resolveLock(
  version: { extras?: VersionExtras | undefined; copy?: (CopiedVersion & LockMinimum) | undefined },
  current: Bucket,
  options: DataOptions,
) {
  const { extras, copy } = version;
  if (copy !== undefined) checkCopiedLock(current, extras?.lock);
  if (copy !== undefined && copy.sequence === undefined) return extras?.lock;
  const withRetention = copy?.hasMinimumLock ? withMinimumRetention : withDefaultRetention;
  return capRetention(withRetention(extras?.lock, current, options.clock.wallMs()), options);
}

function cutRetention(lock: ObjectLock | undefined, untilMs: number) {
  if (lock?.retention === undefined || lock.retention.untilMs <= untilMs) return lock;
  return { ...lock, retention: { ...lock.retention, untilMs } };
}
