/**
 * Compares map edits with Ceph's crushtool on random maps. Some maps are excluded:
 *
 * - with choose_args, because crushtool adds weight sets to buckets that had none;
 * - with buckets other than straw2, because crushtool may crash when removing from them;
 * - with unused classes, which Kelp removes on every edit and crushtool only on some.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { createPrng, randomPick } from "../../../cluster/base/prng.ts";
import { decodeBinary, encodeBinary } from "../../../crush/format/binary.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import { addDevice, moveItem, removeItem, reweightItem } from "../../../crush/map/builder.ts";
import { bucketOf, type CrushMap, OPCODE } from "../../../crush/map/types.ts";
import { interopTool } from "../../harness/interop.ts";
import { randomMapText, tryCompile } from "../random-text.ts";

const MAPS = 12;
const FIRST_SEED = 1;
const WEIGHT_ONE = 0x10000;
const NEW_ID = 60;

let folder = "";
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "kelp-builder-"));
});
afterAll(() => {
  rmSync(folder, { recursive: true });
});

interface Case {
  readonly map: CrushMap;
  readonly device: string;
  readonly parent: string;
  readonly parentType: string;
}

/** Returns the first random maps on which all edits can be compared. */
function cases(): [seed: number, Case][] {
  const found: [number, Case][] = [];
  for (let seed = FIRST_SEED; found.length < MAPS; seed += 1) {
    const prng = createPrng(seed);
    const map = tryCompile(randomMapText(prng));
    if (map === undefined || map.rules.length === 0 || map.chooseArgs.size > 0) continue;
    const buckets = map.buckets.filter((bucket) => bucket !== undefined);
    if (buckets.some(({ alg }) => alg !== "straw2")) continue;
    const takeSteps = map.rules
      .flatMap((rule) => rule?.steps ?? [])
      .filter(({ op }) => op === OPCODE.take);
    const originalBuckets = buckets.filter(({ id }) => !map.itemNames.get(id)?.includes("~"));
    const devices = originalBuckets.flatMap(({ items }) => items.filter((item) => item >= 0));
    const classes = devices.map((device) => map.itemClasses.get(device));
    if ([...map.classNames.keys()].some((classId) => !classes.includes(classId))) continue;
    const removableDevices = devices.filter((id) => !takeSteps.some(({ arg1 }) => arg1 === id));
    if (removableDevices.length === 0) continue;
    const id = randomPick(prng, removableDevices);
    const others = originalBuckets.filter(({ items }) => !items.includes(id));
    if (others.length === 0) continue;
    const parent = randomPick(prng, others);
    const nameOf = (item: number): string =>
      assertDefined(map.itemNames.get(item), "the item's name");
    const parentType = assertDefined(
      map.typeNames.get(bucketOf(map, parent.id)?.type ?? 0),
      "the parent's type",
    );
    found.push([seed, { map, device: nameOf(id), parent: nameOf(parent.id), parentType }]);
  }
  return found;
}

/** Applies an edit with crushtool and returns the result as text. */
function editWithCrushtool(map: CrushMap, args: readonly string[]): string {
  const [before, after] = [join(folder, "before"), join(folder, "after")];
  writeFileSync(before, encodeBinary(map));
  rmSync(after, { force: true });
  const { stderr } = spawnSync("crushtool", ["-i", before, ...args, "-o", after], {
    encoding: "utf8",
  });
  expect([args, stderr, existsSync(after)]).toEqual([args, expect.anything(), true]);
  return printText(decodeBinary(readFileSync(after)));
}

interopTool({ command: "crushtool", debianPackage: "ceph-base" })("compared with crushtool", () => {
  test.each(cases())("edits of the map from seed %i match", (_, testCase) => {
    const { map, device, parent, parentType } = testCase;
    const location = ["--loc", parentType, parent];
    expect(printText(reweightItem(map, { item: device, weight: 2.5 * WEIGHT_ONE }))).toBe(
      editWithCrushtool(map, ["--reweight-item", device, "2.5"]),
    );
    expect(printText(removeItem(map, device))).toBe(
      editWithCrushtool(map, ["--remove-item", device]),
    );
    expect(printText(moveItem(map, { item: device, parent }))).toBe(
      editWithCrushtool(map, ["--move", device, ...location]),
    );
    const added = { id: NEW_ID, name: "osd.new", weight: 1.5 * WEIGHT_ONE, parent };
    expect(printText(addDevice(map, added))).toBe(
      editWithCrushtool(map, ["--add-item", String(NEW_ID), "1.5", "osd.new", ...location]),
    );
  });
});
