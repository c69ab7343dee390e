import { expect, test } from "vitest";
import { AssertionError, assert } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { IdleFlagWriter } from "../../../cluster/coordination/idle-flag.ts";
import { IDLE_PATH } from "../../../cluster/coordination/paths.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { jobReport } from "../../../cluster/message/job-report.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import type { Stat } from "../../../cluster/zookeeper/protocol/records.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { clockCheck } from "../../../gateway/jobs/clock-check.ts";
import { type GatewayJob, startGatewayJobs } from "../../../gateway/jobs/gateway-jobs.ts";
import { WHOLE_POOL } from "../../../gateway/store/marks.ts";
import { ADDRESSES, ClientFixture } from "../../cluster/zookeeper/client/client-fixture.ts";
import { FakeClock } from "../store/fake-cluster.ts";

async function start() {
  const fixture = new ClientFixture();
  await fixture.start(...ADDRESSES);
  const failures: unknown[] = [];
  const startRunner = (name: string, run: GatewayJob["run"], runsOnEveryGateway = false) =>
    startGatewayJobs(
      {
        client: fixture.client(),
        log: SILENT_LOG,
        name,
        label: name,
        fail: (error) => failures.push(error),
      },
      [{ name: "the job", deletesData: false, intervalMs: 1_000, run, runsOnEveryGateway }],
    );
  return { fixture, startRunner, failures };
}

test("only the first gateway runs a job, and another takes over when it stops", async () => {
  const { fixture, startRunner } = await start();
  const runs: string[] = [];
  const recordRun = (name: string) => async () => void runs.push(name);
  const first = startRunner("a", recordRun("a"));
  await fixture.advanceClock(2_500);
  const second = startRunner("b", recordRun("b"));
  await fixture.advanceClock(2_000);
  expect(new Set(runs)).toEqual(new Set(["a"]));
  expect(runs.length).toBeGreaterThan(2);
  await fixture.until(first.stop());
  runs.length = 0;
  await fixture.advanceClock(3_000);
  expect(new Set(runs)).toEqual(new Set(["b"]));
  await fixture.until(second.stop());
});

test("retries a job after an error; a failed assertion ends the process", async () => {
  const { fixture, startRunner, failures } = await start();
  const errors = [new ClusterError("TIMEOUT", "busy"), new AssertionError("wrong")];
  let runs = 0;
  const runner = startRunner("a", async () => {
    runs += 1;
    throw errors[runs - 1];
  });
  await fixture.advanceClock(5_000);
  expect(failures).toEqual([errors[1]]);
  await fixture.until(runner.stop());
});

test("stop does not hang on a job that ignores the abort signal", async () => {
  const { fixture, startRunner } = await start();
  let hasStarted = false;
  const runner = startRunner("a", () => {
    hasStarted = true;
    return new Promise(() => {});
  });
  await fixture.advanceClock(1_000);
  expect(hasStarted).toBe(true);
  await fixture.until(runner.stop());
});

test("a job can run on every gateway, until that gateway stops", async () => {
  const { fixture, startRunner } = await start();
  const ran = new Set<string>();
  const runners = ["a", "b"].map((name) => startRunner(name, async () => void ran.add(name), true));
  await fixture.advanceClock(2_500);
  expect([...ran].toSorted()).toEqual(["a", "b"]);
  await fixture.until(Promise.all(runners.map((each) => each.stop())));
  ran.clear();
  await fixture.advanceClock(2_500);
  expect([...ran]).toEqual([]);
});

test("gateways divide the pool, and take over the share of one that stops", async () => {
  const { fixture, startRunner } = await start();
  const shares: Record<string, string> = {};
  const join = (name: string) =>
    startRunner(
      name,
      async (_signal, _alerts, { index, count }) => {
        shares[name] = `${index} of ${count}`;
      },
      true,
    );
  const [first, second] = [join("a"), join("b")];
  await fixture.advanceClock(2_500);
  expect(shares).toEqual({ a: "0 of 2", b: "1 of 2" });
  await fixture.until(first.stop());
  await fixture.advanceClock(2_500);
  expect(shares).toMatchObject({ b: "0 of 1" });
  await fixture.until(second.stop());
});

test("the first gateway continues a job while the monitors are down", async () => {
  const { fixture, startRunner } = await start();
  const ran = new Set<string>();
  for (const name of ["b", "a"]) {
    startRunner(name, async () => void ran.add(name));
    await fixture.advanceClock(2_500);
  }
  for (const address of ADDRESSES) await fixture.kill(address);
  await fixture.advanceClock(60_000);
  ran.clear();
  await fixture.advanceClock(2_500);
  expect([...ran]).toEqual(["a"]);
});

async function startIdle() {
  const fixture = new ClientFixture();
  await fixture.start(...ADDRESSES);
  const controller = fixture.client();
  await fixture.until(ensurePath(controller, "/kelp"));
  const flag = new IdleFlagWriter(controller);
  const runCounts = { resting: 0, other: 0 };
  const createJob = (name: keyof typeof runCounts) => ({
    name,
    deletesData: false,
    intervalMs: 5_000,
    run: async () => runCounts[name]++,
  });
  const options = { client: fixture.client(), log: SILENT_LOG, name: "a", label: "a" };
  startGatewayJobs({ ...options, fail: (error) => expect.unreachable(String(error)) }, [
    { ...createJob("resting"), idleIntervalMs: 60_000 },
    createJob("other"),
  ]);
  const countRuns = async (durationMs: number) => {
    Object.assign(runCounts, { resting: 0, other: 0 });
    await fixture.advanceClock(durationMs);
    return { ...runCounts };
  };
  await fixture.until(flag.write(true));
  await fixture.advanceClock(10_000);
  return { fixture, controller, flag, countRuns, runCounts };
}

test("a job rests while the cluster is idle, and runs as soon as it is not", async () => {
  const { fixture, flag, countRuns, runCounts } = await startIdle();
  const whileIdle = await countRuns(90_000);
  expect(whileIdle.resting).toBe(1);
  expect(whileIdle.other).toBeGreaterThan(10);
  await fixture.until(flag.write(false));
  await fixture.advanceClock(500);
  expect(runCounts.resting).toBe(2);
  expect((await countRuns(30_000)).resting).toBeGreaterThan(3);
});

test("a job stops resting when the controller's session ends", async () => {
  const { fixture, controller, countRuns } = await startIdle();
  await fixture.until(controller.close());
  expect((await countRuns(30_000)).resting).toBeGreaterThan(3);
});

test("a job does not rest while the monitors are down", async () => {
  const { fixture, countRuns } = await startIdle();
  for (const address of ADDRESSES) await fixture.kill(address);
  expect((await countRuns(30_000)).resting).toBeGreaterThan(3);
});

test("the controller removes an idle flag that its predecessor creates late", async () => {
  const { fixture, controller, flag } = await startIdle();
  const successor = new IdleFlagWriter(fixture.client());
  for (let count = 0; count < 2; count++) await fixture.until(successor.write(false));
  await fixture.advanceClock(500);
  await fixture.until(flag.write(true));
  await fixture.advanceClock(500);
  expect(await fixture.until(controller.exists(IDLE_PATH))).toBeDefined();
  await fixture.until(successor.write(false));
  await fixture.advanceClock(500);
  expect(await fixture.until(controller.exists(IDLE_PATH))).toBeUndefined();
});

test("JobAlerts counts every alert but truncates the report to fit in a znode", () => {
  const alerts = new JobAlerts();
  for (let count = 0; count < 500; count++) alerts.raise("GC_FAILED", `x${"🌿".repeat(1_000)}`);
  expect(alerts.all).toMatchObject([{ code: "GC_FAILED", count: 500 }]);
  expect(encode(jobReport, { alerts: alerts.all }).byteLength).toBeLessThan(64 << 10);
});

test("JobAlerts catches errors, but not failed assertions", async () => {
  const alerts = new JobAlerts();
  await alerts.isolate("GC_FAILED", "shard 1", () => Promise.reject(new Error("corrupt")));
  const broken = alerts.isolate("GC_FAILED", "shard 2", async () => assert(false, "invariant"));
  await expect(broken).rejects.toThrow("invariant");
  expect(alerts.all).toEqual([{ code: "GC_FAILED", count: 1, details: ["shard 1: corrupt"] }]);
});

test.each([
  ["reports a fast clock", -90_000, 0, ["the gateway on h1 is 90 s ahead of the leading monitor"]],
  ["reports a slow clock", 90_000, 0, ["the gateway on h1 is 90 s behind the leading monitor"]],
  ["tolerates a minute", 60_000, 0, []],
  ["does not mistake latency for skew", 90_000, 180_000, []],
])("the clock check %s", async (_, monitorOffsetMs, latencyMs, expected) => {
  const clock = new FakeClock();
  const setData = async () => {
    const mtime = clock.wallMs() + monitorOffsetMs;
    clock.advance(latencyMs);
    return { mtime } as Stat;
  };
  const alerts = new JobAlerts();
  await clockCheck({ setData }, clock, "h1").run(new AbortController().signal, alerts, WHOLE_POOL);
  expect(alerts.all.flatMap(({ details }) => details)).toEqual(expected);
});
