/** Imports from one in-memory cluster into another. */
import { hash, randomBytes } from "node:crypto";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { beforeEach, expect, test, vi } from "vitest";
import type { HttpResponse } from "../../../client/s3/transport.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { ALL_FEATURES, BASELINE } from "../../../cluster/map/features.ts";
import { importBucket } from "../../../gateway/import/import-bucket.ts";
import type { ImportJob } from "../../../gateway/import/import-job.ts";
import { connectRemote } from "../../../gateway/remotes/remote.ts";
import { groupByKey } from "../../../gateway/replication/copy.ts";
import { transitionVersion } from "../../../gateway/service/transition.ts";
import { transportTo } from "../replication/transport.ts";
import { blockEncryption } from "../s3/handlers/customer-key.ts";
import {
  ENABLE_VERSIONING,
  GatewayFixture,
  runUntilDone,
  startBucket,
} from "../s3/handlers/gateway-fixture.ts";
import { completionXml, type Part, type S3Caller } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL } from "../store/fake-cluster.ts";
import { logIn } from "../swift/swift-caller.ts";

const REMOTE = {
  name: "old",
  url: "http://s3.test",
  region: "us-east-1",
  accessKey: "alice",
  secretKey: new Secret("alice"),
  grants: [],
};
const LOCK =
  "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
const LIFECYCLE =
  "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
const SSE = "x-amz-server-side-encryption";

let source: GatewayFixture;
let target: GatewayFixture;
let there: S3Caller;
let here: S3Caller;
let faults: { pattern: RegExp; times: number; edit: Edit }[];

type Edit = (response: HttpResponse) => HttpResponse | Promise<HttpResponse>;

beforeEach(async () => {
  source = await startBucket();
  target = new GatewayFixture(source.clock);
  [there, here, faults] = [source.caller(), target.caller(), []];
});

const inject = (pattern: RegExp, edit: Edit, times = 1) => faults.push({ pattern, edit, times });
const withBody = ({ statusCode, headers }: HttpResponse, body: Iterable<Uint8Array>) =>
  Object.assign(Readable.from(body, { highWaterMark: 0 }), { statusCode, headers });
const failWith =
  (statusCode: number): Edit =>
  (response) =>
    Object.assign(withBody(response, []), { statusCode });
const tagsXml = (value: string) =>
  `<Tagging><TagSet><Tag><Key>k</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
const holdXml = (status: string) => `<LegalHold><Status>${status}</Status></LegalHold>`;
const PUBLIC = {
  Effect: "Allow",
  Principal: "*",
  Action: "s3:GetObject",
  Resource: "arn:aws:s3:::bucket/*",
};
const putPolicy = async (...Statement: object[]) =>
  expect((await there.put("/bucket?policy", JSON.stringify({ Statement }))).status).toBe(204);

/** Returns the keys or settings by outcome. */
async function run(options: Partial<ImportJob> = {}) {
  const direct = transportTo(source.gateway);
  const send: typeof direct.send = async (request) => {
    const line = `${request.method} ${request.path}`;
    const fault = faults.find(({ pattern, times }) => times > 0 && pattern.test(line));
    if (fault) fault.times -= 1;
    const response = await direct.send(request);
    return fault ? await fault.edit(response) : response;
  };
  const result: Record<string, string[]> = {};
  const add = (outcome: string, name: string) => {
    result[outcome] = [...(result[outcome] ?? []), name].sort();
  };
  const done = importBucket({
    ...target.gateway,
    client: connectRemote(REMOTE, {
      transport: { ...direct, send },
      clock: source.clock,
      random: Math.random,
    }),
    remoteName: "old",
    sourceBucket: "bucket",
    targetBucket: "bucket",
    owner: { id: "alice", tenant: "", bucketsMax: 10 },
    omit: (subject) => add("omitted", typeof subject === "string" ? subject : subject.key),
    onVersion: ({ key }, outcome) => outcome !== "failed" && add(outcome, key),
    note() {},
    onBytes() {},
    ...options,
  });
  await runUntilDone(source, Promise.allSettled([done]));
  await done;
  return result;
}

async function describeBucket(caller: S3Caller) {
  const listing = await caller.get("/bucket?versions");
  const versions = listing.all("Key").map(async (key, index) => {
    const path = `/bucket/${key}?versionId=${listing.all("VersionId")[index]}`;
    const { status, headers, bytes } = await caller.get(path, { "x-amz-checksum-mode": "ENABLED" });
    const part = (await caller.head(`${path}&partNumber=1`)).headers["content-length"];
    return {
      status,
      headers,
      part,
      md5: hash("md5", bytes),
      tags: (await caller.get(`${path}&tagging`)).text,
    };
  });
  return [listing.text, await Promise.all(versions)];
}

async function expectIdentical(): Promise<void> {
  expect(await describeBucket(here)).toEqual(await describeBucket(there));
}

async function uploadParts(key: string, ...sizes: number[]): Promise<void> {
  const started = await there.post(`/bucket/${key}?uploads`);
  const path = `/bucket/${key}?uploadId=${started.one("UploadId")}`;
  const parts: Part[] = [];
  for (const [index, size] of sizes.entries()) {
    const { etag } = await there.put(`${path}&partNumber=${index + 1}`, randomBytes(size));
    parts.push({ number: index + 1, etag });
  }
  await there.post(path, completionXml(parts));
}

async function enableLock(): Promise<void> {
  await there.put("/bucket?versioning", ENABLE_VERSIONING);
  await there.put("/bucket?object-lock", LOCK);
}

test("copies versions with their identity and metadata, and then only changes", async () => {
  await there.put("/bucket/a", "before versioning");
  await enableLock();
  await source.gateway.keys.create("vault");
  await there.delete("/bucket/a");
  await there.put("/bucket/a", "", {
    "x-amz-tagging": "k=1",
    "x-amz-meta-m": "1",
    [SSE]: "AES256",
  });
  await there.put("/bucket/b", "b", {
    [SSE]: "aws:kms",
    [`${SSE}-aws-kms-key-id`]: "vault",
    "x-amz-checksum-sha256": hash("sha256", "b", "base64"),
    "x-amz-object-lock-mode": "COMPLIANCE",
    "x-amz-object-lock-retain-until-date": "2100-01-01T00:00:00Z",
    "x-amz-object-lock-legal-hold": "ON",
  });
  await uploadParts("c", (5 << 20) + 1, 7);
  expect(await run()).toEqual({ copied: ["a", "a", "a", "b", "c"] });
  await expectIdentical();
  for (const status of ["OFF", "ON"]) {
    await there.put("/bucket/a?tagging", tagsXml(status));
    await there.put("/bucket/b?legal-hold", holdXml(status));
    await there.delete("/bucket/c");
    const onBytes = vi.fn();
    expect(await run({ onBytes })).toMatchObject({ copied: ["c"] });
    expect(onBytes).not.toHaveBeenCalled();
    await expectIdentical();
  }
});

test("G52: imports a longer retention only once the maximum is raised", async () => {
  await enableLock();
  await there.put("/bucket/a", "a", {
    "x-amz-object-lock-mode": "COMPLIANCE",
    "x-amz-object-lock-retain-until-date": "2100-01-01T00:00:00Z",
  });
  target.maxRetentionMs = 86_400_000;
  expect(await run()).toEqual({ omitted: ["a"] });
  target.maxRetentionMs = Infinity;
  expect(await run()).toEqual({ copied: ["a"] });
  await expectIdentical();
});

test("keeps newer versions, tags and legal holds from Kelp's clients", async () => {
  await enableLock();
  await there.put("/bucket/a", "a", { "x-amz-object-lock-legal-hold": "OFF" });
  await run();
  await there.put("/bucket/b", "old");
  source.clock.advance(1_000);
  await here.put("/bucket/b", "new");
  await here.put("/bucket/a?tagging", tagsXml("mine"));
  await here.put("/bucket/a?legal-hold", holdXml("ON"));
  expect(await run({ deletesStale: true })).toEqual({ present: ["a"], copied: ["b"] });
  expect((await here.get("/bucket/b")).text).toBe("new");
  expect((await here.get("/bucket/a?tagging")).one("Value")).toBe("mine");
  expect((await here.get("/bucket/a?legal-hold")).one("Status")).toBe("ON");
});

test("follows a server without versions, but replaces and deletes only its own copies", async () => {
  inject(/version/, failWith(501), Infinity);
  for (const key of "abcde") await there.put(`/bucket/${key}`, "1");
  await run();
  for (const key of "bd") await here.put(`/bucket/${key}`, "mine");
  source.clock.advance(1_000);
  for (const key of "ab") await there.put(`/bucket/${key}`, "2");
  for (const key of "cd") await there.delete(`/bucket/${key}`);
  expect(await run()).toEqual({ copied: ["a"], omitted: ["b"], stale: ["c"], present: ["e"] });
  expect(await run({ deletesStale: true })).toMatchObject({ deleted: ["c"] });
  const listing = await here.get("/bucket");
  const texts = listing.all("Key").map(async (key) => (await here.get(`/bucket/${key}`)).text);
  expect(await Promise.all(texts)).toEqual(["2", "mine", "mine", "1"]);
});

test("deletes no version that the source serves but does not list", async () => {
  await there.put("/bucket/a/b", "before versioning");
  await there.put("/bucket?versioning", ENABLE_VERSIONING);
  const { versionId } = await there.put("/bucket/a/b", "removed");
  await there.delete("/bucket/a/b");
  await run();
  await there.delete(`/bucket/a/b?versionId=${versionId}`);
  const empty = await there.get("/bucket?versions&prefix=none");
  inject(/[?&]versions\b/, (response) => withBody(response, [empty.bytes]));
  expect(await run({ deletesStale: true })).toEqual({ deleted: ["a/b"], omitted: ["a/b", "a/b"] });
  await expectIdentical();
});

test("keeps an object that a client writes during the download", async () => {
  await there.put("/bucket/a", "theirs");
  inject(/^GET \/bucket\/a\?versionId=null$/, (response) =>
    here.put("/bucket/a", "mine").then(() => response),
  );
  await run();
  expect((await here.get("/bucket/a")).text).toBe("mine");
});

test.each([0, 1_000])("fills in a failed version that is %i ms older", async (gapMs) => {
  await there.put("/bucket?versioning", ENABLE_VERSIONING);
  for (const key of "aab") {
    await there.put(`/bucket/${key}`, randomBytes(10));
    source.clock.advance(gapMs);
  }
  inject(/^HEAD \/bucket\/a/, failWith(403));
  expect(await run()).toMatchObject({ copied: gapMs === 0 ? ["b"] : ["a", "b"] });
  expect(await run()).not.toHaveProperty("omitted");
  await expectIdentical();
});

test("stores no data that was corrupted in transit, and resumes a broken download", async () => {
  const download = /^GET \/bucket\/.\?versionId=null$/;
  await there.put("/bucket/a", randomBytes(100));
  await uploadParts("b", 100);
  for (const key of "ab")
    inject(new RegExp(download.source.replace(".", key)), (response) =>
      withBody(response, [randomBytes(100)]),
    );
  expect(await run()).toEqual({ omitted: ["a", "b"] });
  for (const listing of ["versions", "uploads"])
    expect((await here.get(`/bucket?${listing}`)).all("Key")).toEqual([]);
  function* breakOff(bytes: Buffer) {
    yield bytes.subarray(0, 10);
    throw new Error("connection reset");
  }
  inject(download, async (response) => withBody(response, breakOff(await buffer(response))), 4);
  expect(await run()).toEqual({ copied: ["a", "b"] });
  await expectIdentical();
});

test("copies and reports an object whose ETag is wrong at the source", async () => {
  await there.put("/bucket/a", "1");
  inject(
    /^GET \/bucket\/a\?versionId=null$/,
    (response) => withBody(response, [Buffer.from("2")]),
    2,
  );
  expect(await run()).toEqual({ copied: ["a"], omitted: ["a"] });
  expect((await here.head("/bucket/a")).etag).toContain(hash("md5", "2"));
});

test("a multipart object without part sizes can change its storage class", async () => {
  await uploadParts("a", 5 << 20, 1);
  inject(/^HEAD .*partNumber/, failWith(501));
  await run();
  target.classPools.set("COLD", poolId(8));
  const { gateway } = target;
  const bucket = await gateway.buckets.get({ tenant: "", name: "bucket" });
  await transitionVersion(
    { gateway, findPoolProblem: () => undefined, pace: async () => {} },
    { bucket, key: "a", selector: { type: "current" }, selectClass: () => "COLD" },
  );
  const [copy, original] = [await here.get("/bucket/a"), await there.get("/bucket/a")];
  expect(copy.headers).toMatchObject({ etag: original.etag, "x-amz-storage-class": "COLD" });
  expect(Buffer.compare(copy.bytes, original.bytes)).toBe(0);
});

test.each([
  ["opaque", {}],
  ["0".repeat(32), { [SSE]: "aws:kms", [`${SSE}-aws-kms-key-id`]: "default" }],
])("a copy of an imported object replaces the ETag %s with its MD5", async (etag, headers) => {
  await there.put("/bucket/a", "", headers);
  inject(
    LISTING,
    rewrite((xml) => xml.replace(hash("md5", ""), etag)),
    Infinity,
  );
  await run();
  expect((await here.head("/bucket/a")).etag).toContain(etag);
  await here.put("/bucket/b", "", { "x-amz-copy-source": "bucket/a" });
  expect((await here.head("/bucket/b")).etag).toContain(hash("md5", ""));
});

test("reports Swift manifests, and stores them as plain objects", async () => {
  const swift = await logIn(source.gateway, "alice");
  await swift.put("/bucket/a", "segment");
  await swift.put("/bucket/dynamic", "", { "x-object-manifest": "bucket/a" });
  await swift.put("/bucket/static?multipart-manifest=put", '[{"path":"/bucket/a"}]');
  expect(await run()).toMatchObject({ omitted: ["dynamic", "static"] });
  const local = await logIn(target.gateway, "alice");
  for (const path of ["/bucket/dynamic", "/bucket/static"])
    expect((await local.get(path)).text).toBe((await there.get(path)).text);
});

test("replaces the upload that a crashed run has left", async () => {
  await uploadParts("a", 100);
  const { buckets, objects } = target.gateway;
  vi.spyOn(objects, "completeUpload").mockImplementationOnce(() => {
    vi.spyOn(buckets, "mutate").mockRejectedValueOnce(new Error("crash"));
    throw new Error("crash");
  });
  await expect(run()).rejects.toThrow("crash");
  expect((await here.get("/bucket?uploads")).all("Key")).toEqual(["a"]);
  await run();
  const usage = await buckets.usage(await buckets.get({ tenant: "", name: "bucket" }));
  expect(usage).toMatchObject({ objects: 1, bytes: 100 });
  expect((await here.get("/bucket?uploads")).all("Key")).toEqual([]);
  await expectIdentical();
});

test("reports SSE-C, and applies lifecycle rules only after a complete final run", async () => {
  const key = randomBytes(32);
  await there.put("/bucket/secret", "1", {
    [`${SSE}-customer-algorithm`]: "AES256",
    [`${SSE}-customer-key`]: key.toString("base64"),
    [`${SSE}-customer-key-md5`]: hash("md5", key, "base64"),
  });
  await there.put("/bucket/a", "1");
  await there.put("/bucket?lifecycle", LIFECYCLE);
  inject(/^HEAD \/bucket\/a/, failWith(404));
  expect(await run({ isFinal: true })).toEqual({ omitted: ["a", "secret"] });
  expect(await run()).toEqual({ copied: ["a"], omitted: ["secret"] });
  expect((await here.get("/bucket?lifecycle")).status).toBe(404);
  await run({ isFinal: true });
  expect((await here.get("/bucket?lifecycle")).one("Days")).toBe("1");
});

test("copies a block of SSE-C only once its feature is enabled", async () => {
  await blockEncryption(there, "SSE-C");
  target.cluster.features = new Set(BASELINE);
  expect(await run()).toEqual({ omitted: ["encryption"] });
  const rule = await here.get("/bucket?encryption");
  expect([rule.one("SSEAlgorithm"), rule.all("EncryptionType")]).toEqual(["AES256", []]);
  target.cluster.features = ALL_FEATURES;
  expect(await run()).toEqual({});
  expect((await here.get("/bucket?encryption")).all("EncryptionType")).toEqual(["SSE-C"]);
});

test("follows the source's settings until they are changed in Kelp", async () => {
  await putPolicy(PUBLIC);
  await there.put("/bucket?tagging", tagsXml("1"));
  await run();
  await here.delete("/bucket?policy");
  await there.put("/bucket?tagging", tagsXml("2"));
  expect(await run()).toEqual({});
  expect((await here.get("/bucket?tagging")).one("Value")).toBe("2");
  await putPolicy(PUBLIC, PUBLIC);
  expect(await run()).toEqual({ omitted: ["policy"] });
  expect((await here.get("/bucket?policy")).status).toBe(404);
});

test.each([
  { Effect: "Deny", Principal: { AWS: "bob" } },
  { Condition: { StringEquals: { "aws:username": "bob" } } },
])("withdraws a policy that comes to name a user: %j", async (statement) => {
  await there.put("/bucket/a", "1");
  await putPolicy(PUBLIC);
  await run({ targetBucket: "renamed" });
  expect((await target.caller("bob").get("/renamed/a")).status).toBe(200);
  await putPolicy(PUBLIC, { ...PUBLIC, ...statement });
  expect(await run({ targetBucket: "renamed" })).toMatchObject({ omitted: ["policy"] });
  expect((await target.caller("bob").get("/renamed/a")).status).toBe(403);
});

test("omits a public policy while the public access block is unreadable", async () => {
  await there.put("/bucket/a", "1");
  await putPolicy(PUBLIC);
  inject(/publicAccessBlock/, failWith(403), Infinity);
  expect(await run()).toEqual({ copied: ["a"], omitted: ["policy", "publicAccessBlock"] });
  expect((await target.caller("bob").get("/bucket/a")).status).toBe(403);
});

test("refuses a bucket with another owner or with unrelated objects", async () => {
  await putPolicy(PUBLIC);
  await target.caller("bob").put("/taken");
  await here.put("/bucket");
  await here.put("/bucket/private", "1");
  for (const targetBucket of ["taken", "bucket", "Not/valid"])
    await expect(run({ targetBucket })).rejects.toMatchObject({ code: "REJECTED" });
  expect((await here.get("/bucket?policy")).status).toBe(404);
});

test.each([/object-lock/, /retention/, /legal-hold/])(
  "stops if %s is unreadable",
  async (pattern) => {
    await enableLock();
    await there.put("/bucket/a", "1");
    inject(pattern, failWith(403));
    await expect(run()).rejects.toMatchObject({ status: 403 });
    expect((await here.get("/bucket/a")).status).toBe(404);
  },
);

const LISTING = /[?&]versions\b/;
const SUSPEND_VERSIONING = ENABLE_VERSIONING.replace("Enabled", "Suspended");
const rewrite =
  (edit: (xml: string) => string): Edit =>
  async (response) =>
    withBody(response, [Buffer.from(edit(`${await buffer(response)}`))]);

test("keeps storage classes, and reports unknown ones, ACLs and withheld metadata", async () => {
  source.classPools.set("TAPE", DATA_POOL);
  await there.put("/bucket/a", "1", { "x-amz-storage-class": "STANDARD_IA" });
  await there.put("/bucket/b", "1", { "x-amz-storage-class": "TAPE" });
  await there.put("/bucket/c", "1", { "x-amz-acl": "public-read" });
  await there.put("/bucket/d", "1");
  await there.put("/bucket?acl", "", { "x-amz-grant-read": 'id="bob"' });
  inject(/^HEAD \/bucket\/d/, (response) =>
    Object.assign(response, { headers: { "x-amz-missing-meta": "1" } }),
  );
  expect(await run()).toEqual({ copied: [..."abcd"], omitted: ["acl", ..."bcd"] });
  expect((await here.get("/bucket")).all("StorageClass").slice(0, 2)).toEqual([
    "STANDARD_IA",
    "STANDARD",
  ]);
  expect((await target.caller("bob").get("/bucket/c")).status).toBe(403);
});

test("fails a final run that has missed a write", async () => {
  await there.put("/bucket/b", "1");
  await there.put("/bucket?lifecycle", LIFECYCLE);
  inject(/^HEAD/, (response) => there.put("/bucket/a", "late").then(() => response));
  await expect(run({ isFinal: true })).rejects.toMatchObject({ code: "FAILED" });
  expect((await here.get("/bucket?lifecycle")).status).toBe(404);
  expect(await run({ isFinal: true })).toEqual({ copied: ["a"], present: ["b"] });
});

test("reports versioning that the source has resumed", async () => {
  await there.put("/bucket?versioning", SUSPEND_VERSIONING);
  await run();
  await there.put("/bucket?versioning", ENABLE_VERSIONING);
  expect(await run()).toEqual({ omitted: ["versioning"] });
});

test("deletes a replaced null version, but not its successor with a wrong ETag", async () => {
  await there.put("/bucket/a", "1");
  await run();
  source.clock.advance(1_000);
  await there.put("/bucket/a", "2");
  await there.put("/bucket?versioning", ENABLE_VERSIONING);
  inject(
    /^GET \/bucket\/a\?versionId=null$/,
    rewrite(() => "3"),
    Infinity,
  );
  expect(await run({ deletesStale: true })).toMatchObject({ deleted: ["a"] });
  expect(await run({ deletesStale: true })).not.toHaveProperty("deleted");
  expect((await here.get("/bucket/a")).text).toBe("3");
});

test("deletes no version that a listing of its key has skipped", async () => {
  await there.put("/bucket?versioning", ENABLE_VERSIONING);
  for (const text of "12") await there.put("/bucket/a", text);
  await run();
  inject(
    LISTING,
    rewrite((xml) => xml.replace(/<Version>.*?<\/Version>/, "")),
  );
  expect(await run({ deletesStale: true })).toEqual({ present: ["a"], omitted: ["a"] });
  await expectIdentical();
});

test.each<[string, RegExp, string]>([
  ["does not say that it is complete", /<IsTruncated>\w+<\/IsTruncated>/, ""],
  ["repeats a version", /<Version>.*<\/Version>/, "$&$&"],
  ["has its delete markers last", /(<DeleteMarker>.*)(<Version>.*<\/Version>)/, "$2$1"],
  ["has an oversized ID", /<VersionId>/, `$&${"a".repeat(3_000)}`],
  [
    "loops",
    /<IsTruncated>.*<\/Version>/,
    "<IsTruncated>true</IsTruncated><NextKeyMarker>PAGE</NextKeyMarker>",
  ],
])("rejects a listing that %s", async (_, pattern, replacement) => {
  await there.put("/bucket?versioning", ENABLE_VERSIONING);
  await there.put("/bucket/a", "1");
  await there.delete("/bucket/a");
  let count = 0;
  const xml = (await there.get("/bucket?versions")).text.replace(pattern, replacement);
  inject(
    LISTING,
    (response) =>
      Object.assign(withBody(response, [Buffer.from(xml.replace("PAGE", `${count++ % 3}`))]), {
        statusCode: 200,
      }),
    20,
  );
  await expect(run()).rejects.toMatchObject({ code: "FAILED" });
  expect((await here.get("/bucket?versions")).all("Key")).toEqual([]);
});

test("gives up on a listing of empty pages", async () => {
  const list = () => Readable.from(Array(10_001).fill([]));
  await expect(groupByKey({ list }).next()).rejects.toMatchObject({ code: "FAILED" });
});

test("reports a download without a body, and an object that is wrongly listed as empty", async () => {
  for (const key of "ab") await there.put(`/bucket/${key}`, "1");
  inject(
    LISTING,
    rewrite((xml) => xml.replace("<Size>1</Size>", "")),
  );
  inject(/^GET \/bucket\/b\?versionId=null$/, failWith(204), 20);
  expect(await run()).toEqual({ omitted: ["a", "b"] });
});

test.each([{ Action: "s3:*" }, { NotAction: "s3:GetObject" }])(
  "omits a policy that hands over the bucket: %j",
  async (actions) => {
    await putPolicy({ Effect: "Allow", Principal: "*", Resource: "*", ...actions });
    expect(await run()).toEqual({ omitted: ["policy"] });
    expect((await here.get("/bucket?policy")).status).toBe(404);
  },
);

test("copies newer checksums and the minimum transition size", async () => {
  const checksum = { "x-amz-checksum-xxhash64": "RLws9a13CZk=" };
  const minimum = { "x-amz-transition-default-minimum-object-size": "all_storage_classes_128K" };
  await there.put("/bucket/key", "abc", checksum);
  await there.put("/bucket?lifecycle", LIFECYCLE, minimum);
  await run({ isFinal: true });
  const { headers } = await here.get("/bucket/key", { "x-amz-checksum-mode": "ENABLED" });
  expect(headers).toMatchObject(checksum);
  expect((await here.get("/bucket?lifecycle")).headers).toMatchObject(minimum);
});
