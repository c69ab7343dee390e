/** Pool access and error handling for the S3 checker. */

import type { ObjectAddress } from "../../client/cluster-client.ts";
import { type CheckContext, isUnavailable, type Problem } from "../../client/damage.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { isServiceError, ServiceError } from "../service-error.ts";
import type { StoredBucket } from "../store/bucket-record.ts";
import type { OsdClient, PoolListing } from "../store/operation.ts";
import type { GatewayPools } from "../store/pools.ts";
import type { RootedPool, RootMarker } from "../store/roots.ts";

export interface DamagedVersion {
  readonly key: string;
  readonly sequence: number;
  /** The names of the stripes that are missing or corrupt. */
  readonly stripes: ReadonlySet<string>;
}

/** The replicas and backups of buckets. */
export interface ObjectCopies {
  listNames(bucket: StoredBucket): string[];
  /** Leaves the version as it is if no copy can be verified. */
  repair(bucket: StoredBucket, version: DamagedVersion, signal: AbortSignal): Promise<void>;
}

export interface S3CheckerOptions {
  readonly copies?: ObjectCopies | undefined;
  /** Used only for the writes of a repair. */
  readonly client: OsdClient;
  readonly pools: GatewayPools;
  readonly marker: RootMarker;
  readonly clock: Clock;
  readonly keyring: Keyring;
  readonly randomBytes: (size: number) => Uint8Array;
}

/** The state of one check or repair. `client` only reads; a repair writes through `writer`. */
export interface Scan
  extends RootedPool,
    Pick<S3CheckerOptions, "clock" | "keyring" | "randomBytes" | "copies"> {
  /** Makes a check of versions replace their damaged data from `copies`. */
  readonly repairsData?: boolean;
  /** Whether a listing of this pass has shown the stripe with this size. */
  readonly isListed?: (stripe: ObjectAddress, size: number) => Promise<boolean>;
  readonly context: CheckContext;
  readonly dataPool: PoolId;
  readonly listing: PoolListing;
  /** Omits the objects of unavailable PGs, so a repair must not use it. */
  readonly partialListing: PoolListing;
  readonly writer: RootedPool;
}

/** Keeps a read of a missing root from creating it. */
const ALWAYS_SET: RootMarker = { isSet: async () => true, set: async () => {} };

/** An object of the index pool is corrupt on every replica. */
class CorruptIndexError extends ServiceError {}

export function startScan(
  { pools, client, marker, ...options }: S3CheckerOptions,
  context: CheckContext,
): Scan {
  const operate: OsdClient["operate"] = async (address, steps) => {
    context.signal.throwIfAborted();
    const result = await context.client.operate(address, steps);
    if (result.type === "done" || result.failure.code !== "UNFOUND") return result;
    const message = `${address.object} has no readable replica`;
    if (address.pool !== pools.index) throw new ServiceError("DATA_DAMAGED", message);
    throw new CorruptIndexError(
      "DATA_DAMAGED",
      `${message}; before a repair, run kelp pg give-up-unfound on the PG that kelp health names`,
    );
  };
  return {
    ...options,
    context,
    client: { operate },
    pool: pools.index,
    marker: ALWAYS_SET,
    dataPool: pools.data,
    listing: { client: context.client, pool: pools.index },
    partialListing: {
      client: {
        list: (pool, page) => context.client.list(pool, { ...page, skipsUnavailable: true }),
      },
      pool: pools.index,
    },
    writer: { client, pool: pools.index, marker },
  };
}

/** Describes a read that failed because of its object or PG. Throws any other error again. */
export function toProblem(error: unknown): Problem {
  if (isUnavailable(error)) return { state: "unavailable", message: error.message };
  if (error instanceof CorruptIndexError) {
    return { state: "damaged", message: error.message, isRepairBlocked: true };
  }
  if (isServiceError(error, "DATA_DAMAGED") || isClusterError(error, "POOL_MISSING")) {
    return { state: "damaged", message: error.message };
  }
  throw error;
}

/** For `Promise.catch`, where another part of the check reports the unreadable object. */
export function ignoreUnreadable(error: unknown): undefined {
  toProblem(error);
  return undefined;
}

/** Returns a problem if `kelp check --pg` selects the object. */
export function findDependency(scan: Scan, object: string, pool = scan.pool): Problem | undefined {
  if (!scan.context.isSelected?.(pool, object)) return undefined;
  return { state: "dependent", message: `needs ${object}` };
}
