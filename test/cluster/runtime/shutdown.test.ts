import { type ChildProcess, spawn } from "node:child_process";
import { EventEmitter } from "node:events";
import { createInterface } from "node:readline";
import { setImmediate } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { EXIT_BUG, EXIT_FAILED } from "../../../cluster/base/error.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import {
  exitOnSignals,
  type Phase,
  type ProcessLike,
  Shutdown,
} from "../../../cluster/runtime/shutdown.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";

describe("closing", () => {
  let shutdown: Shutdown;
  let closed: string[];

  beforeEach(() => {
    shutdown = new Shutdown(SILENT_LOG);
    closed = [];
  });

  const component = (name: string, phase: Phase) => ({
    name,
    phase,
    close: async () => {
      await Promise.resolve();
      closed.push(name);
    },
  });

  test("runs the phases in order, closing the newest component first", async () => {
    shutdown.register(component("meta", "close stores"));
    shutdown.register(component("extent", "close stores"));
    shutdown.register(component("http", "stop accepting"));
    shutdown.register(component("loop", "drain"));
    shutdown.register(component("wire", "stop accepting"));
    expect(shutdown.openComponents).toEqual(["meta", "extent", "http", "loop", "wire"]);
    await shutdown.close();
    expect(closed).toEqual(["wire", "http", "loop", "extent", "meta"]);
    expect(shutdown.openComponents).toEqual([]);
  });

  test("is idempotent", async () => {
    shutdown.register(component("store", "close stores"));
    await Promise.all([shutdown.close(), shutdown.close()]);
    await shutdown.close();
    expect(closed).toEqual(["store"]);
  });

  test("continues after a failure and reports all failures", async () => {
    const failures = [new Error("store"), new Error("loop")];
    shutdown.register(component("first", "close stores"));
    shutdown.register({
      name: "store",
      phase: "close stores",
      close: () => Promise.reject(failures[0]),
    });
    shutdown.register({
      name: "loop",
      phase: "drain",
      close: () => {
        throw failures[1];
      },
    });
    const error = await shutdown.close().catch((reason: unknown) => reason);
    expect(error).toMatchObject({ errors: [failures[1], failures[0]] });
    expect(closed).toEqual(["first"]);
  });

  test("rejects later registrations", async () => {
    await shutdown.close();
    const register = () => shutdown.register(component("late", "close stores"));
    expect(register).toThrow(expect.objectContaining({ code: "INTERRUPTED" }));
  });
});

/** Records exit codes instead of exiting. */
class FakeProcess extends EventEmitter implements ProcessLike {
  readonly exits: number[] = [];

  exit(code: number): void {
    this.exits.push(code);
  }
}

function setUp() {
  const scheduler = new Scheduler();
  const process = new FakeProcess();
  const lines: string[] = [];
  let flushedLines = 0;
  const write = (message: string): void => {
    lines.push(message);
  };
  const log = {
    ...SILENT_LOG,
    error: write,
    info: write,
    flush: () => {
      flushedLines = lines.length;
    },
  };
  const shutdown = new Shutdown(log);
  const clock = virtualClock(scheduler);
  const stop = exitOnSignals({ shutdown, process, clock, log, deadlineMs: 5_000 });
  return { scheduler, process, lines, shutdown, stop, flushed: () => flushedLines };
}

/** A component that finishes closing when the test calls `finish`. */
function slowComponent(name: string) {
  const latch = new Latch();
  const component = { name, phase: "close stores" as const, close: () => latch.released };
  return { component, finish: latch.release };
}

describe("a process", () => {
  test.each(["SIGINT", "SIGTERM"] as const)("closes on %s and exits with 0", async (signal) => {
    const { process, shutdown } = setUp();
    process.emit(signal);
    await shutdown.close();
    await setImmediate();
    expect(process.exits).toEqual([0]);
  });

  test.each([
    ["SIGINT", 130],
    ["SIGTERM", 143],
  ] as const)("exits at once on a second signal, %s with %d", async (second, code) => {
    const { process, shutdown } = setUp();
    shutdown.register(slowComponent("store").component);
    process.emit("SIGTERM");
    await setImmediate();
    expect(process.exits).toEqual([]);
    process.emit(second);
    expect(process.exits).toEqual([code]);
  });

  test("logs the hung components at the deadline and exits with failure", async () => {
    const { scheduler, process, lines, shutdown, flushed } = setUp();
    shutdown.register({ name: "journal", phase: "close stores", close: () => {} });
    shutdown.register(slowComponent("store").component);
    shutdown.register({ name: "http", phase: "stop accepting", close: () => {} });
    process.emit("SIGTERM");
    await setImmediate();
    await scheduler.run(() => false, 4_999);
    expect(process.exits).toEqual([]);
    await scheduler.run(() => false, 5_000);
    expect(process.exits).toEqual([EXIT_FAILED]);
    expect(lines.at(-1)).toMatch(/5000 ms.*: journal, store$/);
    expect(flushed()).toBe(lines.length);
  });

  test("cancels the deadline after a clean shutdown", async () => {
    const { scheduler, process, shutdown } = setUp();
    const { component, finish } = slowComponent("store");
    shutdown.register(component);
    process.emit("SIGTERM");
    finish();
    await setImmediate();
    await scheduler.run(() => false, 60_000);
    expect(process.exits).toEqual([0]);
  });

  test("exits with failure if a component fails to close", async () => {
    const { process, shutdown } = setUp();
    const close = () => Promise.reject(new Error("disk"));
    shutdown.register({ name: "store", phase: "close stores", close });
    process.emit("SIGTERM");
    await setImmediate();
    expect(process.exits).toEqual([EXIT_FAILED]);
  });

  test.each(["uncaughtException", "unhandledRejection"] as const)(
    "logs %s and exits immediately without closing anything",
    (event) => {
      const { process, lines, shutdown, flushed } = setUp();
      shutdown.register(slowComponent("store").component);
      process.emit(event, new Error("bug"));
      expect(process.exits).toEqual([EXIT_BUG]);
      expect(shutdown.openComponents).toEqual(["store"]);
      expect(lines).toEqual([expect.stringContaining("this is a bug")]);
      expect(flushed()).toBe(1);
    },
  );

  test("has its handlers removed by the returned function", () => {
    const { process, stop } = setUp();
    expect(process.eventNames()).toHaveLength(4);
    stop();
    expect(process.eventNames()).toHaveLength(0);
  });
});

describe("a real process", () => {
  /** Runs the child, calling `onLine` for each line of output. Resolves when it exits. */
  function run(mode: string, onLine: (line: string, child: ChildProcess) => void) {
    const script = new URL(
      "../../../build/test/cluster/runtime/shutdown-process.js",
      import.meta.url,
    );
    const child = spawn(process.execPath, [fileURLToPath(script), mode]);
    onTestFinished(() => void child.kill("SIGKILL"));
    const lines: string[] = [];
    createInterface({ input: child.stdout }).on("line", (line) => {
      lines.push(line);
      onLine(line, child);
    });
    let log = "";
    child.stderr.setEncoding("utf8").on("data", (chunk: string) => {
      log += chunk;
    });
    return new Promise<{ code: number | null; lines: string[]; log: string[] }>((resolve) => {
      child.once("close", (code) => resolve({ code, lines, log: log.trimEnd().split("\n") }));
    });
  }

  test("closes in order on SIGTERM and exits with 0", async () => {
    const { code, lines, log } = await run("close", (line, child) => {
      if (line === "ready") child.kill("SIGTERM");
    });
    expect(code).toBe(0);
    expect(lines).toEqual([
      "ready",
      "closed stop accepting",
      "closed drain",
      "closed close stores",
    ]);
    expect(JSON.parse(log.at(-1) ?? "")).toMatchObject({ msg: "shutdown complete", code: 0 });
  });

  test("that hangs while closing exits on a second signal", async () => {
    const { code } = await run("hang", (line, child) => {
      if (line === "ready") child.kill("SIGTERM");
      if (line === "hanging") child.kill("SIGINT");
    });
    expect(code).toBe(130);
  });

  test.each([
    ["throw", "test exception"],
    ["reject", "test rejection"],
  ])("with a bug (%s) logs it with its stack and exits with 70", async (mode, message) => {
    const { code, log } = await run(mode, (line, child) => {
      if (line === "ready") child.kill("SIGUSR2");
    });
    expect(code).toBe(EXIT_BUG);
    expect(JSON.parse(log.at(-1) ?? "")).toMatchObject({
      level: "error",
      error: { message, stack: expect.stringContaining("shutdown-process") },
    });
  });
});
