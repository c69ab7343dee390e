import { execFile } from "node:child_process";
import { writeFile } from "node:fs/promises";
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
import { readLayout } from "../../../agent/layout/data-directory.ts";
import { isDirectoryLocked, lockDirectory } from "../../../agent/layout/lock.ts";
import { prepareDirectory } from "../../../agent/local/prepare-directory.ts";
import { type Cluster, type ClusterOptions, startCluster } from "../../../agent/testing/index.ts";
import { sendFourLetterWord } from "../../../cluster/coordination/four-letter-word.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

/** The compiled library, for use in a child process. */
const LIBRARY = new URL("../../../dist/agent/testing/index.js", import.meta.url).href;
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

test("concurrent clusters are independent", async () => {
  const clusters = await Promise.all([start({ osds: 1 }), start({ osds: 1, region: "eu-west-1" })]);
  const [one, other] = clusters;
  await clientOf(one).send(new CreateBucketCommand({ Bucket }));
  expect([await bucketsOf(one), await bucketsOf(other)]).toEqual([[Bucket], []]);
  expect(clusters.map(({ region }) => region)).toEqual(["us-east-1", "eu-west-1"]);
});

test("data in a directory survives a restart", async () => {
  const directory = temporaryDirectory();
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

test("the directory stays locked until the cluster stops", async () => {
  const directory = temporaryDirectory();
  const cluster = await start({ directory, osds: 1 });
  const layout = readLayout(directory);
  await expect(start({ directory })).rejects.toThrow(/startCluster/);
  await expect(
    prepareDirectory(directory, { fresh: true }, () => {}, lockDirectory),
  ).rejects.toThrow(/startCluster/);
  expect(readLayout(directory)).toEqual(layout);
  await cluster.stop();
  expect(await isDirectoryLocked(directory)).toBe(false);
});

test("a failed start releases the directory lock", async () => {
  const directory = temporaryDirectory();
  await writeFile(join(directory, "key"), "none");
  await expect(start({ directory })).rejects.toThrow(/key/);
  expect(await isDirectoryLocked(directory)).toBe(false);
});

test("three monitors form a quorum", async () => {
  const cluster = await start({ osds: 1, monitors: 3 });
  expect(cluster.zookeeper).toMatch(/^127\.0\.0\.1:\d+(?:,127\.0\.0\.1:\d+){2}$/);
  const modes = await Promise.all(
    cluster.zookeeper.split(",").map(async (address) => {
      const options = { network: tcpNetwork, clock: realClock, timeoutMs: 5_000 };
      const response = await sendFourLetterWord(address, "srvr", options);
      return /^Mode: (\w+)$/m.exec("text" in response ? response.text : response.problem)?.[1];
    }),
  );
  expect(modes.toSorted()).toEqual(["follower", "follower", "leader"]);
  expect(await bucketsOf(cluster)).toEqual([]);
});

test("the monitor serves ZooKeeper clients", async () => {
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

test("logs nothing and leaves no handles or listeners after stop", async () => {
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
  const args = ["--input-type=module", "--eval", script];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args);
  const [before, after] = JSON.parse(stdout);
  expect(after).toEqual(before);
  expect(stderr).toBe("");
});

test("two processes that run the same steps get different secrets", async () => {
  // The response to a ZooKeeper connect request ends with a password that the monitor generates.
  const script = `
    import { once } from "node:events";
    import { connect } from "node:net";
    const { startCluster } = await import(${JSON.stringify(LIBRARY)});
    const { accessKey, secretKey, zookeeper, stop } = await startCluster({ osds: 1 });
    const request = Buffer.alloc(48);
    request.writeInt32BE(44, 0); // The length of the request.
    request.writeInt32BE(16, 28); // The length of its password.
    const socket = connect(Number(zookeeper.split(":")[1]), "127.0.0.1");
    socket.write(request);
    const [response] = await once(socket, "data");
    socket.destroy();
    await stop();
    console.log(JSON.stringify([accessKey, secretKey, response.toString("hex", 24, 40)]));
  `;
  const readSecrets = async (): Promise<string[]> => {
    const args = ["--input-type=module", "--eval", script];
    return JSON.parse((await promisify(execFile)(process.execPath, args)).stdout);
  };
  const secrets = [...(await readSecrets()), ...(await readSecrets())];
  expect(new Set(secrets).size).toBe(6);
});

test("rejects killing an unknown OSD and starting a running one", async () => {
  const cluster = await start({ osds: 2 });
  await expect(cluster.killOsd(2)).rejects.toMatchObject({
    code: "CONFIG_INVALID",
    message: expect.stringMatching(/osd\.2 .* 0, 1$/),
  });
  await expect(cluster.startOsd(1)).rejects.toThrow("osd.1 is already running");
});

test("fails if its port is in use", async () => {
  const port = Number(new URL((await start({ osds: 1 })).endpoint).port);
  await expect(start({ osds: 1, port })).rejects.toMatchObject({ code: "CANNOT_LISTEN" });
});

test("disposal stops the cluster despite a delayed request", async () => {
  const cluster = await start({ osds: 1 });
  const fault = cluster.injectFault({ type: "delay", delayMs: 3_600_000 });
  const delayed = fetch(cluster.endpoint).catch(() => "disconnected");
  await expect.poll(() => fault.count).toBe(1);
  await cluster[Symbol.asyncDispose]();
  expect(await delayed).toBe("disconnected");
  await expect(cluster.reset()).rejects.toMatchObject({ code: "INTERRUPTED" });
});

test.each([{ accessKey: "app" }, { buckets: ["Photos"] }])(
  "rejects %o before it creates anything",
  async (options) => {
    const directory = temporaryDirectory();
    await expect(start({ directory, ...options })).rejects.toMatchObject({ code: "INVALID" });
    expect(readLayout(directory)).toBeUndefined();
  },
);

test.each([
  [{ port: 70_000 }, /port is 70000/],
  [{ osds: 0 }, /osds is 0/],
  [{ monitors: 2 as 3 }, /monitors is 2/],
  [{ directory: "" }, /directory is ''/],
  [{ osd: 1 } as ClusterOptions, /"osd".*osds/],
])("rejects the options %o", async (options, why) => {
  await expect(startCluster(options)).rejects.toMatchObject({
    code: "CONFIG_INVALID",
    message: expect.stringMatching(why),
  });
});
