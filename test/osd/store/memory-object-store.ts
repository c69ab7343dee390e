/** An in-memory object store for tests. */

import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import {
  type KvObjectStore,
  type ObjectStoreOptions,
  openObjectStore,
} from "../../../osd/store/kv-object-store.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

export function createMemoryObjectStore(
  overrides: Partial<ObjectStoreOptions> = {},
): Promise<KvObjectStore> {
  return openObjectStore({
    meta: new MemoryStore(),
    guards: new MemoryStore(),
    blobs: new KvBlobStore(new MemoryStore()),
    journal: storedJournalFile(new MemoryStore()),
    name: "the in-memory store",
    space: async () => ({ totalBytes: 1 << 30, usedBytes: 0 }),
    ...overrides,
  });
}
