import { expect, onTestFinished, test, vi } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { CallBatcher, MAX_HOLD_MS } from "../../../gateway/store/call-batcher.ts";
import { callIndex, type OsdClient } from "../../../gateway/store/operation.ts";
import { splitShard } from "../../../gateway/store/splitter.ts";
import { sendSingly } from "../http/assembled-gateway.ts";
import {
  DAY_MS,
  type GatewayFixture,
  runUntilDone,
  startBucket,
  startShardedBucket,
} from "../s3/handlers/gateway-fixture.ts";
import { type FakeClient, INDEX_POOL } from "./fake-cluster.ts";
import { recordOperations } from "./shard-fixture.ts";

const KEYS = ["a", "b", "c", "d", "e", "f"];
const NAME = { tenant: "", name: "bucket" };

const shardsOf = ({ cluster }: GatewayFixture) =>
  cluster.namesIn(INDEX_POOL).filter((name) => name.startsWith("index."));

/** Splits on a separate gateway, which `prepare` can make crash. */
async function split(fixture: GatewayFixture, prepare: (client: FakeClient) => void = () => {}) {
  const { client, buckets } = fixture.startGateway();
  const { index } = await buckets.get(NAME);
  prepare(client);
  await index.split("a");
}

test("writes during a split are not lost", async () => {
  const fixture = await startBucket(...KEYS);
  const callers = [fixture.caller(), fixture.newGatewayCaller()];
  let isSplit = false;
  const splitting = split(fixture).then(() => {
    isSplit = true;
  });
  const written: string[] = [];
  const writing = callers.map(async (caller, at) => {
    for (let count = 0; !isSplit || count < 10; count++) {
      const key = `${KEYS[count % KEYS.length]}-${at}-${count}`;
      expect((await caller.put(`/bucket/${key}`, key)).outcome).toBe("200");
      if (count % 3 === 0) await caller.delete(`/bucket/${key}`);
      else written.push(key);
    }
  });
  await runUntilDone(fixture, Promise.all([splitting, ...writing]));
  expect(shardsOf(fixture)).toHaveLength(2);
  for (const caller of callers) {
    expect((await caller.get("/bucket")).all("Key")).toEqual([...KEYS, ...written].sort());
  }
  const usage = await callers[0]?.head("/bucket?read-stats=true");
  expect(usage?.headers["x-rgw-object-count"]).toBe(String(KEYS.length + written.length));
});

test("a split copies more changed data than fits in one response", async () => {
  const fixture = await startBucket(...KEYS);
  const alice = fixture.caller();
  const keys = Array.from({ length: 270 }, (_, index) => `z${100 + index}`);
  const bodyOf = (key: string) => key.repeat(4_000);
  await split(fixture, (client) =>
    client.before("readChanged", async () => {
      for (const key of keys) await alice.put(`/bucket/${key}`, bodyOf(key));
    }),
  );
  expect(shardsOf(fixture)).toHaveLength(2);
  for (const key of keys) expect((await alice.get(`/bucket/${key}`)).text).toBe(bodyOf(key));
});

test("large writes are throttled while their shard needs a split", async () => {
  const fixture = await startBucket();
  const { client, buckets } = fixture.gateway;
  const { index } = await buckets.get(NAME);
  let [inFlight, maxInFlight] = [0, 0];
  const operate = client.operate.bind(client);
  client.operate = async (...args) => {
    const [, steps] = args;
    inFlight += steps.length;
    maxInFlight = Math.max(maxInFlight, inFlight);
    // Respond only after the last batch has been sent.
    for (let turn = 0; turn < 3; turn++) {
      await new Promise(setImmediate);
      fixture.clock.advance(MAX_HOLD_MS);
    }
    return await operate(...args).finally(() => {
      inFlight -= steps.length;
    });
  };
  const measureConcurrency = async () => {
    maxInFlight = 0;
    const put = (key: number) => fixture.caller().put(`/bucket/${key}`, Buffer.alloc(16 << 10));
    const responses = await Promise.all(Array.from({ length: 50 }, (_, key) => put(key)));
    expect(responses.map(({ outcome }) => outcome)).toEqual(Array(50).fill("200"));
    return maxInFlight;
  };
  index.setThrottled("a", true);
  expect(await measureConcurrency()).toBe(32);
  // The responses have reported that the shard is small.
  expect(await measureConcurrency()).toBe(50);
});

test("a gateway splits only two shards of a bucket at a time", async () => {
  const fixture = await startShardedBucket("b", "c", "d");
  const starts = ["a", "b", "c", "d"];
  for (const key of starts.flatMap((start) => [`${start}1`, `${start}2`])) {
    await fixture.caller().put(`/bucket/${key}`, key);
  }
  const { index } = await fixture.gateway.buckets.get(NAME);
  await Promise.all(starts.map((key) => index.split(key)));
  expect(shardsOf(fixture)).toHaveLength(4 + 2);
  await Promise.all(["c", "d"].map((key) => index.split(key)));
  expect(shardsOf(fixture)).toHaveLength(4 + 4);
});

test.each([
  { entries: 10_000, splitCount: 2 },
  { entries: 40_000, splitCount: 4 },
])(
  "writes to four shards of $entries entries start $splitCount splits",
  async ({ entries, splitCount }) => {
    const fixture = await startShardedBucket("b", "c", "d");
    const { client, buckets } = fixture.gateway;
    for await (const { object, header } of (await buckets.get(NAME)).index.shards()) {
      const at = { pool: INDEX_POOL, object };
      await client.operate(at, [{ type: "remove" }]);
      const counts = { ...header.counts, entries };
      await callIndex(client, at, indexClass.create, { header: { ...header, counts } });
    }
    let started = 0;
    const operate = client.operate.bind(client);
    client.operate = (at, steps, options) => {
      const [step] = steps;
      if (step?.type !== "call" || step.method !== "beginSplit") return operate(at, steps, options);
      started += 1;
      return new Promise(() => {});
    };
    for (const key of ["a", "b", "c", "d"]) await fixture.caller().put(`/bucket/${key}`, key);
    expect(started).toBe(splitCount);
  },
);

test("concurrent requests to a new gateway discover each shard once", async () => {
  const starts = Array.from({ length: 30 }, (_, index) => `k${10 + index}`);
  const fixture = await startShardedBucket(...starts);
  const gateway = fixture.startGateway();
  const { index } = await gateway.buckets.get(NAME);
  // Without batches, all the requests start their searches in the same turn.
  const { call } = sendSingly({ client: gateway.client, pool: INDEX_POOL });
  const batching = vi.spyOn(CallBatcher.prototype, "call").mockImplementation(call);
  onTestFinished(() => batching.mockRestore());
  const { methods } = recordOperations(gateway);
  const query = { selector: { type: "current" } } as const;
  const lookUp = (key: string) =>
    expect(index.callByKey(indexClass.get, key, query)).rejects.toMatchObject({ code: "NO_KEY" });
  await Promise.all(starts.map(lookUp));
  // The bucket has no directory yet. Separate walks along the links would read 495 headers.
  expect(methods.filter((method) => method === "header")).toHaveLength(31);
});

test("a crash at any step of a split loses nothing and allows another split", async () => {
  for (let count = 0; ; count++) {
    const fixture = await startBucket(...KEYS);
    const alice = fixture.caller();
    let crashed: Promise<string> | undefined;
    const splitting = split(fixture, (client) => {
      crashed = client.pauseAfter(count).then(() => "crashed");
    });
    await new Promise(setImmediate);
    const outcome = await Promise.race([splitting, crashed]);
    const put = (key: string) => runUntilDone(fixture, alice.put(`/bucket/${key}`, `new ${key}`));
    for (const key of KEYS) expect((await put(key)).outcome).toBe("200");
    expect((await alice.get("/bucket")).all("Key")).toEqual(KEYS);
    fixture.clock.advance(61_000);
    await split(fixture);
    expect(shardsOf(fixture).length).toBeGreaterThan(1);
    for (const key of KEYS) expect((await alice.get(`/bucket/${key}`)).text).toBe(`new ${key}`);
    expect((await alice.get("/bucket")).all("Key")).toEqual(KEYS);
    expect(fixture.errors).toEqual([]);
    if (outcome !== "crashed") return expect(count).toBeGreaterThan(8);
  }
});

test("a write committed during an interrupted split is not garbage collected", async () => {
  const large = Buffer.alloc(300_000, "text");
  for (let count = 1; count < 16; count++) {
    const fixture = await startBucket(...KEYS);
    const alice = fixture.caller();
    fixture.gateway.client.before("put", () => {
      return new Promise<void>((resolve) => {
        void split(fixture, (client) => void client.pauseAfter(count).then(resolve));
      });
    });
    expect((await runUntilDone(fixture, alice.put("/bucket/f", large))).outcome).toBe("200");
    await fixture.collectAfter(DAY_MS, 3);
    expect([count, (await alice.get("/bucket/f")).outcome]).toEqual([count, "200"]);
  }
});

test("a late abort of a committed split keeps the target, even after the source splits again", async () => {
  const fixture = await startBucket(...KEYS);
  const { client, buckets } = fixture.startGateway();
  const { id: bucket } = await buckets.get(NAME);
  const shard = `index.${bucket}.0`;
  let ids = 0;
  const context = { client, pool: INDEX_POOL, bucket, newId: () => `t${++ids}` };
  const late: OsdClient = {
    async operate(at, steps, options) {
      const [step] = steps;
      if (step?.type !== "call" || step.method !== "openFilled") {
        return await client.operate(at, steps, options);
      }
      // The call hangs for minutes, during which another gateway splits the source again.
      await splitShard({ ...context, client: fixture.startGateway().client }, shard, "a");
      throw new Error("no response");
    },
  };
  await expect(splitShard({ ...context, client: late }, shard, "a")).rejects.toThrow("no response");
  expect(shardsOf(fixture)).toHaveLength(3);
  const alice = fixture.caller();
  expect((await runUntilDone(fixture, alice.get("/bucket"))).all("Key")).toEqual(KEYS);
});
