/** Bucket notifications, from the write to the webhook (invariant G17). */
import { expect, test } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import {
  DELAYED_MS,
  OVERDUE_MS,
  sweepNotifications,
} from "../../../gateway/jobs/notification-sweep.ts";
import { MAX_CONCURRENT_KEYS, MAX_RETRY_MS } from "../../../gateway/jobs/notifier.ts";
import { WHOLE_POOL } from "../../../gateway/store/marks.ts";
import { MAX_BACKLOG } from "../../../gateway/webhooks/webhook.ts";
import { DAY_MS, ENABLE_VERSIONING, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { startOnePartUpload } from "../s3/handlers/s3-caller.ts";
import { INDEX_POOL } from "../store/fake-cluster.ts";
import {
  configurationXml,
  type EventRecord,
  filterXml,
  parseEvent,
  ruleXml,
} from "../webhooks/events.ts";

const ALL = "ObjectCreated:* ObjectRemoved:* ObjectTagging:* ObjectAcl:Put LifecycleExpiration:*";
const HOOK = { name: "hook", url: "http://hook", owners: ["*"] };
const BUCKET = { tenant: "", name: "bucket" };
const EXPIRE_AFTER_A_DAY =
  "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";

/** The in-memory cluster uses only promises, so all background work ends before the next turn. */
const settle = () => new Promise(setImmediate);
const refuse = () => Promise.reject(new Error("HTTP status 500"));

async function start(...rules: string[]) {
  const fixture = await startBucket();
  const { webhooks } = fixture.gateway;
  for (const name of ["hook", "other"]) await webhooks.add({ ...HOOK, name });
  const alice = fixture.caller();
  const body = configurationXml(...(rules.length === 0 ? [ruleXml("hook", ALL)] : rules));
  expect((await alice.put("/bucket?notification", body)).outcome).toBe("200");
  const accepted: (EventRecord & { readonly id: string })[] = [];
  const accept: typeof fixture.post = async (_, { id, body }) => {
    accepted.push({ id, ...parseEvent(body) });
  };
  fixture.post = accept;
  /** Returns "type key" for each event that was accepted since the last call. */
  const take = async () => {
    await settle();
    return accepted.splice(0).map(({ eventName, s3 }) => `${eventName} ${s3.object.key}`);
  };
  /** Sweeps, by default on a new gateway, once all events are overdue. Returns the alerts. */
  const sweep = async (gateway = fixture.startGateway(), afterMs = OVERDUE_MS) => {
    await settle();
    fixture.clock.advance(afterMs);
    await settle();
    const alerts = new JobAlerts();
    const options = { ...gateway, pool: INDEX_POOL, alerts, share: WHOLE_POOL };
    await sweepNotifications(options, new AbortController().signal);
    await settle();
    return alerts.all.flatMap(({ details }) => details);
  };
  return { fixture, alice, webhooks, accepted, accept, take, sweep };
}

test("delivers a write at once in S3's format, and only once", async () => {
  const { fixture, alice, accepted, sweep } = await start(ruleXml("hook", ALL, "<Id>all</Id>"));
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const { etag, versionId } = await alice.put("/bucket/dir/a%20b%2B%C3%A9", "text");
  await settle();
  const expected = {
    id: expect.stringMatching(/^\w{32}$/),
    eventVersion: "2.1",
    eventSource: "aws:s3",
    awsRegion: "us-east-1",
    eventTime: "2026-01-01T00:00:00.000Z",
    eventName: "ObjectCreated:Put",
    userIdentity: { principalId: "alice" },
    requestParameters: { sourceIPAddress: expect.stringMatching(/^[\d.]+$/) },
    responseElements: { "x-amz-request-id": "request", "x-amz-id-2": "" },
    s3: {
      s3SchemaVersion: "1.0",
      configurationId: "all",
      bucket: {
        name: "bucket",
        ownerIdentity: { principalId: "alice" },
        arn: "arn:aws:s3:::bucket",
      },
      object: {
        key: "dir/a+b%2B%C3%A9",
        size: 4,
        eTag: etag.replaceAll('"', ""),
        versionId,
        sequencer: expect.stringMatching(/^[\dA-F]{16}$/),
      },
    },
  };
  expect(accepted).toEqual([expected]);
  await sweep();
  expect([accepted.length, fixture.errors]).toEqual([1, []]);
});

test("P10: an event after a rollback has a new ID and a greater sequencer", async () => {
  const { fixture, alice, accepted } = await start();
  const restoreImage = fixture.cluster.saveImage();
  for (const text of ["before", "after"]) {
    await alice.put("/bucket/a", text);
    await settle();
    restoreImage();
    fixture.clock.advance(1);
  }
  const [before = "", after = ""] = accepted.map(({ s3 }) => s3.object.sequencer);
  expect([after > before, new Set(accepted.map(({ id }) => id)).size]).toEqual([true, 2]);
});

test("every kind of mutation has its event type", async () => {
  const { fixture, alice, take } = await start();
  const expectEvent = async (work: Promise<unknown>, event: string) => {
    await work;
    expect(await take()).toEqual([event]);
  };
  await expectEvent(alice.put("/bucket/a", "x".repeat(70_000)), "ObjectCreated:Put a");
  const copy = { "x-amz-copy-source": "/bucket/a" };
  await expectEvent(alice.put("/bucket/b", "", copy), "ObjectCreated:Copy b");
  const { path, completion } = await startOnePartUpload(alice, "/bucket/b");
  await expectEvent(alice.post(path, completion), "ObjectCreated:CompleteMultipartUpload b");
  const tagging = "<Tagging><TagSet/></Tagging>";
  await expectEvent(alice.put("/bucket/a?tagging", tagging), "ObjectTagging:Put a");
  await expectEvent(alice.delete("/bucket/a?tagging"), "ObjectTagging:Delete a");
  await expectEvent(alice.put("/bucket/a?acl", "", { "x-amz-acl": "private" }), "ObjectAcl:Put a");
  await expectEvent(alice.delete("/bucket/a"), "ObjectRemoved:Delete a");
  await alice.put("/bucket?lifecycle", EXPIRE_AFTER_A_DAY);
  fixture.clock.advance(3 * DAY_MS);
  await expectEvent(fixture.runLifecycle(), "LifecycleExpiration:Delete b");

  const { gateway, clock } = fixture;
  await expectEvent(alice.put("/bucket/d"), "ObjectCreated:Put d");
  const bucket = await gateway.buckets.get(BUCKET);
  const found = assertDefined(await gateway.objects.lookUp(bucket, "d", { type: "current" }), "d");
  const target = { ...found, key: "d", content: assertDefined(found.content, "the content") };
  const expiry = { headers: new Map(), expiresAtMs: clock.wallMs() };
  await gateway.objects.replaceHeaders(bucket, target, expiry);
  const input = { sequence: found.version.sequence, owner: "alice" };
  const removal = gateway.buckets.mutate(bucket, indexClass.removeExpired, "d", input);
  await expectEvent(removal, "LifecycleExpiration:Delete d");

  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.put("/bucket?acl", "", { "x-amz-acl": "public-read-write" });
  const field = (name: string, value: string) =>
    `--b\r\nContent-Disposition: form-data; name=${name}\r\n\r\n${value}\r\n`;
  const form = `${field("key", "c")}${field("file; filename=c", "text")}--b--`;
  const type = { "content-type": "multipart/form-data; boundary=b" };
  await expectEvent(fixture.caller("").post("/bucket", form, type), "ObjectCreated:Post c");
  const marker = alice.delete("/bucket/c");
  await expectEvent(marker, "ObjectRemoved:DeleteMarkerCreated c");
  const { versionId } = await marker;
  await expectEvent(alice.delete(`/bucket/c?versionId=${versionId}`), "ObjectRemoved:Delete c");
  fixture.clock.advance(3 * DAY_MS);
  await expectEvent(fixture.runLifecycle(), "LifecycleExpiration:DeleteMarkerCreated c");
});

test("a request that changes nothing, or that no rule matches, has no event", async () => {
  const filter = filterXml({ prefix: "a+b/", suffix: ".jpg" });
  const { alice, take, sweep } = await start(
    ruleXml("hook", "ObjectCreated:Put ObjectRemoved:*", filter),
  );
  for (const key of ["a%20b/1.jpg", "a%20b/1.png", "a%2Bb/1.jpg"])
    await alice.put(`/bucket/${key}`);
  await alice.delete("/bucket/a%20b/1.jpg?tagging");
  expect((await alice.put("/bucket/a%20b/1.jpg", "", { "if-none-match": "*" })).status).toBe(412);
  await alice.delete("/bucket/a%20b/missing.jpg");
  await sweep();
  expect(await take()).toEqual(["ObjectCreated:Put a+b/1.jpg"]);
});

test("a gateway with cached settings follows a new rule", async () => {
  const { fixture, alice, take } = await start(ruleXml("hook", "ObjectRemoved:*"));
  const other = fixture.newGatewayCaller();
  await other.put("/bucket/before");
  await alice.put("/bucket?notification", configurationXml(ruleXml("hook")));
  await other.put("/bucket/after");
  expect(await take()).toEqual(["ObjectCreated:Put after"]);
});

test("a gateway that crashes at any point of a write leaves the object and its event, or neither", async () => {
  const deliveryCounts = new Set<number>();
  for (let count = 0; count < 8; count++) {
    const { fixture, alice, accepted, sweep } = await start();
    const crashing = fixture.startGateway();
    void crashing.client.pauseAfter(count);
    void fixture.caller("alice", crashing).put("/bucket/a", "text");
    // Reading the request body takes several turns.
    for (let turn = 0; turn < 10; turn++) await settle();
    await sweep();
    const exists = (await alice.head("/bucket/a")).status === 200;
    expect(new Set(accepted.map(({ id }) => id)).size).toBe(exists ? 1 : 0);
    deliveryCounts.add(accepted.length);
  }
  // A crash between the delivery and the removal of the event causes a duplicate.
  expect([...deliveryCounts].sort()).toEqual([0, 1, 2]);
});

test("retries with backoff until the webhook accepts, and keeps the order of a key", async () => {
  const { fixture, alice, accepted, accept } = await start();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  let attempts = 0;
  fixture.post = () => {
    attempts += 1;
    return refuse();
  };
  const callers = [alice, fixture.newGatewayCaller()];
  const versions: string[] = [];
  for (let count = 0; count < 20; count++) {
    for (const caller of callers) versions.push((await caller.put("/bucket/a")).versionId);
  }
  for (let elapsedMs = 0; elapsedMs < 60_000; elapsedMs += 500) {
    await settle();
    fixture.clock.advance(500);
  }
  await settle();
  expect(attempts).toBeGreaterThan(10);
  expect(attempts).toBeLessThan(30);
  fixture.post = accept;
  fixture.clock.advance(MAX_RETRY_MS);
  await settle();
  const objects = accepted.map(({ s3 }) => s3.object);
  expect([...new Set(objects.map(({ versionId }) => versionId))]).toEqual(versions);
  const sequencers = [...new Set(objects.map(({ sequencer }) => sequencer))];
  expect([sequencers.length, sequencers]).toEqual([versions.length, sequencers.toSorted()]);
});

test("an event that is recorded during the delivery of another is not removed with it", async () => {
  const { fixture, alice, accept, take } = await start();
  const response = new Latch();
  fixture.post = (...args) => response.released.then(() => accept(...args));
  await alice.put("/bucket/a");
  await settle();
  await alice.delete("/bucket/a");
  response.release();
  expect(await take()).toEqual(["ObjectCreated:Put a", "ObjectRemoved:Delete a"]);
});

test("a webhook that hangs gets few requests, and does not delay another", async () => {
  const rules = [ruleXml("hook"), ruleXml("other", "ObjectRemoved:*")];
  const { fixture, alice, accept, take } = await start(...rules);
  let hanging = 0;
  fixture.post = (webhook, message) => {
    if (webhook.name === "other") return accept(webhook, message);
    hanging += 1;
    return new Promise(() => {});
  };
  for (let count = 0; count < 2 * MAX_CONCURRENT_KEYS; count++) await alice.put(`/bucket/${count}`);
  await alice.delete("/bucket/0");
  expect([await take(), hanging]).toEqual([["ObjectRemoved:Delete 0"], MAX_CONCURRENT_KEYS]);
});

test("events that a webhook always rejects do not delay those of other keys", async () => {
  const { fixture, alice, accept, take } = await start();
  fixture.post = (webhook, message) =>
    message.body.includes("poison") ? refuse() : accept(webhook, message);
  for (let count = 0; count < 2 * MAX_CONCURRENT_KEYS; count++)
    await alice.put(`/bucket/poison${count}`);
  await alice.put("/bucket/good");
  expect(await take()).toEqual(["ObjectCreated:Put good"]);
});

test("a split moves the undelivered events", async () => {
  const { fixture, alice, accept, take, sweep } = await start();
  const { gateway } = fixture;
  fixture.post = refuse;
  const keys = ["a", "b", "c", "d"];
  for (const key of keys) await alice.put(`/bucket/${key}`);
  const splitter = fixture.startGateway();
  splitter.client.before("freeze", () => alice.put("/bucket/e"));
  const bucket = await splitter.buckets.get(BUCKET);
  await bucket.index.split("a");
  expect(fixture.cluster.namesIn(INDEX_POOL).filter((name) => /^index/.test(name))).toHaveLength(2);
  // The first gateway retries with its outdated shard ranges.
  fixture.post = accept;
  fixture.clock.advance(MAX_RETRY_MS);
  expect((await take()).sort()).toEqual([...keys, "e"].map((key) => `ObjectCreated:Put ${key}`));
  gateway.notifier.stop();
  await sweep();
  expect(await take()).toEqual([]);
});

test("the events of a deleted bucket are delivered, and then its shard is collected", async () => {
  const { fixture, alice, take, sweep } = await start();
  const hasShard = () => fixture.cluster.namesIn(INDEX_POOL).some((name) => /^index/.test(name));
  fixture.gateway.notifier.stop();
  await alice.put("/bucket/a");
  await alice.delete("/bucket/a");
  expect((await alice.delete("/bucket")).outcome).toBe("204");
  await fixture.collectAfter(DAY_MS, 2);
  await sweep();
  expect(await take()).toEqual(["ObjectCreated:Put a", "ObjectRemoved:Delete a"]);
  await fixture.collect();
  expect(hasShard()).toBe(false);
});

test("the sweep leaves recent events to the gateway that recorded them", async () => {
  const { fixture, alice, take, sweep } = await start();
  fixture.gateway.notifier.stop();
  await alice.put("/bucket/a");
  await sweep(fixture.startGateway(), OVERDUE_MS - 1);
  expect(await take()).toEqual([]);
});

test("reports a webhook that stays down, and delivers to its corrected URL", async () => {
  const { fixture, alice, webhooks, accept, take, sweep } = await start();
  fixture.post = (webhook, message) =>
    webhook.url === HOOK.url ? refuse() : accept(webhook, message);
  await alice.put("/bucket/a");
  expect(await sweep(fixture.gateway)).toEqual([]);
  expect(await sweep(fixture.gateway, DELAYED_MS)).toEqual([
    expect.stringMatching(/^webhook hook has 1 undelivered event, .*last error: HTTP status 500$/),
  ]);
  expect((await webhooks.get("hook"))?.backlog?.count).toBe(1);
  await webhooks.replace({ ...HOOK, url: "http://corrected" });
  expect(await sweep(fixture.gateway, MAX_RETRY_MS)).toEqual([]);
  expect(await take()).toEqual(["ObjectCreated:Put a"]);
  expect((await webhooks.get("hook"))?.backlog).toBeUndefined();
});

test("a full backlog refuses only the writes that would add to it", async () => {
  const { fixture, alice, webhooks, sweep } = await start(ruleXml("hook"));
  const { id } = assertDefined(await webhooks.get("hook"), "the webhook").webhook;
  await webhooks.setBacklogs(new Map([[id, { count: MAX_BACKLOG, oldestMs: 0 }]]));
  // The gateway reads the backlog in the background, during the first write.
  await alice.put("/bucket/a");
  await settle();
  expect((await alice.put("/bucket/b")).outcome).toBe("503 SlowDown");
  expect((await alice.head("/bucket/b")).status).toBe(404);
  expect((await alice.delete("/bucket/a")).outcome).toBe("204");
  await sweep(fixture.gateway);
  await alice.put("/bucket/b");
  await settle();
  expect((await alice.put("/bucket/b")).outcome).toBe("200");
});

test.each(["PG", "shard"])("an unavailable %s does not lower a backlog", async (kind) => {
  const { fixture, alice, webhooks, sweep } = await start(ruleXml("hook"));
  fixture.post = refuse;
  await alice.put("/bucket/a");
  await sweep();
  const gateway = fixture.startGateway();
  if (kind === "PG") gateway.client.timeOutListingOf(() => true);
  else gateway.client.before("listEvents", () => Promise.reject(new Error("corrupt")));
  await sweep(gateway);
  expect((await webhooks.get("hook"))?.backlog?.count).toBe(1);
});

test("removing a webhook discards its events, even if its name is used again", async () => {
  const { fixture, alice, webhooks, take, sweep } = await start();
  fixture.gateway.notifier.stop();
  const countEntries = async () => {
    const { index } = await fixture.gateway.buckets.get(BUCKET);
    return (await index.shards().next()).value.header.counts.entries;
  };
  await alice.put("/bucket/a");
  await alice.delete("/bucket/a");
  expect(await countEntries()).toBe(2);
  await webhooks.remove("hook");
  await webhooks.add(HOOK);
  await sweep();
  expect([await take(), await countEntries()]).toEqual([[], 0]);
});
