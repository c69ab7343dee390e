import { describe, expect, test } from "vitest";
import { TUNABLES_PROFILES, type TunablesProfile } from "../../../crush/map/tunables.ts";
import { bucketOf, chooseArgsFor, NONE } from "../../../crush/map/types.ts";
import { mapOf, straw2Bucket } from "../map-fixtures.ts";

const host = straw2Bucket(-2);
const map = mapOf({ buckets: [undefined, host], maxDevices: 3 });

test("bucketOf returns undefined for devices and empty slots", () => {
  expect(bucketOf(map, -2)).toBe(host);
  for (const id of [-1, -3, 0, 1, NONE]) expect(bucketOf(map, id)).toBeUndefined();
});

test("chooseArgsFor falls back to the default set", () => {
  const [own, common] = [new Map(), new Map()];
  const chooseArgs = new Map([
    [7, own],
    [-1, common],
  ]);
  expect(chooseArgsFor({ ...map, chooseArgs }, 7)).toBe(own);
  expect(chooseArgsFor({ ...map, chooseArgs }, 8)).toBe(common);
  expect(chooseArgsFor(map, 7)).toBeUndefined();
});

describe("tunables profiles", () => {
  const row = (t: TunablesProfile) => [
    t.chooseLocalTries,
    t.chooseLocalFallbackTries,
    t.chooseTotalTries,
    t.chooseleafDescendOnce,
    t.chooseleafVaryR,
    t.chooseleafStable,
    t.allowedBucketAlgs,
    t.strawCalcVersion,
  ];

  test.each([
    ["legacy  ", 2, 5, 19, 0, 0, 0, 22, 0],
    ["argonaut", 2, 5, 19, 0, 0, 0, 22, undefined],
    ["bobtail ", 0, 0, 50, 1, 0, 0, 22, undefined],
    ["firefly ", 0, 0, 50, 1, 1, 0, 22, undefined],
    ["hammer  ", 0, 0, 50, 1, 1, 0, 54, undefined],
    ["jewel   ", 0, 0, 50, 1, 1, 1, 54, undefined],
    ["optimal ", 0, 0, 50, 1, 1, 1, 54, 1],
    ["default ", 0, 0, 50, 1, 1, 1, 54, 1],
  ])("%s", (name, ...values) => {
    expect(row(TUNABLES_PROFILES.get(name.trim()) as TunablesProfile)).toEqual(values);
  });
});
