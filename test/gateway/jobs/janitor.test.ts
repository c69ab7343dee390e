import { expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Janitor, type Job } from "../../../gateway/jobs/janitor.ts";
import { ADDRESSES, ClientWorld } from "../../cluster/zookeeper/client/client-fixture.ts";

async function start() {
  const world = new ClientWorld();
  await world.start(...ADDRESSES);
  const failures: unknown[] = [];
  const janitor = (name: string, run: Job["run"], runsOnEveryGateway = false) =>
    new Janitor({
      tree: world.client(),
      clock: world.clock,
      log: SILENT_LOG,
      name,
      fail: (error) => failures.push(error),
      jobs: [
        { name: "the job", everyMs: 1_000, failureCode: "GC_FAILED", run, runsOnEveryGateway },
      ],
    });
  return { world, janitor, failures };
}

test("one gateway does the work, and the next one when that stops", async () => {
  const { world, janitor } = await start();
  const done: string[] = [];
  const note = (name: string) => async () => void done.push(name);
  const first = janitor("a", note("a"));
  await world.pass(2_500);
  const second = janitor("b", note("b"));
  await world.pass(2_000);
  expect(new Set(done)).toEqual(new Set(["a"]));
  expect(done.length).toBeGreaterThan(2);
  await world.until(first.stop());
  done.length = 0;
  await world.pass(3_000);
  expect(new Set(done)).toEqual(new Set(["b"]));
  await world.until(second.stop());
});

test("retries a job after an error; a failed assertion ends the process", async () => {
  const { world, janitor, failures } = await start();
  const errors = [new ClusterError("TIMEOUT", "busy"), new AssertionError("wrong")];
  let runs = 0;
  const running = janitor("a", async () => {
    runs += 1;
    throw errors[runs - 1];
  });
  await world.pass(5_000);
  expect([runs, failures]).toEqual([2, [errors[1]]]);
  await world.until(running.stop());
});

test("who is stopped in the middle of a job is told, and waited for", async () => {
  const { world, janitor } = await start();
  const said: string[] = [];
  const running = janitor(
    "a",
    (signal) =>
      new Promise((resolve) => {
        said.push("begun");
        signal.addEventListener("abort", () => {
          said.push("told");
          world.clock.after(100, resolve);
        });
      }),
  );
  await world.pass(1_000);
  await world.until(running.stop().then(() => said.push("stopped")));
  expect(said).toEqual(["begun", "told", "stopped"]);
});

test("a job that nothing can end keeps nobody from stopping", async () => {
  const { world, janitor } = await start();
  let isBegun = false;
  const running = janitor("a", () => {
    isBegun = true;
    return new Promise(() => {});
  });
  await world.pass(1_000);
  expect(isBegun).toBe(true);
  await world.until(running.stop());
});

test("a job can run on every gateway, until that gateway stops", async () => {
  const { world, janitor } = await start();
  const ran = new Set<string>();
  const janitors = ["a", "b"].map((name) => janitor(name, async () => void ran.add(name), true));
  await world.pass(2_500);
  expect([...ran]).toEqual(["a", "b"]);
  await world.until(Promise.all(janitors.map((each) => each.stop())));
  ran.clear();
  await world.pass(2_500);
  expect([...ran]).toEqual([]);
});
