import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { compareBytes } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { cachedXxh64, payloadChecksum, xxh64 } from "../../../cluster/wire/checksum.ts";
import type { BlobRange, BlobStore } from "../../../osd/blob/blob-store.ts";
import { blobKey, decodeBlobKey, KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { ExtentStore } from "../../../osd/store/extent-store.ts";
import {
  type ChangedData,
  changeData,
  EXTENT_BYTES,
  NO_DATA,
  type ObjectData,
} from "../../../osd/store/object-data.ts";

const SIZE = 3 * EXTENT_BYTES;
/** A write of this size is too large for an overlay, so it merges its chunk. */
const MERGED_BYTES = 200_000;

/** Injects one fault from `faults` into each read. */
class FaultyStore extends MemoryStore {
  faults: ("flipped" | "missing" | "unreadable")[] = [];
  readCount = 0;

  override async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    this.readCount += 1;
    const fault = this.faults.shift();
    if (fault === "unreadable") throw new ClusterError("STORE_FAILED", "a bad sector");
    const bytes = await super.get(key);
    if (fault === "flipped" && bytes !== undefined) bytes[0] = (bytes[0] ?? 0) ^ 1;
    return fault === "missing" ? undefined : bytes;
  }
}

class Fixture {
  readonly disk = new FaultyStore();
  readonly extents = new ExtentStore(new KvBlobStore(this.disk));
  #next = 1;

  change(old: ObjectData, offset: number, length: number): ChangedData {
    const change = { keepBytes: SIZE, size: SIZE, writes: [{ offset, length }] };
    const payload = new Uint8Array(length).fill(this.#next);
    return changeData(old, change, payload, () => this.#next++);
  }

  /** Writes an object that is filled with ones. */
  async write(): Promise<ObjectData> {
    const { data, newExtents } = this.change(NO_DATA, 0, SIZE);
    await this.extents.write(newExtents);
    return data;
  }

  async read(data: ObjectData, offset: number, end: number): Promise<number[] | "corrupt"> {
    const parts = await this.extents.readRange(
      "extentMap" in data ? data.extentMap : [],
      offset,
      end,
    );
    return parts === "corrupt" ? parts : parts.flatMap((part) => [...part]);
  }
}

test.each([
  [["flipped"], [1, 1]],
  [["missing"], [1, 1]],
  [["unreadable"], [1, 1]],
  [["flipped", "flipped"], "corrupt"],
  [["missing", "missing"], "corrupt"],
  [["unreadable", "flipped"], "corrupt"],
] as const)("a read is retried once: faults %j give %j", async (faults, expected) => {
  const fixture = new Fixture();
  const data = await fixture.write();
  fixture.disk.faults = [...faults];
  expect(await fixture.read(data, 0, 2)).toEqual(expected);
  expect(await fixture.read(data, 0, 2)).toEqual([1, 1]);
});

test("reads span extents and holes", async () => {
  const fixture = new Fixture();
  const change = {
    keepBytes: 0,
    size: SIZE,
    writes: [
      { offset: 5, length: 1 },
      { offset: EXTENT_BYTES, length: 2 },
    ],
  };
  let next = 1;
  const { data } = changeData(NO_DATA, change, Buffer.of(7, 8, 9), () => next++);
  expect(await fixture.read(data, 4, 7)).toEqual([0, 7, 0]);
  expect(await fixture.read(data, EXTENT_BYTES - 1, EXTENT_BYTES + 3)).toEqual([0, 8, 9, 0]);
  expect(await fixture.read(data, 2 * EXTENT_BYTES, 2 * EXTENT_BYTES + 1)).toEqual([0]);
});

test("a read fetches only the extents that are visible in its range, once each", async () => {
  const fixture = new Fixture();
  const { data, newExtents } = fixture.change(await fixture.write(), 2, 2);
  await fixture.extents.write(newExtents);
  expect([await fixture.read(data, 2, 4), fixture.disk.readCount]).toEqual([[4, 4], 1]);
  // The overlay is cached now, and the extent beneath it supplies both ends.
  expect([await fixture.read(data, 1, 5), fixture.disk.readCount]).toEqual([[1, 4, 4, 1], 2]);
});

test("a read waits for a read-modify-write in flight", async () => {
  const fixture = new Fixture();
  const first = fixture.change(await fixture.write(), 1, MERGED_BYTES);
  for (const partialWrite of first.partialWrites)
    fixture.extents.startPartialWrite(partialWrite, () => expect.unreachable());
  const second = fixture.change(first.data, 2, MERGED_BYTES);
  for (const partialWrite of second.partialWrites)
    fixture.extents.startPartialWrite(partialWrite, () => expect.unreachable());
  const early = fixture.read(second.data, 0, 4);
  const patchedTwice = [1, 4, 5, 5];
  await Promise.all([
    fixture.extents.write(first.newExtents),
    fixture.extents.write(second.newExtents),
  ]);
  expect(await early).toEqual(patchedTwice);
  expect(await fixture.read(second.data, 0, 4)).toEqual(patchedTwice);
});

test("a merge of a corrupt extent reports the corruption and affects only that extent", async () => {
  const fixture = new Fixture();
  const old = await fixture.write();
  fixture.disk.faults = ["flipped", "flipped"];
  const { data, newExtents, partialWrites } = fixture.change(old, 1, MERGED_BYTES);
  let wasReported = false;
  for (const partialWrite of partialWrites) {
    fixture.extents.startPartialWrite(partialWrite, () => {
      wasReported = true;
    });
  }
  await fixture.extents.write(newExtents);
  expect(wasReported).toBe(true);
  expect(await fixture.read(data, 0, 4)).toBe("corrupt");
  expect(await fixture.read(data, EXTENT_BYTES, EXTENT_BYTES + 1)).toEqual([1]);
});

test("a merge reuses the extent that was just read", async () => {
  const fixture = new Fixture();
  const data = await fixture.write();
  await fixture.read(data, 0, 1);
  await fixture.read(data, EXTENT_BYTES, EXTENT_BYTES + 1);
  const readCounts: number[] = [];
  for (const offset of [EXTENT_BYTES + 1, 1]) {
    const { data: changed, newExtents, partialWrites } = fixture.change(data, offset, MERGED_BYTES);
    fixture.disk.readCount = 0;
    for (const partialWrite of partialWrites)
      fixture.extents.startPartialWrite(partialWrite, () => expect.unreachable());
    await fixture.extents.write(newExtents);
    readCounts.push(fixture.disk.readCount);
    expect(await fixture.read(changed, offset - 1, offset + 1)).toEqual([1, 3 + readCounts.length]);
  }
  expect(readCounts).toEqual([0, 1]);
});

describe("an unverified read of a corrupt extent", () => {
  async function findDetector(fixture: Fixture, data: ObjectData, offset: number, end: number) {
    fixture.disk.faults = Array(9).fill("flipped");
    const extentMap = "extentMap" in data ? data.extentMap : [];
    const parts = await fixture.extents.readRange(extentMap, offset, end, "unverified");
    fixture.disk.faults = [];
    if (parts === "corrupt") return "OSD";
    return payloadChecksum(parts, cachedXxh64) === payloadChecksum(parts, xxh64)
      ? "none"
      : "client";
  }

  test.each([
    [0, SIZE, "client"],
    [EXTENT_BYTES, 2 * EXTENT_BYTES, "client"],
    [1, SIZE, "OSD"],
    [0, SIZE - 1, "OSD"],
  ])("from %i to %i is detected by the %s", async (offset, end, detector) => {
    const fixture = new Fixture();
    expect(await findDetector(fixture, await fixture.write(), offset, end)).toBe(detector);
  });

  test("is detected by the OSD if extents share a checksum block", async () => {
    const fixture = new Fixture();
    const offset = EXTENT_BYTES / 2;
    const { data, newExtents } = fixture.change(NO_DATA, offset, EXTENT_BYTES);
    await fixture.extents.write(newExtents);
    expect(await findDetector(fixture, data, offset, offset + EXTENT_BYTES)).toBe("OSD");
  });

  test("is detected by the OSD after a truncation", async () => {
    const fixture = new Fixture();
    const change = { keepBytes: 100_000, size: 100_000, writes: [] };
    const { data } = changeData(await fixture.write(), change, new Uint8Array(), () => 9);
    expect(await findDetector(fixture, data, 0, change.size)).toBe("OSD");
  });

  test("does not affect a later merge", async () => {
    const fixture = new Fixture();
    const old = await fixture.write();
    await findDetector(fixture, old, 0, EXTENT_BYTES);
    const { data, partialWrites } = fixture.change(old, 1, MERGED_BYTES);
    for (const each of partialWrites)
      fixture.extents.startPartialWrite(each, () => expect.unreachable());
    expect(await fixture.read(data, 0, 2)).toEqual([1, 4]);
  });
});

describe("KvBlobStore", () => {
  async function list(blobs: BlobStore, range: BlobRange): Promise<number[]> {
    const numbers: number[] = [];
    for await (const number of blobs.list(range)) numbers.push(number);
    return numbers;
  }

  test("writes, lists and deletes blobs by number", async () => {
    const blobs = new KvBlobStore(new MemoryStore());
    await blobs.write([1, 3, 2 ** 40].map((number) => ({ number, bytes: Uint8Array.of(number) })));
    expect(await blobs.read(3)).toEqual(Uint8Array.of(3));
    expect(await blobs.read(2)).toBeUndefined();
    expect(await list(blobs, { first: 4, end: 2 ** 41 })).toEqual([2 ** 40]);
    expect(await list(blobs, { first: 1, end: 2 ** 40 })).toEqual([1, 3]);
    expect(await list(blobs, { first: 3, end: 1 })).toEqual([]);
    await blobs.delete([2, 2 ** 40]);
    expect(await list(blobs, { first: 0, end: 2 ** 41 })).toEqual([1, 3]);
  });

  test("blob keys round-trip and sort by number", async () => {
    await fc.assert(
      fc.property(fc.maxSafeNat(), fc.maxSafeNat(), (left, right) => {
        expect(decodeBlobKey(blobKey(left))).toBe(left);
        expect(Math.sign(compareBytes(blobKey(left), blobKey(right)))).toBe(
          Math.sign(left - right),
        );
      }),
    );
  });
});
