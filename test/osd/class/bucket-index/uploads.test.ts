import { beforeEach, expect, test } from "vitest";
import { present } from "../../../../cluster/base/assert.ts";
import { EMPTY_BYTES, fromHex, utf8 } from "../../../../cluster/base/bytes.ts";
import { indexClass } from "../../../../cluster/client/class/bucket-index/index-class.ts";
import {
  STRIPE_BYTES,
  uploadedPart,
} from "../../../../cluster/client/class/bucket-index/index-rows.ts";
import { encode } from "../../../../cluster/wire/codec.ts";
import { versioned } from "../../../../cluster/wire/versioned.ts";
import { MAX_SINGLE_REMOVALS } from "../../../../osd/class/bucket-index/shard.ts";
import { AUTHORIZED, BUCKET, CURRENT, IndexWorld, NO_DETAILS, shown } from "./index-world.ts";

let world: IndexWorld;
const place = { ...AUTHORIZED, bucket: BUCKET, key: "a", upload: "u1" };

beforeEach(async () => {
  world = await IndexWorld.start();
  const about = { owner: "alice", storageClass: "STANDARD", details: NO_DETAILS };
  await world.call(indexClass.beginUpload, { ...place, ...about });
});

async function putPart(number: number, stripes: string, size = STRIPE_BYTES + 1) {
  await world.intend("a", stripes, 2);
  const part = { size, etag: stripes, checksum: EMPTY_BYTES, stripes };
  return await world.call(indexClass.putPart, { ...place, number, part });
}

function complete(...parts: [number: number, stripes: string][]) {
  return world.call(indexClass.completeUpload, {
    ...place,
    parts: parts.map(([number, stripes]) => ({ number, stripes })),
    shown: shown("whole-2"),
    details: NO_DETAILS,
  });
}

async function leftStripes(): Promise<readonly string[]> {
  const bucket = BUCKET;
  const found = await world.call(indexClass.oldDeletes, { bucket, limit: 100, ageMs: 0 });
  if (typeof found === "string") throw new Error(found);
  return found.deletes.flatMap(({ stripes }) => stripes.map(({ id }) => id)).sort();
}

test("an object is made of the parts that are named, and the others go", async () => {
  for (const [number, stripes] of [
    [2, "s2"],
    [10_000, "s3"],
    [1, "s0"],
    [1, "s1"],
  ] as const) {
    await putPart(number, stripes);
  }
  expect(await complete([1, "s0"])).toBe("NO_PART");
  expect(await complete([3, "s3"])).toBe("NO_PART");
  expect(await complete([1, "s1"], [2, "s2"])).toBeTypeOf("object");
  const found = await world.call(indexClass.get, { ...place, which: CURRENT });
  expect(found).toMatchObject({
    version: { shown: { size: 2 * (STRIPE_BYTES + 1), etag: "whole-2" } },
    stored: { data: { segments: [{ part: 1 }, { part: 2 }] } },
  });
  expect(await leftStripes()).toEqual(["s0", "s3"]);
  expect(await complete([1, "s1"])).toBe("NO_UPLOAD");
  await world.remove("a");
  expect(await leftStripes()).toEqual(["s0", "s1", "s2", "s3"]);
});

test("parts count until their upload ends, each as it is now", async () => {
  const counted = async () => (await world.header()).counts.bytes;
  await putPart(1, "s1", 6);
  await putPart(2, "s2", 20);
  await putPart(1, "s3", 7);
  expect(await counted()).toBe(27);
  await complete([1, "s3"]);
  expect(await counted()).toBe(7);
  await world.uploadPart("b", "u2", 5);
  expect(await counted()).toBe(12);
  await world.call(indexClass.abortUpload, { ...place, key: "b", upload: "u2" });
  expect(await counted()).toBe(7);
});

test("a part that an older build stored and did not count can go", async () => {
  await putPart(1, "s1", 0);
  const rows = [...(world.object?.rows.keys() ?? [])].map((row) => present(fromHex(row), "a row"));
  const key = present(
    rows.find((row) => row[0] === utf8("p")[0]),
    "the part's row",
  );
  const part = { size: 6, etag: "s1", checksum: EMPTY_BYTES, stripes: "s1" };
  const value = encode(versioned(1, uploadedPart), { part, modifiedMs: 0 });
  await world.operate([{ type: "setRows", rows: [{ key, value }] }]);
  expect(await world.call(indexClass.abortUpload, place)).toEqual({});
  expect((await world.header()).counts.bytes).toBe(0);
});

test("parts are listed by their numbers, page by page", async () => {
  for (const number of [300, 2, 1]) await putPart(number, `s${number}`);
  const page = (after: number) => world.call(indexClass.listParts, { ...place, after, limit: 2 });
  expect(await page(0)).toMatchObject({ parts: [{ number: 1 }, { number: 2 }], isComplete: false });
  expect(await page(2)).toMatchObject({ parts: [{ number: 300 }], isComplete: true });
});

test("who aborts an upload leaves nothing", async () => {
  await putPart(1, "s1");
  await world.call(indexClass.abortUpload, place);
  expect(await putPart(2, "s2")).toBe("NO_UPLOAD");
  expect(await leftStripes()).toEqual(["s1"]);
  const bucket = BUCKET;
  const asked = { bucket, limit: 100, ageMs: 0 };
  const old = await world.call(indexClass.oldIntents, asked);
  if (typeof old === "string") throw new Error(old);
  await world.call(indexClass.abandon, { bucket, intents: old.intents });
  // What was given up is deleted twice.
  for (let time = 0; time < 2; time++) {
    const found = await world.call(indexClass.oldDeletes, asked);
    if (typeof found === "string") throw new Error(found);
    const deletes = found.deletes.map(({ row }) => row);
    await world.call(indexClass.deleted, { bucket, deletes });
    world.wallMs += 3_600_000;
  }
  expect(await world.header()).toMatchObject({ counts: { rows: 0, rowBytes: 0 } });
});

async function putManyParts(): Promise<void> {
  for (let number = 1; number <= MAX_SINGLE_REMOVALS + 1; number++)
    await putPart(number, `s${number}`);
}

test.each([false, true])(
  "a range removal never bypasses a split (frozen: %s)",
  async (isFrozen) => {
    await putManyParts();
    for (const key of ["0", "a"]) await world.put(key, "x");
    const split = { bucket: BUCKET, token: "t" };
    await world.call(indexClass.beginSplit, { ...split, target: "n", written: "0" });
    expect((await world.header()).split).toBeDefined();
    if (isFrozen) await world.call(indexClass.freeze, split);
    expect(await world.call(indexClass.abortUpload, place)).toEqual(isFrozen ? "BUSY" : {});
    expect((await world.header()).split?.token).toBe(isFrozen ? "t" : undefined);
  },
);

test("a deleted bucket abandons one large upload per operation", async () => {
  await putManyParts();
  await world.uploadPart("b", "u2", 1);
  await world.call(indexClass.close, { bucket: BUCKET, generation: 2 });
  const abandon = () => world.call(indexClass.abandonUploads, { bucket: BUCKET, limit: 10 });
  expect([await abandon(), await abandon()]).toEqual([{ isDone: false }, { isDone: true }]);
  expect(await leftStripes()).toHaveLength(MAX_SINGLE_REMOVALS + 2);
});
