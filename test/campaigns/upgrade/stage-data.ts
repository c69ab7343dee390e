/** The objects, volume blocks and files that an upgrade test adds after each restart. */
import assert from "node:assert/strict";
import type { StorageClass } from "@aws-sdk/client-s3";
import { Image } from "../../harness/image.ts";
import { createContent } from "./sample-data.ts";
import { assertContent, blockOf, mount, openVolume, type Services } from "./service-data.ts";

const Bucket = "stages";
const VOLUME = "stages";
/** Several stages, and therefore both builds, write to each object of the volume. */
const VOLUME_STRIDE = 100 << 10;

export const ERASURE_CLASS = "COLD" as StorageClass;
const OBJECTS = [
  { name: "small", size: 100 },
  { name: "large", size: 4_500 << 10 },
  { name: "erasure-coded", size: 600 << 10, StorageClass: ERASURE_CLASS },
];

export class StageData {
  readonly #services: Services;
  /** Each stage writes to these two after a snapshot. */
  readonly #volume: Image;
  readonly #file: Image;
  #stage = 0;

  constructor(services: Services) {
    this.#services = services;
    this.#volume = new Image(services, "volume", "snapshots", 1);
    this.#file = new Image(services, "fs", "snapshots", 1);
  }

  /** Needs the file system of `createServiceData`. */
  async create(): Promise<void> {
    const { s3, kelp } = this.#services;
    await s3.createBucket({ Bucket });
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Enabled" } });
    kelp("volume", "create", VOLUME, "--size", "1GiB");
    for (const image of [this.#volume, this.#file]) await (await image.create()).disconnect();
    await this.#write(++this.#stage);
  }

  /** Writes the next stage, and reads it and the previous one. */
  async advance(): Promise<void> {
    await this.#write(++this.#stage);
    await this.verify(this.#stage - 1);
  }

  async verify(firstStage = 1): Promise<void> {
    const { s3 } = this.#services;
    const { KeyCount } = await s3.listObjectsV2({ Bucket });
    assert.equal(KeyCount, this.#stage * OBJECTS.length);
    const [nbd, nfs] = [await openVolume(this.#services, VOLUME), await mount(this.#services)];
    for (let stage = firstStage; stage <= this.#stage; stage++) {
      for (const { name, size } of OBJECTS) {
        const Key = `${stage}/${name}`;
        const { Body } = await s3.getObject({ Bucket, Key });
        assertContent(Key, await Body?.transformToByteArray(), createContent(size, stage));
      }
      const block = blockOf(stage);
      const { data } = await nbd.read(stage * VOLUME_STRIDE, block.length);
      assertContent(`block ${stage}`, data, block);
      const file = await nfs.lookup(nfs.root, `${stage}`);
      assertContent(`file ${stage}`, await nfs.read(file, 0, block.length), block);
    }
    nbd.close();
    nfs.close();
    await this.#volume.verify(this.#volume.snapshots.slice(firstStage - 1));
    await this.#file.verify(this.#file.snapshots.slice(firstStage - 1));
  }

  async #write(stage: number): Promise<void> {
    const { s3 } = this.#services;
    for (const { name, size, StorageClass } of OBJECTS) {
      const Body = createContent(size, stage);
      // A conditional write has its own format.
      const IfNoneMatch = name === "small" ? "*" : undefined;
      await s3.putObject({ Bucket, Key: `${stage}/${name}`, Body, StorageClass, IfNoneMatch });
    }
    // A delete and an undelete rewrite the key's index entries.
    const small = { Bucket, Key: `${stage}/small` };
    await s3.deleteObject({ ...small, VersionId: (await s3.deleteObject(small)).VersionId });
    const [nbd, nfs] = [await openVolume(this.#services, VOLUME), await mount(this.#services)];
    assert.equal((await nbd.write(stage * VOLUME_STRIDE, blockOf(stage))).error, 0);
    await nfs.write(await nfs.create(nfs.root, `${stage}`), 0, blockOf(stage));
    nbd.close();
    nfs.close();
    for (const image of [this.#volume, this.#file]) await writeAfterSnapshot(image);
  }
}

async function writeAfterSnapshot(image: Image): Promise<void> {
  await image.takeSnapshot();
  await image.write(image.scatter());
  await image.disconnect();
}
