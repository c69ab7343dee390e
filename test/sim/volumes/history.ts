/** Runs the history schedule beside the other workloads, and restores random retained times. */
import { maintainVolume } from "../../../admin/history/volume-schedule.ts";
import { VolumeHistory } from "../../../admin/history/volumes.ts";
import { timelineOf } from "../../../block/volume/history.ts";
import { isRemoved, type VolumeRecord, visibleNameOf } from "../../../block/volume/record.ts";
import { randomBetween, randomChance, randomInt, randomPick } from "../../../cluster/base/prng.ts";
import type { Actor } from "./actor.ts";
import { type Interval, SnapshotModel } from "./model.ts";
import { repeat, type WorkloadOptions } from "./workload.ts";

/** The longer period is just enough for thinning. */
export const PERIODS_MS = [30_000, 70_000];
const INTERVAL_MS = 5_000;

/** Only one process may run this, because it predicts which point a restore chooses. */
export function runHistorian(actor: Actor, options: WorkloadOptions): Promise<void> {
  const { prng } = actor.env;
  const { model } = actor.world;
  // The new revision defeats the late requests of an earlier attempt.
  const settle = (volume: VolumeRecord) =>
    actor.volumes.catalog.update(volume, (old) => ({ ...old }));
  return repeat(actor, { ...options, thinkMsMean: options.thinkMsMean / 3 }, async () => {
    const all = await actor.listRecords();
    const records = randomChance(prng, 0.3) ? all : all.filter((each) => !isRemoved(each));
    if (records.length === 0) return;
    const before = await settle(randomPick(prng, records));
    if (before.historyMs === undefined) {
      const history = new VolumeHistory(actor.volumes);
      return await history.setPeriod(before.name, randomPick(prng, PERIODS_MS), () => {});
    }
    const start = model.tick();
    const nowMs = await maintain(actor, before);
    const run = { start, end: model.tick() };
    const { volume, points } = timelineOf(await settle(before));
    const old = timelineOf(before).points;
    if (old[0] && old[0].atMs !== points[0]?.atMs) checkExpiry(actor, volume, nowMs);
    if (points.length === 0 || randomChance(prng, 0.5)) return;
    const index = randomInt(prng, points.length);
    const usedMs = points[index]?.atMs ?? 0;
    const untilMs = points[index + 1]?.atMs;
    if (untilMs === usedMs) return;
    // If a due run took no snapshot, the last point must have the data of that run.
    const wasDue = !isRemoved(volume) && nowMs - (old.at(-1)?.atMs ?? 0) > INTERVAL_MS;
    const wasSkipped = wasDue && untilMs === undefined && usedMs === old.at(-1)?.atMs;
    const during = wasSkipped ? run : model.intervalAt(usedMs);
    const atMs = untilMs === undefined ? usedMs : randomBetween(prng, usedMs, untilMs - 1);
    await restore(actor, volume, atMs, during);
  });
}

/** Returns the time at which the run started. */
export async function maintain({ volumes, env }: Actor, volume: VolumeRecord): Promise<number> {
  const { wallMs } = await volumes.catalog.readTime();
  const historyClock = { runningMs: wallMs, steps: [{ runningMs: 0, wallMs: 0 }] };
  const { signal } = new AbortController();
  await maintainVolume(volumes, env.clock, volume, { historyClock, signal, isNearlyFull: false });
  return wallMs;
}

function checkExpiry({ world }: Actor, volume: VolumeRecord, nowMs: number): void {
  const { points, removedAtMs = Infinity, periodMs } = timelineOf(volume);
  world.model.count("expiry");
  if ((points[0]?.atMs ?? removedAtMs) > nowMs - periodMs)
    world.reportViolation(`the history of ${volume.name} expired early`);
}

async function restore(actor: Actor, volume: VolumeRecord, atMs: number, during: Interval) {
  const { model } = actor.world;
  const isInPlace = randomChance(actor.env.prng, 0.5);
  const name = isInPlace ? visibleNameOf(volume) : `restored${model.tick()}`;
  await actor.restore(volume, atMs, name, new SnapshotModel(model.volume(volume.id), during));
  const disk = await actor.attach(name);
  await disk.readAll().finally(() => disk.close());
  if (isInPlace) return;
  await actor.remove(name);
  await new VolumeHistory(actor.volumes).purge({ name, path: "" }, Infinity);
}
