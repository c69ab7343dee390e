/**
 * A few large files with an exact model of their contents. Each file has one change at a time, which
 * is repeated until it succeeds.
 */
import { createCipheriv } from "node:crypto";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { randomBytes, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import { FORK_BLOCK_SIZE as BLOCK } from "../../../cluster/message/fork-index.ts";
import type { FileReader } from "../../../fs/core/file-reader.ts";
import { FileError } from "../../../fs/store/errors.ts";
import { type Extent, OBJECT_SIZE, ROOT_INO, type Snapshot } from "../../../fs/store/schema.ts";
import { readFile } from "../../fs/core/snapshot-fixture.ts";
import { runRestore } from "../../fs/snapshots/restore-fixture.ts";
import type { Mount } from "./mount.ts";
import { runOnce } from "./restores.ts";
import { at } from "./script.ts";
import { call } from "./snapshots.ts";
import { ROOT, type Transport } from "./transport.ts";

export const FILE_NAMES = ["a", "b", "c"];
const EXTENT_COUNT = 2;
const RETRY_MS = 500;

/** A change replaces a buffer, so snapshots can share them. */
export type Contents = ReadonlyMap<string, Buffer>;

export class LargeFiles {
  readonly contents = new Map<string, Buffer>();
  readonly #mount: Mount;
  readonly #noise: Buffer;
  /** The extents of each file after its last change. Only a conversion can have changed them since. */
  readonly #extents = new Map<string, (Extent | undefined)[]>();

  constructor(mount: Mount) {
    this.#mount = mount;
    const key = randomBytes(mount.world.simulation.prng, 16);
    this.#noise = createCipheriv("aes-128-ctr", key, key).update(Buffer.alloc(2 * OBJECT_SIZE));
  }

  async changeRandomly(name: string): Promise<void> {
    const { prng } = this.#mount.world.simulation;
    const isNew = !this.contents.has(name);
    const file = { type: "file", attributes: {}, isUnchecked: true } as const;
    const ino = await this.#modify((fs, caller) => fs.create(caller, at(name), file));
    if (isNew) this.contents.set(name, Buffer.alloc(0));
    await this.#countConversions(name, ino);
    const { offset, length } = this.#drawRange();
    const draw = (size: number) => this.#noise.subarray(randomInt(prng, BLOCK)).subarray(0, size);
    const write = () => this.#write(name, ino, offset, draw(length));
    const writeObject = () => this.#writeObject(name, ino, draw(OBJECT_SIZE));
    const size = this.contents.get(name)?.length ?? 0;
    const changes = [
      ...[write, write, write, write, writeObject],
      () => this.#write(name, ino, size % (EXTENT_COUNT * OBJECT_SIZE), draw(length)),
      () => this.#write(name, ino, offset, Buffer.alloc(length)),
      () => this.#truncate(name, ino, offset + length),
      () => this.#deallocate(name, ino, offset, length),
      () => this.remove(name),
    ];
    await randomPick(prng, isNew ? [write, writeObject] : changes)();
    if (this.contents.has(name)) await this.#recordExtents(name, ino);
  }

  async remove(name: string): Promise<void> {
    this.#extents.delete(name);
    if (this.contents.delete(name)) await this.#modify((fs, caller) => fs.remove(caller, at(name)));
  }

  async restore({ id }: Snapshot, saved: Contents, name: string, toName: string): Promise<void> {
    const { record, world } = this.#mount;
    const origin = { ...record, snapshotId: id };
    const ino = await runOnce(this.#mount, async (fs) => {
      const outcomes = await runRestore(fs, { origin, path: `/${name}`, toPath: `/${toName}` });
      if (!["restored", "unchanged"].includes(`${outcomes[`/${toName}`]}`))
        throw new FileError("IO");
      return assertDefined((await fs.lookup(ROOT, at(toName))).inode, "the restored file").ino;
    });
    this.contents.set(toName, assertDefined(saved.get(name), name));
    await this.#recordExtents(toName, ino);
    world.count("restores");
  }

  /** Reads a file through a server. */
  async verify(name: string, snapshot?: Snapshot, contents: Contents = this.contents) {
    const data = await call(this.#mount, async (fs) =>
      readNamedFile(snapshot ? await fs.snapshots.open(snapshot.id) : fs, name),
    );
    this.compare(`${name} in ${snapshot?.name ?? "the live tree"}`, data, contents.get(name));
  }

  compare(title: string, actual: Buffer | undefined, expected: Buffer | undefined): void {
    const { world } = this.#mount;
    world.count("reads");
    if (actual && expected ? actual.equals(expected) : actual === expected) return;
    const offset = actual?.findIndex((byte, position) => byte !== expected?.[position]);
    const sizes = `${actual?.length} bytes, expected ${expected?.length}`;
    world.simulation.reportViolation(`${title} differs at offset ${offset}: ${sizes}`);
  }

  #drawRange() {
    const { prng } = this.#mount.world.simulation;
    const unit = randomPick(prng, [1, BLOCK, 16 * BLOCK]);
    const limit = randomPick(prng, [3 * BLOCK, 3 * BLOCK, 40 * BLOCK, OBJECT_SIZE / 2]);
    const start = randomPick(prng, [0, 0, OBJECT_SIZE / 2, OBJECT_SIZE - 16 * BLOCK]);
    const draw = () => unit * randomInt(prng, Math.ceil(limit / unit));
    return { offset: start + draw(), length: unit + draw() };
  }

  async #write(name: string, ino: number, offset: number, data: Buffer): Promise<void> {
    for (let done = 0; done < data.length;) {
      const [start, rest] = [offset + done, data.subarray(done)];
      done += await this.#modify((fs, caller) => fs.write(caller, ino, start, rest));
    }
    this.#resize(name, (size) => Math.max(size, offset + data.length)).set(data, offset);
  }

  async #writeObject(name: string, ino: number, data: Buffer): Promise<void> {
    const { world } = this.#mount;
    const index = randomInt(world.simulation.prng, EXTENT_COUNT);
    const [before] = (await this.#readExtents(ino)).slice(index);
    await this.#write(name, ino, index * OBJECT_SIZE, data);
    const [after] = (await this.#readExtents(ino)).slice(index);
    if (before === undefined && after?.layers?.base) world.count("direct writes");
  }

  async #truncate(name: string, ino: number, size: number): Promise<void> {
    await this.#modify((fs, caller) => fs.setAttributes(caller, ino, { size }));
    this.#resize(name, () => size);
  }

  async #deallocate(name: string, ino: number, offset: number, length: number): Promise<void> {
    await this.#modify((fs, caller) => fs.deallocate(caller, ino, { offset, length }));
    const data = this.#resize(name, (size) => size);
    data.subarray(offset, offset + length).fill(0);
  }

  #resize(name: string, computeSize: (size: number) => number): Buffer {
    const old = assertDefined(this.contents.get(name), name);
    const data = Buffer.alloc(computeSize(old.length));
    old.copy(data);
    this.contents.set(name, data);
    return data;
  }

  /** The transport reports the errors that no injected fault explains. */
  async #modify(change: Parameters<Transport["modify"]>[1]): Promise<number> {
    const { world, transport } = this.#mount;
    for (; ; await world.sleep(RETRY_MS)) {
      const outcome = await transport.modify(world.tick(), change);
      if (typeof outcome === "number") return outcome;
      if (outcome !== "IO" && outcome !== "NOSPC")
        world.simulation.reportViolation(`a change failed with ${outcome}`);
    }
  }

  #readExtents(ino: number): Promise<(Extent | undefined)[]> {
    const offsets = Array.from({ length: EXTENT_COUNT }, (_, index) => index * OBJECT_SIZE);
    return call(this.#mount, (fs) => Promise.all(offsets.map((each) => fs.findExtent(ino, each))));
  }

  async #recordExtents(name: string, ino: number): Promise<void> {
    const { world } = this.#mount;
    const extents = await this.#readExtents(ino);
    this.#extents.set(name, extents);
    for (const { base, patch } of extents.flatMap((extent) => extent?.layers ?? [])) {
      if (base && patch.length > 0) world.count("patches");
      if (base && base.owner !== ino) world.count("shared bases");
    }
  }

  async #countConversions(name: string, ino: number): Promise<void> {
    const { world } = this.#mount;
    for (const [index, now] of (await this.#readExtents(ino)).entries()) {
      const then = this.#extents.get(name)?.[index];
      if (now === undefined || then === undefined) continue;
      if (now.object !== then.object) world.count("merges");
      else if (now.layers?.base?.object !== then.layers?.base?.object) world.count("moves");
    }
  }
}

/** Returns undefined if the file does not exist. */
export async function readNamedFile(files: FileReader, name: string): Promise<Buffer | undefined> {
  const { inode } = await files.lookup(ROOT, { directory: ROOT_INO, name });
  return inode && (await readFile(files, inode.ino));
}
