/** Key rotation with daemons in this process, and a thief of the old key (invariants S9 and S10). */
import { randomBytes, randomInt } from "node:crypto";
import { copyFileSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import * as fc from "fast-check";
import { beforeEach, expect, test } from "vitest";
import { LeaderJobs } from "../../../admin/daemon/leader-jobs.ts";
import { BackupDraft, loadBackup, storeBackup } from "../../../admin/recovery/catalog-backup.ts";
import { issueHostFiles } from "../../../admin/security/key-distribution.ts";
import { admitHost, handleJoin } from "../../../agent/host/admission.ts";
import { writeLayout } from "../../../agent/layout/data-directory.ts";
import { credentialPath, keyPath, type Layout } from "../../../agent/layout/layout.ts";
import { newLayout } from "../../../agent/local/local-layout.ts";
import { expiryOf } from "../../../cluster/auth/certificate.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { checkRevocation } from "../../../cluster/auth/revocations.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { readAgents, requestAgent } from "../../../cluster/coordination/agent-requests.ts";
import { createAlertPublisher } from "../../../cluster/coordination/alert-publisher.ts";
import { readCluster } from "../../../cluster/coordination/cluster-node.ts";
import { loadRevocations } from "../../../cluster/coordination/credential-renewal.ts";
import {
  type CredentialRecord,
  CredentialStore,
  credentialRecord,
  DEFAULT_LIFETIME_MS,
  MAX_LIFETIME_MS,
} from "../../../cluster/coordination/credential-store.ts";
import { enrollOsd } from "../../../cluster/coordination/host-osds.ts";
import { AGENT_PORT } from "../../../cluster/coordination/host-store.ts";
import {
  findToken,
  storeToken,
  tokenIdOf,
  tokenRecord,
} from "../../../cluster/coordination/join-tokens.ts";
import {
  fingerprintOf,
  readRotation,
  sealKeyFiles,
  stageIdOf,
} from "../../../cluster/coordination/key-rotation.ts";
import {
  CREDENTIALS_PATH,
  GATEWAY_POOLS_PATH,
  HOSTS_PATH,
  KEY_ROTATION_LOCK_PATH,
  KEY_ROTATION_PATH,
} from "../../../cluster/coordination/paths.ts";
import { GATEWAY_APPLICATION, GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import { type AgentMessage, CLUSTER_KEY_FILE } from "../../../cluster/message/agent.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import type { ControllerState } from "../../../controller/core/controller-state.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { operateOrThrow } from "../../../gateway/store/operation.ts";
import { poolsRecord } from "../../../gateway/store/pools.ts";
import { KEY_STORE_OBJECT } from "../../../gateway/store/roots.ts";
import { startStubAgent } from "../../agent/local/stub-agent.ts";
import { rotationStages } from "../../cluster/auth/credential-fixture.ts";
import { SecureCluster } from "../../cluster/auth/secure-cluster.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { NO_SCHEDULED_BACKUPS } from "../daemon/leader-job-options.ts";

const INVALID = 2;
const REJECTED = 3;
const NO_DAEMONS = { monitors: 0, gateways: 0, osds: 0, nbd: false, nfs: false };
const APPLICANT = { name: "host9", address: "127.0.0.9", disks: 0, hostSecret: randomBytes(16) };
const onCleanup = useCleanup();
let cluster: SecureCluster;

beforeEach(async () => {
  cluster = await SecureCluster.start();
  copyFileSync(cluster.pathOf("key"), cluster.pathOf("stolen"));
  await ensurePath(cluster.owner.client, HOSTS_PATH);
  onCleanup(() => cluster.close());
});

/** `~NAME` is a file in the cluster's directory. */
async function kelp(command: string, exitCode = 0, keyName = "key") {
  const args = command.split(" ").map((word) => word.replace("~", `${cluster.directory}/`));
  const outcome = await cluster.kelp(keyName, ...args);
  expect(outcome.exitCode, outcome.err).toBe(exitCode);
  return outcome;
}

const ROTATE = "auth rotate-cluster-key ~new";
const admission = () => ({ ...cluster.owner, cluster: "id", coordinator: cluster.coordinator });

/** Does what an operator of Helm does between two runs. */
async function deploy(): Promise<void> {
  copyFileSync(cluster.pathOf("new"), cluster.pathOf("key"));
  await cluster.restart();
}

async function restartWith(keyring: Keyring): Promise<void> {
  writeFileSync(cluster.pathOf("key"), keyring.exportClusterKeys());
  await cluster.restart();
}

async function startAgent(keyring: Keyring, joined?: Partial<Layout>) {
  const directory = cluster.pathOf("agent");
  mkdirSync(directory);
  const [port = 0] = await freePorts(1);
  const layout = {
    ...newLayout("one", { ...NO_DAEMONS, osds: 1 }),
    ports: { agent: port },
    ...joined,
  };
  const agent = await startStubAgent({ directory, layout, keyring });
  onCleanup(() => agent.close());
  if (joined === undefined) agent.register(cluster.owner.client);
  await expect.poll(async () => (await readAgents(cluster.owner.client)).size).toBe(1);
  const [location] = (await readAgents(cluster.owner.client)).values();
  const endpoint = {
    ...assertDefined(location, "the agent"),
    machine: REAL_MACHINE,
    keyring: cluster.owner.keyring,
  };
  const send = (message: AgentMessage) => requestAgent(endpoint, message);
  const status = await send({ type: "queryKeys" });
  assert(status?.type === "keyStatus", "the agent must describe its keys");
  return { send, request: status.request, hasKeyFile: () => existsSync(keyPath(directory)) };
}

test("without agents, each stage waits until the operator has restarted the daemons", async () => {
  const share = "auth get-or-create osds --role osd --out ~osds";
  for (const command of [share, "user create ann", "user create bob", "user rm bob --yes"])
    await kelp(command);
  await cluster.issue("alice", "admin");
  await cluster.issue("leaver", "admin");
  expect((await kelp(ROTATE, REJECTED)).err).toMatch(/\scontroller\.(?!controller)/);
  await kelp(`${ROTATE} --retire --yes`, REJECTED);
  await deploy();
  await cluster.startOsd("osds");
  await expect.poll(() => [...cluster.map.osds.values()].some(({ up }) => up)).toBe(true);
  expect((await kelp(ROTATE, REJECTED)).err).toContain("osd.0");
  await deploy();
  await kelp(share);
  await kelp(ROTATE, REJECTED);
  await deploy();
  await kelp(share);
  await kelp("auth ls", 0, "leaver");
  await kelp("auth rotate alice --role admin --lifetime 90d --out ~alice");
  rmSync(cluster.pathOf("new"));
  expect(JSON.parse((await kelp(`${ROTATE} --json`)).out).oldCredentials).toEqual(["leaver"]);
  await kelp(`${ROTATE} --retire`, REJECTED);
  expect((await cluster.open("new")).isRotating).toBe(true);
  await kelp(`${ROTATE} --retire --yes`, REJECTED);
  await kelp("user create late", 0, "leaver");
  await deploy();
  await kelp(share);
  await kelp(`${ROTATE} --retire`);

  expect(await readRotation(cluster.owner.client)).toBeUndefined();
  expect([...(await new CredentialStore(cluster.owner).list()).keys()]).toEqual(["alice", "osds"]);
  await kelp("auth ls", 0, "osds");
  for (const user of ["ann", "late"]) await kelp(`user info ${user}`, 0, "alice");
  expect((await cluster.kelp("key", "user", "create", "bob")).err).toContain("--reuse-id");
  expect((await cluster.kelp("stolen", "auth", "ls")).exitCode).not.toBe(0);
  await kelp(ROTATE, REJECTED);
});

test("an agent gets no key unless its whole request is confirmed", async () => {
  const { request, hasKeyFile } = await startAgent(await cluster.open("stolen"));
  await kelp(`${ROTATE} --yes`, REJECTED);
  await kelp(
    `${ROTATE} --confirm ${fingerprintOf({ ...request, hasClusterKey: false })}`,
    REJECTED,
  );
  expect(hasKeyFile()).toBe(false);
  expect(await readRotation(cluster.owner.client)).toBeUndefined();
});

test("an agent in a rotation accepts no further key", async () => {
  const { before, switched } = rotationStages(cluster.owner.keyring);
  const { send, request, hasKeyFile } = await startAgent(switched);
  const files = new Map([[CLUSTER_KEY_FILE, before.exportClusterKeys()]]);
  await send({
    type: "installKeys",
    stageId: stageIdOf(before),
    sealed: await sealKeyFiles(request, files),
  });
  expect(hasKeyFile()).toBe(false);
});

test("an agent writes no key file that is malformed", async () => {
  const { before, accept } = rotationStages(cluster.owner.keyring);
  const { send, request, hasKeyFile } = await startAgent(before);
  const text = accept.exportClusterKeys();
  const install = (sealed: Uint8Array) =>
    send({ type: "installKeys", stageId: stageIdOf(accept), sealed });
  const seal = (file: string) => sealKeyFiles(request, new Map([[CLUSTER_KEY_FILE, file]]));
  await fc.assert(
    fc.property(fc.uint8Array(), fc.nat(text.length - 2), async (junk, length) => {
      for (const sealed of [junk, await seal(text.slice(0, length))])
        expect(await install(sealed)).toMatchObject({ type: "agentError" });
    }),
    { numRuns: 30 },
  );
  expect(hasKeyFile()).toBe(false);
  await install(await seal(text));
  expect(hasKeyFile()).toBe(true);
});

test("nothing renews, joins or gets an OSD's credential during a rotation", async () => {
  await cluster.issue("thief", "admin");
  await restartWith(rotationStages(cluster.owner.keyring).switched);
  const { principal } = assertDefined((await cluster.open("thief")).credential, "a credential");
  await expect(new CredentialStore(cluster.owner).renew(principal, true)).rejects.toMatchObject({
    code: "FORBIDDEN",
  });
  const enroll = async (keyName: string) =>
    await enrollOsd(await cluster.connect(keyName), "host9", crypto.randomUUID());
  await expect(enroll("key")).rejects.toMatchObject({ code: "REJECTED" });
  await kelp(ROTATE);
  await expect(enroll("thief")).rejects.toMatchObject({ code: "REJECTED" });
  const request = { ...APPLICANT, roles: ["monitor"], token: randomBytes(16) } as const;
  await storeToken(cluster.owner, request.token, { ...request, expiresAtMs: Date.now() + 600_000 });
  expect(await handleJoin(admission(), request, request.address)).toMatchObject({
    type: "refused",
  });
});

test("a join token that the old key has stored does not yield the new key", async () => {
  const request = { ...APPLICANT, roles: ["monitor"], token: randomBytes(16) } as const;
  await storeToken(cluster.owner, request.token, { ...request, expiresAtMs: Date.now() + 600_000 });
  const context = { ...admission(), keyring: rotationStages(cluster.owner.keyring).retire };
  expect(await handleJoin(context, request, request.address)).toMatchObject({ type: "refused" });
});

test("a join token is invalid once its record is widened", async () => {
  const secret = randomBytes(16);
  await storeToken(cluster.owner, secret, { roles: ["osd"], expiresAtMs: 1, usesLeft: 1 });
  const token = assertDefined(await findToken(cluster.owner, secret), "the token");
  for (const change of [{ roles: ["monitor"] }, { expiresAtMs: 2 }, { hostId: 1 }] as const) {
    const data = encode(tokenRecord, { ...token, ...change });
    await cluster.owner.client.setData(`/kelp/token/${tokenIdOf(secret)}`, data);
    expect(await findToken(cluster.owner, secret)).toBeUndefined();
  }
});

test("during a rotation, a host rejoins only with a token from the new key", async () => {
  const request = { ...APPLICANT, roles: ["gateway"], token: randomBytes(16) } as const;
  const host = await admitHost(admission(), request);
  assert(host.type === "granted", "the host must be admitted");
  const grant = { ...request, hostId: host.id, expiresAtMs: Date.now() + 600_000 };
  const { accept, switched } = rotationStages(cluster.owner.keyring);
  const rejoin = (keyring: Keyring, token: Uint8Array) =>
    handleJoin({ ...admission(), keyring }, { ...request, token }, request.address);
  await storeToken(cluster.owner, request.token, grant);
  for (const keyring of [accept, switched])
    expect((await rejoin(keyring, request.token)).type).toBe("refused");

  await restartWith(switched);
  const token = randomBytes(16);
  await storeToken(cluster.owner, token, grant);
  const result = await rejoin(cluster.owner.keyring, token);
  assert(result.type === "granted", JSON.stringify(result));
  const stages = [...result.credentials].map(([name, pem]) => stageIdOf(Keyring.parse(name, pem)));
  expect(stages).toEqual([stageIdOf(switched), stageIdOf(switched)]);
});

test("the new password is not sent to a server that has only proved the old key", async () => {
  await restartWith(rotationStages(cluster.owner.keyring).accept);
  const { client } = cluster.owner;
  // The scheme "auth" expands to the identities of the session.
  await client.create("/probe", undefined, {
    acl: [{ perms: 31, id: { scheme: "auth", id: "" } }],
  });
  expect((await client.getAcl("/probe")).acl).toHaveLength(1);
});

/** Admits host9 with only the osd role, and writes its layout. */
async function createStorageHost() {
  const grant = await admitHost(admission(), { ...APPLICANT, roles: ["osd"] });
  assert(grant.type === "granted", "the host must be admitted");
  const { id } = assertDefined(await readCluster(cluster.owner.client), "the cluster");
  const member = {
    id: grant.id,
    name: "host9",
    hasClusterKey: false,
    coordinator: cluster.coordinator,
  };
  const directory = cluster.pathOf("host9");
  mkdirSync(directory);
  const layout = { ...newLayout(id, NO_DAEMONS), address: APPLICANT.address, tls: true, member };
  await writeLayout(directory, layout);
  return { directory, layout };
}

test("rekey-host gives a host its credentials, but not a cluster key that it never had", async () => {
  const { directory } = await createStorageHost();
  await kelp("auth rekey-host --dir ~host9");
  await kelp("auth ls", 0, credentialPath("host9", "agent.host9"));
  expect(existsSync(keyPath(directory))).toBe(false);
});

test("rekey-host gives a storage host nothing that it has only claimed in its layout", async () => {
  const { directory, layout } = await createStorageHost();
  const other = { ...APPLICANT, name: "host8", address: "192.0.2.8", hostSecret: randomBytes(16) };
  const grant = await admitHost(admission(), { ...other, roles: ["monitor"] });
  assert(grant.type === "granted", "the host must be admitted");
  const monitor = { ...layout.member, id: grant.id, name: other.name, hasClusterKey: true };
  const forgeries: [Partial<Layout>, number][] = [
    [{ member: { ...layout.member, hasClusterKey: true } }, REJECTED],
    [{ daemons: [{ name: "gateway.host9" }] }, REJECTED],
    [{ member: monitor }, REJECTED],
    [{ member: monitor, address: other.address }, INVALID],
  ];
  for (const [forgery, exitCode] of forgeries) {
    await writeLayout(directory, { ...layout, ...forgery });
    await kelp("auth rekey-host --dir ~host9", exitCode);
    expect(readdirSync(directory)).toEqual(["host.json"]);
  }
});

test("a rotation that starts again with another key keeps running daemons valid", async () => {
  await cluster.issue("osd.0", "osd");
  for (const _ of ["abandoned", "resumed"]) {
    const keyring = rotationStages(cluster.owner.keyring).accept;
    await new CredentialStore({ ...cluster.owner, keyring }).reissue("osd.0", "osd", []);
  }
  await kelp("auth ls", 0, "osd.0");
});

test.each([
  { claim: "the cluster key", hasClusterKey: true, daemons: [] },
  { claim: "a role that it lacks", hasClusterKey: false, daemons: [{ name: "gateway.host9" }] },
  {
    claim: "an alias of a foreign OSD",
    hasClusterKey: false,
    daemons: [{ name: "osd.00", host: "host9" }],
  },
  { claim: "another host's server", hasClusterKey: false, daemons: [{ name: "nfs.host1" }] },
  {
    claim: "another host's OSD",
    hasClusterKey: false,
    daemons: [{ name: "osd.0", host: "host9" }],
  },
])("a confirmed host cannot claim $claim", async ({ hasClusterKey, daemons }) => {
  await cluster.startOsd("key");
  await expect.poll(() => [...cluster.map.osds.values()].some(({ up }) => up)).toBe(true);
  const address = `127.9.${randomInt(256)}.${randomInt(1, 255)}`;
  await admitHost(admission(), { ...APPLICANT, address, roles: ["osd", "nfs"] });
  const member = { id: 1, name: "host9", hasClusterKey, coordinator: cluster.coordinator };
  const joined = { address, member, daemons, tls: true, ports: { agent: AGENT_PORT } };
  const { request } = await startAgent(await cluster.open("key"), joined);
  await kelp(`${ROTATE} --confirm ${fingerprintOf(request)}`, REJECTED);
  expect(await readRotation(cluster.owner.client)).toBeUndefined();
});

test("--retire refuses a copy of the key that is being replaced, or of the first key", async () => {
  await kelp("auth rotate-cluster-key ~stolen --retire", REJECTED);
  const { switched, retire } = rotationStages(cluster.owner.keyring);
  await restartWith(switched);
  await kelp(ROTATE);
  await restartWith(retire);
  copyFileSync(cluster.pathOf("key"), cluster.pathOf("new"));
  await cluster.owner.client.setData(KEY_ROTATION_PATH, utf8("a later key"));
  await kelp(`${ROTATE} --retire`, REJECTED);
  expect(await readRotation(cluster.owner.client)).toBeDefined();
});

test("the old key is kept while the pool record or a master key is missing", async () => {
  await restartWith(rotationStages(cluster.owner.keyring).switched);
  const { client } = cluster.owner;
  await cluster.startOsd("key");
  const pool = await cluster.createPool(GATEWAY_POOL_NAMES.index, 1, GATEWAY_APPLICATION);
  const keepsOldKey = async (timeout = "1s") => {
    const args = ["rotate-cluster-key", cluster.pathOf("new"), "--retire", "--yes"];
    await cluster.kelp("key", "auth", ...args, "--timeout", timeout);
    return (await cluster.open("new")).isRotating;
  };
  expect(await keepsOldKey()).toBe(true);

  await client.create(GATEWAY_POOLS_PATH, encode(poolsRecord, { index: pool, data: pool }));
  const empty = await loadBackup(client, { pool, object: KEY_STORE_OBJECT });
  const draft = new BackupDraft();
  draft.set(utf8("lost"), utf8("key"));
  const backup = await storeBackup(client, empty, draft);
  expect(await keepsOldKey()).toBe(true);

  await storeBackup(client, backup, new BackupDraft());
  // A malformed entry is not a master key, and is never backed up.
  const objects = await cluster.openObjects(cluster.owner);
  await operateOrThrow(objects, { pool, object: KEY_STORE_OBJECT }, [
    { type: "setOmapValues", entries: [{ key: utf8("junk"), value: utf8("junk") }] },
  ]);
  expect(await keepsOldKey("60s")).toBe(false);
});

test("health reports a daemon that has missed the retirement", async () => {
  const { switched, retire } = rotationStages(cluster.owner.keyring);
  await restartWith(switched);
  await kelp(ROTATE);
  await kelp(`${ROTATE} --retire --yes`, REJECTED);
  await restartWith(retire);
  await kelp(`${ROTATE} --retire`);
  await cluster.startOsd("new.old");
  const { client } = admission();
  const publish = createAlertPublisher({ client, log: SILENT_LOG }, "controller.a");
  const runner = createJobRunner(client.clock, { publish });
  onCleanup(() => runner.stop());
  const jobs = new LeaderJobs(
    {
      jobs: runner,
      controller: {
        state: {} as ControllerState,
        termPath: undefined,
        query: async () => ({ type: "notController" }),
      },
      ...admission(),
      name: peerName("controller.a"),
      settings: () => loadConfig(controllerConfig, {}).values,
      map: () => undefined,
      log: SILENT_LOG,
      fail: (error) => cluster.failures.push(error),
    },
    NO_SCHEDULED_BACKUPS,
  );
  onCleanup(() => jobs.stop());
  await expect
    .poll(async () => (await cluster.kelp("key", "health", "--json")).out, {
      interval: 500,
      timeout: 20_000,
    })
    .toContain("KEY_ROTATION_UNFINISHED");
});

test("renewal does not certify a public key that was planted in a record", async () => {
  for (const name of ["alice", "thief"]) await cluster.issue(name, "admin");
  const store = new CredentialStore(cluster.owner);
  const [alice, thief] = (await store.list()).values();
  assert(alice !== undefined && thief !== undefined, "both credentials must be recorded");
  const planted = encode(credentialRecord, { ...alice, publicKey: thief.publicKey });
  await cluster.owner.client.setData(`${CREDENTIALS_PATH}/alice`, planted);
  const { principal } = assertDefined((await cluster.open("alice")).credential, "a credential");
  await expect(store.renew(principal, true)).rejects.toMatchObject({ code: "FORBIDDEN" });
});

test("the command accepts the new key of an agent whose key was replaced before", async () => {
  const name = "agent.host9";
  for (const _ of ["joined", "rotated"])
    await new CredentialStore(cluster.owner).issue(name, "client");
  const session = { ...cluster.owner, keyring: rotationStages(cluster.owner.keyring).accept };
  await loadRevocations(session);
  const needs = { host: "host9", address: APPLICANT.address, hasClusterKey: false };
  const files = await issueHostFiles(session, {
    ...needs,
    credentials: [{ name, role: "client" }],
  });
  const { principal } = assertDefined(Keyring.parse(name, files.get(name) ?? "").credential, name);
  expect(checkRevocation(session.keyring.revocations(), principal, Date.now())).toBeUndefined();
});

test.each([
  { role: "admin" },
  { pools: [1] },
  { hosts: ["evil.test"] },
  { hosts: ["evil.test"], rightsMac: undefined },
  { lifetimeMs: MAX_LIFETIME_MS },
] as const)("a record that was altered to %o is not issued again", async (change) => {
  await cluster.issue("app", "client", { lifetimeMs: DEFAULT_LIFETIME_MS });
  await restartWith(rotationStages(cluster.owner.keyring).switched);
  const rotate = "auth rotate app --out ~app";
  await kelp(rotate, REJECTED);
  await kelp(`${rotate} --role client`);
  await kelp(rotate);
  await alterRecord("app", change);
  await kelp(rotate, REJECTED);
  await kelp(`${rotate} --role client`, REJECTED);
});

async function alterRecord(name: string, change: Partial<CredentialRecord>): Promise<void> {
  const record = assertDefined((await new CredentialStore(cluster.owner).list()).get(name), name);
  const altered = encode(credentialRecord, { ...record, ...change });
  await cluster.owner.client.setData(`${CREDENTIALS_PATH}/${name}`, altered);
}

test.each([{}, { rightsMac: undefined }])(
  "altered host names and lifetimes reach no certificate (%o)",
  async (mac) => {
    const name = "gateway.host9";
    const { address } = APPLICANT;
    const alter = () =>
      alterRecord(name, { hosts: ["evil.test"], lifetimeMs: MAX_LIFETIME_MS, ...mac });
    const parse = (text = "") => assertDefined(Keyring.parse(name, text).credential, name);
    const { switched, retire } = rotationStages(cluster.owner.keyring);
    await cluster.issue(name, "gateway", { hosts: [address] });
    await restartWith(switched);
    await alter();
    const credentials = [{ name, role: "gateway" }] as const;
    const needs = { host: "host9", address, hasClusterKey: false, credentials };
    const { certificate, principal } = parse(
      (await issueHostFiles(cluster.owner, needs)).get(name),
    );

    await alter();
    const store = new CredentialStore({ ...cluster.owner, keyring: retire });
    const renewed = await store.renew(principal, true);
    await kelp(`auth rotate ${name} --role gateway --host ${address} --lifetime 1d --out ~rotated`);
    const rotated = assertDefined((await cluster.open("rotated")).credential, name).certificate;
    for (const each of [certificate, renewed, rotated]) expect(each.checkIP(address)).toBe(address);

    await alter();
    const shared = parse((await store.getOrCreate(name, "gateway"))?.text).certificate;
    for (const each of [certificate, renewed, rotated, shared]) {
      expect(each.checkHost("evil.test")).toBeUndefined();
      expect(expiryOf(each)).toBeLessThanOrEqual(Date.now() + DEFAULT_LIFETIME_MS);
    }
  },
);

test("an altered lifetime does not shorten a revocation", async () => {
  await restartWith(rotationStages(cluster.owner.keyring).switched);
  await cluster.issue("app", "client");
  await alterRecord("app", { lifetimeMs: 1 });
  await kelp("auth revoke app");
  await loadRevocations(cluster.owner);
  const revocation = cluster.owner.keyring.revocations()?.get("app");
  expect(revocation?.keepUntilMs).toBeGreaterThan(Date.now() + DEFAULT_LIFETIME_MS);
});

test("a rotation takes over znodes whose ACLs exclude the cluster key", async () => {
  const acl = [{ perms: 31, id: { scheme: "digest", id: "thief:hash" } }];
  await ensurePath(cluster.owner.client, "/kelp/planted/child");
  for (const path of ["/kelp/planted/child", "/kelp/planted", HOSTS_PATH])
    await cluster.owner.client.setAcl(path, acl);
  await restartWith(rotationStages(cluster.owner.keyring).switched);
  await kelp(ROTATE);
  const { client } = cluster.owner;
  expect((await client.getAcl("/kelp/planted/child")).acl).toEqual(client.aclFor("/kelp/planted"));
});

test("a rotation does not start while a command distributes another key", async () => {
  const { client } = cluster.owner;
  await client.create(KEY_ROTATION_LOCK_PATH, utf8("another key"), { mode: "EPHEMERAL" });
  await kelp(ROTATE, REJECTED);
  expect(await readRotation(client)).toBeUndefined();
  // The session of a killed command does not delay its repetition.
  await client.setData(KEY_ROTATION_LOCK_PATH, utf8(stageIdOf(await cluster.open("new"))));
  await kelp(ROTATE, REJECTED);
  expect(await readRotation(client)).toBeDefined();
});
