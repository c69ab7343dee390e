import { existsSync } from "node:fs";
import { readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { createKeyFile, readKeyring } from "../../../../cluster/auth/key-file.ts";
import { createAclPolicy } from "../../../../cluster/coordination/identity.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { FakeCoordinator, type Outcome, runInProcess } from "../../kelp-command.ts";

const coordinator = FakeCoordinator.forEachTest();
const directory = useTemporaryDirectory(beforeEach);
const keyFile = join(directory, "key");
// Like an external ZooKeeper, the coordinator does not have the cluster key.
beforeEach(() => {
  vi.stubEnv("KELP_COORDINATOR_TLS", "off");
  return () => void vi.unstubAllEnvs();
});

const cluster = (name: string, ...args: string[]): Promise<Outcome> =>
  runInProcess([
    "cluster",
    name,
    "--coordinator",
    coordinator.address,
    "--key-file",
    keyFile,
    ...args,
  ]);

describe("kelp cluster init", () => {
  test("creates the key and the cluster and prints the next steps", async () => {
    const { out, err, exitCode } = await cluster("init");
    expect({ err, exitCode }).toEqual({ err: "", exitCode: 0 });
    expect(out).toMatch(/^cluster {3}[0-9a-f-]{36}\n/);
    expect(out).toContain(`key file  ${keyFile} (created)\n`);
    expect(out).toContain(`export KELP_COORDINATOR=${coordinator.address}\n`);
    expect(out).toContain(`export KELP_KEY_FILE=${keyFile}\n`);
    expect((await stat(keyFile)).mode & 0o777).toBe(0o600);
    const acl = createAclPolicy(await readKeyring(keyFile))("/kelp/cluster");
    expect(coordinator.server.nodes.get("/kelp/cluster")?.acl).toEqual(acl);
    expect(out).not.toContain((await readFile(keyFile, "utf8")).trim());
  });

  test("reuses an existing key file", async () => {
    const key = await createKeyFile(keyFile);
    const { out, exitCode } = await cluster("init", "--json");
    expect(exitCode).toBe(0);
    expect(JSON.parse(out)).toMatchObject({ keyFile, isNewKey: false, format: 1 });
    expect(Buffer.from((await readKeyring(keyFile)).clusterKey).equals(key)).toBe(true);
  });

  test("fails without creating a key if a cluster exists", async () => {
    await cluster("init");
    const { zxid } = coordinator.server;
    const otherKeyFile = join(directory, "another");
    for (const file of [keyFile, otherKeyFile]) {
      const { out, err, exitCode } = await cluster("init", "--key-file", file);
      expect({ out, exitCode }).toEqual({ out: "", exitCode: 1 });
      expect(err).toContain(coordinator.address);
      expect(err).toContain("kelp cluster info");
      expect(err).toContain("--coordinator host:port/node");
    }
    expect(existsSync(otherKeyFile)).toBe(false);
    expect([...coordinator.server.nodes.values()].every(({ mzxid }) => mzxid <= zxid)).toBe(true);
  });

  test("--if-not-exists keeps an existing cluster and its settings", async () => {
    const init = (size: number, ...args: string[]) =>
      cluster("init", "--if-not-exists", "--set", `controller/pool-default-size=${size}`, ...args);
    const { id } = JSON.parse((await init(2, "--json")).out);
    expect(await init(4)).toEqual({ out: `cluster ${id} exists\n`, err: "", exitCode: 0 });
    const setting = coordinator.server.nodes.get("/kelp/config/controller/pool-default-size");
    expect(Buffer.from(setting?.data ?? []).toString()).toBe("2");
  });

  test.each(["pool-default-size=2", "controller/unknown=2", "controller/pool-default-size=0"])(
    "rejects --set %s before connecting",
    async (setting) => {
      expect((await cluster("init", "--set", setting)).exitCode).toBe(2);
      expect([coordinator.server.connectCount, existsSync(keyFile)]).toEqual([0, false]);
    },
  );

  test("rejects a world-readable key file before connecting", async () => {
    await writeFile(keyFile, "x", { mode: 0o644 });
    const { err, exitCode } = await cluster("init");
    expect(exitCode).toBe(1);
    expect(err).toContain(`chmod 600 ${keyFile}`);
    expect(coordinator.server.connectCount).toBe(0);
  });
});

describe("kelp cluster info", () => {
  test("prints the cluster's identity", async () => {
    const created = JSON.parse((await cluster("init", "--json")).out);
    const { out, exitCode } = await cluster("info");
    expect(exitCode).toBe(0);
    expect(out).toBe(
      [
        `cluster  ${created.id}`,
        `at       ${coordinator.address}`,
        `created  ${new Date(created.createdMs).toISOString()}`,
        "format   1",
        "epoch    0",
        "",
      ].join("\n"),
    );
    const json = JSON.parse((await cluster("info", "--json")).out);
    expect(json).toEqual({
      id: created.id,
      createdMs: created.createdMs,
      format: 1,
      coordinator: coordinator.address,
      epoch: 0,
      checkpoint: 0,
    });
  });

  test("reports a missing coordinator or cluster", async () => {
    // Ignore a cluster that `npm start` created in the checkout.
    vi.stubEnv("KELP_DIR", "/nowhere");
    onTestFinished(() => void vi.unstubAllEnvs());
    const { err, exitCode } = await runInProcess(["cluster", "info"]);
    expect(exitCode).toBe(2);
    expect(err).toMatch(/^kelp: no coordinator specified/);
    await createKeyFile(keyFile);
    expect(await cluster("info")).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining("kelp cluster init"),
    });
  });
});
