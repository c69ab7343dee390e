import { expect, test } from "vitest";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import {
  indexClass,
  MAX_INLINE_BYTES,
} from "../../../cluster/client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../cluster/client/class/bucket-index/index-rows.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import {
  type ByteSource,
  MIN_CHUNK_BYTES,
  storeBody,
  storeStripes,
  UploadBudget,
  withQuota,
} from "../../../gateway/service/object-data.ts";
import { readStripes } from "../../../gateway/store/stripes.ts";
import { EXTENT_BYTES } from "../../../osd/store/object-data.ts";
import { setQuota, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL } from "../store/fake-cluster.ts";

/** A source of `size` zero bytes. */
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
  const fixture = await startBucket();
  const { gateway } = fixture;
  const operations: ("stripe" | number)[] = [];
  const { client } = gateway;
  const operate = client.operate.bind(client);
  client.operate = (at, steps, options) => {
    if (at.pool === DATA_POOL) operations.push("stripe");
    for (const step of steps) operations.push(...intentCount(step));
    return operate(at, steps, options);
  };
  const bucket = await gateway.buckets.get({ tenant: "", name: "bucket" });
  return {
    fixture,
    operations,
    write: { options: gateway, bucket, key: "key", reserve: async () => {}, intents: [] },
  };
}

/** Returns the stripe count of an intent call. */
function intentCount(step: ObjectStep): readonly number[] {
  if (step.type !== "call" || step.method !== "intend") return [];
  return [decode(indexClass.intend.input, step.input).stripes.count];
}

test("stores a small body inline", async () => {
  const { write, operations } = await start();
  const stored = await storeBody(write, zeros(MAX_INLINE_BYTES), undefined);
  expect([stored.type, operations]).toEqual(["inline", []]);
  expect((await storeBody(write, zeros(MAX_INLINE_BYTES + 1), undefined)).type).toBe("striped");
});

test("a body of unknown length is cut off as soon as it exceeds the quota", async () => {
  const { write, fixture } = await start();
  setQuota(fixture, { bytesMax: STRIPE_BYTES + 10 });
  const exceeded = { code: "QUOTA_EXCEEDED" };
  const object = withQuota(write, 1, (to) => storeBody(to, zeros(3 * STRIPE_BYTES), undefined));
  await expect(object).rejects.toMatchObject(exceeded);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(1);
  const part = (size: number) =>
    withQuota(write, 0, (to) => storeStripes(to, zeros(size), { size: undefined }));
  expect(await part(STRIPE_BYTES)).toMatchObject({ size: STRIPE_BYTES });
  await expect(part(11)).rejects.toMatchObject(exceeded);
});

test("records an intent that covers each stripe before writing it", async () => {
  const { write, operations, fixture } = await start();
  const size = 4 * STRIPE_BYTES + 1;
  const stored = await storeBody(write, zeros(size), size);
  expect(stored).toMatchObject({ type: "striped", segments: [{ size, part: 0 }] });
  expect(operations).toEqual([5, ...Array.from({ length: 5 }, () => "stripe")]);
  operations.length = 0;
  // The size is unknown, so the intent has to grow.
  await storeBody(write, zeros(size), undefined);
  let [count, written] = [0, 0];
  for (const each of operations) {
    if (each === "stripe") written += 1;
    else count = each;
    expect(written).toBeLessThanOrEqual(count);
  }
  expect(written).toBe(5);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(10);
});

test("a slow upload renews its intent", async () => {
  const { write, operations, fixture } = await start();
  const source = zeros(3 * STRIPE_BYTES);
  const slow: ByteSource = {
    next(size) {
      fixture.clock.advance(4 * 60_000);
      return source.next(size);
    },
  };
  await storeBody(write, slow, 3 * STRIPE_BYTES);
  expect(operations.filter((each) => each !== "stripe").length).toBeGreaterThan(1);
});

test("writes smaller chunks when many uploads are active", async () => {
  const { write, operations } = await start();
  const { stripes, uploads } = write.options;
  const body = randomBytes(createPrng(1), STRIPE_BYTES + 1_000_000);
  let at = 0;
  const source: ByteSource = {
    async next(size) {
      const chunk = body.subarray(at, at + size);
      at += chunk.byteLength;
      return chunk.byteLength === 0 ? [] : [chunk];
    },
  };
  const storeAmong = (others: number): ReturnType<typeof storeBody> =>
    others === 0
      ? storeBody(write, source, body.byteLength)
      : uploads.withUpload(() => storeAmong(others - 1));
  const stored = await storeAmong(100);
  if (stored.type !== "striped") throw new Error("expected striped data");
  // 4 MiB and a million bytes, in chunks of 256 KiB.
  expect(operations.filter((each) => each === "stripe")).toHaveLength(16 + 4);
  const range = { offset: 0, length: body.byteLength };
  const read: Uint8Array[] = [];
  for await (const chunk of readStripes(stripes, stored.segments, range)) read.push(chunk);
  expect(Buffer.concat(read).equals(body)).toBe(true);
});

test("UploadBudget shrinks the chunk size as uploads are added", async () => {
  const shares = new UploadBudget();
  const sizes: number[] = [shares.chunkBytes];
  const begin = async (left: number): Promise<void> => {
    sizes.push(shares.chunkBytes);
    if (left > 0) await shares.withUpload(() => begin(left - 1));
  };
  await shares.withUpload(() => begin(299));
  const [alone, of64, of300] = [sizes[1], sizes[64], sizes[300]];
  expect([alone, of300]).toEqual([STRIPE_BYTES, MIN_CHUNK_BYTES]);
  expect(2 * 64 * (of64 ?? 0)).toBeLessThanOrEqual(64 << 20);
  // A partly written extent would have to be rewritten.
  for (const size of [...sizes, STRIPE_BYTES]) expect(size % EXTENT_BYTES).toBe(0);
  await expect(shares.withUpload(() => Promise.reject(new Error("x")))).rejects.toThrow("x");
  expect(shares.chunkBytes).toBe(sizes[0]);
});
