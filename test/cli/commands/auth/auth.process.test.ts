/** `kelp auth` against a monitor and a controller in this process. */
import { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { copyFile, readFile, stat, writeFile } from "node:fs/promises";
import { buffer } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { newLayout } from "../../../../agent/local/local-layout.ts";
import { EXIT_CODE } from "../../../../cli/args/errors.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { requestAgent } from "../../../../cluster/coordination/agent-requests.ts";
import { unlockKeyring } from "../../../../cluster/coordination/credential-renewal.ts";
import {
  CredentialStore,
  readCredential,
} from "../../../../cluster/coordination/credential-store.ts";
import { DIRECTORIES, PATHS } from "../../../../cluster/coordination/paths.ts";
import { REAL_MACHINE } from "../../../../cluster/runtime/real-machine.ts";
import { BackupDownload } from "../../../../monitor/backup/backup-service.ts";
import { decodeSnapshot } from "../../../../monitor/backup/snapshot-file.ts";
import { startStubAgent } from "../../../agent/local/stub-agent.ts";
import {
  credentialText,
  HOUR_MS,
  newClusterKeyring,
} from "../../../cluster/auth/credential-fixture.ts";
import { SecureCluster } from "../../../cluster/auth/secure-cluster.ts";
import { expectRejection } from "../../../harness/expect-rejection.ts";
import { freePorts } from "../../../harness/free-ports.ts";
import { runInProcess } from "../../kelp-command.ts";

let cluster: SecureCluster;
beforeAll(async () => {
  cluster = await SecureCluster.start();
  await cluster.createPool("data", 1);
  // These are the ACLs of a cluster from before roles existed.
  const { client } = cluster.owner;
  const ownerOnly = client.aclFor(PATHS.event);
  for (const path of [...DIRECTORIES, PATHS.cluster]) await client.setAcl(path, ownerOnly);
  await cluster.issue("admin", "admin");
});
afterAll(() => cluster.close(), 60_000);

/** Runs a command line in which `@name` stands for a file in the cluster's directory. */
function run(line: string, keyName = "admin") {
  const args = line.split(" ").map((arg) => (arg[0] === "@" ? cluster.pathOf(arg.slice(1)) : arg));
  return cluster.kelp(keyName, ...args);
}

async function succeed(line: string, keyName?: string): Promise<string> {
  const { out, ...rest } = await run(line, keyName);
  expect(rest).toEqual({ err: "", exitCode: 0 });
  return out;
}

test("creates, lists, rotates and revokes a credential", async () => {
  expect(await succeed("auth create app --role client --pool data --out @app")).toMatch(
    /^role:? +client \(data\)$/m,
  );
  expect((await stat(cluster.pathOf("app"))).mode & 0o777).toBe(0o600);
  expect(await succeed("auth ls")).toMatch(/^app +client +[-\d]+ [:\d]+ +data$/m);
  const find = async () =>
    JSON.parse(await succeed("auth ls --json")).find(
      ({ name }: { name: string }) => name === "app",
    );
  const created = await find();
  expect(await succeed("auth rotate app --out @app")).toContain("accept the old key until");
  const { keyId } = assertDefined((await cluster.open("app")).credential, "app").principal;
  expect(keyId).not.toBe(created.keyId);
  expect(await find()).toMatchObject({ keyId, pools: ["data"] });
  await succeed("auth revoke app");
  expect(await find()).toBeUndefined();
  expect((await run("auth ls", "app")).err).toContain('client credential "app" was revoked');
});

test("prints the same CA for the cluster key and for a credential", async () => {
  const fromKey = new X509Certificate(await succeed("auth ca", "key"));
  const fromFile = new X509Certificate(await succeed("auth ca"));
  expect(fromFile.verify(fromKey.publicKey)).toBe(true);
});

describe("changes nothing when it refuses", () => {
  const { usage, rejected, failure } = EXIT_CODE;
  beforeAll(async () => {
    const foreign = await credentialText(newClusterKeyring(), "admin", "admin");
    await writeFile(cluster.pathOf("foreign"), foreign, { mode: 0o600 });
    await cluster.issue("osd", "osd");
  });
  const readState = async () => ({
    records: await new CredentialStore(cluster.owner).list(),
    files: await Promise.all(
      ["key", "admin", "osd", "foreign"].map((name) => readFile(cluster.pathOf(name), "utf8")),
    ),
    hasNewFile: existsSync(cluster.pathOf("new")),
  });

  test.each([
    ["create A --role osd --out @new", usage, "lower-case letters"],
    ["create a --role root --out @new", usage, "Allowed choices"],
    ["create a --role osd --pool data --out @new", usage, "--role client"],
    ["create a --role osd --lifetime 1s --out @new", usage, "10s to 3650d"],
    ["create a --role osd --host a:1 --out @new", usage, "without a port"],
    ["create a --role osd --out @key", usage, "/key"],
    ["create a --role osd --out @new/a", failure, "cannot write"],
    ["create a --role client --pool none --out @new", rejected, 'pool "none" does not exist'],
    ["create osd --role osd --out @new", rejected, "already exists"],
    ["rotate none --out @new", rejected, "does not exist"],
    ["rotate admin --out @key", usage, "/key"],
    ["rotate admin --out @osd", usage, "/osd"],
    ["rotate admin --out @foreign", usage, "/foreign"],
    ["revoke none", rejected, "--force"],
    ["revoke admin", rejected, "cannot revoke itself"],
  ])("%s", async (line, exitCode, text) => {
    const before = await readState();
    const err = expect.stringContaining(text);
    expect(await run(`auth ${line}`)).toMatchObject({ exitCode, err });
    expect(await readState()).toEqual(before);
  });

  test.each(["create a --role admin --out @new", "rotate osd --out @osd", "revoke admin"])(
    "%s with an OSD's credential",
    async (line) => {
      const before = await readState();
      const { exitCode, err } = await run(`auth ${line}`, "osd");
      expect(exitCode).toBe(rejected);
      expect(err).toMatch(/osd credential "osd".*admin credential/s);
      expect(await readState()).toEqual(before);
    },
  );
});

test("an agent accepts an admin credential", async () => {
  const [port = 0] = await freePorts(1);
  const layout = newLayout("one", { osds: 1 });
  const agent = await startStubAgent({
    directory: cluster.directory,
    layout: { ...layout, ports: { ...layout.ports, agent: port } },
    keyring: await cluster.open("key"),
  });
  onTestFinished(() => agent.close());
  agent.register(cluster.owner.client);
  const { keyring } = await cluster.connect("admin");
  const endpoint = { keyring, machine: REAL_MACHINE, uuid: "one", address: `127.0.0.1:${port}` };
  expect(await requestAgent(endpoint, { type: "queryAgent" }, 30_000)).toMatchObject({
    type: "agent",
  });
});

test("one of several concurrent changes to a name wins, and other names are kept", async () => {
  const store = new CredentialStore(cluster.owner);
  const spec = { role: "osd", pools: [], hosts: [], lifetimeMs: HOUR_MS } as const;
  const names = ["same", "same", "same", "one", "two"];
  const prepared = await Promise.all(names.map((name) => store.prepare(name, spec)));
  const outcomes = await Promise.all(prepared.map((each) => store.commit(each)));
  expect(outcomes.filter(Boolean)).toHaveLength(3);
  const previous = await readCredential(cluster.owner.client, "same");
  expect(previous?.record.keyId).toBe(prepared[outcomes.indexOf(true)]?.record.keyId);
  const rotated = await store.prepare("same", spec, previous);
  await Promise.all([store.revoke("same"), store.commit(rotated), store.revoke("same")]);
  const listed = await store.list();
  expect(names.map((name) => listed.has(name))).toEqual([false, false, false, true, true]);
});

test("a snapshot opens only for the cluster key and the admins that existed when it was taken", async () => {
  const takeSnapshot = () =>
    buffer(new BackupDownload({ ...cluster.owner, coordinator: cluster.coordinator }));
  const readersOf = async (snapshot: Buffer): Promise<string> => {
    const readers: string[] = [];
    for (const name of ["key", "alice", "alice.old", "bob", "carol", "disk", "s3", "controller"]) {
      await decodeSnapshot([snapshot], await cluster.open(name)).then(
        () => readers.push(name),
        (error: unknown) => expect(error).toMatchObject({ code: "SNAPSHOT_INVALID" }),
      );
    }
    return readers.join(" ");
  };
  const roles = { alice: "admin", bob: "admin", disk: "osd", s3: "gateway" } as const;
  for (const [name, role] of Object.entries(roles)) await cluster.issue(name, role);
  await cluster.issue("controller", "monitor");
  const older = await takeSnapshot();
  await copyFile(cluster.pathOf("alice"), cluster.pathOf("alice.old"));
  await succeed("auth rotate alice --out @alice", "alice");
  await succeed("auth revoke bob", "alice");
  await cluster.issue("carol", "admin");
  expect(await readersOf(older)).toBe("key alice alice.old bob");
  expect(await readersOf(await takeSnapshot())).toBe("key alice carol");
  // The old key still connects during the grace period, but its wrapped key is gone.
  expect((await run("auth ls", "alice.old")).err).toContain("was revoked or replaced");
  const session = { client: cluster.owner.client, keyring: await cluster.open("bob") };
  await expectRejection(unlockKeyring(session), "FORBIDDEN");
});

test("create-key keeps an existing key, and refuses any other file", async () => {
  const createKey = (name: string) => runInProcess(["auth", "create-key", cluster.pathOf(name)]);
  expect((await createKey("new.key")).out).toContain("(created)");
  const key = await readFile(cluster.pathOf("new.key"), "utf8");
  expect((await createKey("new.key")).out).toContain("(existing)");
  expect(await readFile(cluster.pathOf("new.key"), "utf8")).toBe(key);
  expect((await createKey("admin")).exitCode).toBe(EXIT_CODE.failure);
});

describe("a shared credential", () => {
  const fetchKeyId = async (name: string, file: string): Promise<string> =>
    JSON.parse(await succeed(`auth get-or-create ${name} --role gateway --out @${file} --json`))
      .keyId;

  test("is the same for replicas that create it concurrently", async () => {
    const store = new CredentialStore(cluster.owner);
    const results = await Promise.all([1, 2, 3].map(() => store.getOrCreate("racing", "osd")));
    const stored = await readCredential(cluster.owner.client, "racing");
    expect(results.map((each) => each?.record.keyId)).toEqual(Array(3).fill(stored?.record.keyId));
  });

  test("keeps its key until it is rotated or revoked", async () => {
    const first = await fetchKeyId("shared", "first");
    expect(await fetchKeyId("shared", "first")).toBe(first);
    await succeed("cluster info", "first");
    const rotated = JSON.parse(await succeed("auth rotate shared --out @rotated --json")).keyId;
    expect(await fetchKeyId("shared", "second")).toBe(rotated);
    await succeed("auth revoke shared");
    const recreated = await fetchKeyId("shared", "third");
    expect(new Set([first, rotated, recreated]).size).toBe(3);
    await succeed("cluster info", "third");
    expect((await run("cluster info", "second")).err).toContain("was revoked");
  });

  test("keeps its host names until --host replaces them", async () => {
    const fetchHosts = async (options: string) => {
      await succeed(`auth get-or-create servers --role nbd --out @servers ${options}`);
      const { credential } = await cluster.open("servers");
      return credential?.certificate.subjectAltName?.match(/DNS:\w+/g);
    };
    expect(await fetchHosts("--host one")).toEqual(["DNS:one"]);
    expect(await fetchHosts("--host two")).toEqual(["DNS:two"]);
    expect(await fetchHosts("--json")).toEqual(["DNS:two"]);
  });

  test("cannot take over another credential or file", async () => {
    await succeed("auth create ordinary --role gateway --out @ordinary");
    await fetchKeyId("replicas", "replicas");
    for (const line of ["ordinary --role gateway --out @a", "replicas --role osd --out @a"]) {
      expect((await run(`auth get-or-create ${line}`)).exitCode).toBe(EXIT_CODE.rejected);
    }
    const overwrite = await run("auth get-or-create replicas --role gateway --out @ordinary");
    expect(overwrite.exitCode).toBe(EXIT_CODE.usage);
    expect(overwrite.err).toContain(cluster.pathOf("ordinary"));
  });
});
