/** Uploads to an erasure-coded pool, where each chunk is a whole stripe (invariant G28). */

import { randomBytes } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import {
  detailsCodec,
  findStripe,
  MAX_PARTS,
  MAX_STRIPE_RUNS,
  STRIPE_BYTES,
  STRIPE_UNIT_BYTES as UNIT,
} from "../../../client/class/bucket-index/index-values.ts";
import { sizeOf } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { MAX_OMAP_VALUE_SIZE } from "../../../cluster/message/osd-op.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { MAX_UPLOAD_BYTES } from "../../../gateway/s3/handlers/put-object.ts";
import { CopyReader, storeStripes } from "../../../gateway/service/object-data.ts";
import { WholeStripes } from "../../../gateway/store/stripe-layout.ts";
import { writeStripe } from "../../../gateway/store/stripes.ts";
import { toSwiftError } from "../../../gateway/swift/swift-error.ts";
import { MIN_TRANSFER_BYTES, type Ticket, UNLIMITED_TICKET } from "../../../gateway/ticket.ts";
import { REQUEST_IDS } from "../http/assembled-gateway.ts";
import { DAY_MS, startBucket } from "../s3/handlers/gateway-fixture.ts";
import { completionXml } from "../s3/handlers/s3-caller.ts";
import { DATA_POOL } from "./fake-cluster.ts";

const DATA = randomBytes(9 * UNIT + 7);
const KEY = "/bucket/key";

/** `loans` are the successive loans in units, and repeat. */
async function start(...loans: number[]) {
  const fixture = await startBucket();
  const { cluster } = fixture;
  cluster.erasurePools.add(DATA_POOL);
  let count = 0;
  const borrow = vi
    .spyOn(REQUEST_IDS.ticket, "borrow")
    .mockImplementation((bytes) =>
      Math.min(bytes, (loans[count++ % loans.length] ?? Infinity) * UNIT),
    );
  onTestFinished(() => borrow.mockRestore());
  const sizes = () =>
    cluster.namesIn(DATA_POOL).map((name) => Math.floor(cluster.sizeOf(DATA_POOL, name) / UNIT));
  return { fixture, alice: fixture.caller(), sizes };
}

test("runs are bounded and locate every stripe, whatever the loans", async () => {
  const loans = fc.array(fc.integer({ min: 1, max: 16 }), { minLength: 1 });
  const check = (loanAt: (index: number, offset: number) => number) => {
    const layout = new WholeStripes();
    const starts: number[] = [];
    for (let offset = 0; offset < MAX_UPLOAD_BYTES;) {
      const bytes = layout.roundDown(
        Math.min(layout.maxChunkBytes(offset), loanAt(starts.length, offset) * UNIT),
      );
      starts[layout.place(offset, bytes).index] = offset;
      offset += bytes;
    }
    expect(layout.runs?.length ?? 0).toBeLessThanOrEqual(MAX_STRIPE_RUNS);
    expect(
      starts.every(
        (at, index) =>
          findStripe(layout, at).index === index && findStripe(layout, at + 1).start === at,
      ),
    ).toBe(true);
  };
  await fc.assert(
    fc.property(loans, (units) => check((index) => units[index % units.length] ?? 1)),
    { numRuns: 10 },
  );
  // The worst case: a growth as late as possible, followed by every possible shrink.
  for (let phase = 0; phase < 5; phase++)
    check((index, offset) => (offset < 2 ** 31 ? 1 + (index % 2) : 16 >> ((index + phase) % 5)));
});

test("the largest manifest fits in an omap value", () => {
  const runs = new Array(MAX_STRIPE_RUNS).fill({ first: 0, units: 1 });
  const segments = new Array(MAX_PARTS).fill({ stripes: "x".repeat(45), size: 0, part: 0, runs });
  const field = new Uint8Array(15_000);
  const details = { metadata: field, acl: field, tags: field };
  expect(
    encode(detailsCodec, { details, data: { type: "striped", segments } }).byteLength,
  ).toBeLessThan(MAX_OMAP_VALUE_SIZE);
});

test.each([{}, { "x-amz-server-side-encryption": "AES256" }])(
  "objects, parts and copies with uneven stripes are read and collected (%o)",
  async (headers) => {
    const { fixture, alice, sizes } = await start(3, 0, 5, 4, 1);
    await alice.put(KEY, DATA, headers);
    expect(sizes()).toEqual([2, 1, 1, 4, 1, 0]);
    await alice.put("/bucket/copy", "", { "x-amz-copy-source": KEY, ...headers });
    const id = (await alice.post("/bucket/parts?uploads", "", headers)).one("UploadId");
    const upload = `/bucket/parts?uploadId=${id}`;
    await alice.put(`${upload}&partNumber=1`, DATA);
    const { etag } = await alice.put(`${upload}&partNumber=1`, DATA);
    await alice.post(upload, completionXml([{ number: 1, etag }]));
    for (const path of [KEY, "/bucket/copy", "/bucket/parts"]) {
      expect(DATA.equals((await alice.get(path)).bytes)).toBe(true);
      for (let edge = UNIT; edge < DATA.byteLength; edge += UNIT) {
        const { bytes } = await alice.get(path, { range: `bytes=${edge - 1}-${edge + 1}` });
        expect(bytes).toEqual(DATA.subarray(edge - 1, edge + 2));
      }
      await alice.delete(path);
    }
    await fixture.collectAfter(DAY_MS, 2);
    expect(sizes()).toEqual([]);
  },
);

test("the intent covers all small stripes wherever the gateway crashes", async () => {
  const { fixture, sizes } = await start(0);
  for (const operations of [2, 3, 4, 10, 11, 12]) {
    const gateway = fixture.startGateway();
    const crashed = gateway.client.pauseFrom("intend", operations);
    void fixture.caller("alice", gateway).put(KEY, DATA);
    await crashed;
    expect(sizes()).not.toEqual([]);
    await fixture.collectAfter(DAY_MS, 2);
    expect(sizes()).toEqual([]);
  }
});

test.each([
  { room: 0, units: 1 },
  { room: 7, units: 4 },
  { room: 20, units: undefined },
])("with room for $room units, an upload buffers only what it holds", async ({ room, units }) => {
  const { gateway } = (await start()).fixture;
  let [lent, buffered] = [0, 0];
  const ticket: Ticket = {
    ...UNLIMITED_TICKET,
    get spareBytes() {
      return room * UNIT - lent;
    },
    borrow(maxBytes) {
      const bytes = Math.min(maxBytes, this.spareBytes);
      lent += bytes;
      return bytes;
    },
    release(bytes) {
      lent -= bytes;
    },
  };
  const operate = gateway.client.operate.bind(gateway.client);
  gateway.client.operate = async (at, steps, options) => {
    await setImmediate();
    if (steps[0]?.type === "writeFull") buffered -= steps[0].length;
    return await operate(at, steps, options);
  };
  const size = 2 * STRIPE_BYTES + 1;
  const reader = new CopyReader(new Uint8Array(size), []);
  const next = async (bytes: number) => {
    const chunks = await reader.next(bytes);
    buffered += sizeOf(chunks);
    expect(buffered).toBeLessThanOrEqual(lent + MIN_TRANSFER_BYTES);
    return chunks;
  };
  const bucket = await gateway.buckets.get({ tenant: "", name: "bucket" });
  const write = {
    options: gateway,
    ticket,
    bucket,
    key: "key",
    reserve: async () => {},
    intents: [],
  };
  const stored = await storeStripes(write, { next }, { size });
  expect([stored.size, stored.runs?.[0]?.units]).toEqual([size, units]);
  // The upload has returned its loans and its reservation.
  expect(lent).toBe(-MIN_TRANSFER_BYTES);
});

test("a read-only PG fails uploads with 503, and delays only its own garbage", async () => {
  const { fixture, alice, sizes } = await start();
  for (const units of [1, 2, 3]) await alice.put(KEY, DATA.subarray(0, units * UNIT));
  const [first] = fixture.cluster.namesIn(DATA_POOL);
  fixture.cluster.isReadOnly = () => true;
  expect((await alice.put(KEY, DATA)).outcome).toBe("503 ServiceUnavailable");
  expect(toSwiftError(new ClusterError("PG_READ_ONLY", "")).status).toBe(503);
  fixture.cluster.isReadOnly = (name) => name === first;
  await fixture.collectAfter(DAY_MS);
  expect(sizes()).toEqual([1, 3]);
  fixture.cluster.isReadOnly = () => false;
  await fixture.collectAfter(DAY_MS);
  expect(sizes()).toEqual([3]);
});

test("a read-only PG also delays the garbage of a segment that was moved", async () => {
  const { fixture, sizes } = await start();
  const { buckets, stripes } = fixture.gateway;
  const { index } = await buckets.get({ tenant: "", name: "bucket" });
  const id = `original~copy@${DATA_POOL}`;
  await index.callByKey(indexClass.intend, "key", { stripes: { id, count: 1 }, isRenewal: false });
  await writeStripe(stripes, { id, index: 0, offset: 0 }, [DATA]);
  fixture.cluster.isReadOnly = () => true;
  await fixture.collectAfter(DAY_MS, 4);
  fixture.cluster.isReadOnly = () => false;
  await fixture.collectAfter(DAY_MS);
  expect(sizes()).toEqual([]);
});
