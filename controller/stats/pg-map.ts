/** The state of every PG and the data flows between OSDs, for clients that poll them. */
import type { OsdId } from "../../cluster/base/ids.ts";
import { MAX_OSD_COUNT } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { pgState } from "../../cluster/map/pg-state.ts";
import { type DataFlow, MAX_LISTED_FLOWS, type PgMap } from "../../cluster/message/query.ts";
import type { PgStatsTable } from "./pg-stats.ts";

/** Keeps the response within one frame, even if every PG needs its own run-length entry. */
export const MAX_PG_MAP_POOLS = 8_192;

const COPYING = pgState("recovering", "backfilling");
const STALE = pgState("stale");

export function buildPgMap(stats: PgStatsTable, map: OsdMap): PgMap {
  const pools = [...stats.pools.values()]
    .sort((left, right) => left.pool - right.pool)
    .slice(0, MAX_PG_MAP_POOLS)
    .map(({ pool, states }) => {
      const name = map.poolSettings.get(pool)?.name ?? "";
      return { pool, name, runs: encodeRuns(states) };
    });
  return { pools, flows: listFlows(stats, map) };
}

function encodeRuns(states: Uint32Array): { state: number; count: number }[] {
  const runs: { state: number; count: number }[] = [];
  let last: (typeof runs)[number] | undefined;
  for (const state of states) {
    if (last?.state === state) last.count += 1;
    else {
      last = { state, count: 1 };
      runs.push(last);
    }
  }
  return runs;
}

function listFlows({ pools }: PgStatsTable, { osds }: OsdMap): DataFlow[] {
  const isUp = (osd: OsdId): boolean => osds.get(osd)?.up === true;
  const flows = new Map<number, { from: OsdId; to: OsdId; pgs: number; activePgs: number }>();
  for (const { transfers, states } of pools.values()) {
    for (const [seed, ofPg] of transfers) {
      const state = states[seed] as number;
      if ((state & STALE) !== 0) continue;
      for (const { from, to } of ofPg) {
        if (!isUp(from) || !isUp(to)) continue;
        const key = from * MAX_OSD_COUNT + to;
        const flow = flows.get(key) ?? { from, to, pgs: 0, activePgs: 0 };
        if (flow.pgs === 0) flows.set(key, flow);
        flow.pgs += 1;
        if ((state & COPYING) !== 0) flow.activePgs += 1;
      }
    }
  }
  return [...flows.values()]
    .sort((left, right) => right.activePgs - left.activePgs || right.pgs - left.pgs)
    .slice(0, MAX_LISTED_FLOWS);
}
