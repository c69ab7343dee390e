import { expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { type Job, JobRunner } from "../../../gateway/jobs/job-runner.ts";
import { ADDRESSES, ClientFixture } from "../../cluster/zookeeper/client/client-fixture.ts";

async function start() {
  const fixture = new ClientFixture();
  await fixture.start(...ADDRESSES);
  const failures: unknown[] = [];
  const startRunner = (name: string, run: Job["run"], runsOnEveryGateway = false) =>
    new JobRunner({
      zookeeper: fixture.client(),
      clock: fixture.clock,
      log: SILENT_LOG,
      name,
      fail: (error) => failures.push(error),
      jobs: [
        { name: "the job", intervalMs: 1_000, failureCode: "GC_FAILED", run, runsOnEveryGateway },
      ],
    });
  return { fixture, startRunner, failures };
}

test("only the elected gateway runs a job, and another takes over when it stops", async () => {
  const { fixture, startRunner } = await start();
  const done: string[] = [];
  const note = (name: string) => async () => void done.push(name);
  const first = startRunner("a", note("a"));
  await fixture.advanceClock(2_500);
  const second = startRunner("b", note("b"));
  await fixture.advanceClock(2_000);
  expect(new Set(done)).toEqual(new Set(["a"]));
  expect(done.length).toBeGreaterThan(2);
  await fixture.until(first.stop());
  done.length = 0;
  await fixture.advanceClock(3_000);
  expect(new Set(done)).toEqual(new Set(["b"]));
  await fixture.until(second.stop());
});

test("retries a job after an error; a failed assertion ends the process", async () => {
  const { fixture, startRunner, failures } = await start();
  const errors = [new ClusterError("TIMEOUT", "busy"), new AssertionError("wrong")];
  let runs = 0;
  const running = startRunner("a", async () => {
    runs += 1;
    throw errors[runs - 1];
  });
  await fixture.advanceClock(5_000);
  expect([runs, failures]).toEqual([2, [errors[1]]]);
  await fixture.until(running.stop());
});

test("stop aborts a running job and waits for it", async () => {
  const { fixture, startRunner } = await start();
  const events: string[] = [];
  const running = startRunner(
    "a",
    (signal) =>
      new Promise((resolve) => {
        events.push("begun");
        signal.addEventListener("abort", () => {
          events.push("told");
          fixture.clock.after(100, resolve);
        });
      }),
  );
  await fixture.advanceClock(1_000);
  await fixture.until(running.stop().then(() => events.push("stopped")));
  expect(events).toEqual(["begun", "told", "stopped"]);
});

test("stop does not hang on a job that ignores the abort signal", async () => {
  const { fixture, startRunner } = await start();
  let hasStarted = false;
  const running = startRunner("a", () => {
    hasStarted = true;
    return new Promise(() => {});
  });
  await fixture.advanceClock(1_000);
  expect(hasStarted).toBe(true);
  await fixture.until(running.stop());
});

test("a job can run on every gateway, until that gateway stops", async () => {
  const { fixture, startRunner } = await start();
  const ran = new Set<string>();
  const runners = ["a", "b"].map((name) => startRunner(name, async () => void ran.add(name), true));
  await fixture.advanceClock(2_500);
  expect([...ran]).toEqual(["a", "b"]);
  await fixture.until(Promise.all(runners.map((each) => each.stop())));
  ran.clear();
  await fixture.advanceClock(2_500);
  expect([...ran]).toEqual([]);
});
