import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { measureManifest } from "../../../cluster/kv/level-manifest.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { flipBit } from "../../harness/corrupt-file.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const key = utf8("counter");
const parse = (value: Uint8Array | undefined) => Number(Buffer.from(value ?? []).toString());

/** Opens a store whose manifest has outgrown its limit. */
async function openGrownStore() {
  const directory = temporaryDirectory();
  const store = await openLevelStore({ directory, create: true, manifestGrowthBytes: 0 });
  onTestFinished(() => store.close());
  const counter = { value: 0 };
  const write = async (count: number) => {
    for (const end = counter.value + count; counter.value < end; counter.value++)
      await store.batch([{ type: "put", key, value: utf8(`${counter.value + 1}`) }], {
        durable: false,
      });
  };
  await write(1);
  for (let flush = 0; flush < 20; flush++) await store.flush();
  const current = async () => (await readFile(join(directory, "CURRENT"), "utf8")).trim();
  return { directory, store, counter, write, current };
}

test("replaces a grown manifest, while every read sees the state at its call", async () => {
  const { directory, store, counter, write, current } = await openGrownStore();
  const [name, bytes] = [await current(), await measureManifest(directory)];
  const scan = async () => {
    for await (const [, value] of store.iterate({})) return value;
    return undefined;
  };
  const readers = [
    () => store.get(key),
    async () => (await store.getMany([key]))[0],
    async () => (await store.getRange({}))[0]?.[1],
    // Scans only during the reopen, because an open iterator would postpone it.
    () => store.getNow?.(key) ?? scan(),
  ].map(async (read) => {
    for (let expected = 1; expected < 600; expected = counter.value) {
      expect([0, 1]).toContain(parse(await read()) - expected);
      await new Promise(setImmediate);
    }
  });
  await Promise.all([write(600), ...readers]);
  await write(300);
  expect(await current()).not.toBe(name);
  expect(await measureManifest(directory)).toBeLessThan(bytes);
  expect(parse(await store.get(key))).toBe(901);
});

test("an open iterator postpones the reopen, but no write", async () => {
  const { store, write, current } = await openGrownStore();
  const name = await current();
  for await (const _ of store.iterate({})) await write(300);
  expect(await current()).toBe(name);
  await write(1);
  expect(await current()).not.toBe(name);
});

test("does not reopen with a damaged manifest", async () => {
  const { directory, store, write, current } = await openGrownStore();
  await flipBit(join(directory, await current()), 45);
  await expectRejection(write(300), "STORE_CORRUPT");
  await expectRejection(store.get(key), "STORE_CORRUPT");
});
