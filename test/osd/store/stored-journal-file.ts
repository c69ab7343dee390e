/**
 * A journal file stored in a KvStore, keyed by offset. Each block is written as two independent
 * KvStore records: its first sector and the remainder. A crash of a simulated disk keeps any subset
 * of the writes in flight, so a journal entry can be lost, or torn between blocks or within one.
 */

import type { KvStore, Write } from "../../../cluster/kv/store.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-block.ts";
import type { JournalFile } from "../../../osd/store/journal-file.ts";

const ID = 0x6b65_6c70_6a6f_7572n;
/** Small, so that tests wrap around it. */
export const JOURNAL_BYTES = 64 * BLOCK_BYTES;
const SECTOR_BYTES = 512;
const DURABLE = { durable: true };

export function storedJournalFile(store: KvStore, size = JOURNAL_BYTES): JournalFile {
  return {
    id: ID,
    size,
    async read() {
      const bytes = new Uint8Array(size);
      for await (const [key, block] of store.iterate({})) {
        bytes.set(block, Buffer.from(key).readUInt32BE());
      }
      return bytes;
    },
    async write(at, bytes) {
      const writes: Write[] = [];
      for (let from = 0; from < bytes.byteLength;) {
        const length = from % BLOCK_BYTES === 0 ? SECTOR_BYTES : BLOCK_BYTES - SECTOR_BYTES;
        const key = Buffer.alloc(4);
        key.writeUInt32BE(at + from);
        writes.push({ type: "put", key, value: bytes.slice(from, from + length) });
        from += length;
      }
      await Promise.all(writes.map((write) => store.batch([write], DURABLE)));
    },
    close: () => store.close(),
  };
}
