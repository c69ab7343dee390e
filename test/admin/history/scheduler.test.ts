import { setImmediate } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import {
  type HistoryAdapter,
  HistoryScheduler,
  type ScheduledKind,
} from "../../../admin/history/scheduler.ts";
import { saveUsage } from "../../../admin/history/usage.ts";
import { encodePartition } from "../../../admin/recovery/catalog-backup.ts";
import { decodeUtf8Lossy, utf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { createMemoryCoordinator } from "./memory-coordinator.ts";

const FULL_POOL = poolId(2);

function setUp(isReverted = false) {
  const clock = new FakeClock();
  const metadata = {
    mayHaveReverted: () => isReverted,
    nextMap: () => new Promise<void>(() => {}),
  };
  const runner = createJobRunner(clock, { metadata });
  const runs: string[] = [];
  const client = { ready: async () => {} };
  const open = vi.fn(
    async (): Promise<HistoryAdapter> => ({
      connection: {
        client,
        createJobRunner: () => runner,
      } as unknown as HistoryAdapter["connection"],
      measure: async () => undefined,
      async maintain({ name }, { isNearlyFull, doublings }) {
        if (name.startsWith("hung")) await new Promise(() => {});
        if (name === "failing") throw new Error("injected");
        runs.push(isNearlyFull || doublings ? `${name} sparsely` : name);
        return { points: [], untilMs: 0 };
      },
    }),
  );
  const parse = vi.fn<ScheduledKind["parse"]>((value) => {
    const name = decodeUtf8Lossy(value);
    if (name === "off") return undefined;
    const state = { maxBytes: 0, isRemoved: false, isIdle: false, fingerprint: "" };
    const metadataPool = name === "crowded" ? FULL_POOL : poolId(1);
    return { name, id: name, periodMs: 30_000, pools: [poolId(1), metadataPool], ...state };
  });
  const readPool: ScheduledKind["readPool"] = (pool) => ({ isNearlyFull: pool === FULL_POOL });
  const { client: zookeeper, nodes } = createMemoryCoordinator(clock);
  const scheduler = new HistoryScheduler(
    { name: "volume", noun: "volume", parse, open, readPool },
    zookeeper,
  );
  let partitions = new Map<string, Uint8Array>();
  const toPartition = (name: string) =>
    partitions.get(name) ?? encodePartition([{ key: utf8(name), value: utf8(name) }]);
  const run = async (names: string[], seconds: number, isDamaged = false) => {
    partitions = new Map(names.map((name) => [name, toPartition(name)]));
    const backup = { path: "", header: utf8("x"), version: 0, partitions, checksum: 0n, isDamaged };
    await scheduler.update(backup, new AbortController().signal);
    for (let second = 0; second < seconds; second++) {
      clock.advance(1_000);
      await setImmediate();
    }
    return runs.splice(0);
  };
  const exceedBudget = (id: string) => {
    const measured = { bytes: 2, liveBytes: 1, atMs: clock.wallMs() };
    return saveUsage(zookeeper, "volume", id, { measured, doublings: 7, isNearlyFull: false });
  };
  return { run, open, runner, nodes, exceedBudget, parse };
}

test("opens no connection until something has history", async () => {
  const { run, open } = setUp();
  await run(["off"], 10);
  expect(open).not.toHaveBeenCalled();
  expect(await run(["a", "off"], 1)).toEqual(["a"]);
});

test("schedules that hang or fail raise alerts, and do not stop the others", async () => {
  const { run, runner } = setUp();
  const broken = ["failing", ...Array.from({ length: 17 }, (_, index) => `hung${index}`)];
  expect((await run([...broken, "working"], 400)).length).toBeGreaterThan(75);
  expect(runner.alerts.map(({ code }) => code)).toEqual(broken.map(() => "JOB_FAILED"));
  expect(await run([], 10)).toEqual([]);
  expect(runner.alerts).toEqual([]);
});

test("a nearly full pool or an exceeded budget slows only its own subjects", async () => {
  const { run, exceedBudget } = setUp();
  await exceedBudget("busy");
  expect(await run(["a", "busy", "crowded"], 1)).toEqual([
    "a",
    "busy sparsely",
    "crowded sparsely",
  ]);
});

test("removes the records of a subject that is gone", async () => {
  const { run, nodes, exceedBudget } = setUp();
  await exceedBudget("b");
  await run(["a", "b"], 1);
  expect(nodes.size).toBe(3);
  await run(["a"], 0);
  expect([...nodes.keys()]).toEqual([expect.stringMatching(/\/a$/)]);
});

test("pauses while the catalog may have reverted", async () => {
  expect(await setUp(true).run(["a"], 10)).toEqual([]);
});

test("keeps the records of a subject that a damaged backup lacks", async () => {
  const { run, nodes } = setUp();
  await run(["a", "b"], 1);
  await run(["a"], 0, true);
  expect(nodes.size).toBe(2);
  expect(await run(["a", "b"], 1)).toEqual(["b"]);
});

test("spreads the first runs over the interval, and decodes only changed partitions", async () => {
  const { run, parse } = setUp();
  const names = Array.from({ length: 200 }, (_, index) => `${index}`);
  const first = await run(names, 1);
  expect(first.length).toBeLessThan(names.length / 2);
  parse.mockClear();
  const later = await run([...names, "new"], 4);
  expect(parse).toHaveBeenCalledOnce();
  expect(new Set([...first, ...later])).toEqual(new Set([...names, "new"]));
});
