import fc from "fast-check";
import { expect, test } from "vitest";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { ShardRanges } from "../../../gateway/store/bucket-index.ts";
import { callIndex } from "../../../gateway/store/operation.ts";
import { presplitIndex, runUntilDone, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "./fake-cluster.ts";

const NAME = { tenant: "", name: "bucket" };
const CURRENT = { which: { type: "current" } } as const;

test("follows shard links to find a key, and caches the ranges", async () => {
  const fixture = await startBucket();
  await presplitIndex(fixture, "g", "p");
  for (const key of ["a", "h", "z"]) await fixture.caller().put(`/bucket/${key}`, key);
  const gateway = fixture.startGateway();
  const { index } = await gateway.buckets.get(NAME);
  const called: string[] = [];
  const operate = gateway.client.operate.bind(gateway.client);
  gateway.client.operate = (at, steps, options) => {
    called.push(at.object.slice(-1));
    return operate(at, steps, options);
  };
  const find = async (key: string) => {
    called.length = 0;
    expect(await index.callByKey(indexClass.get, key, CURRENT)).toMatchObject({ isCurrent: true });
    return called.join("");
  };
  // Each wrong shard costs a failed call and a header read.
  expect(await find("z")).toBe("00112");
  expect([await find("z"), await find("h"), await find("a")]).toEqual(["2", "1", "0"]);
});

test("retries while the key's shard is busy", async () => {
  const fixture = await startBucket();
  await presplitIndex(fixture, "g");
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
  const fixture = await startBucket();
  await presplitIndex(fixture, "g", "p");
  const { index } = await fixture.startGateway().buckets.get(NAME);
  const found: string[] = [];
  for await (const { object } of index.shards()) found.push(object.slice(-1));
  expect(found).toEqual(["0", "1", "2"]);
});

const positionAt = (position: number) => Uint8Array.of(position);

test("ShardRanges converges on the shard that owns a position", () => {
  const boundary = fc.integer({ min: 1, max: 250 });
  fc.assert(
    fc.property(
      fc.uniqueArray(boundary, { maxLength: 8 }),
      fc.array(fc.integer({ min: 0, max: 255 }), { maxLength: 20 }),
      (boundaries, positions) => {
        const starts = [0, ...boundaries.sort((left, right) => left - right)];
        const ranges = new ShardRanges("0");
        for (const position of positions) {
          for (let tries = 0; ; tries++) {
            expect(tries).toBeLessThanOrEqual(starts.length);
            const index = Number(ranges.find(positionAt(position)).object);
            const next = starts[index + 1];
            // The lookup must never overshoot, because shards link only forward.
            expect(position).toBeGreaterThanOrEqual(starts[index] ?? 0);
            if (next === undefined || position < next) break;
            ranges.recordSuccessor({ to: positionAt(next), next: String(index + 1) });
          }
        }
      },
    ),
  );
});
