import { chownSync, existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { Command } from "@commander-js/extra-typings";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { writeLayout } from "../../../agent/layout/data-directory.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import {
  addClusterOptions,
  type CoordinatorFlags,
  resolveCluster,
  withCluster,
} from "../../../cli/connect/coordinator.ts";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { withTls } from "../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { ClientPortTlsPolicy } from "../../../monitor/daemon/client-tls.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { FakeCoordinator, runInProcess } from "../kelp-command.ts";

const NOBODY = 65_534;

const coordinator = FakeCoordinator.forEachTest();
const directory = useTemporaryDirectory(beforeEach);
const keyFile = join(directory, "key");
beforeEach(() => void vi.stubEnv("KELP_DIR", directory));
afterEach(() => void vi.unstubAllEnvs());

async function flagsOf(...args: string[]): Promise<CoordinatorFlags> {
  let flags: CoordinatorFlags = {};
  const command = addClusterOptions(new Command("x")).action((options: CoordinatorFlags) => {
    flags = options;
  });
  await command.parseAsync(args, { from: "user" });
  return flags;
}

describe("resolveCluster", () => {
  test("prefers options to the environment", async () => {
    vi.stubEnv("KELP_COORDINATOR", "b:2181");
    vi.stubEnv("KELP_KEY_FILE", "/b");
    expect(resolveCluster(await flagsOf())).toEqual({ coordinator: "b:2181", keyFile: "/b" });
    expect(resolveCluster(await flagsOf("--coordinator", "a:2181", "--key-file", "/a"))).toEqual({
      coordinator: "a:2181",
      keyFile: "/a",
    });
  });

  test("falls back to the data directory if no coordinator is given", async () => {
    const layout = newLayout("x", { monitors: 1 });
    const remedy = expect.stringMatching(`kelp up .*${directory}`);
    const local = {
      coordinator: "127.0.0.1:2181",
      keyFile,
      directory,
      remedy,
      hasUntrustedOwner: false,
    };
    await writeLayout(directory, layout);
    expect(resolveCluster(await flagsOf())).toEqual(local);
    expect(resolveCluster(await flagsOf("--key-file", "/a"))).toEqual({ ...local, keyFile: "/a" });
    vi.stubEnv("KELP_COORDINATOR", "b:2181");
    vi.stubEnv("KELP_KEY_FILE", "/b");
    expect(resolveCluster(await flagsOf())).toEqual({ coordinator: "b:2181", keyFile: "/b" });
    vi.stubEnv("KELP_DIR", undefined);
    expect(resolveCluster(await flagsOf("--dir", directory))).toEqual(local);
  });

  test("rejects a --dir without a cluster", async () => {
    vi.stubEnv("KELP_COORDINATOR", "b:2181");
    const flags = await flagsOf("--dir", directory);
    expect(() => resolveCluster(flags)).toThrow(
      expect.objectContaining({
        code: "FAILED",
        message: expect.stringContaining(`kelp up --dir ${directory}`),
      }),
    );
  });

  test.each([
    [{}, /--coordinator .*KELP_COORDINATOR\n.*--key-file .*KELP_KEY_FILE\n.*kelp up/],
    [{ keyFile: "/a" }, /^.*--coordinator .*KELP_COORDINATOR\n.*kelp up/],
    [{ coordinator: "a:1", keyFile: "" }, /^.*--key-file .*KELP_KEY_FILE$/],
  ])("reports what is missing from %o", (flags, message) => {
    expect(() => resolveCluster(flags)).toThrow(message);
    expect(() => resolveCluster(flags)).toThrow(expect.objectContaining({ code: "INVALID" }));
  });
});

const initCluster = () =>
  runInProcess(["cluster", "init", "--coordinator", coordinator.address, "--key-file", keyFile]);

/** Creates the key file, and returns a network whose servers prove that key. */
async function createMonitorNetwork() {
  const keyring = new Keyring(await createKeyFile(keyFile));
  return withTls(tcpNetwork, new ClientPortTlsPolicy(keyring, () => true));
}

async function restartWithKey(): Promise<void> {
  await coordinator.stop();
  await coordinator.start(await createMonitorNetwork());
}

test("a storage host cannot name a gateway for the default user's keys", async () => {
  await restartWithKey();
  await initCluster();
  const host = join(directory, "host");
  const member = { id: 2, name: "b", hasClusterKey: false, coordinator: coordinator.address };
  const forged = { tls: true, member, daemons: [{ name: "gateway.b" }], ports: { "gateway.b": 1 } };
  mkdirSync(host);
  await writeLayout(host, { ...newLayout("x", {}), ...forged });
  vi.stubEnv("KELP_KEY_FILE", keyFile);
  const err = expect.stringContaining("127.0.0.1:1\n");
  expect(await runInProcess(["env", "--dir", host])).toMatchObject({ exitCode: 1, out: "", err });
  if (process.getuid?.() !== 0) return;
  const claimed = { ...member, hasClusterKey: true };
  await writeLayout(host, { ...newLayout("x", {}), ...forged, member: claimed });
  chownSync(host, NOBODY, NOBODY);
  expect(await runInProcess(["env", "--dir", host])).toMatchObject({ exitCode: 1, out: "", err });
});

test("cluster init creates no key if the coordinator is unreachable", async () => {
  await coordinator.stop();
  const err = expect.stringContaining("--coordinator host:port");
  expect(await initCluster()).toMatchObject({ exitCode: 1, err });
  expect(existsSync(keyFile)).toBe(false);
});

describe("withCluster", () => {
  const connect = () => withCluster({ coordinator: coordinator.address, keyFile }, async () => {});

  test("opens a session and closes it afterwards", async () => {
    await restartWithKey();
    const flags = { coordinator: coordinator.address, keyFile };
    await initCluster();
    const format = await withCluster(flags, async ({ client, cluster }) => {
      expect(coordinator.server.sessionIds).toEqual([client.sessionId]);
      return cluster.format;
    });
    expect(format).toBe(1);
    expect(coordinator.server.sessionIds).toEqual([]);
  });

  test("suggests kelp cluster init if no cluster exists", async () => {
    await restartWithKey();
    await expectRejection(connect(), "FAILED", "kelp cluster init");
  });

  test("suggests waiting if kelp up has not created the cluster yet", async () => {
    await restartWithKey();
    const { port } = coordinator;
    const layout = newLayout("x", { monitors: 1 });
    await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": port } });
    await expect(withCluster({}, async () => {})).rejects.toThrow(
      /; wait until kelp up reports that it is ready$/,
    );
  });

  test("reports a missing key file", async () => {
    await expect(connect()).rejects.toMatchObject({
      code: "CONFIG_INVALID",
      message: expect.stringContaining("ENOENT"),
    });
  });

  test("reports an unreachable coordinator and names the option", async () => {
    await createKeyFile(keyFile);
    await coordinator.stop();
    await expect(connect()).rejects.toMatchObject({
      code: "FAILED",
      message: expect.stringMatching(/ECONNREFUSED.*\n.*--coordinator host:port/),
    });
  });
});

describe("kelp status on a local cluster that does not accept sessions", () => {
  /** Runs `kelp status` with mon.1 sending `response` to everything and the other monitors dead. */
  async function statusError(response: string | undefined): Promise<string> {
    const network = await createMonitorNetwork();
    const server = await network.listen("127.0.0.1:0", (stream) => {
      const data = (): void => {
        if (response === undefined) return;
        stream.write([Buffer.from(response)]);
        stream.end();
      };
      stream.start({ data, drain: () => {}, close: () => {} });
    });
    onTestFinished(() => server.close());
    const layout = newLayout("x", {});
    const monitors = { "mon.1": Number(server.address.split(":")[1]), "mon.2": 1, "mon.3": 2 };
    await writeLayout(directory, { ...layout, ports: { ...layout.ports, ...monitors } });
    const { out, err, exitCode } = await runInProcess(["status", "--json", "--dir", directory]);
    expect(exitCode).toBe(1);
    expect(out.includes('"quorum"')).toBe(err.includes("quorum lost"));
    return err;
  }

  test("reports a lost quorum and the dead monitors", async () => {
    const err = await statusError("This ZooKeeper instance is not currently serving requests\n");
    expect(err).toMatch(/quorum lost: 1 of 3 .*; start 127\.0\.0\.1:1, 127\.0\.0\.1:2\n/);
  });

  test("does not suggest kelp up if a monitor is suspended", async () => {
    const err = await statusError(undefined);
    expect(err).toContain("may be suspended");
    expect(err).not.toContain("kelp up");
  });
});
