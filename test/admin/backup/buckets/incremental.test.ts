import { hash } from "node:crypto";
import { expect, test, vi } from "vitest";
import type { OpenTree } from "../../../../admin/backup/subjects/provider.ts";
import type { KeyRange, TreeReader } from "../../../../admin/repository/tree.ts";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { shardHeader } from "../../../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { toHex } from "../../../../cluster/base/bytes.ts";
import { MINUTE_MS } from "../../../../cluster/base/units.ts";
import { NEW_CLOCK } from "../../../../cluster/coordination/history-clock.ts";
import { JobAlerts } from "../../../../cluster/jobs/job-alerts.ts";
import { encode } from "../../../../cluster/wire/codec.ts";
import { expireHistory } from "../../../../gateway/history/expiry.ts";
import { changeHistory, HOLD_MS, purgeHistory } from "../../../../gateway/history/retention.ts";
import { ensureSource } from "../../../../gateway/service/sites.ts";
import { readHistory } from "../../../../gateway/store/bucket-history.ts";
import { callIndex } from "../../../../gateway/store/operation.ts";
import {
  ENABLE_VERSIONING,
  startShardedBucket,
} from "../../../gateway/s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "../../../gateway/store/fake-cluster.ts";
import { type Site, startSite } from "./site-fixture.ts";

const PUBLIC = { "x-amz-acl": "public-read" };

async function listItems(source: OpenTree): Promise<[string, string][]> {
  const items: [string, string][] = [];
  for await (const batch of source.listItems(""))
    for (const { key, value } of batch) items.push([key, toHex(value)]);
  return items;
}

async function scan(reader: TreeReader): Promise<[string, string][]> {
  const items: [string, string][] = [];
  for await (const leaf of reader.scan())
    for (const { key, value } of leaf) items.push([key, toHex(value)]);
  return items;
}

function readVersion(site: Site, range: KeyRange = {}) {
  return site.withSource(async (source) => {
    await listItems(source);
    return await source.readVersion?.(range);
  });
}

async function listShards({ open }: Site) {
  const shards = [];
  for await (const shard of (await open()).index.shards()) shards.push(shard);
  return shards;
}

/** Returns a function that counts the calls of a class method since now. */
function countCalls({ gateway }: Site) {
  const { calls } = vi.spyOn(gateway.client, "operate").mockClear().mock;
  return (method: string) =>
    calls.filter(([, steps]) => steps.some((step) => "method" in step && step.method === method))
      .length;
}

function runExpiry({ gateway }: Site): Promise<void> {
  const options = { ...gateway, historyClock: NEW_CLOCK, alerts: new JobAlerts() };
  return expireHistory(options, new AbortController().signal);
}

/** Writes the index entry of `key` under other names. */
async function clone({ open, gateway }: Site, key: string, names: string[], expiresAtMs?: number) {
  const bucket = await open();
  const selector = { type: "current" } as const;
  const { version, stored } = await bucket.index.callByKey(indexClass.get, key, { selector });
  const extras = expiresAtMs ? { expiresAtMs } : undefined;
  const input = { summary: version.summary, extras, ...assertDefined(stored, key) };
  await Promise.all(
    names.map((name) => gateway.buckets.mutate(bucket, indexClass.put, name, input)),
  );
}

/** Makes the marks exact, as the expiry job does. */
async function refreshExpiryMarks(site: Site): Promise<void> {
  for (const { object, header } of await listShards(site)) {
    const input = { bucket: header.bucket, mark: "expiry" } as const;
    const address = { pool: INDEX_POOL, object };
    await callIndex(site.gateway.client, address, indexClass.refreshMark, input);
  }
}

/** Returns a function that applies one random operation to a key. The bucket must have the key "seed". */
function createWorkload(site: Site, seed: string, keys: readonly string[]) {
  const { alice, fixture, gateway, open } = site;
  let count = 0;
  return async () => {
    const [action = 0, name = 0, pick = 0, skew = 0] = hash("md5", `${seed} ${++count}`, "buffer");
    const key = keys[name % keys.length] as string;
    const { text } = await alice.get(`/bucket?versions&prefix=${key}&max-keys=3`);
    const ids = Array.from(text.matchAll(/<VersionId>([^<]*)/g), ([, id]) => id);
    const version = `/bucket/${key}?versionId=${ids[pick % ids.length] ?? "null"}`;
    const tags = `<Tagging><TagSet><Tag><Key>k</Key><Value>${count}</Value></Tag></TagSet></Tagging>`;
    const bucket = await open();
    const transition = async () => {
      const selector = { type: "current" } as const;
      const found = await bucket.index.callByKey(indexClass.get, key, { selector }).catch(() => {});
      if (found?.stored === undefined) return;
      const input = { sequence: found.version.sequence, moved: new Map(), storageClass: "COLD" };
      await gateway.buckets.mutate(bucket, indexClass.transition, key, input);
    };
    const actions = [
      () => alice.put(`/bucket/${key}`, `${count}`),
      () => alice.put(`/bucket/${key}`, `${count}`.padEnd(20_000)),
      () => alice.delete(`/bucket/${key}`),
      () => alice.delete(version),
      () => alice.delete(version),
      () => alice.put(`${version}&tagging`, tags),
      () => alice.put(`${version}&acl`, "", PUBLIC),
      // An expired object keeps its shard from having a version, so only the last key gets one.
      () => clone(site, "seed", keys.slice(-1), fixture.clock.wallMs() + pick * 1_000),
      () => refreshExpiryMarks(site),
      transition,
      () => bucket.index.split(key),
      () => fixture.collect(),
      () => runExpiry(site),
    ];
    fixture.cluster.skewMs = [-20_000, 20_000][skew % 8] ?? 0;
    await actions[action % actions.length]?.();
    fixture.cluster.skewMs = 0;
  };
}

test.each(["off", "enabled", "suspended", "replicated"])(
  "equal versions imply equal items after random operations: %s",
  async (mode) => {
    const site = await startSite(mode !== "off", await startShardedBucket("c", "e"));
    const { alice, fixture, gateway } = site;
    if (mode === "replicated") await ensureSource(gateway, await site.open());
    for (const key of [..."abcdefgabc", "seed"]) await alice.put(`/bucket/${key}`, key);
    if (mode === "suspended")
      await alice.put("/bucket?versioning", ENABLE_VERSIONING.replace("Enabled", "Suspended"));
    const change = createWorkload(site, mode, [..."abcdefg"]);
    const ranges = [..."abcdefg"].flatMap((from) => [{ from, until: `${from}~` }, { from }]);
    const known = new Map<string, unknown>();
    let matches = 0;
    for (let round = 0; round < 60; round++) {
      const isBusy = round % 3 === 0;
      await change();
      fixture.clock.advance(15_000);
      await site.withSource(async (source) => {
        if (isBusy) await change();
        const all = await listItems(source);
        if (isBusy) await change();
        for (const range of ranges as KeyRange[]) {
          const { from = "", until = "~" } = range;
          const version = await source.readVersion?.(range);
          if (version === undefined) continue;
          const id = `${from} ${until} ${version}`;
          const items = all.filter(([key]) => key >= from && key < until);
          if (known.has(id)) expect(items, `${id} in round ${round}`).toEqual(known.get(id));
          matches += Number(known.has(id));
          known.set(id, items);
        }
      });
    }
    expect(matches).toBeGreaterThan(30);
  },
);

test("a backup lists only the shards that changed, and equals a full one", async () => {
  const prefixes = [..."abcdefghijklmnop"];
  const site = await startSite(true, await startShardedBucket(...prefixes.slice(1)));
  await site.alice.put("/bucket/seed", "seed");
  // Long keys make small leaves.
  const toKey = (prefix: string, number: number) => `${prefix}${1_000 + number}`.padEnd(1_000, "-");
  for (const prefix of prefixes) {
    const keys = Array.from({ length: 200 }, (_, number) => toKey(prefix, number));
    await clone(site, "seed", keys);
  }
  const backUp = () =>
    site.withSource(async (source) => {
      const count = countCalls(site);
      const reader = await site.write(source, 1_500);
      const calls = { pages: count("listWithExtras"), stamps: count("readStamp") };
      expect((await scan(reader)).join() === (await listItems(source)).join()).toBe(true);
      return calls;
    });
  await backUp();
  expect(await backUp()).toEqual({ pages: 0, stamps: prefixes.length });
  await site.alice.put(`/bucket/${toKey("h", 7)}?acl`, "", PUBLIC);
  expect((await backUp()).pages).toBeLessThan(prefixes.length / 2);
  const keys = prefixes.map((prefix) => toKey(prefix, 100));
  const change = createWorkload(site, "tree", keys);
  for (let round = 0; round < 3; round++) {
    for (let step = 0; step < 3; step++) await change();
    site.fixture.clock.advance(MINUTE_MS);
    await backUp();
  }
});

test("holds, uploads and the expiry of history keep a version, but an ACL changes it", async () => {
  const site = await startSite();
  await site.withSource(async () => {
    for (const body of ["old", "new"]) await site.alice.put("/bucket/a", body);
  });
  const before = assertDefined(await readVersion(site), "the version");
  await site.alice.post("/bucket/b?uploads", "");
  await purgeHistory(await site.open(), "");
  expect(await readVersion(site)).toBe(before);
  const { text } = await site.alice.get("/bucket?versions");
  const noncurrent = [...text.matchAll(/<VersionId>([^<]*)/g)][1]?.[1];
  await site.alice.put(`/bucket/a?acl&versionId=${noncurrent}`, "", PUBLIC);
  expect(await readVersion(site)).not.toBe(before);
});

test.each(["a new key", "a removed noncurrent version"])(
  "a shard has no version if it has changed since the backup's time: %s",
  async (change) => {
    const site = await startSite();
    for (const body of ["old", "new"]) await site.alice.put("/bucket/a", body);
    const { text } = await site.alice.get("/bucket?versions");
    const noncurrent = [...text.matchAll(/<VersionId>([^<]*)/g)][1]?.[1];
    await site.withSource(async (source) => {
      if (change === "a new key") await site.alice.put("/bucket/b", "b");
      else await site.alice.delete(`/bucket/a?versionId=${noncurrent}`);
      await listItems(source);
      expect(await source.readVersion?.({})).toBeUndefined();
    });
  },
);

test("a shard has a version after a write by an OSD whose clock was far ahead", async () => {
  const site = await startSite();
  site.fixture.cluster.skewMs = 1_000 * MINUTE_MS;
  expect((await site.alice.put("/bucket/a", "a")).status).toBe(200);
  site.fixture.cluster.skewMs = 0;
  const version = assertDefined(await readVersion(site), "the version");
  expect(await readVersion(site)).toBe(version);
});

test("a version excludes a backdated change that follows the listing", async () => {
  const site = await startSite();
  const before = await site.withSource(async (source) => {
    await listItems(source);
    site.fixture.cluster.skewMs = -10 * MINUTE_MS;
    await site.alice.put("/bucket/a", "a");
    site.fixture.cluster.skewMs = 0;
    return await source.readVersion?.({});
  });
  expect(await readVersion(site)).not.toBe(before);
});

test("keys that a merge adds to a page have no version", async () => {
  const site = await startSite(false, await startShardedBucket("m"));
  await site.withSource(async (source) => {
    site.gateway.client.before("listWithExtras", async () => {
      site.fixture.cluster.skewMs = -1_000;
      await site.fixture.collect();
      expect(await listShards(site)).toHaveLength(1);
    });
    await listItems(source);
    expect(await source.readVersion?.({ from: "n" })).toBeUndefined();
  });
});

test("a version changes if keys move to another shard, which is emptied and merged back", async () => {
  const site = await startSite(false);
  for (const key of "abc") await site.alice.put(`/bucket/${key}`, key);
  const before = await readVersion(site);
  await (await site.open()).index.split("a");
  expect(await listShards(site)).toHaveLength(2);
  for (const key of "bc") await site.alice.delete(`/bucket/${key}`);
  await site.fixture.collect();
  expect(await listShards(site)).toHaveLength(1);
  expect(await readVersion(site)).not.toBe(before);
});

test("the target of a split has no version until the changes that it received are past", async () => {
  const site = await startSite(false);
  for (const key of "abc") await site.alice.put(`/bucket/${key}`, key);
  await site.withSource(async () => {
    site.gateway.client.before("readMoving", async () => {
      site.fixture.cluster.skewMs = 20_000;
      await site.alice.put("/bucket/d", "d");
      site.fixture.cluster.skewMs = 0;
    });
    await (await site.open()).index.split("a");
  });
  expect(await readVersion(site, { from: "d" })).toBeUndefined();
  site.fixture.clock.advance(20_000);
  expect(await readVersion(site, { from: "d" })).toBeDefined();
});

test("a shard has no version once one of its objects has expired", async () => {
  const site = await startSite();
  await site.alice.put("/bucket/a", "a");
  await clone(site, "a", ["b"], site.fixture.clock.wallMs() + MINUTE_MS);
  await refreshExpiryMarks(site);
  expect(await readVersion(site)).toBeDefined();
  site.fixture.clock.advance(MINUTE_MS);
  expect(await readVersion(site)).toBeUndefined();
});

test("a reverted shard does not repeat a version", async () => {
  const site = await startSite();
  const revert = site.fixture.cluster.saveImage();
  await site.alice.put("/bucket/a", "a");
  const before = await readVersion(site);
  revert();
  site.fixture.clock.advance(MINUTE_MS);
  await site.alice.put("/bucket/b", "b");
  expect(await readVersion(site)).not.toBe(before);
});

test("a hold stamps an old shard, whose changes then count", async () => {
  const site = await startSite(false);
  await site.alice.put("/bucket/a", "a");
  for (const { object, header } of await listShards(site)) {
    const attributes = new Map([["shard", encode(shardHeader, { ...header, stamp: undefined })]]);
    const address = { pool: INDEX_POOL, object };
    await site.gateway.client.operate(address, [{ type: "setAttributes", attributes }]);
  }
  expect((await listShards(site))[0]?.header.stamp).toBeUndefined();
  const before = assertDefined(await readVersion(site), "the version");
  expect(await readVersion(site)).toBe(before);
  await site.alice.put("/bucket/b", "b");
  expect(await readVersion(site)).not.toBe(before);
});

test("renewing a hold visits no shard, not even in the expiry job", async () => {
  const site = await startSite(false, await startShardedBucket("c", "e"));
  const subject = await site.getSubject();
  await subject.hold?.();
  await runExpiry(site);
  const count = countCalls(site);
  for (let round = 0; round < 6; round++) {
    site.fixture.clock.advance(HOLD_MS / 2);
    await subject.hold?.();
    await runExpiry(site);
  }
  expect([count("header"), count("configureHistory")]).toEqual([0, 0]);
  expect(readHistory(await site.open()).holds.size).toBe(1);
  site.fixture.clock.advance(HOLD_MS);
  await runExpiry(site);
  expect(readHistory(await site.open()).holds.size).toBe(0);
  await subject.hold?.();
  for (const { header } of await listShards(site)) expect(header.history?.heldFromMs).toBeDefined();
});

test("the expiry job completes a change that was interrupted before a renewal", async () => {
  const site = await startSite(false, await startShardedBucket("c", "e"));
  const subject = await site.getSubject();
  await subject.hold?.();
  await runExpiry(site);
  site.gateway.client.before("configure", () => Promise.reject(new Error("crashed")));
  const change = changeHistory(site.gateway, await site.open(), () => ({ periodMs: HOLD_MS }));
  await expect(change).rejects.toThrow("crashed");
  await subject.hold?.();
  await runExpiry(site);
  const periods = (await listShards(site)).map(({ header }) => header.history?.periodMs);
  expect(periods).toEqual([HOLD_MS, HOLD_MS, HOLD_MS]);
});
