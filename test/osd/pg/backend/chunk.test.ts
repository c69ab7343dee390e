import { expect, test } from "vitest";
import { poolId } from "../../../../cluster/base/ids.ts";
import { STRETCH_BYTES, stretchEnd } from "../../../../osd/pg/backend/chunk.ts";
import type { ListedObject } from "../../../../osd/store/object-store.ts";

const RANGE = { pool: poolId(1), from: Uint8Array.of(0), until: undefined };

/** Objects of that size, at positions of one byte. */
function storeOf(count: number, size: number) {
  const all = Array.from(
    { length: count },
    (_, index) =>
      ({ position: Uint8Array.of(index), size }) as Partial<ListedObject> as ListedObject,
  );
  return { list: async ({ limit }: { readonly limit: number }) => all.slice(0, limit) };
}

test.each([
  ["of few small objects is all that is left", 31, 1, undefined],
  ["ends behind 32 objects", 40, 1, [31, 0]],
  ["ends behind the object that makes it large", 10, STRETCH_BYTES / 2, [1, 0]],
])("a stretch %s", async (_, count, size, end) => {
  const found = await stretchEnd(storeOf(count, size), RANGE, STRETCH_BYTES);
  expect(found && [...found]).toEqual(end);
});
