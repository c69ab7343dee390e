import { describe, expect, test } from "vitest";
import type { SpaceAccount } from "../../../../admin/space/account.ts";
import { listPools } from "../../../../admin/view/pools.ts";
import { NO_SIZES, type PartName, SPACE_PARTS } from "../../../../admin/view/space.ts";
import { formatAccount } from "../../../../cli/commands/pool/df.ts";
import { formatPoolDf, formatPools, requirePool } from "../../../../cli/commands/pool/pool-list.ts";
import { formatQuota } from "../../../../cluster/base/format.ts";
import { poolId } from "../../../../cluster/base/ids.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";

describe("pool ls", () => {
  const MAP = buildOsdMap(
    { racks: 1, hosts: 3, osds: 1 },
    {
      pools: [
        {
          id: 3,
          pgNum: 32,
          name: "rbd",
          application: "rbd",
          nodelete: true,
          quotaBytes: 10 * 2 ** 30,
        },
        { id: 1, pgNum: 8, name: "images", size: 2, isQuotaFull: true, quotaObjects: 1_000 },
        { id: 5, pgNum: 8, name: "lost", rule: 7 },
      ],
    },
  );

  test("lists pools by ID with their settings", () => {
    expect(listPools(MAP).map(({ pool }) => pool)).toEqual([1, 3, 5]);
    expect(formatPools(listPools(MAP)).join("")).toMatchInlineSnapshot(`
    "ID  NAME    SIZE  MIN  PGS  RULE        APPLICATION  FLAGS     QUOTA
     1  images     2    2    8  replicated  -            full      1,000 objects
     3  rbd        3    2   32  replicated  rbd          nodelete  10 GiB
     5  lost       3    2    8  no match    -            -         none
    "
  `);
  });

  test("finds a pool by name and suggests a correction", () => {
    expect(requirePool(MAP, "rbd")).toMatchObject({ pool: 3, minSize: 2, type: "replicated" });
    expect(() => requirePool(MAP, "image")).toThrow(
      'no such pool "image" (did you mean images?); pools: images, rbd, lost',
    );
  });

  test("formats both limits of a quota", () => {
    expect(formatQuota({ quotaBytes: 2 ** 20, quotaObjects: 5 })).toBe("1.0 MiB, 5 objects");
    expect(formatQuota({ quotaBytes: 0, quotaObjects: 0 })).toBe("none");
  });
});

describe("df --pools", () => {
  const GIB = 2 ** 30;
  const ROW = {
    pool: poolId(1),
    name: "rbd",
    pgNum: 32,
    objects: 12_345,
    storedBytes: 48 * GIB,
    usedBytes: 144 * GIB,
    maxAvailBytes: 100 * GIB,
    usedRatio: 0.324,
    quotaBytes: 0,
    quotaObjects: 0,
    degraded: 0,
    misplaced: 0,
    unfound: 0,
  };

  test("shows pool usage followed by warnings", () => {
    const degradedPool = {
      ...ROW,
      pool: poolId(2),
      name: "images",
      maxAvailBytes: undefined,
      quotaBytes: 50 * GIB,
      quotaRatio: 0.96,
      degraded: 7,
      unfound: 1,
      advice: { pgNum: 128, isFarOff: true },
    };
    const advised = { ...ROW, advice: { pgNum: 64, isFarOff: false } };
    expect(formatPoolDf([advised, degradedPool]).join("")).toMatchInlineSnapshot(`
    "POOL    ID  PGS  STORED  OBJECTS     USED  %USED  MAX AVAIL  QUOTA
    rbd      1   32  48 GiB   12,345  144 GiB  32.4%    100 GiB  -
    images   2   32  48 GiB   12,345  144 GiB  32.4%          -  50 GiB (96.0%)
    images: 7 replicas degraded, 1 object unfound, 128 PGs recommended (has 32)
    "
  `);
  });
});

test("df shows every part within 80 columns", () => {
  const bytes = 1_000 * 2 ** 20;
  const names = Object.keys(SPACE_PARTS) as PartName[];
  const parts = names.map((name) => ({ name, bytes: -bytes, isEstimate: true }));
  const subjects = { entries: [], total: NO_SIZES, isComplete: true };
  const sizes = { totalBytes: bytes, usedBytes: bytes, diskBytes: bytes, silentOsds: 1 };
  const lines = formatAccount({ ...sizes, parts, subjects, pools: [] } as unknown as SpaceAccount);
  expect(lines.length).toBeGreaterThan(parts.length);
  expect(lines.filter((line) => line.trimEnd().length > 80)).toEqual([]);
});
