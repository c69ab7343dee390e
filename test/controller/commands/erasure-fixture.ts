/** Maps with hosts of different sizes and one erasure-coded pool. */
import { poolId } from "../../../cluster/base/ids.ts";
import { parseProfile } from "../../../cluster/erasure/profile.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { membersOf } from "../../../cluster/map/pg-interval.ts";
import type { CommandOf } from "../../../cluster/message/command.ts";
import { buildOsdMap, published } from "../../cluster/map/osd-map-fixture.ts";
import { runCommand } from "./fixture.ts";

export const POOL = poolId(1);
export const SLOTS_PER_HOST = 6;

type Create = CommandOf<"poolCreate">;

/** Host N has `osdCounts[N]` usable OSDs, from ID N * SLOTS_PER_HOST. Its others have weight 0. */
export function buildHosts(osdCounts: readonly number[]): OsdMap {
  const weightOf = (osd: number) =>
    Number(osd % SLOTS_PER_HOST < (osdCounts[Math.floor(osd / SLOTS_PER_HOST)] ?? 0));
  return buildOsdMap({ racks: 1, hosts: osdCounts.length, osds: SLOTS_PER_HOST, weightOf });
}

export function create(profile: string, given: Partial<Create> = {}): Create {
  return {
    type: "poolCreate",
    name: "coded",
    erasure: parseProfile(profile),
    application: "",
    confirm: false,
    ...given,
  };
}

export function set(given: Partial<CommandOf<"poolSet">>): CommandOf<"poolSet"> {
  return { type: "poolSet", name: "coded", confirm: true, ...given };
}

export function buildErasureMap(
  profile: string,
  osdCounts: readonly number[],
  given: Partial<Create> = {},
): OsdMap {
  const map = buildHosts(osdCounts);
  return published(map, runCommand(map, create(profile, given)).map);
}

export function listMappings(map: OsdMap) {
  return Array.from({ length: map.pools.get(POOL)?.pgNum ?? 0 }, (_, seed) =>
    membersOf(placementOf(map).pgToUpmap({ pool: POOL, seed })),
  );
}

/** The fewest distinct OSDs of any PG, and the most that any PG has on one host. */
export function measureSpread(map: OsdMap): [placed: number, perHost: number] {
  const mappings = listMappings(map);
  const loads = mappings.flatMap((osds) => {
    const hosts = osds.map((osd) => map.osds.get(osd)?.host);
    return hosts.map((host) => hosts.filter((other) => other === host).length);
  });
  return [Math.min(...mappings.map((osds) => new Set(osds).size)), Math.max(...loads)];
}
