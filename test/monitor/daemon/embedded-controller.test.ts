import { describe, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { ZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import {
  CONTROLLER_CLOSE_TIMEOUT_MS,
  CONTROLLER_RESTART_MS,
  superviseController,
} from "../../../monitor/daemon/embedded-controller.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";

interface Attempt {
  readonly fail: (error: unknown) => void;
  isClosed: boolean;
}

class FakeProcess {
  readonly scheduler = new Scheduler();
  readonly shutdown = new Shutdown(SILENT_LOG);
  readonly attempts: Attempt[] = [];
  readonly fatalErrors: unknown[] = [];
  closing: Promise<void> | undefined;

  constructor(startError?: Error) {
    superviseController({
      run: async ({ shutdown, fail }) => {
        const attempt: Attempt = { fail, isClosed: false };
        this.attempts.push(attempt);
        const close = () => {
          attempt.isClosed = true;
          fail(new ClusterError("INTERRUPTED", "closing"));
          return this.closing;
        };
        shutdown.register({ name: "it", phase: "drain", close });
        if (startError !== undefined) throw startError;
      },
      clock: virtualClock(this.scheduler),
      log: SILENT_LOG,
      shutdown: this.shutdown,
      fail: (error) => this.fatalErrors.push(error),
    });
  }

  async advanceClock(durationMs: number): Promise<void> {
    await this.scheduler.run(() => false, this.scheduler.nowMs + durationMs);
  }
}

const CORRUPT = new ClusterError("MAP_CORRUPT", "the map is corrupt");
const MISSING = new ZooKeeperError("NONODE", { operation: "multi" });

describe("an operational error in the embedded controller", () => {
  test.each([CORRUPT, MISSING])(
    "restarts the controller without ending the process: $code",
    async (error) => {
      const process = new FakeProcess();
      process.attempts[0]?.fail(error);
      process.attempts[0]?.fail(error);
      await process.advanceClock(CONTROLLER_RESTART_MS - 1);
      expect(process.attempts.map(({ isClosed }) => isClosed)).toEqual([true]);
      await process.advanceClock(2);
      expect(process.attempts.map(({ isClosed }) => isClosed)).toEqual([true, false]);
      expect(process.fatalErrors).toEqual([]);
    },
  );

  test("causes repeated restarts while it persists", async () => {
    const process = new FakeProcess(CORRUPT);
    await process.advanceClock(3 * CONTROLLER_RESTART_MS + 1);
    expect(process.attempts.map(({ isClosed }) => isClosed)).toEqual([true, true, true, true]);
    expect(process.fatalErrors).toEqual([]);
  });
});

test("a programming error in the controller ends the process", async () => {
  const bug = new TypeError("a bug");
  const process = new FakeProcess(bug);
  await process.advanceClock(CONTROLLER_RESTART_MS + 1);
  expect([process.fatalErrors, process.attempts.length]).toEqual([[bug], 1]);
});

describe("process shutdown", () => {
  test("closes the controller and does not restart it", async () => {
    const process = new FakeProcess();
    await process.shutdown.close();
    await process.advanceClock(CONTROLLER_RESTART_MS + 1);
    expect(process.attempts.map(({ isClosed }) => isClosed)).toEqual([true]);
    expect(process.fatalErrors).toEqual([]);
  });

  test("does not wait indefinitely for the controller to close", async () => {
    const process = new FakeProcess();
    process.closing = new Promise(() => {});
    let isClosed = false;
    const closed = process.shutdown.close().then(() => {
      isClosed = true;
    });
    await process.advanceClock(CONTROLLER_CLOSE_TIMEOUT_MS - 1);
    expect(isClosed).toBe(false);
    await process.advanceClock(2);
    await closed;
  });

  test("cancels a scheduled restart", async () => {
    const process = new FakeProcess();
    process.attempts[0]?.fail(CORRUPT);
    await process.advanceClock(1);
    await process.shutdown.close();
    await process.advanceClock(CONTROLLER_RESTART_MS + 1);
    expect(process.attempts.length).toBe(1);
  });
});
