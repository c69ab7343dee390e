/** An object store whose databases and journal share one simulated disk and crash together. */

import { concatBytes } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { fsck } from "../../../osd/store/fsck.ts";
import { type KvObjectStore, openObjectStore } from "../../../osd/store/kv-object-store.ts";
import type { DiskFaults } from "../../sim/engine/disk.ts";
import { DiskFixture } from "../../sim/engine/disk-fixture.ts";
import { prefixedStore } from "../../sim/engine/prefixed-store.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

const META = Uint8Array.of(1);
const EXTENTS = Uint8Array.of(2);
const JOURNAL = Uint8Array.of(3);
const GUARDS = Uint8Array.of(4);

/** Returns the disk's key for a key of one of the databases. */
export function diskKeyOf(store: "meta" | "extents", key: Uint8Array): Uint8Array {
  return concatBytes(store === "meta" ? META : EXTENTS, key);
}

interface SimStoreOptions {
  readonly journalBytes?: number;
  readonly cacheBytes?: number;
}

export class SimStoreHost extends DiskFixture {
  readonly #options: SimStoreOptions;

  constructor(seed: number, faults: Partial<DiskFaults> = {}, options: SimStoreOptions = {}) {
    super(seed, faults);
    this.#options = options;
  }

  /** Starts to open the store. The caller must run the scheduler. */
  async startOpen(): Promise<KvObjectStore> {
    const disk = await this.disk.open();
    const components = this.#partition(disk);
    const store = await openObjectStore({
      ...components,
      space: async () => ({ totalBytes: 1 << 30, usedBytes: 0 }),
      cacheBytes: this.#options.cacheBytes ?? 32 << 20,
    });
    store.partChecksumPools = new Set([poolId(1)]);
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
    const { journalBytes } = this.#options;
    const extents = prefixedStore(disk, EXTENTS);
    return {
      meta: prefixedStore(disk, META),
      guards: prefixedStore(disk, GUARDS),
      blobs: new KvBlobStore(extents),
      journal: storedJournalFile(prefixedStore(disk, JOURNAL), journalBytes),
    };
  }
}
