import { spawn } from "node:child_process";
import { once } from "node:events";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { type Foreground, runInForeground } from "../../../cli/connect/foreground.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { KELP_SCRIPT } from "../../support/kelp-script.ts";

const EVENTS = ["SIGINT", "SIGTERM", "uncaughtException", "unhandledRejection", "disconnect"];
const ABOUT = { name: "osd", what: "the OSD", level: "error" } as const;

let before: ReadonlyMap<string, readonly unknown[]> = new Map();
const listeners = (event: string) => process.listeners(event as "SIGINT");

beforeEach(() => {
  before = new Map(EVENTS.map((event) => [event, listeners(event)]));
});
/** What a daemon listens to it listens to until it ends; here others go on. */
afterEach(() => {
  vi.restoreAllMocks();
  for (const event of EVENTS) {
    for (const listener of listeners(event)) {
      if (!before.get(event)?.includes(listener)) process.off(event, listener);
    }
  }
});

test("what does not start closes what was there already, and says why", async () => {
  const closed: string[] = [];
  const problem = new ClusterError("STORE_LOCKED", "in use");
  const started = runInForeground(ABOUT, async ({ shutdown }) => {
    const close = (): void => void closed.push("store");
    shutdown.register({ name: "store", phase: "close stores", close });
    throw problem;
  });
  await expect(started).rejects.toBe(problem);
  expect(closed).toEqual(["store"]);
  // Whoever listens to a channel keeps its process, so that kelp up would never see it end.
  expect(listeners("disconnect")).toEqual(before.get("disconnect"));
});

test("what does not start ends, also when whoever started it holds a channel to it", async () => {
  const source = `
    import { runInForeground } from ${JSON.stringify(KELP_SCRIPT.replace("main.js", "foreground.js"))};
    const start = async () => { throw new Error("no room"); };
    await runInForeground(${JSON.stringify(ABOUT)}, start).catch(() => { process.exitCode = 7; });`;
  const words = ["--input-type=module", "--eval", source];
  const child = spawn(process.execPath, words, { stdio: ["ignore", "ignore", "ignore", "ipc"] });
  try {
    expect(await once(child, "exit")).toEqual([7, null]);
  } finally {
    child.kill("SIGKILL");
  }
});

test("what is started by somebody who is gone before it reads its code ends, too", async () => {
  const source = `
    await new Promise((resolve) => process.once("disconnect", resolve));
    const { runInForeground } = await import(${JSON.stringify(KELP_SCRIPT.replace("main.js", "foreground.js"))});
    setTimeout(() => process.exit(7), 5_000);
    await runInForeground(${JSON.stringify(ABOUT)}, async () => {});`;
  const words = ["--input-type=module", "--eval", source];
  const child = spawn(process.execPath, words, { stdio: ["ignore", "ignore", "ignore", "ipc"] });
  try {
    child.disconnect();
    expect(await once(child, "exit")).toEqual([1, null]);
  } finally {
    child.kill("SIGKILL");
  }
});

test("what cannot go on says why and exits, and closes nothing", async () => {
  const closed: string[] = [];
  let daemon: Foreground | undefined;
  await runInForeground(ABOUT, async (foreground) => {
    const close = (): void => void closed.push("store");
    foreground.shutdown.register({ name: "store", phase: "close stores", close });
    daemon = foreground;
  });
  const exit = vi.spyOn(process, "exit").mockImplementation(() => undefined as never);
  const written = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  daemon?.fail(new ClusterError("STORE_FULL", "the disk of osd.3"));
  expect(exit).toHaveBeenCalledWith(1);
  expect(written.mock.calls.map(([text]) => text).join("")).toMatch(/kelp: the disk of osd\.3/);
  expect(closed).toEqual([]);
});
