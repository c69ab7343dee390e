/** Random changes, snapshots, restores and crashes while data converts (invariants F28 to F30). */
import { expect, test } from "vitest";
import {
  createPrng,
  type Prng,
  randomBytes,
  randomInt,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { SnapshotView } from "../../../fs/core/snapshot-view.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import type { Snapshot } from "../../../fs/store/schema.ts";
import {
  BLOCK,
  CODED,
  ConversionFixture,
  MIB,
  OTHER_CODED,
  REPLICAS,
} from "./conversion-fixture.ts";
import { findDamage, openDirectly } from "./snapshot-fixture.ts";

const { KELP_LONG } = process.env;
const SEEDS = Array.from({ length: KELP_LONG ? 100 : 3 }, (_, index) => index + 1);
const STEP_COUNT = 150;
const NAMES = ["a", "b", "c"];

function drawRange(random: Prng) {
  const unit = randomPick(random, [1, BLOCK, 16 * BLOCK]);
  const limit = randomPick(random, [3 * BLOCK, 40 * BLOCK, MIB + BLOCK]);
  const offset = unit * randomInt(random, Math.ceil(randomPick(random, [limit, 2 * MIB]) / unit));
  return { offset, length: unit * (1 + randomInt(random, Math.ceil(limit / unit))) };
}

function changeFile(f: ConversionFixture, random: Prng, noise: Buffer): Promise<void> {
  const name = randomPick(random, NAMES);
  const { offset, length } = drawRange(random);
  const draw = (size: number) => noise.subarray(randomInt(random, BLOCK)).subarray(0, size);
  const write = () => f.write(name, offset, draw(length));
  return randomPick(random, [
    ...Array.from({ length: 5 }, () => write),
    () => f.write(name, randomInt(random, 2) * MIB, draw(MIB)),
    () => f.truncate(name, offset + randomInt(random, 2) * length),
    () => f.deallocate(name, offset, length),
    () =>
      randomInt(random, 2) === 0 ? f.remove(name) : f.write(name, offset, Buffer.alloc(length)),
  ])();
}

test.each(SEEDS)(
  "files and snapshots equal the model, and nothing leaks: seed %i",
  async (seed) => {
    const random = createPrng(seed);
    const noise = Buffer.from(randomBytes(random, 2 * MIB));
    const f = await ConversionFixture.create(randomPick(random, [CODED, undefined]));
    // These readers keep their caches across conversions, as a backup does.
    const readers = new Map<Snapshot, SnapshotView>();
    const checks: Promise<string[]>[] = [];
    const withSnapshot = (body: (snapshot: Snapshot) => Promise<void>) => async () => {
      if (f.snapshots.size > 0) await body(randomPick(random, [...f.snapshots.keys()]));
    };
    const take = async () => {
      const snapshot = await f.take();
      readers.set(snapshot, await openDirectly(f, snapshot));
    };
    const read = (snapshot: Snapshot) =>
      f.expectFiles(readers.get(snapshot), f.snapshots.get(snapshot));
    const drop = withSnapshot((snapshot) => read(snapshot).then(() => f.drop(snapshot)));
    const restore = withSnapshot(async (snapshot) => {
      const name = randomPick(random, NAMES);
      if (f.snapshots.get(snapshot)?.has(name))
        await f.restore(snapshot, name, randomPick(random, [name, ...NAMES]));
    });
    const crash = () => {
      f.options = { cache: new PageCache(randomPick(random, [2_000, 1 << 20])) };
      return f.crash();
    };
    const choose = () => f.choose(randomPick(random, [CODED, CODED, OTHER_CODED, REPLICAS]));
    const events = [take, take, drop, drop, withSnapshot(read), restore, restore, crash, choose];
    for (let step = 0; step < STEP_COUNT; step++) {
      await changeFile(f, random, noise);
      if (randomInt(random, 2) === 0) await randomPick(random, events)();
      if (step % 5 === 0) checks.push(findDamage(f.client));
      if (step % 10 === 0) await f.expectFiles();
      // A short run leaves conversions in progress during the next change.
      await f.run(randomInt(random, 8) * 20_000, undefined, 20_000);
    }
    expect((await Promise.all(checks)).flat()).toEqual([]);
    await f.choose(CODED);
    await f.settle();
    expect(f.bytesIn(OTHER_CODED)).toBe(0);
    await f.audit();
  },
);
