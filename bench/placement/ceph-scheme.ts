/** Ceph with its own upmap balancer. osdmaptool decides on every upmap. */
import { assertDefined } from "../../cluster/base/assert.ts";
import { epoch, osdId } from "../../cluster/base/ids.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { encodeCephOsdMap } from "../../cluster/map/ceph/ceph-osdmap.ts";
import { EMPTY_MAP } from "../../cluster/map/incremental.ts";
import { NEW_OSD } from "../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { parsePgId } from "../../cluster/map/pg-id.ts";
import { pgTable } from "../../cluster/map/pg-table.ts";
import type { PlacementMap } from "../../cluster/map/placement.ts";
import { requireCephTool, runCephTool } from "./ceph-tool.ts";
import { toPlacementMap, upmapLookup } from "./crush-scheme.ts";
import type { Placement, Pool, Scheme } from "./scheme.ts";

/** Runs the balancer until it is idle, with its strictest goal. Ceph's default deviation is 5. */
const BALANCE = "--upmap /dev/null --upmap-active --upmap-deviation 1 --upmap-max 100".split(" ");
const FSID = "00000000-0000-0000-0000-000000000001";

/** Throws OperationError if osdmaptool is not installed. */
export function createCephScheme(): Scheme {
  return {
    name: "Ceph",
    description: `Ceph ${requireCephTool("osdmaptool")}: CRUSH, then the upmap balancer at deviation 1 until idle. Data moved adds up both steps; net movement assumes that backfill waits for the balancer.`,
    ignoresWeights: false,
    isPeer: true,
    createPlacement: (cluster, pool) => balance(toPlacementMap(cluster, pool), pool),
  };
}

function balance(map: PlacementMap, pool: Pool): Placement {
  // Ceph's monitors remove invalid upmaps in the same epoch as the change.
  const cleaned = runOsdmaptool(map, ["--upmap-cleanup", "/dev/null"]);
  const balanced = runOsdmaptool(cleaned.map, BALANCE);
  const { pgUpmapItems } = balanced.map;
  return {
    ...upmapLookup(balanced.map, pool),
    interim: upmapLookup(cleaned.map, pool),
    // Subtract the cleanup run, which approximates the tool's startup time.
    planningMs: 1000 * Math.max(balanced.userSeconds - cleaned.userSeconds, 0),
    withCluster: (cluster, change) =>
      balance({ ...toPlacementMap(cluster, pool, change), pgUpmapItems }, pool),
  };
}

/** Returns the map with the resulting upmaps, and without Kelp's extensions to Ceph's mapping. */
function runOsdmaptool(map: PlacementMap, args: readonly string[]) {
  const encoded = encodeCephOsdMap(toOsdMap(map), { fsid: FSID });
  const { stdout, userSeconds } = runCephTool("osdmaptool", [...args, "--print"], encoded);
  if (!stdout.includes(FSID)) throw new OperationError("FAILED", "osdmaptool printed no map");
  const lines = stdout.matchAll(/^pg_upmap_items (\S+) (\S+)$/gm);
  const entries = Array.from(lines, ([, pg = "", list = ""]) => {
    const pairs = Array.from(list.matchAll(/\b(\d+),(\d+)/g), ([, from, to]) => ({
      from: osdId(Number(from)),
      to: osdId(Number(to)),
    }));
    return [assertDefined(parsePgId(pg), `the PG ID ${pg}`), pairs] as const;
  });
  const pools = new Map([...map.pools].map(([id, { fillsHoles: _, ...pool }]) => [id, pool]));
  const pgUpmapItems = pgTable(entries);
  return { map: { ...map, pools, pgUpmapItems, checksUpmaps: false }, userSeconds };
}

const PLAIN = { minSize: 1, application: "", nodelete: false, quotaBytes: 0, quotaObjects: 0 };

/** Converts placement data to a full map. Nonexistent OSDs keep their weights. */
export function toOsdMap({ crush, osds, pools, ...tables }: PlacementMap): OsdMap {
  const all = [...osds.entries()].map(([id, osd]) => ({ ...osd, id: osdId(id) }));
  const existing = all.filter(({ exists }) => exists);
  return {
    ...EMPTY_MAP,
    ...tables,
    epoch: epoch(1),
    crush: crush.map,
    osds: new Map(existing.map(({ id, up }) => [id, { ...NEW_OSD, isNew: false, up }])),
    reweights: new Map(all.map(({ id, ...share }) => [id, share])),
    pools: new Map(
      [...pools].map(([id, pool]) => [id, { ...pool, created: epoch(1), isQuotaFull: false }]),
    ),
    poolSettings: new Map(
      [...pools].map(([id, { size, rule }]) => [id, { ...PLAIN, name: `pool${id}`, size, rule }]),
    ),
    poolIdMax: Math.max(0, ...pools.keys()),
  };
}
