/** An object store on a simulated disk: both of its stores share the disk, and crash together. */
import { concatBytes } from "../../../cluster/base/bytes.ts";
import { createPrng } from "../../../cluster/base/prng.ts";
import { fsck } from "../../../osd/store/fsck.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-file.ts";
import { type KvObjectStore, openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { SimDisk } from "../../sim/disk.ts";
import { type DiskFaults, NO_DISK_FAULTS } from "../../sim/disk-faults.ts";
import { keyRangeStore } from "../../sim/key-range-store.ts";
import { Scheduler } from "../../sim/scheduler.ts";
import { storedJournalFile } from "./stored-journal-file.ts";

const META = Uint8Array.of(1);
const EXTENTS = Uint8Array.of(2);
const JOURNAL = Uint8Array.of(3);

/** Under which the disk has a key of one of the stores. */
export function diskKeyOf(store: "meta" | "extents", key: Uint8Array): Uint8Array {
  return concatBytes(store === "meta" ? META : EXTENTS, key);
}

const SIZES = { journalBytes: 64 * BLOCK_BYTES, cacheBytes: 32 << 20 };

export class StoreMachine {
  readonly scheduler = new Scheduler();
  readonly disk: SimDisk;
  readonly #sizes: typeof SIZES;

  constructor(seed: number, faults: Partial<DiskFaults> = {}, sizes = SIZES) {
    this.#sizes = sizes;
    this.disk = new SimDisk({
      scheduler: this.scheduler,
      prng: createPrng(seed),
      trace: { record: () => {} },
      faults: { ...NO_DISK_FAULTS, ...faults },
      name: "osd.0",
    });
  }

  /** What a promise comes to, with virtual time running until it does. */
  async settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const settled = (): void => {
      isSettled = true;
    };
    promise.then(settled, settled);
    await this.scheduler.run(() => isSettled, Number.POSITIVE_INFINITY);
    if (!isSettled) throw new Error("nothing is planned that could settle this");
    return promise;
  }

  /** Needs somebody who lets time run. */
  async begin(): Promise<KvObjectStore> {
    const disk = await this.disk.open();
    const store = await openObjectStore({
      meta: keyRangeStore(disk, META),
      extents: keyRangeStore(disk, EXTENTS),
      journal: storedJournalFile(keyRangeStore(disk, JOURNAL), this.#sizes.journalBytes),
      space: async () => ({ totalBytes: 1 << 30, usedBytes: 0 }),
      cacheBytes: this.#sizes.cacheBytes,
    });
    const close = store.close.bind(store);
    // Only then can another be opened.
    store.close = () => close().then(() => disk.close());
    return store;
  }

  open(): Promise<KvObjectStore> {
    return this.settle(this.begin());
  }

  /** What fsck says of the disk, which nobody may have open. */
  findings(): Promise<string[]> {
    const collect = async (): Promise<string[]> => {
      const disk = await this.disk.open();
      const found: string[] = [];
      const stores = {
        meta: keyRangeStore(disk, META),
        extents: keyRangeStore(disk, EXTENTS),
        journal: storedJournalFile(keyRangeStore(disk, JOURNAL), this.#sizes.journalBytes),
      };
      for await (const { text } of fsck(stores)) found.push(text);
      await disk.close();
      return found;
    };
    return this.settle(collect());
  }
}
