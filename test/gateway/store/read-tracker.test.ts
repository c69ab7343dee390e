import { expect, test } from "vitest";
import { STRIPE_BYTES } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import { type GatewayFixture, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL } from "./fake-cluster.ts";

const LARGE = Buffer.alloc(100_000);
const MINUTE_MS = 60_000;

test("keeps deleted data until a slow read has finished", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  const bytes = Buffer.alloc(5 * STRIPE_BYTES, "0123456789");
  await alice.put("/bucket/key", bytes);
  const read: Uint8Array[] = [];
  for await (const chunk of await fixture.read("/bucket/key")) {
    read.push(chunk);
    if (read.length === 1) await alice.delete("/bucket/key");
    await collectEveryMinute(fixture, 15);
  }
  expect(Buffer.concat(read).equals(bytes)).toBe(true);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(5);
  await collectEveryMinute(fixture, 6);
  expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
});

test("a closed read, or one older than a day, does not delay garbage collection", async () => {
  const fixture = await startBucket();
  const alice = fixture.caller();
  for (const isClosed of [true, false]) {
    await alice.put("/bucket/key", LARGE);
    const reading = (await fixture.read("/bucket/key"))[Symbol.asyncIterator]();
    await reading.next();
    await collectEveryMinute(fixture, 7);
    await alice.delete("/bucket/key");
    if (isClosed) await reading.return?.();
    await collectEveryMinute(fixture, 14);
    expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(isClosed ? 0 : 1);
    if (!isClosed) await collectEveryMinute(fixture, 24 * 60);
    expect(fixture.cluster.namesIn(DATA_POOL)).toEqual([]);
  }
});

async function collectEveryMinute(fixture: GatewayFixture, minutes: number): Promise<void> {
  for (let minute = 0; minute < minutes; minute++) {
    fixture.clock.advance(MINUTE_MS);
    await fixture.collect();
  }
}
