import { hash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { Readable } from "node:stream";
import { describe, expect, test, vi } from "vitest";
import type { HttpResponse, SignedRequest } from "../../../client/s3/transport.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { REPLICA_HEADER } from "../../../gateway/service/replica-protocol.ts";
import { removeObject } from "../../../gateway/store/operation.ts";
import { REPLICATION_OBJECT } from "../../../gateway/store/replication-status.ts";
import { firstShardName } from "../../../gateway/store/shard-directory.ts";
import { DAY_MS, ENABLE_VERSIONING } from "../s3/handlers/gateway-fixture.ts";
import type { S3Caller } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL, INDEX_POOL } from "../store/fake-cluster.ts";
import { logIn } from "../swift/swift-caller.ts";
import { retentionUntil, taggingOf, WITH_LOCK } from "./replicated-bucket.ts";
import { createBucket, EXPIRE_HISTORY, type Kind, listPaths, Sites } from "./two-sites.ts";

const { KELP_LONG } = process.env;

async function respondWith(statusCode: number, code: string): Promise<HttpResponse> {
  const body = Readable.from([Buffer.from(`<Error><Code>${code}</Code></Error>`)]);
  return Object.assign(body, { statusCode, statusMessage: "", headers: {} });
}

const disconnect = () => Promise.reject(new Error("ECONNRESET"));
const hang = ({ signal }: SignedRequest) =>
  signal.aborted ? disconnect() : once(signal, "abort").then(disconnect);

describe.each<Kind>(["Kelp", "plain"])("replication to a %s target", (kind) => {
  test("copies existing and new versions in order, and later changes to them", async () => {
    const sites = await Sites.create(kind, WITH_LOCK);
    const { s3, target } = sites;
    await s3.put("/bucket/a", "1", { "x-amz-meta-color": "red", "x-amz-tagging": "k=a%20%26b" });
    await s3.delete("/bucket/a");
    await s3.put("/bucket/a", randomBytes(300_000), { "x-amz-server-side-encryption": "AES256" });
    await s3.put("/bucket/empty");
    await sites.configure();
    sites.startReplicator();
    await sites.expectSame();
    await s3.put("/bucket/a?tagging", taggingOf("new"));
    expect((await s3.put("/bucket/a?retention", retentionUntil(2040))).status).toBe(200);
    await s3.put("/bucket/a?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>");
    const { versionId } = await s3.put("/bucket/b", "2");
    expect(await sites.drain()).toBeLessThan(2_000);
    await sites.expectSame();
    if (kind === "Kelp") expect(await listPaths(target)).toEqual(await listPaths(s3));

    const bypass = { "x-amz-bypass-governance-retention": "true" };
    expect((await s3.put("/bucket/a?retention", retentionUntil(2030), bypass)).status).toBe(200);
    await s3.delete(`/bucket/b?versionId=${versionId}`);
    await sites.drain();
    expect((await target.get("/bucket/a?retention")).one("RetainUntilDate")).toMatch(/^2040/);
    expect(await sites.verify()).toMatchObject({ checked: 4, missing: 0, different: 0, extra: 2 });
  });

  test("a shorter compliance period does not make a longer retention irrevocable", async () => {
    const sites = await Sites.start(kind, WITH_LOCK);
    const path = "/bucket/first?retention";
    for (const xml of [
      retentionUntil(2040),
      retentionUntil(2030).replace("GOVERNANCE", "COMPLIANCE"),
    ]) {
      await sites.s3.put(path, xml, { "x-amz-bypass-governance-retention": "true" });
      await sites.drain();
    }
    expect((await sites.target.get(path)).one("Mode")).toBe("GOVERNANCE");
    expect(await sites.verify()).toMatchObject({ different: 0 });
  });

  const outages: Record<string, (sites: Sites, isBroken: boolean) => unknown> = {
    ECONNRESET: (sites, isBroken) => (sites.fault = () => isBroken && disconnect()),
    SignatureDoesNotMatch: (sites, isBroken) =>
      (sites.remote = { ...sites.remote, secretKey: new Secret(isBroken ? "wrong" : "alice") }),
    "is full": (sites, isBroken) => (sites.far.cluster.isFull = isBroken),
    QuotaExceeded: (sites, isBroken) =>
      sites.far.changeUser("alice", { quota: isBroken ? { bytesMax: 1 } : {} }),
    NoSuchBucket: (sites, isBroken) =>
      isBroken ? sites.deleteTarget() : createBucket(sites.target),
    removed: (sites, isBroken) => (sites.remote = { ...sites.remote, id: isBroken ? "2" : "1" }),
    "may no longer use": (sites, isBroken) => sites.configure({ isByOperator: !isBroken }),
    versioning: ({ target }, isBroken) =>
      target.put(
        "/bucket?versioning",
        ENABLE_VERSIONING.replace("Enabled", isBroken ? "Suspended" : "Enabled"),
      ),
  };

  test.each(Object.entries(outages))("reports '%s', and loses nothing", async (cause, set) => {
    const sites = await Sites.start(kind);
    await set(sites, true);
    await sites.runFor(20_000);
    for (const body of ["1", "2", "3"]) await sites.s3.put("/bucket/a", body);
    await sites.runUntil(() => sites.alerts.length > 0);
    expect(sites.alerts).toEqual([expect.stringContaining(cause)]);
    const problem = { message: expect.stringContaining(cause) };
    expect(await sites.readReport()).toMatchObject({ versions: 3, bytes: 3, problem });
    expect(sites.requests.length).toBeLessThan(120);
    await set(sites, false);
    expect(await sites.drain()).toBeLessThan(25_000);
    await sites.expectSame();
    await sites.runFor(10_000);
    expect([sites.alerts, (await sites.readReport())?.problem]).toEqual([[], undefined]);
  });

  test("reports a target that hangs, and abandons its requests", async () => {
    const sites = await Sites.start(kind);
    sites.fault = hang;
    await sites.s3.put("/bucket/a", "1");
    expect(await sites.runUntil(async () => (await sites.readReport())?.problem)).toBeLessThan(
      50_000,
    );
    sites.fault = undefined;
    await sites.expectSame();
    sites.fault = (request) => request.method === "PUT" && hang(request);
    await sites.s3.put("/bucket/a", "2");
    await sites.runFor(3_000);
    await createBucket(sites.target, {}, "other");
    await sites.configure({ bucket: "other" });
    sites.fault = undefined;
    await sites.drain();
    expect((await sites.target.get("/other/a")).text).toBe("2");
  });

  test("does not take a proxy's status 200 for an acknowledgment", async () => {
    const sites = await Sites.start(kind);
    const page = { statusCode: 200, statusMessage: "", headers: {} };
    sites.fault = ({ method }) =>
      method === "PUT" && Promise.resolve(Object.assign(Readable.from([]), page));
    await sites.s3.put("/bucket/a", "1");
    await sites.runFor(3_000);
    expect(await sites.statusOf("a")).toBe("FAILED");
    sites.fault = undefined;
    await sites.expectSame();
  });

  test("restarts an upload that the target no longer accepts", async () => {
    const sites = await Sites.start(kind);
    sites.fault = ({ path }) => path.includes("partNumber") && disconnect();
    await sites.upload("a", [randomBytes(10)]);
    await sites.runUntil(async () => (await sites.statusOf("a")) === "FAILED");
    await sites.target.put(
      "/bucket?encryption",
      "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>",
    );
    sites.fault = undefined;
    await sites.drain();
    expect(sites.requests.filter((line) => line.includes("?uploads"))).toHaveLength(2);
    expect((await sites.target.get("/bucket?uploads")).all("UploadId")).toEqual([]);
  });

  test("sends a suspended owner's bucket only for an operator", async () => {
    const sites = await Sites.start(kind);
    const grant = { type: "group", name: "a", granteeId: "group:a", buckets: "bucket" } as const;
    sites.remote = { ...sites.remote, grants: [grant] };
    await sites.configure({ isByOperator: false });
    await sites.runFor(20_000);
    await sites.s3.put("/bucket/a", "1");
    sites.changeUser("alice", { groups: ["a"], isSuspended: true });
    await sites.runFor(40_000);
    expect(await sites.isDrained()).toBe(false);
    await sites.configure();
    expect(await sites.drain()).toBeLessThan(25_000);
  });

  test("refills a target that was re-created while no gateway ran", async () => {
    const sites = await Sites.start(kind);
    await sites.runFor(3_000);
    sites.replicator.stop();
    await sites.deleteTarget();
    await createBucket(sites.target);
    await sites.s3.put("/bucket/second", "second");
    sites.startReplicator();
    await sites.expectSame();
  });

  test("neither a failing nor a stalled key delays the others", async () => {
    const sites = await Sites.start(kind);
    const stall = new Latch();
    sites.fault = ({ path }, send) =>
      path.includes("/bad")
        ? respondWith(500, "Broken")
        : path.includes("/big") && stall.released.then(send);
    for (const [index, key] of ["bad", "bad", "big"].entries())
      await sites.s3.put(`/bucket/${key}`, `${index}`);
    await sites.runFor(3_000);
    await sites.s3.put("/bucket/big", "newer");
    await sites.s3.put("/bucket/good", "good");
    await sites.runFor(3_000);
    const statuses = await Promise.all(["bad", "big", "good"].map((key) => sites.statusOf(key)));
    expect(statuses).toEqual(["FAILED", "PENDING", "COMPLETED"]);
    const failures = [{ key: "bad", reason: "Broken" }];
    expect(await sites.readReport()).toMatchObject({ versions: 4, failed: 2, failures });
    sites.fault = undefined;
    stall.release();
    await sites.expectSame();
  });

  test("another gateway resumes an interrupted multipart upload", async () => {
    const sites = await Sites.start(kind);
    sites.fault = ({ path }) => path.includes("partNumber=2") && disconnect();
    await sites.upload("huge", [Buffer.alloc(5 << 20, "part"), randomBytes(10)]);
    await sites.runUntil(async () => (await sites.statusOf("huge")) === "FAILED");
    sites.replicator.stop();
    sites.fault = undefined;
    await sites.s3.put("/bucket/huge?tagging", taggingOf("late"));
    sites.startReplicator();
    await sites.expectSame();
    expect(sites.requests.filter((line) => line.includes("partNumber=1"))).toHaveLength(1);
    expect((await sites.target.get("/bucket?uploads")).all("UploadId")).toEqual([]);
  });

  test.runIf(KELP_LONG)(
    "sends a huge single-part object in parts",
    { timeout: 120_000 },
    async () => {
      const sites = await Sites.start(kind);
      const { etag } = await sites.s3.put("/bucket/huge", Buffer.alloc(257 << 20, "seven b"));
      await sites.drain();
      expect(sites.requests.filter((line) => line.includes("partNumber"))).toHaveLength(9);
      expect(`"${hash("md5", (await sites.target.get("/bucket/huge")).bytes)}"`).toBe(etag);
      expect(await sites.verify()).toMatchObject({ checked: 2, missing: 0, different: 0 });
    },
  );

  test("a scrub restores lost versions, and the bucket is behind until then", async () => {
    const sites = await Sites.start(kind);
    for (const [index, key] of [..."aab"].entries())
      await sites.s3.put(`/bucket/${key}`, `${index}`);
    await sites.s3.delete("/bucket/b");
    await sites.drain();
    await sites.s3.put("/bucket/sentinel");
    await sites.runFor(20_000);
    for (const path of (await listPaths(sites.target)).slice(0, 4)) await sites.target.delete(path);
    const stall = new Latch();
    sites.fault = ({ method }, send) => method === "PUT" && stall.released.then(send);
    await sites.scrubAfter(1);
    expect(await sites.rate()).toBe("behind");
    stall.release();
    await sites.expectSame();
    await sites.runUntil(async () => (await sites.rate()) === "protected");
  });

  test("a scrub restores only what the target's lifecycle rules cannot have expired", async () => {
    const sites = await Sites.create(kind);
    const { s3, target } = sites;
    await target.put("/bucket?lifecycle", EXPIRE_HISTORY);
    for (const key of "aaz") await s3.put(`/bucket/${key}`, key);
    await s3.delete("/bucket/z");
    await sites.configure();
    sites.startReplicator();
    await sites.runFor(20_000);
    await target.delete(`${(await listPaths(target))[3]}`);
    await sites.scrubAfter(1);
    await sites.drain();
    expect((await target.get("/bucket?versions&prefix=z")).all("Size")).toEqual(["1"]);
    await sites.runFor(20_000);
    await sites.scrubAfter(7);
    sites.fault = ({ path }) => path.includes("lifecycle") && respondWith(403, "AccessDenied");
    await sites.scrubAfter(1);
    expect((await sites.readReport())?.scrub?.error).toBeUndefined();
    await sites.drain();
    expect(await listPaths(target)).toHaveLength(1);
  });

  test("verification restores an old version without making it current", async () => {
    const sites = await Sites.start(kind);
    for (const body of ["old", "new"]) await sites.s3.put("/bucket/a", body);
    await sites.drain();
    await sites.target.delete(`${(await listPaths(sites.target))[1]}`);
    expect(await sites.verify()).toMatchObject({ checked: 3, missing: 1, different: 0 });
    await sites.drain();
    expect((await sites.target.get("/bucket/a")).text).toBe("new");
    expect(await sites.verify()).toMatchObject({ checked: 3, missing: 0, different: 0 });
  });
});

test("verification repairs the tags and the current version of a plain target", async () => {
  const sites = await Sites.start("plain");
  for (const body of ["old", "new"]) await sites.s3.put("/bucket/a", body);
  await sites.drain();
  await sites.target.put("/bucket/a", "old");
  await sites.target.put("/bucket/first?tagging", taggingOf("foreign"));
  expect(await sites.verify()).toMatchObject({ different: 2 });
  await sites.drain();
  expect((await sites.target.get("/bucket/a")).text).toBe("new");
  expect(await sites.verify()).toMatchObject({ checked: 3, different: 0, extra: 2 });
});

test("a write that a plain target stores without versioning stays queued", async () => {
  const sites = await Sites.start("plain");
  await sites.target.put("/bucket?versioning", ENABLE_VERSIONING.replace("Enabled", "Suspended"));
  await sites.s3.put("/bucket/a", "1");
  await sites.runFor(3_000);
  expect(await sites.readReport()).toMatchObject({ versions: 1, failed: 0, problem: {} });
});

test.each(["new", ""])("a plain target's own null version is not a copy of %j", async (body) => {
  const sites = await Sites.create("Kelp");
  const { s3, target } = sites;
  await s3.put("/bucket?versioning", ENABLE_VERSIONING.replace("Enabled", "Suspended"));
  await s3.put("/bucket/a", body);
  await s3.put("/bucket?versioning", ENABLE_VERSIONING);
  await sites.configure();
  sites.startReplicator();
  await sites.drain();
  await target.put("/plain");
  await target.put("/plain/a", "old");
  await target.put("/plain?versioning", ENABLE_VERSIONING);
  const hideKelp = (response: HttpResponse) =>
    Object.assign(response, { headers: { ...response.headers, [REPLICA_HEADER]: undefined } });
  sites.fault = ({ path }, send) => path.startsWith("/plain") && send().then(hideKelp);
  await sites.configure({ bucket: "plain" });
  await sites.drain();
  expect((await target.get("/plain/a")).text).toBe(body);
});

test("a lost response creates no duplicate on a Kelp target", async () => {
  const sites = await Sites.start("Kelp");
  sites.fault = ({ method }, send) => method === "PUT" && send().then(disconnect);
  await sites.s3.put("/bucket/a", "1");
  await sites.runFor(10_000);
  sites.fault = undefined;
  await sites.expectSame();
});

test("a gateway that loses its lease cancels its requests before another one sends", async () => {
  const sites = await Sites.start("plain");
  const stall = new Latch();
  sites.fault = (_, send) => stall.released.then(send);
  for (const body of ["1", "2"]) await sites.s3.put("/bucket/a", body);
  await sites.runUntil(() => sites.requests.includes("PUT /bucket/a"));
  void sites.replicator.client.pauseAfter(0);
  sites.fault = undefined;
  sites.startReplicator();
  await sites.drain();
  stall.release();
  await sites.runFor(1_000);
  await sites.expectSame();
});

test("continues on a full cluster, and after the loss of the status object", async () => {
  const sites = await Sites.start("Kelp");
  await sites.s3.put("/bucket/a", "1");
  await removeObject(sites.index.client, { pool: INDEX_POOL, object: REPLICATION_OBJECT });
  sites.cluster.isFull = true;
  await sites.expectSame();
  await sites.runUntil(async () => (await sites.readReport())?.versions === 0);
});

test("an outage keeps only selected versions queued, and none once replication is off", async () => {
  const sites = await Sites.create("plain");
  sites.fault = disconnect;
  for (const key of ["in/a", "out/a"]) await sites.s3.put(`/bucket/${key}`, key);
  await sites.configure({ rules: [{ prefix: "in/", tags: [], copiesDeleteMarkers: false }] });
  sites.startReplicator();
  await sites.runFor(3_000);
  expect([await sites.statusOf("in/a"), await sites.statusOf("out/a")]).toEqual([
    "PENDING",
    undefined,
  ]);
  await sites.gateway.buckets.set(await sites.getBucket(), "replication", undefined);
  await sites.drain();
});

test("reports an SSE-C version, and copies the key's next version", async () => {
  const sites = await Sites.start("plain");
  const key = randomBytes(32);
  await sites.s3.put("/bucket/a", "secret", {
    "x-amz-server-side-encryption-customer-algorithm": "AES256",
    "x-amz-server-side-encryption-customer-key": key.toString("base64"),
    "x-amz-server-side-encryption-customer-key-md5": hash("md5", key, "base64"),
  });
  await sites.s3.put("/bucket/a", "plain");
  await sites.runUntil(() => sites.alerts.join().includes("SSE-C"));
  expect((await sites.target.get("/bucket?versions&prefix=a")).all("Size")).toEqual(["5"]);
});

test.each([
  { backlog: "small", count: 500, size: 1 },
  { backlog: "large", count: 50, size: 270_000 },
])("new writes overtake a backlog of $backlog objects", async ({ count, size }) => {
  const sites = await Sites.create("Kelp");
  for (let index = 0; index < count; index++)
    await sites.s3.put(`/bucket/${index}-old`, Buffer.alloc(size));
  await sites.s3.put("/bucket/other-size", Buffer.alloc(270_000 - size));
  sites.fault = ({ path }, send) => path.includes("-old") && sleep(sites.clock, 3_000).then(send);
  await sites.configure();
  sites.startReplicator();
  await sites.runFor(4_000);
  const keys = ["0-new", "4-new", "z"];
  for (const key of [...keys, ..."zzzz"])
    await sites.s3.put(`/bucket/${key}`, Buffer.alloc(key === "z" ? 1 : size));
  await sites.runFor(8_000);
  for (const key of [...keys, "other-size"]) expect(await sites.statusOf(key)).toBe("COMPLETED");
  expect(await sites.statusOf("9-old")).toBe("PENDING");
});

test.runIf(KELP_LONG)(
  "keeps the order of a key whose versions span pages",
  { timeout: 120_000 },
  async () => {
    const sites = await Sites.create("plain");
    for (let index = 0; index < 600; index++)
      await sites.s3.put("/bucket/a", Buffer.alloc(index === 550 ? 270_000 : 8, `${index} `));
    await sites.configure();
    sites.startReplicator();
    await sites.expectSame();
  },
);

test.runIf(KELP_LONG)(
  "a new large object takes turns with the parts of others",
  { timeout: 120_000 },
  async () => {
    const sites = await Sites.create("Kelp");
    for (const key of "abcdef") await sites.upload(key, Array(7).fill(Buffer.alloc(5 << 20)));
    sites.fault = ({ path }, send) =>
      path.includes("partN") && sleep(sites.clock, 9_000).then(send);
    await sites.configure();
    sites.startReplicator();
    await sites.runFor(3_000);
    await sites.s3.put("/bucket/new", Buffer.alloc(270_000));
    await sites.runUntil(async () => (await sites.statusOf("new")) === "COMPLETED");
    for (const key of "abcdef") expect(await sites.statusOf(key)).toBe("PENDING");
  },
);

test("all buckets share the remote's bandwidth limit", async () => {
  const sites = await Sites.create("Kelp");
  sites.remote = { ...sites.remote, bytesPerSecond: 50_000 };
  for (const caller of [sites.s3, sites.target]) await createBucket(caller, {}, "other");
  for (const path of ["/bucket/a", "/bucket/b", "/other/a", "/other/b"])
    await sites.s3.put(path, randomBytes(250_000));
  await sites.configure();
  await sites.configure({ bucket: "other" }, "other");
  sites.startReplicator();
  const elapsedMs = await sites.drain();
  expect(elapsedMs).toBeGreaterThan(19_000);
  expect(elapsedMs).toBeLessThan(25_000);
});

test("sends a plain target no key that could resolve to another bucket", async () => {
  const sites = await Sites.start("plain");
  const key = "..%2Fbackups%2Fmanifest";
  await sites.s3.put(`/bucket/${key}`, "forged");
  await sites.runUntil(async () => (await sites.statusOf(key)) !== "PENDING");
  expect(await sites.statusOf(key)).toBe("FAILED");
  await sites.s3.delete(`/bucket/${key}`);
  await sites.runFor(5_000);
  expect(sites.requests.filter((line) => line.includes("backups"))).toEqual([]);
});

test.each([
  { undone: "put", hasExpired: false },
  { undone: "delete", hasExpired: false },
  { undone: "put", hasExpired: true },
] as const)(
  "a replica keeps a restored version until it is replaced: %o",
  async ({ undone, hasExpired }) => {
    const sites = await Sites.start("Kelp");
    const { s3, target } = sites;
    let { replicator } = sites;
    const expire = async () => {
      await sites.drain();
      replicator.stop();
      await sites.runFor(1_000);
      sites.clock.advance(3 * DAY_MS);
      expect(await sites.far.runLifecycle()).toEqual([]);
      replicator = sites.startReplicator();
      return await listPaths(target);
    };
    await target.put(
      "/bucket?lifecycle",
      `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>
      <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>
    </Rule></LifecycleConfiguration>`,
    );
    await s3[undone]("/bucket/first");
    await sites.drain();
    const [newest = "", restored] = await listPaths(s3);
    if (hasExpired) expect(await expire()).toEqual([newest]);
    await s3.delete(newest);
    expect(await expire()).toEqual([restored]);
    expect(await sites.statusOf("first")).toBe("COMPLETED");
    await s3.put("/bucket/first", "replacement");
    expect(await expire()).toEqual((await listPaths(s3)).slice(0, 1));
  },
);

test("a write to a reverted shard becomes current above the versions that the shard lost", async () => {
  const sites = await Sites.start("Kelp");
  const revert = sites.cluster.saveObject(INDEX_POOL, firstShardName((await sites.getBucket()).id));
  for (const key of "bba") await sites.s3.put(`/bucket/${key}`, "lost");
  await sites.drain();
  revert();
  await sites.s3.put("/bucket/a", "new");
  await sites.drain();
  expect((await sites.target.get("/bucket/a")).text).toBe("new");
});

test.each(["put", "delete"] as const)(
  "undoing a %s restores a plain target's current version",
  async (undone) => {
    const sites = await Sites.start("plain");
    const { versionId } = await sites.s3[undone]("/bucket/first");
    await sites.drain();
    await sites.s3.delete(`/bucket/first?versionId=${versionId}`);
    await sites.drain();
    expect((await sites.target.get("/bucket/first")).text).toBe("first");
    expect(await sites.verify()).toMatchObject({ checked: 1, missing: 0, different: 0, extra: 2 });
  },
);

test("a scrub reports a copy without data, and restores it once it is deleted", async () => {
  const sites = await Sites.start("Kelp");
  const { far } = sites;
  const { versionId } = await sites.s3.put("/bucket/a", randomBytes(20_000));
  await sites.drain();
  for (const object of far.cluster.namesIn(DATA_POOL))
    await removeObject(far.gateway.client, { pool: DATA_POOL, object });
  await sites.scrubAfter(1);
  expect(await sites.rate()).toBe("behind");
  await sites.target.delete(`/bucket/a?versionId=${versionId}`);
  await sites.runUntil(async () => (await sites.rate()) === "protected");
  await sites.expectSame();
});

test("a scrub reports a failure to read the lifecycle rules, and skips no version", async () => {
  const sites = await Sites.start("Kelp");
  const { versionId } = await sites.s3.put("/bucket/a", "old");
  await sites.s3.put("/bucket/a", "new");
  await sites.drain();
  await sites.target.delete(`/bucket/a?versionId=${versionId}`);
  sites.fault = ({ path }) => path.includes("lifecycle") && respondWith(500, "InternalError");
  await sites.scrubAfter(1);
  expect(await sites.rate()).toBe("behind");
  sites.fault = undefined;
  await sites.runUntil(async () => (await sites.rate()) === "protected");
  await sites.expectSame();
});

test("another gateway resumes a scrub, although the target's listing never ends", async () => {
  const sites = await Sites.start("Kelp");
  for (const key of "abcdefg") await sites.s3.put(`/bucket/${key}`, key);
  await sites.runFor(3_000);
  await sites.target.delete(`${(await listPaths(sites.target)).at(-1)}`);
  const endlessPage = async () => {
    const xml = `<ListVersionsResult><IsTruncated>true</IsTruncated>
      <NextKeyMarker>${sites.requests.length}</NextKeyMarker></ListVersionsResult>`;
    const body = Readable.from([Buffer.from(xml)]);
    return Object.assign(body, { statusCode: 200, statusMessage: "", headers: {} });
  };
  sites.fault = ({ path }) => path.includes("versions") && endlessPage();
  sites.clock.advance(DAY_MS);
  await sites.runUntil(async () => (await sites.readReport())?.scrub?.after);
  sites.replicator.stop();
  sites.startReplicator();
  await sites.scrubAfter(0);
  await sites.expectSame();
  expect(sites.requests.filter((line) => line.startsWith("HEAD /bucket/a"))).toHaveLength(1);
});

test.runIf(KELP_LONG)("a scrub takes a few requests per page", { timeout: 120_000 }, async () => {
  const sites = await Sites.start("Kelp");
  for (let index = 0; index < 2_500; index++) await sites.s3.put(`/bucket/${index % 357}`, "x");
  await sites.drain();
  await sites.target.delete(`${(await listPaths(sites.target)).at(-1)}`);
  sites.requests.length = 0;
  await sites.scrubAfter(1);
  expect(sites.requests.length).toBeLessThan(30);
  await sites.expectSame();
});

describe("a Swift POST", () => {
  const path = "/bucket/first";
  const edit = { "x-object-meta-a": "new" };

  test("adds a version, even through a gateway whose cache predates replication", async () => {
    const sites = await Sites.create("Kelp");
    const data = "x".repeat(200_000);
    const encrypted = { "x-amz-server-side-encryption": "AES256" };
    const settings = { "x-amz-tagging": "k=v", "x-amz-acl": "public-read", ...encrypted };
    const { versionId } = await sites.s3.put(path, data, { "x-amz-meta-a": "old", ...settings });
    const swift = await logIn(sites.startGateway(), "alice");
    await swift.head(path);
    await sites.configure();
    expect((await swift.post(path, "", edit)).status).toBe(202);
    expect((await sites.s3.get(`${path}?acl`)).all("Permission")).toContain("READ");
    sites.startReplicator();
    await sites.expectSame();
    const { text, headers } = await sites.target.get(path);
    expect(text).toBe(data);
    expect(headers).toMatchObject({
      "x-amz-meta-a": "new",
      "x-amz-tagging-count": "1",
      ...encrypted,
    });
    const old = await sites.target.head(`${path}?versionId=${versionId}`);
    expect(old.headers["x-amz-meta-a"]).toBe("old");
  });

  test("keeps a static manifest", async () => {
    const sites = await Sites.start("Kelp");
    const swift = await logIn(sites.gateway, "alice");
    await swift.put("/bucket/large?multipart-manifest=put", JSON.stringify([{ path }, { path }]));
    await swift.post("/bucket/large", "", edit);
    const { text, headers } = await swift.get("/bucket/large");
    expect({ text, headers }).toMatchObject({ text: "firstfirst", headers: edit });
    await sites.drain();
    expect(await sites.statusOf("large")).toBe("COMPLETED");
  });

  test.each<[string, number, (s3: S3Caller) => Promise<unknown>]>([
    ["write", 409, (s3) => s3.put(path, "second")],
    ["deletion", 404, (s3) => s3.delete(path)],
    ["tag change", 409, (s3) => s3.put(`${path}?tagging`, taggingOf("v"))],
    ["ACL change", 409, (s3) => s3.put(`${path}?acl`, "", { "x-amz-acl": "public-read" })],
  ])("does not undo a concurrent %s", async (_, status, change) => {
    const { gateway, s3 } = await Sites.start("Kelp");
    const swift = await logIn(gateway, "alice");
    vi.spyOn(gateway.objects, "put").mockImplementationOnce(async (...args) => {
      await change(s3);
      return await gateway.objects.put(...args);
    });
    expect((await swift.post(path, "", edit)).status).toBe(status);
    expect((await s3.head(path)).headers).not.toHaveProperty("x-amz-meta-a");
  });

  test("that an earlier build applied in place is reported as failed", async () => {
    const sites = await Sites.start("Kelp");
    const { objects, buckets } = sites.gateway;
    const bucket = await buckets.reload(await sites.getBucket());
    const found = await objects.lookUp(bucket, "first", { type: "current" });
    const { version, content } = assertDefined(found, "the version");
    const object = { key: "first", version, content: assertDefined(content, "its content") };
    await objects.replaceHeaders(bucket, object, { headers: new Map([["x-amz-meta-a", "new"]]) });
    await sites.runUntil(async () => (await sites.statusOf("first")) === "FAILED");
    expect((await sites.target.head(path)).headers).not.toHaveProperty("x-amz-meta-a");
  });
});
