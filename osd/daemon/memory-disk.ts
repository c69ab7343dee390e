/**
 * A disk in memory: what an OSD wrote is there when the next one starts on it, and gone with the process. Like a disk it takes
 * nothing from an OSD that is dead: opening it anew shuts the stores of whoever had it before.
 */
import { randomUUID } from "node:crypto";
import { totalmem } from "node:os";
import { MemoryStore } from "../../cluster/kv/memory-store.ts";
import type { JournalFile } from "../store/journal-file.ts";
import { openObjectStore } from "../store/kv-object-store.ts";
import type { DataIdentity } from "./data-directory.ts";
import type { OsdDisk } from "./osd-disk.ts";

/** Nothing fits into it, so all goes to the stores at once: a journal is for disks that take long to sync. */
const NO_JOURNAL: JournalFile = {
  id: 0n,
  size: 0,
  read: async () => new Uint8Array(),
  write: async () => {},
  close: async () => {},
};

export function memoryDisk(name: string): OsdDisk {
  let identity: DataIdentity | undefined;
  let meta = new MemoryStore();
  let extents = new MemoryStore();
  return {
    name,
    async claim(cluster) {
      identity ??= { cluster, uuid: randomUUID(), osd: undefined };
      return identity;
    },
    async open() {
      meta = new MemoryStore(meta);
      extents = new MemoryStore(extents);
      return await openObjectStore({
        meta,
        extents,
        journal: NO_JOURNAL,
        name: `the store of ${name}`,
        // What others use of the memory is no reason to refuse writes.
        space: async () => ({ totalBytes: totalmem(), usedBytes: 0 }),
      });
    },
    async record(known, osd) {
      identity = { ...known, osd };
      return identity;
    },
  };
}
