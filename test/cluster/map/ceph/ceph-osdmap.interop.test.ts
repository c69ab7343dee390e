/** Checks exported OSD maps with Ceph's osdmaptool. */
import { beforeAll, expect, test } from "vitest";
import { balanceUpmaps } from "../../../../cluster/balancer/upmap.ts";
import { withUpmapChanges } from "../../../../cluster/balancer/upmap-changes.ts";
import { epoch, osdId, poolId } from "../../../../cluster/base/ids.ts";
import { createPrng, randomInt, randomPick } from "../../../../cluster/base/prng.ts";
import { diffMaps } from "../../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import { placementMapOf, placementOf } from "../../../../cluster/map/osd-map-placement.ts";
import { formatPgId } from "../../../../cluster/map/pg-id.ts";
import { pgTable, updatePgTable } from "../../../../cluster/map/pg-table.ts";
import { validateMap } from "../../../../cluster/map/validate.ts";
import { movePgs, splitPgs } from "../../../../controller/edit/pg-split.ts";
import { interopTool } from "../../../harness/interop.ts";
import { Osdmaptool } from "../../../harness/osdmaptool.ts";
import { RANDOM_SEED } from "../../../sim/engine/seeds.ts";
import { buildOsdMap } from "../osd-map-fixture.ts";
import {
  applyStep,
  CONFIG_EDITS,
  LIFECYCLE_EDITS,
  STATE_EDITS,
  startMap,
} from "../random-edits.ts";

const FIXED_SEEDS = 16;
const EDITS_PER_MAP = 40;
const EDIT_NAMES = Object.keys({ ...CONFIG_EDITS, ...STATE_EDITS, ...LIFECYCLE_EDITS });

let tool: Osdmaptool;
beforeAll(() => {
  tool = new Osdmaptool();
  return () => tool.close();
});

function randomMap(seed: number): OsdMap {
  const prng = createPrng(seed);
  let map = startMap();
  for (let step = 0; step < EDITS_PER_MAP; step += 1) {
    const pending = applyStep(map, {
      edit: randomPick(prng, EDIT_NAMES),
      seed: randomInt(prng, 2 ** 31),
    });
    if (validateMap(pending).length === 0) map = diffMaps(map, pending)?.map ?? map;
  }
  return map;
}

/** In the format of `--test-map-pgs-dump`. */
function mappingsOf(map: OsdMap): string[] {
  const placement = placementOf(map);
  const pools = [...map.pools].sort(([left], [right]) => left - right);
  return pools.flatMap(([pool, { pgNum }]) =>
    Array.from({ length: pgNum }, (_, seed) => {
      const { osds, primary } = placement.pgToActing({ pool, seed });
      return `${formatPgId({ pool, seed })}\t[${osds}]\t${primary ?? -1}`;
    }),
  );
}

function cephMappings(): string[] {
  const lines = tool.run("--test-map-pgs-dump").split("\n");
  return lines.filter((line) => /^\d+\.[0-9a-f]+\t/.test(line));
}

interopTool({ command: "osdmaptool", debianPackage: "ceph-base" })("with osdmaptool", () => {
  test.each([...Array(FIXED_SEEDS).keys(), RANDOM_SEED % 2 ** 31])(
    "all PG mappings match for seed %i",
    (seed) => {
      const map = randomMap(seed);
      tool.setMap(map);
      expect(cephMappings()).toEqual(mappingsOf(map));
    },
  );

  test.each([0, 1, 2, 3])("all PG mappings match at each step of a split, seed %i", (seed) => {
    let map = randomMap(seed);
    for (const [pool, { pgNum }] of map.pools) {
      const target = 2 * pgNum + 3;
      for (const step of [
        () => splitPgs(map, pool, target),
        () => movePgs(map, pool, pgNum + 2),
        () => movePgs(map, pool, target),
      ]) {
        map = step();
        tool.setMap(map);
        expect(cephMappings()).toEqual(mappingsOf(map));
      }
    }
  });

  test("re-encoding changes only the epoch, timestamps and checksum", () => {
    const pg = { pool: poolId(1), seed: 3 };
    const map = buildOsdMap(
      { racks: 2, hosts: 2, osds: 2 },
      {
        pools: [
          { pgNum: 8, application: "s3", quotaBytes: 2 ** 40 },
          { pgNum: 4, type: "erasure" },
        ],
        osd: (id) => (id === 3 ? { up: false, weightBeforeOut: 0x8000, weight: 0 } : {}),
        edit: (pending) => ({
          ...pending,
          flags: new Set(["noout", "pause"]),
          pgUpmap: pgTable([[{ ...pg, seed: 5 }, [osdId(0), osdId(2), osdId(5)]]]),
          pgUpmapItems: pgTable([[pg, [{ from: osdId(0), to: osdId(7) }]]]),
          pgTemp: pgTable([[pg, [osdId(1), osdId(2)]]]),
          primaryTemp: pgTable([[pg, osdId(2)]]),
        }),
      },
    );
    tool.setMap(map);
    const ours = tool.file();
    tool.run("--export-crush", "crush");
    tool.run("--import-crush", "crush");
    const theirs = tool.file();
    expect(theirs.length).toBe(ours.length);
    const differing = [...ours.keys()].filter((at) => ours[at] !== theirs[at]);
    // Epoch, modification time, CRUSH version and checksum.
    expect(differing.length).toBeLessThanOrEqual(4 + 8 + 4 + 4);
    expect(differing.length).toBeGreaterThan(0);
  });

  test("pools, OSDs and flags are decoded correctly", () => {
    const map = buildOsdMap(
      { racks: 1, hosts: 3, osds: 1 },
      {
        pools: [
          {
            pgNum: 8,
            name: "données",
            minSize: 1,
            application: "s3",
            quotaBytes: 5,
            quotaObjects: 6,
            nodelete: true,
            isQuotaFull: true,
          },
        ],
        osd: (id) => (id === 1 ? { up: false, weight: 0x8000, downAt: epoch(1) } : {}),
        edit: (pending) => ({ ...pending, flags: new Set(["noup", "nodeep-scrub", "pause"]) }),
      },
    );
    tool.setMap(map);
    const dump = JSON.parse(tool.run("--dump", "json"));
    expect(dump).toMatchObject({
      epoch: 1,
      flags_set: [
        "nodeep-scrub",
        "noup",
        "pauserd",
        "pausewr",
        "pglog_hardlimit",
        "recovery_deletes",
      ],
      pool_max: 1,
      max_osd: 3,
      require_osd_release: "pacific",
      require_min_compat_client: "luminous",
    });
    expect(dump.full_ratio).toBeCloseTo(0.95, 6);
    expect(dump.pools[0]).toMatchObject({
      pool_name: "données",
      flags_names: "hashpspool,full,nodelete,full_quota",
      size: 3,
      min_size: 1,
      quota_max_bytes: 5,
      quota_max_objects: 6,
      application_metadata: { s3: {} },
    });
    expect(dump.osds).toMatchObject([
      { osd: 0, up: 1, in: 1, weight: 1, up_from: 1, uuid: map.osds.get(osdId(0))?.uuid },
      { osd: 1, up: 0, in: 1, weight: 0.5, down_at: 1 },
      { osd: 2, up: 1, in: 1, weight: 1 },
    ]);
  });

  test("Ceph's balancer finds nothing to change in a balanced map", () => {
    const map = buildOsdMap({ racks: 2, hosts: 4, osds: 4 }, { pools: [{ pgNum: 512 }] });
    const plain = placementMapOf(map);
    const { pgUpmapItems } = withUpmapChanges(plain, balanceUpmaps(plain).changes);
    const balanced = { ...map, pgUpmapItems };
    tool.setMap(balanced);
    expect(cephMappings()).toEqual(mappingsOf(balanced));
    expect(tool.run("--upmap-cleanup", "-")).not.toContain("upmap-items");
    expect(tool.balance().commands).toBe("");
    const stale = updatePgTable(pgUpmapItems, [
      [{ pool: poolId(1), seed: 0 }, [{ from: osdId(99), to: osdId(1) }]],
    ]);
    tool.setMap({ ...map, pgUpmapItems: stale });
    expect(tool.run("--upmap-cleanup", "-")).toContain("upmap-items 1.0");
  });
});
