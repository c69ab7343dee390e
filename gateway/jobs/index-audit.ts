/**
 * A slow pass over the whole index pool that rebuilds derived state: marks (invariant G25), the
 * usage ledger (G27) and the bucket catalog (G18). It converts the objects of earlier builds, and
 * repairs what damage has lost. Each run handles one page and saves its position.
 */
import { SHARD_MARKS } from "../../client/class/bucket-index/index-class.ts";
import { MAX_REPORTS } from "../../client/class/bucket-index/usage-ledger.ts";
import { encode, type TypeOf, tryDecode } from "../../cluster/wire/codec.ts";
import { parseDeletedObjectName } from "../store/bucket-history.ts";
import type { CollectorOptions } from "../store/collector.ts";
import { markStep, parseIndexObject, refreshMark } from "../store/marks.ts";
import {
  attributesOf,
  isIndexError,
  operateIfExists,
  operateIfMatches,
  removeObject,
} from "../store/operation.ts";
import { initializeRoots } from "../store/roots.ts";
import { readHeader, ShardLocator } from "../store/shard-locator.ts";
import { AUDIT_XATTR, auditState, LEDGER_OBJECT } from "../store/usage-ledger.ts";
import { adoptObject, type CatalogOptions } from "./catalog-update.ts";
import type { UsageReporter } from "./usage-reporter.ts";

export const AUDIT_PERIOD_MS = 7 * 24 * 3_600_000;
/** Delay before a pass that had errors is repeated. */
const RETRY_MS = 3_600_000;

type AuditState = TypeOf<typeof auditState>;
type AuditOptions = CatalogOptions &
  Pick<CollectorOptions, "client" | "clock"> & { readonly reporter: UsageReporter };

const NEW_PASS = { endedAtMs: 0, cursor: undefined, hasErrors: false } as const;

/** Does nothing unless a pass is due or in progress. */
export async function continueAudit(options: AuditOptions): Promise<void> {
  const { client, pool, clock } = options;
  const address = { pool, object: LEDGER_OBJECT };
  const results = await operateIfExists(client, address, [{ type: "getAttributes" }]);
  // No report would replace a reverted ledger's entries for buckets that have since been deleted.
  if (client.mayHaveReverted(pool, LEDGER_OBJECT)) return await removeObject(client, address);
  const stored = attributesOf(results?.[0]).get(AUDIT_XATTR);
  const state = (stored && tryDecode(auditState, stored)) ?? { isComplete: false, ...NEW_PASS };
  // Any shard may have reverted. Start again after the repair (invariant L15).
  const isPaused = client.mayHaveReverted(pool);
  const periodMs = state.hasErrors ? RETRY_MS : AUDIT_PERIOD_MS;
  const isDue = state.endedAtMs === 0 || Math.abs(clock.wallMs() - state.endedAtMs) >= periodMs;
  if (!isPaused && !isDue) return;
  const next = isPaused ? { ...state, ...NEW_PASS } : await auditPage(options, state);
  await operateIfMatches(client, address, [
    { type: "create", isExclusive: false },
    // Fails if another gateway has audited this page, or the earlier pages' reports were lost.
    { type: "compareAttribute", name: AUDIT_XATTR, value: stored },
    { type: "setAttributes", attributes: new Map([[AUDIT_XATTR, encode(auditState, next)]]) },
  ]);
}

async function auditPage(options: AuditOptions, state: AuditState): Promise<AuditState> {
  const { client, pool, clock, alerts, reporter } = options;
  if (state.cursor === undefined) await initializeRoots(options);
  const from = state.cursor && { cursor: { pgCursor: undefined, ...state.cursor } };
  const { objects, cursor } = await client.list(pool, { limit: MAX_REPORTS, ...from });
  const names = objects.map(({ name }) => name);
  for (const name of names)
    await alerts.isolate("USAGE_UPDATE_FAILED", name, () => auditObject(options, name));
  await reporter.report(names, alerts);
  const hasErrors = (state.cursor !== undefined && state.hasErrors) || alerts.all.length > 0;
  if (cursor !== undefined) return { ...state, endedAtMs: 0, cursor, hasErrors };
  const isComplete = state.isComplete || !hasErrors;
  return { isComplete, hasErrors, endedAtMs: Math.floor(clock.wallMs()) };
}

async function auditObject(options: AuditOptions, object: string): Promise<void> {
  const { client, pool } = options;
  const shard = parseIndexObject(object);
  if (shard === undefined && !parseDeletedObjectName(object))
    return await adoptObject(options, object);
  if (!shard?.isShard) {
    await operateIfExists(client, { pool, object }, [
      { type: "assertExists" },
      markStep(shard ? "maintenance" : "history"),
    ]);
    return;
  }
  try {
    for (const mark of SHARD_MARKS) await refreshMark(options, shard, mark);
    // A search for the shard adds it to the shard directory, if it is missing there.
    const { from } = await readHeader(options, object);
    if (from.byteLength > 0)
      await ShardLocator.withDirectory({ ...options, ...shard }).locate(from);
  } catch (error) {
    if (!isIndexError(error, "GONE", "BUSY")) throw error;
  }
}
