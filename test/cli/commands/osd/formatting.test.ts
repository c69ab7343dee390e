import { describe, expect, test } from "vitest";
import { buildOsdReport, formatOsdReport } from "../../../../cli/commands/osd/osd.ts";
import { formatOsdDf } from "../../../../cli/commands/osd/osd-df.ts";
import {
  matchesFilters,
  type OsdFilter,
  osdIds,
  osdStatus,
} from "../../../../cli/commands/osd/osd-state.ts";
import { buildOsdTree, formatOsdTree } from "../../../../cli/commands/osd/osd-tree.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { epoch, osdId } from "../../../../cluster/base/ids.ts";
import { NEW_OSD } from "../../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../../cluster/map/osd-map.ts";
import type { OsdDfRow } from "../../../../cluster/message/query.ts";
import { noRates } from "../../../../controller/stats/osd-stats.ts";
import { renameItem, setDeviceClass, unlinkItem } from "../../../../crush/map/builder.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { withOsd, withReweight } from "../../../controller/stats/stats-fixture.ts";

const TREE = { racks: 1, hosts: 2, osds: 2 };
const drawTree = (map: OsdMap, ...filters: OsdFilter[]): string =>
  formatOsdTree(buildOsdTree(map, filters)).join("");

describe("osd tree", () => {
  test("lists buckets before their items, with OSD status, and strays last", () => {
    let map = buildOsdMap(TREE, {
      osd: (id) =>
        [{}, { up: false }, { weight: 32768 }, { weight: 0, primaryAffinity: 0 }][id] ?? {},
    });
    map = { ...map, crush: setDeviceClass(map.crush, { device: "osd.1", deviceClass: "ssd" }) };
    map = withReweight(withOsd(map, 9, { isNew: true }), 9, { weight: 0 });
    expect(drawTree(map)).toMatchInlineSnapshot(`
      "ID  CLASS   WEIGHT  TYPE NAME       STATUS  REWEIGHT  PRI-AFF
      -4         4.00000  root default
      -3         4.00000    rack rack0
      -1         2.00000      host host0
       0         1.00000        osd.0     up       1.00000  1.00000
       1  ssd    1.00000        osd.1     down     1.00000  1.00000
      -2         2.00000      host host1
       2         1.00000        osd.2     up       0.50000  1.00000
       3         1.00000        osd.3     up       0.00000  0.00000
       9         0.00000  osd.9           new      0.00000  1.00000
      "
    `);
  });

  test("with a filter, shows only matching OSDs and their ancestors", () => {
    const map = buildOsdMap(TREE, { osd: (id) => (id === 2 ? { up: false } : {}) });
    expect(drawTree(map, "down")).toMatchInlineSnapshot(`
      "ID  CLASS   WEIGHT  TYPE NAME       STATUS  REWEIGHT  PRI-AFF
      -4         4.00000  root default
      -3         4.00000    rack rack0
      -2         2.00000      host host1
       2         1.00000        osd.2     down     1.00000  1.00000
      "
    `);
    expect(buildOsdTree(map, ["destroyed"])).toEqual({ nodes: [], stray: [] });
  });

  test("sorts items in natural order", () => {
    let map = buildOsdMap({ racks: 1, hosts: 2, osds: 1 });
    for (const [from, to] of [
      ["host0", "h10"],
      ["host1", "h9"],
    ] as const) {
      map = { ...map, crush: renameItem(map.crush, { from, to }) };
    }
    const names = buildOsdTree(map).nodes.map(({ name }) => name);
    expect(names).toEqual(["default", "rack0", "h9", "osd.1", "h10", "osd.0"]);
  });

  test("flags a CRUSH device that is not an OSD", () => {
    const map = buildOsdMap({ racks: 1, hosts: 1, osds: 1 });
    expect(drawTree({ ...map, osds: new Map(), reweights: new Map() })).toContain(
      "osd.0     no OSD",
    );
  });
});

const MAP = buildOsdMap(
  { racks: 1, hosts: 2, osds: 2 },
  {
    osd: (id) => (id === 2 ? { up: false, weight: 32768, downAt: epoch(7), lostAt: epoch(7) } : {}),
  },
);

describe("osd info", () => {
  test("shows the map entry and a location without shadow buckets", () => {
    const crush = setDeviceClass(MAP.crush, { device: "osd.2", deviceClass: "ssd" });
    const report = assertDefined(buildOsdReport({ ...MAP, crush }, osdId(2)), "osd.2");
    expect(report).toMatchObject({ status: "down", in: true, reweight: 0.5, deviceClass: "ssd" });
    expect(formatOsdReport(report).join("")).toMatchInlineSnapshot(`
      "osd               2
      status            down, in
      location          root=default rack=rack0 host=host1
      class             ssd
      crush weight      1.00000
      reweight          0.50000
      primary affinity  1.00000
      fullness          ok
      host              host1
      address           127.0.0.1:6804
      heartbeats        127.0.0.1:6805
      version           0.1.0
      uuid              00000000-0000-4000-8000-000000000002
      created           epoch 1
      up from           epoch 1
      up thru           epoch 1
      down at           epoch 7
      lost at           epoch 7
      "
    `);
  });

  test("explains a missing CRUSH location", () => {
    const crush = unlinkItem(MAP.crush, { item: "osd.0", parent: "host0" });
    const report = assertDefined(buildOsdReport({ ...MAP, crush }, osdId(0)), "osd.0");
    expect(report.location).toEqual([]);
    expect(formatOsdReport(report)[2]).toBe(
      "location          none (an OSD gets one when it starts)\n",
    );
  });

  test("shows the last clean run only if one is recorded", () => {
    const report = assertDefined(buildOsdReport(MAP, osdId(0)), "osd.0");
    expect(formatOsdReport(report).join("")).not.toContain("clean");
    const restarted = { ...report, cleanFrom: epoch(2), cleanTo: epoch(5) };
    expect(formatOsdReport(restarted)).toContain("last clean run    epochs 2 to 5\n");
  });

  test("returns undefined for an unknown OSD", () => {
    expect(buildOsdReport(MAP, osdId(9))).toBeUndefined();
  });
});

const GIB = 2 ** 30;
const ROW: OsdDfRow = {
  osd: osdId(0),
  host: "h0",
  deviceClass: "hdd",
  crushWeight: 1,
  reweight: 1,
  isUp: true,
  totalBytes: 100 * GIB,
  usedBytes: 25 * GIB,
  utilization: 0.25,
  variance: 1,
  pgCount: 33,
  dataBytes: 20 * GIB,
  rates: noRates(),
  isHeard: true,
};

test("df --osds fits 80 columns and shows dashes for OSDs without statistics", () => {
  const unreported = { ...ROW, osd: osdId(123), isHeard: false, isUp: false, reweight: 0 };
  const lines = formatOsdDf({
    rows: [
      { ...ROW, metadata: { totalBytes: 4 * GIB, usedBytes: 3 * GIB } },
      { ...ROW, osd: osdId(1), totalBytes: 9.5 * 2 ** 40, variance: 1.234 },
      unreported,
    ],
    totalBytes: 10 * 2 ** 40,
    usedBytes: 50 * GIB,
    utilization: 0.005,
    nearfullRatio: 0.85,
    minVariance: 1,
    maxVariance: 1.234,
    deviation: 0.0321,
  });
  expect(Math.max(...lines.map((line) => line.length))).toBeLessThanOrEqual(81);
  expect(lines.join("")).toMatchInlineSnapshot(`
    " ID  CLASS  WEIGHT   REWT     SIZE    USED    DATA  %USED   VAR  PGS  STATUS
      0  hdd     1.000  1.000  100 GiB  25 GiB  20 GiB  25.0%  1.00   33  up
      1  hdd     1.000  1.000  9.5 TiB  25 GiB  20 GiB  25.0%  1.23   33  up
    123  hdd     1.000  0.000        -       -       -      -     -   33  down
                        TOTAL   10 TiB  50 GiB  40 GiB   0.5%
    MIN/MAX VAR: 1.00/1.23  STDDEV: 3.21

    Metadata devices:
    ID     SIZE     USED  %USED
     0  4.0 GiB  3.0 GiB  75.0%
    "
  `);
});

describe("OSD states", () => {
  test.each([
    [{ up: true }, "up"],
    [{ isNew: false }, "down"],
    [{}, "new"],
    [{ isNew: false, destroyed: true }, "destroyed"],
  ])("an OSD with %o is %s", (info, status) => {
    expect(osdStatus({ ...NEW_OSD, ...info })).toBe(status);
  });

  describe("state filters", () => {
    const map = buildOsdMap(
      { racks: 1, hosts: 3, osds: 1 },
      { osd: (id) => [{}, { up: false }, { up: false, weight: 0, destroyed: true }][id] ?? {} },
    );

    test.each<[OsdFilter[], number[]]>([
      [[], [0, 1, 2]],
      [["up"], [0]],
      [["down"], [1, 2]],
      [["down", "in"], [1]],
      [["out"], [2]],
      [["destroyed"], [2]],
      [["up", "down"], []],
    ])("%j", (filters, ids) => {
      expect(osdIds(map).filter((id) => matchesFilters(map, id, filters))).toEqual(ids);
    });

    test("an unknown OSD matches nothing", () => {
      expect(matchesFilters(map, osdId(9), [])).toBe(false);
    });
  });
});
