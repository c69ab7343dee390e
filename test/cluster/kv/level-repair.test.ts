import { mkdir, readdir, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { readLogRecords } from "../../../cluster/kv/level-log.ts";
import { readDatabaseFiles } from "../../../cluster/kv/level-manifest.ts";
import { MAX_DAMAGED_TABLES, selectSlice } from "../../../cluster/kv/level-repair.ts";
import {
  END_KEY,
  type LevelStore,
  type LevelStoreOptions,
  openLevelStore,
} from "../../../cluster/kv/level-store.ts";
import { flipBit, hashFiles, largestFile, overwriteBytes } from "../../harness/corrupt-file.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

/** Four of these records fill a block. The long keys have to be shortened to fit the index. */
const KEYS = Array.from({ length: 40 }, (_, index) =>
  utf8(String.fromCharCode(40 + 2 * index).padEnd(300, "k")),
);
const VALUE = new Uint8Array(800).fill(7);

let directory: string;
let table: { path: string; size: number };
let repairCount: number;

beforeEach(async () => {
  directory = temporaryDirectory();
  repairCount = 0;
  const store = await open({ create: true });
  await writeTable(store, KEYS);
  await store.close();
  table = await largestFile(directory, ".ldb");
});

function open(options?: Partial<LevelStoreOptions>): Promise<LevelStore> {
  const beforeRepair = async () => {
    repairCount += 1;
  };
  return openLevelStore({ directory, compression: false, beforeRepair, ...options });
}

async function writeTable(store: LevelStore, keys: readonly Uint8Array[]): Promise<void> {
  await store.batch(
    keys.map((key) => ({ type: "put", key, value: VALUE })),
    { durable: false },
  );
  await store.flush();
}

const compactAll = (store: LevelStore) => store.compact(Uint8Array.of(0), END_KEY, KEYS);

/** Opens the database, and checks that lookups agree with a scan after a compaction. */
async function countIntact(options?: Partial<LevelStoreOptions>): Promise<number> {
  const store = await open(options);
  const values = (await store.getMany(KEYS)).filter((value) => value !== undefined);
  expect(values.every((value) => Buffer.compare(value, VALUE) === 0)).toBe(true);
  await compactAll(store);
  expect(await store.getRange({})).toHaveLength(values.length);
  await writeTable(store, KEYS.slice(0, 1));
  await store.close();
  return values.length;
}

/** Makes the first entry of the table unparsable. */
const breakFirstBlock = () => overwriteBytes(table.path, 0, Buffer.alloc(16, 0xff));

describe("a damaged table", () => {
  test.each<[string, number, () => Promise<void>]>([
    ["a flipped bit in a key", 40, () => flipBit(table.path, 6)],
    ["a flipped bit in the index", 40, () => flipBit(table.path, table.size - 120)],
    [
      "a zeroed index and footer",
      40,
      () => overwriteBytes(table.path, table.size - 200, Buffer.alloc(200)),
    ],
    ["a bad data block", 36, breakFirstBlock],
    ["truncation", 20, () => truncate(table.path, Math.floor(table.size * 0.55))],
    ["deletion", 0, () => rm(table.path)],
  ])("after %s keeps %i of 40 records", async (_, count, damage) => {
    await damage();
    const original = await readFile(table.path, "hex").catch(() => undefined);
    await (await open({ verifyFiles: "all" })).close();
    expect(await countIntact({ verifyFiles: "all" })).toBe(count);
    expect(repairCount).toBe(1);
    expect(await readFile(`${table.path}.damaged`, "hex").catch(() => undefined)).toBe(original);
  });

  test("is left alone if the repair cannot be recorded", async () => {
    await truncate(table.path, 100);
    await expect(open({ beforeRepair: () => Promise.reject(new Error()) })).rejects.toThrow();
    expect(await readFile(table.path)).toHaveLength(100);
  });

  test("is not read by an ordinary start, but is repaired after a failed read", async () => {
    await breakFirstBlock();
    const store = await open();
    await expectRejection(store.getMany(KEYS), "STORE_CORRUPT");
    await vi.waitUntil(() => store.tableFailure, { timeout: 10_000 });
    await store.close();
    expect(await countIntact()).toBe(36);
  });

  test("is found in the background if a start does not check its index", async () => {
    await flipBit(table.path, table.size - 120);
    const options = { verifyFiles: "indexes", maxStartupChecks: 0 } as const;
    const store = await open(options);
    expect(repairCount).toBe(0);
    await vi.waitUntil(() => store.tableFailure, { timeout: 10_000 });
    await store.close();
    expect([await countIntact(options), repairCount]).toEqual([40, 1]);
  });

  test("fails the store if the background check cannot read it", async () => {
    await rm(table.path);
    await mkdir(table.path);
    const options = { verifyFiles: "indexes", maxStartupChecks: 0 } as const;
    const store = await open(options);
    await vi.waitUntil(() => store.tableFailure, { timeout: 10_000 });
    await store.close();
    await expectRejection(open(options), "STORE_FAILED");
  });

  test("is repaired after a failed compaction", async () => {
    await breakFirstBlock();
    const store = await open();
    await compactAll(store);
    await expect(writeTable(store, KEYS)).rejects.toThrow();
    await store.close();
    expect(await countIntact()).toBe(36);
  });

  test("is repaired after compaction has given a bad key a valid checksum", async () => {
    await flipBit(table.path, (await readFile(table.path)).indexOf("k\x01") + 1);
    const store = await open();
    await compactAll(store);
    await expectRejection(store.getRange({}), "STORE_CORRUPT");
    await store.close();
    expect(await countIntact()).toBe(36);
  });

  test("is found through the last reads after repeated crashes", async () => {
    const hints = { crashCount: 2, damagedTables: [] };
    await writeFile(join(directory, "REPAIR-HINTS"), JSON.stringify(hints));
    const store = await open();
    await store.getMany(KEYS);
    await store.close();
    await breakFirstBlock();
    expect(await countIntact()).toBe(36);
  });

  test("displaces the oldest of the kept originals", async () => {
    for (let number = 0; number < MAX_DAMAGED_TABLES; number++) {
      await writeFile(join(directory, `9${number}.ldb.damaged`), "");
    }
    await truncate(table.path, 100);
    await (await open()).close();
    const kept = (await readdir(directory)).filter((name) => name.endsWith(".damaged"));
    expect(kept).toHaveLength(MAX_DAMAGED_TABLES);
  });

  test("is reached by repeated crashes, each of which verifies a bounded slice", () => {
    const file = { level: 1, size: 32 << 20, smallest: "", largest: "" };
    const tables = Array.from({ length: 80 }, (_, number) => ({ name: `${number}`, ...file }));
    const slices = [0, 1, 2, 3, 4, 5].map((crashCount) => selectSlice(tables, crashCount));
    expect(slices.map(({ length }) => length)).toEqual([0, 1, 4, 16, 32, 32]);
    expect(new Set(slices.flat()).size).toBe(tables.length);
  });
});

describe("an incomplete database", () => {
  async function expectRefusal(): Promise<void> {
    const before = await hashFiles(directory, /LOG/);
    await expectRejection(open({ create: true }), "STORE_CORRUPT", directory);
    expect(await hashFiles(directory, /LOG/)).toEqual(before);
  }

  async function removeFiles(pattern: RegExp): Promise<void> {
    for (const name of await readdir(directory))
      if (pattern.test(name)) await rm(join(directory, name));
  }

  test.each([/MANIFEST/, /MANIFEST|CURRENT/, /\.log/])("is refused without %s", async (pattern) => {
    await removeFiles(pattern);
    await expectRefusal();
  });

  test("is refused if its manifest has lost any number of records", async () => {
    await countIntact();
    const store = await open();
    await compactAll(store);
    await store.close();
    const path = join(directory, (await readDatabaseFiles(directory)).manifestName);
    const manifest = await readFile(path);
    for (const record of [...readLogRecords(manifest)].reverse()) {
      await truncate(path, (record?.byteOffset ?? 0) - manifest.byteOffset);
      await expectRefusal();
    }
  });

  test("gets its CURRENT file back", async () => {
    await removeFiles(/CURRENT/);
    expect([await countIntact({ create: true }), repairCount]).toEqual([40, 0]);
  });

  test("is created again after a crash during its creation", async () => {
    await removeFiles(/./);
    await writeFile(join(directory, "MANIFEST-000001"), "");
    await writeFile(join(directory, "CURRENT"), "MANIFEST-000001\n");
    await expectRejection(open(), "STORE_CORRUPT");
    expect(await countIntact({ create: true })).toBe(0);
  });
});
