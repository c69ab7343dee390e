import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import {
  CreateBucketCommand,
  GetObjectCommand,
  ListBucketsCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { afterEach, expect, test } from "vitest";
import { claim, isClaimed } from "../../../cli/local-cluster/claim.ts";
import { readLayout } from "../../../cli/local-cluster/data-directory.ts";
import { settle } from "../../../cli/local-cluster/settle.ts";
import { type Cluster, type ClusterOptions, startCluster } from "../../../cli/testing/index.ts";
import { askWord } from "../../../cluster/coordination/four-letter-word.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";

/** Compiled, as a process of its own needs it. */
const LIBRARY = new URL("../../../dist/cli/testing/index.js", import.meta.url).href;
const Bucket = "bucket";
const closing: (() => Promise<void> | void)[] = [];

afterEach(async () => {
  for (const close of closing.splice(0).reverse()) await close();
});

async function start(options?: ClusterOptions): Promise<Cluster> {
  const cluster = await startCluster(options);
  closing.push(() => cluster.stop());
  return cluster;
}

function clientOf({ endpoint, region, accessKey, secretKey }: Cluster): S3Client {
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const s3 = new S3Client({ endpoint, region, credentials });
  closing.push(() => s3.destroy());
  return s3;
}

async function bucketsOf(cluster: Cluster): Promise<(string | undefined)[]> {
  const { Buckets = [] } = await clientOf(cluster).send(new ListBucketsCommand({}));
  return Buckets.map(({ Name }) => Name);
}

test("clusters run side by side and know nothing of each other", async () => {
  const clusters = await Promise.all([start({ osds: 1 }), start({ osds: 1, region: "eu-west-1" })]);
  const [one, other] = clusters;
  await clientOf(one).send(new CreateBucketCommand({ Bucket }));
  expect([await bucketsOf(one), await bucketsOf(other)]).toEqual([[Bucket], []]);
  expect(clusters.map(({ region }) => region)).toEqual(["us-east-1", "eu-west-1"]);
});

test("what was in a directory is there at the next start, and nothing else is anywhere", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-testing-"));
  closing.push(() => rm(directory, { recursive: true }));
  const first = await start({ directory, osds: 1 });
  const s3 = clientOf(first);
  await s3.send(new CreateBucketCommand({ Bucket }));
  await s3.send(new PutObjectCommand({ Bucket, Key: "key", Body: "kept" }));
  await first.stop();
  const next = await start({ directory });
  const { Body } = await clientOf(next).send(new GetObjectCommand({ Bucket, Key: "key" }));
  expect(await Body?.transformToString()).toBe("kept");
  expect(next.accessKey).toBe(first.accessKey);
});

test("nobody else has its directory until it is stopped", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-testing-"));
  closing.push(() => rm(directory, { recursive: true }));
  const cluster = await start({ directory, osds: 1 });
  const layout = readLayout(directory);
  await expect(start({ directory })).rejects.toThrow(/startCluster/);
  await expect(settle(directory, { fresh: true }, () => {}, claim)).rejects.toThrow(/startCluster/);
  expect(readLayout(directory)).toEqual(layout);
  await cluster.stop();
  expect(await isClaimed(directory)).toBe(false);
});

test("a start that fails leaves its directory free", async () => {
  const directory = await mkdtemp(join(tmpdir(), "kelp-testing-"));
  closing.push(() => rm(directory, { recursive: true }));
  await writeFile(join(directory, "key"), "none");
  await expect(start({ directory })).rejects.toThrow(/key/);
  expect(await isClaimed(directory)).toBe(false);
});

test("three monitors agree, and serve together", async () => {
  const cluster = await start({ osds: 1, monitors: 3 });
  expect(cluster.zookeeper).toMatch(/^127\.0\.0\.1:\d+(?:,127\.0\.0\.1:\d+){2}$/);
  const modes = await Promise.all(
    cluster.zookeeper.split(",").map(async (address) => {
      const asking = { network: tcpNetwork, clock: realClock, timeoutMs: 5_000 };
      const answer = await askWord(address, "srvr", asking);
      return /^Mode: (\w+)$/m.exec("text" in answer ? answer.text : answer.problem)?.[1];
    }),
  );
  expect(modes.toSorted()).toEqual(["follower", "follower", "leader"]);
  expect(await bucketsOf(cluster)).toEqual([]);
});

test("its monitor serves any client of ZooKeeper", async () => {
  const { zookeeper } = await start({ osds: 1 });
  const client = new ZooKeeperClient({
    servers: zookeeper,
    seed: 1,
    renews: false,
    clock: realClock,
    network: tcpNetwork,
  });
  closing.push(() => client.close());
  await client.connected();
  expect((await client.getChildren("/")).children).toContain("kelp");
});

test("it says nothing, and leaves nothing behind: a process that stopped it ends by itself", async () => {
  const script = `
    const { startCluster } = await import(${JSON.stringify(LIBRARY)});
    const state = () => [
      process.getActiveResourcesInfo().filter((name) => name !== "Immediate"),
      process.eventNames().map((name) => [String(name), process.listenerCount(name)]),
    ];
    const before = state();
    const cluster = await startCluster();
    await cluster.killOsd(1);
    await cluster.startOsd(1);
    await cluster.killOsd(2);
    await cluster.stop();
    await cluster.stop();
    console.log(JSON.stringify([before, state()]));
  `;
  const words = ["--input-type=module", "--eval", script];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, words);
  const [before, after] = JSON.parse(stdout);
  expect(after).toEqual(before);
  expect(stderr).toBe("");
});

test("an OSD that there is not is refused with those that there are", async () => {
  const cluster = await start({ osds: 2 });
  await expect(cluster.killOsd(2)).rejects.toThrow("there is no osd.2; there are 0, 1");
  await expect(cluster.startOsd(1)).rejects.toThrow("osd.1 runs already");
});

test.each([
  [{ osds: 0 }, /osds is 0/],
  [{ monitors: 2 as 3 }, /monitors is 2/],
  [{ directory: "" }, /directory is empty/],
])("%o is refused before anything starts", async (options, why) => {
  await expect(startCluster(options)).rejects.toMatchObject({
    code: "CONFIG_INVALID",
    message: expect.stringMatching(why),
  });
});
