/**
 * Random edits that cover every section of the OSD map. Each edit is identified by a name and a
 * seed, so fast-check can shrink a failing sequence.
 */
import { epoch, type OsdId, osdId, type PoolId, poolId } from "../../../cluster/base/ids.ts";
import {
  createPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { DEFAULT_REWEIGHT, FULLNESS, NEW_OSD } from "../../../cluster/map/osd-info.ts";
import { MAP_FLAGS, type OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { updatePgTable } from "../../../cluster/map/pg-table.ts";
import type { OsdOrNone } from "../../../cluster/map/placement.ts";
import type { PoolSettings } from "../../../cluster/map/pool-info.ts";
import { compileText } from "../../../crush/format/text.ts";
import {
  addBucket,
  addDevice,
  addRule,
  moveItem,
  removeItem,
  renameItem,
  reweightItem,
  setDeviceClass,
  swapBuckets,
} from "../../../crush/map/builder.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { bucketOf, type CrushMap, DEFAULT_CHOOSE_ARGS, NONE } from "../../../crush/map/types.ts";
import { randomMap } from "../../crush/random-map.ts";
import { buildOsdMap } from "./osd-map-fixture.ts";
import { crushText } from "./placement-fixture.ts";

type EditMap = (prng: Prng, map: OsdMap) => OsdMap;

const WEIGHTS = [0, 0x4000, 0x8000, 0x10000];

/** A map with two pools, one of each type. */
export function startMap(): OsdMap {
  return buildOsdMap(
    { racks: 2, hosts: 3, osds: 2, classOf: (osd) => (osd % 2 === 0 ? "hdd" : "ssd") },
    { pools: [{ pgNum: 16 }, { pgNum: 8, type: "erasure", size: 4, minSize: 3 }] },
  );
}

function someOsd(prng: Prng, { osds }: OsdMap): OsdId {
  return osds.size === 0 ? osdId(0) : randomPick(prng, [...osds.keys()]);
}

function somePool(prng: Prng, { pools }: OsdMap): PoolId | undefined {
  return pools.size === 0 ? undefined : randomPick(prng, [...pools.keys()]);
}

function somePg(prng: Prng, map: OsdMap): PgId | undefined {
  const pool = somePool(prng, map);
  const pgNum = pool === undefined ? 0 : (map.pools.get(pool)?.pgNum ?? 0);
  return pool === undefined ? undefined : { pool, seed: randomInt(prng, pgNum) };
}

function someOsds(prng: Prng, map: OsdMap): OsdId[] {
  return Array.from({ length: randomBetween(prng, 1, 4) }, () => someOsd(prng, map));
}

/** Sets or deletes the entry of a random PG in a per-PG table. */
function pgTableEdit<F extends "pgUpmap" | "pgUpmapItems" | "pgTemp" | "primaryTemp" | "creating">(
  field: F,
  make: (
    prng: Prng,
    map: OsdMap,
  ) => OsdMap[F] extends ReadonlyMap<PoolId, infer MapEntry>
    ? MapEntry extends ReadonlyMap<number, infer V>
      ? V
      : never
    : never,
): EditMap {
  return (prng, map) => {
    const pg = somePg(prng, map);
    if (pg === undefined) return map;
    const value = randomChance(prng, 0.3) ? undefined : make(prng, map);
    return { ...map, [field]: updatePgTable<unknown>(map[field], [[pg, value]]) };
  };
}

function withSettings(map: OsdMap, id: PoolId, change: Partial<PoolSettings>): OsdMap {
  const settings = map.poolSettings.get(id);
  if (settings === undefined) return map;
  return { ...map, poolSettings: new Map(map.poolSettings).set(id, { ...settings, ...change }) };
}

function crushEdit(change: (prng: Prng, crush: CrushMap) => CrushMap): EditMap {
  return (prng, map) => {
    try {
      return { ...map, crush: change(prng, map.crush) };
    } catch (error) {
      // An invalid edit is a no-op.
      if (error instanceof CrushError) return map;
      throw error;
    }
  };
}

function someItem(prng: Prng, { itemNames }: CrushMap): string {
  return randomPick(prng, [...itemNames.values(), "osd.0"]);
}

function someBucket(prng: Prng, crush: CrushMap): string {
  const names = [...crush.itemNames].filter(([id]) => bucketOf(crush, id) !== undefined);
  return randomPick(prng, [...names.map(([, name]) => name), "default"]);
}

/** Edits of operator-set configuration, which can be undone. */
export const CONFIG_EDITS = {
  reweight: (prng, map) => {
    const reweight = {
      weight: randomPick(prng, WEIGHTS),
      primaryAffinity: randomPick(prng, WEIGHTS),
    };
    const id = someOsd(prng, map);
    return map.reweights.has(id)
      ? { ...map, reweights: new Map(map.reweights).set(id, reweight) }
      : map;
  },
  setPool: (prng, map) => {
    const id = somePool(prng, map);
    if (id === undefined) return map;
    const size = randomBetween(prng, 1, 5);
    return withSettings(
      map,
      id,
      randomPick<Partial<PoolSettings>>(prng, [
        { size, minSize: randomBetween(prng, 1, size) },
        { name: `name-${randomInt(prng, 4)} é` },
        { application: randomPick(prng, ["", "s3", "rbd"]) },
        { nodelete: randomChance(prng, 0.5) },
        { quotaBytes: randomInt(prng, 2 ** 32) * 2 ** 20, quotaObjects: randomInt(prng, 1000) },
      ]),
    );
  },
  upmap: pgTableEdit("pgUpmap", someOsds),
  upmapItems: pgTableEdit("pgUpmapItems", (prng, map) =>
    someOsds(prng, map).map((to) => ({ from: someOsd(prng, map), to })),
  ),
  flag: (prng, map) => {
    const flags = new Set(map.flags);
    const flag = randomPick(prng, MAP_FLAGS);
    if (!flags.delete(flag)) flags.add(flag);
    return { ...map, flags };
  },
  ratios: (prng, map) => ({
    ...map,
    ratios: { ...map.ratios, nearfull: randomInt(prng, 100) / 100 },
  }),
  crushReweight: crushEdit((prng, crush) =>
    reweightItem(crush, { item: someItem(prng, crush), weight: randomPick(prng, WEIGHTS) }),
  ),
  crushBucket: crushEdit((prng, crush) =>
    addBucket(crush, { name: `host-${randomInt(prng, 9)}`, type: "host", parent: "default" }),
  ),
  crushDevice: crushEdit((prng, crush) => {
    const id = crush.maxDevices + randomInt(prng, 3);
    const parent = someBucket(prng, crush);
    const deviceClass = randomPick(prng, ["hdd", "ssd", "nvme"]);
    return addDevice(crush, { id, name: `osd.${id}`, weight: 0x10000, parent, deviceClass });
  }),
  crushMove: crushEdit((prng, crush) =>
    moveItem(crush, { item: someItem(prng, crush), parent: someBucket(prng, crush) }),
  ),
  crushRemove: crushEdit((prng, crush) => removeItem(crush, someItem(prng, crush))),
  crushRename: crushEdit((prng, crush) =>
    renameItem(crush, { from: someItem(prng, crush), to: `new-${randomInt(prng, 9)}` }),
  ),
  crushClass: crushEdit((prng, crush) =>
    setDeviceClass(crush, {
      device: someItem(prng, crush),
      deviceClass: randomPick(prng, ["hdd", "ssd", "nvme"]),
    }),
  ),
  crushSwap: crushEdit((prng, crush) =>
    swapBuckets(crush, { first: someBucket(prng, crush), second: someBucket(prng, crush) }),
  ),
  crushRule: crushEdit((prng, crush) =>
    addRule(crush, {
      name: `rule-${randomInt(prng, 4)}`,
      root: "default",
      failureDomain: randomPick(prng, ["osd", "host", "rack"]),
      type: randomPick(prng, ["replicated", "erasure"] as const),
    }),
  ),
  crushTunables: crushEdit((prng, crush) => ({
    ...crush,
    tunables: { ...crush.tunables, chooseTotalTries: randomBetween(prng, 20, 60) },
  })),
  crushWeightSet: crushEdit((prng, crush) => {
    const chooseArgs = new Map(crush.chooseArgs);
    const key = randomPick(prng, [DEFAULT_CHOOSE_ARGS, 1, 2, 2 ** 40]);
    const buckets = crush.buckets.filter((bucket) => bucket?.alg === "straw2");
    const entries = buckets.flatMap((bucket) => {
      if (bucket === undefined || randomChance(prng, 0.5)) return [];
      const weights = bucket.items.map(() => randomPick(prng, WEIGHTS));
      return [[bucket.id, { weightSets: [weights], ids: [] }] as const];
    });
    if (randomChance(prng, 0.3)) chooseArgs.delete(key);
    else chooseArgs.set(key, new Map(randomChance(prng, 0.3) ? [] : entries));
    return { ...crush, chooseArgs };
  }),
  crushReplaced: (prng, map) => {
    const tree = { racks: randomBetween(prng, 1, 3), hosts: randomBetween(prng, 1, 4), osds: 2 };
    return { ...map, crush: compileText(crushText(tree)) };
  },
} satisfies Record<string, EditMap>;

/** Edits of cluster state. */
export const STATE_EDITS = {
  osdState: (prng, map) => {
    const id = someOsd(prng, map);
    const info = map.osds.get(id);
    if (info === undefined) return map;
    const next = {
      ...info,
      up: randomChance(prng, 0.5),
      nonce: randomInt(prng, 1000),
      upThru: map.epoch,
      fullness: randomPick(prng, FULLNESS),
      weightBeforeOut: randomChance(prng, 0.5) ? undefined : 0x8000,
    };
    return { ...map, osds: new Map(map.osds).set(id, next) };
  },
  pgTemp: pgTableEdit("pgTemp", (prng, map) =>
    someOsds(prng, map).map((osd): OsdOrNone => (randomChance(prng, 0.2) ? NONE : osd)),
  ),
  primaryTemp: pgTableEdit("primaryTemp", someOsd),
  creating: pgTableEdit("creating", (prng) => epoch(randomInt(prng, 9))),
  blocklist: (prng, map) => {
    const blocklist = new Map(map.blocklist);
    const address = `10.0.0.${randomInt(prng, 3)}:0`;
    if (!blocklist.delete(address)) blocklist.set(address, 1_700_000_000_000);
    return { ...map, blocklist };
  },
  poolQuotaFull: (prng, map) => {
    const id = somePool(prng, map);
    const info = id === undefined ? undefined : map.pools.get(id);
    if (id === undefined || info === undefined) return map;
    return {
      ...map,
      pools: new Map(map.pools).set(id, { ...info, isQuotaFull: !info.isQuotaFull }),
    };
  },
  poolIdSkipped: (_, map) => ({ ...map, poolIdMax: map.poolIdMax + 1 }),
} satisfies Record<string, EditMap>;

/** Edits that create or remove OSDs and pools. */
export const LIFECYCLE_EDITS = {
  osdCreated: (prng, map) => {
    const id = osdId(randomInt(prng, 20));
    if (map.osds.has(id)) return map;
    return {
      ...map,
      osds: new Map(map.osds).set(id, NEW_OSD),
      reweights: new Map(map.reweights).set(id, DEFAULT_REWEIGHT),
    };
  },
  osdPurged: (prng, map) => {
    const id = someOsd(prng, map);
    const [osds, reweights] = [new Map(map.osds), new Map(map.reweights)];
    osds.delete(id);
    reweights.delete(id);
    return { ...map, osds, reweights };
  },
  poolCreated: (prng, map) => {
    const id = poolId(map.poolIdMax + 1);
    const pgNum = randomBetween(prng, 1, 8);
    const { pools, poolSettings } = buildOsdMap(
      { racks: 1, hosts: 1, osds: 1 },
      { pools: [{ id, pgNum }] },
    );
    const createdEpoch = epoch(map.epoch + 1);
    const pgs = Array.from(
      { length: pgNum },
      (_, seed) => [{ pool: id, seed }, createdEpoch] as const,
    );
    return {
      ...map,
      pools: new Map([...map.pools, ...pools]),
      poolSettings: new Map([...map.poolSettings, ...poolSettings]),
      poolIdMax: id,
      creating: updatePgTable(map.creating, pgs),
    };
  },
  poolDeleted: (prng, map) => {
    const id = somePool(prng, map);
    if (id === undefined) return map;
    const without = <V>(table: ReadonlyMap<PoolId, V>): ReadonlyMap<PoolId, V> =>
      new Map([...table].filter(([pool]) => pool !== id));
    const { pgUpmap, pgUpmapItems, pgTemp, primaryTemp, creating } = map;
    return {
      ...map,
      pools: without(map.pools),
      poolSettings: without(map.poolSettings),
      pgUpmap: without(pgUpmap),
      pgUpmapItems: without(pgUpmapItems),
      pgTemp: without(pgTemp),
      primaryTemp: without(primaryTemp),
      creating: without(creating),
    };
  },
} satisfies Record<string, EditMap>;

/** Extreme edits, which may leave the map invalid. */
const EXTREME_EDITS = {
  randomCrushMap: (prng, map) => {
    const { map: crush, chooseArgs } = randomMap(randomInt(prng, 2 ** 31));
    const sets = new Map(
      chooseArgs === undefined ? [] : [[randomBetween(prng, -1, 2), chooseArgs]],
    );
    return { ...map, crush: { ...crush, chooseArgs: sets } };
  },
  removeEverything: (_, map) => ({
    ...map,
    osds: new Map(),
    reweights: new Map(),
    pools: new Map(),
    poolSettings: new Map(),
    pgUpmap: new Map(),
    pgUpmapItems: new Map(),
    pgTemp: new Map(),
    primaryTemp: new Map(),
    creating: new Map(),
  }),
} satisfies Record<string, EditMap>;

const ALL: Readonly<Record<string, EditMap>> = {
  ...CONFIG_EDITS,
  ...STATE_EDITS,
  ...LIFECYCLE_EDITS,
  ...EXTREME_EDITS,
};
export const EDIT_NAMES = Object.keys(ALL);

export interface Step {
  readonly edit: string;
  readonly seed: number;
}

/** Returns the same map if the edit does not apply. */
export function applyStep(map: OsdMap, { edit, seed }: Step): OsdMap {
  return ALL[edit]?.(createPrng(seed), map) ?? map;
}
