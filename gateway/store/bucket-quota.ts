/**
 * A bucket's quota. An admin sets it, and the owner can lower it with Swift's container quota. The
 * lower limit applies to writes over both protocols.
 */
import { map, optional, record, str, type TypeOf, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { cachePerBucket, readSetting } from "./buckets.ts";

const MAX_SWIFT_SETTINGS = 180;

export const storedQuota = versioned(
  1,
  record({ bytesMax: optional(u53), objectsMax: optional(u53) }),
);
export type Quota = TypeOf<typeof storedQuota>;

/** The metadata of a Swift account or container, by lowercase header name. */
export const storedSwiftSettings = versioned(1, map(str, str, { max: MAX_SWIFT_SETTINGS }));

export function readSwiftQuota(
  scope: "account" | "container",
  settings: ReadonlyMap<string, string> | undefined,
): Quota {
  const read = (unit: string) => {
    const text = settings?.get(`x-${scope}-meta-quota-${unit}`);
    return text === undefined ? undefined : Number(text);
  };
  return { bytesMax: read("bytes"), objectsMax: read("count") };
}

export const getBucketQuota = cachePerBucket((bucket): Quota => {
  const quotas = [
    readSetting(bucket, "quota", storedQuota),
    readSwiftQuota("container", readSetting(bucket, "swift", storedSwiftSettings)),
  ];
  const lowest = (limit: keyof Quota) => {
    const values = quotas.flatMap((quota) => quota?.[limit] ?? []);
    return values.length === 0 ? undefined : Math.min(...values);
  };
  return { bytesMax: lowest("bytesMax"), objectsMax: lowest("objectsMax") };
});

export function isUnlimited({ bytesMax, objectsMax }: Quota): boolean {
  return bytesMax === undefined && objectsMax === undefined;
}
