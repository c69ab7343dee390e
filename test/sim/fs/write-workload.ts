/** The applications and the operator of the write scenarios, for as long as faults are injected. */
import { concatBytes } from "../../../cluster/base/bytes.ts";
import { randomBetween, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { FileError } from "../../../fs/store/errors.ts";
import { OBJECT_SIZE } from "../../../fs/store/schema.ts";
import type { Handle } from "../../fs/nfs/nfs-client.ts";
import { randomExponential } from "../../harness/exponential.ts";
import type { Mount } from "./mount.ts";
import { call, takeSnapshot } from "./snapshots.ts";
import { ROOT } from "./transport.ts";
import type { World } from "./world.ts";
import {
  type DataClient,
  type Stability,
  toRefusal,
  Version3Client,
  Version4Client,
} from "./write-client.ts";
import { Descriptor, type SharedFile } from "./write-descriptor.ts";
import { WriteOracle } from "./write-oracle.ts";

const RETRY_MS = 500;
const THINK_MS_MEANS = [2, 50, 600];
const SNAPSHOT_INTERVAL_MS_MEAN = 2_000;
const SNAPSHOT_LIFETIME_MS_MEAN = 1_000;
const MAX_BURST_WRITES = 6;
/** A burst's writes have up to one of these sizes. Large ones are rare, because they are slow to check. */
const MAX_WRITE_SIZES = [16, 512, 512, 8 << 10, 8 << 10, 64 << 10];
const WHOLE_OBJECT_CHANCE = 0.01;
/** The share of stable writes in a burst. */
const STABLE_CHANCES = [0, 0, 0.3, 1];
/** Bursts start below this offset. */
const MAX_OFFSET = 2 * OBJECT_SIZE;
const MAX_READ_SIZE = 4 << 10;
/** Reads and overwrites pick their offsets from this many of a file's latest changes. */
const RECENT_CHANGES = 12;
const SNAPSHOT_READS = 4;

/** The root directory of the file system. A failed call is repeated. */
export class Directory {
  readonly #nfs: Version3Client["nfs"];
  readonly #world: World;

  constructor(world: World, root: Handle) {
    this.#nfs = new Version3Client(world, "10.0.1.2", root).nfs;
    this.#world = world;
  }

  async create(): Promise<SharedFile> {
    const nfs = this.#nfs;
    const name = this.#world.newId();
    const how = { type: "unchecked", changes: { mode: 0o644 } } as const;
    await this.#retry(() => nfs.call("create", { handle: nfs.root, name, how }));
    const handle = await this.#retry(() => nfs.lookup(nfs.root, name));
    const { attributes } = await this.#retry(() => nfs.call("getattr", { handle }));
    const ino = Number(attributes.ino);
    return { name, ino, handle, oracle: new WriteOracle(ino) };
  }

  async remove({ name }: SharedFile): Promise<void> {
    await this.#retry(() => this.#nfs.call("remove", { handle: this.#nfs.root, name }));
  }

  async #retry<T extends object>(send: () => Promise<T>): Promise<T> {
    for (;;) {
      const reply = await send().catch(toRefusal);
      if (typeof reply !== "string") return reply;
      await this.#world.sleep(RETRY_MS);
    }
  }
}

export interface WriteEnvironment {
  readonly world: World;
  readonly directory: Directory;
  readonly files: readonly SharedFile[];
  /** Called after a burst, so that a fault can strike before its COMMIT. */
  readonly onWritten: () => void;
}

export async function runApplication(environment: WriteEnvironment, client: DataClient) {
  const { world, files } = environment;
  const { prng, isHealed } = world.simulation;
  const descriptors = files.map((file) => new Descriptor(world, client, file));
  while (!isHealed()) {
    await runStep(environment, randomPick(prng, descriptors));
    await world.sleep(randomExponential(prng, randomPick(prng, THINK_MS_MEANS)));
  }
  for (const descriptor of descriptors) await descriptor.sync();
}

async function runStep(environment: WriteEnvironment, descriptor: Descriptor): Promise<unknown> {
  const { world, directory, onWritten } = environment;
  const { prng } = world.simulation;
  const { client, file } = descriptor;
  const offset = pickRecentOffset(world, file);
  const length = randomBetween(prng, 1, MAX_READ_SIZE);
  const percentile = randomBetween(prng, 0, 99);
  if (percentile < 30) return await writeBurst(world, descriptor).then(onWritten);
  if (percentile < 45) return await descriptor.sync();
  if (percentile < 48) return await descriptor.commit(offset, length * 16);
  if (percentile < 49) return descriptor.forget();
  if (percentile < 52) return await descriptor.truncate(randomPick(prng, [0, offset, offset]));
  if (percentile < 54) {
    const temporary = await directory.create();
    await writeBurst(world, new Descriptor(world, client, temporary));
    return await directory.remove(temporary);
  }
  if (percentile < 66) return await descriptor.getAttributes();
  if (percentile >= 74 || !(client instanceof Version4Client))
    return await descriptor.read(offset, length);
  if (percentile < 71) return await descriptor.seek(() => client.findHole(file.handle, offset));
  const deallocate = () => client.deallocate(file.handle, offset, length);
  return await descriptor.zero(offset, offset + length, deallocate);
}

/** Sends writes that are adjacent, overlap or leave gaps, either all at once or one at a time. */
export async function writeBurst(world: World, descriptor: Descriptor): Promise<void> {
  const { prng } = world.simulation;
  const isLarge = randomChance(prng, WHOLE_OBJECT_CHANCE);
  const maxSize = isLarge ? OBJECT_SIZE : randomPick(prng, MAX_WRITE_SIZES);
  const boundary = randomPick(prng, [0, OBJECT_SIZE, MAX_OFFSET]);
  const isPipelined = randomChance(prng, 0.5);
  const stableChance = randomPick(prng, STABLE_CHANCES);
  let offset = randomPick(prng, [
    descriptor.position % MAX_OFFSET,
    descriptor.position % MAX_OFFSET,
    pickRecentOffset(world, descriptor.file) % MAX_OFFSET,
    Math.max(0, boundary - randomPick(prng, [maxSize, randomBetween(prng, 0, 2 * maxSize)])),
  ]);
  const writes: Promise<unknown>[] = [];
  for (let count = isLarge ? 1 : randomBetween(prng, 1, MAX_BURST_WRITES); count > 0; count--) {
    const length = randomPick(prng, [maxSize, randomBetween(prng, 1, maxSize)]);
    writes.push(descriptor.write(offset, length, pickStability(world, stableChance)));
    if (!isPipelined) await writes.at(-1);
    offset += randomChance(prng, 0.75) ? length : randomBetween(prng, 0, 2 * length);
  }
  await Promise.all(writes);
}

/** Each snapshot counts as a read of the files, from the start to the end of its creation. */
export async function runOperator(mount: Mount, files: readonly SharedFile[]): Promise<void> {
  const { world } = mount;
  const { prng, isHealed } = world.simulation;
  while (!isHealed()) {
    await world.sleep(randomExponential(prng, SNAPSHOT_INTERVAL_MS_MEAN));
    const ranges = files.flatMap((file) =>
      Array.from({ length: SNAPSHOT_READS }, () => ({
        file,
        offset: pickRecentOffset(world, file),
      })),
    );
    const name = world.newId();
    const calledAt = world.tick();
    const snapshot = await mount.transport.send((fs) => takeSnapshot(fs, name));
    const interval = { calledAt, returnedAt: world.tick() };
    if (snapshot === undefined || snapshot instanceof FileError) continue;
    const { trace, scheduler } = world.simulation;
    trace.record(scheduler.nowMs, "operator", `call ${calledAt}`, `took snapshot ${name}`);
    await world.sleep(randomExponential(prng, SNAPSHOT_LIFETIME_MS_MEAN));
    for (const { file, offset } of ranges) {
      const { inode, parts } = await call(mount, async (fs) => {
        const view = await fs.snapshots.open(snapshot.id);
        return await view.read(ROOT, file.ino, { offset, length: MAX_READ_SIZE });
      });
      file.oracle.addRead(interval, offset, MAX_READ_SIZE, concatBytes(...parts));
      file.oracle.addSize({ size: inode.size, ...interval });
    }
    await call(mount, (fs) => fs.snapshots.delete(snapshot.id));
    world.count("snapshots");
  }
}

function pickStability({ simulation: { prng } }: World, stableChance: number): Stability {
  if (!randomChance(prng, stableChance)) return "UNSTABLE";
  return randomPick(prng, ["DATA_SYNC", "FILE_SYNC"] as const);
}

/** Returns an offset at or shortly before either end of a recent change. */
function pickRecentOffset({ simulation: { prng } }: World, { oracle }: SharedFile): number {
  const recent = oracle.changes.slice(-RECENT_CHANGES);
  const edges = recent.flatMap(({ from, until }) => [from, until]).filter(Number.isFinite);
  const distance = randomPick(prng, [0, randomBetween(prng, 1, 300)]);
  return Math.max(0, randomPick(prng, [0, ...edges]) - distance);
}
