/**
 * Finds copies of a PG whose logs cannot be merged (invariant O12).
 *
 * Logs whose version ranges overlap normally share an entry. After an operator has given up an OSD
 * or a log, two sets of OSDs can take turns accepting writes, and the point at which their logs
 * diverged may have been trimmed or lost.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { compareVersions, isSameVersion } from "../../../cluster/message/object-version.ts";
import { type PgContext, requestHeader } from "../backend/pg-context.ts";
import { EMPTY_PG_INFO, NOTHING_BACKFILLED, type PgInfo } from "../state/pg-info.ts";
import type { PgInfos } from "./authoritative-log.ts";

const NEEDS_BACKFILL: PgInfo = { ...EMPTY_PG_INFO, lastBackfill: NOTHING_BACKFILLED };

type Copy = readonly [OsdId, PgInfo];

/**
 * Returns `infos` with an empty, incomplete info for each copy whose log is unrelated to that of
 * `referenceOsd`. Returns undefined if a peer goes down.
 */
export async function withoutUnrelatedLogs(
  context: PgContext,
  infos: PgInfos,
  referenceOsd: OsdId,
): Promise<PgInfos | undefined> {
  const reference = assertDefined(infos.get(referenceOsd), "the reference PG info");
  const result = new Map(infos);
  for (const [osd, info] of infos) {
    const isUnrelated = await areUnrelated(context, [osd, info], [referenceOsd, reference]);
    if (isUnrelated === undefined) return undefined;
    if (isUnrelated) result.set(osd, NEEDS_BACKFILL);
  }
  return result;
}

/** Logs that share a version agree on all earlier ones, so both then contain the newer tail. */
async function areUnrelated(
  context: PgContext,
  left: Copy,
  right: Copy,
): Promise<boolean | undefined> {
  const { host, local, interval } = context;
  const byTail = compareVersions(left[1].logTail, right[1].logTail);
  const [[osd, older], [, newer]] = byTail < 0 ? [left, right] : [right, left];
  if (byTail === 0 || isSameVersion(older.lastUpdate, newer.lastUpdate)) return false;
  // `chooseActing` handles logs that do not overlap.
  if (compareVersions(older.lastUpdate, newer.logTail) < 0) return false;
  if (osd === host.self) return !local.log.contains(newer.logTail);
  const request = { type: "queryLog", ...requestHeader(context), after: newer.logTail } as const;
  const response = await host.call(interval, osd, request, "log");
  return response && !isSameVersion(response.message.base, newer.logTail);
}
