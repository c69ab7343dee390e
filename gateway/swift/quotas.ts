/**
 * Swift's account and container quotas, which are metadata items. They are accounted like user
 * quotas (store/quotas.ts), and apply in addition to those.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { bucketObjectName, parseBucketObjectName } from "../store/bucket-record.ts";
import type { Bucket, Buckets } from "../store/buckets.ts";
import { Quotas, type ReserveQuota } from "../store/quotas.ts";
import { getContainerSettings, type Settings } from "./settings.ts";

export const ACCOUNT_QUOTA = "x-account-meta-quota-bytes";

export class SwiftQuotas {
  readonly #accounts: Quotas;
  /** Accounts each container as if it were a user that owns one bucket. */
  readonly #containers: Quotas;

  constructor(buckets: Buckets, clock: Clock) {
    this.#accounts = new Quotas(buckets, clock);
    const containers = {
      get: buckets.get.bind(buckets),
      usage: buckets.usage.bind(buckets),
      async *listOwnedBy(object: string) {
        yield assertDefined(parseBucketObjectName(object), `the name of ${object}`);
      },
    };
    this.#containers = new Quotas(containers, clock);
  }

  /** Runs a write of one object. `reserve` is undefined if there is no quota. */
  withReservation<T>(
    bucket: Bucket,
    account: Settings,
    write: (reserve?: ReserveQuota) => Promise<T>,
  ): Promise<T> {
    const container = getContainerSettings(bucket);
    if (account.size === 0 && container.size === 0) return write();
    const accountLimits = { id: bucket.owner, quota: readQuota("account", account) };
    const containerLimits = {
      id: bucketObjectName(bucket),
      quota: readQuota("container", container),
    };
    const inContainer = (reserveInAccount: ReserveQuota) =>
      this.#containers.withReservation(
        () => containerLimits,
        1,
        (reserve) => write((bytes) => reserveInAccount(bytes).then(() => reserve(bytes))),
      );
    return this.#accounts.withReservation(() => accountLimits, 1, inContainer);
  }
}

function readQuota(scope: string, settings: Settings) {
  const read = (unit: string) => Number(settings.get(`x-${scope}-meta-quota-${unit}`) ?? Infinity);
  return { bytesMax: read("bytes"), objectsMax: read("count") };
}
