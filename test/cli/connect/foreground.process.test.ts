import { spawn } from "node:child_process";
import { once } from "node:events";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { type Foreground, runInForeground } from "../../../cli/connect/foreground.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { runInProcess } from "../kelp-command.ts";

const EVENTS = ["SIGINT", "SIGTERM", "uncaughtException", "unhandledRejection", "disconnect"];
const DAEMON = { name: "osd", label: "the OSD", level: "error" } as const;

let before: ReadonlyMap<string, readonly unknown[]> = new Map();
const listeners = (event: string) => process.listeners(event as "SIGINT");

beforeEach(() => {
  before = new Map(EVENTS.map((event) => [event, listeners(event)]));
});
/** Remove the process listeners that runInForeground installs for the life of the process. */
afterEach(() => {
  vi.restoreAllMocks();
  for (const event of EVENTS) {
    for (const listener of listeners(event)) {
      if (!before.get(event)?.includes(listener)) process.off(event, listener);
    }
  }
});

/** Runs a module in a child process with an IPC channel. The child is killed after the test. */
function spawnModule(source: string) {
  const args = ["--input-type=module", "--eval", source];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "ignore", "ignore", "ipc"] });
  onTestFinished(() => void child.kill("SIGKILL"));
  return child;
}

test("a failed start closes registered resources and rethrows", async () => {
  const closed: string[] = [];
  const problem = new ClusterError("STORE_LOCKED", "in use");
  const started = runInForeground(DAEMON, async ({ shutdown }) => {
    const close = (): void => void closed.push("store");
    shutdown.register({ name: "store", phase: "close stores", close });
    throw problem;
  });
  await expect(started).rejects.toBe(problem);
  expect(closed).toEqual(["store"]);
  // A remaining listener would keep the process alive, and kelp up would never see it exit.
  expect(listeners("disconnect")).toEqual(before.get("disconnect"));
});

test("a daemon's small buffers do not retain more than 8 KiB each", async () => {
  const source = `
    import { runInForeground } from ${JSON.stringify(compiledPath("cli/connect/foreground.js"))};
    await runInForeground(${JSON.stringify(DAEMON)}, async () => {});
    const buffers = Array.from({ length: 1000 }, () => Buffer.allocUnsafe(100));
    process.exit(buffers.at(-1).buffer.byteLength >> 10);`;
  expect(await once(spawnModule(source), "exit")).toEqual([8, null]);
});

test("the process exits after a failed start despite an open IPC channel and a timer", async () => {
  const source = `
    import { runInForeground } from ${JSON.stringify(compiledPath("cli/connect/foreground.js"))};
    const start = async () => {
      setInterval(() => {}, 1000);
      throw new Error("disk full");
    };
    await runInForeground(${JSON.stringify(DAEMON)}, start).catch(() => { process.exitCode = 7; });`;
  expect(await once(spawnModule(source), "exit")).toEqual([7, null]);
});

test("exits if the parent disconnected before startup", async () => {
  const source = `
    await new Promise((resolve) => process.once("disconnect", resolve));
    const { runInForeground } = await import(${JSON.stringify(compiledPath("cli/connect/foreground.js"))});
    setTimeout(() => process.exit(7), 5_000);
    await runInForeground(${JSON.stringify(DAEMON)}, async () => {});`;
  const child = spawnModule(source);
  child.disconnect();
  expect(await once(child, "exit")).toEqual([1, null]);
});

test("a fatal error prints the reason and exits without closing anything", async () => {
  const closed: string[] = [];
  let daemon: Foreground | undefined;
  await runInForeground(DAEMON, async (foreground) => {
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

/** The key file is read after the address check, so this error means that the check passed. */
const ACCEPTED = "cannot read the key file";
const REJECTED = "is a loopback address";

test.each([
  ["osd run", "192.0.2.1", REJECTED],
  ["osd run --listen localhost:0", "127.0.0.1,192.0.2.1/storage", REJECTED],
  ["osd run --listen [::1]:0", "[2001:db8::1]", REJECTED],
  ["osd run --listen 192.0.2.4:0 --heartbeat-listen 127.0.0.2:0", "192.0.2.1", REJECTED],
  ["controller --name a", "192.0.2.1", REJECTED],
  ["osd run", "localhost,127.0.0.2,[::1]", ACCEPTED],
  ["osd run --listen 192.0.2.4:0", "192.0.2.1", ACCEPTED],
  ["osd run --advertise 127.0.0.1", "192.0.2.1", ACCEPTED],
])("kelp %s with coordinator %s: %s", async (command, coordinator, message) => {
  const args = `${command} --coordinator ${coordinator} --key-file /nowhere/key --dir /nowhere`;
  expect((await runInProcess(args.split(" "))).err).toContain(message);
});
