import { expect, onTestFinished, test, vi } from "vitest";
import { randomBytes } from "../../../cluster/base/prng.ts";
import {
  FuzzRun,
  MIN_COVERAGE_REQUESTS,
  type RunOptions,
  SESSION_REQUESTS,
  SESSIONS_PER_SYSTEM,
  type Target,
} from "./runner.ts";

async function fuzz(handle: (bytes: Uint8Array) => boolean, options: Partial<RunOptions> = {}) {
  const target: Target = {
    weight: 1,
    requiredOperations: ["Echo"],
    *session(prng) {
      for (;;) {
        const bytes = randomBytes(prng, 4);
        yield {
          operation: "Echo",
          bytes,
          send: async () => ({ status: "", isSuccess: handle(bytes) }),
        };
      }
    },
  };
  let stops = 0;
  const start = async () => ({ targets: [target], stop: async () => void stops++ });
  const run = new FuzzRun({
    seed: 1,
    firstSession: 0,
    requests: MIN_COVERAGE_REQUESTS,
    durationMs: Infinity,
    start,
    ...options,
  });
  return { failure: await run.run(), sent: run.sent, stops };
}

test("sends exactly the requested number of requests and restarts the system periodically", async () => {
  const requests = SESSIONS_PER_SYSTEM * SESSION_REQUESTS + 7;
  expect(await fuzz(() => true, { requests })).toEqual({
    failure: undefined,
    sent: requests,
    stops: 2,
  });
});

test("replaying the reported session reproduces a failure", async () => {
  const buggy = ([first, second = 0]: Uint8Array) => {
    if (first === 0 && second < 32) throw new Error("bug");
    return true;
  };
  const { failure } = await fuzz(buggy);
  expect(failure?.reason).toBe("Echo: Error: bug");
  const firstSession = failure?.suspects[0]?.session ?? 0;
  expect((await fuzz(buggy, { firstSession, requests: SESSION_REQUESTS })).failure).toEqual(
    failure,
  );
});

test("fails if a required operation never succeeds", async () => {
  expect((await fuzz(() => false)).failure?.reason).toBe("operations that never succeeded: Echo");
});

test("the time limit starts once the system is up", async () => {
  let nowMs = 0;
  const clock = vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  onTestFinished(() => clock.mockRestore());
  const result = fuzz(() => true, { durationMs: 1_000, requests: 7 });
  // The run is now waiting for the system to start.
  nowMs = 2_000;
  expect((await result).sent).toBe(7);
});
