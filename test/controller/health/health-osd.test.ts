import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { osdId } from "../../../cluster/base/ids.ts";
import { NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { MAX_HEALTH_DETAILS } from "../../../cluster/message/query.ts";
import { itemNameOf } from "../../../controller/edit/crush-ancestry.ts";
import {
  findDownOsds,
  findDownSubtrees,
  formatLocation,
  typeNameOf,
} from "../../../controller/health/health-osd.ts";
import { osdMap, withDown, withOsd, withOut } from "../stats/stats-fixture.ts";
import { checkOf, codesOf, MAP } from "./health-fixture.ts";

describe("down OSDs", () => {
  test("are counted and listed with their CRUSH locations", () => {
    expect(checkOf({ map: withDown(MAP, 0, 5) }, "OSD_DOWN")).toMatchObject({
      summary: "2 osds down",
      count: 2,
      details: [
        "osd.0 (root=default,rack=rack0,host=host0) is down",
        "osd.5 (root=default,rack=rack1,host=host2) is down",
      ],
    });
  });

  test("raise no check once they are out", () => {
    expect(codesOf({ map: withOut(withDown(MAP, 0), 0) })).toEqual([]);
  });

  test("are listed only up to the detail limit", () => {
    const map = osdMap({ tree: { racks: 1, hosts: 10, osds: 10 } });
    const down = Array.from({ length: 70 }, (_, osd) => osd);
    const { details } = checkOf({ map: withDown(map, ...down) }, "OSD_DOWN") ?? { details: [] };
    expect(details.length).toBe(MAX_HEALTH_DETAILS + 1);
    expect(details.at(-1)).toBe("and 20 more");
  });
});

describe("down subtrees", () => {
  test("are reported only at the highest level", () => {
    expect(codesOf({ map: withDown(MAP, 0, 1) })).toContain("OSD_HOST_DOWN");
    const rack = codesOf({ map: withDown(MAP, 0, 1, 2, 3) });
    expect(rack).toContain("OSD_RACK_DOWN");
    expect(rack).not.toContain("OSD_HOST_DOWN");
  });

  test.each([
    [[0, 1], "OSD_HOST_DOWN", "1 host (2 osds)", "host host0 (root=default,rack=rack0) (2 osds)"],
    [
      [0, 1, 4, 5],
      "OSD_HOST_DOWN",
      "2 hosts (4 osds)",
      "host host0 (root=default,rack=rack0) (2 osds)",
    ],
    [[0, 1, 2, 3], "OSD_RACK_DOWN", "1 rack (4 osds)", "rack rack0 (root=default) (4 osds)"],
    [[0, 1, 2, 3, 4, 5, 6, 7], "OSD_SUBTREE_DOWN", "1 root (8 osds)", "root default (8 osds)"],
  ] as const)("of OSDs %j raise %s", (down, code, summary, detail) => {
    const check = checkOf({ map: withDown(MAP, ...down) }, code);
    expect([check?.summary, check?.details[0]]).toEqual([`${summary} down`, `${detail} is down`]);
  });
});

describe("full OSDs", () => {
  test.each([
    ["nearfull", "OSD_NEARFULL", "near full", "HEALTH_WARN"],
    ["backfillfull", "OSD_BACKFILLFULL", "almost full", "HEALTH_WARN"],
    ["full", "OSD_FULL", "full", "HEALTH_ERR"],
  ] as const)("that are %s raise %s", (fullness, code, label, severity) => {
    const map = withOsd(withOsd(MAP, 0, { fullness }), 3, { fullness });
    const osdReports = { 0: { totalBytes: 1000, usedBytes: 968 } };
    expect(checkOf({ map, osdReports, silent: [3] }, code)).toMatchObject({
      severity,
      summary: `2 ${fullness} osds`,
      details: [`osd.0 is ${label} at 96%`, `osd.3 is ${label}`],
    });
  });

  test("raise only the most severe fullness check", () => {
    const codes = codesOf({ map: withOsd(MAP, 0, { fullness: "full" }) });
    expect(codes).not.toContain("OSD_NEARFULL");
  });

  test("are ignored once destroyed", () => {
    const map = withOsd(MAP, 0, { fullness: "full", destroyed: true, up: false });
    expect(codesOf({ map: withOut(map, 0) })).toEqual([]);
  });
});

describe("slow operations", () => {
  test("on one OSD are reported with its name", () => {
    const check = checkOf({ osdReports: { 2: { slowOps: 3, oldestSlowMs: 35_900 } } }, "SLOW_OPS");
    expect(check?.summary).toBe("3 slow ops, oldest one blocked for 35 sec, osd.2 has slow ops");
    expect(check?.details).toEqual(["osd.2: 3 slow ops, oldest 35 sec"]);
  });

  test("on several OSDs are summed", () => {
    const osdReports = {
      5: { slowOps: 1, oldestSlowMs: 2_000 },
      2: { slowOps: 3, oldestSlowMs: 1_000 },
    };
    expect(checkOf({ osdReports }, "SLOW_OPS")?.summary).toBe(
      "4 slow ops, oldest one blocked for 2 sec, daemons [osd.2,osd.5] have slow ops",
    );
  });

  test("are ignored if the OSD is down or no longer reports", () => {
    const osdReports = { 2: { slowOps: 3 } };
    expect(checkOf({ osdReports, map: withDown(MAP, 2) }, "SLOW_OPS")).toBeUndefined();
    expect(checkOf({ osdReports, silent: [2], nowMs: 60_000 }, "SLOW_OPS")).toBeUndefined();
  });
});

test.each([
  [59_999, []],
  [60_000, ["OSD_NO_STATS"]],
])("an OSD that reports nothing for %i ms raises %j", (nowMs, codes) => {
  expect(codesOf({ map: osdMap(), silent: [1], nowMs })).toEqual(codes);
});

test.each([
  [4, undefined],
  [5, "OSD count 4 < default pool size 5"],
])("TOO_FEW_OSDS with four OSDs and a default pool size of %i", (poolSizeDefault, summary) => {
  expect(checkOf({ map: osdMap(), poolSizeDefault }, "TOO_FEW_OSDS")?.summary).toBe(summary);
});

test("flags are listed", () => {
  const map = { ...MAP, flags: new Set(["noout", "norebalance"] as const) };
  expect(checkOf({ map }, "OSDMAP_FLAGS")?.summary).toBe("noout,norebalance flags set");
});

test("flapping OSDs and blocked mark-outs are reported", () => {
  const membership = {
    isCoordinatorSuspect: false,
    flapping: [osdId(1), osdId(2)],
    unreachable: [],
    blockedMarkOuts: [{ osd: osdId(4), reason: "noout is set" }],
  };
  expect(checkOf({ membership }, "OSD_FLAPPING")?.summary).toBe("2 osds flapping");
  expect(checkOf({ membership }, "OSD_OUT_BRAKE")?.details).toEqual([
    "osd.4 is down and in: noout is set",
  ]);
});

test("CLOCK_SKEW names the up OSDs whose clock was over a minute off when they reported", () => {
  const osdReports = {
    1: { wallMs: -90_000 },
    2: { wallMs: 90_000 },
    3: { wallMs: 61_000 },
    4: { wallMs: 90_000 },
  };
  const given = { osdReports, wallOffsetMs: 1_000, nowMs: 5_000, map: withDown(MAP, 4) };
  expect(checkOf(given, "CLOCK_SKEW")?.details).toEqual([
    "osd.1 is 91 s behind the controller",
    "osd.2 is 89 s ahead of the controller",
  ]);
});

describe("the CRUSH hierarchy", () => {
  const TREE = { racks: 2, hosts: 2, osds: 2, classOf: () => "ssd" };
  const MAP = osdMap({ tree: TREE });

  function subtrees(map: OsdMap): string[] {
    return findDownSubtrees(map, findDownOsds(map)).map(
      ({ bucket, osds }) =>
        `${typeNameOf(map.crush, bucket)} ${itemNameOf(map.crush, bucket)}: ${osds.join(" ")}`,
    );
  }

  describe("the highest down subtrees", () => {
    test.each<[string, OsdMap, string[]]>([
      ["nothing", MAP, []],
      ["nothing while one OSD of a host is up", withDown(MAP, 0), []],
      ["a host", withDown(MAP, 0, 1), ["host host0: 0 1"]],
      ["two hosts of two racks", withDown(MAP, 0, 1, 4, 5), ["host host0: 0 1", "host host2: 4 5"]],
      ["a rack instead of its hosts", withDown(MAP, 0, 1, 2, 3), ["rack rack0: 0 1 2 3"]],
      [
        "a rack and a host",
        withDown(MAP, 0, 1, 2, 3, 6, 7),
        ["rack rack0: 0 1 2 3", "host host3: 6 7"],
      ],
      ["the root", withDown(MAP, 0, 1, 2, 3, 4, 5, 6, 7), ["root default: 0 1 2 3 4 5 6 7"]],
      [
        "a host whose other OSD is out and down",
        withOut(withDown(MAP, 0, 1), 1),
        ["host host0: 0"],
      ],
      ["nothing where the other OSD is out and up", withOut(withDown(MAP, 0), 1), []],
      ["nothing if all down OSDs are out", withOut(withDown(MAP, 0, 1), 0, 1), []],
    ])("include %s", (_, map, expected) => {
      expect(subtrees(map)).toEqual(expected);
    });

    test("are exactly the all-down buckets whose parents have an up OSD", async () => {
      const all = Array.from({ length: 8 }, (_, osd) => osd);
      await fc.assert(
        fc.property(fc.subarray(all), (down) => {
          const isDown = (osds: readonly number[]): boolean =>
            osds.every((osd) => down.includes(osd));
          const [left, right] = [all.slice(0, 4), all.slice(4)];
          const racks = [left, right].map((osds, at) => ({ name: `rack rack${at}`, osds }));
          const hosts = [0, 1, 2, 3].map((at) => ({
            name: `host host${at}`,
            osds: all.slice(2 * at, 2 * at + 2),
          }));
          const expected = isDown(all)
            ? ["root default"]
            : [
                ...racks.filter(({ osds }) => isDown(osds)),
                ...hosts.filter(({ osds }, at) => isDown(osds) && !isDown(at < 2 ? left : right)),
              ].map(({ name }) => name);
          const found = subtrees(withDown(MAP, ...down)).map((line) => line.replace(/:.*/, ""));
          expect(found.toSorted()).toEqual(expected.toSorted());
        }),
      );
    });
  });

  test("destroyed and out OSDs do not count as down", () => {
    const destroyed = withOsd(withDown(MAP, 3, 1, 2), 2, { destroyed: true });
    expect(findDownOsds(withOut(destroyed, 3))).toEqual([1]);
  });

  describe("CRUSH item names", () => {
    test("give the CRUSH location without shadow trees", () => {
      expect(formatLocation(MAP.crush, 5)).toBe("root=default,rack=rack1,host=host2");
      expect(formatLocation(MAP.crush, 99)).toBe("");
    });

    test("fall back to IDs", () => {
      expect(itemNameOf(MAP.crush, 99)).toBe("osd.99");
      expect(itemNameOf(MAP.crush, -99)).toBe("bucket -99");
      expect(typeNameOf({ ...MAP.crush, typeNames: new Map() }, -1)).toMatch(/^type [123]$/);
    });
  });

  test("an OSD without a CRUSH location is in no subtree", () => {
    const osds = new Map([...MAP.osds, [osdId(50), { ...NEW_OSD, up: false }] as const]);
    const reweights = new Map([
      ...MAP.reweights,
      [osdId(50), { weight: 1, primaryAffinity: 1 }] as const,
    ]);
    expect(subtrees({ ...MAP, osds, reweights })).toEqual([]);
  });
});
