/** Quotas on one bucket, and on all of a user's buckets. quota-accounts.ts tracks their usage. */

import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError, RequestError } from "../../cluster/base/error.ts";
import { ServiceError } from "../service-error.ts";
import type { User } from "../users/user.ts";
import { getBucketQuota, isUnlimited } from "./bucket-quota.ts";
import type { Bucket, Buckets } from "./buckets.ts";
import { type IndexHolder, IndexLimits, measureChanges } from "./index-limits.ts";
import { IndexError } from "./operation.ts";
import {
  type AccountHolder,
  type Exemptions,
  QuotaAccounts,
  type QuotaReservation,
  type QuotaReserver,
  type QuotaVerdict,
  type UsageSource,
} from "./quota-accounts.ts";

type Owner = Pick<User, "id" | "quota">;

/** Sets a write's reservation to `bytes` in total and checks the quota. Throws QUOTA_EXCEEDED. */
export type ReserveQuota = (bytes: number, exempt?: Exemptions) => Promise<void>;

/** A user or a bucket that has a quota. */
interface QuotaHolder extends IndexHolder, AccountHolder {
  readonly title: string;
}

type BucketSource = UsageSource & Pick<Buckets, "listOwnedBy" | "listShardsOf">;

export class Quotas {
  readonly accounts: QuotaAccounts;
  readonly #buckets: BucketSource;
  readonly #reserver: QuotaReserver;
  readonly #indexLimits: IndexLimits;
  readonly #changeLimits: IndexLimits;

  constructor(buckets: BucketSource, clock: Clock, primary?: QuotaReserver) {
    this.accounts = new QuotaAccounts(buckets, clock);
    this.#buckets = buckets;
    this.#reserver = primary ?? this.accounts;
    this.#indexLimits = new IndexLimits(clock);
    this.#changeLimits = new IndexLimits(clock, measureChanges);
  }

  /**
   * Runs a write that adds `objects` objects, and holds what it reserves until it has finished.
   * `getOwner` is called for each check, so a changed quota also applies to writes in flight.
   */
  withReservation<T>(
    getOwner: () => Owner | undefined,
    objects: number,
    write: (reserve: ReserveQuota) => Promise<T>,
  ): Promise<T> {
    return this.#withReservation(() => this.#userHolder(getOwner()), objects, write);
  }

  /** Reserves one object in a Swift account, whose quota applies in addition to its user's. */
  withAccountReservation<T>(account: Owner, write: (reserve: ReserveQuota) => Promise<T>) {
    return this.#withReservation(() => this.#userHolder(account, "account"), 1, write);
  }

  /** Like `withReservation`, but also applies the quota that the bucket has when the write begins. */
  withBucketReservation<T>(
    bucket: Bucket,
    getOwner: () => Owner | undefined,
    objects: number,
    write: (reserve: ReserveQuota) => Promise<T>,
  ): Promise<T> {
    const holder = this.#bucketHolder(bucket);
    if (holder === undefined) return this.withReservation(getOwner, objects, write);
    const getHolder = () => holder;
    return this.#withReservation(getHolder, objects, (reserveInBucket) =>
      this.withReservation(getOwner, objects, (reserve) =>
        write((bytes, exempt) => reserveInBucket(bytes, exempt).then(() => reserve(bytes, exempt))),
      ),
    );
  }

  /** Throws QUOTA_EXCEEDED if the index is full, unless the change is exempt (invariant G43). */
  async checkIndexRoom(
    bucket: Bucket,
    owner: Owner | undefined,
    isExempt?: () => Promise<boolean>,
  ) {
    for (const holder of [this.#bucketHolder(bucket), this.#userHolder(owner)]) {
      if (holder === undefined || (await this.#indexLimits.admit(holder))) continue;
      if (!(await isExempt?.())) throw indexFull(holder);
    }
  }

  /** Throws QUOTA_EXCEEDED if history has outgrown its allowance (invariant H11). */
  async checkAllowance(owner: Owner | undefined, bucket?: Bucket): Promise<void> {
    if (bucket?.settings.has("history") === false) return;
    if (bucket !== undefined) await this.checkChangeRoom(bucket, owner);
    for (const holder of [bucket && this.#bucketHolder(bucket), this.#userHolder(owner)]) {
      if (holder && (await this.accounts.isHistoryFull(holder))) throw historyFull(holder);
    }
  }

  /** Like `checkIndexRoom`, for the changes that delete markers add even beyond the allowance. */
  async checkChangeRoom(bucket: Bucket, owner?: Owner, isExempt?: () => Promise<boolean>) {
    if (!bucket.settings.has("history")) return;
    for (const holder of [this.#bucketHolder(bucket), this.#userHolder(owner)]) {
      if (holder === undefined || (await this.#changeLimits.admit(holder))) continue;
      if (!(await isExempt?.())) throw historyFull(holder);
    }
  }

  #userHolder(owner: Owner | undefined, kind = "user"): QuotaHolder | undefined {
    if (owner === undefined || isUnlimited(owner.quota)) return undefined;
    const { id, quota } = owner;
    return {
      key: `${kind} ${id}`,
      title: `User ${id}`,
      quota,
      scope: { owner: id },
      listShards: () => this.#buckets.listShardsOf(this.#buckets.listOwnedBy(id)),
    };
  }

  #bucketHolder(bucket: Bucket): QuotaHolder | undefined {
    const quota = getBucketQuota(bucket);
    if (isUnlimited(quota)) return undefined;
    return {
      key: `bucket ${bucket.id}`,
      title: `Bucket ${bucket.name}`,
      quota,
      scope: { id: bucket.id, tenant: bucket.tenant, name: bucket.name },
      listShards: () => bucket.index.shards(),
    };
  }

  async #withReservation<T>(
    getHolder: () => QuotaHolder | undefined,
    objects: number,
    write: (reserve: ReserveQuota) => Promise<T>,
  ): Promise<T> {
    let reservation: QuotaReservation | undefined;
    let isRejected = false;
    try {
      return await write(async (bytes, exempt) => {
        const holder = getHolder();
        if (holder === undefined) return;
        if (reservation === undefined && !(await this.#indexLimits.admit(holder)))
          throw indexFull(holder);
        reservation ??= this.#reserver.openReservation(holder.key);
        requireAdmitted(holder, await reservation.update({ holder, objects, bytes, exempt }));
      });
    } catch (error) {
      // Only a rejected write is known not to have committed; one that timed out may have.
      isRejected =
        error instanceof IndexError || (error instanceof RequestError && error.isClientError);
      throw error;
    } finally {
      reservation?.release(isRejected);
    }
  }
}

function requireAdmitted(holder: QuotaHolder, verdict: QuotaVerdict): void {
  if (verdict === "history full") throw historyFull(holder);
  if (verdict === "usage unknown")
    throw new ClusterError("TIMEOUT", `cannot read the usage of ${holder.key}`);
  if (verdict === "exceeded")
    throw new ServiceError("QUOTA_EXCEEDED", `${holder.title} has exceeded the quota.`);
}

export class AllowanceError extends ServiceError {}

function historyFull({ title }: QuotaHolder): ServiceError {
  const message = `${title} has more history than the quota allows. Wait until it expires, or ask the operator to raise the quota or run kelp history purge.`;
  return new AllowanceError("QUOTA_EXCEEDED", message);
}

function indexFull({ title }: QuotaHolder): ServiceError {
  const message = `${title} has more metadata than the quota allows. Remove delete markers, empty objects or incomplete uploads.`;
  return new ServiceError("QUOTA_EXCEEDED", message);
}
