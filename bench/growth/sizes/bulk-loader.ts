/** Rebuilds an OSD's `meta/` and its guards: first new tables, and then the original records. */
import { rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Level } from "level";
import { openGuardedStore } from "../../../cluster/kv/guarded-store.ts";
import { type LevelStore, openLevelStore } from "../../../cluster/kv/level-store.ts";
import { CHECKSUM_SIZE } from "../../../cluster/kv/record-checksum.ts";
import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import type { Progress } from "../../support/bench.ts";
import { TableWriter } from "./table-writer.ts";

const MAX_RECORD_BYTES = 2_048;
const BATCH_RECORDS = 2_000;
const DURABLE = { durable: true };

export class BulkLoader {
  /** The caller assembles each key here, which saves allocating it. */
  readonly key = Buffer.alloc(MAX_RECORD_BYTES);
  readonly #view = new DataView(this.key.buffer);
  readonly #prefixes = Array.from(this.key, (_, length) => this.key.subarray(0, length));
  readonly #directory: string;
  readonly #meta: TableWriter;
  readonly #guards: TableWriter;
  readonly #progress: Progress;
  #count = 0;

  constructor(directory: string, progress: Progress) {
    this.#directory = directory;
    this.#meta = new TableWriter(join(directory, "meta.new"));
    this.#guards = new TableWriter(join(directory, "witness.new"));
    this.#progress = progress;
  }

  /** Keys must ascend within a range. */
  put(keyLength: number, value: Uint8Array): void {
    this.key.set(value, keyLength);
    const checksum = this.#addChecksummed(this.#meta, keyLength, value.length);
    this.#view.setBigUint64(keyLength, checksum, true);
    this.#addChecksummed(this.#guards, keyLength, CHECKSUM_SIZE);
    if (++this.#count % 100_000 === 0) this.#progress(`${this.#count} records written`);
  }

  /** Ranges may come in any order, but must not overlap. */
  endRange(): void {
    this.#meta.endTable();
    this.#guards.endTable();
  }

  /** Also applies `writes`, which may have any keys. */
  async finish(writes: readonly Write[]): Promise<void> {
    await replaceDatabase(join(this.#directory, "meta"), this.#meta);
    await replaceDatabase(join(this.#directory, "witness"), this.#guards);
    await withMetadata(this.#directory, async (store) => {
      for (let at = 0; at < writes.length; at += BATCH_RECORDS)
        await store.batch(writes.slice(at, at + BATCH_RECORDS), DURABLE);
    });
    // Otherwise the OSD would first scan all records for garbage.
    const scan = { recordCount: this.#count, writeCount: 0 };
    await writeFile(join(this.#directory, "meta", "SCAN-STATE"), JSON.stringify(scan));
  }

  #addChecksummed(writer: TableWriter, keyLength: number, valueLength: number): bigint {
    const end = keyLength + valueLength;
    const checksum = xxh64(this.#prefixes[end] as Buffer);
    this.#view.setBigUint64(end, checksum, true);
    writer.add(this.#prefixes[end + CHECKSUM_SIZE] as Buffer, keyLength);
    return checksum;
  }
}

export async function withMetadata<T>(directory: string, body: (store: KvStore) => Promise<T>) {
  const meta = await openDatabase(join(directory, "meta"));
  const guards = await openDatabase(join(directory, "witness"));
  const store = await openGuardedStore(meta, guards, { name: directory, remedy: "build it again" });
  return await body(store).finally(() => store.close());
}

function openDatabase(directory: string): Promise<LevelStore> {
  return openLevelStore({
    directory,
    compression: false,
    writeBufferBytes: 64 << 20,
    tableBytes: 32 << 20,
  });
}

async function replaceDatabase(directory: string, writer: TableWriter): Promise<void> {
  const old = await openDatabase(directory);
  const records = await old.getRange({}).finally(() => old.close());
  writer.writeManifest();
  await rm(directory, { recursive: true });
  await rename(`${directory}.new`, directory);
  // Unlike `openLevelStore`, this accepts a database that has no log yet.
  const level = new Level<Uint8Array, Uint8Array>(directory, {
    keyEncoding: "view",
    valueEncoding: "view",
  });
  await level.batch(records.map(([key, value]) => ({ type: "put", key, value })));
  await level.close();
}
