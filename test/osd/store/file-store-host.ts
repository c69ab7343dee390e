/** The on-disk store on a simulated disk, for tests that need no full simulation. */
import { poolId } from "../../../cluster/base/ids.ts";
import { fsck } from "../../../osd/store/fsck.ts";
import type { KvObjectStore } from "../../../osd/store/kv-object-store.ts";
import {
  closeLevelStores,
  type LevelStores,
  openLevelObjectStore,
  openLevelStores,
} from "../../../osd/store/level-object-store.ts";
import type { StorePlatform } from "../../../osd/store/store-platform.ts";
import { DiskFixture } from "../../sim/engine/disk-fixture.ts";
import { Incarnation } from "../../sim/engine/incarnation.ts";
import { STORE_PATH, simPlatform } from "./sim-platform.ts";

interface HostOptions extends Partial<StorePlatform> {
  readonly cacheBytes?: number;
}

/** Each start kills the previous process. The caller runs the scheduler, except in `runFsck`. */
export class FileStoreHost extends DiskFixture {
  readonly repairs: string[] = [];
  readonly #options: HostOptions;
  #isNew = true;

  constructor(seed: number, options: HostOptions = {}) {
    super(seed);
    this.#options = options;
  }

  async startOpen(): Promise<KvObjectStore> {
    const store = await openLevelObjectStore(await this.#startProcess());
    store.partChecksumPools = new Set([poolId(1)]);
    this.#isNew = false;
    return store;
  }

  async startComponents({ verifyAll = false } = {}): Promise<LevelStores> {
    const stores = await openLevelStores(STORE_PATH, {
      verifyAll,
      ...(await this.#startProcess()),
    });
    this.#isNew = false;
    return stores;
  }

  /** Damaged tables and manifests are reported in `repairs`. */
  runFsck(): Promise<string[]> {
    const collect = async (): Promise<string[]> => {
      const stores = await this.startComponents({ verifyAll: true });
      const found: string[] = [];
      for await (const { text } of fsck(stores)) found.push(text);
      await closeLevelStores(stores);
      return found;
    };
    return this.waitFor(collect());
  }

  async #startProcess() {
    const { disk, scheduler } = this;
    disk.crashProcess();
    const clock = new Incarnation({
      scheduler,
      skew: { startMs: 0, driftPpm: 0, wallOffsetMs: 0 },
      onError(error) {
        throw error;
      },
    });
    const env = { clock, vfs: disk.files.mount(), store: await disk.open() };
    return {
      directory: STORE_PATH,
      platform: simPlatform(env, this.#options),
      memory: { cacheBytes: this.#options.cacheBytes ?? 0, metaBufferBytes: 0 },
      create: this.#isNew,
      onRepair: (problem: string) => void this.repairs.push(problem),
    };
  }
}
