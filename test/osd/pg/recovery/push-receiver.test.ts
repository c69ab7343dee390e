import { beforeEach, describe, expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../../cluster/base/bytes.ts";
import { xxh64 } from "../../../../cluster/wire/checksum.ts";
import type { Piece } from "../../../../osd/message/peer-messages.ts";
import { CopyWriter } from "../../../../osd/pg/backend/pg-writer.ts";
import type { SnapshotPiece } from "../../../../osd/pg/recovery/push-builder.ts";
import { Arrivals } from "../../../../osd/pg/recovery/push-receiver.ts";
import { PgCopy } from "../../../../osd/pg/state/local-pg.ts";
import type { ObjectStore } from "../../../../osd/store/object-store.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { entry, hashOf, v } from "../entries.ts";
import { changeOf, getObject, POOL, putObject } from "../stored-objects.ts";

let store: ObjectStore;
let copy: PgCopy;
let arrivals: Arrivals;

beforeEach(async () => {
  store = await createMemoryObjectStore();
  copy = new PgCopy({ pool: POOL, seed: 0 });
  const writer = new CopyWriter(store, copy, (error) => {
    throw error;
  });
  arrivals = new Arrivals(store, copy, writer);
  await putObject(store, "o", { rows: { a: "old" } });
  copy.missed(entry("1'5", { prior: v("1'1") }));
});

/** Some of the rows of a version; the object begins with the first piece. */
function piece(
  version: string,
  row: string,
  { isFirst = false, isLast = false, isPartial = false } = {},
): SnapshotPiece {
  const change = {
    ...changeOf({ rows: { [row]: version }, version: v(version) }),
    isFresh: isFirst,
  };
  const next: Piece["next"] = isLast ? undefined : { offset: 0, row: utf8(row) };
  return {
    piece: { object: "o", hash: hashOf("o"), change, next, isPartial },
    payload: EMPTY_BYTES,
  };
}

const rowsThere = async () => ((await getObject(store, "o")) as { rows: object }).rows;

describe("an object in pieces", () => {
  test("takes the place of the old one when it is whole, and not before", async () => {
    expect(await arrivals.take(piece("1'5", "a", { isFirst: true }))).toBe("more");
    expect(await arrivals.take(piece("1'5", "b"))).toBe("more");
    expect(await rowsThere()).toEqual({ a: "old" });
    expect(copy.missing.has("o")).toBe(true);
    expect(await arrivals.take(piece("1'5", "c", { isLast: true }))).toBe("arrived");
    expect(await rowsThere()).toEqual({ a: "1'5", b: "1'5", c: "1'5" });
    expect(copy.missing.has("o")).toBe(false);
  });

  test("is begun again when its sender does", async () => {
    await arrivals.take(piece("1'5", "x", { isFirst: true }));
    await arrivals.take(piece("1'5", "a", { isFirst: true }));
    await arrivals.take(piece("1'5", "b", { isLast: true }));
    expect(await rowsThere()).toEqual({ a: "1'5", b: "1'5" });
  });

  test("loses nothing by a piece that comes again later", async () => {
    const part = (offset: number): SnapshotPiece => {
      const change = {
        ...changeOf({ version: v("1'5") }),
        isFresh: offset === 0,
        keeps: offset,
        size: offset + 2,
        writes: [{ offset, length: 2 }],
      };
      const next = offset === 6 ? undefined : { offset: offset + 2 };
      return {
        piece: { object: "o", hash: hashOf("o"), change, next, isPartial: false },
        payload: Uint8Array.of(offset, offset),
      };
    };
    for (const offset of [0, 2, 4, 2]) expect(await arrivals.take(part(offset))).toBe("more");
    expect(await arrivals.take(part(6))).toBe("arrived");
    const whole = await getObject(store, "o");
    expect(whole).toMatchObject({ data: xxh64(Uint8Array.of(0, 0, 2, 2, 4, 4, 6, 6)) });
  });

  test("is given up for the rows alone, if those are enough after all", async () => {
    copy.missing.set({ object: "o", hash: hashOf("o"), need: v("1'5"), have: v("1'1"), rows: [] });
    await arrivals.take(piece("1'5", "half", { isFirst: true }));
    const rows = piece("1'5", "b", { isLast: true, isPartial: true });
    expect(await arrivals.take(rows)).toBe("arrived");
    expect(await rowsThere()).toEqual({ a: "old", b: "1'5" });
  });

  test("is given up with its interval, also where a piece is just being written", async () => {
    await arrivals.take(piece("1'5", "a", { isFirst: true }));
    const last = arrivals.take(piece("1'5", "b", { isLast: true }));
    arrivals.clear();
    expect(await last).toBe("unexpected");
    expect(await rowsThere()).toEqual({ a: "old" });
    expect(copy.missing.has("o")).toBe(true);
  });
});

test.each([
  ["a piece that follows nothing", piece("1'5", "b")],
  ["the last piece of something that was not begun", piece("1'5", "b", { isLast: true })],
  ["a version that the log does not speak of", piece("1'4", "b", { isFirst: true, isLast: true })],
  ["some rows, where all are needed", piece("1'5", "b", { isLast: true, isPartial: true })],
])("%s changes nothing", async (_, unexpected) => {
  expect(await arrivals.take(unexpected)).toBe("unexpected");
  expect(await rowsThere()).toEqual({ a: "old" });
  expect(copy.missing.has("o")).toBe(true);
});
