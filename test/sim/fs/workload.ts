/** The random workloads of clients. */
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import {
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import type { Location } from "../../../fs/core/types.ts";
import { OBJECT_SIZE, ROOT_INO } from "../../../fs/store/schema.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { type Mount, NAMES } from "./mount.ts";
import type { NodeSpec, Outcome } from "./tree-model.ts";

export const ZONE_SIZE = 400;
const BOUNDARY_ZONE = OBJECT_SIZE - ZONE_SIZE / 2;
/** Reads and writes start in these zones. One spans an object boundary, and one follows a hole. */
export const ZONES = [0, 0, BOUNDARY_ZONE, 70 * OBJECT_SIZE];
const HOLE_SIZES = [ZONE_SIZE / 4, ZONE_SIZE, 100 * OBJECT_SIZE];
/** Clients share a few recent handles, so that their calls conflict. */
const MAX_HANDLES = 3;
const CALLS_PER_BURST = 8;
const IMAGE_ROUNDS_PER_BURST = 2;
/** More extents than one transaction releases. */
export const MANY_EXTENTS = 270;
/** More entries than one cached page holds. */
const MANY_ENTRIES = 600;
const MAX_CONCURRENT_CALLS = 64;

/** Clients that contend for a few names and files. */
export class ContendedWorkload {
  readonly #mount: Mount;
  readonly #prng: Prng;
  readonly #files: number[] = [];
  readonly #directories: number[] = [];

  constructor(mount: Mount) {
    this.#mount = mount;
    this.#prng = mount.world.simulation.prng;
  }

  /** All clients start their bursts of calls at multiples of `periodMs`. */
  async runClient(periodMs: number): Promise<void> {
    const { world } = this.#mount;
    const { isHealed, scheduler } = world.simulation;
    while (!isHealed()) {
      await (this.#files.length > 0 && randomChance(this.#prng, 0.5)
        ? this.#useFile()
        : this.#useName());
      if (randomChance(this.#prng, 1 / CALLS_PER_BURST))
        await world.sleep(periodMs - (scheduler.nowMs % periodMs));
    }
  }

  async #useFile(): Promise<void> {
    const mount = this.#mount;
    const prng = this.#prng;
    const ino = randomPick(prng, this.#files);
    const zone = randomPick(prng, ZONES);
    const offset = zone + randomInt(prng, ZONE_SIZE);
    const write = () => mount.write(ino, offset, randomBetween(prng, 1, ZONE_SIZE / 2));
    const call = randomPick(prng, [
      write,
      write,
      write,
      () => mount.read(ino, zone, 2 * ZONE_SIZE),
      () => mount.read(ino, offset, randomInt(prng, ZONE_SIZE)),
      () => mount.setAttributes(ino, { size: randomChance(prng, 0.2) ? zone : offset }),
      () =>
        randomChance(prng, 0.5)
          ? mount.link(ino, this.#pickLocation())
          : mount.setAttributes(ino, { uid: mount.world.tick() }),
      () => mount.getAttributes(ino),
      () => mount.seek(ino, offset, randomPick(prng, ["data", "hole"] as const)),
      () => mount.deallocate(ino, offset, randomInt(prng, randomPick(prng, HOLE_SIZES))),
      async () => {
        await triggerReadAhead(mount, ino, zone);
        await write();
        return await mount.read(ino, zone, 2 * ZONE_SIZE);
      },
    ]);
    const isUnusable = ["STALE", "INVAL"].includes(`${await call()}`);
    if (isUnusable && this.#files.includes(ino)) this.#files.splice(this.#files.indexOf(ino), 1);
  }

  #useName(): Promise<unknown> {
    const mount = this.#mount;
    const prng = this.#prng;
    const at = this.#pickLocation();
    const node = randomPick<NodeSpec>(prng, [
      { type: "file" },
      { type: "file", verifier: BigInt(randomInt(prng, 2)) },
      { type: "symlink", target: `target${mount.world.tick()}` },
      { type: "fifo" },
    ]);
    const rename = () => mount.rename(at, this.#pickLocation());
    const pause = () => mount.world.sleep(randomExponential(prng, 20));
    return randomPick<() => Promise<unknown>>(prng, [
      async () => remember(this.#files, await mount.create(at, node)),
      async () => remember(this.#files, await mount.createOrTruncate(at)),
      async () => remember(this.#directories, await mount.create(at, { type: "directory" })),
      () => mount.remove(at),
      () => mount.remove(at, randomChance(prng, 0.7)),
      rename,
      rename,
      () => mount.lookup(randomChance(prng, 0.3) ? { ...at, name: ".." } : at),
      () => mount.getAttributes(at.directory),
      () => mount.list(at.directory, randomBetween(prng, 1, 8), pause),
    ])();
  }

  #pickLocation(): Location {
    return {
      directory: randomPick(this.#prng, [ROOT_INO, ...this.#directories]),
      name: randomPick(this.#prng, NAMES),
    };
  }
}

/** Reads sequentially up to `offset`, so that the server prefetches the data there. */
async function triggerReadAhead(mount: Mount, ino: number, offset: number): Promise<void> {
  const length = 96 << 10;
  for (let from = Math.max(0, offset - 3 * length); from < offset; from += length)
    await mount.read(ino, from, length);
}

function remember(handles: number[], ino: Outcome): void {
  if (typeof ino === "number" && handles.push(ino) > MAX_HANDLES) handles.shift();
}

export function callForEach<T>(
  items: Iterable<T>,
  call: (item: T) => Promise<unknown>,
): Promise<void> {
  return forEachConcurrently(items, new Semaphore(MAX_CONCURRENT_CALLS), call);
}

export function writeManyExtents(mount: Mount, ino: number): Promise<void> {
  return callForEach(Array(MANY_EXTENTS).keys(), (index) =>
    mount.write(ino, index * OBJECT_SIZE, 8),
  );
}

/** Overwrites a lasting file in bursts. Its first extent is long enough to be forked. */
export async function runImageClient(mount: Mount, periodMs: number): Promise<void> {
  const { prng, isHealed, scheduler } = mount.world.simulation;
  let ino: Outcome | undefined;
  while (!isHealed()) {
    if (typeof ino !== "number")
      ino = await mount.createOrTruncate({ directory: ROOT_INO, name: "image" });
    for (let count = 0; typeof ino === "number" && count < IMAGE_ROUNDS_PER_BURST; count++) {
      const file = ino;
      await callForEach([0, BOUNDARY_ZONE], (zone) =>
        mount.write(file, zone + randomInt(prng, ZONE_SIZE / 4), ZONE_SIZE / 4),
      );
    }
    await mount.world.sleep(periodMs - (scheduler.nowMs % periodMs));
  }
}

/** One client that works on a large directory and on a file with many extents. */
export async function runBulkClient(mount: Mount, thinkMsMean: number): Promise<void> {
  const { prng, isHealed } = mount.world.simulation;
  mount.isOrdered = true;
  while (!isHealed()) {
    await randomPick(prng, [useLargeFile, useLargeDirectory])(mount, prng);
    await mount.world.sleep(Math.min(thinkMsMean, randomExponential(prng, thinkMsMean)));
  }
}

async function useLargeFile(mount: Mount, prng: Prng): Promise<void> {
  const at = { directory: ROOT_INO, name: "large" };
  const last = (MANY_EXTENTS - 1) * OBJECT_SIZE;
  const ino = await mount.createOrTruncate(at);
  if (typeof ino !== "number") return;
  await writeManyExtents(mount, ino);
  const steps = [
    () => mount.remove(at),
    () => mount.deallocate(ino, randomInt(prng, 8), last),
    () =>
      mount.setAttributes(ino, { size: randomInt(prng, 20) * OBJECT_SIZE + randomInt(prng, 8) }),
    () => mount.setAttributes(ino, { size: last + 8 }),
    () => mount.write(ino, last + 4, 8),
  ];
  await randomPick(prng, steps.slice(0, 3))();
  await randomPick(prng, steps)();
  await mount.read(ino, last, 16);
  mount.world.count("large files");
}

async function useLargeDirectory(mount: Mount, prng: Prng): Promise<void> {
  const list = () =>
    mount.list(ROOT_INO, randomBetween(prng, 50, 400), () => mount.world.sleep(100));
  const existing = await list();
  const fillRatio = existing.size < MANY_ENTRIES / 2 ? 0.95 : randomPick(prng, [0, 0.8]);
  await callForEach(Array(MANY_ENTRIES).keys(), async (index) => {
    const at = { directory: ROOT_INO, name: `${index}` };
    const isWanted = randomChance(prng, fillRatio);
    if (isWanted !== existing.has(at.name))
      await (isWanted ? mount.create(at, { type: "file" }) : mount.remove(at));
  });
  await list();
  mount.world.count("large directories");
}
