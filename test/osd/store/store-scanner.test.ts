/** Verification in disk order, on a store with real files (invariant O22). */
import { readdir, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import type { KeyValue, KvStore } from "../../../cluster/kv/store.ts";
import { nodeVfs, type Vfs } from "../../../cluster/kv/vfs.ts";
import { BULK_TABLE } from "../../../osd/blob/bulk-table.ts";
import { PARTITION_NAME } from "../../../osd/blob/partition-files.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { nodePlatform, type StorePlatform } from "../../../osd/store/store-platform.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { changeOf, keyOf, POOL, putObject } from "../pg/stored-objects.ts";
import { createMemoryObjectStore } from "./memory-object-store.ts";

const NAMES = Array.from({ length: 20 }, (_, index) => `<object ${index}>`);
const FIRST = "<object 0>";
const [DATA_BYTES, VALUE_BYTES] = [200_000, 3_000];

/** One sealed partition. Omap values pass through the journal, so they are out of numeric order. */
async function createStore() {
  const directory = temporaryDirectory();
  const offsets: number[] = [];
  const readv: Vfs["readv"] = (descriptor, buffers, offset) => {
    offsets.push(Number(offset));
    return nodeVfs.readv(descriptor, buffers, offset);
  };
  const indexes: KvStore[] = [];
  const platform: StorePlatform = {
    ...nodePlatform,
    vfs: { ...nodeVfs, readv },
    journalBytes: 1 << 20,
    async openDatabase(options) {
      const database = await nodePlatform.openDatabase(options);
      if (options.directory.endsWith("index")) indexes.push(database);
      return database;
    },
  };
  const options = { directory, platform };
  const created = await openLevelObjectStore({ ...options, create: true });
  for (const name of NAMES) {
    await putObject(created, name, { data: Buffer.alloc(DATA_BYTES, name) });
    await putObject(created, `omap ${name}`, { omapEntries: { key: "v".repeat(VALUE_BYTES) } });
  }
  await created.close();
  const store = await openLevelObjectStore(options);
  onTestFinished(() => store.close());
  const names = await readdir(join(directory, "partitions"));
  const partition = names.find((name) => PARTITION_NAME.test(name)) as string;
  const table = join(directory, "partitions", partition, BULK_TABLE);
  return { store, offsets, table, index: indexes.at(-1) as KvStore };
}

/** `interfere` runs once, when the pass has listed its extents and read the first ones. */
async function verify({ scanner }: ObjectStore, interfere = async () => {}) {
  const result = { bytes: 0, damaged: [] as number[] };
  const end = await scanner.findSettledEnd();
  const query = { first: 0, end, pools: [POOL], mayReadAhead: () => result.bytes > 0 };
  for await (const { bytes = 0, damaged } of scanner.verify(query)) {
    if (bytes > 0 && result.bytes === 0) await interfere();
    result.bytes += bytes;
    if (damaged !== undefined) result.damaged.push(damaged.hash);
  }
  return result;
}

async function flipBit(table: string): Promise<void> {
  const bytes = await readFile(table);
  bytes.write("=", bytes.indexOf(FIRST));
  await writeFile(table, bytes);
}

/** Deletes the data of every other object, and lets the cleaner move the rest. */
async function deleteAndClean(store: ObjectStore, table: string): Promise<void> {
  for (const name of NAMES.filter((_, index) => index % 2 === 1)) await putObject(store, name, {});
  const options = { isUrgent: () => true, isIdle: () => true, throttle: async () => {} };
  await store.reclaim({ ...options, log: SILENT_LOG });
  await expect(readFile(table)).rejects.toMatchObject({ code: "ENOENT" });
}

test("reads all extents in a few ascending reads", async () => {
  const { store, offsets } = await createStore();
  const bytes = NAMES.length * (DATA_BYTES + VALUE_BYTES);
  expect(await verify(store)).toEqual({ bytes, damaged: [] });
  expect(offsets).toEqual(offsets.toSorted((left, right) => left - right));
  expect(offsets).toHaveLength(2);
});

test.each([
  ["a flipped bit", flipBit, 1],
  ["a truncated table", (table: string) => truncate(table, 1.5 * DATA_BYTES), 39],
  ["a missing partition", (table: string) => rm(dirname(table), { recursive: true }), 40],
])("finds %s", async (_, damage, count) => {
  const { store, table } = await createStore();
  await damage(table);
  expect((await verify(store)).damaged).toHaveLength(count);
});

test.each(["delete", "put"] as const)("restores an index page after a stray %s", async (type) => {
  const { store, index } = await createStore();
  const pages = await index.getRange({ gte: Buffer.from("b"), lt: Buffer.from("c") });
  const [key, value] = pages[0] as KeyValue;
  await index.batch([{ type, key, value: value.subarray(1) }], { durable: false });
  expect((await verify(store)).damaged).toEqual([]);
  expect(await index.get(key)).toEqual(value);
});

test("finds damage that the cleaner has copied into a valid table", async () => {
  const { store, table } = await createStore();
  await flipBit(table);
  await deleteAndClean(store, table);
  expect((await verify(store)).damaged).toEqual([keyOf(FIRST).hash]);
});

test("takes neither deleted nor moved extents for damage", async () => {
  const { store, table } = await createStore();
  expect((await verify(store, () => deleteAndClean(store, table))).damaged).toEqual([]);
});

test("covers heads and omap entries beyond their first pages", async () => {
  const store = await createMemoryObjectStore();
  const names = Array.from({ length: 600 }, (_, index) => `${index}`);
  await Promise.all(names.map((name) => putObject(store, name, { data: Buffer.alloc(2_000) })));
  const omapEntries = Object.fromEntries(names.map((name) => [name, "v".repeat(2_000)]));
  await putObject(store, "omap", { omapEntries });
  expect(await verify(store)).toEqual({ bytes: 1_200 * 2_000, damaged: [] });
});

test("the extents of an unfinished push are not settled", async () => {
  const store = await createMemoryObjectStore();
  const before = await store.scanner.findSettledEnd();
  const object = store.openTemporary(keyOf("a"));
  const payload = Buffer.alloc(2_000);
  const change = changeOf({ data: payload });
  await store.commit({ sequencer: "push", changes: [{ object, change, payload }] });
  expect(await store.scanner.findSettledEnd()).toBe(before);
  const to = await store.open(keyOf("a"));
  await store.commit({ sequencer: "push", moves: [{ from: object, to }] });
  object.close();
  expect(await store.scanner.findSettledEnd()).toBe(before + 1);
});
