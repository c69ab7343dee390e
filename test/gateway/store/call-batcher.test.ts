import { expect, test } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { omapKey, positionOfKey } from "../../../client/class/bucket-index/index-keys.ts";
import type { ShardHeader } from "../../../client/class/bucket-index/index-values.ts";
import { BucketIndex } from "../../../gateway/store/bucket-index.ts";
import { MAX_CALLS, MAX_HOLD_MS } from "../../../gateway/store/call-batcher.ts";
import { callIndex } from "../../../gateway/store/operation.ts";
import { firstShardName } from "../../../gateway/store/shard-directory.ts";
import { splitShard } from "../../../gateway/store/splitter.ts";
import {
  AUTHORIZED,
  BUCKET,
  CURRENT,
  HEADER,
  inline,
  NO_DETAILS,
  summaryOf,
} from "../../osd/class/bucket-index/index-fixture.ts";
import { FakeClient, FakeClock, FakeCluster, INDEX_POOL } from "./fake-cluster.ts";

const SHARD = { pool: INDEX_POOL, object: firstShardName(BUCKET) };
const IF_ABSENT = { condition: { ifNoneMatch: { etags: undefined } } };

const codeOf = ({ code }: { code: string }) => code;
const nextTurn = () => new Promise(setImmediate);

async function startIndex(header: Partial<ShardHeader> = {}) {
  const clock = new FakeClock();
  const cluster = new FakeCluster(clock);
  const client = new FakeClient(cluster);
  await callIndex(client, SHARD, indexClass.create, { header: { ...HEADER, ...header } });
  /** The number of calls in each operation. */
  const sizes: number[] = [];
  const operate: FakeClient["operate"] = (address, steps) => {
    sizes.push(steps.length);
    return client.operate(address, steps);
  };
  const options = { clock, pool: INDEX_POOL, bucket: BUCKET };
  const index = new BucketIndex({ ...options, client: { operate }, newId: () => "new" });
  const put = (key: string, etag = "e", fields = {}) => {
    const content = { summary: summaryOf(etag), details: NO_DETAILS, data: inline(etag) };
    return index
      .callByKey(indexClass.put, key, { ...AUTHORIZED, ...content, ...fields })
      .then(({ version }) => version.sequence, codeOf);
  };
  const get = (key: string) =>
    index
      .callByKey(indexClass.get, key, { selector: CURRENT })
      .then(({ version }) => version.summary.etag, codeOf);
  const remove = (key: string) =>
    index
      .callByKey(indexClass.remove, key, { ...AUTHORIZED, selector: CURRENT, owner: "alice" })
      .then(({ version }) => version?.sequence, codeOf);
  return { clock, cluster, client, index, sizes, put, get, remove };
}

test("sends a lone call synchronously, also after a failure", async () => {
  const { client, sizes, put } = await startIndex();
  client.dropResponseTo(() => true);
  expect(await put("a")).toBe("TIMEOUT");
  const second = put("a");
  expect(sizes).toEqual([1, 1]);
  await second;
});

test("batched calls run in order, and each has its own result", async () => {
  const { sizes, put, get, remove } = await startIndex();
  const puts = [put("a"), put("b", "1"), put("b", "2", IF_ABSENT), put("b", "3"), put("c", "4")];
  expect(await Promise.all(puts)).toEqual([1, 2, "PRECONDITION", 3, 4]);
  expect(await Promise.all([..."abxc"].map(get))).toEqual(["e", "3", "NO_KEY", "4"]);
  expect(await Promise.all([..."abbc"].map(remove))).toEqual([1, 3, undefined, 4]);
  expect(sizes).toEqual([1, 4, 1, 3, 1, 3]);
});

test("a call that is refused halfway changes nothing and fails no other", async () => {
  const { index, put, get } = await startIndex();
  await Promise.all([put("a"), put("b")]);
  // The shard adopts the versioning state before it checks the condition.
  const puts = [put("c"), put("d"), put("a", "new", { ...IF_ABSENT, versioning: "enabled" })];
  expect(await Promise.all(puts)).toEqual([3, 4, "PRECONDITION"]);
  expect(await get("a")).toBe("e");
  expect((await index.locate(positionOfKey("a"))).header.versioning).toBe("off");
});

test("an undecodable entry fails only its own call", async () => {
  const { client, put, get } = await startIndex();
  const entries = [{ key: omapKey("e", positionOfKey("x")), value: Uint8Array.of(1) }];
  await client.operate(SHARD, [{ type: "setOmapValues", entries }]);
  const puts = [..."abxc"].map((key) => put(key));
  expect(await Promise.all(puts)).toEqual([1, 2, "REMOTE_FAILED", 3]);
  expect(await Promise.all([..."abxc"].map(get))).toEqual(["e", "e", "REMOTE_FAILED", "e"]);
});

test("reads succeed if their results do not fit in one response", async () => {
  const { sizes, put, get } = await startIndex();
  await put("a", "e", { details: { ...NO_DETAILS, metadata: new Uint8Array(900_000) } });
  expect(await Promise.all([..."aaaaa"].map(get))).toEqual([..."eeeee"]);
  expect(sizes).toEqual([1, 1, 4, 1, 1, 1, 1]);
});

test("a full cluster accepts deletes, and refuses the puts between them", async () => {
  const { cluster, put, remove } = await startIndex({ versioning: "enabled" });
  cluster.isFull = true;
  const results = await Promise.all([..."abc"].flatMap((key) => [remove(key), put(key)]));
  expect(results).toEqual([1, 2, 3].flatMap((sequence) => [sequence, "CLUSTER_FULL"]));
});

test.each(["TIMEOUT", "BLOCKED"])("does not repeat a batch that ends with %s", async (code) => {
  const { client, put } = await startIndex();
  const operate = client.operate.bind(client);
  client.dropResponseTo((steps) => steps.length > 1);
  const blocked = { type: "failed", failure: { code: "BLOCKED", step: 0, detail: "" } } as const;
  if (code === "BLOCKED") client.operate = (...args) => operate(...args).catch(() => blocked);
  const error = code === "BLOCKED" ? "REMOTE_FAILED" : code;
  expect(await Promise.all([put("a"), put("b"), put("c")])).toEqual([1, error, error]);
  expect(await put("d")).toBe(4);
});

test("a read neither joins nor waits for a batch in flight", async () => {
  const { client, put, get } = await startIndex();
  const operate = client.operate.bind(client);
  const responses: (() => void)[] = [];
  client.operate = async (...args) => {
    const result = await operate(...args);
    return await new Promise((resolve) => responses.push(() => resolve(result)));
  };
  const early = Promise.all([..."aaa"].map(get));
  while (responses.length < 2) await nextTurn();
  client.operate = operate;
  await put("a");
  expect(await Promise.race([get("a"), nextTurn().then(nextTurn)])).toBe("e");
  for (const respond of responses) respond();
  expect(await early).toEqual(Array(3).fill("NO_KEY"));
});

test.each(["response", "timer", "overflow"])("held writes are sent after the %s", async (event) => {
  const { clock, client, sizes, put } = await startIndex();
  void client.pauseAfter(0);
  const puts = [..."abcd"].map((key) => put(key));
  await nextTurn();
  while (puts.length <= MAX_CALLS) puts.push(put("e"));
  await nextTurn();
  expect(sizes).toEqual([1]);
  if (event === "response") client.resume();
  else if (event === "timer") clock.advance(MAX_HOLD_MS);
  else puts.push(put("f"));
  await nextTurn();
  expect(sizes).toEqual([1, MAX_CALLS]);
  client.resume();
  expect(await Promise.all(puts)).toEqual(puts.map((_, index) => index + 1));
});

test("only the calls whose keys a split has moved go to the new shard", async () => {
  const { client, index, put } = await startIndex({ versioning: "enabled" });
  const putAll = () => Promise.all([..."abcdef"].map((key) => put(key)));
  await putAll();
  const splitter = { client, pool: INDEX_POOL, bucket: BUCKET, newId: () => "target" };
  await splitShard(splitter, SHARD.object, "a");
  await putAll();
  const counts: number[] = [];
  for await (const { header } of index.shards()) counts.push(header.counts.objects);
  expect(counts).toEqual([6, 6]);
});

test.each([
  { keyLength: 1, count: MAX_CALLS + 3, expected: [1, MAX_CALLS, 2] },
  { keyLength: 300, count: 6, expected: [1, 3, 2] },
  { keyLength: 1_024, count: 3, expected: [1, 1, 1] },
])("bounds a batch with keys of $keyLength bytes", async ({ keyLength, count, expected }) => {
  const { sizes, put } = await startIndex();
  await Promise.all(Array.from({ length: count }, () => put("k".repeat(keyLength))));
  expect(sizes).toEqual(expected);
});
