import { expect, test } from "vitest";
import { scrubbedObject } from "../../../../osd/pg/scrub/scrub-map.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { v } from "../entries.ts";
import { damagedStore, keyOf, putObject, type ToyObject } from "../stored-objects.ts";

const TOY: ToyObject = {
  data: Buffer.from("abc"),
  attributes: { x: "1", y: "2" },
  rows: { k: "1", l: "2" },
};
const LISTED = { key: keyOf("o"), version: v("1'1") };

test.each<readonly [string, ToyObject, boolean, boolean]>([
  ["the same", TOY, true, true],
  ["attributes in another order", { ...TOY, attributes: { y: "2", x: "1" } }, true, true],
  ["another attribute", { ...TOY, attributes: { x: "1", y: "3" } }, false, false],
  ["another row", { ...TOY, rows: { k: "1", l: "3" } }, false, false],
  ["a row less", { ...TOY, rows: { k: "1" } }, false, false],
  ["other data", { ...TOY, data: Buffer.from("abd") }, true, false],
  ["another version", { ...TOY, version: v("1'2") }, false, false],
])(
  "%s: that is seen or not, by a shallow and by a deep look",
  async (_, other, isSame, isSameDeep) => {
    const [left, right] = [await createMemoryObjectStore(), await createMemoryObjectStore()];
    await putObject(left, "o", TOY);
    await putObject(right, "o", other);
    for (const [isDeep, isEqual] of [
      [false, isSame],
      [true, isSameDeep],
    ] as const) {
      const [first, second] = await Promise.all(
        [left, right].map((store) => scrubbedObject(store, LISTED, isDeep)),
      );
      const hasSameContent =
        `${first?.digest} ${first?.data} ${first?.version.number}` ===
        `${second?.digest} ${second?.data} ${second?.version.number}`;
      expect(hasSameContent).toBe(isEqual);
    }
  },
);

test("what cannot be read is damaged", async () => {
  expect(await scrubbedObject(damagedStore(), LISTED, true)).toMatchObject({
    isDamaged: true,
  });
});
