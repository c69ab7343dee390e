import { expect, test, vi } from "vitest";
import { sleep } from "../../../cluster/base/clock.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { HOUR_MS } from "../../../cluster/base/units.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { MemoryStore } from "../../admin/backup/memory-store.ts";
import type { SimEnv } from "../engine/process.ts";
import { runSeeds, seedsUpTo, sumCounter } from "../engine/seeds.ts";
import { runSimulation } from "../engine/simulation.ts";
import { backup } from "./backup.ts";
import { openRepository } from "./remote.ts";
import { BackupWorld } from "./runner.ts";
import type { Subject } from "./subjects.ts";

const INTERVAL_MS = 5_000;

type Plan = Omit<Subject, "id" | "items" | "createdMs"> & {
  readonly itemCount: number;
  /** The volume is a clone whose parent is not backed up. */
  readonly isClone?: boolean;
};

const write = ({ subjects }: BackupWorld) => subjects.write();

/** Makes one run, and calls `act` every `periodMs`. Returns the times of each subject's backups. */
async function runOnce(
  plans: readonly Plan[],
  periodMs: number,
  act: (world: BackupWorld, count: number) => void,
  { convergeMs = 240_000, prepare = (_: BackupWorld) => {} } = {},
) {
  const timesMs = new Map<string, number[]>();
  const { outcome, reason } = await runSimulation(1, {
    ...{ name: "one backup run", description: "", tolerates: [] },
    ...{ faultPhaseMs: { min: 0, max: 0 }, convergeMs },
    build(simulation) {
      const world = new BackupWorld(simulation, { intervalMs: INTERVAL_MS, keepMs: INTERVAL_MS });
      for (const plan of plans) {
        const details = { ...plan, createdMs: 0 };
        world.subjects.create(details, plan.itemCount);
        if (plan.isClone) world.subjects.clone(plan.name, details);
      }
      prepare(world);
      const schedule = (count: number) =>
        simulation.scheduler.after(periodMs, () => {
          act(world, count);
          schedule(count + 1);
        });
      schedule(1);
      let isDone = false;
      const boot = async (env: SimEnv<never>) => {
        expect((await world.run(env, true)).problems).toEqual([]);
        for (const { id, name } of world.subjects.image.subjects)
          timesMs.set(name, world.protectedMs.get(id) ?? []);
        expect(world.subjects.heldIds).toEqual(new Set());
        isDone = true;
      };
      simulation.process<never>({ name: peerName("client.runner"), streams: world.streams, boot });
      return { isConverged: () => isDone };
    },
  });
  expect({ outcome, reason }).toEqual({ outcome: "passed", reason: "" });
  return timesMs;
}

test("the first seeds pass, and reach each kind of fault", async () => {
  const summaries = await runSeeds(backup, seedsUpTo(12));
  for (const name of [
    ...["lostLocks", "rollbacks", "failovers", "expired", "slices", "lateRequests", "deletions"],
    ...["extendedLocks", "refusedDeletions", "sharing", "sharedRetirements"],
  ])
    expect(sumCounter(summaries, name), name).toBeGreaterThan(0);
}, 180_000);

test("a seed reproduces its run exactly", async () => {
  const { digest } = await runSimulation(1, backup());
  expect(await runSimulation(1, backup())).toMatchObject({ digest });
}, 60_000);

test("P30: a small subject keeps its schedule during large first backups", async () => {
  const timesMs = await runOnce(
    [
      { kind: "bucket", name: "small", isLarge: false, itemCount: 2 },
      { kind: "bucket", name: "tree", isLarge: true, itemCount: 50 },
      { kind: "volume", name: "image", isLarge: true, itemCount: 50 },
    ],
    3_000,
    write,
  );
  const small = timesMs.get("small") ?? [];
  const gapsMs = small.slice(1).map((timeMs, index) => timeMs - (small[index] ?? 0));
  expect(gapsMs.length).toBeGreaterThan(5);
  // A round waits for the end of the current turn, whose slice is one interval here.
  expect(Math.max(...gapsMs)).toBeLessThan(3 * INTERVAL_MS);
  for (const name of ["tree", "image"]) expect(timesMs.get(name)).not.toEqual([]);
}, 60_000);

test("P30: a run ends even if every backup takes longer than the interval", async () => {
  // The smaller subjects are queued again, and still open when the last first backup ends.
  const plan = { kind: "fs", isLarge: true } as const;
  const timesMs = await runOnce(
    [30, 35, 45].map((itemCount) => ({ ...plan, itemCount, name: `fs${itemCount}` })),
    100,
    write,
  );
  expect([...timesMs.values()].flat().length).toBeGreaterThanOrEqual(3);
  // The largest first backup ends last, and no later round queues it again.
  expect(timesMs.get("fs45")).toHaveLength(1);
}, 60_000);

test("P29: consecutive slices have new IDs, and one timeline even if its marker is lost", async () => {
  // A tree that seems small takes no turns, so no round issues an ID between its slices.
  const plan = { kind: "fs", name: "a", isLarge: true, itemCount: 30, measuredBytes: 1 } as const;
  const marker = `${openRepository(new MemoryStore()).directory}timeline-trees`;
  const timesMs = await runOnce([plan], 1_000, ({ remote }) => remote.bucket.remove(marker));
  expect(timesMs.get("a")).toHaveLength(1);
}, 60_000);

test("P29: a new subject waits for the open backup of its namesake", async () => {
  const plan = { kind: "fs", name: "a", isLarge: true, itemCount: 40 } as const;
  await runOnce([plan], 4_000, ({ subjects }, count) => {
    if (count === 1) subjects.create({ ...plan, isLarge: false, createdMs: 0 }, 1);
  });
}, 60_000);

test("P29: the series of a removed subject is retired only after its open backup", async () => {
  const plan = { kind: "volume", name: "a", isLarge: true, itemCount: 40 } as const;
  await runOnce([plan], 4_000, ({ subjects }) => subjects.remove("a"));
}, 60_000);

test("P33: the shared series of a removed clone is retired only after its open backup", async () => {
  const plan = { kind: "volume", name: "a", isLarge: true, itemCount: 60, isClone: true } as const;
  await runOnce([plan], 4_000, ({ subjects }) => subjects.remove("a"));
}, 60_000);

test("a backup that ends during the renewal of its hold leaves no hold", async () => {
  const renewing = new Latch();
  const prepare = ({ subjects }: BackupWorld) => {
    const open = subjects.open.bind(subjects);
    vi.spyOn(subjects, "open").mockImplementation((env, ...rest) => {
      const subject = open(env, ...rest);
      let holdCount = 0;
      return {
        ...subject,
        async hold() {
          holdCount += 1;
          if (holdCount > 1) {
            renewing.release();
            await sleep(env.clock, 60_000);
          }
          await subject.hold?.();
        },
        withSource: (id, body) => renewing.released.then(() => subject.withSource(id, body)),
      };
    });
  };
  const plan = { kind: "bucket", name: "a", isLarge: false, itemCount: 1 } as const;
  const timesMs = await runOnce([plan], HOUR_MS, () => {}, { convergeMs: HOUR_MS, prepare });
  expect(timesMs.get("a")).toHaveLength(1);
}, 60_000);
