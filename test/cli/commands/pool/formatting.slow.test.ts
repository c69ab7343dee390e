import { describe, expect, test } from "vitest";
import { listPools } from "../../../../admin/view/pools.ts";
import { formatSpaceReport } from "../../../../cli/commands/pool/df.ts";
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

describe("pool df", () => {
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

describe("df", () => {
  const MIB = 2 ** 20;
  const REPORT = {
    totalBytes: 102_400 * MIB,
    usedBytes: 25_600 * MIB,
    storedBytes: 200 * MIB,
    rawUsedBytes: 1_800 * MIB,
    pendingGcBytes: 300 * MIB,
    pendingCompactionBytes: 236 * MIB,
    pools: [],
  };

  test("shows stored, raw and pending space within 80 columns", () => {
    expect(formatSpaceReport(REPORT, { maxWidth: 80 }).join("")).toMatchInlineSnapshot(`
    "capacity              100 GiB  25.0% of OSD file systems used, 75 GiB available
    stored                200 MiB  live data, without redundancy
    raw used              1.8 GiB  with redundancy, journals and deleted data
    pending reclamation
      garbage collection  300 MiB  deleted S3 data, without redundancy
      compaction          236 MiB  deleted data on the OSDs
    "
  `);
  });

  test("does not omit unmeasured history", () => {
    const text = formatSpaceReport({ ...REPORT, historyBytes: 0, isHistoryPartial: true }).join("");
    expect(text).toMatch(/history +unknown/);
  });

  test("does not report zero garbage when the bucket index is unreadable", () => {
    const text = formatSpaceReport({ ...REPORT, pendingGcBytes: undefined }).join("");
    expect(text).toMatch(/garbage collection +unknown/);
  });
});
