import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { Command, CommandOf } from "../../../cluster/message/command.ts";
import { MAX_OSD_ID } from "../../../controller/commands/osd-lifecycle.ts";
import { encodeBinary } from "../../../crush/format/binary.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { TUNABLES_PROFILES } from "../../../crush/map/tunables.ts";
import { type CrushMap, OPCODE } from "../../../crush/map/types.ts";
import { crushText } from "../../cluster/map/placement-fixture.ts";
import { MAP, osds, runCommand, runNoOp, runRejected, TREE } from "./fixture.ts";

type Create = CommandOf<"crushCreateRule">;
const create = (given: Partial<Create> = {}): Create => ({
  type: "crushCreateRule",
  name: "racks",
  ruleType: "replicated",
  root: "default",
  failureDomain: "rack",
  ...given,
});

test("creating a rule is idempotent", () => {
  const { map, description } = runCommand(MAP, create());
  expect(description).toBe('created rule "racks"');
  expect(map.crush.rules[2]).toMatchObject({ ruleset: 2, type: 1 });
  expect(map.crush.rules[2]?.steps.map(({ op }) => op)).toEqual([
    OPCODE.take,
    OPCODE.chooseleafFirstn,
    OPCODE.emit,
  ]);
  expect(runNoOp(map, create())).toBe('rule "racks" already exists');
  for (const other of [
    { failureDomain: "host" },
    { ruleType: "erasure" as const },
    { root: "rack0" },
  ]) {
    expect(runRejected(map, create(other))).toEqual({
      code: "EXISTS",
      message: expect.stringContaining('rule "racks"'),
    });
  }
});

test("creates a rule for a device class only if the class exists", () => {
  expect(runRejected(MAP, create({ deviceClass: "ssd" })).message).toBe(
    'device class "ssd" does not exist; there are no classes',
  );
  const ssd = runCommand(MAP, {
    type: "crushSetDeviceClass",
    osds: osds(0, 4),
    deviceClass: "ssd",
  }).map;
  const { map } = runCommand(ssd, create({ deviceClass: "ssd" }));
  expect(map.crush.itemNames.get(map.crush.rules[2]?.steps[0]?.arg1 ?? 0)).toBe("default~ssd");
  expect(runNoOp(map, create({ deviceClass: "ssd" }))).toBe('rule "racks" already exists');
  expect(runRejected(map, create()).code).toBe("EXISTS");
});

test("rejects a rule with an unknown root or failure domain", () => {
  expect(runRejected(MAP, create({ root: "x" })).code).toBe("NOT_FOUND");
  expect(runRejected(MAP, create({ root: "osd.1" })).code).toBe("INVALID");
  expect(runRejected(MAP, create({ failureDomain: "row" })).message).toBe(
    'CRUSH type "row" does not exist; types: osd, host, rack, root',
  );
  expect(runRejected(MAP, create({ name: "a b" })).code).toBe("INVALID");
});

test("removes a rule unless a pool uses it", () => {
  const { map } = runCommand(MAP, create());
  const { map: removed, description } = runCommand(map, { type: "crushRemoveRule", name: "racks" });
  expect(description).toBe('removed rule "racks"');
  expect([...removed.crush.ruleNames.values()]).toEqual(["replicated", "erasure"]);
  expect(runRejected(MAP, { type: "crushRemoveRule", name: "replicated" })).toEqual({
    code: "IN_USE",
    message: expect.stringMatching(/"replicated".*rbd, data/),
  });
  expect(runRejected(MAP, { type: "crushRemoveRule", name: "x" }).message).toBe(
    'CRUSH rule "x" does not exist; rules: replicated, erasure',
  );
  const moved = runCommand(map, {
    type: "poolSet",
    name: "rbd",
    rule: "racks",
    confirm: false,
  }).map;
  expect(runRejected(moved, { type: "crushRemoveRule", name: "racks" }).message).toContain(
    "pool rbd;",
  );
});

const setClass = (deviceClass: string, ...ids: number[]): Command => ({
  type: "crushSetDeviceClass",
  osds: osds(...ids),
  deviceClass,
});
const removeClass = (...ids: number[]): Command => ({
  type: "crushRemoveDeviceClass",
  osds: osds(...ids),
});
const classes = ({ crush }: OsdMap) =>
  Array.from({ length: 8 }, (_, id) => crush.classNames.get(crush.itemClasses.get(id) ?? -1));

test("sets the class of several OSDs and builds the shadow tree", () => {
  const { map, description } = runCommand(MAP, setClass("ssd", 0, 4));
  expect(description).toMatch(/osd\.0, osd\.4 .*"ssd"/);
  expect(classes(map).flatMap((name, id) => (name === "ssd" ? [id] : []))).toEqual([0, 4]);
  expect([...map.crush.itemNames.values()]).toContain("default~ssd");
  expect(runNoOp(map, setClass("ssd", 0, 4))).toBe('osd.0, osd.4 are already in class "ssd"');
});

test("an existing class must be removed before another is set", () => {
  const { map } = runCommand(MAP, setClass("ssd", 0));
  expect(runRejected(map, setClass("hdd", 1, 0))).toEqual({
    code: "IN_USE",
    message: expect.stringMatching(/"ssd".*kelp osd set 0 --class hdd/),
  });
  const { map: free, description } = runCommand(map, removeClass(0, 1));
  expect(description).toContain("osd.0, osd.1");
  expect(free.crush.classNames.size).toBe(0);
  expect(runNoOp(free, removeClass(0))).toContain("osd.0");
});

test("rejects unknown devices and invalid class names", () => {
  expect(runRejected(MAP, setClass("ssd", 0, 9))).toEqual({
    code: "NOT_FOUND",
    message: expect.stringMatching(/^osd\.9 /),
  });
  expect(runRejected(MAP, removeClass(8, 9))).toEqual({
    code: "NOT_FOUND",
    message: expect.stringMatching(/^osd\.8, osd\.9 /),
  });
  expect(runRejected(MAP, setClass("ssd")).message).toBe("no OSD specified");
  expect(runRejected(MAP, setClass("a b", 0)).code).toBe("INVALID");
});

const setMap = (map: Uint8Array): Command => ({ type: "crushSetMap", map });
const WIDER = crushText({ ...TREE, hosts: 3 });

describe("crush set-map", () => {
  test("replaces the map from text or binary", () => {
    const { map, description } = runCommand(MAP, setMap(utf8(WIDER)));
    expect(description).toBe("replaced the CRUSH map");
    expect(printText(map.crush)).not.toBe(printText(MAP.crush));
    const binary = encodeBinary(map.crush);
    expect(runNoOp(map, setMap(binary))).toBe("the CRUSH map is unchanged");
    expect(runCommand(MAP, setMap(binary)).map.crush).toEqual(map.crush);
    expect(runNoOp(MAP, setMap(utf8(printText(MAP.crush))))).toContain("unchanged");
  });

  test("reports the position of a parse error", () => {
    expect(runRejected(MAP, setMap(utf8("tunable nothing 1\n")))).toMatchObject({
      code: "NOT_FOUND",
    });
    expect(runRejected(MAP, setMap(utf8("tunable nothing 1\n"))).message).toContain(
      "line 1, column 9",
    );
    expect(runRejected(MAP, setMap(Uint8Array.of(0, 0, 1, 0, 9))).message).toContain("at byte");
    expect(runRejected(MAP, setMap(Uint8Array.of(0xff, 0xfe)))).toEqual({
      code: "INVALID",
      message: expect.stringContaining("UTF-8"),
    });
  });

  test("rejects an empty file even if there are no pools", () => {
    const bare = { ...MAP, pools: new Map(), poolSettings: new Map() };
    expect(runRejected(bare, setMap(new Uint8Array(0)))).toEqual({
      code: "INVALID",
      message: expect.stringContaining("empty"),
    });
  });

  test("requires a rule for every pool", () => {
    const text = WIDER.replaceAll("max_size 20", "max_size 2");
    expect(runRejected(MAP, setMap(utf8(text)))).toEqual({
      code: "INVALID",
      message: expect.stringMatching(/ruleset 0 .*"rbd".*size 3/),
    });
    expect(runRejected(MAP, setMap(utf8("\n")))).toEqual({
      code: "INVALID",
      message: expect.stringContaining("ruleset 0"),
    });
  });

  test("rejects oversized device IDs and choose_args for unknown pools", () => {
    const withArgs = (key: number): CrushMap => ({
      ...MAP.crush,
      chooseArgs: new Map([[key, new Map()]]),
    });
    for (const key of [3, -2, 2 ** 40]) {
      expect(runRejected(MAP, setMap(encodeBinary(withArgs(key))))).toEqual({
        code: "NOT_FOUND",
        message: expect.stringMatching(new RegExp(`choose_args .*pool ${key}$`)),
      });
    }
    for (const key of [-1, 1]) runCommand(MAP, setMap(encodeBinary(withArgs(key))));
    const far = `device ${MAX_OSD_ID + 1} far\n${WIDER}`;
    expect(runRejected(MAP, setMap(utf8(far)))).toEqual({
      code: "INVALID",
      message: expect.stringContaining(`device ${MAX_OSD_ID + 1}`),
    });
  });
});

test("a tunables profile changes only the tunables it defines", () => {
  const { map } = runCommand(MAP, { type: "crushTunables", profile: "bobtail" });
  expect(map.crush.tunables).toEqual({
    ...MAP.crush.tunables,
    ...TUNABLES_PROFILES.get("bobtail"),
  });
  expect(runNoOp(map, { type: "crushTunables", profile: "bobtail" })).toMatch(/already.*bobtail/);
  expect(runRejected(MAP, { type: "crushTunables", profile: "x" }).message).toContain(
    'unknown tunables profile "x"; profiles: legacy, argonaut, bobtail,',
  );
});
