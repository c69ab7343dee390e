import { expect, test } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { sequenceHintOf } from "../../../client/class/bucket-index/version-id.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { JobAlerts } from "../../../cluster/jobs/job-alerts.ts";
import { callIndex } from "../../../gateway/store/operation.ts";
import { DAY_MS, ENABLE_VERSIONING } from "../s3/handlers/gateway-fixture.ts";
import { ascendingKeys, NAME, startShards } from "./shard-fixture.ts";

type Site = Awaited<ReturnType<typeof startShards>>;

/** Starts to merge the shard of `key`, and pauses `count` operations after reaching `method`. */
async function pauseMerge({ fixture, merge }: Site, key: string, method: string, count = 0) {
  const gateway = fixture.startGateway();
  const paused = gateway.client.pauseFrom(method, count);
  const merging = merge(key, gateway);
  return {
    isFinished: (await Promise.race([paused, merging])) !== undefined,
    resume() {
      gateway.client.resume();
      return merging;
    },
  };
}

async function pauseSplit({ fixture }: Site, method: string) {
  const { client, buckets } = fixture.startGateway();
  const paused = client.pauseFrom(method, 0);
  const splitting = (await buckets.get(NAME)).index.split("a").catch(() => {});
  await paused;
  return () => {
    client.resume();
    return splitting;
  };
}

test("the collector merges the emptied shards of a log, and listings no longer visit them", async () => {
  const keys = ascendingKeys(40);
  const { fixture, alice, measure, countShards } = await startShards(...keys);
  for (const key of keys) await alice.put(`/bucket/${key}`, key);
  for (const key of keys.slice(0, -1)) await alice.delete(`/bucket/${key}`);
  await fixture.collect();
  expect(countShards()).toBe(2);
  for (const path of ["/bucket", "/bucket?versions"]) {
    const { response, operations } = await measure(path);
    expect([response.all("Key"), operations]).toEqual([["k1039"], 3]);
  }
  // This gateway has cached all the old shards, and must not try them one by one.
  const { response, operations } = await measure("/bucket/k1038", fixture.gateway);
  expect(response.outcome).toBe("404 NoSuchKey");
  expect(operations).toBeLessThan(10);
});

const NEXT_STEPS: Record<string, (site: Site) => Promise<void>> = {
  async "a write"({ fixture, alice }) {
    expect((await alice.put("/bucket/h", "h")).status).toBe(200);
    expect((await fixture.newGatewayCaller().get("/bucket")).all("Key")).toEqual(["h"]);
  },
  async "the merge of the next shard"({ merge }) {
    expect(await merge("n")).toBe(true);
  },
  async "a change of the settings"({ fixture, alice }) {
    await fixture.newGatewayCaller().put("/bucket?versioning", ENABLE_VERSIONING);
    for (const text of ["1", "2"]) await alice.put("/bucket/h", text);
    expect((await alice.get("/bucket?versions")).all("Key")).toEqual(["h", "h"]);
  },
  async "the collector"({ fixture, countShards }) {
    await fixture.collect();
    expect(countShards()).toBe(1);
  },
  async DeleteBucket({ fixture, alice, countShards }) {
    expect((await alice.delete("/bucket")).status).toBe(204);
    await fixture.collectAfter(DAY_MS, 2);
    expect(countShards()).toBe(0);
  },
};

test.each(Object.entries(NEXT_STEPS))(
  "a merge may pause at any step before %s",
  async (name, run) => {
    for (let count = 0, isFinished = false; !isFinished; count++) {
      const site = await startShards("g", "m");
      const { fixture, alice } = site;
      await alice.get("/bucket/z");
      const merge = await pauseMerge(site, "h", "seal", count);
      await run(site);
      const before = (await alice.get("/bucket")).all("Key");
      await merge
        .resume()
        .catch(({ code }) => expect([name, code]).toEqual(["DeleteBucket", "GONE"]));
      expect((await fixture.newGatewayCaller().get("/bucket")).all("Key")).toEqual(before);
      expect([...fixture.damaged, ...fixture.errors]).toEqual([]);
      ({ isFinished } = merge);
    }
  },
);

test("a shard that gains an intent just before it is sealed is kept", async () => {
  const site = await startShards("g");
  const merge = await pauseMerge(site, "h", "seal");
  site.client.before("put", merge.resume);
  expect((await site.alice.put("/bucket/h", Buffer.alloc(300_000))).status).toBe(200);
  expect(site.countShards()).toBe(2);
});

test("a shard that DeleteBucket has just closed is not merged into an open one", async () => {
  const site = await startShards("g");
  const { client, bucket, shard } = site;
  const merge = await pauseMerge(site, "h", "seal");
  await callIndex(client, shard(1), indexClass.close, { bucket, generation: 1 });
  expect(await merge.resume()).toBe(false);
});

test("a merge reuses no sequence number", async () => {
  const { alice, merge } = await startShards("g");
  await alice.put("/bucket?versioning", ENABLE_VERSIONING);
  const { versionId } = await alice.put("/bucket/h", "old");
  await alice.delete(`/bucket/h?versionId=${versionId}`);
  expect(await merge("h")).toBe(true);
  const next = await alice.put("/bucket/h", "new");
  expect(sequenceHintOf(next.versionId)).toBeGreaterThan(sequenceHintOf(versionId) ?? Infinity);
});

test("a merged range keeps its newer settings and its fence", async () => {
  const { client, bucket, shard, merge } = await startShards("g");
  const settings = { bucket, generation: 1, versioning: "enabled" } as const;
  await callIndex(client, shard(1), indexClass.configure, settings);
  const sweep = { bucket, key: "h", reservedAtMs: 5, candidates: [] };
  await callIndex(client, shard(1), indexClass.abandonReserved, sweep);
  await merge("h");
  expect((await callIndex(client, shard(0), indexClass.header, {})).header).toMatchObject({
    ...settings,
    fencedThroughMs: 5,
  });
});

test("a merge does not revive the entries that a split has left behind", async () => {
  const site = await startShards();
  for (const key of ["a", "b"]) await site.alice.put(`/bucket/${key}`, key);
  await pauseSplit(site, "trim");
  await site.alice.delete("/bucket/b");
  expect(await site.merge("b")).toBe(true);
  expect((await site.alice.get("/bucket")).all("Key")).toEqual(["a"]);
});

test.each(["freeze", "closeSplit", "openFilled"])(
  "a predecessor that splits during a merge, up to %s, keeps all keys",
  async (method) => {
    const site = await startShards("g");
    const { fixture, alice } = site;
    for (const key of ["a", "b"]) await alice.put(`/bucket/${key}`, key);
    const merge = await pauseMerge(site, "h", "absorb");
    const resumeSplit = await pauseSplit(site, method);
    expect(await merge.resume()).toBe(true);
    await resumeSplit();
    await alice.put("/bucket/h", "h");
    expect((await fixture.newGatewayCaller().get("/bucket")).all("Key")).toEqual(["a", "b", "h"]);
  },
);

test("a shard that is merged at any step of a request is not reported as lost", async () => {
  for (let count = 0, isFinished = false; !isFinished; count++) {
    const { fixture, merge } = await startShards("g", "m");
    const gateway = fixture.startGateway();
    const paused = gateway.client.pauseAfter(count);
    const request = fixture.caller("alice", gateway).get("/bucket/z");
    isFinished = (await Promise.race([paused, request])) !== undefined;
    for (const key of ["h", "n"]) await merge(key);
    gateway.client.resume();
    expect((await request).outcome).toBe("404 NoSuchKey");
  }
});

test("ListMultipartUploads skips the shards that have no uploads", async () => {
  const { alice, audit, measure } = await startShards(...ascendingKeys(100));
  const keys = ["a", "k1040", "k1041", "k1090"];
  for (const key of keys) await alice.post(`/bucket/${key}?uploads`);
  // Until the first audit, the shards of an earlier build may lack their marks.
  expect((await measure("/bucket?uploads")).operations).toBeGreaterThan(100);
  await audit();
  const { response, operations } = await measure("/bucket?uploads");
  expect(response.all("Key")).toEqual(keys);
  expect(operations).toBeLessThan(35);
});

test("an unlinked shard is removed even if the rest of its bucket is collected first", async () => {
  const site = await startShards("g");
  const { fixture, alice, client, shard, countShards } = site;
  await pauseMerge(site, "h", "discard");
  await alice.delete("/bucket");
  const operate = client.operate.bind(client);
  client.operate = (address, ...rest) =>
    address.object === shard(1).object
      ? Promise.reject(new ClusterError("TIMEOUT", "busy"))
      : operate(address, ...rest);
  await fixture.collect(fixture.gateway, new JobAlerts());
  expect(countShards()).toBe(1);
  await fixture.collect(fixture.startGateway());
  expect(countShards()).toBe(0);
});
