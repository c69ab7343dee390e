/** Storage classes: names that select the pool for an object's stripes. */
import type { PoolId } from "../../cluster/base/ids.ts";
import { ServiceError } from "../service-error.ts";
import { storedClass } from "../store/bucket-class.ts";
import { cachePerBucket, readSetting } from "../store/buckets.ts";

export const STANDARD = "STANDARD";

/** Amazon's classes with immediate access. They follow the applied plan, unless redefined. */
export const BUILT_IN_CLASSES: readonly string[] = [
  STANDARD,
  "REDUCED_REDUNDANCY",
  "STANDARD_IA",
  "ONEZONE_IA",
  "INTELLIGENT_TIERING",
  "GLACIER_IR",
];

/** Returns the pool that the operator or the applied plan has given a class, if any. */
export type FindClassPool = (storageClass: string) => PoolId | undefined;

/** Returns undefined for the default data pool. Throws UNKNOWN_STORAGE_CLASS. */
export function resolveStorageClass(name: string, findPool: FindClassPool): PoolId | undefined {
  const pool = findPool(name);
  if (pool !== undefined || BUILT_IN_CLASSES.includes(name)) return pool;
  const message = `Storage class "${name}" is not defined. An operator can define it with kelp gateway class set.`;
  throw new ServiceError("UNKNOWN_STORAGE_CLASS", message);
}

/** Returns the class of new objects that request none, and the bucket's latest conversion. */
export const getClassSetting = cachePerBucket(
  (bucket) =>
    readSetting(bucket, "storageClass", storedClass) ?? { name: STANDARD, conversion: undefined },
);
