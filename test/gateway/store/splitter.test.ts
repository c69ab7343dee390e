import { expect, test } from "vitest";
import type { Operating } from "../../../gateway/store/operation.ts";
import { splitShard } from "../../../gateway/store/splitter.ts";
import { DAY_MS, during, type GatewayWorld, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL, type ToyClient } from "./toy-cluster.ts";

const KEYS = ["a", "b", "c", "d", "e", "f"];
const NAME = { tenant: "", name: "bucket" };

const shardsOf = ({ cluster }: GatewayWorld) =>
  cluster.namesIn(INDEX_POOL).filter((name) => name.startsWith("index."));

/** By a gateway of its own, which can be made to die. */
async function split(world: GatewayWorld, prepare: (client: ToyClient) => void = () => {}) {
  const { client, buckets } = world.startGateway();
  const { index } = await buckets.get(NAME);
  prepare(client);
  await index.split("a");
}

test("clients that write while a shard is split find all that they have written", async () => {
  const world = await startBucket(...KEYS);
  const callers = [world.caller(), world.caller("alice", world.startGateway())];
  let isSplit = false;
  const splitting = split(world).then(() => {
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
  await during(world, Promise.all([splitting, ...writing]));
  expect(shardsOf(world)).toHaveLength(2);
  for (const caller of callers) {
    expect((await caller.get("/bucket")).all("Key")).toEqual([...KEYS, ...written].sort());
  }
  const usage = await callers[0]?.head("/bucket?read-stats=true");
  expect(usage?.headers["x-rgw-object-count"]).toBe(String(KEYS.length + written.length));
});

test("whenever a gateway dies that splits a shard, nothing is lost, and the next one can", async () => {
  for (let count = 0; ; count++) {
    const world = await startBucket(...KEYS);
    const alice = world.caller();
    let died: Promise<string> | undefined;
    const splitting = split(world, (client) => {
      died = client.dieAfter(count).then(() => "died");
    });
    await new Promise(setImmediate);
    const outcome = await Promise.race([splitting, died]);
    const put = (key: string) => during(world, alice.put(`/bucket/${key}`, `new ${key}`));
    for (const key of KEYS) expect((await put(key)).outcome).toBe("200");
    expect((await alice.get("/bucket")).all("Key")).toEqual(KEYS);
    world.clock.pass(61_000);
    await split(world);
    expect(shardsOf(world).length).toBeGreaterThan(1);
    for (const key of KEYS) expect((await alice.get(`/bucket/${key}`)).text).toBe(`new ${key}`);
    expect((await alice.get("/bucket")).all("Key")).toEqual(KEYS);
    expect(world.errors).toEqual([]);
    if (outcome !== "died") return expect(count).toBeGreaterThan(8);
  }
});

test("what is committed while a split was left half done is not taken for given up", async () => {
  const large = Buffer.alloc(100_000, "text");
  for (let count = 1; count < 16; count++) {
    const world = await startBucket(...KEYS);
    const alice = world.caller();
    world.gateway.client.before("put", () => {
      return new Promise<void>((resolve) => {
        void split(world, (dying) => void dying.dieAfter(count).then(resolve));
      });
    });
    expect((await during(world, alice.put("/bucket/f", large))).outcome).toBe("200");
    for (let day = 0; day < 3; day++) {
      world.clock.pass(DAY_MS);
      await world.collect();
    }
    expect([count, (await alice.get("/bucket/f")).outcome]).toEqual([count, "200"]);
  }
});

test("whoever gives a split up that was closed leaves the new shard, also when the old one was split again", async () => {
  const world = await startBucket(...KEYS);
  const { client, buckets } = world.startGateway();
  const { id: bucket } = await buckets.get(NAME);
  const shard = `index.${bucket}.0`;
  let ids = 0;
  const place = { client, pool: INDEX_POOL, bucket, newId: () => `t${++ids}` };
  const late: Operating = {
    async operate(at, steps, options) {
      const [step] = steps;
      if (step?.type !== "call" || step.method !== "openFilled") {
        return await client.operate(at, steps, options);
      }
      // No answer for minutes, in which another gateway goes on.
      await splitShard({ ...place, client: world.startGateway().client }, shard, "a");
      throw new Error("no answer");
    },
  };
  await expect(splitShard({ ...place, client: late }, shard, "a")).rejects.toThrow("no answer");
  expect(shardsOf(world)).toHaveLength(3);
  const alice = world.caller();
  expect((await during(world, alice.get("/bucket"))).all("Key")).toEqual(KEYS);
});
