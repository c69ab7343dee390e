import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { compileText } from "../../../crush/format/text.ts";
import { printText } from "../../../crush/format/text-printer.ts";
import {
  addDevice,
  linkItem,
  moveItem,
  removeItem,
  reweightItem,
  setDeviceClass,
  swapBuckets,
  unlinkItem,
} from "../../../crush/map/builder.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import { bucketOf, type CrushMap } from "../../../crush/map/types.ts";
import { findProblem } from "../../../crush/map/validate.ts";
import { ONE } from "../map-fixtures.ts";

describe("random edits", () => {
  const DEVICES = 6;
  const HOSTS = ["h0", "h1", "h2"];
  const item = fc.constantFrom(
    ...Array.from({ length: DEVICES }, (_, id) => `osd.${id}`),
    ...HOSTS,
    "r0",
    "r1",
    "default",
  );
  const bucket = fc.constantFrom(...HOSTS, "r0", "r1", "default");
  const device = fc.integer({ min: 0, max: DEVICES - 1 });
  const weight = fc.integer({ min: 0, max: 3 * ONE });
  const deviceClass = fc.constantFrom("hdd", "ssd");

  /** Generates calls of one edit function with random arguments. */
  function calls<T>(edit: (map: CrushMap, args: T) => CrushMap, args: fc.Arbitrary<T>) {
    return args.map((values) => (map: CrushMap) => edit(map, values));
  }
  const newDevice = fc
    .record({ id: device, weight, parent: bucket, deviceClass })
    .map((fields) => ({ ...fields, name: `osd.${fields.id}` }));
  const step = fc.oneof(
    calls(addDevice, newDevice),
    calls(moveItem, fc.record({ item, parent: bucket })),
    calls(linkItem, fc.record({ item, parent: bucket })),
    calls(unlinkItem, fc.record({ item, parent: bucket })),
    calls(reweightItem, fc.record({ item, weight })),
    calls(removeItem, item),
    calls(swapBuckets, fc.record({ first: bucket, second: bucket })),
    calls(setDeviceClass, fc.record({ device: item, deviceClass })),
  );

  const start = compileText(`type 0 osd type 1 host type 2 rack type 3 root
    host h0 { alg straw2 } host h1 { alg list } host h2 { alg tree }
    rack r0 { alg straw item h0 item h1 } rack r1 { alg straw2 item h2 }
    root default { alg straw2 item r0 item r1 }
    rule r { id 0 type replicated min_size 1 max_size 10 step take default step emit }`);

  /**
   * Lists buckets whose weight differs from the sum of their items or from their parent's entry.
   */
  function wrongWeights(map: CrushMap): string[] {
    return map.buckets.flatMap((bucket) => {
      if (bucket === undefined) return [];
      const weights = itemWeightsOf(bucket);
      const sum = weights.reduce((total, next) => total + next, 0);
      const name = map.itemNames.get(bucket.id) ?? "";
      const links = bucket.items.flatMap((id, index) => {
        const child = bucketOf(map, id);
        return child === undefined || child.weight === weights[index] ? [] : [`${name} > ${id}`];
      });
      return sum === bucket.weight ? links : [name, ...links];
    });
  }

  test("keep the map valid and its weights consistent, without mutating the input", async () => {
    let successCount = 0;
    await fc.assert(
      fc.property(fc.array(step, { minLength: 10, maxLength: 30 }), (steps) => {
        let map = start;
        for (const edit of steps) {
          const copy = structuredClone(map);
          let next = map;
          try {
            next = edit(map);
            successCount += 1;
          } catch (error) {
            if (!(error instanceof CrushError)) throw error;
          }
          expect(map).toEqual(copy);
          map = next;
        }
        expect(wrongWeights(map)).toEqual([]);
        expect(findProblem(map)).toBeUndefined();
        // Classes are numbered by first appearance, which edits can change.
        const text = printText(compileText(printText(map)));
        expect(printText(compileText(text))).toBe(text);
      }),
      { numRuns: 100 },
    );
    expect(successCount).toBeGreaterThan(200);
  });
});
