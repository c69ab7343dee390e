/** The space of a disk image during a simulated week, on the in-memory cluster. */
import { randomBytes } from "node:crypto";
import { planHistory } from "../../admin/history/timeline.ts";
import { poolId } from "../../cluster/base/ids.ts";
import { createPrng, randomInt } from "../../cluster/base/prng.ts";
import { DAY_MS, HOUR_MS, MINUTE_MS } from "../../cluster/base/units.ts";
import { ROOT_INO } from "../../fs/store/schema.ts";
import { describePool, LAYOUT, MemoryStorage, ROOT } from "../../test/fs/core/fixture.ts";
import type { Measurement, Scale } from "../support/bench.ts";
import { BLOCK_SIZE, MIB } from "./site.ts";

const SIZES = { full: { mib: 8, days: 7 }, tiny: { mib: 1, days: 1 } };
/** The blocks that are written in a week, as a share of the image. Some are written repeatedly. */
const RATES = { light: 0.05, medium: 0.5, heavy: 3 };
const WORKDAY_MS = 8 * HOUR_MS;
const PERIOD_MS = 7 * DAY_MS;
const SNAPSHOT_INTERVAL_MS = 15 * MINUTE_MS;
const STEP_MS = 1_000;
const CODED = poolId(3);
const MAX_RATIO = 1.05;

type Sizes = typeof SIZES.full;

interface Week extends Sizes {
  readonly rate: number;
  readonly hasHistory: boolean;
}

export async function measureWeeks(scale: Scale): Promise<Measurement[]> {
  const rows: Measurement[] = [];
  for (const [name, rate] of Object.entries(RATES)) {
    for (const hasHistory of [true, false]) {
      const week = { ...SIZES[scale], rate, hasHistory };
      const [replicas, coded] = [await simulate(week, false), await simulate(week, true)];
      const ratios = coded.map((bytes, at) => bytes / (replicas[at] ?? Number.NaN));
      const what = `disk image, ${name} writes, history ${hasHistory ? "on" : "off"}`;
      rows.push(
        { what: `${what}, at the end`, value: ratios.at(-1) ?? 0, unit: "x", atMost: MAX_RATIO },
        { what: `${what}, at worst`, value: Math.max(...ratios), unit: "x" },
      );
    }
  }
  return rows;
}

/** Returns the disk bytes of data and metadata after each snapshot interval. */
async function simulate({ mib, days, rate, hasHistory }: Week, isCoded: boolean) {
  const storage = new MemoryStorage();
  const { clock, cluster } = storage;
  cluster.erasurePools.add(CODED);
  const fs = await storage.open({ chosenPool: () => (isCoded ? CODED : undefined) });
  await fs.conversion.followChoice();
  const place = { directory: ROOT_INO, name: "image" };
  const file = { type: "file", attributes: {}, isUnchecked: true } as const;
  const { value: ino } = await fs.create(ROOT, place, file);
  for (let index = 0; index < mib; index++)
    await fs.write(ROOT, ino, index * MIB, randomBytes(MIB));

  const prng = createPrng(1);
  const blockCount = (mib * MIB) / BLOCK_SIZE;
  const writesPerMinute = (rate * blockCount * MINUTE_MS) / (7 * WORKDAY_MS);
  let [dueWrites, hasChanged] = [0, true];
  const runMinute = async () => {
    const endMs = clock.nowMs() + MINUTE_MS;
    if (clock.nowMs() % DAY_MS < WORKDAY_MS) dueWrites += writesPerMinute;
    for (; dueWrites >= 1; dueWrites--) {
      await fs.write(ROOT, ino, randomInt(prng, blockCount) * BLOCK_SIZE, randomBytes(BLOCK_SIZE));
      hasChanged = true;
    }
    while (clock.nowMs() < endMs) {
      clock.advance(fs.isIdle ? endMs - clock.nowMs() : STEP_MS);
      await new Promise(setImmediate);
    }
  };

  let points: { id: number; atMs: number; isScheduled: true }[] = [];
  const updateHistory = async () => {
    const wallMs = clock.wallMs();
    const historyClock = {
      runningMs: clock.nowMs(),
      steps: [{ runningMs: 0, wallMs: wallMs - clock.nowMs() }],
    };
    const input = { historyClock, time: { wallMs, earliestMs: wallMs }, isNearlyFull: false };
    const { dropped } = planHistory({ periodMs: PERIOD_MS, points }, input);
    for (const { id } of dropped) await fs.snapshots.delete(id);
    points = points.filter((point) => !dropped.includes(point));
    if (!hasChanged) return;
    const { id } = await fs.snapshots.create(`_${wallMs}`);
    points.push({ id, atMs: wallMs, isScheduled: true });
    hasChanged = false;
  };

  const pools = [LAYOUT.metadataPool, LAYOUT.dataPool, CODED];
  const samples: number[] = [];
  while (clock.nowMs() < days * DAY_MS) {
    if (hasHistory) await updateHistory();
    for (let ms = 0; ms < SNAPSHOT_INTERVAL_MS; ms += MINUTE_MS) await runMinute();
    const sizes = pools.map(
      (pool) => describePool(cluster, pool).rawFactor * cluster.measure(pool),
    );
    samples.push(sizes.reduce((sum, size) => sum + size));
  }
  await fs.close();
  return samples;
}
