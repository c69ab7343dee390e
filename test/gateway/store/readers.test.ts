import { expect, test } from "vitest";
import { STRIPE_BYTES } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { type GatewayWorld, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL } from "./toy-cluster.ts";

const LARGE = Buffer.alloc(100_000);
const MINUTE_MS = 60_000;

test("a slow reader gets all of what was deleted meanwhile, and then it goes", async () => {
  const world = await startBucket();
  const alice = world.caller();
  const bytes = Buffer.alloc(5 * STRIPE_BYTES, "0123456789");
  await alice.put("/bucket/key", bytes);
  const read: Uint8Array[] = [];
  for await (const piece of await world.read("/bucket/key")) {
    read.push(piece);
    if (read.length === 1) await alice.delete("/bucket/key");
    await passing(world, 15);
  }
  expect(Buffer.concat(read).equals(bytes)).toBe(true);
  expect(world.cluster.namesIn(DATA_POOL)).toHaveLength(5);
  await passing(world, 6);
  expect(world.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("a reader that has gone, or takes more than a day, holds nothing back", async () => {
  const world = await startBucket();
  const alice = world.caller();
  for (const hasGone of [true, false]) {
    await alice.put("/bucket/key", LARGE);
    const reading = (await world.read("/bucket/key"))[Symbol.asyncIterator]();
    await reading.next();
    await passing(world, 7);
    await alice.delete("/bucket/key");
    if (hasGone) await reading.return?.();
    await passing(world, 14);
    expect(world.cluster.namesIn(DATA_POOL)).toHaveLength(hasGone ? 0 : 1);
    if (!hasGone) await passing(world, 24 * 60);
    expect(world.cluster.namesIn(DATA_POOL)).toEqual([]);
  }
});

async function passing(world: GatewayWorld, minutes: number): Promise<void> {
  for (let minute = 0; minute < minutes; minute++) {
    world.clock.pass(MINUTE_MS);
    await world.collect();
  }
}
