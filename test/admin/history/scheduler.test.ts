import { setImmediate } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { type HistoryAdapter, HistoryScheduler } from "../../../admin/history/scheduler.ts";
import { decodeUtf8Lossy, utf8 } from "../../../cluster/base/bytes.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { bytes, encode, list, record } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { buildOsdMap } from "../../cluster/map/osd-map-fixture.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { createMemoryCoordinator } from "./memory-coordinator.ts";

const partition = versioned(
  1,
  record({ entries: list(record({ key: bytes, value: bytes }), { max: 99 }) }),
);

const TREE = { racks: 1, hosts: 8, osds: 4 };
const POOLS = [{ pgNum: 1 }, { pgNum: 1 }];

function setUp(isReverted = false, map = buildOsdMap(TREE, { pools: POOLS })) {
  const clock = new FakeClock();
  const metadata = {
    mayHaveReverted: () => isReverted,
    nextMap: () => new Promise<void>(() => {}),
  };
  const runner = createJobRunner(clock, { metadata });
  const runs: string[] = [];
  const client = { ready: async () => map };
  const open = vi.fn(
    async (): Promise<HistoryAdapter> => ({
      connection: {
        client,
        createJobRunner: () => runner,
      } as unknown as HistoryAdapter["connection"],
      async maintain({ name }, { isNearlyFull }) {
        if (name.startsWith("hung")) await new Promise(() => {});
        if (name === "failing") throw new Error("injected");
        runs.push(isNearlyFull ? `${name} sparsely` : name);
        return { points: [], untilMs: 0 };
      },
    }),
  );
  const parse = (value: Uint8Array) => {
    const name = decodeUtf8Lossy(value);
    const pools = [poolId(name === "b" ? 2 : 1)];
    return name === "off" ? undefined : { name, id: name, periodMs: 30_000, pools };
  };
  const { client: zookeeper, nodes } = createMemoryCoordinator(clock);
  const scheduler = new HistoryScheduler(
    { name: "volume", noun: "volume", parse, open },
    zookeeper,
  );
  const run = async (names: string[], seconds: number) => {
    const entries = names.map((name) => ({ key: utf8(name), value: utf8(name) }));
    const partitions = new Map([["0", encode(partition, { entries })]]);
    const backup = { path: "", header: utf8("x"), version: 0, partitions };
    await scheduler.update(backup, new AbortController().signal);
    for (let second = 0; second < seconds; second++) {
      clock.advance(1_000);
      await setImmediate();
    }
    return runs.splice(0);
  };
  return { run, open, runner, nodes };
}

test("opens no connection until something has history", async () => {
  const { run, open } = setUp();
  await run(["off"], 10);
  expect(open).not.toHaveBeenCalled();
  expect(await run(["a", "off"], 1)).toEqual(["a"]);
});

test("schedules that hang or fail raise alerts, and do not stop the others", async () => {
  const { run, runner } = setUp();
  const broken = ["failing", "hung1", "hung2", "hung3", "hung4", "hung5"];
  expect((await run([...broken, "working"], 400)).length).toBeGreaterThan(75);
  expect(runner.alerts.map(({ code }) => code)).toEqual(broken.map(() => "JOB_FAILED"));
  expect(await run([], 10)).toEqual([]);
  expect(runner.alerts).toEqual([]);
});

test.each(["nearfull", "backfillfull", "full"] as const)(
  "a %s OSD affects only its own pools",
  async (fullness) => {
    const map = buildOsdMap(TREE, { pools: POOLS });
    const osdsOf = (id: number) => placementOf(map).pgToUp({ pool: poolId(id), seed: 0 }).osds;
    const full = osdsOf(1).find((osd) => !osdsOf(2).includes(osd));
    const osds = new Map(
      [...map.osds].map(([id, info]) => [id, id === full ? { ...info, fullness } : info]),
    );
    expect(await setUp(false, { ...map, osds }).run(["a", "b"], 1)).toEqual(["a sparsely", "b"]);
  },
);

test("removes the idle spans of a subject that is gone", async () => {
  const { run, nodes } = setUp();
  await run(["a", "b"], 1);
  expect(nodes.size).toBe(2);
  await run(["a"], 0);
  expect([...nodes.keys()]).toEqual([expect.stringMatching(/\/a$/)]);
});

test("pauses while the catalog may have reverted", async () => {
  expect(await setUp(true).run(["a"], 10)).toEqual([]);
});
