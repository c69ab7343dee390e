import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { runExpiry } from "../../../gateway/jobs/lifecycle-run.ts";
import {
  DAY_MS,
  ENABLE_VERSIONING,
  type GatewayFixture,
  startBucket,
} from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "../store/fake-cluster.ts";

const NAME = { tenant: "", name: "bucket" };

/** Sets the expiry time of the current version, or removes it. */
async function expireAfter({ gateway, clock }: GatewayFixture, key: string, delayMs?: number) {
  const bucket = await gateway.buckets.get(NAME);
  const found = await gateway.objects.lookUp(bucket, key, { type: "current" });
  const { version } = assertDefined(found, key);
  const content = assertDefined(found?.content, key);
  const expiresAtMs = delayMs === undefined ? undefined : clock.wallMs() + delayMs;
  const changes = { headers: content.metadata.headers, expiresAtMs };
  await gateway.objects.replaceHeaders(bucket, { key, version, content }, changes);
}

async function expire(
  { gateway }: GatewayFixture,
  hasClockSkew = async () => false,
  signal = new AbortController().signal,
) {
  const alerts = new JobAlerts();
  const options = { gateway, client: gateway.client, pool: INDEX_POOL, alerts, hasClockSkew };
  await runExpiry(options, signal);
  return alerts.all.flatMap(({ details }) => details);
}

test("hides an expired object at once, and deletes it in the next run", async () => {
  const fixture = await startBucket("due", "later", "kept");
  const alice = fixture.caller();
  await expireAfter(fixture, "due", DAY_MS);
  await expireAfter(fixture, "later", 3 * DAY_MS);
  await expireAfter(fixture, "kept", DAY_MS);
  await expireAfter(fixture, "kept");
  fixture.clock.advance(2 * DAY_MS);
  expect((await alice.get("/bucket/due")).status).toBe(404);
  expect(await expire(fixture)).toEqual([]);
  expect((await alice.get("/bucket")).all("Key")).toEqual(["kept", "later"]);
  for (const key of ["kept", "later"]) await alice.delete(`/bucket/${key}`);
  const { value: shard } = await (await fixture.gateway.buckets.get(NAME)).index.shards().next();
  expect(shard.header.counts).toEqual({ keys: 0, objects: 0, bytes: 0, entries: 0, entryBytes: 0 });
});

test("keeps an object that replaces an expired one during the run", async () => {
  const fixture = await startBucket("key");
  const other = fixture.newGatewayCaller();
  await expireAfter(fixture, "key", DAY_MS);
  fixture.clock.advance(2 * DAY_MS);
  fixture.gateway.client.before("removeExpired", () =>
    other.put("/bucket/key", "new", { "if-none-match": "*" }),
  );
  expect(await expire(fixture)).toEqual([]);
  expect((await other.get("/bucket/key")).text).toBe("new");
});

test("keeps every version of a versioned bucket, behind one delete marker", async () => {
  const fixture = await startBucket("key");
  const alice = fixture.caller();
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await expireAfter(fixture, "key", DAY_MS);
  const { versionId } = await alice.put("/bucket/key", "newer");
  await expireAfter(fixture, "key", DAY_MS);
  fixture.clock.advance(2 * DAY_MS);
  expect((await alice.get(`/bucket/key?versionId=${versionId}`)).text).toBe("newer");
  await expire(fixture);
  await expire(fixture);
  expect((await alice.get("/bucket/key")).status).toBe(404);
  const versions = await alice.get("/bucket?versions");
  expect([versions.all("Size"), versions.all("Key").length]).toEqual([["5", "3"], 3]);
});

test("G12: keeps a locked version readable and unchanged past its expiry time", async () => {
  const fixture = await startBucket("key");
  const alice = fixture.caller();
  await expireAfter(fixture, "key", DAY_MS);
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  await alice.put(
    "/bucket?object-lock",
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>",
  );
  await alice.put("/bucket/key?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>");
  await expect(expireAfter(fixture, "key", 1)).rejects.toMatchObject({ code: "OBJECT_LOCKED" });
  fixture.clock.advance(2 * DAY_MS);
  expect(await expire(fixture)).toEqual([]);
  expect((await alice.get("/bucket/key")).text).toBe("key");
});

test("deletes nothing while a clock is wrong", async () => {
  const fixture = await startBucket("key");
  await expireAfter(fixture, "key", DAY_MS);
  fixture.cluster.skewMs = 2 * DAY_MS;
  expect(await expire(fixture)).toEqual([expect.stringContaining("clocks")]);
  fixture.cluster.skewMs = 0;
  fixture.clock.advance(2 * DAY_MS);
  expect(await expire(fixture, async () => true)).toEqual([expect.stringContaining("CLOCK_SKEW")]);
  expect((await fixture.caller().get("/bucket")).all("Key")).toEqual(["key"]);
});

test("a gateway with a slow clock cannot set an expiry time", async () => {
  const fixture = await startBucket("key");
  fixture.cluster.skewMs = 2 * DAY_MS;
  await expect(expireAfter(fixture, "key", DAY_MS)).rejects.toMatchObject({ code: "CLOCK_SKEW" });
});

test("L15: deletes nothing if the run is aborted while it reads the shard", async () => {
  const fixture = await startBucket("key");
  await expireAfter(fixture, "key", DAY_MS);
  fixture.clock.advance(2 * DAY_MS);
  const abort = new AbortController();
  fixture.gateway.client.before("dueExpirations", async () => abort.abort());
  await expire(fixture, undefined, abort.signal);
  expect((await fixture.caller().get("/bucket")).all("Key")).toEqual(["key"]);
});
