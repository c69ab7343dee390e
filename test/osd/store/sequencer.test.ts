import { expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { changeOf, keyOf, LANE, writeWhole } from "../../conformance/object-store-suite.ts";
import { createMemoryObjectStore } from "./memory-object-store.ts";

const LARGE = new Uint8Array(1 << 20);

test("a small transaction waits for a large one before it in its lane, and for no other", async () => {
  const store = await createMemoryObjectStore();
  const order: string[] = [];
  const large = await store.open(keyOf("large"));
  const row = { type: "put", key: utf8("row"), value: EMPTY_BYTES } as const;
  await Promise.all([
    writeWhole(store, large, LARGE).then(() => order.push("large")),
    store.commit({ lane: LANE, rows: [row] }).then(() => order.push("behind it")),
    store.commit({ lane: "2", rows: [row] }).then(() => order.push("beside it")),
  ]);
  expect(order).toEqual(["beside it", "large", "behind it"]);
  await store.close();
});

test("rows that are removed by range are gone, wherever they are by then", async () => {
  const store = await createMemoryObjectStore();
  const object = await store.open(keyOf("a"));
  const rows = ["a", "b", "c"].map((key) => ({ key: utf8(key), value: utf8(key) }));
  const commit = (change: ReturnType<typeof changeOf>): Promise<void> =>
    store.commit({ lane: "1", changes: [{ object, change, payload: EMPTY_BYTES }] });
  await commit(changeOf(1, { size: 0, rows: rows.slice(0, 2) }));
  await store.list({ pool: keyOf("a").pool, limit: 1 });
  await commit(changeOf(2, { size: 0, rows: rows.slice(2) }));
  const removedRanges = [{ from: utf8("b") }];
  await commit(changeOf(3, { size: 0, removedRanges }));
  const found = await store.getRange(object, { from: EMPTY_BYTES, limit: 10 });
  expect(found.map(({ key }) => Buffer.from(key).toString())).toEqual(["a"]);
  await store.close();
});
