/** The supervisor's side of invariant N8, against a runner that the test controls. */
import { once } from "node:events";
import { mkdirSync, writeFileSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { launchIsolated, MAX_LINE_LENGTH } from "../../../agent/host/isolated-server.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);
const path = (name: string) => join(directory, name);

async function launch(name: string) {
  mkdirSync(path("tls"));
  for (const file of [
    "key",
    "host.json",
    "secret",
    "tls/ca.pem",
    "tls/gateway.a.pem",
    "tls/nbd.a.pem",
  ])
    writeFileSync(path(file), file);
  writeFileSync(path("keystone.json"), '{"passwordFile":"secret"}');
  const server = createServer().listen(path("socket"));
  const events = { onReady: vi.fn(), onLog: vi.fn(), onExit: vi.fn() };
  const daemon = launchIsolated(directory, { name, layer: 2, args: [] }, events, path("socket"));
  const [runner] = (await once(server, "connection")) as [Socket];
  onTestFinished(() => {
    runner.destroy();
    server.close();
  });
  const [line] = await once(createInterface({ input: runner }), "line");
  return { daemon, events, runner, files: JSON.parse(line).files };
}

test("a server gets only its own files", async () => {
  const { files } = await launch("nbd.a");
  expect(Object.values(files)).toEqual(["host.json", "tls/ca.pem", "tls/nbd.a.pem"]);
});

test("a gateway also gets the Keystone password", async () => {
  const { files } = await launch("gateway.a");
  expect(files[JSON.parse(files[path("keystone.json")]).passwordFile]).toBe("secret");
});

test("a runner cannot exhaust the supervisor's memory or block its shutdown", async () => {
  const { daemon, events, runner } = await launch("nbd.a");
  runner.write(`${"x".repeat(20 * MAX_LINE_LENGTH)}\nready\0\nready now\n`);
  await expect.poll(() => events.onReady.mock.calls, { timeout: 20_000 }).toEqual([["now"]]);
  expect(events.onLog.mock.calls[0]?.[0]).toHaveLength(MAX_LINE_LENGTH);
  vi.useFakeTimers({ toFake: ["setTimeout"] });
  daemon.kill("SIGKILL");
  vi.runOnlyPendingTimers().useRealTimers();
  await new Promise((resolve) => events.onExit.mockImplementation(resolve));
});
