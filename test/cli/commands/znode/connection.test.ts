import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { withClient } from "../../../../cli/commands/znode/connection.ts";
import { writeLayout } from "../../../../cli/local-cluster/data-directory.ts";
import { newLayout } from "../../../../cli/local-cluster/layout.ts";
import { ZnodeCommand } from "./znode-command.ts";

let znode: ZnodeCommand;
beforeEach(async () => {
  znode = await ZnodeCommand.start();
});
afterEach(() => znode.stop());

test("a command has a session, and ends it whatever happens", async () => {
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

test("a cluster of kelp up is found by its directory, but a server that is named counts more", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-connection-"));
  vi.stubEnv("KELP_COORDINATOR", "127.0.0.1:1");
  try {
    const dir = ["--dir", directory];
    expect(await znode.runAs("ls", "/", ...dir)).toMatchObject({
      exitCode: 1,
      err: expect.stringMatching(/there is no cluster in .*; kelp up --dir/),
    });
    const port = Number(znode.address.split(":")[1]);
    const layout = newLayout("x", { monitors: 1 });
    await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": port } });
    expect(await znode.runAs("ls", "/", ...dir)).toMatchObject({ exitCode: 0, err: "" });
    await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": 1 } });
    expect(await znode.run("ls", "/", ...dir)).toMatchObject({ exitCode: 0, err: "" });
    expect((await znode.runAs("ls", "/", ...dir)).err).toContain("kelp up starts the cluster in");
  } finally {
    vi.unstubAllEnvs();
    await rm(directory, { recursive: true });
  }
}, 20_000);

test("where nobody answers it says so, why, and what to do", async () => {
  const { address } = znode;
  await znode.stop();
  const { err, exitCode } = await znode.runAs("ls", "/", "--server", address);
  expect(exitCode).toBe(1);
  expect(err).toMatch(
    /^kelp: no ZooKeeper or Kelp monitor answers at 127\.0\.0\.1:\d+: .*ECONNREFUSED/,
  );
  expect(err).toContain("--server host:port,host:port");
});

test("what is no address is wrong", async () => {
  const { err, exitCode } = await znode.runAs("ls", "/", "--server", "a:b:c");
  expect(exitCode).toBe(2);
  expect(err).toContain("is no server; write host:port");
});

test("credentials need a scheme", async () => {
  const auth = ["digest"];
  const body = async (): Promise<void> => {};
  await expect(withClient({ server: znode.address, auth }, body)).rejects.toMatchObject({
    exitCode: 2,
  });
});
