/** `kelp doctor` against a controller and three agents in this process, which run no daemons. */
import { randomBytes } from "node:crypto";
import dns from "node:dns/promises";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { type AddressInfo, createServer, type Server } from "node:net";
import { join } from "node:path";
import { createServer as createTlsServer } from "node:tls";
import { gunzipSync } from "node:zlib";
import { beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { diagnose } from "../../../admin/doctor/diagnose.ts";
import { surveyCluster } from "../../../admin/doctor/operations.ts";
import type { Diagnosis } from "../../../admin/view/diagnosis.ts";
import { HostInspector } from "../../../agent/doctor/host-inspector.ts";
import { PeerCache } from "../../../agent/doctor/peer-cache.ts";
import {
  readJoinedLayout,
  saveCredential,
  writeLayout,
} from "../../../agent/layout/data-directory.ts";
import { LAYOUT_FORMAT, type Layout } from "../../../agent/layout/layout.ts";
import { perform } from "../../../cli/connect/controller.ts";
import { generateKeyPair } from "../../../cluster/auth/authority.ts";
import { formatCredential, formatPrivateKey } from "../../../cluster/auth/credential.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { loadRevocations } from "../../../cluster/coordination/credential-renewal.ts";
import { type Endpoint, updateEndpoint } from "../../../cluster/coordination/endpoint.ts";
import {
  AGENT_PORT,
  createHost,
  readHostTotals,
  readJoinedHosts,
} from "../../../cluster/coordination/host-store.ts";
import { HOSTS_PATH } from "../../../cluster/coordination/paths.ts";
import type { AgentMessage } from "../../../cluster/message/agent.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { startStubAgent } from "../../agent/local/stub-agent.ts";
import { CLUSTER_ID, KelpCluster } from "../../cli/kelp-cluster.ts";
import { waitForCheck } from "../../harness/health-advice.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const DAY_MS = 86_400_000;
const OSD_PORT = 6_800;
const root = useTemporaryDirectory(beforeEach);
const kelp = KelpCluster.use(beforeEach);
const ipOf = (id: number) => `127.83.${process.pid % 250}.${id}`;
const directoryOf = (id: number) => join(root, `h${id}`);
const storeOf = (id: number) => join(root, `disk${id}`, "store");

async function listen(server: Server, host: string, port = 0): Promise<number> {
  await once(server.listen(port, host), "listening");
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/** Issues a certificate with a lifetime of 100 days. */
async function issue(daysLeft: number, host = "localhost", keyring = kelp.keyring) {
  const authority = await keyring.authority();
  const { publicKey, privateKey } = generateKeyPair();
  const principal = { role: "osd", name: "osd.0", pools: [], isSelfIssued: false } as const;
  const validity = { issuedAtMs: Date.now() + (daysLeft - 100) * DAY_MS, lifetimeMs: 100 * DAY_MS };
  const certificate = await authority.issue({
    ...principal,
    ...validity,
    publicKey,
    hosts: [host],
  });
  return { privateKey, certificate, authority: authority.certificate };
}

async function installCredential(id: number, daysLeft: number): Promise<void> {
  const empty = { ownerDigest: "", secrets: new Map(), wrappingKeys: new Map() };
  await saveCredential(
    directoryOf(id),
    `osd.${id}`,
    formatCredential({ ...(await issue(daysLeft)), ...empty }),
  );
}

function setNtpStatus(status: string): void {
  writeFileSync(join(root, "timedatectl"), `#!/bin/sh\necho ${status}\n`, { mode: 0o755 });
  vi.stubEnv("PATH", root);
}

/** Replaces fdatasync in the probe's process. Disk 1 takes `delayMs`, and the others no time. */
function setSyncDelay(delayMs: number): void {
  const script = `const fs = require("fs/promises"), { open } = fs;
    fs.open = async (path, flags) => {
      await fs.appendFile("${root}/opened", path + "\\n");
      const datasync = () => require("timers/promises").setTimeout(path.includes("disk1") ? ${delayMs} : 0);
      return Object.assign(await open(path, flags), { datasync });
    };`;
  writeFileSync(join(root, "sync.cjs"), script);
  vi.stubEnv("NODE_OPTIONS", `--require ${root}/sync.cjs`);
}

async function startHost(id: number) {
  const [name, address, directory] = [`h${id}`, ipOf(id), directoryOf(id)];
  const record = { address, roles: [], stores: [], secretHash: name, isLeaving: false };
  await createHost(kelp.client, name, record, await readHostTotals(kelp.client));
  const layout: Layout = {
    format: LAYOUT_FORMAT,
    cluster: CLUSTER_ID,
    address,
    tls: true,
    ports: { [`osd.${id}`]: OSD_PORT },
    member: { id, name, hasClusterKey: true, coordinator: kelp.coordinator.address },
    daemons: [{ name: `osd.${id}`, host: name, disk: join(root, `disk${id}`) }],
  };
  mkdirSync(storeOf(id), { recursive: true });
  await installCredential(id, 90);
  await writeLayout(directory, layout);
  const osd = createServer((socket) => socket.destroy());
  await listen(osd, address, OSD_PORT);
  const agent = await startStubAgent({ directory, layout, keyring: kelp.keyring });
  kelp.onStop(() => agent.close());
  return { agent, osd };
}

function setNodeVersion(value: string): void {
  Object.defineProperty(process, "version", { value });
}

async function startHosts() {
  // No real version is supported on every date.
  setNodeVersion("v999.0.0");
  onTestFinished(() => setNodeVersion(`v${process.versions.node}`));
  setNtpStatus("yes");
  setSyncDelay(0);
  await ensurePath(kelp.client, HOSTS_PATH);
  return [await startHost(1), await startHost(2), await startHost(3)] as const;
}

/** Returns the problems outside the health report, and each check's status. */
async function doctor(...args: string[]) {
  const { out, err, exitCode } = await kelp.run("doctor", "--json", ...args);
  expect(out, err).not.toBe("");
  const { checks }: Diagnosis = JSON.parse(out);
  const findings = checks.flatMap((check) => check.findings);
  const problems = findings.filter(({ level }) => level === "problem");
  expect(exitCode).toBe(problems.length > 0 ? 1 : 0);
  return {
    codes: findings.map(({ code }) => code),
    problems: problems
      .filter(({ fix }) => !fix.includes("kelp health"))
      .map(({ code, subject }) => `${code} ${subject}`),
    statuses: Object.fromEntries(checks.map(({ name, status }) => [name, status])),
  };
}

test("passes healthy hosts, and leaves no file on their disks", async () => {
  await startHosts();
  const statuses = { clocks: "ok", ports: "ok", disks: "ok", certificates: "ok" };
  expect(await doctor()).toMatchObject({ problems: [], statuses });
  expect(readdirSync(storeOf(1))).toEqual([]);
});

test("finds stopped daemons, bad disks, bad credentials, and missing NTP", async () => {
  const [first] = await startHosts();
  first.osd.close();
  setNtpStatus("no");
  setSyncDelay(120);
  rmSync(storeOf(2), { recursive: true });
  await installCredential(1, -1);
  await saveCredential(directoryOf(3), "osd.3", "damaged");
  await kelp.out("cluster", "flag", "set", "noout");
  await waitForCheck((...args) => kelp.out(...args), "OSDMAP_FLAGS");
  const { problems, codes } = await doctor();
  expect(problems).toEqual([
    ...[1, 2, 3].map((id) => `CLOCK_NOT_SYNCHRONIZED h${id}`),
    "PORT_CLOSED osd.1",
    "SYNC_SLOW osd.1",
    "SYNC_FAILED osd.2",
    "CREDENTIAL_EXPIRED osd.1",
    "CREDENTIAL_UNUSABLE osd.3",
  ]);
  expect(codes).toContain("OSDMAP_FLAGS");
  expect(readdirSync(join(root, "disk2"))).toEqual([]);
});

test("finds a Node past its end of life", async () => {
  await startHosts();
  setNodeVersion("v21.7.3");
  expect((await doctor()).problems).toEqual([1, 2, 3].map((id) => `NODE_END_OF_LIFE h${id}`));
});

test("finds revoked credentials", async () => {
  await startHosts();
  await kelp.out("auth", "revoke", "osd.0", "--force");
  await loadRevocations(kelp);
  // Every host's credential is issued to osd.0.
  expect((await doctor()).problems).toEqual([1, 2, 3].map((id) => `CREDENTIAL_UNUSABLE osd.${id}`));
});

test("the check of limits is incomplete if a host does not report its memory", async () => {
  await startHosts();
  const { handle } = HostInspector.prototype;
  const spy = vi.spyOn(HostInspector.prototype, "handle");
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(async function (this: HostInspector, message, layout) {
    const response = await handle.call(this, message, layout);
    if (response?.type !== "hostReport") return response;
    const limits = { availableMemoryBytes: undefined, freeBytes: 2 ** 40, maxOpenFiles: 1 << 20 };
    return { ...response, report: { ...response.report, ...limits } };
  });
  expect((await doctor()).statuses).toMatchObject({ limits: "incomplete" });
});

test("blames the right host for a wrong clock, a blocked port and low resources", async () => {
  await startHosts();
  const { handle } = HostInspector.prototype;
  const distort = (response?: AgentMessage): AgentMessage | undefined => {
    if (response?.type === "hostClock") return { ...response, wallMs: response.wallMs - 10_000 };
    if (response?.type !== "hostReport") return response;
    const low = { availableMemoryBytes: 1 << 20, freeBytes: 1 << 20, maxOpenFiles: 1_024 };
    return { ...response, report: { ...response.report, ...low } };
  };
  const block = (address: string) => address.replace(`${ipOf(3)}:${OSD_PORT}`, `${ipOf(3)}:1`);
  const spy = vi.spyOn(HostInspector.prototype, "handle");
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(async function (this: HostInspector, message, layout) {
    if (layout.address !== ipOf(1)) return await handle.call(this, message, layout);
    const request =
      message.type === "probePorts"
        ? { ...message, addresses: message.addresses.map(block) }
        : message;
    return distort(await handle.call(this, request, layout));
  });
  expect((await doctor()).problems).toEqual([
    "CLOCK_OFFSET h1",
    "PORT_BLOCKED h3",
    "MEMORY_LOW h1",
    "SPACE_LOW h1",
    "OPEN_FILES_LOW h1",
  ]);
});

test("finishes despite a hung disk, agent and controller, and starts one probe per disk", async () => {
  const headless = await KelpCluster.start({ withController: false });
  onTestFinished(() => headless.stop());
  const [, , third] = await startHosts();
  setSyncDelay(7_000);
  await third.agent.close();
  await listen(
    createServer((socket) => socket.on("error", () => {}).resume()),
    ipOf(3),
    AGENT_PORT,
  );
  const run = async ({ coordinator, keyFile }: KelpCluster) => {
    const survey = await perform({ coordinator: coordinator.address, keyFile }, surveyCluster, {});
    return diagnose(survey, Date.now()).checks;
  };
  const [checks, , others] = await Promise.all([run(kelp), run(kelp), run(headless)]);
  const list = (all: typeof checks) =>
    all.flatMap(({ findings }) => findings.map(({ code, subject }) => `${code} ${subject}`));
  expect(list(checks).filter((each) => /^(?:SYNC|AGENT)/.test(each))).toEqual([
    "AGENT_UNREACHABLE h3",
    "SYNC_HUNG osd.1",
  ]);
  expect(checks.filter(({ status }) => status === "ok").map(({ name }) => name)).toEqual([
    "endpoint",
    "setup",
  ]);
  expect(readFileSync(join(root, "opened"), "utf8").match(/disk1/g)).toHaveLength(1);
  expect(list(others)).toContain("NO_CONTROLLER cluster");
});

test("uses the saved host list without a quorum, and says if that is missing", async () => {
  const [first, second] = await startHosts();
  const hosts = await readJoinedHosts(kelp.client);
  const layout = readJoinedLayout(directoryOf(1));
  assert(layout !== undefined, "h1 has a layout");
  await writeLayout(directoryOf(1), {
    ...layout,
    member: { ...layout.member, coordinator: "127.0.0.1:1" },
  });
  vi.stubEnv("KELP_CONNECT_TIMEOUT", "100ms");
  second.osd.close();
  const args = ["--dir", directoryOf(1), "--key-file", kelp.keyFile];
  expect(await doctor(...args)).toMatchObject({
    problems: ["NO_QUORUM cluster"],
    statuses: { ports: "incomplete" },
  });

  await new PeerCache().update(directoryOf(1), hosts, new Map());
  await first.agent.close();
  await installCredential(1, -1);
  const { problems } = await doctor(...args, "--bundle", join(root, "report.tgz"));
  expect(problems).toEqual([
    "NO_QUORUM cluster",
    "AGENT_UNREACHABLE h1",
    "PORT_CLOSED osd.2",
    "CREDENTIAL_EXPIRED osd.1",
  ]);
  const archive = `${gunzipSync(readFileSync(join(root, "report.tgz")))}`;
  for (const id of [1, 2, 3]) expect(archive).toContain(`"host": "h${id}"`);
});

test("does not pass the checks that need agents if there are none, as on Kubernetes", async () => {
  const { statuses } = await doctor();
  for (const name of ["clocks", "ports", "limits", "disks", "certificates"])
    expect(statuses[name], name).toBe("incomplete");
});

test("checks the endpoint's name, and the certificate that is served there", async () => {
  const server = createTlsServer((socket) => socket.on("error", () => {}));
  const port = await listen(server, "localhost");
  // The system's resolver would query the network for other names.
  const { lookup } = dns;
  const spy = vi
    .spyOn(dns, "lookup")
    .mockImplementation((name: string, options: object = {}) =>
      name === "localhost" ? lookup(name, options) : Promise.reject(new Error("ENOTFOUND")),
    );
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
  const check = async (fields: Partial<Endpoint>, issued = issue(90)) => {
    const { certificate, privateKey } = await issued;
    server.setSecureContext({ cert: `${certificate}`, key: formatPrivateKey(privateKey) });
    const clusterCertificate = { chain: "", sealedKey: Buffer.of() };
    await updateEndpoint(kelp.client, () => ({
      name: "localhost",
      port,
      proxies: [],
      clusterCertificate,
      ...fields,
    }));
    return (await doctor()).codes.filter((code) => /^(?:NAME|ENDPOINT)_/.test(code));
  };
  expect(await check({})).toEqual([]);
  expect((await doctor()).codes).toContain("SUBDOMAINS_UNRESOLVED");
  expect(await check({ name: "s3.invalid" })).toEqual(["NAME_UNRESOLVED"]);
  expect(await check({ address: "192.0.2.1/24" })).toEqual(["NAME_MISDIRECTED"]);
  const partlyListed = { address: "127.0.0.1/8", extraAddresses: ["127.0.0.2/8"] };
  expect(await check(partlyListed)).toEqual(["NAME_MISDIRECTED"]);
  expect(await check({ address: "192.0.2.1/24", proxies: ["127.0.0.1"] })).toEqual([]);
  expect(await check({ port: 1 })).toEqual(["ENDPOINT_UNREACHABLE"]);
  expect(await check({}, issue(90, "other.example"))).toEqual(["ENDPOINT_INVALID"]);
  expect(await check({}, issue(-1))).toEqual(["ENDPOINT_INVALID"]);
  expect(await check({}, issue(90, "localhost", new Keyring(randomBytes(32))))).toEqual([
    "ENDPOINT_UNTRUSTED",
  ]);
});
