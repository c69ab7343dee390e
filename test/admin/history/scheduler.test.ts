import { setImmediate } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { type HistoryAdapter, HistoryScheduler } from "../../../admin/history/scheduler.ts";
import { decodeUtf8Lossy, EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { bytes, encode, list, record } from "../../../cluster/wire/codec.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";

const partition = versioned(
  1,
  record({ entries: list(record({ key: bytes, value: bytes }), { max: 99 }) }),
);

function setUp(isReverted = false) {
  const clock = new FakeClock();
  const metadata = {
    mayHaveReverted: () => isReverted,
    nextMap: () => new Promise<void>(() => {}),
  };
  const runner = createJobRunner(clock, { metadata });
  const runs: string[] = [];
  const client = { ready: async () => ({ osds: new Map() }) };
  const open = vi.fn(
    async (): Promise<HistoryAdapter> => ({
      connection: {
        client,
        createJobRunner: () => runner,
      } as unknown as HistoryAdapter["connection"],
      async maintain({ name }) {
        if (name.startsWith("hung")) await new Promise(() => {});
        if (name === "failing") throw new Error("injected");
        runs.push(name);
      },
    }),
  );
  const parse = (value: Uint8Array) => {
    const name = decodeUtf8Lossy(value);
    return name === "off" ? undefined : { name, id: name, periodMs: 30_000 };
  };
  const zookeeper = {
    clock,
    sync: async () => {},
    getData: async () => ({ data: EMPTY_BYTES }),
  } as unknown as ZooKeeperClient;
  const scheduler = new HistoryScheduler({ noun: "volume", parse, open }, zookeeper);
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
  return { run, open, runner };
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

test("pauses while the catalog may have reverted", async () => {
  expect(await setUp(true).run(["a"], 10)).toEqual([]);
});
