import { readdirSync, readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { epoch, type OsdId, osdId, peerName, poolId } from "../../../cluster/base/ids.ts";
import { MAX_OSD_COUNT, NEW_OSD, osdIdOfPeer } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { osdCount, placementMapOf, placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { type PgTable, pgTable } from "../../../cluster/map/pg-table.ts";
import {
  CrushMapper,
  isOsd,
  type OsdSet,
  Placement,
  type PlacementMap,
  type PlacementOsd,
} from "../../../cluster/map/placement.ts";
import { placementSeed } from "../../../cluster/map/pool.ts";
import { compileText } from "../../../crush/format/text.ts";
import { reweightItem } from "../../../crush/map/builder.ts";
import { NONE } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { hash2 } from "../../../crush/mapper/hash.ts";
import { buildOsdMap, published } from "./osd-map-fixture.ts";
import { evaluateOsdmap, type OsdmapJson } from "./osdmap-vectors.ts";
import { buildPlacementMap, crushText, osdIds, pool, RULES } from "./placement-fixture.ts";

const TREE = { racks: 1, hosts: 6, osds: 2 };
const STEPS = {
  replicated: RULES.host,
  erasure: ["take default", "chooseleaf indep 0 type host", "emit"],
};
type Type = keyof typeof STEPS;

const PG = { pool: poolId(1), seed: 3 };

function buildMap(type: Type, osd?: (id: number) => Partial<PlacementOsd>): PlacementMap {
  const options = { steps: STEPS[type], pools: [pool({ pgNum: 8, type })] };
  return buildPlacementMap(TREE, osd === undefined ? options : { ...options, osd });
}

/** The PG's raw mapping in an unmodified map. */
function rawOf(type: Type): [OsdId, OsdId, OsdId] {
  const { osds } = new Placement(buildMap(type)).pgToRaw(PG);
  expect(osds).toHaveLength(3);
  return osds as [OsdId, OsdId, OsdId];
}

function tableOf<T>(value: T): PgTable<T> {
  return pgTable([[PG, value]]);
}

/** An OSD outside the given mapping. */
function unusedOsd(mapping: readonly OsdId[], skip = 0): OsdId {
  const ids = osdIds([...Array(12).keys()]).filter((id) => !mapping.includes(id));
  return ids[skip] as OsdId;
}

describe.each(["replicated", "erasure"] as const)("in a pool of type %s", (type) => {
  const raw = rawOf(type);
  const [a, b, c] = raw;
  const x = unusedOsd(raw);
  const y = unusedOsd(raw, 1);

  test("all stages equal the CRUSH result by default", () => {
    const placement = new Placement(buildMap(type));
    const expected: OsdSet = { osds: raw, primary: a };
    expect(placement.pgToUpmap(PG)).toEqual(expected);
    expect(placement.pgToUp(PG)).toEqual(expected);
    expect(placement.pgToActing(PG)).toEqual(expected);
  });

  test("upmap items replace their sources in order", () => {
    const pgUpmapItems = tableOf([
      { from: b, to: x },
      { from: x, to: y },
    ]);
    const placement = new Placement({ ...buildMap(type), pgUpmapItems });
    expect(placement.pgToUpmap(PG).osds).toEqual([a, y, c]);
  });

  test.each([
    ["from an OSD outside the mapping", { from: x, to: y }],
    ["to an OSD already in the mapping", { from: a, to: c }],
  ])("an item %s does nothing", (_, item) => {
    const placement = new Placement({ ...buildMap(type), pgUpmapItems: tableOf([item]) });
    expect(placement.pgToUpmap(PG).osds).toEqual(raw);
  });

  test("an item with an out target is skipped, and the others apply", () => {
    const map = buildMap(type, (id) => (id === x ? { weight: 0 } : {}));
    const items = [
      { from: a, to: x },
      { from: b, to: y },
    ];
    const placement = new Placement({ ...map, pgUpmapItems: tableOf(items) });
    expect(placement.pgToUpmap(PG).osds).toEqual([a, y, c]);
  });

  test("an item whose target OSD is not in the map applies, and the target counts as down", () => {
    const to = osdId(99);
    const placement = new Placement({
      ...buildMap(type),
      pgUpmapItems: tableOf([{ from: a, to }]),
    });
    expect(placement.pgToUpmap(PG).osds).toEqual([to, b, c]);
    expect(placement.pgToUp(PG).osds).toEqual(type === "replicated" ? [b, c] : [NONE, b, c]);
  });

  test("a pg_upmap replaces the mapping, and items apply on top", () => {
    const pgUpmap = tableOf([y, b, a]);
    const pgUpmapItems = tableOf([{ from: y, to: c }]);
    const placement = new Placement({ ...buildMap(type), pgUpmap, pgUpmapItems });
    expect(placement.pgToUpmap(PG).osds).toEqual([c, b, a]);
  });

  test("a pg_upmap with an out OSD is ignored, along with the items", () => {
    const map = buildMap(type, (id) => (id === x ? { weight: 0 } : {}));
    const pgUpmapItems = tableOf([{ from: a, to: y }]);
    const placement = new Placement({ ...map, pgUpmap: tableOf([x, b, c]), pgUpmapItems });
    expect(placement.pgToUpmap(PG).osds).toEqual(raw);
  });

  test.each([
    ["does not exist", { exists: false, up: true }],
    ["is down", { up: false }],
  ])("an OSD that %s is not in the up set", (_, state) => {
    const placement = new Placement(buildMap(type, (id) => (id === a ? state : {})));
    const rest = type === "replicated" ? [b, c] : [NONE, b, c];
    expect(placement.pgToUp(PG)).toEqual({ osds: rest, primary: b });
    expect(placement.pgToActing(PG)).toEqual({ osds: rest, primary: b });
  });

  test("there is no primary if all OSDs are down", () => {
    const placement = new Placement(buildMap(type, () => ({ up: false })));
    const osds = type === "replicated" ? [] : [NONE, NONE, NONE];
    expect(placement.pgToUp(PG)).toEqual({ osds, primary: undefined });
    expect(placement.pgToActing(PG)).toEqual({ osds, primary: undefined });
  });

  test("an OSD with primary affinity 0 is primary only as a last resort", () => {
    const withZeroAffinity = (...ids: OsdId[]) =>
      new Placement(
        buildMap(type, (id) => ({ primaryAffinity: ids.includes(osdId(id)) ? 0 : WEIGHT_ONE })),
      ).pgToUp(PG);
    const moved = type === "replicated";
    expect(withZeroAffinity(a)).toEqual({ osds: moved ? [b, a, c] : raw, primary: b });
    expect(withZeroAffinity(a, b)).toEqual({ osds: moved ? [c, a, b] : raw, primary: c });
    expect(withZeroAffinity(a, b, c)).toEqual({ osds: raw, primary: a });
  });

  test("a fractional primary affinity is decided by a hash of PG and OSD", () => {
    const draw = hash2(placementSeed(pool({ pgNum: 8 }), PG.seed), a) >>> 16;
    const primaryFor = (primaryAffinity: number) =>
      new Placement(buildMap(type, (id) => (id === a ? { primaryAffinity } : {}))).pgToUp(PG)
        .primary;
    expect(primaryFor(draw)).toBe(b);
    expect(primaryFor(draw + 1)).toBe(a);
  });

  test("pg_temp overrides the acting set, without down OSDs", () => {
    const map = {
      ...buildMap(type, (id) => (id === y ? { up: false } : {})),
      pgTemp: tableOf([y, x, c]),
    };
    const osds = type === "replicated" ? [x, c] : [NONE, x, c];
    expect(new Placement(map).pgToActing(PG)).toEqual({ osds, primary: x });
    expect(new Placement(map).pgToUp(PG).osds).toEqual(raw);
  });

  test("primary_temp sets the primary, even outside the acting set", () => {
    const primaryTemp = tableOf(y);
    const map = buildMap(type);
    expect(new Placement({ ...map, primaryTemp }).pgToActing(PG)).toEqual({
      osds: raw,
      primary: y,
    });
    const pgTemp = tableOf([x, c]);
    expect(new Placement({ ...map, primaryTemp, pgTemp }).pgToActing(PG).primary).toBe(y);
  });

  test("mapPool matches mapping each PG individually", () => {
    const down = buildMap(type, (id) => ({ up: id % 5 !== 0, primaryAffinity: (id % 3) * 0x7000 }));
    const map = { ...down, pgUpmapItems: tableOf([{ from: a, to: x }]), pgTemp: tableOf([y, x]) };
    const placement = new Placement(map);
    const stages = {
      raw: placement.pgToRaw.bind(placement),
      upmap: placement.pgToUpmap.bind(placement),
      up: placement.pgToUp.bind(placement),
      acting: placement.pgToActing.bind(placement),
    };
    for (const stage of ["raw", "upmap", "up", "acting"] as const) {
      const { osds, primaries, size } = placement.mapPool(PG.pool, stage);
      for (let seed = 0; seed < 8; seed++) {
        const set = stages[stage]({ pool: PG.pool, seed });
        const padded = [...set.osds, NONE, NONE, NONE].slice(0, size);
        expect([...osds.subarray(seed * size, (seed + 1) * size)]).toEqual(padded);
        expect(primaries[seed]).toBe(set.primary ?? NONE);
      }
    }
  });
});

test("an erasure-coded PG whose pg_temp has only holes has no primary", () => {
  const map = { ...buildMap("erasure"), pgTemp: tableOf([NONE, NONE] as const) };
  const noPrimary = { osds: [NONE, NONE], primary: undefined };
  expect(new Placement(map).pgToActing(PG)).toEqual(noPrimary);
});

test.each([
  ["of a nonexistent pool", { pool: poolId(9), seed: 0 }],
  ["beyond pg_num", { pool: poolId(1), seed: 8 }],
])("a PG %s maps to the empty set", (_, pg) => {
  const placement = new Placement(buildMap("replicated"));
  const emptySet = { osds: [], primary: undefined };
  expect(placement.pgToRaw(pg)).toEqual(emptySet);
  expect(placement.pgToUpmap(pg)).toEqual(emptySet);
  expect(placement.pgToUp(pg)).toEqual(emptySet);
  expect(placement.pgToActing(pg)).toEqual(emptySet);
});

test("a pool without a matching rule maps to the empty set", () => {
  const map = buildPlacementMap(TREE, { pools: [pool({ pgNum: 8, size: 21 })] });
  expect(new Placement(map).ruleIdOf(PG.pool)).toBeUndefined();
  expect(new Placement(map).pgToActing(PG)).toEqual({ osds: [], primary: undefined });
});

const SMALL_TREE = { racks: 1, hosts: 2, osds: 2 };

test("pools share a compiled map unless they have their own choose_args", () => {
  const own = "choose_args 7 {\n {\n bucket_id -1\n weight_set [\n [ 1.000 3.000 ]\n ]\n }\n}\n";
  const mapper = new CrushMapper(compileText(crushText(SMALL_TREE) + own));
  expect(mapper.forPool(poolId(1))).toBe(mapper.forPool(poolId(2)));
  expect(mapper.forPool(poolId(7))).toBe(mapper.forPool(poolId(7)));
  expect(mapper.forPool(poolId(7))).not.toBe(mapper.forPool(poolId(1)));
});

/** Recorded results of Ceph 16.2.15's osdmaptool: every PG and object of its maps. */

interface Vectors {
  readonly mapText: string;
  readonly osdmap: OsdmapJson;
  readonly pgs: unknown;
  readonly objects: readonly (readonly [pool: number, name: string, ...rest: unknown[]])[];
}

const FOLDER = new URL("../../golden/crush/", import.meta.url);
const files = readdirSync(FOLDER).filter((name) => name.startsWith("osdmap-"));

test("the golden files exist", () => {
  expect(files.length).toBeGreaterThanOrEqual(20);
});

describe("places every PG and object as osdmaptool does", () => {
  test.each(files)("%s", (file) => {
    const { mapText, osdmap, pgs, objects }: Vectors = JSON.parse(
      readFileSync(new URL(file, FOLDER), "utf8"),
    );
    const names = objects.map(([pool, name]): [number, string] => [pool, name]);
    expect(evaluateOsdmap({ mapText, osdmap, objects: names })).toEqual({ pgs, objects });
  });
});

describe("placement from an OSD map", () => {
  const TREE = { racks: 2, hosts: 3, osds: 2 };
  const POOL = poolId(1);
  const PG_NUM = 32;

  function cluster(): OsdMap {
    return buildOsdMap(TREE, {
      pools: [{ pgNum: PG_NUM }],
      osd: (id) => (id === 3 ? { up: false } : id === 7 ? { weight: 0 } : {}),
    });
  }

  test("an OSD map places PGs like the equivalent placement map", () => {
    const plain = buildPlacementMap(TREE, {
      pools: [pool({ pgNum: PG_NUM })],
      osd: (id) => (id === 3 ? { up: false } : id === 7 ? { weight: 0 } : {}),
    });
    const model = new Placement(plain).mapPool(POOL, "acting");
    expect(placementOf(cluster()).mapPool(POOL, "acting")).toEqual(model);
  });

  test("upmaps, pg_temp and primary_temp are applied", () => {
    const pg = { pool: POOL, seed: 0 };
    const map = cluster();
    const from = assertDefined(placementOf(map).pgToUpmap(pg).osds.find(isOsd), "an OSD of the PG");
    const to = osdId(11);
    const pgUpmapItems = pgTable([[pg, [{ from, to }]]]);
    const moved = placementOf(published(map, { ...map, pgUpmapItems }));
    expect(moved.pgToUpmap(pg).osds).not.toContain(from);
    const pgTemp = pgTable([[pg, [osdId(1), osdId(2)]]]);
    const primaryTemp = pgTable([[pg, osdId(2)]]);
    const temporary = placementOf(published(map, { ...map, pgTemp, primaryTemp }));
    expect(temporary.pgToActing(pg)).toEqual({ osds: [1, 2], primary: 2 });
  });

  test("incomplete OSDs and pools are treated as nonexistent", () => {
    const map = cluster();
    const [reweights, osds] = [new Map(map.reweights), new Map(map.osds)];
    reweights.delete(osdId(2));
    osds.delete(osdId(4));
    const placed = placementMapOf({ ...map, reweights, osds, poolSettings: new Map() });
    expect(placed.osds.map(({ exists }, id) => (exists ? -1 : id)).filter((id) => id >= 0)).toEqual(
      [2, 4],
    );
    expect(placed.pools.size).toBe(0);
  });

  test("the OSD count covers both OSDs and CRUSH devices", () => {
    const map = cluster();
    expect(osdCount(map)).toBe(12);
    expect(osdCount({ ...map, osds: new Map() })).toBe(12);
    const far = new Map(map.osds).set(osdId(20), NEW_OSD);
    expect(osdCount({ ...map, osds: far })).toBe(21);
  });

  test("placement is cached per map, and the compiled CRUSH map across epochs", () => {
    const map = cluster();
    expect(placementOf(map)).toBe(placementOf(map));
    const next = published(map, { ...map, flags: new Set(["noout"]) });
    expect(next.epoch).toBe(epoch(2));
    expect(placementMapOf(next).crush).toBe(placementMapOf(map).crush);
    const crush = reweightItem(map.crush, { item: "osd.0", weight: 0x8000 });
    expect(placementMapOf({ ...map, crush }).crush).not.toBe(placementMapOf(map).crush);
  });

  test("the OSD array is cached until an OSD changes", () => {
    const map = cluster();
    const { osds } = placementMapOf(map);
    expect(placementMapOf({ ...map, flags: new Set(["noout"]) }).osds).toBe(osds);
    const reweights = new Map(map.reweights).set(osdId(0), { weight: 0, primaryAffinity: 1 });
    const reweighted = placementMapOf({ ...map, reweights }).osds;
    expect(reweighted[0]).toEqual({ exists: true, up: true, weight: 0, primaryAffinity: 1 });
    expect(placementMapOf(map).osds).toEqual(osds);
    const crush = { ...map.crush, maxDevices: 30 };
    expect(placementMapOf({ ...map, crush }).osds).toHaveLength(30);
  });
});

test.each([
  ["osd.12", 12],
  ["mon.12", undefined],
  [`osd.${MAX_OSD_COUNT}`, undefined],
])("the OSD id of %s is %s", (name, id) => {
  expect(osdIdOfPeer(peerName(name))).toBe(id);
});
