import { expect, test, vi } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { MARKS } from "../../../cluster/message/object-mark.ts";
import { updateCatalog } from "../../../gateway/jobs/catalog-update.ts";
import { AUDIT_PERIOD_MS, continueAudit } from "../../../gateway/jobs/index-audit.ts";
import { runExpiry } from "../../../gateway/jobs/lifecycle-run.ts";
import { sweepNotifications } from "../../../gateway/jobs/notification-sweep.ts";
import { UsageReporter } from "../../../gateway/jobs/usage-reporter.ts";
import { markStep } from "../../../gateway/store/marks.ts";
import {
  AUDIT_XATTR,
  LEDGER_DELAY_MS,
  LEDGER_OBJECT,
} from "../../../gateway/store/usage-ledger.ts";
import { WEBHOOK } from "../../sim/gateway/notifications.ts";
import {
  DAY_MS,
  type GatewayFixture,
  setQuota,
  startShardedBucket,
} from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL, INDEX_POOL } from "../store/fake-cluster.ts";

const NAME = { tenant: "", name: "bucket" };
const LEDGER = { pool: INDEX_POOL, object: LEDGER_OBJECT };

function startJobs(fixture: GatewayFixture) {
  const gateway = fixture.startGateway();
  const alerts = new JobAlerts();
  const reporter = new UsageReporter({ client: gateway.client, pool: INDEX_POOL });
  const { marker } = fixture.cluster;
  const options = { ...gateway, gateway, pool: INDEX_POOL, marker, alerts, reporter };
  const report = (mark: "usage" | "drift" = "usage") =>
    reporter.reportMarked(mark, alerts, async () => true);
  const audit = () => continueAudit(options);
  const runAll = async () => {
    const { signal } = new AbortController();
    await fixture.collect(gateway);
    await fixture.runLifecycle(gateway);
    await runExpiry({ ...options, hasClockSkew: async () => false }, signal);
    await sweepNotifications(options, signal);
    await updateCatalog(options, signal);
    await report();
    await report("drift");
    await audit();
    expect(alerts.all).toEqual([]);
  };
  return { client: gateway.client, report, audit, runAll };
}

/** Starts an audited bucket with one byte in each shard. */
async function start(shardCount = 6) {
  const keys = Array.from({ length: shardCount }, (_, index) => `k${1_000 + index}`);
  const fixture = await startShardedBucket(...keys.slice(1));
  const alice = fixture.caller();
  for (const key of keys) await alice.put(`/bucket/${key}`, "x");
  const jobs = startJobs(fixture);
  await jobs.audit();
  const { buckets } = fixture.gateway;
  const bucket = await buckets.get(NAME);
  return { fixture, alice, keys, jobs, buckets, bucket, usage: () => buckets.usage(bucket) };
}

test("idle jobs cost the same for any number of shards and buckets", async () => {
  const countIdleOperations = async (size: number) => {
    const { fixture, alice, keys, jobs } = await start(size);
    await fixture.gateway.webhooks.add(WEBHOOK);
    for (const key of keys) {
      await alice.put(`/${key}`);
      await alice.put(`/bucket/${key}`, Buffer.alloc(300_000));
      await alice.put(`/bucket/${key}`, "x");
    }
    fixture.clock.advance(DAY_MS);
    await jobs.runAll();
    const operate = vi.spyOn(jobs.client, "operate");
    await jobs.runAll();
    return operate.mock.calls.length;
  };
  expect(await countIdleOperations(10)).toBe(await countIdleOperations(2));
});

test("the usage of a large bucket, its owner or the cluster takes one read", async () => {
  const { fixture, buckets, usage } = await start(70);
  const operate = vi.spyOn(fixture.gateway.client, "operate");
  for (const total of [usage(), buckets.totalUsage("alice"), buckets.totalUsage()])
    expect(await total).toMatchObject({ objects: 70, bytes: 70, buckets: 1 });
  expect(operate).toHaveBeenCalledTimes(3);
});

test("a transfer moves a bucket and its usage to the new owner", async () => {
  const { buckets, bucket, jobs } = await start(70);
  await buckets.transfer(bucket, { owner: "bob", createdMs: 1, settings: new Map() });
  await jobs.report();
  expect(await buckets.totalUsage("alice")).toMatchObject({ objects: 0, buckets: 0 });
  for (const owner of ["bob", undefined])
    expect(await buckets.totalUsage(owner)).toMatchObject({ objects: 70, isDelayed: true });
});

test("the usage of a small bucket is exact, even while the ledger is unavailable", async () => {
  const { fixture, alice, usage } = await start(2);
  await alice.put("/bucket/a", "x");
  expect(await usage()).toMatchObject({ objects: 3 });
  vi.spyOn(fixture.gateway.client, "operate").mockRejectedValueOnce(
    new ClusterError("TIMEOUT", "down"),
  );
  expect(await usage()).toMatchObject({ objects: 3 });
});

test("a change is reported promptly only if it exceeds 1 % of its shard", async () => {
  const { alice, jobs, usage } = await start();
  const resize = async (size: number) => {
    await alice.put("/bucket/a", Buffer.alloc(size));
    await jobs.report();
    return (await usage()).bytes - 6;
  };
  expect([
    await resize(1_000),
    await resize(1_009),
    await resize(1_018),
    await resize(1_019),
  ]).toEqual([1_000, 1_000, 1_018, 1_018]);
  await jobs.report("drift");
  expect((await usage()).bytes - 6).toBe(1_019);
});

test("the ledger converges if a reporter stalls at any step during writes and a split", async () => {
  for (const hasSuccessor of [false, true]) {
    for (let count = 0; count < 5; count++) {
      const { fixture, alice, jobs, bucket, usage } = await start();
      await alice.put("/bucket/a", "x");
      const slow = startJobs(fixture);
      const paused = slow.client.pauseAfter(count);
      const reporting = slow.report();
      await paused;
      await alice.put("/bucket/b", "x");
      await bucket.index.split("b");
      if (hasSuccessor) await jobs.report();
      slow.client.resume();
      await reporting;
      await jobs.report();
      expect(await usage()).toMatchObject({ objects: 8, shards: 7, isDelayed: true });
    }
  }
});

test("a merge removes the usage of a shard that never reported its last deletion", async () => {
  const { fixture, alice, keys, jobs, usage } = await start();
  await alice.delete(`/bucket/${keys[3]}`);
  await fixture.collect();
  await jobs.report();
  expect(await usage()).toMatchObject({ objects: 5, shards: 5, isDelayed: true });
});

test("a write between a report and its confirmation is reported next", async () => {
  const { alice, jobs, usage } = await start();
  await alice.put("/bucket/a", "x");
  jobs.client.before("confirmUsage", () => alice.put("/bucket/b", "x"));
  await jobs.report();
  await jobs.report();
  expect(await usage()).toMatchObject({ objects: 8, isDelayed: true });
});

test("a lost ledger is not used until an audit has covered every shard", async () => {
  const { fixture, jobs, usage } = await start(110);
  await jobs.client.operate(LEDGER, [{ type: "remove" }]);
  for (const isDelayed of [false, false, true]) {
    expect(await usage()).toMatchObject({ objects: 110, isDelayed });
    await startJobs(fixture).audit();
  }
});

test("the audit restores lost marks", async () => {
  const { fixture, alice, jobs, usage } = await start();
  await alice.put("/bucket/a", Buffer.alloc(300_000));
  await alice.put("/bucket/a", "x");
  for (const object of fixture.cluster.namesIn(INDEX_POOL))
    await jobs.client.operate(
      { pool: INDEX_POOL, object },
      MARKS.map((mark) => markStep(mark, false)),
    );
  await fixture.collectAfter(AUDIT_PERIOD_MS);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(1);
  await jobs.audit();
  await fixture.collect();
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
  expect(await usage()).toMatchObject({ objects: 7 });
});

test("a deleted bucket leaves nothing in the ledger", async () => {
  const { fixture, alice, keys, jobs } = await start();
  for (const key of keys) await alice.delete(`/bucket/${key}`);
  await alice.delete("/bucket");
  await fixture.collectAfter(DAY_MS, keys.length + 1);
  const read = { type: "getRange", from: new Uint8Array(), limit: 1 } as const;
  expect(await jobs.client.operate(LEDGER, [read])).toMatchObject({ results: [{ entries: [] }] });
});

test("a quota counts this gateway's writes until they can have reached the ledger", async () => {
  const { fixture, alice, jobs } = await start(40);
  setQuota(fixture, { bytesMax: 50 });
  const put = async (size: number) =>
    (await alice.put(`/bucket/${size}`, Buffer.alloc(size))).status;
  expect(await put(6)).toBe(200);
  fixture.clock.advance(LEDGER_DELAY_MS - 1);
  expect(await put(5)).toBe(403);
  await jobs.report();
  fixture.clock.advance(LEDGER_DELAY_MS);
  expect([await put(5), await put(4)]).toEqual([403, 200]);
});

test("a ledger that may have reverted is rebuilt without its deleted buckets", async () => {
  const { fixture, alice, jobs, buckets } = await start(40);
  await alice.put("/other");
  await alice.put("/other/a", Buffer.alloc(1_000));
  await jobs.report();
  const revert = fixture.cluster.saveObject(INDEX_POOL, LEDGER_OBJECT);
  for (const path of ["/other/a", "/other"]) await alice.delete(path);
  await fixture.collectAfter(DAY_MS, 2);
  revert();
  fixture.cluster.lost.add(LEDGER_OBJECT);
  await jobs.audit();
  const beforeCheck = await buckets.totalUsage("alice");
  fixture.cluster.lost.clear();
  await jobs.audit();
  expect([beforeCheck, await buckets.totalUsage("alice")]).toMatchObject([
    { bytes: 40, isDelayed: false },
    { bytes: 40, isDelayed: true },
  ]);
});

test("small sums do not wait again for a ledger that has just timed out", async () => {
  const { fixture, buckets, usage } = await start();
  const operate = vi.spyOn(fixture.gateway.client, "operate");
  operate.mockRejectedValueOnce(new ClusterError("TIMEOUT", "down"));
  for (let count = 0; count < 3; count++) await buckets.totalUsage("alice");
  expect(operate.mock.calls.filter(([{ object }]) => object === LEDGER_OBJECT)).toHaveLength(1);
  expect(await usage()).toMatchObject({ objects: 6, isDelayed: true });
});

test("while the ledger is down, a gateway that knows no usage admits 1 % of a quota", async () => {
  const { fixture, jobs } = await start(40);
  setQuota(fixture, { bytesMax: 1_000 });
  const gateway = fixture.startGateway();
  const down = vi.spyOn(gateway.client, "operate").mockImplementation(async (at, ...rest) => {
    if (at.object === LEDGER_OBJECT) throw new ClusterError("TIMEOUT", "down");
    return await jobs.client.operate(at, ...rest);
  });
  const put = async (size: number) => {
    fixture.clock.advance(5_000);
    const alice = fixture.caller("alice", gateway);
    const { status } = await alice.put(`/bucket/${size}`, Buffer.alloc(size));
    await new Promise(setImmediate);
    return status;
  };
  expect([await put(6), await put(5), await put(4), await put(1)]).toEqual([200, 503, 200, 503]);
  down.mockRestore();
  await jobs.report();
  fixture.clock.advance(LEDGER_DELAY_MS);
  await put(0);
  expect([await put(951), await put(950)]).toEqual([403, 200]);
});

test("a malformed audit state starts a new audit", async () => {
  const { jobs, usage } = await start();
  const attributes = new Map([[AUDIT_XATTR, Uint8Array.of(0xff)]]);
  await jobs.client.operate(LEDGER, [{ type: "setAttributes", attributes }]);
  expect(await usage()).toMatchObject({ objects: 6, isDelayed: false });
  await jobs.audit();
  expect(await usage()).toMatchObject({ objects: 6, isDelayed: true });
});

test("an audit that had errors is repeated after an hour", async () => {
  const { fixture, jobs, usage } = await start();
  await jobs.client.operate(LEDGER, [{ type: "remove" }]);
  jobs.client.before("refreshMark", () => Promise.reject(new Error("corrupt")));
  await jobs.audit();
  for (const isDelayed of [false, true]) {
    await startJobs(fixture).audit();
    expect(await usage()).toMatchObject({ objects: 6, isDelayed });
    fixture.clock.advance(3_600_000);
  }
});
