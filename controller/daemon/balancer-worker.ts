/**
 * The balancer's task, for a worker thread. The main thread pays for copying the input, so a task holds
 * only what placement needs, with the large tables packed into typed arrays.
 */

import { planRebuild, planUpmaps } from "../../cluster/balancer/plan.ts";
import { balanceUpmaps } from "../../cluster/balancer/upmap.ts";
import type { UpmapChanges } from "../../cluster/balancer/upmap-changes.ts";
import { type OsdId, osdId, type PoolId, poolId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementMapOf } from "../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { pgEntries, pgTable } from "../../cluster/map/pg-table.ts";
import {
  CrushMapper,
  isOsd,
  type PlacementMap,
  type PlacementOsd,
  type UpmapPair,
} from "../../cluster/map/placement.ts";
import type { PlacementPool } from "../../cluster/map/pool.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import type { BalanceRequest } from "../core/controller-state.ts";

interface PackedMap {
  readonly crush: CrushMap;
  /** Per OSD: exists, up, reweight, primary affinity. */
  readonly osds: Uint32Array;
  readonly pools: readonly PlacementPool[];
  /** Per PG: pool, seed, count, then that many OSD IDs. */
  readonly upmaps: Float64Array;
  /** Per PG: pool, seed, count, then that many numbers forming from/to pairs. */
  readonly items: Float64Array;
  /** Packed like `upmaps`. */
  readonly pins: Float64Array;
  readonly temps: Float64Array;
  readonly checksUpmaps: boolean;
}

export interface BalanceTask extends PackedMap {
  readonly maxMisplacedRatio: number;
  /** If set, the task plans the change from this map, without a limit on the moves. */
  readonly before: PackedMap | undefined;
  readonly isRebuild: boolean;
}

const OSD_FIELDS = 4;
/**
 * Maximum PGs changed per balancer run. Each change is rechecked on the main thread and then moves
 * data.
 */
export const MAX_CHANGES_PER_RUN = 1_000;

export function buildBalanceTask(map: OsdMap, request: Partial<BalanceRequest> = {}): BalanceTask {
  const { maxMisplacedRatio = 1, pools = [...map.pools.keys()], isRebuild = false } = request;
  const before = request.before && packMap(request.before, pools);
  return { maxMisplacedRatio, before, isRebuild, ...packMap(map, pools) };
}

export function work(task: BalanceTask): UpmapChanges {
  const { before, isRebuild, maxMisplacedRatio } = task;
  const map = unpackMap(task);
  if (before !== undefined) return (isRebuild ? planRebuild : planUpmaps)(unpackMap(before), map);
  return balanceUpmaps(map, { maxMisplacedRatio, maxChanges: MAX_CHANGES_PER_RUN }).changes;
}

function packMap(map: OsdMap, order: readonly PoolId[]): PackedMap {
  const { crush, osds, pools, pgUpmap, pgUpmapItems, checksUpmaps = false } = placementMapOf(map);
  const columns = new Uint32Array(osds.length * OSD_FIELDS);
  for (const [id, { exists, up, weight, primaryAffinity }] of osds.entries()) {
    columns.set([Number(exists), Number(up), weight, primaryAffinity], id * OSD_FIELDS);
  }
  const none = new Map();
  return {
    crush: { ...crush.map, itemNames: none, ruleNames: none },
    osds: columns,
    pools: order.flatMap((id) => pools.get(id) ?? []),
    upmaps: pack(pgEntries(pgUpmap), (osdList) => osdList),
    items: pack(pgEntries(pgUpmapItems), (pairs) => pairs.flatMap(({ from, to }) => [from, to])),
    pins: pack(pgEntries(map.pinnedUpmaps), () => []),
    temps: pack(pgEntries(map.pgTemp), (osdList) => osdList.filter(isOsd)),
    checksUpmaps,
  };
}

function unpackMap(task: PackedMap): PlacementMap {
  const { crush, osds: columns, pools, checksUpmaps } = task;
  const osds: PlacementOsd[] = [];
  for (let at = 0; at < columns.length; at += OSD_FIELDS) {
    const [exists, up, weight = 0, primaryAffinity = 0] = columns.subarray(at, at + OSD_FIELDS);
    osds.push({ exists: exists === 1, up: up === 1, weight, primaryAffinity });
  }
  return {
    crush: new CrushMapper(crush),
    osds,
    pools: new Map(pools.map((pool) => [pool.id, pool])),
    pgUpmap: pgTable(unpack(task.upmaps, (numbers) => numbers.map(osdId))),
    pgUpmapItems: pgTable(unpack(task.items, toPairs)),
    pinnedUpmaps: pgTable(unpack(task.pins, () => true as const)),
    checksUpmaps,
    pgTemp: pgTable(unpack(task.temps, (numbers) => numbers.map(osdId))),
    primaryTemp: pgTable<OsdId>(),
  };
}

function pack<T>(
  entries: Iterable<readonly [PgId, T]>,
  numbersOf: (value: T) => readonly number[],
): Float64Array {
  const numbers: number[] = [];
  for (const [{ pool, seed }, value] of entries) {
    const values = numbersOf(value);
    numbers.push(pool, seed, values.length, ...values);
  }
  return Float64Array.from(numbers);
}

function* unpack<T>(
  numbers: Float64Array,
  valueFrom: (numbers: number[]) => T,
): Generator<readonly [PgId, T]> {
  for (let at = 0; at < numbers.length;) {
    const [pool = 0, seed = 0, count = 0] = numbers.subarray(at, at + 3);
    yield [{ pool: poolId(pool), seed }, valueFrom([...numbers.subarray(at + 3, at + 3 + count)])];
    at += 3 + count;
  }
}

function toPairs(numbers: readonly number[]): UpmapPair[] {
  const pairs: UpmapPair[] = [];
  for (let at = 0; at < numbers.length; at += 2) {
    pairs.push({ from: osdId(numbers[at] ?? 0), to: osdId(numbers[at + 1] ?? 0) });
  }
  return pairs;
}
