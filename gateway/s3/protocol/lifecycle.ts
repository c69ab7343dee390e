/** Lifecycle rules: their stored form, and whether they expire a given version or upload. */

import {
  bool,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { type Bucket, readSetting } from "../../store/buckets.ts";
import { encodeUri } from "./request.ts";
import { type Tags, tagList } from "./tagging.ts";
import { DAY_MS, formatHttpDate } from "./timestamp.ts";

export const MAX_LIFECYCLE_RULES = 1000;

/** An object must satisfy every condition that is set. */
const lifecycleFilter = record({
  prefix: optional(str),
  tags: tagList,
  sizeGreaterThan: optional(u53),
  sizeLessThan: optional(u53),
});
export type LifecycleFilter = TypeOf<typeof lifecycleFilter>;

const lifecycleRule = record({
  id: str,
  isEnabled: bool,
  filter: lifecycleFilter,
  /** The rule has the deprecated top-level Prefix instead of a Filter, and is returned that way. */
  hasOldForm: bool,
  /** At most one of `expirationDays`, `expirationMs` and `removesDeleteMarkers` is set. */
  expirationDays: optional(u53),
  expirationMs: optional(u53),
  removesDeleteMarkers: bool,
  noncurrentDays: optional(u53),
  /** NewerNoncurrentVersions: how many noncurrent versions to retain regardless of age. */
  noncurrentKept: optional(u53),
  abortDays: optional(u53),
});
export type LifecycleRule = TypeOf<typeof lifecycleRule>;
export const lifecycleRules = list(lifecycleRule, { max: MAX_LIFECYCLE_RULES });
export const storedLifecycle = versioned(1, lifecycleRules);

const RULES_CACHE = new WeakMap<Bucket, readonly LifecycleRule[]>();

export function getLifecycleRules(bucket: Bucket): readonly LifecycleRule[] {
  const cached = RULES_CACHE.get(bucket);
  if (cached !== undefined) return cached;
  const rules = readSetting(bucket, "lifecycle", storedLifecycle) ?? [];
  RULES_CACHE.set(bucket, rules);
  return rules;
}

export interface LifecycleClock {
  readonly nowMs: number;
  /** Length of a day. Tests shorten it. */
  readonly dayMs: number;
}

export interface LifecycleObject {
  readonly key: string;
  readonly size: number;
  readonly tags: Tags;
  readonly modifiedMs: number;
}

export interface LifecycleVersion extends LifecycleObject {
  readonly isDeleteMarker: boolean;
  /** Undefined for the current version. */
  readonly noncurrent?: {
    /** When the version became noncurrent. */
    readonly sinceMs: number;
    /** Number of newer noncurrent versions of the key. */
    readonly newerCount: number;
  };
  /** True if this is the key's only version. */
  readonly isOnly: boolean;
}

export function isVersionExpired(
  rules: readonly LifecycleRule[],
  version: LifecycleVersion,
  clock: LifecycleClock,
): boolean {
  const matching = rules.filter((rule) => rule.isEnabled && matchesFilter(rule.filter, version));
  const { noncurrent, isDeleteMarker, isOnly, modifiedMs } = version;
  if (noncurrent !== undefined) {
    return matching.some(
      ({ noncurrentDays, noncurrentKept = 0 }) =>
        noncurrent.newerCount >= noncurrentKept &&
        hasElapsed(noncurrent.sinceMs, noncurrentDays, clock),
    );
  }
  // Removing a delete marker that has older versions would make the object visible again.
  if (isDeleteMarker && !isOnly) return false;
  return matching.some(
    ({ expirationDays, expirationMs = Infinity, removesDeleteMarkers }) =>
      (isDeleteMarker && removesDeleteMarkers) ||
      expirationMs <= clock.nowMs ||
      hasElapsed(modifiedMs, expirationDays, clock),
  );
}

export interface LifecycleUpload {
  readonly key: string;
  readonly initiatedMs: number;
}

export function isUploadExpired(
  rules: readonly LifecycleRule[],
  { key, initiatedMs }: LifecycleUpload,
  clock: LifecycleClock,
): boolean {
  return rules.some(
    ({ isEnabled, filter, abortDays }) =>
      isEnabled && key.startsWith(filter.prefix ?? "") && hasElapsed(initiatedMs, abortDays, clock),
  );
}

/**
 * Returns the x-amz-expiration header of a current version. It always uses real days, because
 * clients compare the date with their own clock.
 */
export function expirationHeader(
  rules: readonly LifecycleRule[],
  object: LifecycleObject,
): string | undefined {
  const expirations = rules.flatMap(({ id, isEnabled, filter, expirationDays, expirationMs }) => {
    if (!isEnabled || !matchesFilter(filter, { ...object, isDeleteMarker: false })) return [];
    const ms =
      expirationDays === undefined
        ? expirationMs
        : expiryTime(object.modifiedMs, expirationDays, DAY_MS);
    return ms === undefined ? [] : [{ id, ms }];
  });
  const [first] = expirations.toSorted((left, right) => left.ms - right.ms);
  if (first === undefined) return undefined;
  return `expiry-date="${formatHttpDate(first.ms)}", rule-id="${encodeUri(first.id)}"`;
}

type FilterInput = Pick<LifecycleVersion, "key" | "size" | "tags" | "isDeleteMarker">;

function matchesFilter(
  filter: LifecycleFilter,
  { key, size, tags, isDeleteMarker }: FilterInput,
): boolean {
  const { prefix = "", sizeGreaterThan, sizeLessThan } = filter;
  if (!key.startsWith(prefix)) return false;
  // Size filters never match a delete marker.
  if (isDeleteMarker && (sizeGreaterThan ?? sizeLessThan) !== undefined) return false;
  if (size <= (sizeGreaterThan ?? -1) || size >= (sizeLessThan ?? Infinity)) return false;
  return filter.tags.every((required) =>
    tags.some(({ key, value }) => key === required.key && value === required.value),
  );
}

function hasElapsed(sinceMs: number, days: number | undefined, { nowMs, dayMs }: LifecycleClock) {
  return days !== undefined && expiryTime(sinceMs, days, dayMs) <= nowMs;
}

/** Like S3, rounds up to the next midnight UTC. The shortened days of tests are not rounded. */
function expiryTime(sinceMs: number, days: number, dayMs: number): number {
  const end = sinceMs + days * dayMs;
  return dayMs === DAY_MS ? (Math.floor(end / DAY_MS) + 1) * DAY_MS : end;
}
