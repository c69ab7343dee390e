import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, test, vi } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../client/class/bucket-index/index-values.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import {
  type ByteSource,
  receiveBody,
  storeStripes,
  withQuota,
} from "../../../gateway/service/object-data.ts";
import {
  mapToStripes,
  readStripes,
  removeStripes,
  writeStripe,
} from "../../../gateway/store/stripes.ts";
import {
  MAX_UNRESERVED_BYTES,
  MIN_TRANSFER_BYTES,
  UNLIMITED_TICKET,
} from "../../../gateway/ticket.ts";
import { EXTENT_BYTES } from "../../../osd/store/object-data.ts";
import { callerTo } from "../http/assembled-gateway.ts";
import { setQuota, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { DATA_POOL, FakeClient, FakeClock, FakeCluster } from "../store/fake-cluster.ts";

/** A source of `size` zero bytes. */
function zeros(size: number): ByteSource {
  let remaining = size;
  return {
    async next(maxSize) {
      const length = Math.min(remaining, maxSize);
      remaining -= length;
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
    if (at.pool === DATA_POOL && options?.data) operations.push("stripe");
    for (const step of steps) operations.push(...intentCount(step));
    return operate(at, steps, options);
  };
  const bucket = await gateway.buckets.get({ tenant: "", name: "bucket" });
  return {
    fixture,
    operations,
    write: {
      options: gateway,
      ticket: UNLIMITED_TICKET,
      bucket,
      key: "key",
      reserve: async () => {},
      intents: [],
    },
  };
}

/** Returns the stripe count of an intent call. */
function intentCount(step: ObjectStep): readonly number[] {
  if (step.type !== "call" || step.method !== "intend") return [];
  return [decode(indexClass.intend.input, step.input).stripes.count];
}

test.each([
  [MAX_UNRESERVED_BYTES, false, Infinity],
  [MIN_TRANSFER_BYTES, true, 0],
  [STRIPE_BYTES / 4, true, STRIPE_BYTES / 4],
  [STRIPE_BYTES, true, Infinity],
])(
  "buffers a body of up to %i bytes (length declared: %s)",
  async (limit, isDeclared, spareBytes) => {
    const { write, operations } = await start();
    write.ticket = { ...UNLIMITED_TICKET, spareBytes };
    const receive = (size: number) =>
      receiveBody(write, zeros(size), isDeclared ? size : undefined);
    expect([(await receive(limit)).type, operations]).toEqual(["buffered", []]);
    expect((await receive(limit + 1)).type).toBe("striped");
  },
);

test.each([false, true])(
  "a buffered stripe holds its loan until the write ends (fails: %s)",
  async (fails) => {
    const { write } = await start();
    const ticket = {
      ...UNLIMITED_TICKET,
      borrow: vi.fn((bytes: number) => bytes),
      release: vi.fn(),
    };
    const source: ByteSource = {
      async next(size) {
        expect(ticket.borrow.mock.calls).toEqual([[STRIPE_BYTES]]);
        if (fails) throw new Error("disconnected");
        return await zeros(STRIPE_BYTES).next(size);
      },
    };
    const writing = withQuota({ ...write, ticket }, 1, async (pending) => {
      await receiveBody(pending, source, STRIPE_BYTES);
      expect(ticket.release).not.toHaveBeenCalled();
    });
    await (fails ? expect(writing).rejects.toThrow("disconnected") : writing);
    expect(ticket.release.mock.calls).toEqual([[STRIPE_BYTES]]);
  },
);

test.each([false, true])(
  "an encrypted stripe and its copy need no intent (erasure-coded: %s)",
  async (isCoded) => {
    const { fixture, operations } = await start();
    if (isCoded) fixture.cluster.erasurePools.add(DATA_POOL);
    const alice = callerTo(fixture.gateway, "alice", UNLIMITED_TICKET);
    const body = Buffer.alloc(STRIPE_BYTES, "stripe");
    const headers = { "x-amz-server-side-encryption": "AES256" };
    fixture.gateway.reservations.take("", undefined);
    await setImmediate();
    await alice.put("/bucket/key", body, headers);
    await alice.put("/bucket/copy", "", { "x-amz-copy-source": "/bucket/key", ...headers });
    expect(operations).toEqual(["stripe", "stripe"]);
    expect(body.equals((await alice.get("/bucket/copy")).bytes)).toBe(true);
  },
);

test("a body of unknown length is cut off as soon as it exceeds the quota", async () => {
  const { write, fixture, operations } = await start();
  setQuota(fixture, { bytesMax: STRIPE_BYTES + 10 });
  const exceeded = { code: "QUOTA_EXCEEDED" };
  const object = withQuota(write, 1, (pending) =>
    receiveBody(pending, zeros(3 * STRIPE_BYTES), undefined),
  );
  await expect(object).rejects.toMatchObject(exceeded);
  expect(operations).toEqual([4, "stripe"]);
  const part = (size: number) =>
    withQuota(write, 0, (pending) => storeStripes(pending, zeros(size), { size: undefined }));
  expect(await part(STRIPE_BYTES)).toMatchObject({ size: STRIPE_BYTES });
  await expect(part(11)).rejects.toMatchObject(exceeded);
});

test("records an intent that covers each stripe before writing it", async () => {
  const { write, operations, fixture } = await start();
  const size = 4 * STRIPE_BYTES + 1;
  const stored = await receiveBody(write, zeros(size), size);
  expect(stored).toMatchObject({ type: "striped", segments: [{ size, part: 0 }] });
  expect(operations).toEqual([4, "stripe", "stripe", "stripe", "stripe", 5, "stripe"]);
  operations.length = 0;
  await receiveBody(write, zeros(size), undefined);
  let [count, written] = [0, 0];
  for (const each of operations) {
    if (each === "stripe") written += 1;
    else count = each;
    expect(written).toBeLessThanOrEqual(count);
  }
  expect(written).toBe(5);
  expect(fixture.cluster.namesIn(DATA_POOL)).toHaveLength(10);
});

test("the declared length does not inflate an intent", async () => {
  const { write, operations } = await start();
  const source = { next: () => Promise.reject(new Error("disconnected")) };
  await expect(storeStripes(write, source, { size: 5 * 2 ** 30 })).rejects.toThrow("disconnected");
  expect(operations).toEqual([4]);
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
  await receiveBody(write, slow, 3 * STRIPE_BYTES);
  expect(operations.filter((each) => each !== "stripe").length).toBeGreaterThan(1);
});

test("writes and reads single extents when it cannot borrow memory", async () => {
  const { write, operations } = await start();
  const ticket = { ...UNLIMITED_TICKET, spareBytes: 0, borrow: () => 0 };
  const stripes = { ticket, ...write.options.stripes };
  const body = randomBytes(createPrng(1), STRIPE_BYTES + 1_000_000);
  let at = 0;
  const source: ByteSource = {
    async next(size) {
      const chunk = body.subarray(at, at + size);
      at += chunk.byteLength;
      return chunk.byteLength === 0 ? [] : [chunk];
    },
  };
  const stored = await receiveBody({ ...write, ticket }, source, body.byteLength);
  if (stored.type !== "striped") throw new Error("expected striped data");
  // 4 MiB and a million bytes, in chunks of 256 KiB.
  expect(operations.filter((each) => each === "stripe")).toHaveLength(16 + 4);
  const range = { offset: 0, length: body.byteLength };
  const read: Uint8Array[] = [];
  for await (const chunk of readStripes(stripes, stored.segments, range)) read.push(chunk);
  expect(Buffer.concat(read).equals(body)).toBe(true);
  expect(read[0]?.byteLength).toBe(EXTENT_BYTES);
});

test("an upload writes three stripes at once and returns only when all are stored", async () => {
  const { write } = await start();
  const { client } = write.options;
  const operate = client.operate.bind(client);
  const blocked: (() => void)[] = [];
  client.operate = async (at, steps, options) => {
    if (at.pool === DATA_POOL) await new Promise<void>((resolve) => blocked.push(resolve));
    return await operate(at, steps, options);
  };
  let isStored = false;
  const storing = storeStripes(write, zeros(5 * STRIPE_BYTES), { size: 5 * STRIPE_BYTES });
  void storing.then(() => {
    isStored = true;
  });
  for (const inFlight of [3, 3, 3, 2, 1]) {
    await vi.waitFor(() => expect(blocked).toHaveLength(inFlight), { interval: 1 });
    await setImmediate();
    expect([blocked.length, isStored]).toEqual([inFlight, false]);
    blocked.shift()?.();
  }
  expect((await storing).size).toBe(5 * STRIPE_BYTES);
});

test("maps a byte range to consecutive ranges that each lie in one stripe", async () => {
  const size = fc.oneof(
    fc.integer({ min: 0, max: 20 }),
    fc.integer({ min: 0, max: 3 * STRIPE_BYTES }),
  );
  await fc.assert(
    fc.property(fc.array(size, { maxLength: 5 }), fc.nat(), fc.nat(), (sizes, one, other) => {
      const total = sizes.reduce((sum, each) => sum + each, 0);
      const [offset, end] = [one % (total + 1), other % (total + 1)].sort((a, b) => a - b) as [
        number,
        number,
      ];
      const segments = sizes.map((each, index) => ({ stripes: `${index}`, size: each, part: 0 }));
      let next = offset;
      for (const chunk of mapToStripes(segments, { offset, length: end - offset })) {
        const [segment = 0, stripe = 0] = chunk.object.split(".").map(Number);
        const before = sizes.slice(0, segment).reduce((sum, each) => sum + each, 0);
        expect(before + stripe * STRIPE_BYTES + chunk.offset).toBe(next);
        expect(chunk.length).toBeGreaterThan(0);
        expect(chunk.offset + chunk.length).toBeLessThanOrEqual(STRIPE_BYTES);
        next += chunk.length;
      }
      expect(next).toBe(end);
    }),
  );
});

test("a missing or short stripe fails the read", async () => {
  const client = new FakeClient(new FakeCluster(new FakeClock()));
  const pool = { client, pool: DATA_POOL, ticket: UNLIMITED_TICKET };
  await writeStripe(pool, { id: "a", index: 0, offset: 0 }, [Buffer.from("fo")]);
  await writeStripe(pool, { id: "a", index: 0, offset: 2 }, [Buffer.from("ur")]);
  const read = async (size: number) => {
    const found: string[] = [];
    const segments = [{ stripes: "a", size, part: 0 }];
    for await (const chunk of readStripes(pool, segments, { offset: 0, length: size })) {
      found.push(Buffer.from(chunk).toString());
    }
    return found;
  };
  expect(await read(4)).toEqual(["four"]);
  await expect(read(5)).rejects.toThrow("shorter than expected");
  await removeStripes(pool, [{ id: "a", count: 2 }]);
  await expect(read(4)).rejects.toMatchObject({ code: "DATA_DAMAGED" });
});
