/** Retried conditional writes (invariant G53). */
import { hash } from "node:crypto";
import { Readable } from "node:stream";
import { describe, expect, test, vi } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import { poolId } from "../../../../cluster/base/ids.ts";
import { respond } from "../../../../gateway/http/respond.ts";
import { transitionVersion } from "../../../../gateway/service/transition.ts";
import { ServiceError } from "../../../../gateway/service-error.ts";
import { callIndex } from "../../../../gateway/store/operation.ts";
import { startHistory } from "../../history/history-fixture.ts";
import { REQUEST_IDS, slowCallerTo } from "../../http/assembled-gateway.ts";
import { DATA_POOL, INDEX_POOL } from "../../store/fake-cluster.ts";
import { logIn } from "../../swift/swift-caller.ts";
import { configurationXml, ruleXml } from "../../webhooks/events.ts";
import { chunkedBody, httpRequest, signV4 } from "../auth/signer.ts";
import { customerKeyHeaders, SSE } from "./customer-key.ts";
import {
  ENABLE_VERSIONING,
  type GatewayFixture,
  runUntilDone,
  setQuota,
  startBucket,
} from "./gateway-fixture.ts";
import { completionXml, startOnePartUpload } from "./s3-caller.ts";

const PATH = "/bucket/lock";
const ID = { "amz-sdk-invocation-id": "first" };
const CREATE = { ...ID, "if-none-match": "*" };
const LOST = "412 PreconditionFailed";
const BODIES = { inline: "mine", buffered: "b".repeat(20_000), streamed: "s".repeat(300_000) };
const CURRENT = { selector: { type: "current" } } as const;
const ALLOW_ALL = { Effect: "Allow" };

async function startVersioned() {
  const fixture = await startBucket("source");
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  return { fixture, alice };
}

function openBucket({ gateway }: GatewayFixture) {
  return gateway.buckets.get({ tenant: "", name: "bucket" });
}

/** The counts include every version, event, history entry, intent and deferred delete. */
async function measureStorage(fixture: GatewayFixture) {
  const shard = { pool: INDEX_POOL, object: (await openBucket(fixture)).index.shardOf("lock") };
  const { header } = await callIndex(fixture.gateway.client, shard, indexClass.header, {});
  return { ...header.counts, stripes: fixture.cluster.namesIn(DATA_POOL) };
}

async function setPutPolicy(fixture: GatewayFixture, statement: object) {
  const scope = { Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::bucket/*" };
  const policy = JSON.stringify({ Version: "2012-10-17", Statement: [{ ...scope, ...statement }] });
  expect((await fixture.caller().put("/bucket?policy", policy)).status).toBeLessThan(300);
}

async function enableEvents(fixture: GatewayFixture) {
  await fixture.gateway.webhooks.add({ name: "hook", url: "http://hook", owners: ["alice"] });
  await fixture.caller().put("/bucket?notification", configurationXml(ruleXml("hook")));
}

describe.each(Object.entries(BODIES))("a retried %s PUT", (_, body) => {
  test.each([
    ["a checksum", { "x-amz-checksum-sha256": hash("sha256", body, "base64") }],
    ["SSE-S3", { [SSE]: "AES256" }],
    ["SSE-C", customerKeyHeaders("key")],
  ])("with %s gets the original response from a new gateway", async (_, headers) => {
    const { fixture, alice } = await startVersioned();
    const first = await alice.put(PATH, body, { ...CREATE, ...headers });
    const { stripes } = await measureStorage(fixture);
    fixture.clock.advance(5_000);
    const retried = await fixture.newGatewayCaller().put(PATH, body, { ...CREATE, ...headers });
    expect([first.status, retried]).toEqual([200, first]);
    expect(await measureStorage(fixture)).toMatchObject({ objects: 2, stripes });
  });

  test("overtakes the first attempt in an erasure-coded pool, and both succeed", async () => {
    const { fixture, alice } = await startVersioned();
    fixture.cluster.erasurePools.add(DATA_POOL);
    const paused = fixture.gateway.client.pauseFrom("put", 0);
    const first = alice.put(PATH, body, CREATE);
    await paused;
    const retried = await fixture.newGatewayCaller().put(PATH, body, CREATE);
    fixture.gateway.client.resume();
    expect([retried.status, await first]).toEqual([200, retried]);
    expect((await alice.get(PATH)).text).toBe(body);
  });

  test.each(["quota", "cluster", "webhook's backlog"])(
    "succeeds once the %s is full",
    async (limit) => {
      const { fixture, alice } = await startVersioned();
      await enableEvents(fixture);
      const first = await alice.put(PATH, body, CREATE);
      if (limit === "quota") setQuota(fixture, { objectsMax: 2 });
      else if (limit === "cluster") fixture.cluster.isFull = true;
      else
        fixture.gateway.notifier.checkBacklog = () => {
          throw new ServiceError("BACKLOG_FULL", "The backlog is full.");
        };
      expect((await alice.put("/bucket/other", body, CREATE)).status).toBeGreaterThan(400);
      expect([first.status, await alice.put(PATH, body, CREATE)]).toEqual([200, first]);
    },
  );
});

test.each(["off", "Enabled", "Suspended"])(
  "with versioning %s, a retry stores nothing even if its condition holds",
  async (status) => {
    const { fixture, alice } = await startHistory();
    if (status !== "off")
      await alice.put("/bucket?versioning", ENABLE_VERSIONING.replace("Enabled", status));
    await enableEvents(fixture);
    const headers = { ...ID, "if-match": (await alice.put(PATH, "old")).etag };
    for (const body of ["old", "new"]) {
      const first = await alice.put(PATH, body, headers);
      const stored = await measureStorage(fixture);
      expect([first.status, await alice.put(PATH, body, headers)]).toEqual([200, first]);
      expect(await measureStorage(fixture)).toEqual(stored);
    }
  },
);

test("a request that differs in any respect loses", async () => {
  const { fixture, alice } = await startVersioned();
  await setPutPolicy(fixture, ALLOW_ALL);
  const headers = { ...CREATE, ...customerKeyHeaders("key") };
  const { etag } = await alice.put(PATH, "mine", headers);
  for (const change of [
    { "amz-sdk-invocation-id": "second" },
    { "if-none-match": etag },
    { "x-amz-meta-holder": "other" },
    { "content-type": "text/plain" },
    { "x-amz-tagging": "a=b" },
    { "x-amz-acl": "private" },
    customerKeyHeaders("other"),
  ]) {
    const { outcome } = await alice.put(PATH, "mine", { ...headers, ...change });
    expect(outcome, JSON.stringify(change)).toBe(LOST);
  }
  expect((await alice.put(PATH, "ours", headers)).outcome).toBe(LOST);
  expect((await fixture.caller("bob").put(PATH, "mine", headers)).outcome).toBe(LOST);
});

test("an unsigned body must have the same content", async () => {
  const { fixture } = await startVersioned();
  await setPutPolicy(fixture, ALLOW_ALL);
  const put = async (body: string, headers: Record<string, string> = CREATE) =>
    (await fixture.caller("").put(PATH, body, headers)).outcome;
  expect([await put("mine"), await put("ours"), await put("mine")]).toEqual(["200", LOST, "200"]);
  const replace = { ...ID, "if-match": "*" };
  expect([await put("one", replace), await put("two", replace)]).toEqual(["200", "200"]);
  setQuota(fixture, { objectsMax: 1 });
  expect([await put("one", replace), await put("two", replace)]).toEqual([
    "403 QuotaExceeded",
    "200",
  ]);
});

test("a chunked retry is verified against its trailer, also beyond the quota", async () => {
  const { fixture } = await startVersioned();
  setQuota(fixture, { objectsMax: 2 });
  const trailer = { "x-amz-checksum-sha256": hash("sha256", "mine", "base64") };
  const put = (text: string) => {
    const signing = { accessKey: "alice", secretKey: "alice", nowMs: fixture.clock.wallMs() };
    const unsigned = httpRequest("PUT", `http://s3.test${PATH}`, {
      ...CREATE,
      "x-amz-decoded-content-length": String(text.length),
      "x-amz-trailer": "x-amz-checksum-sha256",
    });
    const request = signV4(unsigned, signing, "STREAMING-UNSIGNED-PAYLOAD-TRAILER");
    const bytes = chunkedBody(request, signing, { chunks: [Buffer.from(text)], trailer });
    return respond(fixture.gateway, { ...REQUEST_IDS, request, body: Readable.from([bytes]) });
  };
  const first = await put("mine");
  expect(first).toMatchObject({ status: 200, headers: trailer });
  expect([await put("mine"), (await put("ours")).status]).toEqual([first, 400]);
});

test("retries use no quota, and other writes beyond it are refused before their body", async () => {
  const { fixture, alice } = await startVersioned();
  setQuota(fixture, { objectsMax: 3 });
  for (const path of [PATH, PATH, PATH, "/bucket/other"])
    expect((await alice.put(path, "mine", CREATE)).outcome).toBe("200");
  const onRead = vi.fn(async () => {});
  const rival = { ...CREATE, "amz-sdk-invocation-id": "second" };
  const { outcome } = await slowCallerTo(fixture.gateway, "alice", onRead).put(PATH, "mine", rival);
  expect([outcome, onRead.mock.calls]).toEqual(["403 QuotaExceeded", []]);
});

test("a retry is denied if its permission is revoked during or before it", async () => {
  const { fixture, alice } = await startVersioned();
  setQuota(fixture, { objectsMax: 2 });
  await alice.put(PATH, "mine", CREATE);
  const revoke = () => setPutPolicy(fixture, { Effect: "Deny" });
  for (const caller of [slowCallerTo(fixture.gateway, "alice", revoke), alice])
    expect((await caller.put(PATH, "mine", CREATE)).outcome).toBe("403 AccessDenied");
});

test("a locked version is recognized after new tags, a new ACL, a transition and a split", async () => {
  const { fixture, alice } = await startVersioned();
  const lock = "<ObjectLockEnabled>Enabled</ObjectLockEnabled>";
  await alice.put(
    "/bucket?object-lock",
    `<ObjectLockConfiguration>${lock}</ObjectLockConfiguration>`,
  );
  const put = () =>
    alice.put("/bucket/top", BODIES.buffered, { ...CREATE, "x-amz-object-lock-legal-hold": "ON" });
  const first = await put();
  const tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
  expect((await alice.put("/bucket/top?tagging", tags)).status).toBe(200);
  expect((await alice.put("/bucket/top?acl", "", { "x-amz-acl": "public-read" })).status).toBe(200);
  const bucket = await openBucket(fixture);
  fixture.classPools.set("COLD", poolId(3));
  await transitionVersion(
    { gateway: fixture.gateway, findPoolProblem: () => undefined, pace: async () => {} },
    { bucket, key: "top", ...CURRENT, selectClass: () => "COLD" },
  );
  expect((await alice.head("/bucket/top")).headers["x-amz-storage-class"]).toBe("COLD");
  const shard = bucket.index.shardOf("top");
  await runUntilDone(fixture, bucket.index.split("top"));
  expect(await put()).toEqual(first);
  expect(bucket.index.shardOf("top")).not.toBe(shard);
});

test.each(["PUT", "copy", "Swift POST", "restore"])(
  "a retry loses after a %s of the same content",
  async (change) => {
    const { fixture, alice, mark, restore } = await startHistory();
    await alice.put(PATH, "mine", CREATE);
    if (change === "PUT") await alice.put(PATH, "mine");
    else if (change === "copy")
      await alice.put(PATH, "", { "x-amz-copy-source": PATH, "x-amz-storage-class": "STANDARD" });
    else if (change === "Swift POST") await (await logIn(fixture.gateway, "alice")).post(PATH);
    else {
      const atMs = mark();
      await alice.delete(PATH);
      await restore(atMs);
    }
    expect((await alice.put(PATH, "mine", CREATE)).outcome).toBe(LOST);
  },
);

test("a retried copy gets the original response", async () => {
  const { fixture, alice } = await startVersioned();
  const copy = () => alice.put(PATH, "", { ...CREATE, "x-amz-copy-source": "/bucket/source" });
  const first = await copy();
  fixture.clock.advance(5_000);
  expect([first.status, await copy()]).toEqual([200, first]);
  await alice.put("/bucket/source", "changed");
  expect((await copy()).outcome).toBe(LOST);
});

test("the digest needs a condition and an ID, and lookups omit it", async () => {
  const write = async (headers: Record<string, string>) => {
    const fixture = await startBucket();
    await fixture.caller().put(PATH, "mine", headers);
    return await (await openBucket(fixture)).index.callByKey(indexClass.get, "lock", CURRENT);
  };
  const plain = await write({});
  expect(await write(ID)).toEqual(plain);
  expect(await write({ "if-none-match": "*" })).toEqual(plain);
  const { version, stored } = await write(CREATE);
  expect(version.detailsSize).toBeGreaterThan(plain.version.detailsSize);
  expect(stored).toEqual(plain.stored);
});

test("a repair that drops the digest keeps the shard's size exact", async () => {
  const fixture = await startBucket();
  const { index } = await openBucket(fixture);
  await fixture.caller().put(PATH, "mine", CREATE);
  const before = await measureStorage(fixture);
  const found = await index.callByKey(indexClass.get, "lock", CURRENT);
  await index.callByKey(indexClass.mergeVersion, "merged", {
    ...found,
    sequence: 0,
    fallbackAcl: EMPTY_BYTES,
  });
  await fixture.caller().delete("/bucket/merged");
  expect(await measureStorage(fixture)).toEqual(before);
});

describe("a retried completion", () => {
  test.each(["getUpload", "listParts", "completeUpload"])(
    "succeeds if the other attempt commits before its %s",
    async (method) => {
      const { fixture, alice } = await startVersioned();
      const { path, completion } = await startOnePartUpload(alice, PATH);
      const rival = await startOnePartUpload(alice, PATH);
      const paused = fixture.gateway.client.pauseFrom(method, 0);
      const late = alice.post(path, completion, CREATE);
      await paused;
      const first = await fixture.newGatewayCaller().post(path, completion, CREATE);
      fixture.gateway.client.resume();
      expect([first.status, await late]).toEqual([200, first]);
      expect((await alice.post(rival.path, rival.completion, CREATE)).outcome).toBe(LOST);
    },
  );

  test("must name the same upload and parts, and be authorized", async () => {
    const { fixture, alice } = await startVersioned();
    const { path, completion } = await startOnePartUpload(alice, PATH);
    await alice.post(path, completion, CREATE);
    const others = completionXml([{ number: 1, etag: hash("md5", "other") }]);
    expect((await alice.post(path, others, CREATE)).outcome).toBe("404 NoSuchUpload");
    expect((await alice.post(`${path}0`, completion, CREATE)).outcome).toBe("404 NoSuchUpload");
    expect((await fixture.caller("bob").post(path, completion, CREATE)).status).toBe(403);
  });

  test("satisfies a policy that requires encryption", async () => {
    const { fixture, alice } = await startVersioned();
    await setPutPolicy(fixture, { Effect: "Deny", Condition: { Null: { [`s3:${SSE}`]: "true" } } });
    const { path, completion } = await startOnePartUpload(alice, PATH, {
      headers: { [SSE]: "AES256" },
    });
    const first = await alice.post(path, completion, CREATE);
    expect([first.status, await alice.post(path, completion, CREATE)]).toEqual([200, first]);
  });
});
