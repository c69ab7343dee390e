/**
 * Cost of creating and applying incrementals, and of writing and reading a checkpoint, for a large
 * OSD map in which every PG has an upmap.
 */

import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { osdId, poolId } from "../../cluster/base/ids.ts";
import { applyRecord, type EpochRecord, epochRecord } from "../../cluster/map/epoch-record.ts";
import {
  diffMaps,
  incrementalEntries,
  type MapDiff,
  mapEntries,
  mapFromEntries,
  toIncremental,
} from "../../cluster/map/incremental.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { pgTable, updatePgTable } from "../../cluster/map/pg-table.ts";
import type { UpmapPair } from "../../cluster/map/placement.ts";
import type { MapEntry } from "../../cluster/map/section.ts";
import { decode, encode } from "../../cluster/wire/codec.ts";
import { reweightItem } from "../../crush/map/builder.ts";
import { buildOsdMap } from "../../test/cluster/map/osd-map-fixture.ts";
import { median } from "../placement/statistics.ts";
import { type Bench, type Measurement, type Progress, summarize, timed } from "../support/bench.ts";

const SIZES = {
  full: {
    tree: { racks: 50, hosts: 20, osds: 10 },
    pools: 64,
    // PGs per pool.
    pgs: 1563,
    rounds: 31,
  },
  tiny: { tree: { racks: 2, hosts: 3, osds: 2 }, pools: 2, pgs: 8, rounds: 1 },
};
type Sizes = typeof SIZES.full;

const MAX_INCREMENTAL_SIZE = 4096;
const MAX_APPLY_MS = 2;
const OSD = osdId(5);

export const osdMapBench: Bench = {
  name: "osd-map",
  about: "OSD map with 10,000 OSDs and 100,000 PGs: incrementals and checkpoints",
  async run(scale, progress) {
    const size = SIZES[scale];
    progress("building the map");
    const map = build(size);
    return [
      ...EDITS.flatMap(([what, edit, limits]) => {
        progress(what);
        return measureEdit({ map, edit, what, limits, rounds: size.rounds });
      }),
      ...measureCheckpoint(map, Math.ceil(size.rounds / 6), progress),
    ];
  },
};

function build({ tree, pools, pgs }: Sizes): OsdMap {
  const osdCount = tree.racks * tree.hosts * tree.osds;
  const upmap = (pool: number, seed: number): readonly UpmapPair[] => [
    { from: osdId((pool * seed) % osdCount), to: osdId((pool + 7 * seed) % osdCount) },
  ];
  return buildOsdMap(tree, {
    pools: Array.from({ length: pools }, () => ({ pgNum: pgs })),
    edit: (map) => ({
      ...map,
      pgUpmapItems: pgTable(
        [...map.pools].flatMap(([pool, { pgNum }]) =>
          Array.from({ length: pgNum }, (_, seed) => [{ pool, seed }, upmap(pool, seed)] as const),
        ),
      ),
    }),
  });
}

interface Limits {
  readonly bytes?: number;
  readonly applyMs?: number;
}

const SINGLE_ENTRY_LIMITS: Limits = { bytes: MAX_INCREMENTAL_SIZE, applyMs: MAX_APPLY_MS };

/** Each edit varies by round, so that no result is cached. */
const EDITS: readonly (readonly [string, (map: OsdMap, round: number) => OsdMap, Limits])[] = [
  [
    "one OSD goes down",
    (map, round) => {
      const info = { ...assertDefined(map.osds.get(OSD), "the OSD"), up: false, nonce: round };
      return { ...map, osds: new Map(map.osds).set(OSD, info) };
    },
    SINGLE_ENTRY_LIMITS,
  ],
  [
    "one CRUSH reweight",
    (map, round) => ({
      ...map,
      crush: reweightItem(map.crush, { item: `osd.${OSD}`, weight: 0x8000 + round }),
    }),
    { bytes: MAX_INCREMENTAL_SIZE },
  ],
  [
    "one upmap",
    (map, round) => {
      const pg = { pool: poolId(1), seed: 3 };
      const pairs = [{ from: osdId(1), to: osdId(2 + round) }];
      return { ...map, pgUpmapItems: updatePgTable(map.pgUpmapItems, [[pg, pairs]]) };
    },
    SINGLE_ENTRY_LIMITS,
  ],
];

interface EditCase {
  readonly what: string;
  readonly map: OsdMap;
  readonly edit: (map: OsdMap, round: number) => OsdMap;
  readonly limits: Limits;
  readonly rounds: number;
}

function measureEdit({ what, map, edit, limits, rounds }: EditCase): Measurement[] {
  const times = { edit: [] as number[], apply: [] as number[], place: [] as number[] };
  const sizes: number[] = [];
  // Round 0 is a warm-up.
  for (let round = 0; round <= rounds; round += 1) {
    const draft = edit(map, round);
    const edited = timed(() => assertDefined(diffMaps(map, draft), "the map diff"));
    const bytes = encode(epochRecord, recordOf(edited.result));
    const applied = timed(() => applyRecord(map, decode(epochRecord, bytes)));
    const placed = timed(() =>
      placementOf(applied.result).pgToActing({ pool: poolId(1), seed: 0 }),
    );
    if (round === 0) continue;
    times.edit.push(edited.ms);
    times.apply.push(applied.ms);
    times.place.push(placed.ms);
    sizes.push(bytes.length);
  }
  return [
    milliseconds(`${what}: incremental created`, times.edit),
    milliseconds(`${what}: decoded and applied`, times.apply, limits.applyMs),
    milliseconds(`${what}: first PG mapping`, times.place),
    {
      what: `${what}: record`,
      value: median(sizes),
      unit: "B",
      ...(limits.bytes === undefined ? {} : { atMost: limits.bytes }),
    },
  ];
}

function recordOf({ map: { epoch, digest }, changes }: MapDiff): EpochRecord {
  const causes = [{ author: "client.bench", what: "change something" }];
  const entries = toIncremental(changes);
  return { epoch, wallMs: 0, controller: "controller.a", causes, requests: [], entries, digest };
}

function measureCheckpoint(map: OsdMap, rounds: number, progress: Progress): Measurement[] {
  const times = { encode: [] as number[], decode: [] as number[] };
  let size = 0;
  for (let round = 0; round <= rounds; round += 1) {
    progress(`checkpoint, ${round} of ${rounds}`);
    const written = timed(() => encode(incrementalEntries, [...mapEntries(map)]));
    const read = timed(() =>
      mapFromEntries(map.epoch, decode(incrementalEntries, written.result) as MapEntry[]),
    );
    assert(read.result.digest === map.digest, "checkpoint digest must match");
    size = written.result.length;
    if (round === 0) continue;
    times.encode.push(written.ms);
    times.decode.push(read.ms);
  }
  return [
    milliseconds("checkpoint: written", times.encode),
    milliseconds("checkpoint: read, with its digest", times.decode),
    { what: "checkpoint", value: size, unit: "B" },
  ];
}

function milliseconds(what: string, times: readonly number[], atMost?: number): Measurement {
  const limit = atMost === undefined ? {} : { atMost };
  return { what, ...summarize(times), unit: "ms", ...limit };
}
