/** The random workloads of servers and operators. */

import { FLATTEN_LINEAGE } from "../../../block/volume/clone.ts";
import {
  listVisibleSnapshots,
  SECTOR_SIZE,
  type VolumeRecord,
} from "../../../block/volume/record.ts";
import type { ByteRange } from "../../../client/striping.ts";
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import { PgUnavailableError } from "../../../cluster/base/error.ts";
import {
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { sleepRandom } from "../engine/process.ts";
import { type Actor, type Disk, isExpected, MAX_SIZE, OBJECT_SIZE, STREAM_RANGE } from "./actor.ts";

/** Some sizes end within an object, or at the end of a map page. */
const SIZES = [
  OBJECT_SIZE + 3 * SECTOR_SIZE,
  1_024 * OBJECT_SIZE,
  1_024 * OBJECT_SIZE + 2 * SECTOR_SIZE,
  MAX_SIZE,
  MAX_SIZE,
];
const MAX_SNAPSHOTS = 4;
const MAX_QUEUE_DEPTH = 4;
const MAX_REQUESTS_PER_WORKER = 12;
const REQUEST_THINK_MS_MEAN = 20;

export interface WorkloadOptions {
  /** The names that volumes may have. They are reused after a removal. */
  readonly names: readonly string[];
  readonly thinkMsMean: number;
  readonly isOver: () => boolean;
}

/** Repeats `action` until the faults end, and ignores the errors that they explain. */
export async function repeat(
  actor: Actor,
  options: WorkloadOptions,
  action: () => Promise<unknown>,
) {
  while (!options.isOver()) {
    await action().catch(ignoreExpected);
    await sleepRandom(actor.env, options.thinkMsMean);
  }
}

export function ignoreExpected(error: unknown): void {
  if (!isExpected(error)) throw error;
}

/** Attaches a random volume or snapshot, runs concurrent requests on it, and detaches it. */
export function runServer(actor: Actor, options: WorkloadOptions): Promise<void> {
  const { prng } = actor.env;
  const runWorker = async (disk: Disk, isPath: boolean): Promise<void> => {
    const count = randomBetween(prng, 1, MAX_REQUESTS_PER_WORKER);
    for (let done = 0; done < count && !options.isOver(); done++) {
      await runRequest(prng, disk).catch((error: unknown) => {
        // A path's requests fail fast, and leave the retry to the iSCSI target.
        if (!isPath || !(error instanceof PgUnavailableError)) ignoreExpected(error);
      });
      // An occasional long wait lets the lock and the cached map outlive other commands.
      const isIdle = randomChance(prng, 0.05);
      await sleepRandom(actor.env, isIdle ? options.thinkMsMean : REQUEST_THINK_MS_MEAN);
    }
  };
  return repeat(actor, options, async () => {
    const volumes = await actor.listVolumes();
    if (volumes.length === 0) return;
    const volume = randomPick(prng, volumes);
    const snapshot = randomChance(prng, 0.3) ? pickSnapshot(prng, volume) : undefined;
    const { disk, path } =
      snapshot === undefined && randomChance(prng, 0.4)
        ? await actor.openPath(volume)
        : { disk: await actor.attach(volume.name, snapshot) };
    const depth = randomBetween(prng, 1, MAX_QUEUE_DEPTH);
    await Promise.all(Array.from({ length: depth }, () => runWorker(disk, path !== undefined)));
    await path?.close();
    await disk.close();
  });
}

function runRequest(prng: Prng, disk: Disk): Promise<unknown> {
  const range = pickRange(prng, randomPick(prng, disk.listRanges()));
  const draw = randomInt(prng, 100);
  if (disk.attachment.isReadOnly || draw < 40) return disk.read(range);
  if (draw < 45 && disk.attachment.size > STREAM_RANGE.offset) return writeStream(prng, disk);
  if (draw < 84) return disk.write(range);
  if (draw < 91) return disk.writeZeroes(range);
  if (draw < 98) return disk.discard(range);
  const tail = { offset: range.offset, length: disk.attachment.size - range.offset };
  return draw < 99 ? disk.discard(tail) : disk.writeZeroes(tail);
}

/** Writes whole or quarter objects in order, and may stop early to leave intents unused. */
async function writeStream(prng: Prng, disk: Disk): Promise<void> {
  if (randomChance(prng, 0.5)) await disk.discard(STREAM_RANGE);
  const length = randomPick(prng, [OBJECT_SIZE, OBJECT_SIZE, OBJECT_SIZE / 4]);
  const count = randomBetween(prng, (3 * OBJECT_SIZE) / length, STREAM_RANGE.length / length);
  const offsets = Array.from({ length: count }, (_, step) => STREAM_RANGE.offset + step * length);
  const slots = new Semaphore(randomBetween(prng, 1, MAX_QUEUE_DEPTH));
  await forEachConcurrently(offsets, slots, (offset) => disk.write({ offset, length }));
}

function pickRange(prng: Prng, { offset, length }: ByteRange): ByteRange {
  const unit = randomChance(prng, 0.4) ? OBJECT_SIZE : SECTOR_SIZE;
  const unitCount = Math.ceil(length / unit);
  const first = randomInt(prng, unitCount);
  const end = Math.min(length, randomBetween(prng, first + 1, unitCount) * unit);
  return { offset: offset + first * unit, length: end - first * unit };
}

/** Runs random commands. It leaves some of their pending work to the servers. */
export function runOperator(actor: Actor, options: WorkloadOptions): Promise<void> {
  return repeat(actor, options, async () => {
    const changed = await runCommand(actor, options);
    if (typeof changed === "string") return;
    if (randomChance(actor.env.prng, 0.6)) await actor.finish(changed);
  });
}

async function runCommand(actor: Actor, options: WorkloadOptions): Promise<VolumeRecord | string> {
  const { prng } = actor.env;
  const volumes = await actor.listVolumes();
  const freeName = options.names.find((name) =>
    volumes.every((volume) => volume.name !== name || volume.isRemoving),
  );
  const size = randomPick(prng, SIZES);
  if (freeName !== undefined && (volumes.length === 0 || randomChance(prng, 0.03)))
    return await actor.create(freeName, size);
  const volume = randomPick(prng, volumes);
  const { name } = volume;
  const snapshot = pickSnapshot(prng, volume);
  const draw = randomInt(prng, 100);
  if (volume.isRemoving || draw < 7) return await actor.remove(name);
  if (draw < 22) return await actor.resize(volume, size);
  if (draw < 32 && volume.parent !== undefined) return await actor.flatten(name);
  const cloneSize = randomChance(prng, 0.5) ? MAX_SIZE : undefined;
  if (volumes.length <= options.names.length && randomChance(prng, 0.06))
    return await extendChain(actor, volume, options);
  if (freeName !== undefined && randomChance(prng, 0.3))
    return await actor.clone(volume, undefined, freeName, cloneSize);
  if (snapshot === undefined) return await actor.snapshot(name);
  if (draw < 50 && freeName !== undefined)
    return await actor.clone(volume, snapshot, freeName, cloneSize);
  if (draw >= 50 && draw < 65) return await actor.rollback(volume, snapshot);
  const isRemoval = draw >= 85 || listVisibleSnapshots(volume).length >= MAX_SNAPSHOTS;
  return await (isRemoval ? actor.removeSnapshot(name, snapshot) : actor.snapshot(name));
}

/** Repeats "clone, write, remove the source" until the chain is deep enough to be flattened. */
async function extendChain(
  actor: Actor,
  first: VolumeRecord,
  { isOver }: WorkloadOptions,
): Promise<VolumeRecord> {
  const { prng } = actor.env;
  const { model } = actor.world;
  let source = first;
  for (let count = 0; count < FLATTEN_LINEAGE + 2 && !isOver(); count++) {
    const clone = await actor.clone(source, undefined, `link${model.tick()}`);
    const disk = await actor.attach(clone.name);
    const range = pickRange(prng, randomPick(prng, disk.listRanges()));
    await (randomChance(prng, 0.85) ? disk.write(range) : disk.readAll()).finally(() =>
      disk.close(),
    );
    const removed = await actor.remove(source.name).catch(ignoreExpected);
    if (removed?.flattenFrom !== undefined) model.count("hidden flatten");
    if (removed && randomChance(prng, 0.5)) await actor.finish(removed);
    source = clone;
  }
  return source;
}

function pickSnapshot(prng: Prng, volume: VolumeRecord): string | undefined {
  const snapshots = listVisibleSnapshots(volume);
  return snapshots.length === 0 ? undefined : randomPick(prng, snapshots).name;
}
