/** An object store whose databases and journal share one simulated disk and crash together. */

import { concatBytes } from "../../../cluster/base/bytes.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { fsck } from "../../../osd/store/fsck.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-file.ts";
import { type KvObjectStore, openObjectStore } from "../../../osd/store/kv-object-store.ts";
import type { DiskFaults } from "../../sim/engine/disk.ts";
import { DiskFixture } from "../../sim/engine/disk-fixture.ts";
import { prefixedStore } from "../../sim/engine/prefixed-store.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

const META = Uint8Array.of(1);
const EXTENTS = Uint8Array.of(2);
const JOURNAL = Uint8Array.of(3);

/** Returns the disk's key for a key of one of the databases. */
export function diskKeyOf(store: "meta" | "extents", key: Uint8Array): Uint8Array {
  return concatBytes(store === "meta" ? META : EXTENTS, key);
}

const SIZES = { journalBytes: 64 * BLOCK_BYTES, cacheBytes: 32 << 20 };

export class SimStoreHost extends DiskFixture {
  readonly #sizes: typeof SIZES;

  constructor(seed: number, faults: Partial<DiskFaults> = {}, sizes = SIZES) {
    super(seed, faults);
    this.#sizes = sizes;
  }

  /** Starts to open the store. The caller must run the scheduler. */
  async startOpen(): Promise<KvObjectStore> {
    const disk = await this.disk.open();
    const store = await openObjectStore({
      ...this.#partition(disk),
      space: async () => ({ totalBytes: 1 << 30, usedBytes: 0 }),
      cacheBytes: this.#sizes.cacheBytes,
    });
    const close = store.close.bind(store);
    // The disk must be closed before it can be opened again.
    store.close = () => close().then(() => disk.close());
    return store;
  }

  open(): Promise<KvObjectStore> {
    return this.waitFor(this.startOpen());
  }

  /** Runs fsck. The store must not be open. */
  runFsck(): Promise<string[]> {
    const collect = async (): Promise<string[]> => {
      const disk = await this.disk.open();
      const found: string[] = [];

      for await (const { text } of fsck(this.#partition(disk))) found.push(text);
      await disk.close();
      return found;
    };
    return this.waitFor(collect());
  }

  #partition(disk: KvStore) {
    return {
      meta: prefixedStore(disk, META),
      blobs: new KvBlobStore(prefixedStore(disk, EXTENTS)),
      journal: storedJournalFile(prefixedStore(disk, JOURNAL), this.#sizes.journalBytes),
    };
  }
}
