/** Keeps forks in the objects of a volume and a file, for the campaigns that inject faults. */
import assert from "node:assert/strict";
import { waitForAll } from "../../cluster/base/concurrency.ts";
import { randomInt, randomPick } from "../../cluster/base/prng.ts";
import {
  BLOCK_SIZE,
  IMAGE_KINDS,
  Image,
  type ImageCluster,
  listDataObjects,
  MIB,
} from "./image.ts";

/** The name of the volume and of the file system. */
export const FORKED = "forked";
const RETAINED_SNAPSHOTS = 2;
const SECTOR_SIZE = 512;
/** Part of a block, a journaled write, and one that goes directly to the blob store. */
const WRITE_SIZES = [SECTOR_SIZE, BLOCK_SIZE, 3 * BLOCK_SIZE, 36 * BLOCK_SIZE];
/** Writes overlap within this range of each object, so that removing any snapshot frees blocks. */
const HOT_SECTORS = 64;

export class SnapshotWorkload {
  readonly #images: readonly Image[];

  private constructor(images: readonly Image[]) {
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
      const flags = kind === "fs" ? fsFlags : [];
      return new Image(cluster, kind, FORKED, mib, seed + index).create({ flags });
    });
    const workload = new SnapshotWorkload(await Promise.all(images));
    for (let count = 0; count < RETAINED_SNAPSHOTS; count++) {
      await workload.#forEach((image) => image.takeSnapshot());
      await workload.write();
    }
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

  #forEach(task: (image: Image) => Promise<void>): Promise<unknown> {
    return waitForAll(this.#images.map(task));
  }
}
