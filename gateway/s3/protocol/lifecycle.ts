/** Lifecycle rules: their stored form, and whether they expire or move a given version or upload. */

import { invalidArgument } from "../../../client/s3/protocol/s3-error.ts";
import { formatHttpDate } from "../../../client/s3/protocol/timestamp.ts";
import { encodeUri } from "../../../client/s3/protocol/uri.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import {
  bool,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../../cluster/wire/codec.ts";
import { extended, versioned } from "../../../cluster/wire/versioned.ts";
import { cachePerBucket, readSetting } from "../../store/buckets.ts";
import { type Tags, tagList } from "./tagging.ts";

export const MAX_LIFECYCLE_RULES = 1000;
export const MAX_RULE_TRANSITIONS = 16;
export const MINIMUM_SIZE_HEADER = "x-amz-transition-default-minimum-object-size";
const MINIMUM_SIZES = ["all_storage_classes_128K", "varies_by_storage_class"] as const;
const MIN_TRANSITION_BYTES = 128 << 10;
const ARCHIVE_CLASSES = ["GLACIER", "DEEP_ARCHIVE"];

/** An object must satisfy every condition that is set. */
const lifecycleFilter = record({
  prefix: optional(str),
  tags: tagList,
  sizeGreaterThan: optional(u53),
  sizeLessThan: optional(u53),
});
export type LifecycleFilter = TypeOf<typeof lifecycleFilter>;

const transition = record({
  storageClass: str,
  isNoncurrent: bool,
  /** Exactly one of `days` and `atMs` is set. */
  days: optional(u53),
  atMs: optional(u53),
  /** NewerNoncurrentVersions: how many noncurrent versions stay regardless of age. */
  retainedVersions: optional(u53),
});
export type LifecycleTransition = TypeOf<typeof transition>;

const ruleFields = {
  id: str,
  isEnabled: bool,
  filter: lifecycleFilter,
  /** The rule has the deprecated top-level Prefix instead of a Filter, and is returned that way. */
  hasLegacyPrefix: bool,
  /** At most one of `expirationDays`, `expiresAtMs` and `removesDeleteMarkers` is set. */
  expirationDays: optional(u53),
  expiresAtMs: optional(u53),
  removesDeleteMarkers: bool,
  noncurrentDays: optional(u53),
  /** NewerNoncurrentVersions: how many noncurrent versions to retain regardless of age. */
  retainedVersions: optional(u53),
  abortDays: optional(u53),
} as const;
const ruleFieldsV2 = {
  ...ruleFields,
  transitions: optional(list(transition, { max: MAX_RULE_TRANSITIONS })),
} as const;
const lifecycleRule = record({
  ...ruleFieldsV2,
  /** All rules of a bucket have the same `minimumSize`. Without one, objects of any size move. */
  minimumSize: optional(oneOf(...MINIMUM_SIZES)),
  /** Expiration has only ExpiredObjectDeleteMarker=false, which Terraform must read back. */
  hasEmptyExpiration: optional(bool),
});
export type LifecycleRule = TypeOf<typeof lifecycleRule>;
export const lifecycleRules = list(record(ruleFieldsV2), { max: MAX_LIFECYCLE_RULES });
export const storedLifecycle = extended(
  extended(
    versioned(1, list(record(ruleFields), { max: MAX_LIFECYCLE_RULES })),
    lifecycleRules,
    (rules) => rules.some(({ transitions }) => transitions !== undefined),
  ),
  list(lifecycleRule, { max: MAX_LIFECYCLE_RULES }),
  (rules) => rules.some((rule) => (rule.minimumSize ?? rule.hasEmptyExpiration) !== undefined),
);

export function parseMinimumSize(text: string | undefined): LifecycleRule["minimumSize"] {
  const found = MINIMUM_SIZES.find((each) => each === text);
  if (text === undefined || found !== undefined) return found;
  const message = `The minimum object size must be ${MINIMUM_SIZES.join(" or ")}.`;
  throw invalidArgument(MINIMUM_SIZE_HEADER, text, message);
}

export const getLifecycleRules = cachePerBucket(
  (bucket) => readSetting(bucket, "lifecycle", storedLifecycle) ?? [],
);

export const getTransitionRules = cachePerBucket((bucket) =>
  getLifecycleRules(bucket).filter(({ isEnabled, transitions }) => isEnabled && transitions),
);

export interface LifecycleClock {
  readonly nowMs: number;
  /** Length of a day. Tests shorten it. */
  readonly dayMs: number;
}

export interface LifecycleObject {
  readonly key: string;
  readonly size: number;
  readonly tags: Tags;
  readonly modifiedAtMs: number;
}

export interface LifecycleVersion extends LifecycleObject {
  readonly isDeleteMarker: boolean;
  /** Undefined for the current version. */
  readonly noncurrent?: {
    /** When the version became noncurrent. */
    readonly replacedAtMs: number;
    /** Number of newer noncurrent versions of the key. */
    readonly newerCount: number;
  };
  /** True if this is the key's only version. */
  readonly isOnlyVersion: boolean;
}

/** Returns an enabled rule that expires objects, old versions and uploads by prefix and age. */
export function createPrefixRule(
  id: string,
  rule: {
    readonly prefix?: string | undefined;
    readonly days?: number | undefined;
    readonly versionDays?: number | undefined;
    readonly uploadDays?: number | undefined;
  },
): LifecycleRule {
  return {
    id,
    isEnabled: true,
    filter: { prefix: rule.prefix ?? "", tags: [] },
    hasLegacyPrefix: false,
    expirationDays: rule.days,
    noncurrentDays: rule.versionDays,
    abortDays: rule.uploadDays,
    removesDeleteMarkers: false,
  };
}

/** Whether the rule filters by tag or size, and not only by prefix. */
export function hasOtherFilters({ filter }: LifecycleRule): boolean {
  return filter.tags.length > 0 || (filter.sizeGreaterThan ?? filter.sizeLessThan) !== undefined;
}

export function expiresVersions(rule: LifecycleRule): boolean {
  const { expirationDays, expiresAtMs, noncurrentDays, removesDeleteMarkers } = rule;
  return removesDeleteMarkers || (expirationDays ?? expiresAtMs ?? noncurrentDays) !== undefined;
}

export function isVersionExpired(
  rules: readonly LifecycleRule[],
  version: LifecycleVersion,
  clock: LifecycleClock,
): boolean {
  const matching = rules.filter((rule) => rule.isEnabled && matchesFilter(rule.filter, version));
  const { noncurrent, isDeleteMarker, isOnlyVersion, modifiedAtMs } = version;
  if (noncurrent !== undefined) {
    return matching.some(
      ({ noncurrentDays, retainedVersions = 0 }) =>
        noncurrent.newerCount >= retainedVersions &&
        hasElapsed(noncurrent.replacedAtMs, noncurrentDays, clock),
    );
  }
  // Removing a delete marker that has older versions would make the object visible again.
  if (isDeleteMarker && !isOnlyVersion) return false;
  return matching.some(
    ({ expirationDays, expiresAtMs = Infinity, removesDeleteMarkers }) =>
      (isDeleteMarker && removesDeleteMarkers) ||
      expiresAtMs <= clock.nowMs ||
      hasElapsed(modifiedAtMs, expirationDays, clock),
  );
}

/**
 * Returns the class of the transition that became due last, if any is due. Classes have no order of
 * their own, so a version stays in its class if a later transition would bring it back.
 */
export function selectTransition(
  enabledRules: readonly LifecycleRule[],
  version: LifecycleObject &
    Pick<LifecycleVersion, "noncurrent"> & { readonly storageClass: string },
  { nowMs, dayMs }: LifecycleClock,
): string | undefined {
  const { noncurrent, modifiedAtMs } = version;
  const { replacedAtMs: startAtMs = modifiedAtMs, newerCount = 0 } = noncurrent ?? {};
  const object = { isDeleteMarker: false, ...version };
  const schedule = enabledRules
    .flatMap((rule) =>
      matchesFilter(rule.filter, object) ? transitionsFor(rule, object.size) : [],
    )
    .filter(
      ({ isNoncurrent, retainedVersions = 0 }) =>
        isNoncurrent === (noncurrent !== undefined) && newerCount >= retainedVersions,
    )
    .map(({ storageClass, days = 0, atMs = expiryTime(startAtMs, days, dayMs) }) => ({
      storageClass,
      atMs,
    }))
    .sort((left, right) => left.atMs - right.atMs);
  if (!schedule.some(({ atMs }) => atMs <= nowMs)) return undefined;
  return schedule.findLast(
    ({ storageClass, atMs }) => atMs <= nowMs || storageClass === version.storageClass,
  )?.storageClass;
}

/** As in Amazon S3, a size filter overrides the minimum size. */
function transitionsFor({ filter, minimumSize, transitions = [] }: LifecycleRule, size: number) {
  const hasSizeFilter = (filter.sizeGreaterThan ?? filter.sizeLessThan) !== undefined;
  if (!minimumSize || hasSizeFilter || size >= MIN_TRANSITION_BYTES) return transitions;
  if (minimumSize === "all_storage_classes_128K") return [];
  return transitions.filter(({ storageClass }) => ARCHIVE_CLASSES.includes(storageClass));
}

export interface LifecycleUpload {
  readonly key: string;
  readonly initiatedAtMs: number;
}

export function isUploadExpired(
  rules: readonly LifecycleRule[],
  { key, initiatedAtMs }: LifecycleUpload,
  clock: LifecycleClock,
): boolean {
  return rules.some(
    ({ isEnabled, filter, abortDays }) =>
      isEnabled &&
      key.startsWith(filter.prefix ?? "") &&
      hasElapsed(initiatedAtMs, abortDays, clock),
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
  const expirations = rules.flatMap(({ id, isEnabled, filter, expirationDays, expiresAtMs }) => {
    if (!isEnabled || !matchesFilter(filter, { ...object, isDeleteMarker: false })) return [];
    const atMs =
      expirationDays === undefined
        ? expiresAtMs
        : expiryTime(object.modifiedAtMs, expirationDays, DAY_MS);
    return atMs === undefined ? [] : [{ id, atMs }];
  });
  const [first] = expirations.toSorted((left, right) => left.atMs - right.atMs);
  if (first === undefined) return undefined;
  return `expiry-date="${formatHttpDate(first.atMs)}", rule-id="${encodeUri(first.id)}"`;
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

function hasElapsed(startAtMs: number, days: number | undefined, { nowMs, dayMs }: LifecycleClock) {
  return days !== undefined && expiryTime(startAtMs, days, dayMs) <= nowMs;
}

/** Like S3, rounds up to the next midnight UTC. The shortened days of tests are not rounded. */
function expiryTime(startAtMs: number, days: number, dayMs: number): number {
  const end = startAtMs + days * dayMs;
  return dayMs === DAY_MS ? (Math.floor(end / DAY_MS) + 1) * DAY_MS : end;
}
