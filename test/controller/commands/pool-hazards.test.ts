import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { diffMaps } from "../../../cluster/map/incremental.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { selectUndoEntries } from "../../../cluster/map/undo.ts";
import type { Command } from "../../../cluster/message/command.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { MAP, makeContext, osds, runCommand, runRejected } from "./fixture.ts";

function forceAll(map: OsdMap, ...commands: Command[]): OsdMap {
  return commands.reduce(
    (current, command) => runCommand(current, command, { force: true }).map,
    map,
  );
}

const reweight = (item: string, weight: number): Command => ({
  type: "crushReweight",
  item,
  weight,
});
const moveToSpare = (item: string): Command => ({ type: "crushMove", item, parent: "spare" });
const setRule = (rule: string): Command => ({ type: "poolSet", name: "rbd", rule, confirm: false });
const RULE = { type: "crushCreateRule", ruleType: "replicated", failureDomain: "host" } as const;

/** Pool "rbd" (min_size 2) is placed on the two hosts of rack0. The root "spare" is empty. */
const BASE = forceAll(
  MAP,
  { type: "crushAddBucket", name: "spare", bucketType: "root" },
  { ...RULE, name: "empty", root: "spare" },
  { ...RULE, name: "one-rack", root: "rack0" },
  setRule("one-rack"),
);
const EMPTIED = utf8(printText(BASE.crush).replace("take rack0", "take spare"));

test.each<[string, Command, string]>([
  ["set-map", { type: "crushSetMap", map: EMPTIED }, "0 OSDs"],
  ["a rule change", setRule("empty"), "0 OSDs"],
  ["a move", moveToSpare("host0"), "1 OSD"],
  ["an unlink", { type: "crushUnlink", item: "host0", parent: "rack0" }, "1 OSD"],
  ["a reweight", reweight("host0", 0), "1 OSD"],
])("refuses %s that leaves a pool below min_size, unless forced", (_, command, count) => {
  expect(runRejected(BASE, command)).toEqual({
    code: "UNSAFE",
    message: expect.stringMatching(new RegExp(`"rbd".* ${count} .*min_size.* 2\\b`)),
  });
  expect(forceAll(BASE, command)).not.toBe(BASE);
});

test("refuses to undo the repair of a pool", () => {
  const broken = forceAll(BASE, setRule("empty"));
  const { map, changes } = assertDefined(
    diffMaps(broken, runCommand(broken, setRule("one-rack")).map),
    "edit",
  );
  const context = { findUndoEntries: () => selectUndoEntries(changes) };
  expect(runRejected(map, { type: "undo", epoch: map.epoch }, context).code).toBe("UNSAFE");
});

test("allows edits to a pool that is short of OSDs unless they make it worse", () => {
  const short = forceAll(BASE, moveToSpare("host0"));
  expect(runCommand(short, reweight("host1", 2)).map).not.toBe(short);
  expect(runRejected(short, moveToSpare("host1")).code).toBe("UNSAFE");
});

test("allows a confirmed purge of dead OSDs", () => {
  const down = forceAll(BASE, { type: "osdDown", osds: osds(0, 1) });
  let { map } = assertDefined(diffMaps(BASE, down), "edit");
  for (const osd of osds(0, 1)) map = runCommand(map, { type: "osdPurge", osd, confirm: true }).map;
  expect(map.osds.size).toBe(BASE.osds.size - 2);
});

test.each<Command>([
  { type: "poolRename", from: "rbd", to: "x" },
  { type: "poolDelete", name: "rbd", nameAgain: "rbd", confirm: true },
])("refuses $type of a gateway pool unless forced", (command) => {
  const map = forceAll(MAP, { type: "poolSet", name: "rbd", application: "s3", confirm: true });
  const settings = { ...makeContext().settings, poolDeleteAllowed: true };
  expect(runRejected(map, command, { settings }).message).toMatch(/holds S3 data.*--force/);
  expect(runCommand(map, command, { settings, force: true }).map).not.toBe(map);
});

describe.each([
  ["volumes", "block", /holds volumes.*--force/],
  ["filesystems", "fs", /holds file systems.*--force/],
])("the pool %s", (name, application, message) => {
  test.each<Command>([
    { type: "poolRename", from: name, to: "other" },
    { type: "poolSet", name, application: "", confirm: true },
    { type: "poolDelete", name, nameAgain: name, confirm: true },
  ])("refuses $type unless forced", (command) => {
    const tagged = forceAll(MAP, {
      type: "poolSet",
      name: "rbd",
      application,
      confirm: true,
    });
    // A pool that holds only data can be renamed.
    const { map } = runCommand(tagged, { type: "poolRename", from: "rbd", to: name });
    const settings = { ...makeContext().settings, poolDeleteAllowed: true };
    expect(runRejected(map, command, { settings }).message).toMatch(message);
    expect(runCommand(map, command, { settings, force: true }).map).not.toBe(map);
  });
});
