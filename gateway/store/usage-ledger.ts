/**
 * Reads usage at a cost that does not depend on the number of shards (invariant G27).
 *
 * A few shards are summed directly, which is exact. Larger sums come from the usage ledger
 * (osd/class/usage-ledger.ts), which jobs/usage-reporter.ts updates. The ledger is derived data: it
 * is used only once an audit (jobs/index-audit.ts) has reported every shard to it.
 */

import type { ShardHeader } from "../../client/class/bucket-index/index-values.ts";
import {
  addHistory,
  type HistoryUsage,
  historyUsageOf,
  ledgerClass,
  type UsageScope,
  type UsageTotal,
} from "../../client/class/bucket-index/usage-ledger.ts";
import { call, decodeOutput } from "../../client/class/class-method.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { StepResult } from "../../cluster/message/osd-op.ts";
import { bool, bytes, optional, record, tryDecode, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { ignoreTimeout } from "./marks.ts";
import { attributesOf, callIndex, type IndexPool } from "./operation.ts";

export const LEDGER_OBJECT = "usage";
export const AUDIT_XATTR = "audit";
/** The time within which a significant change of a shard normally reaches the ledger. */
export const LEDGER_DELAY_MS = 15_000;
/** Sums over at most this many shards are read from the shards. */
const MAX_EXACT_SHARDS = { bucket: 4, owner: 32, cluster: 64 } as const;
/** Small sums do not need the ledger, and wait only this long for it. */
const FIRST_TIMEOUT_MS = 2_000;
/** How long small sums bypass the ledger after it has failed to respond. */
const BACKOFF_MS = 60_000;

/** Stored with the ledger, so that the loss of the ledger starts a new audit. */
export const auditState = versioned(
  1,
  record({
    /** Whether any pass has ended without errors. */
    isComplete: bool,
    /** The end of the last pass, or 0 if another is due. */
    endedAtMs: u53,
    /** The position of the current pass. */
    cursor: optional(record({ start: u53, pgCursor: optional(bytes) })),
    hasErrors: bool,
  }),
);

export class UsageReader {
  readonly #index: IndexPool;
  readonly #clock: Clock;
  #bypassedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(index: IndexPool, clock: Clock) {
    this.#index = index;
    this.#clock = clock;
  }

  /** Returns the usage of a scope. `shards` yields its shards, and is read only as far as necessary. */
  async read(
    scope: UsageScope,
    shards: AsyncIterable<{ readonly header: ShardHeader }>,
  ): Promise<UsageTotal & { readonly isDelayed: boolean }> {
    const maxShards = MAX_EXACT_SHARDS[scope.type];
    const first = await this.tryReadTotal(scope);
    if (first?.total !== undefined && first.total.shards > maxShards)
      return { isDelayed: true, ...first.total };
    const sum = { isDelayed: false, objects: 0, bytes: 0, shards: 0, buckets: 0 };
    let history: HistoryUsage = {};
    for await (const { header } of shards) {
      if (first === undefined && sum.shards === maxShards) {
        const { total } = await readTotal(this.#index, scope);
        if (total !== undefined) return { isDelayed: true, ...total };
      }
      sum.objects += header.counts.objects;
      sum.bytes += header.counts.bytes;
      sum.shards += 1;
      sum.buckets += Number(header.from.byteLength === 0);
      history = addHistory(history, historyUsageOf(header));
    }
    // Only the ledger has the deleted buckets.
    const recorded = scope.type === "bucket" ? undefined : first?.total;
    const isLarger = (recorded?.historyBytes ?? 0) > (history.historyBytes ?? 0);
    return { ...(isLarger ? recorded : history), ...sum };
  }

  /** Returns undefined if the ledger does not respond promptly, or has recently failed to. */
  async tryReadTotal(scope: UsageScope) {
    if (this.#clock.nowMs() < this.#bypassedUntilMs) return undefined;
    const result = await readTotal(this.#index, scope, FIRST_TIMEOUT_MS).catch(ignoreTimeout);
    if (result === undefined) this.#bypassedUntilMs = this.#clock.nowMs() + BACKOFF_MS;
    return result;
  }
}

/** There is no total if the ledger is missing, corrupt or incomplete, or lacks the scope. */
async function readTotal(
  { client, pool }: IndexPool,
  scope: UsageScope,
  timeoutMs?: number,
): Promise<{ readonly total?: UsageTotal | undefined }> {
  const steps = [{ type: "getAttributes" } as const, call(ledgerClass.total, { scope })];
  const options = timeoutMs === undefined ? undefined : { timeoutMs };
  const result = await client.operate({ pool, object: LEDGER_OBJECT }, steps, options);
  if (result.type === "failed" || !hasCompleteAudit(result.results[0])) return {};
  const { total, ...history } = decodeOutput(ledgerClass.total, result.results[1]);
  return { total: total && { ...total, ...history } };
}

/** Whether an audit has visited every shard, so that those of earlier builds have their marks. */
export async function isAuditComplete({ client, pool }: IndexPool): Promise<boolean> {
  const result = await client.operate({ pool, object: LEDGER_OBJECT }, [{ type: "getAttributes" }]);
  return result.type === "done" && hasCompleteAudit(result.results[0]);
}

function hasCompleteAudit(attributes: StepResult | undefined): boolean {
  const audit = attributesOf(attributes).get(AUDIT_XATTR);
  return audit !== undefined && tryDecode(auditState, audit)?.isComplete === true;
}

export async function forgetUsage({ client, pool }: IndexPool, bucket: string): Promise<void> {
  await callIndex(client, { pool, object: LEDGER_OBJECT }, ledgerClass.forget, { bucket });
}
