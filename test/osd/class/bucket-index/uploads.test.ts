import { beforeEach, expect, test } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { STRIPE_BYTES } from "../../../../client/class/bucket-index/index-values.ts";
import { assertDefined } from "../../../../cluster/base/assert.ts";
import { EMPTY_BYTES, fromHex, utf8 } from "../../../../cluster/base/bytes.ts";
import { encode } from "../../../../cluster/wire/codec.ts";
import { MAX_SINGLE_REMOVALS } from "../../../../osd/class/bucket-index/shard.ts";
import { partCodec } from "../../../../osd/class/bucket-index/uploads.ts";
import {
  AUTHORIZED,
  BUCKET,
  CURRENT,
  IndexFixture,
  NO_DETAILS,
  summaryOf,
} from "./index-fixture.ts";

let fixture: IndexFixture;
const request = { ...AUTHORIZED, bucket: BUCKET, key: "a", upload: "u1" };

beforeEach(async () => {
  fixture = await IndexFixture.start();
  const fields = { owner: "alice", storageClass: "STANDARD", details: NO_DETAILS };
  await fixture.call(indexClass.beginUpload, { ...request, ...fields });
});

async function putPart(number: number, stripes: string, size = STRIPE_BYTES + 1) {
  await fixture.recordIntent("a", stripes, 2);
  const part = { size, etag: stripes, checksum: EMPTY_BYTES, stripes };
  return await fixture.call(indexClass.putPart, { ...request, number, part });
}

function complete(...parts: [number: number, stripes: string][]) {
  return fixture.call(indexClass.completeUpload, {
    ...request,
    parts: parts.map(([number, stripes]) => ({ number, stripes })),
    summary: summaryOf("whole-2"),
    details: NO_DETAILS,
  });
}

async function deferredStripes(): Promise<readonly string[]> {
  const bucket = BUCKET;
  const found = await fixture.callOk(indexClass.oldDeletes, { bucket, limit: 100, ageMs: 0 });
  return found.deletes.flatMap(({ stripes }) => stripes.map(({ id }) => id)).sort();
}

test("completing an upload keeps the listed parts and defers the deletion of the others", async () => {
  await putPart(2, "s2");
  await putPart(10_000, "s3");
  await putPart(1, "s0");
  await putPart(1, "s1");
  expect(await complete([1, "s0"])).toBe("NO_PART");
  expect(await complete([3, "s3"])).toBe("NO_PART");
  expect(await complete([1, "s1"], [2, "s2"])).toBeTypeOf("object");
  const found = await fixture.call(indexClass.get, { ...request, selector: CURRENT });
  expect(found).toMatchObject({
    version: { summary: { size: 2 * (STRIPE_BYTES + 1), etag: "whole-2" } },
    stored: { data: { segments: [{ part: 1 }, { part: 2 }] } },
  });
  expect(await deferredStripes()).toEqual(["s0", "s3"]);
  expect(await complete([1, "s1"])).toBe("NO_UPLOAD");
  await fixture.remove("a");
  expect(await deferredStripes()).toEqual(["s0", "s1", "s2", "s3"]);
});

test("the latest copy of each part counts towards the shard's bytes until the upload ends", async () => {
  const shardBytes = async () => (await fixture.header()).counts.bytes;
  await putPart(1, "s1", 6);
  await putPart(2, "s2", 20);
  await putPart(1, "s3", 7);
  expect(await shardBytes()).toBe(27);
  await complete([1, "s3"]);
  expect(await shardBytes()).toBe(7);
  await fixture.uploadPart("b", "u2", 5);
  expect(await shardBytes()).toBe(12);
  await fixture.call(indexClass.abortUpload, { ...request, key: "b", upload: "u2" });
  expect(await shardBytes()).toBe(7);
});

test("removing an uncounted part from an older release leaves the counters at zero", async () => {
  await putPart(1, "s1", 0);
  const entries = [...(fixture.object?.omapEntries.keys() ?? [])].map((entry) =>
    assertDefined(fromHex(entry), "an entry"),
  );
  const key = assertDefined(
    entries.find((entry) => entry[0] === utf8("p")[0]),
    "the part's entry",
  );
  const part = { size: 6, etag: "s1", checksum: EMPTY_BYTES, stripes: "s1" };
  const value = encode(partCodec, { part, isCounted: false, modifiedAtMs: 0 });
  await fixture.operate([{ type: "setOmapValues", entries: [{ key, value }] }]);
  expect(await fixture.call(indexClass.abortUpload, request)).toEqual({});
  expect((await fixture.header()).counts.bytes).toBe(0);
});

test("parts are listed in number order, page by page", async () => {
  for (const number of [300, 2, 1]) await putPart(number, `s${number}`);
  const page = (after: number) =>
    fixture.call(indexClass.listParts, { ...request, after, limit: 2 });
  expect(await page(0)).toMatchObject({ parts: [{ number: 1 }, { number: 2 }], isComplete: false });
  expect(await page(2)).toMatchObject({ parts: [{ number: 300 }], isComplete: true });
});

test("an aborted upload leaves no entries after garbage collection", async () => {
  await putPart(1, "s1");
  await fixture.call(indexClass.abortUpload, request);
  expect(await putPart(2, "s2")).toBe("NO_UPLOAD");
  expect(await deferredStripes()).toEqual(["s1"]);
  const bucket = BUCKET;
  const query = { bucket, limit: 100, ageMs: 0 };
  const old = await fixture.callOk(indexClass.oldIntents, query);
  await fixture.call(indexClass.abandon, { bucket, intents: old.intents });
  // Abandoned stripes are deleted twice.
  for (let time = 0; time < 2; time++) {
    const found = await fixture.callOk(indexClass.oldDeletes, query);
    const deletes = found.deletes.map(({ omapKey }) => omapKey);
    await fixture.call(indexClass.deleted, { bucket, deletes });
    fixture.wallMs += 3_600_000;
  }
  expect(await fixture.header()).toMatchObject({ counts: { entries: 0, entryBytes: 0 } });
});

async function putManyParts(): Promise<void> {
  for (let number = 1; number <= MAX_SINGLE_REMOVALS + 1; number++)
    await putPart(number, `s${number}`);
}

test.each([false, true])(
  "a range removal never bypasses a split (frozen: %s)",
  async (isFrozen) => {
    await putManyParts();
    for (const key of ["0", "a"]) await fixture.put(key, "x");
    const split = { bucket: BUCKET, token: "t" };
    await fixture.call(indexClass.beginSplit, { ...split, target: "n", triggerKey: "0" });
    expect((await fixture.header()).split).toBeDefined();
    if (isFrozen) await fixture.call(indexClass.freeze, split);
    expect(await fixture.call(indexClass.abortUpload, request)).toEqual(isFrozen ? "BUSY" : {});
    expect((await fixture.header()).split?.token).toBe(isFrozen ? "t" : undefined);
  },
);

test("a deleted bucket abandons one large upload per operation", async () => {
  await putManyParts();
  await fixture.uploadPart("b", "u2", 1);
  await fixture.call(indexClass.close, { bucket: BUCKET, generation: 2 });
  const abandon = () => fixture.call(indexClass.abandonUploads, { bucket: BUCKET, limit: 10 });
  expect([await abandon(), await abandon()]).toEqual([{ isDone: false }, { isDone: true }]);
  expect(await deferredStripes()).toHaveLength(MAX_SINGLE_REMOVALS + 2);
});
