/** RGW's admin API, through a gateway with TLS. cloudstack.interop.test.ts runs the real client. */

import { createHmac, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { Agent } from "node:https";
import { S3 } from "@aws-sdk/client-s3";
import { beforeAll, expect, test } from "vitest";
import { openUsers } from "../../../admin/s3/users.ts";
import { withContext } from "../../../cli/connect/controller.ts";
import { fetchBounded } from "../../../cluster/net/bounded-fetch.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--tls", "--no-nbd", "--no-nfs");
const kelp = async (line: string) => JSON.parse(await cluster.kelp(...line.split(" "), "--json"));
const readCa = () => readFileSync(cluster.info.caFile ?? "", "utf8");

interface Key {
  readonly accessKey: string;
  readonly secretKey: string;
}

/** Signs as radosgw-admin4j does, with version 2 and without the query. */
function sign(key: Key, method: string, path: string, nowMs = Date.now()) {
  const date = new Date(nowMs).toUTCString();
  const hmac = createHmac("sha1", key.secretKey).update(`${method}\n\n\n${date}\n${path}`);
  return { date, authorization: `AWS ${key.accessKey}:${hmac.digest("base64")}` };
}

async function call(key: Key, line: string, body?: object, origin = cluster.info.s3.endpoint) {
  const [method = "", target = ""] = line.split(" ");
  const url = new URL(origin + target);
  const headers = sign(key, method, url.pathname);
  const options = { method, headers, ca: readCa(), body: body && JSON.stringify(body) };
  const response = await fetchBounded(url, options, 60_000);
  const text = await response.text();
  return { status: response.status, json: /^[[{]/.test(text) ? JSON.parse(text) : undefined };
}

const statusOf = async (...args: Parameters<typeof call>) => (await call(...args)).status;

async function createManager(name: string): Promise<Key> {
  await kelp(`user create ${name}`);
  const key = await kelp(`user key create ${name} --api --rgw-admin`);
  await waitFor("the key works", async () => (await statusOf(key, "GET /admin/bucket")) === 200);
  return key;
}

function connect({ accessKey: accessKeyId, secretKey: secretAccessKey }: Key): S3 {
  return new S3({
    endpoint: cluster.info.s3.endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials: { accessKeyId, secretAccessKey },
    requestHandler: { httpsAgent: new Agent({ ca: readCa() }) },
  });
}

async function createAccount(key: Key) {
  const uid = randomUUID();
  const { json } = await call(key, `PUT /admin/user?uid=${uid}&display-name=${uid}`);
  const s3 = connect({ accessKey: json.keys[0].access_key, secretKey: json.keys[0].secret_key });
  await expect.poll(() => s3.listBuckets()).toBeDefined();
  return { uid, s3, user: json };
}

const codeOf = (request: Promise<unknown>) => request.then(() => "ok").catch(({ name }) => name);

let cloud: Key;
beforeAll(async () => {
  cloud = await createManager("cloud");
});

test("creates a user without a role, and reports and limits its bucket", async () => {
  const { uid, s3, user } = await createAccount(cloud);
  expect(await call(cloud, `GET /admin/user?uid=${uid}`)).toEqual({ status: 200, json: user });
  expect(await statusOf(cloud, `PUT /admin/user?uid=${uid}`)).toBe(409);
  expect(await kelp(`user info ${uid}`)).toMatchObject({ role: "user", managedBy: "cloud" });
  const Bucket = "limited";
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key: "a", Body: Buffer.alloc(2_048) });
  expect((await call(cloud, "GET /admin/bucket?stats=True")).json).toMatchObject([
    { bucket: Bucket, owner: uid, usage: { "rgw.main": { size_kb: 2, num_objects: 1 } } },
  ]);
  const setQuota = (kibibytes: string) =>
    statusOf(cloud, `PUT /admin/bucket?quota&uid&bucket=${Bucket}`, {
      max_objects: "-1",
      max_size_kb: kibibytes,
      enabled: "true",
    });
  const put = () => codeOf(s3.putObject({ Bucket, Key: "b", Body: Buffer.alloc(2_048) }));
  expect([await setQuota("lots"), await setQuota("3")]).toEqual([400, 200]);
  for (const body of [[], { max_size: 5 }, { max_objects: null }, { enabled: "no" }])
    expect(await statusOf(cloud, `PUT /admin/bucket?quota&bucket=${Bucket}`, body)).toBe(400);
  await expect.poll(put).toBe("QuotaExceeded");
  await setQuota("-1");
  await expect.poll(put).toBe("ok");
});

test("reaches no user or bucket that the manager has not created", async () => {
  const { uid, s3 } = await createAccount(await createManager("rival"));
  await s3.createBucket({ Bucket: "rivals" });
  const own = randomUUID();
  await kelp(`user create ${own}`);
  for (const id of [uid, own]) expect(await statusOf(cloud, `GET /admin/user?uid=${id}`)).toBe(404);
  for (const query of ["uid=default", `uid=acme$${own}`, `uid=${randomUUID()}&user-caps=users`])
    for (const method of ["GET", "PUT"])
      expect(await statusOf(cloud, `${method} /admin/user?${query}`)).toBe(400);
  expect(await statusOf(cloud, "PUT /admin/bucket?quota&bucket=rivals", {})).toBe(403);
  expect(await statusOf(cloud, "DELETE /admin/bucket?bucket=rivals&purge-objects=true")).toBe(403);
  expect(JSON.stringify(await call(cloud, "GET /admin/bucket"))).not.toContain("rivals");
  expect(await codeOf(s3.headBucket({ Bucket: "rivals" }))).toBe("ok");
});

test("a purge keeps the history, and leaves a bucket with object lock alone", async () => {
  const { s3 } = await createAccount(cloud);
  const remove = (name: string) =>
    statusOf(cloud, `DELETE /admin/bucket?bucket=${name}&purge-objects=true`);
  await s3.createBucket({ Bucket: "purged" });
  await kelp("bucket set purged --history 1d");
  await s3.createBucket({ Bucket: "locked", ObjectLockEnabledForBucket: true });
  for (const Bucket of ["purged", "locked"]) await s3.putObject({ Bucket, Key: "a", Body: "data" });
  await s3.createMultipartUpload({ Bucket: "purged", Key: "b" });
  expect(await statusOf(cloud, "DELETE /admin/bucket?bucket=purged")).toBe(409);
  expect(await remove("purged")).toBe(200);
  expect(await remove("purged")).toBeOneOf([200, 404]);
  expect(JSON.stringify(await kelp("history"))).toContain("s3://purged");
  expect(await remove("locked")).toBe(409);
  expect(await codeOf(s3.headObject({ Bucket: "locked", Key: "a" }))).toBe("ok");
});

test("a bucket whose policy forbids its deletion is not purged", async () => {
  const { s3 } = await createAccount(cloud);
  const Bucket = "protected";
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key: "a", Body: "data" });
  const Resource = `arn:aws:s3:::${Bucket}`;
  const Statement = [{ Effect: "Deny", Principal: "*", Action: "s3:DeleteBucket", Resource }];
  await s3.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Statement }) });
  const status = await statusOf(cloud, `DELETE /admin/bucket?bucket=${Bucket}&purge-objects=true`);
  expect([status, await codeOf(s3.headObject({ Bucket, Key: "a" }))]).toEqual([409, "ok"]);
});

test("a replayed purge spares a bucket that was created after it was signed", async () => {
  const headers = sign(cloud, "DELETE", "/admin/bucket", Date.now() - 2_000);
  const { s3 } = await createAccount(cloud);
  const Bucket = "recreated";
  await s3.createBucket({ Bucket });
  const url = new URL(
    `${cluster.info.s3.endpoint}/admin/bucket?bucket=${Bucket}&purge-objects=true`,
  );
  const replay = () => fetchBounded(url, { method: "DELETE", headers, ca: readCa() });
  expect((await replay()).status).toBe(409);
  await s3.putObject({ Bucket, Key: "a", Body: "data" });
  const { status } = await replay();
  expect([status, await codeOf(s3.headObject({ Bucket, Key: "a" }))]).toEqual([409, "ok"]);
});

test("a bucket is not purged after its owner's key is revoked", async () => {
  const { uid, s3, user } = await createAccount(cloud);
  const Bucket = "frozen";
  await s3.createBucket({ Bucket });
  await s3.putObject({ Bucket, Key: "a", Body: "data" });
  await kelp(`user key rm ${uid} ${user.keys[0].access_key}`);
  const remove = () => statusOf(cloud, `DELETE /admin/bucket?bucket=${Bucket}&purge-objects=true`);
  expect(await remove()).toBe(409);
  const owner = connect(await kelp(`user key create ${uid}`));
  await expect.poll(() => codeOf(owner.headObject({ Bucket, Key: "a" }))).toBe("ok");
  expect(await remove()).toBe(200);
});

test("the key lacks its user's role in the admin API", async () => {
  const key = await createManager("promoted");
  await kelp("user set promoted --role admin");
  const listUsers = async ({ accessKey, secretKey }: Key) => {
    const headers = { authorization: `Basic ${btoa(`${accessKey}:${secretKey}`)}` };
    const url = new URL(`${cluster.info.admin}/v1/users`);
    return (await fetchBounded(url, { headers, ca: readCa() })).status;
  };
  const other: Key = await kelp("user key create promoted --api");
  await expect.poll(() => listUsers(other)).toBe(200);
  expect(await listUsers(key)).toBe(403);
});

test("refuses a manager that has a policy", async () => {
  const key = await createManager("restricted");
  const policy = JSON.stringify({ Statement: { Effect: "Deny", Action: "*", Resource: "*" } });
  await withContext({ dir: cluster.directory }, (context) =>
    openUsers(context).update("restricted", (user) => ({ ...user, policy })),
  );
  await expect.poll(() => statusOf(key, "GET /admin/bucket")).toBe(403);
});

test("a body cannot smuggle a second request to the admin API", async () => {
  const body = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
  const headers = { ...sign(cloud, "GET", "/admin/bucket"), "content-length": `${body.length}` };
  const url = new URL(`${cluster.info.s3.endpoint}/admin/bucket`);
  const response = await fetchBounded(url, { method: "GET", headers, body, ca: readCa() });
  expect(response.status).toBe(200);
});

test("nothing that a gateway can read signs a call, and a revoked key stops working", async () => {
  const key = await createManager("brief");
  const other: Key = await kelp("user key create brief --api");
  const { keys, apiKeys } = await withContext({ dir: cluster.directory }, (context) =>
    openUsers(context).get("brief"),
  );
  const { rgwSecret = "", secretHash = "" } = apiKeys[0] ?? {};
  expect(rgwSecret).not.toContain(key.secretKey);
  const forgeries = [
    ...[rgwSecret, secretHash].map((secretKey) => ({ ...key, secretKey })),
    ...keys.map(({ accessKey, secretKey }) => ({ accessKey, secretKey: secretKey.reveal() })),
    other,
  ];
  const direct = (each: Key) => statusOf(each, "GET /admin/bucket", undefined, cluster.info.admin);
  for (const forgery of forgeries) expect(await direct(forgery)).toBe(403);
  expect(await direct(key)).toBe(200);
  await kelp(`user key rm brief ${key.accessKey}`);
  await expect.poll(() => direct(key)).toBe(403);
});

test("the same paths remain keys of a bucket named admin", async () => {
  const s3 = connect(cluster.info.s3);
  await s3.createBucket({ Bucket: "admin" });
  await s3.putObject({ Bucket: "admin", Key: "user", Body: '{"isObject":true}' });
  expect((await call(cluster.info.s3, "GET /admin/user")).json).toEqual({ isObject: true });
});

test("a policy without statements makes a public bucket private", async () => {
  const s3 = connect(cluster.info.s3);
  const Bucket = "shared";
  await s3.createBucket({ Bucket });
  const setPolicy = (...Statement: object[]) =>
    s3.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Version: "2012-10-17", Statement }) });
  const url = new URL(`${cluster.info.s3.endpoint}/${Bucket}`);
  const list = async () => (await fetchBounded(url, { ca: readCa() })).status;
  const Resource = `arn:aws:s3:::${Bucket}`;
  await setPolicy({ Effect: "Allow", Principal: "*", Action: "s3:ListBucket", Resource });
  expect(await list()).toBe(200);
  await setPolicy();
  expect(await list()).toBe(403);
  expect(await codeOf(s3.getBucketPolicy({ Bucket }))).toBe("NoSuchBucketPolicy");
});

test("a policy without statements needs the permission to delete the policy", async () => {
  const [owner, { s3 }] = [connect(cluster.info.s3), await createAccount(cloud)];
  const Bucket = "delegated";
  await owner.createBucket({ Bucket });
  const Resource = `arn:aws:s3:::${Bucket}`;
  const Statement = [{ Effect: "Allow", Principal: "*", Action: "s3:PutBucketPolicy", Resource }];
  await owner.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Statement }) });
  const put = (policy: object) =>
    codeOf(s3.putBucketPolicy({ Bucket, Policy: JSON.stringify(policy) }));
  expect([await put({ Statement }), await put({ Statement: [] })]).toEqual(["ok", "AccessDenied"]);
});
