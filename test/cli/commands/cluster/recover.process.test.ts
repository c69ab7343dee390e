/** Follows docs/how-to/disaster-recovery.md after destroying all monitors of a real cluster. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { S3 } from "@aws-sdk/client-s3";
import { beforeEach, expect, test } from "vitest";
import type { ConnectionInfo } from "../../../../agent/local/local-cluster.ts";
import { withCluster } from "../../../../cli/connect/coordinator.ts";
import { addLoss } from "../../../../cluster/coordination/loss-list.ts";
import { type Acl, PERMS } from "../../../../cluster/zookeeper/protocol/acl.ts";
import { useCleanup } from "../../../harness/cleanup.ts";
import { spawnKelp } from "../../../harness/cluster/daemon.ts";
import { waitFor } from "../../../harness/cluster/wait.ts";
import { followAdvice, waitForCheck } from "../../../harness/health-advice.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { runInProcess } from "../../kelp-command.ts";

const MIB = 1 << 20;
const TOTAL_BYTES = 1024 * MIB;
const USERS = ["alice", "bob", "carol", "dave"];
const OBJECT_BYTES = 8 * MIB;
const OBJECTS_PER_USER = TOTAL_BYTES / OBJECT_BYTES / USERS.length;
const MAX_RECOVERY_MS = 120_000;
const POLL = { intervalMs: 250 };
/** Readable, but writable only by an application whose password the cluster does not know. */
const FOREIGN_ACL: Acl[] = [
  { perms: PERMS.READ, id: { scheme: "world", id: "anyone" } },
  { perms: PERMS.ALL, id: { scheme: "digest", id: "app:hash" } },
];

const dir = useTemporaryDirectory(beforeEach);
const cleanUp = useCleanup();
const pattern = randomBytes(OBJECT_BYTES + MIB);

interface Credentials {
  readonly accessKey: string;
  readonly secretKey: string;
}

async function json(...args: string[]) {
  const { out, err, exitCode } = await runInProcess([...args, "--dir", dir, "--json"]);
  if (out === "" && exitCode !== 0) throw new Error(err);
  return JSON.parse(out);
}

async function kelp(...args: string[]): Promise<string> {
  const env = { ...process.env, KELP_DIR: dir };
  return (await promisify(execFile)(process.execPath, [KELP_SCRIPT, ...args], { env })).stdout;
}

async function up(...args: string[]) {
  const agent = spawnKelp(["up", "--json", "--port", "0", "--dir", dir, ...args]);
  cleanUp(() => agent.kill("SIGINT"));
  const { s3 }: ConnectionInfo = JSON.parse(await agent.waitForLine(/^\{/));
  /** Kills every daemon. The agent is suspended first, so that it cannot restart them. */
  const crash = async (): Promise<void> => {
    process.kill(agent.pid, "SIGSTOP");
    const children = await readFile(`/proc/${agent.pid}/task/${agent.pid}/children`, "utf8");
    for (const pid of children.trim().split(" ")) process.kill(Number(pid), "SIGKILL");
    await agent.kill();
  };
  return { endpoint: s3.endpoint, crash };
}

function connect(endpoint: string, { accessKey, secretKey }: Credentials): S3 {
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const s3 = new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
  cleanUp(() => s3.destroy());
  return s3;
}

/** Each user has large objects and one that is stored in the bucket index. All differ. */
function* objectsOf(user: number) {
  for (let index = 0; index <= OBJECTS_PER_USER; index++) {
    const offset = user * 1_000 + index;
    const Body = pattern.subarray(offset, offset + (index === 0 ? 1_000 : OBJECT_BYTES));
    yield { name: { Bucket: `${USERS[user]}`, Key: `${index}` }, Body };
  }
}

/** Changes a user, and waits for the snapshot that this causes. */
async function causeSnapshot(): Promise<void> {
  await json("user", "create", `user-${randomBytes(4).toString("hex")}`);
  const { mzxid = 0 } =
    (await withCluster({ dir }, ({ client }) => client.exists("/kelp/user"))) ?? {};
  const isStored = async () => (await json("cluster", "snapshots"))[0]?.zxid >= mzxid;
  await waitFor("a snapshot includes the change", isStored, POLL);
}

test("every object survives the loss of all three monitors", async ({ annotate }) => {
  const { endpoint, crash } = await up();
  const users: Credentials[] = [];
  for (const name of USERS) users.push(await json("user", "create", name));
  const upload = users.map(async (credentials, user) => {
    const s3 = connect(endpoint, credentials);
    await s3.createBucket({ Bucket: USERS[user] });
    for (const { name, Body } of objectsOf(user)) await s3.putObject({ ...name, Body });
  });
  await Promise.all(upload);
  const { stat } = await withCluster({ dir }, ({ client }) =>
    client.create("/app", Buffer.from("saved"), { acl: FOREIGN_ACL }),
  );
  await causeSnapshot();

  await withCluster({ dir }, ({ client }) => client.create("/unsaved"));
  await json("osd", "set", "1", "--reweight", "0.9");
  await json("pool", "create", "late", "4");
  // The write completes only after the OSDs have stored the epochs above.
  await json("object", "put", "late", "key", join(dir, "key"));
  const before = await json("cluster", "info");
  await crash();
  for (const name of ["mon.1", "mon.2", "mon.3"]) await rm(join(dir, name), { recursive: true });

  const startMs = performance.now();
  const report = await kelp("cluster", "recover");
  const { endpoint: recovered } = await up();
  const tookMs = performance.now() - startMs;
  await annotate(`recovered in ${(tookMs / 1_000).toFixed(1)} s`);
  expect(tookMs).toBeLessThan(MAX_RECOVERY_MS);
  expect(report).toMatch(/4 read, 0 missing.*with 6 users.*Revocations since then/s);
  expect(report.split("\n").filter((line) => line.length > 80)).toEqual([]);

  const download = users.map(async (credentials, user) => {
    const s3 = connect(recovered, credentials);
    for (const { name, Body } of objectsOf(user)) {
      const stored = await (await s3.getObject(name)).Body?.transformToByteArray();
      expect(Body.equals(stored ?? Buffer.of()), `${name.Bucket}/${name.Key}`).toBe(true);
    }
  });
  await Promise.all(download);
  await withCluster({ dir }, async ({ client }) => {
    const app = await client.getData("/app");
    expect([Buffer.from(app.data).toString(), app.stat]).toEqual(["saved", stat]);
    await expect(client.setData("/app", Buffer.of())).rejects.toMatchObject({ code: "NOAUTH" });
    expect(await client.exists("/unsaved")).toBeUndefined();
  });
  const after = await json("cluster", "info");
  expect(after.id).toBe(before.id);
  expect(after.epoch).toBeGreaterThan(before.epoch);
  expect((await json("df", "--osds")).rows[1].reweight).toBeCloseTo(0.9);
  expect(await kelp("object", "get", "late", "key", "-")).toHaveLength(65);
  await causeSnapshot();
}, 600_000);

test("a recorded loss causes a snapshot", async () => {
  await up("--monitors", "1", "--osds", "1");
  await causeSnapshot();
  const stat = await withCluster({ dir }, async ({ client }) => {
    await addLoss(client, { target: "volume:a", message: "lost", recordedMs: 1 });
    return await client.exists("/kelp/losses");
  });
  const isStored = async () => (await json("cluster", "snapshots"))[0]?.zxid >= Number(stat?.mzxid);
  await waitFor("a snapshot includes the loss", isStored, POLL);
});

test("SNAPSHOT_STALE is raised while snapshots fail, and old snapshots are removed", async () => {
  await up("--monitors", "1", "--osds", "1");
  const set = (name: string, value: string) => json("config", "set", "controller", name, value);
  const listZxids = async (): Promise<number[]> =>
    (await json("cluster", "snapshots")).map(({ zxid }: { zxid: number }) => zxid);
  const first = await waitFor("the first snapshot", async () => (await listZxids())[0], POLL);
  await set("snapshot-pool", "missing");
  await set("snapshot-interval", "1s");
  await set("snapshots-kept", "1");
  const check = await waitForCheck(kelp, "SNAPSHOT_STALE");
  expect(check.details[0]).toContain('snapshot-pool is "missing"');
  await followAdvice(kelp, "SNAPSHOT_STALE", {
    shows: "missing",
    fix: "kelp config set controller snapshot-pool POOL",
    values: { POOL: "gateway.index" },
  });
  expect(await listZxids()).not.toContain(first);
});
