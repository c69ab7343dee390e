/** A bucket's object lock configuration. The index enforces the locks (invariant G12). */
import { type ObjectLock, RETENTION_MODES } from "../../client/class/bucket-index/index-values.ts";
import { oneOf, optional, record, type TypeOf, u32 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { type Bucket, readSetting } from "../store/buckets.ts";

const DAY_MS = 86_400_000;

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

/** Returns the lock of a new version: the requested one, or else the bucket's default retention. */
export function withDefaultRetention(
  requested: ObjectLock | undefined,
  bucket: Bucket,
  nowMs: number,
): ObjectLock | undefined {
  const rule = readSetting(bucket, "objectLock", lockConfiguration)?.defaultRetention;
  if (rule === undefined || requested?.retention !== undefined) return requested;
  const { mode, unit, count } = rule;
  const until = new Date(unit === "Days" ? nowMs + count * DAY_MS : nowMs);
  if (unit === "Years") until.setUTCFullYear(until.getUTCFullYear() + count);
  return { ...requested, retention: { mode, untilMs: until.getTime() } };
}
