import { describe, expect, test } from "vitest";
import { buildEpochReport, decodeEntry, formatEntryName } from "../../../../admin/view/epochs.ts";
import { formatEpochReport } from "../../../../cli/commands/map/epochs.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { epoch, osdId, poolId } from "../../../../cluster/base/ids.ts";
import type { EpochRecord } from "../../../../cluster/map/epoch-record.ts";
import {
  diffMaps,
  mapEntries,
  sectionOf,
  toIncremental,
} from "../../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { SECTIONS } from "../../../../cluster/map/osd-map-sections.ts";
import { pgTable } from "../../../../cluster/map/pg-table.ts";
import { selectUndoEntries } from "../../../../cluster/map/undo.ts";
import { setDeviceClass } from "../../../../crush/map/builder.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { withOsd, withPool, withReweight } from "../../../controller/stats/stats-fixture.ts";

const MAP = buildOsdMap({ racks: 1, hosts: 2, osds: 1 }, { pools: [{ pgNum: 4 }] });

function reportOf(edited: OsdMap, { hasUndo = true, all = false } = {}): string {
  const { changes, map } = assertDefined(diffMaps(MAP, edited), "a change");
  const record: EpochRecord = {
    epoch: map.epoch,
    wallMs: 1_795_621_749_000,
    controller: "controller.a",
    causes: [{ author: "root@admin", what: "change something" }],
    requests: ["cli-1"],
    entries: toIncremental(changes),
    digest: map.digest,
  };
  const undo = hasUndo ? { epoch: map.epoch, undoEntries: selectUndoEntries(changes) } : undefined;
  return formatEpochReport(buildEpochReport(record, undo), { all }).join("");
}

describe("epochs show", () => {
  test("shows old and new values for configuration, and only new values for observed state", () => {
    const edited = withOsd(withReweight(MAP, 1, { weight: 0 }), 1, { up: false, downAt: epoch(2) });
    expect(reportOf(edited)).toMatchInlineSnapshot(`
      "epoch   2
      time    2026-11-25 15:49:09 UTC, by controller.a
      change  change something (root@admin)
      undo    retained (1 entry)

      = osd 1
          uuid 00000000-0000-4000-8000-000000000001, born 1, nonce 1001, up false
          address 127.0.0.1:6802, heartbeatAddress 127.0.0.1:6803, host host1
          version 0.1.0, upFrom 1, upThru 1, downAt 2, destroyed false, fullness ok
          isNew false
      ~ weight of osd 1
          weight: 1 -> 0
      "
    `);
  });

  test("shows added and removed entries", () => {
    const edited = {
      ...withPool(MAP, 2),
      flags: new Set(["noout"] as const),
      poolSettings: new Map(),
    };
    expect(reportOf(edited)).toMatchInlineSnapshot(`
      "epoch   2
      time    2026-11-25 15:49:09 UTC, by controller.a
      change  change something (root@admin)
      undo    retained (2 entries)

      = pool 2
          created 1, type replicated, pgNum 8, pgpNum 8, hashpspool true, objectHash 2
          isQuotaFull false
      - settings of pool 1
          name pool1, size 3, minSize 2, rule 0, nodelete false, quotaBytes 0
          quotaObjects 0
      + flag noout
          set true
      "
    `);
  });

  test("reports a trimmed or empty undo record", () => {
    expect(reportOf(withReweight(MAP, 1, { weight: 0 }), { hasUndo: false })).toContain(
      "undo    no longer retained\n\n= weight of osd 1\n    weight 0, primaryAffinity 1\n",
    );
    expect(reportOf(withOsd(MAP, 1, { up: false }))).toContain("no configuration changed");
  });

  test("abbreviates long lists unless --all is given", () => {
    const seeds = new Map(Array.from({ length: 100 }, (_, seed) => [seed, epoch(2)] as const));
    const [pool] = MAP.pools.keys();
    const edited = { ...MAP, creating: new Map([[assertDefined(pool, "a pool"), seeds]]) };
    expect(reportOf(edited)).toContain("  and 95 more (creation of PG); use --all to show them\n");
    expect(reportOf(edited, { all: true }).match(/creation of PG/g)).toHaveLength(100);
  });
});

const PG = { pool: poolId(1), seed: 3 };
const PLAIN = buildOsdMap({ racks: 1, hosts: 2, osds: 1 }, { pools: [{ pgNum: 4, name: "rbd" }] });
/** A map with an entry in every section except weight sets. */
const FULL: OsdMap = {
  ...PLAIN,
  crush: setDeviceClass(PLAIN.crush, { device: "osd.0", deviceClass: "ssd" }),
  flags: new Set(["noout"]),
  pgUpmap: pgTable([[PG, [osdId(1), osdId(0)]]]),
  pgUpmapItems: pgTable([[PG, [{ from: osdId(0), to: osdId(1) }]]]),
  pgTemp: pgTable([[PG, [osdId(1)]]]),
  primaryTemp: pgTable([[PG, osdId(1)]]),
  creating: pgTable([[PG, epoch(7)]]),
  erasureProfiles: new Map([[PG.pool, { k: 2, m: 1 }]]),
  pinnedUpmaps: pgTable([[PG, true]]),
  rebuiltOsds: new Set([osdId(1)]),
  pinnedPools: new Set([PG.pool]),
  automaticPools: new Map([[PG.pool, true]]),
  checkedLostPgs: pgTable([[PG, { epoch: epoch(1), pgNum: 4 }]]),
  lostPgs: pgTable([[PG, { epoch: epoch(7), pgNum: 4 }]]),
  poolScaling: new Map([[PG.pool, { pgNumTarget: 8, autoscale: true }]]),
  slowOsds: new Set([osdId(1)]),
  maintenance: new Set(["h0"]),
  plan: {
    epoch: epoch(7),
    state: "running",
    objectPool: PG.pool,
    removablePools: new Map([[PG.pool, "open"]]),
  },
  blocklist: new Map([["10.0.0.1:1", 99]]),
};

const first = (section: string): readonly [string, unknown] => {
  const entry = [...mapEntries(FULL)].find(({ section: id }) => sectionOf(id).name === section);
  const found = assertDefined(entry, section);
  return [formatEntryName(found), decodeEntry(found, found.value)];
};

describe("decoding a map entry", () => {
  test.each<[string, string, object]>([
    ["osd", "osd 0", { up: true, host: "host0" }],
    ["weight of osd", "weight of osd 0", { weight: 1, primaryAffinity: 1 }],
    ["settings of pool", "settings of pool 1", { name: "rbd", size: 3 }],
    ["flag", "flag noout", { set: true }],
    ["full ratios", "full ratios", { nearfull: 0.85 }],
    ["upmap of PG", "upmap of PG 1.3", { osds: [1, 0] }],
    ["upmap items of PG", "upmap items of PG 1.3", { items: ["osd.0 -> osd.1"] }],
    ["temporary acting set of PG", "temporary acting set of PG 1.3", { osds: [1] }],
    ["temporary primary of PG", "temporary primary of PG 1.3", { osd: 1 }],
    ["creation of PG", "creation of PG 1.3", { epoch: 7 }],
    ["blocked client", "blocked client 10.0.0.1:1", { untilMs: 99 }],
    ["CRUSH bucket", "CRUSH bucket -1", { alg: "straw2", weight: 1, items: [0], weights: [1] }],
    ["name of device class", "name of device class 0", { name: "ssd" }],
    ["CRUSH tunables", "CRUSH tunables", { chooseTotalTries: 50 }],
  ])("decodes section %j", (section, name, value) => {
    const [found, data] = first(section);
    expect(found).toBe(name);
    expect(data).toMatchObject(value);
  });

  test("has a decoder for every section", () => {
    for (const { name } of SECTIONS.filter((section) => section.name !== "CRUSH weight set")) {
      expect(first(name)[1]).not.toHaveProperty("bytes");
    }
  });

  test("returns undefined for an absent or undecodable entry", () => {
    const entry = assertDefined([...mapEntries(FULL)][0], "an entry");
    expect(decodeEntry(entry, undefined)).toBeUndefined();
    expect(decodeEntry(entry, new Uint8Array([1, 2]))).toBeUndefined();
  });
});
