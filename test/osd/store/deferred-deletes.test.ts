import { expect, test } from "vitest";
import { KEPT_BATCHES } from "../../../cluster/kv/batch-rows.ts";
import { SealedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import { Leftovers, leftoverRow } from "../../../osd/store/deferred-deletes.ts";
import { extentKey, numberedKey, numberOfExtent, omapKey } from "../../../osd/store/meta-keys.ts";
import { ReadGate } from "../../../osd/store/read-gate.ts";
import { storedValue } from "../../../osd/store/row-values.ts";

function put(key: Uint8Array): Write {
  return { type: "put", key, value: Buffer.of(0) };
}

async function countOf(store: KvStore): Promise<number> {
  let count = 0;
  for await (const _ of store.iterate({})) count += 1;
  return count;
}

class Stage {
  readonly metaDisk = new MemoryStore();
  readonly meta = new SealedStore(this.metaDisk, { name: "a store", remedy: "none" }, KEPT_BATCHES);
  readonly extents = new MemoryStore();
  readonly gate = new ReadGate();
  readonly leftovers = this.open();

  open(): Leftovers {
    const { meta, extents, gate } = this;
    const fail = (error: unknown): void => {
      throw error;
    };
    return new Leftovers({ meta, extents, gate, fail });
  }

  /** So many extents and an omap, listed as what a transaction left. */
  async leave(number: number, extentCount: number, rowCount = 0): Promise<void> {
    const extents = Array.from({ length: extentCount }, (_, index) => number * 1000 + index);
    await this.extents.batch(extents.map((extent) => put(extentKey(extent))));
    const rows = Array.from({ length: rowCount }, (_, index) =>
      omapKey(number, Buffer.of(index, index >> 8)),
    );
    const left = { extents, omaps: rowCount > 0 ? [number] : [] };
    const key = numberedKey("l", number);
    await this.meta.batch([...rows.map(put), leftoverRow(key, left)], { durable: true });
    this.leftovers.add(key, left);
  }
}

test("what is left goes, with the rows that list it, and nothing besides", async () => {
  const stage = new Stage();
  const others = [omapKey(1, Buffer.of(1)), omapKey(3, Buffer.of(1))];
  await stage.meta.batch(others.map(put), { durable: true });
  await stage.extents.batch([put(extentKey(7))]);
  await stage.leave(2, 3, 2500);
  await stage.leftovers.sweep();
  expect([await countOf(stage.meta), await countOf(stage.extents)]).toEqual([2, 1]);
});

test("a damaged row goes like all others", async () => {
  const stage = new Stage();
  await stage.leave(1, 0, 3);
  await stage.metaDisk.batch([put(omapKey(1, Buffer.of(1, 0)))]);
  await stage.leftovers.sweep();
  expect(await countOf(stage.meta)).toBe(0);
});

test("a bit that flips on its way here leaves no extent behind", async () => {
  const stage = new Stage();
  const value = storedValue(new Uint8Array(2000), () => 5).stored;
  const row = { type: "put", key: omapKey(2, Buffer.of(1)), value } as const;
  await stage.meta.batch([row], { durable: true });
  await stage.extents.batch([put(extentKey(5))]);
  await stage.leave(2, 0, 1);
  const { iterate } = stage.metaDisk;
  stage.metaDisk.iterate = async function* (options) {
    for await (const [key, value] of iterate.call(this, options)) {
      yield [key, value.map((byte, index) => (index === 0 ? byte ^ 1 : byte))];
    }
  };
  await stage.leftovers.sweep();
  expect(await countOf(stage.extents)).toBe(0);
});

test("it goes by itself once enough has gathered", async () => {
  const stage = new Stage();
  for (let number = 1; number <= 10; number++) await stage.leave(number, 100);
  await stage.leftovers.sweep();
  expect(await countOf(stage.extents)).toBe(0);
  let most = 0;
  for (let number = 11; number <= 60; number++) {
    await stage.leave(number, 100);
    most = Math.max(most, await countOf(stage.extents));
  }
  expect(most).toBeLessThan(1500);
});

test("it stays while somebody reads who began before", async () => {
  const stage = new Stage();
  const read = stage.gate.begin();
  await stage.leave(1, 1);
  const swept = stage.leftovers.sweep();
  for (let turn = 0; turn < 20; turn++) await Promise.resolve();
  expect(await countOf(stage.extents)).toBe(1);
  stage.gate.end(read);
  await swept;
  expect(await countOf(stage.extents)).toBe(0);
});

test("the next process removes what this one has not come to remove", async () => {
  const stage = new Stage();
  await stage.leave(1, 2, 3);
  await stage.leftovers.close();
  await stage.leftovers.sweep();
  expect(await countOf(stage.extents)).toBe(2);
  const next = stage.open();
  await next.load();
  await next.sweep();
  expect([await countOf(stage.meta), await countOf(stage.extents)]).toEqual([0, 0]);
  expect(numberOfExtent(extentKey(1))).toBe(1);
});
