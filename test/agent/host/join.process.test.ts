/** Joins against a real monitor and controller in this process (invariants N5 and N14). */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { createToken } from "../../../admin/security/credentials.ts";
import { admitHost, handleJoin } from "../../../agent/host/admission.ts";
import { handleDiskKeys, requestDiskKeys } from "../../../agent/host/disk-key-exchange.ts";
import { planMonitors } from "../../../agent/host/growth.ts";
import { findOwnAddress, requestJoin } from "../../../agent/host/join-client.ts";
import type { Applicant, Grant, JoinResult } from "../../../agent/host/join-protocol.ts";
import { deriveStores, JOIN_PORT } from "../../../agent/host/join-protocol.ts";
import { JoinServer, MAX_CONNECTIONS_PER_WINDOW } from "../../../agent/host/join-server.ts";
import { rejoinHost, requireStoppedMonitors } from "../../../agent/host/rejoin.ts";
import { joinHost } from "../../../agent/host/setup.ts";
import { osdsOf } from "../../../agent/layout/layout.ts";
import { parseCredential } from "../../../cluster/auth/credential.ts";
import { createDiskKey, listRecipients } from "../../../cluster/auth/disk-keys.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { checkRevocation } from "../../../cluster/auth/revocations.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { mayUseName } from "../../../cluster/base/principal.ts";
import { readClusterLog } from "../../../cluster/coordination/cluster-log.ts";
import { readCluster } from "../../../cluster/coordination/cluster-node.ts";
import {
  loadRevocations,
  renewIfExpired,
} from "../../../cluster/coordination/credential-renewal.ts";
import { CredentialStore } from "../../../cluster/coordination/credential-store.ts";
import {
  HOST_ROLES,
  type HostRole,
  type Hosts,
  readJoinedHosts,
  updateHost,
} from "../../../cluster/coordination/host-store.ts";
import {
  formatToken,
  type JoinToken,
  parseToken,
  storeToken,
  tokenIdOf,
  tokenRecord,
} from "../../../cluster/coordination/join-tokens.ts";
import { HOSTS_PATH, SERVICE_ROLES, TOKENS_PATH } from "../../../cluster/coordination/paths.ts";
import { readChildNodes } from "../../../cluster/coordination/read-many.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { findAncestor } from "../../../controller/edit/crush-ancestry.ts";
import { claimDirectory } from "../../../osd/daemon/data-directory.ts";
import { runInProcess, unwrap } from "../../cli/kelp-command.ts";
import { forgeCertificate } from "../../cluster/auth/forged-certificate.ts";
import { SecureCluster } from "../../cluster/auth/secure-cluster.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeEach);
let cluster: SecureCluster;
let server: JoinServer;
let clusterId: string;
let count = 0;
/** Replaces the server's result, after the request has taken effect. */
let intercept: (result: JoinResult) => JoinResult;

/** Hosts use fixed ports, so each gets a loopback address that no other test has. */
const newAddress = (): string => `127.79.${process.pid % 250}.${++count}`;
const FIRST = newAddress();
const context = () => ({ ...cluster.owner, cluster: clusterId, coordinator: cluster.coordinator });
const fail = (error: unknown) => expect.unreachable(String(error));

function newApplicant(fields: Partial<Applicant> = {}): Applicant {
  const address = newAddress();
  const hostSecret = randomBytes(16);
  return { name: `node${count}`, address, roles: ["osd"], disks: 1, hostSecret, ...fields };
}

async function newToken(
  roles: readonly HostRole[] = HOST_ROLES,
  uses?: number,
  rack?: string,
): Promise<JoinToken> {
  const { token } = await createToken(cluster.owner, roles, 600_000, uses, undefined, rack);
  return { ...assertDefined(parseToken(token), "a token"), servers: [FIRST] };
}

async function grantOf(token: JoinToken, applicant: Applicant): Promise<Grant> {
  const result = await requestJoin(token, applicant);
  assert(result.type === "granted", JSON.stringify(result));
  return result;
}

async function readState() {
  return {
    epoch: cluster.map.epoch,
    hosts: await readJoinedHosts(cluster.owner.client),
    credentials: await new CredentialStore(cluster.owner).list(),
    files: readdirSync(directory, { recursive: true }),
  };
}

const kelp = (...args: string[]) =>
  runInProcess([
    ...args,
    "--coordinator",
    cluster.coordinator,
    "--key-file",
    cluster.pathOf("key"),
  ]);

function runJoin(token: JoinToken | string, ...args: string[]) {
  const text = typeof token === "string" ? token : formatToken(token);
  const defaults = ["--dir", join(directory, "host"), "--name", "new", "--address", newAddress()];
  return runInProcess(["join", text, ...defaults, "--disk", join(directory, "disk"), ...args]);
}

async function expectRefusal(message: RegExp, token: JoinToken | string, ...args: string[]) {
  const before = await readState();
  // A join that is wrongly granted must not go on to start daemons from this process.
  intercept = (result) =>
    result.type === "granted" ? { type: "failed", message: "granted" } : result;
  const { err, exitCode } = await runJoin(token, ...args);
  intercept = (result) => result;
  expect(unwrap(err)).toMatch(message);
  expect(exitCode).not.toBe(0);
  expect(await readState()).toEqual(before);
}

beforeAll(async () => {
  cluster = await SecureCluster.start();
  clusterId = assertDefined(await readCluster(cluster.owner.client), "the cluster").id;
  await ensurePath(cluster.owner.client, HOSTS_PATH);
  await admitHost(context(), newApplicant({ name: "first", address: FIRST, roles: HOST_ROLES }));
  server = new JoinServer({
    keyring: cluster.owner.keyring,
    findDiskKeys: (request) => handleDiskKeys(context(), request),
    admit: async (request, source) => intercept(await handleJoin(context(), request, source)),
    fail,
  });
  await server.listen(FIRST, JOIN_PORT);
});

afterAll(async () => {
  server.close();
  await cluster.close();
});

beforeEach(() => {
  intercept = (result) => result;
  mkdirSync(join(directory, "disk"));
});

describe("a join changes nothing", () => {
  test("with a malformed or unknown token", async () => {
    const token = await newToken();
    await expectRefusal(/token is malformed/, formatToken(token).slice(0, -4));
    await expectRefusal(/token is unknown/, { ...token, secret: randomBytes(16) });
  });

  test("with an expired token", async () => {
    const token = { ...(await newToken()), secret: randomBytes(16) };
    await storeToken(cluster.owner, token.secret, { roles: HOST_ROLES, expiresAtMs: 1 });
    await expectRefusal(/token expired at 1970/, token);
  });

  test("with a revoked token", async () => {
    const { id, token } = JSON.parse((await kelp("host", "add", "--token-only", "--json")).out);
    expect((await kelp("host", "token", "ls")).out).toContain(`${id}  osd,gateway,nbd `);
    expect(await kelp("host", "token", "revoke", id)).toMatchObject({ exitCode: 0 });
    await expectRefusal(/unknown, revoked/, token);
    expect(await kelp("host", "token", "revoke", token)).toMatchObject({ exitCode: 3 });
  });

  test("with roles that the token does not grant", async () => {
    const token = await newToken(["osd"]);
    await expectRefusal(/token .* monitor role/, { ...token, roles: HOST_ROLES });
    const result = await requestJoin(await newToken(["gateway"]), newApplicant({ roles: [] }));
    expect(result).toEqual({
      type: "refused",
      message: expect.stringMatching(/token .* osd role/),
    });
  });

  test("with an unreachable cluster, a foreign address or a port in use", async () => {
    const token = await newToken();
    await expectRefusal(/cannot reach.*ECONNREFUSED/, { ...token, servers: [newAddress()] });
    await expectRefusal(/192\.0\.2\.1 .*ip address/, token, "--address", "192.0.2.1");
    const address = newAddress();
    const other = createServer().listen(9000, address);
    onTestFinished(() => void other.close());
    await expectRefusal(/:9000: the port is in use/, token, "--address", address);
  });

  test("with another NFS server on the host", async () => {
    const address = newAddress();
    const other = createServer().listen(2049, address);
    onTestFinished(() => void other.close());
    await expectRefusal(/nfs-server.*--no-nfs/s, await newToken(), "--address", address);
  });

  test("with an unusable disk", async () => {
    const token = await newToken();
    const path = (name: string) => join(directory, name);
    symlinkSync(path("disk"), path("alias"));
    mkdirSync(path("used"));
    writeFileSync(path("used/file"), "");
    await expectRefusal(/repeats or overlaps/, token, path("alias"));
    await expectRefusal(/not empty/, token, path("used"));
    await expectRefusal(/not a directory/, token, path("used/file"));
    await expectRefusal(/does not exist/, token, path("missing"));
    await expectRefusal(/not writable/, token, "/proc/sys/kernel");
  });

  test("with a name or address that is taken", async () => {
    const token = await newToken();
    await cluster.issue("gateway.manual", "gateway");
    await expectRefusal(/host first already exists/, token, "--name", "first");
    await expectRefusal(/CRUSH .* default.*--name/, token, "--name", "default");
    await expectRefusal(/"gateway.manual" already exists/, token, "--name", "manual");
    expect(await requestJoin(token, newApplicant({ address: FIRST }))).toMatchObject({
      message: expect.stringContaining("belongs to host first"),
    });
  });

  test("with an address that the host does not have", async () => {
    const request = { ...newApplicant(), token: (await newToken()).secret };
    expect(await handleJoin(context(), request, newAddress())).toMatchObject({ type: "refused" });
  });
});

describe("the token is not sent", () => {
  async function expectSilence(keyring: Keyring, message: RegExp): Promise<void> {
    const requests: unknown[] = [];
    const admit = async (request: unknown): Promise<JoinResult> => {
      requests.push(request);
      return { type: "refused", message: "thank you" };
    };
    const [impostor, address] = [
      new JoinServer({ keyring, admit, findDiskKeys: fail, fail }),
      newAddress(),
    ];
    await impostor.listen(address, JOIN_PORT);
    onTestFinished(() => impostor.close());
    const token = await newToken();
    await expectRefusal(message, { ...token, servers: [address] });
    // The next server in the token is tried.
    await grantOf({ ...token, servers: [address, FIRST] }, newApplicant());
    expect(requests).toEqual([]);
  }

  test("to another cluster", () =>
    expectSilence(new Keyring(randomBytes(32)), /CA is not the one/));

  test("to a daemon without the cluster key", async () => {
    await cluster.issue("thief", "osd");
    await expectSilence(await cluster.open("thief"), /does not hold the cluster key/);
  });

  test("to a server whose certificate embeds a genuine one", async () => {
    const { certificate, authority } = await cluster.owner.keyring.certificate();
    const forged = await forgeCertificate(certificate, `${certificate}`);
    const keyring = new Keyring(randomBytes(32));
    keyring.certificate = async () => ({ ...forged, authority });
    await expectSilence(keyring, /CA is not the one/);
  });
});

test("the cluster stores only the hash of a token", async () => {
  const { secret } = await newToken();
  const nodes = await readChildNodes(cluster.owner.client, TOKENS_PATH);
  expect(nodes.size).toBeGreaterThan(0);
  expect(Buffer.concat([...nodes.values()]).includes(Buffer.from(secret))).toBe(false);
});

test("without the monitor role, a host gets no way to the cluster key", async () => {
  const roles = ["osd", "gateway", "nbd", "nfs"] as const;
  const applicant = newApplicant({ roles });
  const { clusterKey, credentials: files, osds } = await grantOf(await newToken(roles), applicant);
  expect(clusterKey).toBeUndefined();
  const credentials = [...files.values(), osds[0]?.credential].map((text) =>
    assertDefined(parseCredential(text ?? ""), "a credential"),
  );
  expect(
    credentials.map(({ principal, wrappingKeys }) => [
      principal.role,
      principal.name,
      wrappingKeys.size,
    ]),
  ).toEqual([
    ["client", `agent.${applicant.name}`, 0],
    ["gateway", `gateway.${applicant.name}`, 0],
    ["nbd", `nbd.${applicant.name}`, 0],
    ["nfs", `nfs.${applicant.name}`, 0],
    ["osd", `osd.${osds[0]?.osd}`, 0],
  ]);
  const mayActAs = (name: string) =>
    credentials.map(({ principal }) => mayUseName(principal, peerName(name)));
  expect(mayActAs(`agent.${applicant.name}`)).toEqual([true, false, false, false, false]);
  expect(mayActAs("agent.first")).toEqual([false, false, false, false, false]);
});

test.each(SERVICE_ROLES)(
  "a token for the %s role yields no other server's credential",
  async (role) => {
    const token = await newToken([role]);
    const greedy = newApplicant({ roles: SERVICE_ROLES, disks: 0 });
    expect(await requestJoin(token, greedy)).toMatchObject({ type: "refused" });
    const { credentials } = await grantOf(token, newApplicant({ roles: [role], disks: 0 }));
    expect([...credentials.keys()]).toEqual(["agent", role]);
  },
);

test("the cluster log names a joined host and its token", async () => {
  const [token, applicant] = [await newToken(), newApplicant({ roles: ["monitor"], disks: 0 })];
  await grantOf(token, applicant);
  const text = expect.stringMatching(
    `${applicant.address} .*monitor.* ${tokenIdOf(token.secret)}$`,
  );
  await expect
    .poll(() => readClusterLog(cluster.owner.client, 10))
    .toContainEqual(expect.objectContaining({ text }));
});

test("a repeated join needs a token for all of the host's roles", async () => {
  const applicant = newApplicant({ roles: ["nbd", "nfs"], disks: 0 });
  await grantOf(await newToken(), applicant);
  const result = await requestJoin(await newToken(["nbd"]), { ...applicant, roles: ["nbd"] });
  expect(result).toMatchObject({ type: "refused" });
});

test("concurrent joins get distinct IDs, and only one gets a contested name", async () => {
  const token = await newToken();
  const names = ["a", "b", "c", "twin", "twin"];
  const results = await Promise.all(
    names.map((name) => requestJoin(token, newApplicant({ name, disks: 2 }))),
  );
  const grants = results.flatMap((result) => (result.type === "granted" ? [result] : []));
  expect(results.filter(({ type }) => type === "refused")).toHaveLength(1);
  expect(new Set(grants.map(({ id }) => id)).size).toBe(4);
  expect(new Set(grants.flatMap(({ osds }) => osds.map(({ osd }) => osd))).size).toBe(8);
});

test("a token admits no more hosts than its uses, and each can repeat its join", async () => {
  const token = await newToken(HOST_ROLES, 2);
  expect((await requestJoin(token, newApplicant({ name: "first" }))).type).toBe("refused");
  const applicants = Array.from({ length: 5 }, () => newApplicant({ disks: 0 }));
  const joinAll = () =>
    Promise.all(applicants.map(async (each) => (await requestJoin(token, each)).type));
  const outcomes = await joinAll();
  expect(outcomes.toSorted()).toEqual(["granted", "granted", "refused", "refused", "refused"]);
  expect(await joinAll()).toEqual(outcomes);
});

test("a token with the monitor role has one use by default", async () => {
  const { out } = await kelp("host", "add", "--token-only", "--roles", "monitor", "--json");
  expect(JSON.parse(out).usesLeft).toBe(1);
});

test("a repeated join gets the same host and OSD", async () => {
  const grants: unknown[] = [];
  intercept = (result) => {
    if (result.type !== "granted") return result;
    grants.push([result.id, result.osds.map(({ osd }) => osd)]);
    return { type: "failed", message: "lost" };
  };
  const [token, address] = [await newToken(), newAddress()];
  for (let run = 0; run < 2; run++) {
    expect(await runJoin(token, "--address", address)).toMatchObject({ exitCode: 75 });
  }
  expect(grants).toEqual([expect.anything(), grants[0]]);
  await expectRefusal(/with other options/, token, "--address", address, "--name", "other");
});

describe("a rejoin", () => {
  async function tokenFor(host: string, ...args: string[]): Promise<JoinToken> {
    const { exitCode, out, err } = await kelp("host", "replace", host, "--json", ...args);
    expect(exitCode, err).toBe(0);
    return { ...assertDefined(parseToken(JSON.parse(out).token), out), servers: [FIRST] };
  }

  /** Joins a host with two OSDs. `returning` is its request to rejoin. */
  async function addHost() {
    const original = newApplicant({ roles: ["osd", "gateway"], disks: 2 });
    const grant = await grantOf(await newToken(), original);
    const stores = grant.osds.map(({ uuid }) => uuid);
    const returning = { ...original, hostSecret: randomBytes(16), stores };
    return { original, grant, returning, token: await tokenFor(original.name) };
  }

  async function expectRefused(token: JoinToken, applicant: Applicant): Promise<void> {
    const before = await readState();
    expect((await requestJoin(token, applicant)).type).toBe("refused");
    expect(await readState()).toEqual(before);
  }

  test("N31: only an unused token for a host yields the keys of its disks", async () => {
    const [own, other] = [await addHost(), await addHost()];
    const [recipient = ""] = listRecipients(
      Keyring.parse("agent", own.grant.credentials.get("agent") ?? ""),
    );
    const { key, seal } = createDiskKey(recipient, own.original.name, REAL_MACHINE);
    const seals = [{ generation: 0, ephemeral: Buffer.from(seal.ephemeral, "hex") }];
    const yieldsKey = async (token: JoinToken) =>
      Buffer.from((await requestDiskKeys(token, seals)).keys[0] ?? []).equals(key);
    expect(await yieldsKey(own.token)).toBe(true);
    await grantOf(own.token, own.returning);
    for (const token of [own.token, other.token, await newToken()])
      expect(await yieldsKey(token)).toBe(false);
    await expect(yieldsKey({ ...own.token, secret: randomBytes(16) })).rejects.toMatchObject({
      code: "REJECTED",
    });
  });

  async function countValid({ credentials, osds }: Grant): Promise<number> {
    await loadRevocations(cluster.owner);
    const revocations = cluster.owner.keyring.revocations();
    return [...credentials.values(), ...osds.map(({ credential }) => credential)]
      .map((text) => assertDefined(parseCredential(text), "a credential").principal)
      .filter((principal) => !checkRevocation(revocations, principal, Date.now())).length;
  }

  test("revokes all old credentials, also that of a missing disk", async () => {
    const { grant, returning, token } = await addHost();
    const [lost, kept] = grant.osds.map(({ osd }) => osd);
    const again = await grantOf(token, { ...returning, stores: returning.stores.slice(1) });
    expect(again).toMatchObject({ id: grant.id, osds: [{ osd: kept }], absentOsds: [lost] });
    expect(again.clusterKey).toBeUndefined();
    expect([await countValid(grant), await countValid(again)]).toEqual([0, 3]);
  });

  test("yields nothing but the token's host and its OSDs", async () => {
    const [{ returning, token }, other] = [await addHost(), await addHost()];
    const { name, stores } = returning;
    await expectRefused(await newToken(), returning);
    await expectRefused(token, other.returning);
    await expectRefused(token, newApplicant());
    await expectRefused(token, { ...returning, stores: other.returning.stores });
    await expectRefused(token, { ...returning, stores: [...stores, ...stores] });
    await expectRefused(token, { ...returning, address: other.returning.address });
    await expectRefused(token, { ...returning, roles: HOST_ROLES });
    await updateHost(cluster.owner.client, name, (host) => ({ ...host, roles: ["osd"] }));
    await expectRefused(token, returning);
    await grantOf(token, { ...returning, roles: ["osd"] });
    await updateHost(cluster.owner.client, other.original.name, (host) => ({
      ...host,
      isLeaving: true,
    }));
    await expectRefused(other.token, other.returning);
  });

  test("admits one of several rivals, which can repeat it", async () => {
    const { returning, token } = await addHost();
    const rivals = [0, 1, 2].map(() => ({ ...returning, hostSecret: randomBytes(16) }));
    const rejoinAll = () =>
      Promise.all(rivals.map(async (each) => (await requestJoin(token, each)).type));
    const outcomes = await rejoinAll();
    expect(outcomes.toSorted()).toEqual(["granted", "refused", "refused"]);
    expect(await rejoinAll()).toEqual(outcomes);
  });

  test("invalidates the secret of the original join", async () => {
    const { original, returning, token } = await addHost();
    await grantOf(token, returning);
    await expectRefused(await newToken(), original);
    await expectRefused(await newToken(), newApplicant({ hostSecret: original.hostSecret }));
  });

  test("rebuilds the layout from the old one or from the disks", async () => {
    const path = (name: string) => join(directory, name);
    for (const name of ["ssd", "unmounted"]) mkdirSync(path(name));
    const [options, disk] = [{ directory: path("host"), notify: () => {} }, [path("disk")]];
    const original = await joinHost(await newToken(), {
      ...options,
      disk,
      name: "reborn",
      address: newAddress(),
      metadataDisk: path("ssd"),
      port: 9100,
    });
    const token = await tokenFor("reborn");
    const before = await readState();
    const invalid = { code: "INVALID" };
    await expect(
      rejoinHost(token, { ...options, disk: [path("unmounted")] }),
    ).rejects.toMatchObject(invalid);
    await expect(rejoinHost(await tokenFor("first"), options)).rejects.toMatchObject(invalid);
    expect(await readState()).toEqual(before);
    const secretHash = expect.not.stringContaining(`${original.member.secretHash}`);
    const rebuilt = { ...original, member: { ...original.member, secretHash } };
    expect(await rejoinHost(token, options)).toEqual(rebuilt);

    rmSync(options.directory, { recursive: true });
    const second = await tokenFor("reborn");
    const rejoin = () => rejoinHost(second, { ...options, disk, port: 9100 });
    intercept = () => ({ type: "failed", message: "lost" });
    await expect(rejoin()).rejects.toMatchObject({ code: "TIMEOUT" });
    intercept = (result) => result;
    expect(await rejoin()).toEqual(rebuilt);
  });

  test("at another address retires the old monitor and the old tokens", async () => {
    const { grant, returning, token } = await addHost();
    const [unused, moved] = [
      await tokenFor(returning.name),
      { ...returning, address: newAddress() },
    ];
    const { id } = await grantOf(token, moved);
    expect(id).toBeGreaterThan(grant.id);
    expect([(await grantOf(token, moved)).id, await countValid(grant)]).toEqual([id, 0]);
    await expectRefused(unused, { ...moved, hostSecret: randomBytes(16) });
    const hosts = await readJoinedHosts(cluster.owner.client);
    expect(planMonitors(hosts, new Set(), [1, grant.id]).leaving).toEqual([grant.id]);
  });

  test("cannot choose the UUID of an empty disk, or claim another host's", async () => {
    const [{ returning, token }, other] = [await addHost(), await addHost()];
    for (const uuid of ["chosen", ...other.returning.stores]) {
      const replacement = { emptyDisks: [{ uuid, bytes: 2 ** 40 }], force: true, isCheck: false };
      await expectRefused(token, { ...returning, stores: [uuid], replacement });
    }
  });

  test("gives empty disks to the absent OSDs and then to new ones, also when repeated", async () => {
    const { grant, returning, token } = await addHost();
    const disk = ["a", "b", "c"].map((name) => join(directory, name));
    for (const path of disk) mkdirSync(path);
    const options = { directory: join(directory, "host"), notify: () => {}, disk, force: true };
    const size = cluster.map.osds.size;
    intercept = () => ({ type: "failed", message: "lost" });
    await expect(rejoinHost(token, options)).rejects.toMatchObject({ code: "TIMEOUT" });
    const hostSecret = readFileSync(join(options.directory, "join.pending"));
    await claimDirectory(
      join(directory, "b"),
      clusterId,
      deriveStores({ hostSecret, disks: 1 })[0],
    );
    intercept = (result) => result;
    const layout = await rejoinHost(token, options);
    expect(await rejoinHost(token, options)).toEqual(layout);
    const ids = osdsOf(layout).map(({ id }) => id);
    expect(ids).toEqual(expect.arrayContaining(grant.osds.map(({ osd }) => osd)));
    expect([ids.length, cluster.map.osds.size]).toEqual([3, size + 1]);
    await expectRefused(await tokenFor(returning.name), returning);
  });

  test("restores the record of a host that only the map knows, and spares its running OSD", async () => {
    await cluster.startOsd("key");
    const findBooted = () => [...cluster.map.osds].find(([, { up }]) => up);
    await expect.poll(findBooted).toBeDefined();
    const [osd, { host: name, uuid }] = assertDefined(findBooted(), "the OSD");
    expect((await readJoinedHosts(cluster.owner.client)).has(name)).toBe(false);
    const token = await tokenFor(name, "--roles", "osd");
    const applicant = newApplicant({ name, address: "127.0.0.1", stores: [uuid] });
    await expectRefused(token, { ...applicant, address: newAddress() });
    const stores = deriveStores(applicant);
    const emptyDisks = stores.map((each) => ({ uuid: each, bytes: 2 ** 40 }));
    const replacement = { emptyDisks, force: true, isCheck: false };
    await expectRefused(token, { ...applicant, stores, replacement });
    expect(await grantOf(token, applicant)).toMatchObject({ osds: [{ osd }] });
    expect((await kelp("host", "replace", "unknown")).exitCode).not.toBe(0);
    expect((await kelp("host", "replace", "first", "--roles", "osd")).exitCode).toBe(2);
  });
});

test("an expired credential is not renewed once it is revoked", async () => {
  await cluster.issue("stale", "osd", { lifetimeMs: 0 });
  const holder = await cluster.open("stale");
  expect(await renewIfExpired(cluster.owner, holder)).toBe(true);
  await new CredentialStore(cluster.owner).revoke("stale");
  await expect(renewIfExpired(cluster.owner, holder)).rejects.toMatchObject({ code: "FORBIDDEN" });
});

test("the join port limits the connections of each address", async () => {
  const [limited, address] = [
    new JoinServer({ keyring: cluster.owner.keyring, admit: fail, findDiskKeys: fail, fail }),
    newAddress(),
  ];
  await limited.listen(address, JOIN_PORT);
  onTestFinished(() => limited.close());
  const token = { ...(await newToken()), servers: [address] };
  const localAddress = newAddress();
  for (let index = 0; index < MAX_CONNECTIONS_PER_WINDOW; index++) {
    const socket = connect({ host: address, port: JOIN_PORT, localAddress });
    await once(socket, "connect");
    socket.destroy();
  }
  await expect(findOwnAddress(token, localAddress)).rejects.toThrow(/cannot reach/);
  const other = newAddress();
  expect(await findOwnAddress(token, other)).toBe(other);
});

test("N14: recovery needs --force while a monitor's host is unreachable", async () => {
  // The kernel fails a TCP connection to a multicast address without sending a packet.
  const host = { id: 2, address: "224.0.0.1", secretHash: "", stores: [], isLeaving: false };
  const hosts: Hosts = new Map([["host2", { ...host, roles: ["monitor"] }]]);
  await expect(requireStoppedMonitors(hosts)).rejects.toMatchObject({ code: "REJECTED" });
  await requireStoppedMonitors(hosts, true);
});

describe("a token with a rack", () => {
  const tokenFor = (rack: string) => newToken(["osd"], undefined, rack);
  const admit = ({ secret }: JoinToken, applicant: Applicant) =>
    handleJoin(context(), { ...applicant, token: secret }, applicant.address);

  test("places its host once", async () => {
    const applicant = newApplicant();
    for (const rack of ["r1", "r2"]) {
      expect((await admit(await tokenFor(rack), applicant)).type).toBe("granted");
      expect(findAncestor(cluster.map.crush, applicant.name, "rack")).toBe("r1");
    }
  });

  test("is invalid once its record names another", async () => {
    const [token, { client }] = [await tokenFor("r1"), cluster.owner];
    const path = `${TOKENS_PATH}/${tokenIdOf(token.secret)}`;
    const stored = decode(tokenRecord, (await client.getData(path)).data);
    await client.setData(path, encode(tokenRecord, { ...stored, rack: "r2" }));
    expect((await admit(token, newApplicant())).type).toBe("refused");
  });

  test("needs a name that nothing else has", async () => {
    for (const rack of ["", "a b", "default", "osd.900"])
      await expect(tokenFor(rack)).rejects.toMatchObject({ code: "REJECTED" });
    expect((await admit(await tokenFor("r9"), newApplicant({ name: "r9" }))).type).toBe("refused");
  });

  test("is required for disks once a pool separates racks", async () => {
    const earlier = await newToken();
    await kelp("crush", "rule", "create-replicated", "racks", "default", "rack");
    expect((await kelp("pool", "create", "spread", "1", "--rule", "racks")).exitCode).toBe(0);
    await expect(newToken()).rejects.toMatchObject({ code: "REJECTED" });
    expect((await admit(earlier, newApplicant())).type).toBe("refused");
    expect((await admit(await tokenFor("r1"), newApplicant())).type).toBe("granted");

    const diskless = newApplicant({ disks: 0, roles: ["gateway"] });
    expect((await admit(await newToken(["gateway"]), diskless)).type).toBe("granted");
    const { exitCode, err } = await kelp("disk", "add", `${diskless.name}:/mnt/disk1`);
    expect([exitCode, err]).toEqual([3, expect.stringContaining("kelp crush add-host")]);
  });
});
