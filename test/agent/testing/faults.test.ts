import type { S3 } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type Cluster, type FaultOptions, startCluster } from "../../../agent/testing/index.ts";
import { connectSdk } from "./sdk-client.ts";

const Bucket = "bucket";
/** Large enough for Expect: 100-continue and for a streamed response. */
const LARGE_SIZE = 9 << 20;
const DISCONNECTED = { code: "ECONNRESET" };
let cluster: Cluster;
let s3: S3;

beforeAll(async () => {
  cluster = await startCluster({ osds: 1 });
  s3 = connectSdk(cluster);
  await s3.createBucket({ Bucket });
}, 120_000);
afterAll(() => cluster.stop());

function inject(options: FaultOptions) {
  const fault = cluster.injectFault(options);
  onTestFinished(fault.remove);
  return fault;
}

const put = (Key: string, size = 1) => s3.putObject({ Bucket, Key, Body: Buffer.alloc(size) });
const exists = async (Prefix: string) =>
  (await s3.listObjectsV2({ Bucket, Prefix })).KeyCount === 1;

async function listFailedPuts(keys: readonly string[]): Promise<string[]> {
  const failed: string[] = [];
  for (const key of keys) await put(key).catch(() => failed.push(key));
  return failed;
}

test.each([
  ["slow-down", "SlowDown", 503, 1],
  ["internal-error", "InternalError", 500, LARGE_SIZE],
] as const)("%s fails one request without executing it", async (type, name, status, size) => {
  const fault = inject({ type });
  const error = { name, $metadata: { httpStatusCode: status } };
  await expect(put(type, size)).rejects.toMatchObject(error);
  expect(await exists(type)).toBe(false);
  expect(fault.count).toBe(1);
});

test.each([1, LARGE_SIZE])("drop-response commits a PUT of %i bytes", async (size) => {
  inject({ type: "drop-response" });
  await expect(put(`dropped-${size}`, size)).rejects.toMatchObject(DISCONNECTED);
  expect(await exists(`dropped-${size}`)).toBe(true);
});

test.each([1, 1_000, LARGE_SIZE])("truncate-body cuts a download of %i bytes", async (size) => {
  await put("cut", size);
  inject({ type: "truncate-body" });
  const { ContentLength, Body } = await s3.getObject({ Bucket, Key: "cut" });
  expect(ContentLength).toBe(size);
  await expect(Body?.transformToByteArray()).rejects.toMatchObject(DISCONNECTED);
});

test("truncate-body drops a response that has no body", async () => {
  inject({ type: "truncate-body" });
  await expect(s3.headBucket({ Bucket })).rejects.toMatchObject(DISCONNECTED);
});

test("delay holds a request and then executes it", async () => {
  inject({ type: "delay", delayMs: 300 });
  const startMs = performance.now();
  await put("late");
  expect(performance.now() - startMs).toBeGreaterThan(290);
  expect(await exists("late")).toBe(true);
});

const write = (Key: string, Body: string) => s3.putObject({ Bucket, Key, Body });
const read = async (Key: string) => (await s3.getObject({ Bucket, Key })).Body?.transformToString();

test.each([1, LARGE_SIZE])("error-after-write commits a PUT of %i bytes", async (size) => {
  inject({ type: "error-after-write" });
  await s3.headBucket({ Bucket });
  await expect(put(`hidden-${size}`, size)).rejects.toMatchObject({ name: "InternalError" });
  expect(cluster.listRequests().at(-1)).toMatchObject({ status: 200, fault: "error-after-write" });
  expect(await exists(`hidden-${size}`)).toBe(true);
});

test("conflict fails only a conditional write", async () => {
  inject({ type: "conflict" });
  await put("plain");
  const conditional = s3.putObject({ Bucket, Key: "contested", Body: "x", IfNoneMatch: "*" });
  await expect(conditional).rejects.toMatchObject({ name: "ConditionalRequestConflict" });
  expect(await exists("contested")).toBe(false);
});

test("embedded-error fails each key of a DeleteObjects, and a copy", async () => {
  inject({ type: "embedded-error", times: 2 });
  await put("kept<");
  const { Errors } = await s3.deleteObjects({ Bucket, Delete: { Objects: [{ Key: "kept<" }] } });
  expect(Errors).toMatchObject([{ Key: "kept<", Code: "InternalError" }]);
  const copy = s3.copyObject({ Bucket, Key: "copy", CopySource: `${Bucket}/kept%3C` });
  await expect(copy).rejects.toMatchObject({ name: "InternalError" });
  expect([await exists("kept<"), await exists("copy")]).toEqual([true, false]);
});

test("late-write overwrites the write that follows its retry", async () => {
  inject({ type: "late-write" });
  await expect(write("state", "old")).rejects.toMatchObject(DISCONNECTED);
  expect(await exists("state")).toBe(false);
  await write("state", "old");
  await write("unrelated", "x");
  await write("state", "new");
  expect(await read("state")).toBe("old");
  await write("state", "newest");
  expect(await read("state")).toBe("newest");
});

test.each([0, LARGE_SIZE])("removing late-write executes its PUT of %i bytes", async (size) => {
  const fault = inject({ type: "late-write" });
  await expect(put(`held-${size}`, size)).rejects.toMatchObject(DISCONNECTED);
  await fault.remove();
  expect(await s3.headObject({ Bucket, Key: `held-${size}` })).toMatchObject({
    ContentLength: size,
  });
});

test("a late write does not bring back a deleted object", async () => {
  const fault = inject({ type: "late-write" });
  await expect(put("lock")).rejects.toMatchObject(DISCONNECTED);
  await s3.deleteObjects({ Bucket, Delete: { Objects: [{ Key: "lock" }] } });
  await fault.remove();
  expect(await exists("lock")).toBe(false);
});

test("a late write is authenticated", async () => {
  const fault = inject({ type: "late-write" });
  const stranger = connectSdk({ ...cluster, secretKey: "wrong" });
  await expect(stranger.putObject({ Bucket, Key: "forged", Body: "x" })).rejects.toThrow();
  await fault.remove();
  expect(cluster.listRequests().at(-1)).toMatchObject({ key: "forged", status: 403 });
  expect(await exists("forged")).toBe(false);
});

test("ordinal skips the earlier matching requests", async () => {
  inject({ type: "slow-down", operation: "PutObject", ordinal: 3 });
  inject({ type: "slow-down", operation: "PutObject", ordinal: 4 });
  await s3.headBucket({ Bucket });
  expect(await listFailedPuts(["a", "b", "c", "d", "e"])).toEqual(["c", "d"]);
});

test("selects requests by operation, bucket and key", async () => {
  const type = "slow-down";
  const faults = [
    inject({ type, operation: ["GetObject", "CopyObject"] }),
    inject({ type, bucket: "other" }),
    inject({ type, operation: "PutObject", bucket: Bucket, key: "a ü" }),
    inject({ type, key: /^logs\//g, times: 2 }),
  ];
  const failed = await listFailedPuts(["a", "a üb", "a ü", "logs/1", "logs/2", "logs/3"]);
  expect(failed).toEqual(["a ü", "logs/1", "logs/2"]);
  expect(faults.map(({ count }) => count)).toEqual([0, 0, 1, 2]);
});

test("a seed determines which requests fail", async () => {
  const run = async (seed: number) => {
    const fault = inject({ type: "slow-down", rate: 0.25, seed });
    const failed = await listFailedPuts(Array.from({ length: 40 }, (_, at) => `key-${at}`));
    await fault.remove();
    expect(Math.abs(fault.count - 10)).toBeLessThan(6);
    return failed;
  };
  const first = await run(1);
  expect(await run(1)).toEqual(first);
  expect(await run(2)).not.toEqual(first);
});

test.each([
  ["/minio/health/live", 200],
  ["/info", 200],
  ["/bucket/%ff", 400],
])("leaves %s to the gateway", async (path, status) => {
  inject({ type: "slow-down" });
  expect((await fetch(cluster.endpoint + path)).status).toBe(status);
});

test.each<object>([
  { type: undefined },
  { type: "slowdown" },
  { type: "delay" },
  { delayMs: 1 },
  { operation: "PutObjcet" },
  { operation: [] },
  { operation: { toString: 1 } },
  { Key: "a" },
  { rate: 20 },
  { times: 0 },
  { ordinal: 0 },
])("rejects %o and injects nothing", async (options) => {
  const error = expect.objectContaining({ code: "CONFIG_INVALID" });
  expect(() => inject({ type: "slow-down", ...options })).toThrow(error);
  await put("a");
});
