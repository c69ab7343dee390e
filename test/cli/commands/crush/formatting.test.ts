import { describe, expect, test } from "vitest";
import {
  formatCrushTree,
  formatItems,
  formatRules,
  listCrushItems,
  listCrushRules,
  matchingProfiles,
} from "../../../../cli/commands/crush/crush-items.ts";
import { formatDiff, formatMovement } from "../../../../cli/commands/crush/diff.ts";
import { compileText } from "../../../../crush/format/text.ts";
import {
  addDevice,
  addRule,
  removeRule,
  renameItem,
  reweightItem,
  setDeviceClass,
} from "../../../../crush/map/builder.ts";
import { LEGACY_TUNABLES, OPTIMAL_TUNABLES } from "../../../../crush/map/tunables.ts";
import type { CrushMap } from "../../../../crush/map/types.ts";
import { buildOsdMap } from "../../../cluster/map/osd-map-fixture.ts";
import { SAMPLE } from "../../../crush/map-texts.ts";

const MAP = compileText(SAMPLE);
const ONE = 0x10000;

/** Compiles the sample map with one substring replaced. */
function changed(from: string, to: string): CrushMap {
  return compileText(SAMPLE.replace(from, to));
}

describe("diff of two maps", () => {
  test("is empty for equal maps", () => {
    expect(formatDiff(MAP, compileText(SAMPLE))).toEqual([]);
  });

  const device = { id: 9, name: "osd.9", weight: ONE, parent: "a", deviceClass: "hdd" };
  const rule = { name: "new", root: "default", failureDomain: "host", type: "replicated" } as const;

  test.each<[CrushMap, string[]]>([
    [changed("total_tries 50", "total_tries 51"), ["tunable choose_total_tries: 50 -> 51"]],
    [changed("type 1 host", "type 1 host\ntype 5 room"), ["type 5 room: added"]],
    [
      addDevice(MAP, device),
      [
        "device 9 osd.9: added",
        "device 9 osd.9: class none -> hdd",
        "bucket -1 default: a weight 3.000 -> 4.000",
        "bucket -2 a: + osd.9 weight 1.000",
      ],
    ],
    [
      reweightItem(MAP, { item: "osd.3", weight: ONE }),
      ["bucket -1 default: b weight 2.500 -> 2.000", "bucket -3 b: osd.3 weight 1.500 -> 1.000"],
    ],
    [
      setDeviceClass(MAP, { device: "osd.0", deviceClass: "ssd" }),
      ["device 0 osd.0: class hdd -> ssd"],
    ],
    [renameItem(MAP, { from: "a", to: "z" }), ["bucket -2 a: renamed to z"]],
    [
      changed("alg straw2", "alg list hash 1"),
      ["bucket -2 a: alg straw2 -> list", "bucket -2 a: hash 0 -> 1"],
    ],
    [changed("host a", "root a"), ["bucket -2 a: type host -> root"]],
    [removeRule(MAP, "all"), ["rule 0 all: removed"]],
    [addRule(MAP, rule), ["rule 2 new: added"]],
    [
      compileText(`${SAMPLE}choose_args 18446744073709551615 { } choose_args 3 { }`),
      ["choose_args 3: added", "choose_args (default): added"],
    ],
  ])("reports change %#", (after, lines) => {
    expect(formatDiff(MAP, after)).toEqual(lines.map((line) => `${line}\n`));
  });

  test("reports removals", () => {
    expect(formatDiff(addDevice(MAP, device), MAP)).toContain(
      "bucket -2 a: - osd.9 weight 1.000\n",
    );
    expect(formatDiff(addRule(MAP, rule), MAP)).toEqual(["rule 2 new: removed\n"]);
  });

  test("shows both versions of a changed rule", () => {
    const lines = formatDiff(MAP, changed("max_size 10", "max_size 9"));
    expect(lines[0]).toBe("rule 0 all: changed\n");
    expect(lines).toContain("  - max_size 10\n");
    expect(lines).toContain("  + max_size 9\n");
  });

  test("reports choose_args changes per bucket", () => {
    const args = (weight: number): CrushMap =>
      compileText(`${SAMPLE}choose_args 1 { { bucket_id -2 weight_set [ [ 1 ${weight} ] ] } }`);
    expect(formatDiff(args(1), args(2))).toEqual(["choose_args 1: bucket a changed\n"]);
  });
});

describe("replica movement", () => {
  const options = { x: { min: 0, max: 999 }, numRep: 2 };

  test("is zero between equal maps", () => {
    expect([...formatMovement(MAP, MAP, options)]).toEqual([
      "rule 0 (all): 0 of 2000 replicas move (0.00 %)\n",
      "rule 1 (fast): 0 of 2000 replicas move (0.00 %)\n",
    ]);
  });

  test("is small for a small change and covers only rules in both maps", () => {
    const after = removeRule(reweightItem(MAP, { item: "osd.3", weight: ONE }), "fast");
    const [line = "", ...others] = formatMovement(MAP, after, options);
    expect(others).toEqual([]);
    const share = Number(/\((\d+\.\d+) %\)/.exec(line)?.[1]);
    expect(share).toBeGreaterThan(0);
    expect(share).toBeLessThan(20);
  });
});

describe("crush tree", () => {
  test("prints one item per line", () => {
    expect(formatCrushTree(compileText(SAMPLE), { withShadows: false }).join("")).toBe(`\
ID  CLASS  WEIGHT  TYPE  NAME
-1          5.500  root  default
-2          3.000  host    a
 0  hdd     1.000  osd       osd.0
 1  ssd     2.000  osd       osd.1
-3          2.500  host    b
 2  hdd     1.000  osd       osd.2
 3  ssd     1.500  osd       osd.3
`);
  });

  test("includes shadow trees on request", () => {
    const lines = formatCrushTree(compileText(SAMPLE), { withShadows: true });
    expect(lines.filter((line) => line.includes("~"))).toEqual([
      "-9  ssd     3.500  root  default~ssd\n",
      "-7  ssd     2.000  host    a~ssd\n",
      "-8  ssd     1.500  host    b~ssd\n",
      "-6  hdd     2.000  root  default~hdd\n",
      "-4  hdd     1.000  host    a~hdd\n",
      "-5  hdd     1.000  host    b~hdd\n",
    ]);
  });

  test("expands a bucket with two parents only once", () => {
    const map = compileText(`device 0 osd.0 type 1 host type 2 root host a { alg list item osd.0 }
      root r { alg list item a } root s { alg list item a weight 7 }`);
    expect(formatCrushTree(map, { withShadows: false }).join("")).toBe(`\
ID  CLASS  WEIGHT  TYPE  NAME
-3          7.000  root  s
-1          7.000  host    a
 0          1.000  osd       osd.0
-2          1.000  root  r
-1          1.000  host    a (as above)
`);
  });

  test("fits 80 columns with deep trees and long names", () => {
    const levels = Array.from(
      { length: 90 },
      (_, index) =>
        `host ${"x".repeat(70)}${index} { alg list ${index > 0 ? `item ${"x".repeat(70)}${index - 1}` : ""} }`,
    );
    const lines = formatCrushTree(compileText(`type 1 host ${levels.join("\n")}`), {
      withShadows: false,
    });
    expect(lines).toHaveLength(91);
    expect(lines.filter((line) => line.trimEnd().length > 80)).toEqual([]);
  });

  test("output grows with the number of buckets, not the number of paths", () => {
    const levels = Array.from(
      { length: 60 },
      (_, index) =>
        `host h${index} { alg list ${index > 0 ? `item h${index - 1} item h${index - 1}` : ""} }`,
    );
    const map = compileText(`type 1 host ${levels.join("\n")}`);
    expect(formatCrushTree(map, { withShadows: false }).length).toBeLessThan(200);
  });
});

const { crush } = buildOsdMap({ racks: 1, hosts: 2, osds: 1 });

describe("listing CRUSH items", () => {
  test("lists all buckets, without shadow trees", () => {
    const withClasses = setDeviceClass(crush, { device: "osd.0", deviceClass: "ssd" });
    expect(formatItems(listCrushItems(withClasses)).join("")).toMatchInlineSnapshot(`
      "ID  TYPE  NAME      WEIGHT  ITEMS
      -1  host  host0    1.00000      1
      -2  host  host1    1.00000      1
      -3  rack  rack0    2.00000      2
      -4  root  default  2.00000      1
      "
    `);
    expect(listCrushItems(withClasses)).toEqual(listCrushItems(crush));
  });

  test("lists the items of one bucket", () => {
    expect(listCrushItems(crush, "host1")).toEqual([
      { id: 1, name: "osd.1", type: "osd", weight: 1 },
    ]);
    expect(listCrushItems(crush, "rack0").map(({ name }) => name)).toEqual(["host0", "host1"]);
    expect(() => listCrushItems(crush, "hostt1")).toThrow(
      /no such bucket "hostt1" \(did you mean host1\?\)/,
    );
  });
});

describe("listing CRUSH rules", () => {
  test("shows each rule's steps", () => {
    const withRule = addRule(crush, {
      name: "ec",
      type: "erasure",
      root: "default",
      failureDomain: "host",
    });
    expect(formatRules(listCrushRules(withRule, "ec")).join("")).toMatchInlineSnapshot(`
      "rule ec (2): erasure, for pools of size 3 to 20
          set_chooseleaf_tries 5
          set_choose_tries 100
          take default
          chooseleaf indep 0 type host
          emit
      "
    `);
    expect(listCrushRules(withRule).length).toBe(listCrushRules(crush).length + 1);
    expect(() => listCrushRules(withRule, "ecc")).toThrow(
      /no such rule "ecc" \(did you mean ec\?\)/,
    );
  });
});

test("finds the profiles that match a set of tunables", () => {
  expect(matchingProfiles(OPTIMAL_TUNABLES)).toEqual(["jewel", "optimal", "default"]);
  expect(matchingProfiles(LEGACY_TUNABLES)).toEqual(["legacy", "argonaut"]);
  expect(matchingProfiles({ ...OPTIMAL_TUNABLES, chooseTotalTries: 7 })).toEqual([]);
});
