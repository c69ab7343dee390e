import { expect, test } from "vitest";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { callIndex } from "../../../gateway/store/operation.ts";
import { divide, during, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "./toy-cluster.ts";

const NAME = { tenant: "", name: "bucket" };
const CURRENT = { which: { type: "current" } } as const;

test("a key is found wherever it went, and asked for there from then on", async () => {
  const world = await startBucket();
  await divide(world, "g", "p");
  for (const key of ["a", "h", "z"]) await world.caller().put(`/bucket/${key}`, key);
  const gateway = world.startGateway();
  const { index } = await gateway.buckets.get(NAME);
  const asked: string[] = [];
  const operate = gateway.client.operate.bind(gateway.client);
  gateway.client.operate = (at, steps, options) => {
    asked.push(at.object.slice(-1));
    return operate(at, steps, options);
  };
  const find = async (key: string) => {
    asked.length = 0;
    expect(await index.atKey(indexClass.get, key, CURRENT)).toMatchObject({ isCurrent: true });
    return asked.join("");
  };
  // Who has not the key says who stands behind.
  expect(await find("z")).toBe("00112");
  expect([await find("z"), await find("h"), await find("a")]).toEqual(["2", "1", "0"]);
});

test("a key that is moving is waited for, but not for ever", async () => {
  const world = await startBucket();
  await divide(world, "g");
  const { client, buckets } = world.gateway;
  const { id, index } = await buckets.get(NAME);
  const at = { pool: INDEX_POOL, object: `index.${id}.0` };
  const { header } = await callIndex(client, at, indexClass.header, {});
  const set = async (state: "open" | "filling") => {
    await client.operate(at, [{ type: "remove" }]);
    await callIndex(client, at, indexClass.create, { header: { ...header, state } });
  };
  await set("filling");
  const asking = index.atKey(indexClass.get, "a", CURRENT).catch((error: unknown) => error);
  await new Promise(setImmediate);
  await set("open");
  expect(await during(world, asking)).toMatchObject({ code: "NO_KEY" });
});

test("all shards are visited in their order, whatever their names", async () => {
  const world = await startBucket();
  await divide(world, "g", "p");
  const { index } = await world.startGateway().buckets.get(NAME);
  const found: string[] = [];
  for await (const { object } of index.shards()) found.push(object.slice(-1));
  expect(found).toEqual(["0", "1", "2"]);
});
