import { describe, expect, test } from "vitest";
import { epoch, osdId } from "../../../cluster/base/ids.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import { EMPTY_CRUSH, type OsdMap } from "../../../cluster/map/osd-map.ts";
import {
  buildDownSubtreePredicate,
  hostOf,
  parentsOf,
} from "../../../controller/edit/crush-ancestry.ts";
import {
  crushWeightForSize,
  hasLocation,
  type OsdLocation,
  placeOsd,
} from "../../../controller/edit/crush-location.ts";
import {
  changesState,
  downFields,
  withOsds,
  withReweights,
} from "../../../controller/edit/osd-edits.ts";
import { linkItem, setDeviceClass, unlinkItem } from "../../../crush/map/builder.ts";
import { bucketOf, type CrushMap } from "../../../crush/map/types.ts";
import { findProblem } from "../../../crush/map/validate.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";

const TIB = 2 ** 40;
const LOCATION: OsdLocation = {
  osd: osdId(0),
  host: "h1",
  deviceClass: "",
  bytes: TIB,
  isHostNew: false,
};

function place(crush: CrushMap, location: Partial<OsdLocation> = {}): CrushMap {
  const result = placeOsd(crush, { ...LOCATION, ...location });
  if (result.type === "placed") return result.crush;
  throw new Error(result.reason);
}

/** The names from the item up to its root. */
function pathOf(crush: CrushMap, item: number): string[] {
  const [parent] = parentsOf(crush, item);
  const name = crush.itemNames.get(item) ?? "";
  return parent === undefined ? [name] : [name, ...pathOf(crush, parent)];
}

const CRUSH = buildOsdMap({ racks: 1, hosts: 2, osds: 1 }).crush;

describe("placing an OSD in an empty CRUSH map", () => {
  const crush = place(EMPTY_CRUSH, { deviceClass: "ssd", bytes: TIB / 2 });

  test("creates the root and the host, with Ceph's types", () => {
    expect(pathOf(crush, 0)).toEqual(["osd.0", "h1", "default"]);
    const types = [...crush.typeNames.values()];
    expect([types[0], types[1], types[3], types[11]]).toEqual(["osd", "host", "rack", "root"]);
    expect(findProblem(crush)).toBe(undefined);
  });

  test("sets its class and weight", () => {
    expect(crush.classNames.get(crush.itemClasses.get(0) ?? -1)).toBe("ssd");
    expect(bucketOf(crush, parentsOf(crush, 0)[0] ?? 0)?.weight).toBe(0x8000);
  });

  test("reuses the host bucket for a second OSD", () => {
    const both = place(crush, { osd: osdId(1) });
    expect(pathOf(both, 1)).toEqual(["osd.1", "h1", "default"]);
    expect(bucketOf(both, parentsOf(both, 0)[0] ?? 0)?.items).toEqual([0, 1]);
  });
});

describe("an OSD that is already in the CRUSH map", () => {
  test("leaves the map unchanged", () => {
    expect(place(CRUSH)).toBe(CRUSH);
  });
  test("moves to an existing host without moving the host", () => {
    const moved = place(CRUSH, { host: "host1", isHostNew: true });
    expect(pathOf(moved, 0)).toEqual(["osd.0", "host1", "rack0", "default"]);
  });
  test("stays if it is already under its new host", () => {
    expect(place(CRUSH, { host: "host0", isHostNew: true })).toBe(CRUSH);
  });
  test("moves to a new host under the root and keeps its weight", () => {
    const moved = place(CRUSH, { isHostNew: true, bytes: 5 * TIB });
    expect(pathOf(moved, 0)).toEqual(["osd.0", "h1", "default"]);
    expect(bucketOf(moved, parentsOf(moved, 0)[0] ?? 0)?.weight).toBe(0x10000);
  });
  test("gets the reported class only if it has none", () => {
    const ssd = place(CRUSH, { deviceClass: "ssd" });
    expect(ssd.classNames.get(ssd.itemClasses.get(0) ?? -1)).toBe("ssd");
    const hdd = setDeviceClass(CRUSH, { device: "osd.0", deviceClass: "hdd" });
    expect(place(hdd, { deviceClass: "ssd" })).toBe(hdd);
  });
  test("is placed again if it was unlinked", () => {
    const unlinked = unlinkItem(CRUSH, { item: "osd.0", parent: "host0" });
    expect(hasLocation(unlinked, osdId(0))).toBe(false);
    const placed = place(unlinked, { host: "host1", bytes: 2 * TIB });
    expect(pathOf(placed, 0)).toEqual(["osd.0", "host1", "rack0", "default"]);
    expect(bucketOf(placed, parentsOf(placed, 0)[0] ?? 0)?.weight).toBe(3 * 0x10000);
  });
});

describe("placing an OSD fails", () => {
  const typeNames = new Map([[0, "osd"]]).set(9, "root");
  test.each<[string, CrushMap, Partial<OsdLocation>, RegExp]>([
    ["if the host name belongs to a rack", CRUSH, { host: "rack0" }, /has type rack/],
    ["if the host name belongs to an OSD", CRUSH, { host: "osd.1" }, /has type osd/],
    ["if the map has no host type", { ...EMPTY_CRUSH, typeNames }, {}, /"host"/],
  ])("%s", (_, crush, location, reason) => {
    const given = { ...LOCATION, osd: osdId(5), ...location };
    expect(placeOsd(crush, given)).toMatchObject({
      type: "failed",
      reason: expect.stringMatching(reason),
    });
  });
});

describe("the CRUSH weight is the size in TiB with four decimals", () => {
  const cases: readonly (readonly [number, number])[] = [
    [TIB, 0x10000],
    [TIB / 2, 0x8000],
    [10 * 2 ** 30, Math.trunc(0.0098 * 0x10000)],
    [0, 6],
    [1, 6],
    [200 * TIB, 100 * 0x10000],
    [Number.MAX_SAFE_INTEGER, 100 * 0x10000],
  ];
  for (const [bytes, weight] of cases) {
    test(`${bytes} bytes give weight ${weight}`, () =>
      expect(crushWeightForSize(bytes)).toBe(weight));
  }
});

describe("CRUSH ancestry", () => {
  const TREE = { racks: 2, hosts: 2, osds: 2 };
  const WITH_CLASSES = { ...TREE, classOf: () => "ssd" };

  function mapWithDown(...down: number[]): OsdMap {
    return buildOsdMap(TREE, { osd: (osd) => ({ up: !down.includes(osd) }) });
  }

  test("an OSD's host is its CRUSH host bucket", () => {
    const map = buildOsdMap(TREE, { osd: () => ({ host: "other" }) });
    expect([0, 1, 2, 7].map((osd) => hostOf(map, osdId(osd)))).toEqual([
      "host0",
      "host0",
      "host1",
      "host3",
    ]);
  });

  test("an OSD without a CRUSH location uses its reported host", () => {
    const { crush, ...rest } = buildOsdMap(TREE);
    const map = { ...rest, crush: unlinkItem(crush, { item: "osd.0", parent: "host0" }) };
    expect(hostOf(map, osdId(0))).toBe("host0");
    expect(parentsOf(map.crush, 0)).toEqual([]);
    expect(hostOf(map, osdId(99))).toBe("");
  });

  test("shadow buckets are not parents", () => {
    const { crush } = buildOsdMap(WITH_CLASSES);
    expect(crush.classBuckets.size).toBeGreaterThan(0);
    expect(parentsOf(crush, 0)).toHaveLength(1);
  });

  test("an item can have several parents", () => {
    const crush = linkItem(buildOsdMap(TREE).crush, { item: "osd.0", parent: "host3" });
    expect(parentsOf(crush, 0)).toHaveLength(2);
  });

  describe("whether osd.0 is in a down subtree (host0 has OSDs 0-1, rack0 has 0-3)", () => {
    const cases: readonly (readonly [string, readonly number[], boolean])[] = [
      ["host", [0, 1], true],
      ["host", [0], false],
      ["host", [0, 1, 2, 3], true],
      ["rack", [0, 1], false],
      ["rack", [0, 1, 2], false],
      ["rack", [0, 1, 2, 3], true],
      ["root", [0, 1, 2, 3], false],
      ["root", [0, 1, 2, 3, 4, 5, 6, 7], true],
      ["row", [0, 1, 2, 3], false],
      ["", [0, 1, 2, 3], false],
    ];
    for (const [limit, down, expected] of cases) {
      test(`with OSDs ${down.join(", ")} down and limit "${limit}": ${expected}`, () => {
        const isDown = buildDownSubtreePredicate(mapWithDown(...down), limit);
        expect(isDown(osdId(0))).toBe(expected);
        expect(isDown(osdId(0))).toBe(expected);
      });
    }

    test("a device that is not in the OSD map counts as down", () => {
      const map = mapWithDown(0, 1);
      const osds = new Map(map.osds);
      osds.delete(osdId(1));
      expect(buildDownSubtreePredicate({ ...map, osds }, "host")(osdId(0))).toBe(true);
    });
  });
});

describe("OSD edits", () => {
  const map = buildOsdMap({ racks: 1, hosts: 2, osds: 1 });

  test("an empty change returns the same map", () => {
    expect(withOsds(map, [])).toBe(map);
    expect(withOsds(map, [[osdId(0), { up: true }]])).toBe(map);
  });

  test("changes only the given OSDs", () => {
    const edited = withOsds(map, [[osdId(0), downFields(map)]]);
    expect(edited.osds.get(osdId(0))).toMatchObject({ up: false, downAt: 2, nonce: 1000 });
    expect(edited.osds.get(osdId(1))).toBe(map.osds.get(osdId(1)));
    expect(map.osds.get(osdId(0))?.up).toBe(true);
  });

  test("setting a reweight keeps the primary affinity", () => {
    const { reweights } = withReweights(map, [[osdId(0), 7]]);
    expect(reweights.get(osdId(0))).toEqual({ weight: 7, primaryAffinity: 0x10000 });
  });

  describe("changesState", () => {
    test.each<[string, Partial<OsdInfo>, boolean]>([
      ["is false without a change", {}, false],
      ["is false for up_thru and fullness", { upThru: epoch(2), fullness: "full" }, false],
      ["is true if the OSD goes down", { up: false }, true],
      ["is true if the nonce changes", { nonce: 5 }, true],
    ])("%s", (_, change, expected) => {
      const pending = withOsds(map, [[osdId(0), change]]);
      expect(changesState({ base: map, pending }, osdId(0))).toBe(expected);
    });

    test("is true for a new OSD only once it is up", () => {
      const base = { ...map, osds: new Map() };
      expect(changesState({ base, pending: map }, osdId(0))).toBe(true);
      const created = withOsds(map, [[osdId(0), { up: false, nonce: 0 }]]);
      expect(changesState({ base, pending: created }, osdId(0))).toBe(false);
    });
  });
});
