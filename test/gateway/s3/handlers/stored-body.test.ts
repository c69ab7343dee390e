import { expect, test } from "vitest";
import { createPrng, randomBytes } from "../../../../cluster/base/prng.ts";
import {
  INLINE_BYTES_MAX,
  indexClass,
} from "../../../../cluster/client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../../cluster/client/class/bucket-index/index-rows.ts";
import type { ObjectStep } from "../../../../cluster/message/osd-op.ts";
import { decode } from "../../../../cluster/wire/codec.ts";
import {
  type ByteSource,
  storeBody,
  storeStripes,
  withQuota,
} from "../../../../gateway/s3/handlers/stored-body.ts";
import { readStripes } from "../../../../gateway/store/stripes.ts";
import { DATA_POOL } from "../../store/toy-cluster.ts";
import { limitUsers, startBucket } from "./gateway-fixture.ts";

/** So many zeros. */
function zeros(size: number): ByteSource {
  let left = size;
  return {
    async next(wanted) {
      const length = Math.min(left, wanted);
      left -= length;
      return length === 0 ? [] : [Buffer.alloc(length)];
    },
  };
}

async function start() {
  const world = await startBucket();
  const { gateway } = world;
  const asked: ("stripe" | number)[] = [];
  const { client } = gateway;
  const operate = client.operate.bind(client);
  client.operate = (at, steps, options) => {
    if (at.pool === DATA_POOL) asked.push("stripe");
    for (const step of steps) asked.push(...intended(step));
    return operate(at, steps, options);
  };
  const bucket = await gateway.buckets.get({ tenant: "", name: "bucket" });
  return {
    world,
    asked,
    place: { gateway, bucket, key: "key", reserve: async () => {}, intents: [] },
  };
}

/** For how many stripes. */
function intended(step: ObjectStep): readonly number[] {
  if (step.type !== "call" || step.method !== "intend") return [];
  return [decode(indexClass.intend.input, step.input).stripes.count];
}

test("few bytes stay in the index", async () => {
  const { place, asked } = await start();
  const stored = await storeBody(place, zeros(INLINE_BYTES_MAX), undefined);
  expect([stored.type, asked]).toEqual(["inline", []]);
  expect((await storeBody(place, zeros(INLINE_BYTES_MAX + 1), undefined)).type).toBe("striped");
});

test("a body of unknown length is cut off as soon as it exceeds the quota", async () => {
  const { place, world } = await start();
  limitUsers(world, { bytesMax: STRIPE_BYTES + 10 });
  const refused = { code: "QuotaExceeded" };
  const object = withQuota(place, 1, (to) => storeBody(to, zeros(3 * STRIPE_BYTES), undefined));
  await expect(object).rejects.toMatchObject(refused);
  expect(world.cluster.namesIn(DATA_POOL)).toHaveLength(1);
  const part = (size: number) =>
    withQuota(place, 0, (to) => storeStripes(to, zeros(size), { size: undefined }));
  expect(await part(STRIPE_BYTES)).toMatchObject({ size: STRIPE_BYTES });
  await expect(part(11)).rejects.toMatchObject(refused);
});

test("no stripe is written that no intent speaks of", async () => {
  const { place, asked, world } = await start();
  const size = 4 * STRIPE_BYTES + 1;
  const stored = await storeBody(place, zeros(size), size);
  expect(stored).toMatchObject({ type: "striped", segments: [{ size, part: 0 }] });
  expect(asked).toEqual([5, ...Array.from({ length: 5 }, () => "stripe")]);
  asked.length = 0;
  // Nobody knows how many there will be.
  await storeBody(place, zeros(size), undefined);
  let [count, written] = [0, 0];
  for (const each of asked) {
    if (each === "stripe") written += 1;
    else count = each;
    expect(written).toBeLessThanOrEqual(count);
  }
  expect(written).toBe(5);
  expect(world.cluster.namesIn(DATA_POOL)).toHaveLength(10);
});

test("who uploads slowly says that it goes on", async () => {
  const { place, asked, world } = await start();
  const source = zeros(3 * STRIPE_BYTES);
  const slow: ByteSource = {
    next(size) {
      world.clock.pass(4 * 60_000);
      return source.next(size);
    },
  };
  await storeBody(place, slow, 3 * STRIPE_BYTES);
  expect(asked.filter((each) => each !== "stripe").length).toBeGreaterThan(1);
});

test("among many uploads a body is written in pieces, and is what came", async () => {
  const { place, asked } = await start();
  const { stripes, uploads } = place.gateway;
  const body = randomBytes(createPrng(1), STRIPE_BYTES + 1_000_000);
  let at = 0;
  const source: ByteSource = {
    async next(size) {
      const piece = body.subarray(at, at + size);
      at += piece.byteLength;
      return piece.byteLength === 0 ? [] : [piece];
    },
  };
  const among = (others: number): ReturnType<typeof storeBody> =>
    others === 0
      ? storeBody(place, source, body.byteLength)
      : uploads.during(() => among(others - 1));
  const stored = await among(100);
  if (stored.type !== "striped") throw new Error("it is too large for the index");
  // 4 MiB and a million bytes, in pieces of 256 KiB.
  expect(asked.filter((each) => each === "stripe")).toHaveLength(16 + 4);
  const range = { offset: 0, length: body.byteLength };
  const read: Uint8Array[] = [];
  for await (const piece of readStripes(stripes, stored.segments, range)) read.push(piece);
  expect(Buffer.concat(read).equals(body)).toBe(true);
});
