import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import {
  changeData,
  EXTENT_BYTES,
  gatherRegions,
  listExtents,
  listMergeInputs,
  MAX_INLINE_BYTES,
  MAX_OVERLAYS_PER_CHUNK,
  NO_DATA,
  type ObjectData,
} from "../../../osd/store/object-data.ts";

/** Extent contents by number. */
type Disk = Map<number, Uint8Array>;

/** Reads an object from `disk`, ignoring the bytes that extents hold in memory. */
function bytesOf(data: ObjectData, size: number, disk: Disk): Uint8Array {
  if ("inline" in data) return data.inline;
  const bytes = new Uint8Array(size);
  for (const { offset, length, extent } of data.extentMap.flat()) {
    bytes.set(disk.get(extent.number)?.subarray(0, length) ?? EMPTY_BYTES, offset);
  }
  return bytes;
}

const size = fc.oneof(
  fc.nat({ max: 100 }),
  fc.nat({ max: 2 * MAX_INLINE_BYTES }),
  fc.nat({ max: 3 * EXTENT_BYTES }),
  fc.constantFrom(MAX_INLINE_BYTES, MAX_INLINE_BYTES + 1, EXTENT_BYTES, 2 * EXTENT_BYTES),
);
interface RandomChange {
  readonly keepBytes: number;
  readonly extraBytes: number;
  readonly writes: readonly { readonly gap: number; readonly length: number }[];
}
const anyChange = fc.record({
  keepBytes: fc.oneof(size, fc.constant(3 * EXTENT_BYTES)),
  extraBytes: fc.oneof(fc.constant(0), size),
  writes: fc.oneof(
    fc.array(fc.record({ gap: size, length: size }), { maxLength: 3 }),
    fc.array(fc.record({ gap: fc.nat(500), length: fc.nat(500) }), { minLength: 6 }),
  ),
  /** Whether the extents are written and dropped from memory before the next change. */
  dropsBytes: fc.boolean(),
});

function changeOf({ keepBytes, extraBytes, writes }: RandomChange) {
  let end = 0;
  const placed = writes.map(({ gap, length }) => {
    const offset = end + gap;
    end = offset + length;
    return { offset, length };
  });
  return { keepBytes, size: Math.max(end, keepBytes) + extraBytes, writes: placed };
}

test("random changes have the same effect on extents as on a byte array", async () => {
  await fc.assert(
    fc.property(fc.array(anyChange, { maxLength: 5 }), (changes) => {
      const disk: Disk = new Map();
      let data = NO_DATA;
      let expected: Uint8Array = EMPTY_BYTES;
      let next = 1;
      const referenced = new Set<number>();
      for (const [index, each] of changes.entries()) {
        const change = changeOf(each);
        const payloadSize = change.writes.reduce((sum, { length }) => sum + length, 0);
        const payload = new Uint8Array(payloadSize).fill(index + 1);
        const changed = changeData(data, change, payload, () => next++);
        const mergeInputs = listMergeInputs(data, change);
        for (const { extent, regions } of changed.partialWrites) {
          const parts = gatherRegions(regions, (old) => {
            if (old.bytes === undefined) expect(mergeInputs).toContain(old);
            return old.bytes ?? disk.get(old.number);
          });
          extent.bytes = Buffer.concat(parts ?? []);
        }
        for (const { number, bytes } of changed.newExtents) {
          expect(disk.has(number)).toBe(false);
          disk.set(number, new Uint8Array(bytes ?? EMPTY_BYTES));
          referenced.add(number);
        }
        for (const number of changed.freedExtents) expect(referenced.delete(number)).toBe(true);
        if (each.dropsBytes) for (const extent of changed.newExtents) extent.bytes = undefined;
        const after = new Uint8Array(change.size);
        after.set(expected.subarray(0, change.keepBytes));
        let at = 0;
        for (const { offset, length } of change.writes) {
          after.set(payload.subarray(at, at + length), offset);
          at += length;
        }
        ({ data } = changed);
        expected = after;
        expect(Buffer.compare(bytesOf(data, change.size, disk), expected)).toBe(0);
        expect(listExtents(data).toSorted()).toEqual([...referenced].toSorted());
        for (const chunk of "inline" in data ? [] : data.extentMap) {
          expect(chunk.length).toBeLessThanOrEqual(1 + MAX_OVERLAYS_PER_CHUNK);
        }
      }
    }),
    { numRuns: 80 },
  );
});

describe("an object", () => {
  let next = 1;
  const write = (old: ObjectData, keepBytes: number, offset: number, length: number, end = 0) => {
    const change = {
      keepBytes,
      size: Math.max(keepBytes, offset + length, end),
      writes: [{ offset, length }],
    };
    return changeData(old, change, new Uint8Array(length).fill(1), () => next++);
  };

  test("is stored inline up to the limit", () => {
    expect(write(NO_DATA, 0, 0, MAX_INLINE_BYTES).newExtents).toEqual([]);
    expect(write(NO_DATA, 0, 0, MAX_INLINE_BYTES + 1).newExtents).toHaveLength(1);
  });

  test("has an extent for each written chunk and holes elsewhere", () => {
    const { data, newExtents } = write(NO_DATA, 0, 10 * EXTENT_BYTES, 5, 20 * EXTENT_BYTES);
    expect(newExtents.map(({ bytes }) => bytes?.byteLength)).toEqual([5]);
    expect("extentMap" in data && data.extentMap).toHaveLength(20);
  });

  test("keeps the extents that a change does not touch", () => {
    const original = write(NO_DATA, 0, 0, 4 * EXTENT_BYTES);
    const { newExtents, freedExtents } = write(
      original.data,
      4 * EXTENT_BYTES,
      EXTENT_BYTES + 7,
      9,
    );
    expect(newExtents).toHaveLength(1);
    expect(newExtents[0]?.bytes).toHaveLength(9);
    expect(freedExtents).toEqual([]);
  });

  test("frees an extent once later writes or a truncation hide all of it", () => {
    const base = write(NO_DATA, 0, 0, EXTENT_BYTES);
    const overlay = write(base.data, EXTENT_BYTES, 0, 200);
    const left = write(overlay.data, EXTENT_BYTES, 0, 100);
    expect(left.freedExtents).toEqual([]);
    const right = write(left.data, EXTENT_BYTES, 100, 100);
    expect(right.freedExtents).toEqual([overlay.newExtents[0]?.number]);
    const truncated = write(right.data, 100, 0, 0);
    expect(listExtents(truncated.data)).toEqual([left.newExtents[0]?.number]);
  });

  test.each([
    [4, 16],
    [32, 8],
    [128, 2],
  ])("of %i MiB merges a chunk that has %i overlays", (mebibytes, maxOverlays) => {
    const size = mebibytes << 20;
    let { data } = write(NO_DATA, 0, 0, EXTENT_BYTES, size);
    for (let count = 1; count <= maxOverlays; count++)
      ({ data } = write(data, size, 10 * count, 5));
    expect(listExtents(data)).toHaveLength(1 + maxOverlays);
    const merged = write(data, size, 0, 5);
    expect(merged.freedExtents).toEqual(listExtents(data));
    expect(listExtents(merged.data)).toHaveLength(1);
  });

  test("is truncated without writing any extent", () => {
    const original = write(NO_DATA, 0, 0, 4 * EXTENT_BYTES);
    const change = { keepBytes: EXTENT_BYTES + 7, size: EXTENT_BYTES + 7, writes: [] };
    const { newExtents, freedExtents } = changeData(
      original.data,
      change,
      EMPTY_BYTES,
      () => next++,
    );
    expect(newExtents).toEqual([]);
    expect(freedExtents).toEqual(original.newExtents.slice(2).map(({ number }) => number));
  });

  test("needs a read-modify-write only if an overlay would waste too much space", () => {
    const original = write(NO_DATA, 0, 0, EXTENT_BYTES);
    for (const extent of original.newExtents) extent.bytes = undefined;
    const half = EXTENT_BYTES / 2;
    expect(write(original.data, EXTENT_BYTES, 1, half).partialWrites).toEqual([]);
    expect(write(original.data, EXTENT_BYTES, 1, half + 1).partialWrites).toHaveLength(1);
    expect(write(original.data, EXTENT_BYTES, 0, EXTENT_BYTES).partialWrites).toEqual([]);
  });

  test("records the checksums of its extents", () => {
    const [extent] = write(NO_DATA, 0, 0, 20_000).newExtents;
    expect(extent?.checksum).toBe(xxh64(new Uint8Array(20_000).fill(1)));
  });

  test.each([
    [
      "overlap",
      [
        { offset: 0, length: 2 },
        { offset: 1, length: 1 },
      ],
      3,
    ],
    ["extend past its end", [{ offset: 9, length: 2 }], 2],
    ["are shorter than the payload", [{ offset: 0, length: 2 }], 3],
  ])("rejects writes that %s", (_, writes, payloadSize) => {
    const change = { keepBytes: 0, size: 10, writes };
    const payload = new Uint8Array(payloadSize);
    expect(() => changeData(NO_DATA, change, payload, () => 1)).toThrow(AssertionError);
  });
});
