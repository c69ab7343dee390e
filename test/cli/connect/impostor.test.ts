/** A server that cannot prove the cluster key receives no password (invariant S33). */
import { once } from "node:events";
import { chownSync, copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { saveCredential, writeLayout } from "../../../agent/layout/data-directory.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { type HostMembership, keyPath, layoutPath } from "../../../agent/layout/layout.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { withSession } from "../../../cli/connect/coordinator.ts";
import { createKeyFile, readKeyring } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { generateNextKey } from "../../../cluster/auth/secrets.ts";
import { HANDSHAKE_RECORD } from "../../../cluster/net/tls.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { openMonitorKeyring, readZooCfg } from "../../../monitor/daemon/monitor-process.ts";
import { credentialText } from "../../cluster/auth/credential-fixture.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { snapshotFileOf } from "../../monitor/backup/snapshot-fixture.ts";
import { TreeFixture } from "../../monitor/tree/tree-fixture.ts";
import { runInProcess } from "../kelp-command.ts";

const INVALID = 2;
const NOBODY = 65_534;
/** A ConnectResponse that grants a session. */
const SESSION = Buffer.from(
  "00000025000000000000271000000000000000010000001".padEnd(82, "0"),
  "hex",
);
/** Ends the command, which would otherwise reconnect forever. */
const AUTH_FAILED = Buffer.from("00000010fffffffc0000000000000000ffffff8d", "hex");
const NO_DAEMONS = { monitors: 0, gateways: 0, osds: 0, nbd: false, nfs: false };

const root = useTemporaryDirectory(beforeEach);
const [directory, outsideKey] = [join(root, "cluster"), join(root, "cluster.key")];
let port: number;
/** The first byte of each connection to the impostor. */
let firstBytes: (number | undefined)[];
let received: string;

beforeEach(async () => {
  [firstBytes, received] = [[], ""];
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.once("data", (first: Buffer) => {
      firstBytes.push(first[0]);
      if (first[0] === HANDSHAKE_RECORD) return void socket.destroy();
      socket.write(SESSION);
      socket.once("data", (chunk) => {
        received += chunk.toString("latin1");
        socket.end(AUTH_FAILED);
      });
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  ({ port } = server.address() as AddressInfo);
  mkdirSync(directory);
  await createKeyFile(outsideKey);
});
afterEach(() => void vi.unstubAllEnvs());

async function createLocalCluster(): Promise<void> {
  const layout = newLayout("x", { monitors: 1 });
  await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": port } });
  await createKeyFile(keyPath(directory));
}

async function createStorageHost(forged?: Partial<HostMembership>): Promise<void> {
  const coordinator = `127.0.0.1:${port}`;
  const member = { id: 2, name: "host2", hasClusterKey: false, coordinator, ...forged };
  await writeLayout(directory, { ...newLayout("x", NO_DAEMONS), tls: true, member });
  await saveCredential(directory, "ca", "");
}

const kelp = (command: string) =>
  runInProcess([...command.replace("~", root).split(" "), "--dir", directory]);

function expectOnlyHandshakes(): void {
  expect(received).toBe("");
  expect(new Set(firstBytes)).toEqual(new Set([HANDSHAKE_RECORD]));
}

test.each(["status", "znode ls / --auth digest:ann:secret"])(
  "the port of a stopped local cluster gets no password: %s",
  async (command) => {
    await createLocalCluster();
    await kelp(command);
    await kelp(`${command} --key-file ${outsideKey}`);
    expectOnlyHandshakes();
  },
);

test("a loopback address that the operator names gets a password only if TLS is turned off", async () => {
  const args = ["status", "--coordinator", `127.0.0.1:${port}`, "--key-file", outsideKey];
  await runInProcess(args);
  expectOnlyHandshakes();
  vi.stubEnv("KELP_COORDINATOR_TLS", "off");
  await runInProcess(args);
  expect(received).not.toBe("");
});

test("the port of a stopped monitor gets no password from the other daemons", async () => {
  await createLocalCluster();
  const cfg = await readZooCfg(join(directory, "mon.1", "zoo.cfg"));
  const key = keyPath(directory);
  for (const keyring of [await openKeyring(key), await openMonitorKeyring(cfg, key)]) {
    const session = withSession({ coordinator: `127.0.0.1:${port}`, keyring }, async () => {});
    await expect(session).rejects.toThrow();
  }
  expectOnlyHandshakes();
});

test.each([
  "disk ls",
  "doctor",
  "cluster init",
  "monitor backup --out ~/out",
  "monitor restore ~/snapshot --path /a",
  "znode ls / --auth digest:ann:secret",
])("the address in a storage host's layout gets no password: %s", async (command) => {
  await createStorageHost();
  vi.stubEnv("KELP_TLS", "off");
  vi.stubEnv("KELP_COORDINATOR_TLS", "off");
  const keyring = await readKeyring(outsideKey);
  writeFileSync(join(root, "snapshot"), await snapshotFileOf(new TreeFixture().tree, { keyring }));
  await kelp(`${command} --key-file ${outsideKey}`);
  expectOnlyHandshakes();
});

test("a layout cannot declare its address an external ZooKeeper for a key from elsewhere", async () => {
  await createStorageHost({ externalTls: "off" });
  vi.stubEnv("KELP_COORDINATOR_TLS", "off");
  const admin = join(root, "admin.pem");
  const text = await credentialText(await readKeyring(outsideKey), "admin", "ann");
  writeFileSync(admin, text, { mode: 0o600 });
  for (const keyFile of [outsideKey, admin])
    expect(await kelp(`disk ls --key-file ${keyFile}`)).toMatchObject({ exitCode: INVALID });
  expect(await kelp("znode ls / --auth digest:ann:secret")).toMatchObject({ exitCode: INVALID });
  expect(firstBytes).toEqual([]);
});

test("a storage host that plants a key gets no password from a resumed rotation", async () => {
  await createStorageHost({ hasClusterKey: true, externalTls: "off" });
  await createKeyFile(keyPath(directory));
  const { clusterKey, tls } = await readKeyring(outsideKey);
  const next = new Keyring(generateNextKey(clusterKey, REAL_MACHINE));
  const text = new Keyring(clusterKey, tls, { next }).exportClusterKeys();
  writeFileSync(join(root, "new.key"), text, { mode: 0o600 });
  expect(await kelp("auth rotate-cluster-key ~/new.key")).toMatchObject({ exitCode: INVALID });
  expect(firstBytes).toEqual([]);
  // A host that really has the cluster key still decides how its ZooKeeper is reached.
  copyFileSync(outsideKey, keyPath(directory));
  await kelp("auth rotate-cluster-key ~/new.key");
  expect(received).not.toBe("");
});

describe.runIf(process.getuid?.() === 0)("a key that another user has put beside a layout", () => {
  beforeEach(async () => {
    await createStorageHost({ hasClusterKey: true, externalTls: "off" });
    await createKeyFile(keyPath(directory));
    for (const path of [layoutPath(directory), keyPath(directory)]) chownSync(path, NOBODY, NOBODY);
  });

  test.each(["user ls", "znode ls /"])("does not replace KELP_KEY_FILE: %s", async (command) => {
    vi.stubEnv("KELP_KEY_FILE", outsideKey);
    expect(await kelp(command)).toMatchObject({ exitCode: INVALID });
    expect(firstBytes).toEqual([]);
  });

  test("does not verify a server for --auth", async () => {
    expect(await kelp("znode ls / --auth digest:ann:secret")).toMatchObject({ exitCode: INVALID });
    expect(firstBytes).toEqual([]);
  });
});

test.runIf(process.getuid?.() === 0)(
  "another user's layout beside a key does not turn TLS off",
  async () => {
    await createStorageHost({ externalTls: "off" });
    await createKeyFile(keyPath(directory));
    expect((await openKeyring(keyPath(directory))).tls.coordinator).toBe("off");
    chownSync(layoutPath(directory), NOBODY, NOBODY);
    expect((await openKeyring(keyPath(directory))).tls.coordinator).toBe("verified");
  },
);
