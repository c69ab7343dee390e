/** Stores in memory that know their size. */

import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KvStore } from "../../../cluster/kv/store.ts";
import { type Machine, randomUuid } from "../../../cluster/runtime/machine.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { memoryDisk, NO_JOURNAL, type OsdDisk } from "../../../osd/daemon/osd-disk.ts";
import { openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { check } from "./violation.ts";

/** A full OSD stays so until it is one point below the limit. */
const FULL_RATIO = 0.94;
/**
 * Room beyond the reported capacity. On a full OSD, the expiry of a snapshot can rewrite all objects of
 * the volume at once (invariant O19). The reserve of a real disk absorbs that, but 5 % of these do not.
 */
const RESERVE_BYTES = 5 << 20;

export class MeasuredStore {
  bytes = 0;
  readonly sizes = new Map<string, number>();
  readonly #onGrowth: () => void;
  #store = new MemoryStore();

  /** If `onGrowth` throws, the write fails. */
  constructor(onGrowth = (): void => {}) {
    this.#onGrowth = onGrowth;
  }

  /** Closes the previous handle, like a restart of its daemon. */
  open(): KvStore {
    const store = new MemoryStore(this.#store);
    const batch = store.batch.bind(store);
    store.batch = async (writes) => {
      await batch(writes);
      const bytesBefore = this.bytes;
      for (const write of writes) {
        const key = Buffer.from(write.key).toString("latin1");
        const size = write.type === "put" ? key.length + write.value.length : 0;
        this.bytes += size - (this.sizes.get(key) ?? 0);
        if (size > 0) this.sizes.set(key, size);
        else this.sizes.delete(key);
      }
      if (this.bytes > bytesBefore) this.#onGrowth();
    };
    this.#store = store;
    return store;
  }
}

export class SmallDisk {
  readonly host: string;
  readonly disk: OsdDisk;
  readonly totalBytes: number;
  readonly stores = {
    meta: new MeasuredStore(() => this.#requireRoom()),
    guards: new MeasuredStore(() => this.#requireRoom()),
    extents: new MeasuredStore(() => this.#requireRoom()),
  };
  /** The space that other programs use. */
  foreignBytes = 0;
  /** When the OSD last found the disk full. */
  fullAtMs = 0;

  constructor(host: string, totalBytes: number, machine: Machine) {
    this.host = host;
    this.totalBytes = totalBytes;
    const { meta, guards, extents } = this.stores;
    const open = async () => {
      const store = await openObjectStore({
        meta: meta.open(),
        guards: guards.open(),
        blobs: new KvBlobStore(extents.open()),
        journal: NO_JOURNAL,
        name: `a store of ${host}`,
        space: async () => {
          if (this.usedRatio >= FULL_RATIO) this.fullAtMs = machine.clock.wallMs();
          return { totalBytes, usedBytes: Math.floor(this.usedRatio * totalBytes) };
        },
      });
      // A store without a compactor would free extents only once hundreds have been deleted.
      return Object.assign(store, { reclaim: () => store.sweep() });
    };
    const uuid = randomUuid(machine);
    this.disk = { ...memoryDisk(`${host}:/mnt/disk`, { uuid, totalBytes }), open };
  }

  get usedRatio(): number {
    return Math.min(1, (this.ownBytes + this.foreignBytes) / this.totalBytes);
  }

  get ownBytes(): number {
    return Object.values(this.stores).reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** An OSD must stop writing in time, because a failed write ends it (invariant R5). */
  #requireRoom(): void {
    const usedBytes = this.ownBytes + this.foreignBytes;
    check(usedBytes <= this.totalBytes + RESERVE_BYTES, `a disk of ${this.host} overflows`);
  }
}
