import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { compileText } from "../../../crush/format/text.ts";
import {
  buildShadowTrees,
  dropShadowTrees,
  findRoots,
  resolveShadowId,
  shadowIdsOf,
  shadowName,
} from "../../../crush/map/classes.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import { MapDraft } from "../../../crush/map/map-draft.ts";
import { bucketOf, type CrushBucket, type CrushMap } from "../../../crush/map/types.ts";
import { failureOf, mapTexts, SAMPLE } from "../map-texts.ts";

const RULE = "rule r { id 0 type replicated min_size 1 max_size 10 step emit }";

function shadowOf(map: CrushMap, item: number, className: string): CrushBucket {
  const bucket = bucketOf(map, resolveShadowId(map, { item, className }));
  if (bucket === undefined) throw new Error("no shadow");
  return bucket;
}

describe("a shadow tree", () => {
  const map = compileText(SAMPLE);

  test("contains only the devices of its class, with recomputed weights", () => {
    const root = shadowOf(map, -1, "ssd");
    expect(root.items).toEqual([shadowOf(map, -2, "ssd").id, shadowOf(map, -3, "ssd").id]);
    expect(itemWeightsOf(root)).toEqual([0x20000, 0x18000]);
    expect(shadowOf(map, -2, "ssd")).toMatchObject({ items: [1], weight: 0x20000, type: 1 });
  });

  test("is built bottom up, class by class, with the next free IDs", () => {
    const ids = (className: string): number[] =>
      [-2, -3, -1].map((item) => resolveShadowId(map, { item, className }));
    expect([...ids("hdd"), ...ids("ssd")]).toEqual([-4, -5, -6, -7, -8, -9]);
  });

  test("uses the IDs given in the text, and reserves them", () => {
    const text = SAMPLE.replace("id -1\n", "id -1\n\tid -4 class ssd\n");
    const withIds = compileText(text);
    expect(resolveShadowId(withIds, { item: -1, className: "ssd" })).toBe(-4);
    expect(resolveShadowId(withIds, { item: -2, className: "hdd" })).toBe(-5);
  });

  test("has its name and class", () => {
    const { id } = shadowOf(map, -2, "hdd");
    expect(map.itemNames.get(id)).toBe(shadowName("a", "hdd"));
    expect(map.itemClasses.get(id)).toBe(0);
  });

  test("has an empty bucket where no device is in its class", () => {
    const one = compileText(`device 0 osd.0 class x device 1 osd.1 class y type 1 host
      host a { id -1 alg list item osd.0 } host b { id -2 alg list item osd.1 } ${RULE}`);
    expect(shadowOf(one, -1, "y")).toMatchObject({ items: [], weight: 0 });
  });

  test("shares the shadow of a bucket with two parents", () => {
    const shared = compileText(`device 0 osd.0 class x type 1 host type 2 root
      host a { alg list item osd.0 } root r { id -5 alg list item a }
      root s { id -6 alg list item a } ${RULE}`);
    expect(shadowOf(shared, -5, "x").items).toEqual(shadowOf(shared, -6, "x").items);
  });

  test("is not built past a weighted uniform bucket, which also stops all later shadow trees", () => {
    const partial =
      compileText(`device 0 osd.0 class x device 1 osd.1 class y type 1 host type 2 root
      host a { id -1 alg straw2 item osd.0 }
      host b { id -2 alg uniform item osd.0 item osd.1 }
      root r { id -3 alg straw2 item a item b } ${RULE}`);
    expect(partial.classBuckets).toEqual(new Map([[-1, new Map([[0, -4]])]]));
  });

  test("has the total weight of its devices", async () => {
    const leavesOf = (map: CrushMap, bucket: CrushBucket): number =>
      bucket.items.reduce((sum, item, index) => {
        const child = bucketOf(map, item);
        return sum + (child ? leavesOf(map, child) : (itemWeightsOf(bucket)[index] ?? 0));
      }, 0);
    await fc.assert(
      fc.property(mapTexts, (text) => {
        const map = compileText(`${text}${RULE.replace("rule r { id 0", "rule last { id 9")}`);
        for (const id of shadowIdsOf(map)) {
          const shadow = bucketOf(map, id);
          if (shadow !== undefined) expect(shadow.weight).toBe(leavesOf(map, shadow));
        }
      }),
      { numRuns: 100 },
    );
  });
});

describe("shadow trees", () => {
  test("are identical after being dropped and rebuilt", async () => {
    await fc.assert(
      fc.property(mapTexts, (text) => {
        const map = compileText(text);
        const draft = new MapDraft(map);
        const ids = dropShadowTrees(draft);
        expect(shadowIdsOf(draft).size).toBe(0);
        if (map.rules.length > 0) buildShadowTrees(draft, ids);
        expect(draft.finish()).toEqual(map);
      }),
      { numRuns: 100 },
    );
  });

  test("leave nothing behind when dropped", () => {
    const draft = new MapDraft(compileText(SAMPLE));
    dropShadowTrees(draft);
    expect(findRoots(draft).map(({ id }) => id)).toEqual([-1]);
    expect([...draft.itemNames.values()].filter((name) => name.includes("~"))).toEqual([]);
    expect([...draft.itemClasses.keys()]).toEqual([0, 1, 2, 3]);
  });

  test("are listed by findRoots", () => {
    expect(findRoots(compileText(SAMPLE)).map(({ id }) => id)).toEqual([-9, -6, -1]);
  });

  test.each([
    [{ item: -1, className: "nvme" }, "UNKNOWN", /class "nvme"/],
    [{ item: 0, className: "ssd" }, "MISPLACED", /"osd\.0".*device/],
    [{ item: -9, className: "ssd" }, "MISPLACED", /"default~ssd".*class "ssd"/],
  ])("resolveShadowId rejects %j", (request, code, message) => {
    expect(failureOf(() => resolveShadowId(compileText(SAMPLE), request))).toMatchObject({
      code,
      message: expect.stringMatching(message),
    });
  });
});
