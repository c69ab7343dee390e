import { expect, test } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { collectPages } from "../../../gateway/store/bucket-index.ts";
import { callIndex, failureToError, isIndexError } from "../../../gateway/store/operation.ts";
import { runUntilDone, startBucket, startShardedBucket } from "../s3/handlers/gateway-fixture.ts";
import { FakeClient, FakeClock, FakeCluster, INDEX_POOL } from "./fake-cluster.ts";

const NAME = { tenant: "", name: "bucket" };
const CURRENT = { selector: { type: "current" } } as const;

test("a header read that times out fails only the request that started it", async () => {
  const fixture = await startShardedBucket("g");
  const { client, buckets } = fixture.startGateway();
  const { index } = await buckets.get(NAME);
  const lookUp = () => index.callByKey(indexClass.get, "z", CURRENT).catch(({ code }) => code);
  let second: Promise<unknown> | undefined;
  client.before("header", async () => {
    second = lookUp();
    await new Promise(setImmediate);
    client.dropResponseTo(() => true);
  });
  expect([await lookUp(), await second]).toEqual(["TIMEOUT", "NO_KEY"]);
});

test("a request that was slow to reach a frozen shard does not abort its split", async () => {
  const fixture = await startBucket("a", "b", "c", "d");
  const splitter = fixture.startGateway();
  const frozen = splitter.client.pauseFrom("closeSplit", 0);
  const splitting = (await splitter.buckets.get(NAME)).index.split("a");
  await frozen;
  fixture.gateway.client.before("put", async () => fixture.clock.advance(3_000));
  const put = fixture.caller().put("/bucket/d", "new");
  for (let turn = 0; turn < 20; turn++) {
    await new Promise(setImmediate);
    fixture.clock.advance(20);
  }
  splitter.client.resume();
  await splitting;
  expect((await runUntilDone(fixture, put)).outcome).toBe("200");
});

test("retries while the key's shard is busy", async () => {
  const fixture = await startShardedBucket("g");
  const { client, buckets } = fixture.gateway;
  const { id, index } = await buckets.get(NAME);
  const at = { pool: INDEX_POOL, object: `index.${id}.0` };
  const { header } = await callIndex(client, at, indexClass.header, {});
  const set = async (state: "open" | "filling") => {
    await client.operate(at, [{ type: "remove" }]);
    await callIndex(client, at, indexClass.create, { header: { ...header, state } });
  };
  await set("filling");
  const lookup = index.callByKey(indexClass.get, "a", CURRENT).catch((error: unknown) => error);
  await new Promise(setImmediate);
  await set("open");
  expect(await runUntilDone(fixture, lookup)).toMatchObject({ code: "NO_KEY" });
});

test("lists shards in key order", async () => {
  const fixture = await startShardedBucket("g", "p");
  const { index } = await fixture.startGateway().buckets.get(NAME);
  const found: string[] = [];
  for await (const { object } of index.shards()) found.push(object.slice(-1));
  expect(found).toEqual(["0", "1", "2"]);
});

const SHARD = { pool: INDEX_POOL, object: "index.b.0" };

test("distinguishes index errors from OSD failures", async () => {
  const client = new FakeClient(new FakeCluster(new FakeClock()));
  const indexError = await callIndex(client, SHARD, indexClass.header, {}).catch(
    (error: unknown) => error,
  );
  expect(isIndexError(indexError, "BUSY", "GONE")).toBe(true);
  expect(isIndexError(indexError, "BUSY")).toBe(false);
  const unknown = { ...indexClass.header, method: "none" };
  const failure = await callIndex(client, SHARD, unknown, {}).catch((error: unknown) => error);
  expect(failure).toMatchObject({
    code: "REMOTE_FAILED",
    message: expect.stringContaining("NO_CLASS"),
  });
});

test("reports a full OSD as CLUSTER_FULL", () => {
  const failure = { code: "FULL", step: 0, detail: "osd.3" } as const;
  expect(failureToError(failure, SHARD)).toMatchObject({
    code: "CLUSTER_FULL",
    cause: { message: expect.stringContaining("osd.3") },
  });
});

interface Page {
  readonly items: readonly { readonly type: string; readonly prefix?: string }[];
  readonly end?: Uint8Array;
  readonly to?: Uint8Array;
}

const item = (type: string) => ({ type });

/** Serves `pages` in order and records the position and limit of each fetch. */
async function collect(limit: number, ...pages: readonly Page[]) {
  const fetches: [string, number][] = [];
  const { items, isComplete } = await collectPages<Page["items"][number]>(
    { id: "b" },
    {
      from: utf8("a"),
      prefix: "",
      delimiter: "/",
      limit,
      fetchPage: async (page) => {
        fetches.push([Buffer.from(page.from).toString(), page.limit]);
        return pages[fetches.length - 1] ?? { items: [] };
      },
    },
  );
  return { found: items.map(({ type }) => type), isComplete, fetches };
}

test("a listing fills a page from following shards and stops at the limit", async () => {
  const first = { items: [item("1")], to: utf8("m") };
  const second = { items: [item("2"), item("3")], end: utf8("n"), to: utf8("t") };
  expect(await collect(3, first, second, { items: [item("4")] })).toEqual({
    found: ["1", "2", "3"],
    isComplete: false,
    fetches: [
      ["a", 3],
      ["m", 2],
    ],
  });
});

test("a listing probes the next shards when a full page ends at a shard boundary", async () => {
  const full = { items: [item("1")], to: utf8("m") };
  const more = await collect(1, full, { items: [], end: utf8("m") });
  expect([more.found, more.isComplete, more.fetches[1]]).toEqual([["1"], false, ["m", 0]]);
  const last = await collect(1, full, { items: [], to: utf8("t") }, { items: [] });
  expect([last.isComplete, last.fetches.length]).toEqual([true, 3]);
});

test("a listing skips the rest of a common prefix that continues in the next shard", async () => {
  const group = { items: [{ type: "commonPrefix", prefix: "m/" }], to: utf8("m/5") };
  const { fetches } = await collect(5, group, { items: [] });
  // "0" is the character after "/".
  expect(fetches[1]?.[0]).toBe("m0");
});

test("a limit of 0 fetches nothing", async () => {
  expect(await collect(0)).toEqual({ found: [], isComplete: true, fetches: [] });
});
