/** Compares previews with the objects that appear in the stores of a real cluster's OSDs. */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { promisify } from "node:util";
import {
  CreateBucketCommand,
  DeleteObjectCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { readLayout } from "../../../agent/layout/data-directory.ts";
import { osdDirectory, osdsOf } from "../../../agent/layout/layout.ts";
import type { ConnectionInfo } from "../../../agent/local/local-cluster.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { Impact } from "../../../cluster/message/command.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { runInProcess } from "../kelp-command.ts";

const KIB = 1 << 10;
const BUCKETS = 16;
/** More than the objects in a pool, or the entries in an omap. */
const LIMIT = 10_000;

const directory = useTemporaryDirectory(beforeAll);

const run = (...args: string[]) => runInProcess([...args, "--dir", directory]);

async function json(...args: string[]) {
  const { out, err, exitCode } = await run(...args, "--json");
  if (exitCode !== 0) throw new Error(err);
  return JSON.parse(out);
}

async function spawnKelp(...args: string[]): Promise<string> {
  const all = [KELP_SCRIPT, ...args, "--dir", directory];
  return (await promisify(execFile)(process.execPath, all)).stdout;
}

async function up(): Promise<ConnectionInfo> {
  return JSON.parse(await spawnKelp("up", "--detach", "--json", "--port", "0", "--monitors", "1"));
}

/** Half of the bytes are in small objects, which the bucket indexes store in their omaps. */
async function storeObjects({ endpoint, accessKey, secretKey }: ConnectionInfo["s3"]) {
  const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
  const s3 = new S3Client({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
  for (let bucket = 0; bucket < BUCKETS; bucket++) {
    const Bucket = `bucket-${bucket}`;
    const put = (Key: string, size: number) =>
      s3.send(new PutObjectCommand({ Bucket, Key, Body: randomBytes(size) }));
    await s3.send(new CreateBucketCommand({ Bucket }));
    const small = Array.from({ length: 32 }, (_, index) => put(`small-${index}`, 16 * KIB));
    await Promise.all([put("large", 500 * KIB), ...small]);
    await put("small-0", 100);
    await s3.send(new DeleteObjectCommand({ Bucket, Key: "small-1" }));
  }
  s3.destroy();
}

type Replicas = Map<string, { readonly dataBytes: number; readonly omapBytes: number }>;

/** Stops the cluster and measures every replica by reading the stores. */
async function stopAndMeasure(): Promise<Replicas> {
  const pools: { pool: PoolId }[] = await json("pool", "ls", "--detail");
  await spawnKelp("down");
  const replicas: Replicas = new Map();
  for (const { id } of osdsOf(assertDefined(readLayout(directory), "the layout"))) {
    const store = await openLevelObjectStore({
      directory: storeDirectory(osdDirectory(directory, id)),
    });
    for (const { pool } of pools) {
      for (const { key, size } of await store.list({ pool, limit: LIMIT })) {
        const object = await store.open(key);
        const rows = await store.getRange(object, { from: EMPTY_BYTES, limit: LIMIT });
        object.close();
        const omapBytes = rows.reduce((sum, row) => sum + row.key.length + row.value.length, 0);
        replicas.set(`osd.${id} ${pool} ${key.name}`, { dataBytes: size, omapBytes });
      }
    }
    await store.close();
  }
  return replicas;
}

/** An OSD is safe to destroy once every PG has reported being clean since the last remapping. */
async function waitForClean(): Promise<void> {
  const isClean = async () => (await run("osd", "safe-to-destroy", "3")).exitCode === 0;
  await expect.poll(isClean, { timeout: 90_000, interval: 500 }).toBe(true);
}

function expectMoved(impact: Impact, before: Replicas, after: Replicas): void {
  const copied = [...after].flatMap(([name, sizes]) => (before.has(name) ? [] : [sizes]));
  const omapBytes = copied.reduce((sum, sizes) => sum + sizes.omapBytes, 0);
  const bytes = copied.reduce((sum, sizes) => sum + sizes.dataBytes, omapBytes);
  expect(omapBytes).toBeGreaterThan(0);
  expect(Math.abs(impact.bytes / bytes - 1)).toBeLessThan(0.05);
}

test("the previews of osd out and disk add are within 5% of the bytes that then move", async () => {
  onTestFinished(async () => void (await spawnKelp("down")), 60_000);
  const { s3 } = await up();
  await run("config", "set", "controller", "balancer", "off");
  // A new snapshot would count as data that has moved.
  await run("config", "rm", "controller", "snapshot-pool");
  await storeObjects(s3);
  const initial = await stopAndMeasure();

  await up();
  const out: Impact = await json("osd", "out", "3", "--dry-run");
  await json("osd", "out", "3");
  await waitForClean();
  const afterOut = await stopAndMeasure();
  expectMoved(out, initial, afterOut);

  await up();
  const add: Impact = await json("disk", "add", "--dry-run");
  expect(add.text).toBe("osd.4 booted on h3 and marked in");
  expect((await json("disk", "add")).text).toBe("osd.4 added on h3");
  await expect.poll(() => json("osd", "ls", "up")).toContain(4);
  await waitForClean();
  expect((await json("map", "undo", "--dry-run")).text).toContain("osd.3 marked out");
  expectMoved(add, afterOut, await stopAndMeasure());
});
