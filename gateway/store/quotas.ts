/**
 * Quotas on one bucket, and on all of a user's buckets.
 *
 * A write is admitted if the sum of three amounts is within the quota: the stored usage (see
 * usage-ledger.ts; it is cached), the writes that this gateway has finished since that sum, and
 * its writes in flight. Gateways do not see each other's reservations; docs/reference/gateway.md
 * states how far a quota can be exceeded.
 */

import { NO_USAGE } from "../../client/class/bucket-index/usage-ledger.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { ClusterError, isClusterError, RequestError } from "../../cluster/base/error.ts";
import { ServiceError } from "../service-error.ts";
import type { User } from "../users/user.ts";
import { getBucketQuota, isUnlimited } from "./bucket-quota.ts";
import type { Bucket, Buckets, Usage } from "./buckets.ts";
import { type IndexHolder, IndexLimits, measureChanges } from "./index-limits.ts";
import { IndexError, isIndexError } from "./operation.ts";
import { LEDGER_DELAY_MS } from "./usage-ledger.ts";

const USAGE_CACHE_MS = 5_000;
const MAX_IDLE_ACCOUNTS = 10_000;
const HISTORY_STEP_MS = 1_000;
/** The part of a quota that a gateway admits while every read of the usage has timed out. */
const UNKNOWN_USAGE_ALLOWANCE = 0.01;
/** Every write adds a change, so a tiny quota needs a larger allowance. */
const MIN_ALLOWANCE_BYTES = 64 << 10;

type Owner = Pick<User, "id" | "quota">;
/** A restore is exempt from the quota if it has made room, and from the allowance if it adds no data. */
type Exemptions = Readonly<Record<"quota" | "allowance", boolean>>;

/** Sets a write's reservation to `bytes` in total and checks the quota. Throws QUOTA_EXCEEDED. */
export type ReserveQuota = (bytes: number, exempt?: Exemptions) => Promise<void>;

/** A user or a bucket that has a quota. */
interface QuotaHolder extends IndexHolder {
  readonly title: string;
  readUsage(): Promise<Usage>;
}

interface Account {
  /** Number of writes in flight. An account in use is never evicted. */
  writers: number;
  /** Usage reserved by the writes in flight. */
  reserved: Usage;
  /** Running total of this gateway's finished writes. */
  finished: Usage;
  /** Recent periods in which writes finished, each with the value of `finished` at its start. */
  history: readonly { readonly untilMs: number; readonly finished: Usage }[];
  /** Stored usage minus the value of `finished` when the summation started. */
  baseline?:
    | { readonly expiresAtMs: number; readonly usage: Promise<Usage | undefined> }
    | undefined;
  /** The result of the last summation that succeeded. */
  lastBaseline?: Usage;
  /** Whether the last summation timed out. Writes then use `lastBaseline` without waiting. */
  hasTimedOut?: boolean;
}

type UsageSource = Pick<Buckets, "usage" | "totalUsage" | "listOwnedBy" | "listShardsOf">;

export class Quotas {
  readonly #buckets: UsageSource;
  readonly #clock: Clock;
  readonly #accounts = new Map<string, Account>();
  readonly #indexLimits: IndexLimits;
  readonly #changeLimits: IndexLimits;

  constructor(buckets: UsageSource, clock: Clock) {
    this.#buckets = buckets;
    this.#clock = clock;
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
      if (holder === undefined) continue;
      checkHistoryUsage(holder, await this.#getBaseline(holder, this.#getAccount(holder.key)));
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

  #userHolder(owner: Owner | undefined): QuotaHolder | undefined {
    if (owner === undefined || isUnlimited(owner.quota)) return undefined;
    const { id, quota } = owner;
    return {
      key: `user ${id}`,
      title: `User ${id}`,
      quota,
      readUsage: () => this.#buckets.totalUsage(id),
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
      readUsage: () => this.#buckets.usage(bucket).catch(ignoreDeleted),
      listShards: () => bucket.index.shards(),
    };
  }

  async #withReservation<T>(
    getHolder: () => QuotaHolder | undefined,
    objects: number,
    write: (reserve: ReserveQuota) => Promise<T>,
  ): Promise<T> {
    let account: Account | undefined;
    let reservation = NO_USAGE;
    let isRejected = false;
    try {
      return await write(async (bytes, exempt) => {
        const holder = getHolder();
        if (holder === undefined) return;
        const { bytesMax = Infinity, objectsMax = Infinity } = holder.quota;
        if (account === undefined && !(await this.#indexLimits.admit(holder)))
          throw indexFull(holder);
        account ??= this.#acquireAccount(holder.key);
        const baseline = await this.#getBaseline(holder, account);
        if (!exempt?.allowance) checkHistoryUsage(holder, baseline);
        const reserved = add(subtract(account.reserved, reservation), { objects, bytes });
        const total = add(add(baseline ?? NO_USAGE, account.finished), reserved);
        const exceeds = (fraction: number) =>
          (bytes > 0 && total.bytes > fraction * bytesMax) ||
          (objects > 0 && total.objects > fraction * objectsMax);
        if (baseline === undefined && exceeds(UNKNOWN_USAGE_ALLOWANCE))
          throw new ClusterError("TIMEOUT", `timed out reading the usage of ${holder.key}`);
        if (!exempt?.quota && exceeds(1)) {
          throw new ServiceError("QUOTA_EXCEEDED", `${holder.title} has exceeded the quota.`);
        }
        account.reserved = reserved;
        reservation = { objects, bytes };
      });
    } catch (error) {
      // Only a rejected write is known not to have committed; one that timed out may have.
      isRejected =
        error instanceof IndexError || (error instanceof RequestError && error.isClientError);
      throw error;
    } finally {
      if (account !== undefined) {
        account.writers -= 1;
        account.reserved = subtract(account.reserved, reservation);
        if (!isRejected) recordFinished(account, reservation, this.#clock.nowMs());
      }
    }
  }

  #acquireAccount(key: string): Account {
    const account = this.#getAccount(key);
    account.writers += 1;
    return account;
  }

  #getAccount(key: string): Account {
    let account = this.#accounts.get(key);
    if (account === undefined) {
      if (this.#accounts.size >= MAX_IDLE_ACCOUNTS) {
        for (const [id, { writers }] of this.#accounts)
          if (writers === 0) this.#accounts.delete(id);
      }
      account = { writers: 0, reserved: NO_USAGE, finished: NO_USAGE, history: [] };
      this.#accounts.set(key, account);
    }
    return account;
  }

  /**
   * Returns undefined if the stored usage is unknown. A write that commits during the summation may
   * be counted twice, but is never missed.
   */
  #getBaseline(holder: QuotaHolder, account: Account) {
    const nowMs = this.#clock.nowMs();
    const { baseline, finished } = account;
    if (baseline !== undefined && nowMs < baseline.expiresAtMs)
      return account.hasTimedOut ? account.lastBaseline : baseline.usage;
    const reported = recentHistory(account, nowMs)[0]?.finished ?? finished;
    const usage = holder.readUsage().then(
      (stored) => {
        account.hasTimedOut = false;
        const live = subtract(stored, stored.isDelayed ? reported : finished);
        account.lastBaseline = { ...stored, ...live };
        return account.lastBaseline;
      },
      (error: unknown) => {
        // An unavailable shard or ledger must not stop the writes to all other PGs.
        account.hasTimedOut = isClusterError(error, "TIMEOUT");
        if (!account.hasTimedOut) throw error;
        return account.lastBaseline;
      },
    );
    account.baseline = { expiresAtMs: nowMs + USAGE_CACHE_MS, usage };
    usage.catch(() => {
      account.baseline = undefined;
    });
    return account.hasTimedOut ? account.lastBaseline : usage;
  }
}

function checkHistoryUsage(holder: QuotaHolder, usage: Usage | undefined): void {
  const { bytesMax = Infinity, objectsMax = Infinity } = holder.quota;
  const { historyBytes = 0, historyObjects = 0 } = usage ?? {};
  if (historyBytes > Math.max(bytesMax, MIN_ALLOWANCE_BYTES) || historyObjects > objectsMax)
    throw historyFull(holder);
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

/** The write that follows reports that the bucket was deleted. */
function ignoreDeleted(error: unknown): Usage {
  if (!isIndexError(error, "GONE")) throw error;
  return NO_USAGE;
}

function recordFinished(account: Account, usage: Usage, nowMs: number): void {
  const { history, finished } = account;
  if (nowMs >= (history.at(-1)?.untilMs ?? nowMs)) {
    account.history = [
      ...recentHistory(account, nowMs),
      { untilMs: nowMs + HISTORY_STEP_MS, finished },
    ];
  }
  account.finished = add(finished, usage);
}

/** Returns the periods whose writes may not have reached the usage ledger. */
function recentHistory({ history }: Account, nowMs: number): Account["history"] {
  return history.filter(({ untilMs }) => untilMs > nowMs - LEDGER_DELAY_MS);
}

function add(left: Usage, right: Usage): Usage {
  return { objects: left.objects + right.objects, bytes: left.bytes + right.bytes };
}

function subtract(left: Usage, right: Usage): Usage {
  return { objects: left.objects - right.objects, bytes: left.bytes - right.bytes };
}
