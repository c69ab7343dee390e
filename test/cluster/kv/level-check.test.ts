import { mkdtemp, readdir, readFile, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { openChecksummedStore } from "../../../cluster/kv/checksummed-store.ts";
import { checkFiles, verifyLog } from "../../../cluster/kv/level-check.ts";
import { readLogRecords } from "../../../cluster/kv/level-log.ts";
import { parseManifest, readDatabaseFiles } from "../../../cluster/kv/level-manifest.ts";
import { openLevelStore } from "../../../cluster/kv/level-store.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { LevelFiles, logFragment } from "./level-files.ts";

let files: LevelFiles;

async function corruptTable(): Promise<string> {
  const name = assertDefined((await files.tables())[0], "a table");
  const table = await files.read(name);
  const at = table.byteLength - 60; // In the index block, which LevelDB does not verify.
  table[at] = (table[at] ?? 0) ^ 1;
  await writeFile(files.path(name), table);
  return name;
}

describe.each(["all", "indexes"] as const)("checkFiles with depth %s", (depth) => {
  beforeEach(async () => {
    files = await LevelFiles.create(200);
  });
  afterEach(() => files.remove());
  const check = async () =>
    checkFiles(files.directory, await readDatabaseFiles(files.directory), depth);

  test("accepts an intact store", async () => {
    await expect(check()).resolves.toBeUndefined();
  });

  test("names a corrupt table", async () => {
    const name = await corruptTable();
    const result = check();
    await expectRejection(result, "STORE_CORRUPT", `table ${name} is corrupt`);
  });

  test("runs before LevelDB opens the store", async () => {
    await corruptTable();
    const { directory } = files;
    await expectRejection(
      openLevelStore({ create: true, directory, verifyFiles: depth }),
      "STORE_CORRUPT",
    );
  });

  test("ignores a partial table that is not in the manifest", async () => {
    await writeFile(files.path("000999.ldb"), "half");
    await expect(check()).resolves.toBeUndefined();
  });

  test("rejects a missing table", async () => {
    await rm(files.path(assertDefined((await files.tables())[0], "a table")));
    await expectRejection(check(), "STORE_CORRUPT");
  });

  test("rejects a truncated table", async () => {
    const name = assertDefined((await files.tables())[0], "a table");
    await truncate(files.path(name), 20);
    await expectRejection(check(), "STORE_CORRUPT");
  });
});

const DURABLE_COUNT = 12;

describe("verifyLog", () => {
  let directory: string;
  let log: Uint8Array;
  /** Offset of each record's data. */
  let recordOffsets: number[];

  /** Writes durable batches with one non-durable batch among them. */
  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), "kelp-checksummed-log-"));
    const store = await openChecksummedStore(await openLevelStore({ create: true, directory }), {
      name: "the store",
      remedy: "restore it",
    });
    for (let number = 0; number < DURABLE_COUNT; number++) {
      const value = utf8("value".repeat(20));
      await store.batch([{ type: "put", key: utf8(`${number}`), value }], { durable: true });
      if (number === 5) {
        await store.batch([{ type: "put", key: utf8("not synced"), value }], { durable: false });
      }
    }
    await store.close();
    const name = assertDefined(
      (await readdir(directory)).find((file) => file.endsWith(".log")),
      "a log",
    );
    log = new Uint8Array(await readFile(join(directory, name)));
    const records = [...readLogRecords(log)].map((record) =>
      assertDefined(record, "an intact record"),
    );
    recordOffsets = records.map((record) => Buffer.from(log).indexOf(record));
  });
  afterAll(() => rm(directory, { recursive: true }));

  function verifyWithFlips(...corrupted: readonly number[]): string | undefined {
    const copy = Uint8Array.from(log);
    for (const at of corrupted) copy[at] = (copy[at] ?? 0) ^ 0x20;
    return verifyLog(copy);
  }

  test("accepts an intact log", () => {
    expect(verifyLog(log)).toBeUndefined();
    // The initial batch, the durable batches and the non-durable one.
    expect(recordOffsets).toHaveLength(1 + DURABLE_COUNT + 1);
  });

  test("accepts a log truncated at any offset", () => {
    for (let size = 0; size < log.byteLength; size++) {
      expect(verifyLog(log.subarray(0, size)), `${size}`).toBeUndefined();
    }
  });

  test("detects corruption in any batch but the last", () => {
    const last = assertDefined(recordOffsets.at(-1), "the last record");
    for (let at = 0; at < last - 7; at += 5)
      expect(verifyWithFlips(at), `${at}`).toMatch(/before batch/);
  });

  test("accepts a bad last batch, which a crash may have torn", () => {
    const last = assertDefined(recordOffsets.at(-1), "the last record");
    for (let at = last; at < log.byteLength; at += 5)
      expect(verifyWithFlips(at), `${at}`).toBeUndefined();
  });

  test("accepts a bad unsynced batch before an interrupted sync", () => {
    // The log ends with batch 5, the non-durable batch, and batch 6, whose sync was interrupted.
    const end = assertDefined(recordOffsets[9], "the record after batch 6") - 7;
    const copy = log.slice(0, end);
    const notSynced = assertDefined(recordOffsets[7], "the record that was not synced") + 20;
    copy[notSynced] = (copy[notSynced] ?? 0) ^ 0x20;
    expect(verifyLog(copy)).toBeUndefined();
  });
});

let manifestFiles: LevelFiles;
let manifest: Uint8Array;
beforeAll(async () => {
  manifestFiles = await LevelFiles.create(100);
  manifest = await manifestFiles.manifest();
});
afterAll(() => manifestFiles.remove());

test("parseManifest lists the tables that LevelDB keeps", async () => {
  const tables = await manifestFiles.tables();
  expect(tables.length).toBeGreaterThan(1);
  expect([...((await parseManifest([manifest]))?.tables.keys() ?? [])].sort()).toEqual(
    tables.sort(),
  );
});

test("parseManifest ignores a torn last record", async () => {
  const truncated = manifest.subarray(0, manifest.byteLength - 3);
  expect(await parseManifest([truncated])).toBeDefined();
});

test("parseManifest returns undefined for a manifest that is corrupt before its end", async () => {
  const flipped = Uint8Array.from(manifest);
  flipped[10] = (flipped[10] ?? 0) ^ 0x40;
  expect(await parseManifest([flipped])).toBeUndefined();
});

test("parseManifest reassembles a record that spans two chunks", async () => {
  // The comparator's name fills the first 32 KiB block and continues in the second.
  const record = Buffer.concat([
    Buffer.of(1, 0x90, 0x80, 0x02),
    Buffer.alloc(32_784, "x"),
    Buffer.of(7, 0, 5, 1, 0, 0),
  ]);
  const first = (32 << 10) - 7;
  const chunks = [
    logFragment("first", record.subarray(0, first)),
    logFragment("last", record.subarray(first)),
  ];
  expect((await parseManifest(chunks))?.tables.has("000005.ldb")).toBe(true);
});
