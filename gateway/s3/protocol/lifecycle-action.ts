/** What the lifecycle rules of a bucket do to one of its versions or uploads now. */
import type { LifecycleFilter, LifecycleRule } from "./lifecycle.ts";
import type { Tags } from "./tagging.ts";
import { DAY_MS, httpTime } from "./timestamp.ts";
import { encodeUri } from "./uri.ts";

export interface LifecycleClock {
  readonly nowMs: number;
  /** How long a day is: tests cannot wait for real ones. */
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
  /** Undefined for the current one. */
  readonly noncurrent?: {
    /** When it was replaced. */
    readonly sinceMs: number;
    /** How many other noncurrent versions of the key are newer. */
    readonly newerCount: number;
  };
  /** The key has no other. */
  readonly isOnly: boolean;
}

export function isVersionExpired(
  rules: readonly LifecycleRule[],
  version: LifecycleVersion,
  clock: LifecycleClock,
): boolean {
  const fitting = rules.filter((rule) => rule.isEnabled && fits(rule.filter, version));
  const { noncurrent, isDeleteMarker, isOnly, modifiedMs } = version;
  if (noncurrent !== undefined) {
    return fitting.some(
      ({ noncurrentDays, noncurrentKept = 0 }) =>
        noncurrent.newerCount >= noncurrentKept &&
        isOver(noncurrent.sinceMs, noncurrentDays, clock),
    );
  }
  // A marker that hides something stays: what it hides would come back.
  if (isDeleteMarker && !isOnly) return false;
  return fitting.some(
    ({ expirationDays, expirationMs = Infinity, removesDeleteMarkers }) =>
      (isDeleteMarker && removesDeleteMarkers) ||
      expirationMs <= clock.nowMs ||
      isOver(modifiedMs, expirationDays, clock),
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
      isEnabled && key.startsWith(filter.prefix ?? "") && isOver(initiatedMs, abortDays, clock),
  );
}

/**
 * The header x-amz-expiration of a current version. Its days are real ones whatever the clock of the rules: clients compare the
 * date with theirs.
 */
export function expirationHeader(
  rules: readonly LifecycleRule[],
  object: LifecycleObject,
): string | undefined {
  const due = rules.flatMap(({ id, isEnabled, filter, expirationDays, expirationMs }) => {
    if (!isEnabled || !fits(filter, { ...object, isDeleteMarker: false })) return [];
    const ms =
      expirationDays === undefined
        ? expirationMs
        : endOf(object.modifiedMs, expirationDays, DAY_MS);
    return ms === undefined ? [] : [{ id, ms }];
  });
  const [first] = due.toSorted((left, right) => left.ms - right.ms);
  if (first === undefined) return undefined;
  return `expiry-date="${httpTime(first.ms)}", rule-id="${encodeUri(first.id)}"`;
}

type Filtered = Pick<LifecycleVersion, "key" | "size" | "tags" | "isDeleteMarker">;

function fits(filter: LifecycleFilter, { key, size, tags, isDeleteMarker }: Filtered): boolean {
  const { prefix = "", sizeGreaterThan, sizeLessThan } = filter;
  if (!key.startsWith(prefix)) return false;
  // A marker has no size: it is not smaller than anything.
  if (isDeleteMarker && (sizeGreaterThan ?? sizeLessThan) !== undefined) return false;
  if (size <= (sizeGreaterThan ?? -1) || size >= (sizeLessThan ?? Infinity)) return false;
  return filter.tags.every((wanted) =>
    tags.some(({ key, value }) => key === wanted.key && value === wanted.value),
  );
}

function isOver(sinceMs: number, days: number | undefined, { nowMs, dayMs }: LifecycleClock) {
  return days !== undefined && endOf(sinceMs, days, dayMs) <= nowMs;
}

/** S3 waits for the midnight after. Days of a test are not rounded: it counts them from when it began. */
function endOf(sinceMs: number, days: number, dayMs: number): number {
  const end = sinceMs + days * dayMs;
  return dayMs === DAY_MS ? (Math.floor(end / DAY_MS) + 1) * DAY_MS : end;
}
