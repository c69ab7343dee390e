import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { MESSAGE_LIMITS } from "../../../../cluster/net/outgoing.ts";
import type { PieceCursor } from "../../../../osd/message/peer-messages.ts";
import { CopyWriter } from "../../../../osd/pg/backend/pg-writer.ts";
import { openReadable, snapshotPiece } from "../../../../osd/pg/recovery/push-builder.ts";
import { Arrivals } from "../../../../osd/pg/recovery/push-receiver.ts";
import { PgCopy } from "../../../../osd/pg/state/local-pg.ts";
import type { ObjectStore } from "../../../../osd/store/object-store.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { entry, v } from "../entries.ts";
import {
  damagedStore,
  getObject,
  keyOf,
  POOL,
  putObject,
  type ToyObject,
} from "../stored-objects.ts";

const MIB = 1 << 20;

function bytes(size: number): Uint8Array {
  return Buffer.alloc(size, "of no particular length");
}

function rows(count: number, size: number): Record<string, string> {
  return Object.fromEntries(
    Array.from({ length: count }, (_, index) => [`${1e6 + index}`, "x".repeat(size)]),
  );
}

/** Moves an object as it is done between two OSDs; how many pieces that took. */
async function move(
  from: ObjectStore,
  to: ObjectStore,
  name: string,
  copy = new PgCopy({ pool: POOL, seed: 0 }),
) {
  const writer = new CopyWriter(to, copy, (error) => {
    throw error;
  });
  const arrivals = new Arrivals(to, copy, writer);
  const object = await from.open(keyOf(name));
  const missing = copy.missing.get(name);
  let known = missing?.have && { rows: missing.rows };
  let cursor: PieceCursor | undefined;
  for (let count = 1; ; count++) {
    const next = await snapshotPiece(from, object, cursor, known);
    if (next === "damaged") return next;
    expect(next.payload.byteLength).toBeLessThanOrEqual(MESSAGE_LIMITS.payloadSizeMax);
    const arrival = await arrivals.take(next);
    if (arrival === "arrived") return count;
    if (arrival === "unexpected") known = undefined;
    cursor = arrival === "unexpected" ? undefined : next.piece.next;
  }
}

describe("an object arrives as it was", () => {
  test.each<readonly [string, ToyObject, number]>([
    ["that is empty", {}, 1],
    ["that is small", { data: bytes(9), attributes: { a: "1" }, rows: rows(3, 5) }, 1],
    [
      "with data for some pieces",
      { data: bytes(8 * MIB + 1), attributes: { a: "1" }, rows: rows(3, 5) },
      3,
    ],
    ["with data that just fills a piece", { data: bytes(4 * MIB) }, 1],
    ["with many rows", { data: bytes(7), rows: rows(2_500, 5) }, 3],
    ["with large rows alone", { rows: rows(5, 700_000) }, 5],
  ])("%s", async (_, toy, pieces) => {
    const [from, to] = [await createMemoryObjectStore(), await createMemoryObjectStore()];
    await putObject(from, "o", toy);
    await putObject(to, "o", {
      data: bytes(3 * MIB),
      attributes: { old: "1" },
      rows: { old: "1" },
    });
    expect(await move(from, to, "o")).toBe(pieces);
    expect(await getObject(to, "o")).toEqual(await getObject(from, "o"));
  });

  test("by the rows that changed, where that is said to be enough (O7)", async () => {
    const [from, to] = [await createMemoryObjectStore(), await createMemoryObjectStore()];
    const before = {
      data: bytes(2 * MIB),
      attributes: { gone: "1", b: "old" },
      rows: { x: "1", y: "2", z: "3" },
    };
    await putObject(to, "o", before);
    await putObject(from, "o", {
      ...before,
      attributes: { b: "new" },
      rows: { x: "1", y: "4" },
      version: v("1'2"),
    });
    const copy = new PgCopy({ pool: POOL, seed: 0 });
    copy.missed(entry("1'2", { prior: v("1'1"), rows: [utf8("y"), utf8("z")] }));
    expect(await move(from, to, "o", copy)).toBe(1);
    expect(await getObject(to, "o")).toEqual(await getObject(from, "o"));
    expect(copy.missing.size).toBe(0);
  });

  test("whole, if those rows are more than a message takes", async () => {
    const [from, to] = [await createMemoryObjectStore(), await createMemoryObjectStore()];
    await putObject(to, "o", { rows: rows(6, 1) });
    await putObject(from, "o", { rows: rows(6, 900_000), version: v("1'2") });
    const copy = new PgCopy({ pool: POOL, seed: 0 });
    copy.missed(entry("1'2", { prior: v("1'1"), rows: Object.keys(rows(6, 1)).map(utf8) }));
    expect(await move(from, to, "o", copy)).toBe(6);
    expect(await getObject(to, "o")).toEqual(await getObject(from, "o"));
  });
});

test("what cannot be read is damaged, and ends no process", async () => {
  const store = await createMemoryObjectStore();
  await putObject(store, "o", { rows: rows(3, 5) });
  const object = await store.open(keyOf("o"));
  const corrupt = damagedStore();
  expect(await snapshotPiece(corrupt, object, undefined, undefined)).toBe("damaged");
  expect(await snapshotPiece(corrupt, object, undefined, { rows: [utf8("a")] })).toBe("damaged");
  expect(await openReadable(corrupt, keyOf("o"))).toBeUndefined();
});
