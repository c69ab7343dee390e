/**
 * Tracks the usage of the users and buckets that have a quota (invariant G10).
 *
 * A write is admitted if the sum of three amounts is within the quota: the stored usage (see
 * usage-ledger.ts; it is cached), the writes that this gateway has finished since that sum, and
 * its writes in flight. Workers reserve in their primary's accounts. Gateways do not see each
 * other's reservations; docs/reference/gateway.md states how far a quota can be exceeded.
 */

import { NO_USAGE } from "../../client/class/bucket-index/usage-ledger.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { Quota } from "./bucket-quota.ts";
import type { Bucket, Buckets, Usage } from "./buckets.ts";
import { isIndexError } from "./operation.ts";
import { LEDGER_DELAY_MS } from "./usage-ledger.ts";

const USAGE_CACHE_MS = 5_000;
const MAX_IDLE_ACCOUNTS = 10_000;
const HISTORY_STEP_MS = 1_000;
/** The part of a quota that a gateway admits while every read of the usage has timed out. */
const UNKNOWN_USAGE_ALLOWANCE = 0.01;
/** Every write adds a change, so a tiny quota needs a larger allowance. */
const MIN_ALLOWANCE_BYTES = 64 << 10;

/** A restore is exempt from the quota if it has made room, and from the allowance if it adds no data. */
export type Exemptions = Readonly<Record<"quota" | "allowance", boolean>>;
export type QuotaVerdict = "admitted" | "exceeded" | "history full" | "usage unknown";

export interface AccountHolder {
  readonly key: string;
  readonly quota: Quota;
  readonly scope: { readonly owner: string } | Pick<Bucket, "id" | "tenant" | "name">;
}

/** A write's total need. Workers send it to their primary as JSON. */
export interface QuotaRequest extends Pick<Usage, "objects" | "bytes"> {
  readonly holder: AccountHolder;
  readonly exempt?: Exemptions | undefined;
}

export interface QuotaReservation {
  /** Changes the reservation only if the request is admitted. */
  update(request: QuotaRequest): Promise<QuotaVerdict>;
  /** Unless the write was rejected, it counts as committed until the usage is next read. */
  release(isRejected: boolean): void;
}

export type QuotaReserver = Pick<QuotaAccounts, "openReservation">;
export type UsageSource = Pick<Buckets, "usage" | "totalUsage" | "getIndex">;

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

export class QuotaAccounts {
  readonly #buckets: UsageSource;
  readonly #clock: Clock;
  readonly #accounts = new Map<string, Account>();

  constructor(buckets: UsageSource, clock: Clock) {
    this.#buckets = buckets;
    this.#clock = clock;
  }

  async isHistoryFull(holder: AccountHolder): Promise<boolean> {
    return exceedsAllowance(holder, await this.#getBaseline(holder, this.#getAccount(holder.key)));
  }

  openReservation(key: string): QuotaReservation {
    const account = this.#getAccount(key);
    let reservation = NO_USAGE;
    let isReleased = false;
    account.writers += 1;
    return {
      update: async ({ holder, objects, bytes, exempt }) => {
        const { bytesMax = Infinity, objectsMax = Infinity } = holder.quota;
        const baseline = await this.#getBaseline(holder, account);
        // A worker can exit while its request waits for the usage.
        if (isReleased) return "usage unknown";
        if (!exempt?.allowance && exceedsAllowance(holder, baseline)) return "history full";
        const reserved = add(subtract(account.reserved, reservation), { objects, bytes });
        const total = add(add(baseline ?? NO_USAGE, account.finished), reserved);
        const exceeds = (fraction: number) =>
          (bytes > 0 && total.bytes > fraction * bytesMax) ||
          (objects > 0 && total.objects > fraction * objectsMax);
        if (baseline === undefined && exceeds(UNKNOWN_USAGE_ALLOWANCE)) return "usage unknown";
        if (!exempt?.quota && exceeds(1)) return "exceeded";
        account.reserved = reserved;
        reservation = { objects, bytes };
        return "admitted";
      },
      release: (isRejected) => {
        isReleased = true;
        account.writers -= 1;
        account.reserved = subtract(account.reserved, reservation);
        if (!isRejected) recordFinished(account, reservation, this.#clock.nowMs());
      },
    };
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

  #readUsage({ scope }: AccountHolder): Promise<Usage> {
    if ("owner" in scope) return this.#buckets.totalUsage(scope.owner);
    const index = this.#buckets.getIndex(scope.id, scope);
    return this.#buckets.usage({ id: scope.id, index }).catch(ignoreDeleted);
  }

  /**
   * Returns undefined if the stored usage is unknown. A write that commits during the summation may
   * be counted twice, but is never missed.
   */
  #getBaseline(holder: AccountHolder, account: Account) {
    const nowMs = this.#clock.nowMs();
    const { baseline, finished } = account;
    if (baseline !== undefined && nowMs < baseline.expiresAtMs)
      return account.hasTimedOut ? account.lastBaseline : baseline.usage;
    const reported = recentHistory(account, nowMs)[0]?.finished ?? finished;
    const usage = this.#readUsage(holder).then(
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

function exceedsAllowance({ quota }: AccountHolder, usage: Usage | undefined): boolean {
  const { bytesMax = Infinity, objectsMax = Infinity } = quota;
  const { historyBytes = 0, historyObjects = 0 } = usage ?? {};
  return historyBytes > Math.max(bytesMax, MIN_ALLOWANCE_BYTES) || historyObjects > objectsMax;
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
