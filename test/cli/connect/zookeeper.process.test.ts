import { expect, onTestFinished, test, vi } from "vitest";
import { writeLayout } from "../../../agent/layout/data-directory.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { withClient } from "../../../cli/connect/zookeeper.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { FakeCoordinator, runInProcess } from "../kelp-command.ts";

const coordinator = FakeCoordinator.forEachTest();
const listRoot = (...args: string[]) => runInProcess(["znode", "ls", "/", ...args]);

test("closes the session after success and after failure", async () => {
  const flags = { server: coordinator.address };
  const result = await withClient(flags, async (client) => {
    expect(coordinator.server.sessionIds).toEqual([client.sessionId]);
    return 7;
  });
  expect(result).toBe(7);
  expect(coordinator.server.sessionIds).toEqual([]);
  const failing = withClient(flags, () => Promise.reject(new Error("injected failure")));
  await expect(failing).rejects.toThrow("injected failure");
  expect(coordinator.server.sessionIds).toEqual([]);
});

test("finds a local cluster with --dir, but --server takes precedence", async () => {
  const directory = temporaryDirectory();
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv("KELP_COORDINATOR", "127.0.0.1:1");
  const dir = ["--dir", directory];
  expect(await listRoot(...dir)).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining(`kelp up --dir ${directory}`),
  });
  const { port } = coordinator;
  const layout = newLayout("x", { monitors: 1 });
  await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": port } });
  expect(await listRoot(...dir)).toMatchObject({ exitCode: 0, err: "" });
  await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": 1 } });
  expect(await listRoot("--server", coordinator.address, ...dir)).toMatchObject({
    exitCode: 0,
    err: "",
  });
  expect(await listRoot(...dir)).toMatchObject({
    exitCode: 1,
    err: expect.stringMatching(/127\.0\.0\.1:1: .*ECONNREFUSED.*kelp up/s),
  });
});

test("reports the cause and a remedy if no server is reachable", async () => {
  const { address } = coordinator;
  await coordinator.stop();
  const { err, exitCode } = await listRoot("--server", address);
  expect(exitCode).toBe(1);
  expect(err).toMatch(new RegExp(`^kelp: .* ${address}: .*ECONNREFUSED`));
  expect(err).toContain("--server host:port,host:port");
});

test("KELP_CONNECT_TIMEOUT sets how long a command waits for a server", async () => {
  const { address } = coordinator;
  await coordinator.stop();
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv("KELP_CONNECT_TIMEOUT", "7s");
  const startMs = performance.now();
  expect((await listRoot("--server", address)).exitCode).toBe(1);
  expect(performance.now() - startMs).toBeGreaterThanOrEqual(7_000);
});

test("rejects an invalid server address", async () => {
  const { err, exitCode } = await listRoot("--server", "a:b:c");
  expect(exitCode).toBe(2);
  expect(err).toMatch(/invalid server address "a:b:c";\s+expected\s+host:port/);
});
