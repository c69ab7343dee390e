import { describe, expect, test } from "vitest";
import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import {
  applyRecord,
  type EpochRecord,
  epochRecord,
  MAX_REQUESTS_PER_EPOCH,
  undoRecord,
} from "../../../cluster/map/epoch-record.ts";
import {
  applyIncremental,
  computeDigest,
  diffMaps,
  EMPTY_MAP,
  incrementalEntries,
  mapEntries,
  mapFromEntries,
  nextEpoch,
  sectionOf,
  toIncremental,
  withEntries,
} from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { updatePgTable } from "../../../cluster/map/pg-table.ts";
import { selectUndoEntries } from "../../../cluster/map/undo.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { moveItem, reweightItem } from "../../../crush/map/builder.ts";
import { buildOsdMap } from "./osd-map-fixture.ts";

const TREE = { racks: 2, hosts: 2, osds: 2 };
const MAX_INCREMENTAL_BYTES = 4096;

const map = buildOsdMap(TREE, { pools: [{ pgNum: 8 }] });

function down(before: OsdMap, id: number): OsdMap {
  const info = before.osds.get(osdId(id));
  if (info === undefined) return before;
  return { ...before, osds: new Map(before.osds).set(osdId(id), { ...info, up: false }) };
}

describe("diffMaps", () => {
  test("returns the next epoch and the changed map entries", () => {
    const edit = diffMaps(map, down(map, 3));
    expect(edit?.map.epoch).toBe(2);
    expect(edit?.changes.map(({ section, key }) => [section, ...key])).toEqual([[1, 3, 0, 0, 0]]);
    expect(edit?.map.digest).not.toBe(map.digest);
  });

  test("returns undefined for identical or equal collections", () => {
    expect(diffMaps(map, map)).toBeUndefined();
    const osds = new Map([...map.osds].map(([id, info]) => [id, { ...info }]));
    expect(diffMaps(map, { ...map, osds, flags: new Set() })).toBeUndefined();
  });

  test("requires maps of the same epoch", () => {
    expect(() => diffMaps(map, { ...map, epoch: epoch(5) })).toThrow("different epochs");
  });
});

test("an incremental gives the edited map without mutating the original", () => {
  const edit = diffMaps(map, down(map, 3));
  const entries = [...mapEntries(map)];
  const applied = applyIncremental(map, toIncremental(edit?.changes ?? []));
  expect(applied).toEqual(edit?.map);
  expect([...mapEntries(map)]).toEqual(entries);
});

test("equal maps have equal digests, regardless of their history", () => {
  const oneDown = diffMaps(map, down(map, 3))?.map ?? map;
  const twice = diffMaps(oneDown, down(oneDown, 1))?.map ?? map;
  const other = diffMaps(map, down(down(map, 1), 3))?.map;
  expect(twice.digest).toBe(other?.digest);
  const back = diffMaps(oneDown, { ...oneDown, osds: map.osds })?.map;
  expect(back?.digest).toBe(map.digest);
});

test("the empty map has epoch 0 and a valid digest", () => {
  expect(EMPTY_MAP.epoch).toBe(0);
  expect(computeDigest(EMPTY_MAP)).toBe(EMPTY_MAP.digest);
  expect(nextEpoch(EMPTY_MAP)).toBe(1);
});

test("a map can be rebuilt from its encoded entries in any order", () => {
  expect(mapFromEntries(map.epoch, [...mapEntries(map)].reverse())).toEqual(map);
});

test("withEntries keeps the epoch and digest", () => {
  const entries = toIncremental(diffMaps(map, down(map, 3))?.changes ?? []);

  expect(withEntries(map, entries)).toEqual({
    ...down(map, 3),
    epoch: map.epoch,
    digest: map.digest,
  });
  expect(withEntries(map, [])).toBe(map);
});

test("an entry of an unknown map section is rejected", () => {
  const entry = { section: 99, key: new Uint8Array(), value: undefined };
  const good = toIncremental(diffMaps(map, down(map, 3))?.changes ?? []);
  const rejection = expect.objectContaining({ name: "CodecError", code: "UNKNOWN_TYPE" });
  expect(() => applyIncremental(map, [...good, entry])).toThrow(rejection);
  expect(() => sectionOf(0)).toThrow(rejection);
  expect(computeDigest(map)).toBe(map.digest);
});

describe("in a map of 10,000 OSDs in two classes", () => {
  const large = buildOsdMap(
    { racks: 50, hosts: 20, osds: 10, classOf: (osd) => (osd % 2 === 0 ? "hdd" : "ssd") },
    { pools: [{ pgNum: 1024 }] },
  );

  function sizeOf(edited: OsdMap): number {
    const entries = toIncremental(diffMaps(large, edited)?.changes ?? []);
    const bytes = encode(incrementalEntries, entries);
    expect(entries.length).toBeGreaterThan(0);
    expect(applyIncremental(large, decode(incrementalEntries, bytes)).digest).toBe(
      diffMaps(large, edited)?.map.digest,
    );
    return bytes.length;
  }

  test.each<[string, (from: OsdMap) => OsdMap]>([
    ["one OSD goes down", (from) => down(from, 5000)],
    [
      "one OSD is marked out",
      (from) => {
        const reweight = { weight: 0, primaryAffinity: 0x10000 };
        return { ...from, reweights: new Map(from.reweights).set(osdId(5000), reweight) };
      },
    ],
    [
      "one OSD is reweighted in CRUSH",
      (from) => {
        const crush = reweightItem(from.crush, { item: "osd.5000", weight: 0x8000 });
        return { ...from, crush };
      },
    ],
    [
      "one OSD moves to another rack",
      (from) => ({ ...from, crush: moveItem(from.crush, { item: "osd.5000", parent: "host7" }) }),
    ],
    [
      "one PG gets an upmap",
      (from) => {
        const pg = { pool: poolId(1), seed: 77 };
        return { ...from, pgUpmap: updatePgTable(from.pgUpmap, [[pg, [osdId(1), osdId(2)]]]) };
      },
    ],
  ])("an incremental is below 4 KiB when %s", (_, change) => {
    expect(sizeOf(change(large))).toBeLessThan(MAX_INCREMENTAL_BYTES);
  });
});

describe("epoch records", () => {
  const map = buildOsdMap({ racks: 1, hosts: 3, osds: 1 });
  const reweight = { weight: 0, primaryAffinity: 0x10000 };
  const edit = diffMaps(map, { ...map, reweights: new Map(map.reweights).set(osdId(1), reweight) });
  const changes = edit?.changes ?? [];

  const RECORD: EpochRecord = {
    epoch: epoch(2),
    wallMs: 1_700_000_000_000,
    controller: "controller.a",
    causes: [{ author: "client.admin", what: "osd.1 marked out" }],
    requests: ["9f3c-1"],
    entries: toIncremental(changes),
    digest: edit?.map.digest ?? 0n,
  };

  test("an epoch record round-trips", () => {
    expect(decode(epochRecord, encode(epochRecord, RECORD))).toEqual(RECORD);
  });

  test("an undo record round-trips", () => {
    const undo = { epoch: epoch(2), undoEntries: selectUndoEntries(changes) };
    expect(undo.undoEntries).toHaveLength(1);
    expect(decode(undoRecord, encode(undoRecord, undo))).toEqual(undo);
  });

  test("applying a record to the previous map gives the published map", () => {
    expect(applyRecord(map, RECORD)).toEqual(edit?.map);
  });

  test("a digest mismatch is rejected", () => {
    const corrupt = expect.objectContaining({ name: "CodecError", code: "BAD_CHECKSUM" });
    expect(() => applyRecord(map, { ...RECORD, entries: [] })).toThrow(corrupt);
    expect(() => applyRecord(map, { ...RECORD, digest: 1n })).toThrow(corrupt);
    const twice = [...RECORD.entries, ...RECORD.entries];
    expect(() => applyRecord(map, { ...RECORD, entries: twice })).toThrow(corrupt);
  });

  test("a record for another epoch is rejected", () => {
    expect(() => applyRecord(map, { ...RECORD, epoch: epoch(3) })).toThrow("does not follow");
  });

  test("the number of requests per record is bounded", () => {
    const requests = Array.from({ length: MAX_REQUESTS_PER_EPOCH }, (_, id) => String(id));
    const full = { ...RECORD, requests };
    expect(decode(epochRecord, encode(epochRecord, full)).requests).toEqual(requests);
    expect(() => encode(epochRecord, { ...full, requests: [...requests, "one more"] })).toThrow();
  });
});
