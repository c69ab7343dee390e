import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { withClient } from "../../../cli/connect/zookeeper.ts";
import { writeLayout } from "../../../cli/data-directory/data-directory.ts";
import { newLayout } from "../../../cli/data-directory/layout.ts";
import { ZnodeCommand } from "../commands/znode/znode-command.ts";

let znode: ZnodeCommand;
beforeEach(async () => {
  znode = await ZnodeCommand.start();
});
afterEach(() => znode.stop());

test("closes the session after success and after failure", async () => {
  const flags = { server: znode.address };
  const seen = await withClient(flags, async (client) => {
    expect(znode.server.sessionIds).toEqual([client.sessionId]);
    return 7;
  });
  expect(seen).toBe(7);
  expect(znode.server.sessionIds).toEqual([]);
  const failing = withClient(flags, () => Promise.reject(new Error("as planned")));
  await expect(failing).rejects.toThrow("as planned");
  expect(znode.server.sessionIds).toEqual([]);
});

test("finds a local cluster with --dir, but --server takes precedence", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-connection-"));
  vi.stubEnv("KELP_COORDINATOR", "127.0.0.1:1");
  try {
    const dir = ["--dir", directory];
    expect(await znode.runWithoutServer("ls", "/", ...dir)).toMatchObject({
      exitCode: 1,
      err: expect.stringMatching(/no cluster exists in .*; create one with kelp up --dir/),
    });
    const port = Number(znode.address.split(":")[1]);
    const layout = newLayout("x", { monitors: 1 });
    await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": port } });
    expect(await znode.runWithoutServer("ls", "/", ...dir)).toMatchObject({ exitCode: 0, err: "" });
    await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": 1 } });
    expect(await znode.run("ls", "/", ...dir)).toMatchObject({ exitCode: 0, err: "" });
    expect((await znode.runWithoutServer("ls", "/", ...dir)).err).toContain(
      "Run kelp up to start the cluster in",
    );
  } finally {
    vi.unstubAllEnvs();
    await rm(directory, { recursive: true });
  }
}, 20_000);

test("reports the cause and a remedy if no server is reachable", async () => {
  const { address } = znode;
  await znode.stop();
  const { err, exitCode } = await znode.runWithoutServer("ls", "/", "--server", address);
  expect(exitCode).toBe(1);
  expect(err).toMatch(
    /^kelp: cannot connect to a monitor or ZooKeeper at 127\.0\.0\.1:\d+: .*ECONNREFUSED/,
  );
  expect(err).toContain("--server host:port,host:port");
});

test("rejects an invalid server address", async () => {
  const { err, exitCode } = await znode.runWithoutServer("ls", "/", "--server", "a:b:c");
  expect(exitCode).toBe(2);
  expect(err).toMatch(/invalid server address "a:b:c";\s+expected\s+host:port/);
});

test("--auth requires a scheme", async () => {
  const auth = ["digest"];
  const body = async (): Promise<void> => {};
  await expect(withClient({ server: znode.address, auth }, body)).rejects.toMatchObject({
    exitCode: 2,
  });
});
