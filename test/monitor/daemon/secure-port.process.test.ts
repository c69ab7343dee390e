/** secureClientPort on a monitor in this process, with the CLI and Kelp's client library. */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "node:tls";
import { beforeEach, expect, test, vi } from "vitest";
import { type ConnectionFlags, withClient } from "../../../cli/connect/zookeeper.ts";
import { createKeyFile, readKeyring } from "../../../cluster/auth/key-file.ts";
import type { Keyring } from "../../../cluster/auth/keyring.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { CredentialStore } from "../../../cluster/coordination/credential-store.ts";
import { loginOf, openCoordinator } from "../../../cluster/coordination/identity.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { readMonitorConfig, runMonitor } from "../../../monitor/daemon/monitor-process.ts";
import { MAX_SUBJECT_BYTES } from "../../../monitor/daemon/secure-port.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";

const directory = useTemporaryDirectory(beforeEach);
const cleanUp = useCleanup();
const [ca, otherCa] = [await createThirdPartyCa("ca"), await createThirdPartyCa("other")];
const path = (name: string): string => join(directory, name);
const STORES = [
  `ssl.keyStore.location=${path("server.pem")}`,
  `ssl.trustStore.location=${path("trust.pem")}`,
];
const KEY = `kelp.clusterKeyFile=${path("key")}`;
const SOON = { timeout: 30_000, interval: 200 };
let server = "";

function save(name: string, text: string): string {
  writeFileSync(path(name), text, { mode: 0o600 });
  return path(name);
}

async function configure(...lines: string[]): Promise<string> {
  const [port] = await freePorts(1);
  server = `127.0.0.1:${port}`;
  save("server.pem", await ca.issue("CN=server", { isRsa: true }));
  save("trust.pem", ca.pem);
  save("ca.pem", ca.pem);
  await createKeyFile(path("key"));
  const address = [`secureClientPort=${port}`, "secureClientPortAddress=127.0.0.1"];
  return save("zoo.cfg", [`dataDir=${path("data")}`, ...address, ...lines].join("\n"));
}

async function start(...lines: string[]): Promise<void> {
  const config = await readMonitorConfig(await configure(...lines));
  const shutdown = new Shutdown(SILENT_LOG);
  cleanUp(() => shutdown.close());
  const fail = (error: unknown): never => {
    throw error;
  };
  await runMonitor({ machine: REAL_MACHINE, config, version: "", log: SILENT_LOG, shutdown, fail });
}

const withCertificate = (pem: string | undefined): ConnectionFlags => ({
  server,
  tlsCa: path("ca.pem"),
  ...(pem !== undefined && { tlsCert: save("client.pem", pem) }),
});

/** Returns the session's identities other than its address, or why there is no session. */
function whoAmI(flags: ConnectionFlags): Promise<string> {
  return withClient(flags, (client) => client.whoAmI()).then(
    (all) =>
      all
        .filter(({ authScheme }) => authScheme !== "ip")
        .map(({ authScheme, user }) => `${authScheme}:${user}`)
        .sort()
        .join(" "),
    (error: Error) => error.message,
  );
}

async function issueCredential(): Promise<{ store: CredentialStore; keyring: Keyring }> {
  const keyring = await readKeyring(path("key"), { mode: "always" });
  const client = openCoordinator({ ...REAL_MACHINE, coordinator: server, keyring });
  cleanUp(() => client.close());
  const store = new CredentialStore({ client, keyring });
  const prepared = await store.prepare("o", { role: "osd", pools: [], hosts: [], lifetimeMs: 1e7 });
  await store.commit(prepared);
  save("osd.pem", prepared.text);
  return { store, keyring };
}

test.each([
  ["need", [/^x509:CN=a$/, /a client certificate is required$/, /not from a trusted CA/]],
  ["want", [/^x509:CN=a$/, /^$/, /not from a trusted CA/]],
  ["none", [/^$/, /^$/, /^$/]],
])("ssl.clientAuth=%s, with a trusted, a missing and a foreign certificate", async (mode, all) => {
  await start(...STORES, KEY, `ssl.clientAuth=${mode}`);
  const certificates = [await ca.issue("CN=a"), undefined, await otherCa.issue("CN=a")];
  for (const [index, pattern] of all.entries())
    expect(await whoAmI(withCertificate(certificates[index]))).toMatch(pattern);
  await issueCredential();
  expect(await whoAmI({ server, keyFile: path("osd.pem") })).toBe("kelp:osd x509:CN=osd o,O=Kelp");
});

test("gives no role to a certificate from the trust store that claims one", async () => {
  await start(...STORES, KEY);
  const { keyring } = await issueCredential();
  for (const uri of ["kelp://osd/o", "kelp://monitor/m?self-issued"]) {
    const flags = withCertificate(await ca.issue("CN=a", { names: [uri] }));
    expect(await whoAmI(flags)).toBe("x509:CN=a");
    const auth = [`digest:${loginOf(keyring, "osd")}`];
    expect(await whoAmI({ ...flags, auth })).toContain("AUTHFAILED");
  }
});

test("refuses an expired certificate, which OpenSSL accepts in a resumed session", async () => {
  await start(...STORES);
  const pem = await ca.issue("CN=a");
  // OpenSSL has its own clock, so the certificate still passes verification.
  const later = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 2 * 86_400_000);
  cleanUp(() => later.mockRestore());
  const socket = connect({ ...parseAddress(server), ca: ca.pem, cert: pem, key: pem });
  cleanUp(() => void socket.destroy());
  const [response] = await once(socket.end("srvr"), "data");
  expect(String(response)).toContain("the client certificate has expired");
});

test("reports a revoked credential at once, and only the reason", async () => {
  await start(...STORES, KEY);
  await (await issueCredential()).store.revoke("o");
  const startMs = performance.now();
  const expected = `kelp: cannot connect to ${server}: refused by the server: osd credential "o" was revoked\n`;
  const key = ["--key-file", path("osd.pem")];
  expect((await runInProcess(["status", "--coordinator", server, ...key])).err).toBe(expected);
  expect(performance.now() - startMs).toBeLessThan(5_000);
  expect((await runInProcess(["monitor", "ls", "-s", server, ...key])).err).toBe(expected);
});

test("refuses plaintext and oversized subjects, without a cluster key", async () => {
  await start(...STORES, "enforce.auth.enabled=true", "enforce.auth.schemes=x509");
  expect(await whoAmI({ server })).toMatch(/^cannot connect to \S+ refused .* requires TLS[^\n]*$/);
  expect(await whoAmI(withCertificate(await ca.issue("CN=a")))).toBe("x509:CN=a");
  const huge = await ca.issue(`DC=${"x".repeat(MAX_SUBJECT_BYTES)}`);
  expect(await whoAmI(withCertificate(huge))).toContain("over 4096 bytes");
});

test("reloads both stores, and keeps the old contents of a damaged one", async () => {
  await start(...STORES);
  const [alice, bob] = [await ca.issue("CN=a"), await otherCa.issue("CN=b")];
  save("trust.pem", otherCa.pem);
  await expect.poll(() => whoAmI(withCertificate(bob)), SOON).toBe("x509:CN=b");
  expect(await whoAmI(withCertificate(alice))).toContain("not from a trusted CA");
  save("trust.pem", ca.pem.slice(0, 100));
  save("server.pem", await otherCa.issue("CN=server"));
  save("ca.pem", otherCa.pem);
  await expect.poll(() => whoAmI(withCertificate(bob)), SOON).toBe("x509:CN=b");
});

test("a monitor with only a secure port runs its controller and serves the CLI", async () => {
  const [port] = await freePorts(1);
  const controller = ["kelp.controllerAddress=127.0.0.1", `kelp.controllerPort=${port}`];
  const config = await configure(KEY, ...controller);
  const monitor = spawnKelp(["monitor", "--config", config]);
  cleanUp(() => monitor.kill());
  await monitor.waitForLine(/listening on 127\.0\.0\.1:\d+ \(TLS\)$/);
  const quorum = () => runInProcess(["monitor", "ls", "--config", config]);
  await expect.poll(quorum, SOON).toMatchObject({ exitCode: 0 });
  cleanUp(() => vi.unstubAllEnvs());
  vi.stubEnv("KELP_TLS", "always");
  vi.stubEnv("KELP_COORDINATOR", server);
  vi.stubEnv("KELP_KEY_FILE", path("key"));
  const { err } = await runInProcess(["cluster", "init", "--key-file", path("new")]);
  expect(err).toContain("not issued by this cluster's CA");
  expect(existsSync(path("new"))).toBe(false);
  expect(await runInProcess(["cluster", "init"])).toMatchObject({ exitCode: 0 });
  await monitor.until("the controller runs", () => monitor.stderr.includes("controller listening"));
  // The key file opens the connection, but does not sign in as the owner.
  expect((await runInProcess(["znode", "ls", "/"])).out).toContain("kelp\n");
  expect((await runInProcess(["znode", "ls", "/kelp"])).err).toContain("NOAUTH");
  // Without a key store, third-party clients get a certificate from the cluster's CA.
  const { out } = await runInProcess(["auth", "ca"]);
  save("ca.pem", new X509Certificate(out).toString());
  expect(await whoAmI(withCertificate(undefined))).toContain("a client certificate is required");
});
