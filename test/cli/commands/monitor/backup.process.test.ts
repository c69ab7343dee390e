/** Backs up and restores monitors that run in the test process, on real stores. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { parseAcl } from "../../../../cli/commands/znode/format.ts";
import { createKeyFile } from "../../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../../cluster/auth/keyring.ts";
import { SILENT_LOG } from "../../../../cluster/base/log.ts";
import { openCoordinator } from "../../../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../../../cluster/runtime/real-machine.ts";
import { Shutdown } from "../../../../cluster/runtime/shutdown.ts";
import { OPEN_ACL } from "../../../../cluster/zookeeper/protocol/acl.ts";
import { sequenceOf } from "../../../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../../../cluster/zookeeper/recipe/ensure-path.ts";
import { BackupDownload, MAX_BACKUPS } from "../../../../monitor/backup/backup-service.ts";
import { decodeSnapshot } from "../../../../monitor/backup/snapshot-file.ts";
import { readMonitorConfig, runMonitor } from "../../../../monitor/daemon/monitor-process.ts";
import { unpackBytes } from "../../../../monitor/tree/znode.ts";
import { useCleanup } from "../../../harness/cleanup.ts";
import { createZooKeeperClient } from "../../../harness/cluster/ensemble.ts";
import { waitFor } from "../../../harness/cluster/wait.ts";
import { freePorts } from "../../../harness/free-ports.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { runInProcess } from "../../kelp-command.ts";
import {
  createSampleTree,
  describeTree,
  LAST_ITEM,
  OWNER,
  SEQUENTIAL,
} from "../znode/sample-tree.ts";

const directory = useTemporaryDirectory(beforeEach);
const cleanUp = useCleanup();
const keyFile = join(directory, "key");
const file = join(directory, "snapshot");
let keyring: Keyring;
beforeEach(async () => {
  keyring = new Keyring(await createKeyFile(keyFile));
});

const kelp = (...args: string[]) => runInProcess(["monitor", ...args]);
const configOf = (id: number): string => join(directory, `${id}`, "zoo.cfg");

/** Writes the members' configuration, and returns their connect string. */
async function configure(...ids: number[]): Promise<string> {
  const ports = await freePorts(3 * ids.length);
  const addresses = ids.map(() => `127.0.0.1:${ports.pop()}`);
  const servers = ids.map(
    (id, index) => `server.${id}=127.0.0.1:${ports.pop()}:${ports.pop()};${addresses[index]}`,
  );
  for (const id of ids) {
    const dataDir = join(directory, `${id}`);
    await mkdir(dataDir);
    await writeFile(join(dataDir, "myid"), `${id}`);
    const lines = [`dataDir=${dataDir}`, `kelp.clusterKeyFile=${keyFile}`, ...servers];
    await writeFile(configOf(id), lines.join("\n"));
  }
  return addresses.join(",");
}

async function start(...ids: number[]) {
  const shutdown = new Shutdown(SILENT_LOG);
  const failures: unknown[] = [];
  const options = { shutdown, log: SILENT_LOG, version: "1", fail: failures.push.bind(failures) };
  for (const id of ids) {
    await runMonitor({
      machine: REAL_MACHINE,
      ...options,
      config: await readMonitorConfig(configOf(id)),
    });
  }
  cleanUp(() => shutdown.close());
  return { failures, stop: () => shutdown.close() };
}

function connect(coordinator: string) {
  const client = openCoordinator({ coordinator, keyring, ...REAL_MACHINE });
  cleanUp(() => client.close());
  return client;
}

test("an online backup is restored into an ensemble with other members", async () => {
  const coordinator = await configure(1);
  const old = await start(1);
  const client = connect(coordinator);
  const data = randomBytes(700_000);
  const { stat } = await client.create("/app", data);
  await client.create("/lock", undefined, { mode: "EPHEMERAL" });
  const location = ["--coordinator", coordinator, "--key-file", keyFile];
  const backup = await kelp("backup", "--out", file, ...location, "--json");
  expect(JSON.parse(backup.out)).toMatchObject({ file, znodes: 6 });
  const { acl } = await client.getAcl("/app");
  await client.create("/later");
  const { lastZxid, sessionId } = client;
  expect((await kelp("restore", file, "--config", configOf(1))).err).toContain("STORE_LOCKED");
  expect((await readdir(join(directory, "1"))).sort()).toEqual([
    "kelp",
    "kelp.created",
    "myid",
    "zoo.cfg",
  ]);
  await client.close();
  await old.stop();

  const members = await configure(4, 5, 6);
  for (const id of [4, 5, 6]) {
    expect((await kelp("restore", file, "--config", configOf(id))).out).toContain("1 ephemeral");
  }
  await start(4, 5, 6);
  const restored = connect(members);
  expect((await restored.getChildren("/")).children.toSorted()).toEqual(["app", "zookeeper"]);
  expect(data.equals((await restored.getData("/app")).data)).toBe(true);
  expect(await restored.getAcl("/app")).toEqual({ acl, stat });
  expect((await restored.create("/new")).stat.czxid).toBeGreaterThan(lastZxid + 2 ** 40);
  expect(restored.sessionId).toBeGreaterThan(sessionId);
  const config = Buffer.from((await restored.getData("/zookeeper/config")).data).toString();
  expect(config.match(/^server\.\d/gm)).toEqual(["server.4", "server.5", "server.6"]);
});

test("a backup of a stopped monitor has its last write, and its old store is fenced", async () => {
  const coordinator = await configure(1, 2, 3);
  const old = await start(1, 2, 3);
  const client = connect(coordinator.split(",")[0] ?? "");
  await client.create("/last");
  await client.close();
  await old.stop();
  expect(await kelp("backup", "--out", file, "--config", configOf(1))).toMatchObject({ err: "" });
  for (const id of [1, 2, 3]) await kelp("restore", file, "--config", configOf(id));
  const majority = await start(1, 2);
  const third = await start(3);
  const restored = connect(coordinator);
  expect(await restored.exists("/last")).toBeDefined();
  await restored.close();
  await third.stop();

  const store = join(directory, "3", "kelp");
  await rm(store, { recursive: true });
  await rename(`${store}.set-aside-1`, store);
  const { failures } = await start(3);
  await waitFor("the old monitor fails", () => failures.length > 0);
  expect(failures[0]).toMatchObject({
    code: "CONFIG_INVALID",
    message: expect.stringMatching(/members 1, 2.*dataDir/),
  });
  expect(majority.failures).toEqual([]);
});

test("a backup is the state at one zxid, however slowly it is read", async () => {
  const coordinator = await configure(1);
  await start(1);
  const client = connect(coordinator);
  const paths = ["/a", "/b", "/c", "/d"];
  for (const path of paths) await client.create(path, Buffer.alloc(300_000, 0));
  async function* readWhileWriting() {
    for await (const chunk of new BackupDownload({
      machine: REAL_MACHINE,
      client,
      coordinator,
      keyring,
    })) {
      for (const path of paths) await client.setData(path, Buffer.alloc(300_000, 1));
      // Starting a second backup waits until those writes are in the checkpoint.
      for await (const _ of new BackupDownload({
        machine: REAL_MACHINE,
        client,
        coordinator,
        keyring,
      }))
        break;
      yield chunk;
    }
  }
  const { znodes } = (await decodeSnapshot(readWhileWriting(), keyring)).tree;
  const values = paths.map((path) => unpackBytes(znodes.data(znodes.find(path) ?? -1))?.[0]);
  expect(values).toEqual([0, 0, 0, 0]);

  const downloads = Array.from({ length: MAX_BACKUPS + 1 }, () =>
    new BackupDownload({ machine: REAL_MACHINE, client, coordinator, keyring })[
      Symbol.asyncIterator
    ](),
  );
  const outcomes = await Promise.allSettled(downloads.map((download) => download.next()));
  await Promise.all(downloads.map((download) => download.return(undefined)));
  const reasons = outcomes.flatMap((each) => (each.status === "rejected" ? [each.reason] : []));
  expect(`${reasons[0]}`).toContain("already in progress");
});

describe("an online restore", () => {
  async function startWithBackup() {
    const coordinator = await configure(1);
    await start(1);
    const client = createZooKeeperClient(coordinator);
    cleanUp(() => client.close());
    await createSampleTree(client, "/app");
    await ensurePath(client, "/storage/kelp/map/epoch");
    const location = ["--coordinator", `${coordinator}/storage`, "--key-file", keyFile];
    await kelp("backup", "--out", file, ...location);
    const restore = (...args: string[]) => kelp("restore", file, ...location, ...args);
    return { client, restore, expected: await describeTree(client, "/app") };
  }
  const AUTH = ["--auth", `digest:${OWNER}`];

  test("replaces one subtree, with its ACLs", async () => {
    const { client, restore, expected } = await startWithBackup();
    for (const name of ["session", "lock", "empty"]) await client.delete(`/app/${name}`);
    const changed = await client.setData("/app/private/key", Buffer.from("changed"));
    await client.setAcl("/app/private", OPEN_ACL);
    await ensurePath(client, "/app/session/new");
    await client.create("/application");
    const { out } = await restore("--path", "/app", "--json", ...AUTH);
    expect(JSON.parse(out)).toMatchObject({ created: 1, updated: 2, deleted: 2 });
    expect(await describeTree(client, "/app")).toEqual(expected);
    expect((await client.exists("/app/private/key"))?.version).toBe(changed.version + 1);
    expect(await client.exists("/application")).toBeDefined();

    expect((await restore("--path", "/app", "--to", "/a/b")).out).toContain("14 created");
    expect(await describeTree(client, "/a/b")).toEqual(expected);
    const { path } = await client.create("/a/b/queue/item-", null, SEQUENTIAL);
    expect(sequenceOf(path)).toBe(LAST_ITEM + 1);
  });

  test("refuses clusters, subtrees in use and protected znodes, and changes nothing", async () => {
    const { client, restore } = await startWithBackup();
    await ensurePath(client, "/later/kelp/map/epoch");
    await client.create("/app/dated/new");
    await client.setAcl("/app/dated", parseAcl("world:anyone:r,auth::cdrwa"));
    await client.create("/app/dated/new/child");
    const refusals = {
      "/": "cluster at /storage/kelp",
      "/storage": "cluster at /storage/kelp",
      "/storage/kelp/map": "cluster at /storage/kelp",
      "/app --to /later": "cluster at /later/kelp",
      "/app --to /later/kelp/user": "cluster at /later/kelp",
      "/app --to /zookeeper/app": "belongs to the server",
      "/zookeeper/quota": "no such persistent znode",
      "/app/session": "no such persistent znode",
      "/later": "no such persistent znode",
      "/app/private": "denies READ",
      "/app/dated": "denies ADMIN",
      [`/app/null --to /app/session ${AUTH.join(" ")}`]: "/app/session is an ephemeral znode",
    };
    const before = await describeTree(client, "/app");
    for (const [args, reason] of Object.entries(refusals)) {
      const outcome = await restore("--path", ...args.split(" "));
      expect(outcome, args).toMatchObject({ exitCode: 3, err: expect.stringContaining(reason) });
    }
    expect((await restore()).err).toContain("specify --path");
    expect(await describeTree(client, "/app")).toEqual(before);
  });
});

test("bad input changes nothing", async () => {
  const coordinator = await configure(1);
  const monitor = await start(1);
  const client = connect(coordinator);
  for (const path of ["/kelp", "/kelp/map", "/kelp/map/epoch"]) await client.create(path);
  await client.close();
  const otherKey = join(directory, "other-key");
  await createKeyFile(otherKey);
  const backUp = (path: string) =>
    kelp("backup", "--out", file, "--coordinator", coordinator, "--key-file", path);
  expect((await backUp(otherKey)).exitCode).toBe(1);
  expect((await readdir(directory)).sort()).toEqual(["1", "key", "other-key"]);
  await backUp(keyFile);
  await monitor.stop();

  const restore = (...args: string[]) => kelp("restore", file, "--config", configOf(1), ...args);
  expect((await restore()).err).toContain(`kelp cluster recover --snapshot ${file}`);
  expect((await restore("--key-file", otherKey)).err).toContain("a different key");
  await writeFile(file, (await readFile(file)).subarray(0, -1));
  expect((await restore("--force")).err).toContain("the snapshot is truncated");
  expect(existsSync(join(directory, "1", "kelp.set-aside-1"))).toBe(false);
});
