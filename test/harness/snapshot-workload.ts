/** Changes volumes and files that have snapshots, for the campaigns that inject faults. */
import assert from "node:assert/strict";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { randomInt, randomPick } from "../../cluster/base/prng.ts";
import { waitFor } from "./cluster/wait.ts";
import {
  BLOCK_SIZE,
  IMAGE_KINDS,
  IMAGE_POOLS,
  Image,
  type ImageCluster,
  listDataObjects,
  MIB,
} from "./image.ts";

/** The name of the volume and of the file system. */
export const FORKED = "forked";
/** The name of the erasure-coded file system, and the pools between which it converts. */
export const CODED = "coded";
export const CODED_POOLS = ["coded-a", "coded-b"];
const RETAINED_SNAPSHOTS = 2;
const SECTOR_SIZE = 512;
/** Part of a block, a journaled write, and one that goes directly to the blob store. */
const WRITE_SIZES = [SECTOR_SIZE, BLOCK_SIZE, 3 * BLOCK_SIZE, 36 * BLOCK_SIZE];
/** Writes overlap within this range of each object, so that removing any snapshot frees blocks. */
const HOT_SECTORS = 64;
/** A conversion that a fault has interrupted resumes within two minutes. */
const CONVERSION_WAIT = { timeoutMs: 240_000, intervalMs: 1_000 };

export class SnapshotWorkload {
  readonly #images: readonly Image[];

  protected constructor(images: readonly Image[]) {
    this.#images = images;
  }

  /** `fsFlags` are added to `kelp fs create`. */
  static async create(
    cluster: ImageCluster,
    mib: number,
    seed: number,
    fsFlags: readonly string[] = [],
  ) {
    const images = IMAGE_KINDS.map((kind, index) => {
      // The default pool of file systems may be erasure-coded.
      const flags = kind === "fs" ? [`--pool=${IMAGE_POOLS.fs}`, ...fsFlags] : [];
      return new Image(cluster, kind, FORKED, mib, seed + index).create({ flags });
    });
    const workload = new SnapshotWorkload(await Promise.all(images));
    await workload.takeFirstSnapshots();
    await workload.assertForked();
    return workload;
  }

  /** Changes a part of every object. */
  write(): Promise<unknown> {
    return this.#forEach((image) =>
      image.write(
        image.split(MIB).map(({ offset }) => ({
          offset: offset + SECTOR_SIZE * randomInt(image.prng, HOT_SECTORS),
          length: randomPick(image.prng, WRITE_SIZES),
        })),
      ),
    );
  }

  /** Takes a snapshot and removes an older one, which packs the objects. The next write forks them. */
  replaceSnapshot(): Promise<unknown> {
    return this.#forEach(async (image) => {
      const removed = randomPick(image.prng, image.snapshots);
      await image.takeSnapshot();
      await image.removeSnapshot(removed);
    });
  }

  /** Checks the current data and every retained snapshot. */
  verify(): Promise<unknown> {
    return this.#forEach((image) => image.verify());
  }

  /** Only an object with several forks can exceed the object size. */
  assertForked(): Promise<unknown> {
    return this.#forEach(async ({ cluster, kind }) => {
      const objects = await listDataObjects(cluster, kind);
      assert(
        objects.some(({ size }) => size > MIB),
        `no object of the ${kind} has forks`,
      );
    });
  }

  protected async takeFirstSnapshots(): Promise<void> {
    for (let count = 0; count < RETAINED_SNAPSHOTS; count++) {
      await this.#forEach((image) => image.takeSnapshot());
      await this.write();
    }
  }

  #forEach(task: (image: Image) => Promise<void>): Promise<unknown> {
    return waitForAll(this.#images.map(task));
  }
}

/** A file in a 2+2 pool, whose small writes go to patches. The cluster needs four OSDs. */
export class ErasureWorkload extends SnapshotWorkload {
  readonly #image: Image;
  #conversionCount = 0;

  private constructor(image: Image) {
    super([image]);
    this.#image = image;
  }

  static override async create(
    cluster: ImageCluster,
    mib: number,
    seed: number,
    fsFlags: readonly string[] = [],
  ) {
    for (const pool of CODED_POOLS)
      await cluster.kelp("pool", "create", pool, "2", "--erasure=2+2", "--yes");
    const flags = [`--pool=${CODED_POOLS[0]}`, ...fsFlags];
    const image = await new Image(cluster, "fs", CODED, mib, seed).create({ flags });
    const workload = new ErasureWorkload(image);
    await workload.takeFirstSnapshots();
    await workload.assertConverted();
    return workload;
  }

  /** Also starts a conversion to the other pool, which continues in the background. */
  override async replaceSnapshot(): Promise<void> {
    await super.replaceSnapshot();
    const pool = CODED_POOLS[++this.#conversionCount % CODED_POOLS.length];
    await this.#image.cluster.kelp("fs", "set", CODED, `--pool=${pool}`);
  }

  /** Waits until the chosen pool has every object of the file. */
  async assertConverted(): Promise<void> {
    const { cluster, size } = this.#image;
    const pool = `${CODED_POOLS[this.#conversionCount % CODED_POOLS.length]}`;
    const hasAll = async () =>
      JSON.parse(await cluster.kelp("object", "ls", pool, "--json")).length >= size / MIB;
    await waitFor(`pool ${pool} has the file`, hasAll, CONVERSION_WAIT);
  }

  /** Each object must fail to read, instead of returning zeros. */
  async expectUnreadable(): Promise<void> {
    await this.#image.disconnect();
    for (const range of this.#image.split(MIB))
      await assert.rejects(this.#image.read([range]), { code: "IO" });
    await this.#image.disconnect();
  }
}
