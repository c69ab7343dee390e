import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { MESSAGE_LIMITS } from "../../../../cluster/net/transport.ts";
import { PgWriter } from "../../../../osd/pg/backend/pg-writer.ts";
import type { RecoveryCursor } from "../../../../osd/pg/message/peer-messages.ts";
import { buildRecoveryChunk, openReadable } from "../../../../osd/pg/recovery/push-builder.ts";
import { PushReceiver } from "../../../../osd/pg/recovery/push-receiver.ts";
import { LocalPg } from "../../../../osd/pg/state/local-pg.ts";
import type { ObjectStore } from "../../../../osd/store/object-store.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { entry, v } from "../entries.ts";
import {
  corruptStore,
  getObject,
  keyOf,
  type ObjectSpec,
  POOL,
  putObject,
} from "../stored-objects.ts";

const MIB = 1 << 20;

function bytes(size: number): Uint8Array {
  return Buffer.alloc(size, "arbitrary content");
}

function entries(count: number, size: number): Record<string, string> {
  return Object.fromEntries(
    Array.from({ length: count }, (_, index) => [`${1e6 + index}`, "x".repeat(size)]),
  );
}

/** Pushes an object from one store to another and returns the number of chunks. */
async function push(
  from: ObjectStore,
  to: ObjectStore,
  name: string,
  local = new LocalPg({ pool: POOL, seed: 0 }),
) {
  const writer = new PgWriter(to, local, (error) => {
    throw error;
  });
  const receiver = new PushReceiver({ store: to, admitRecovery: (_, run) => run() }, local, writer);
  const object = await from.open(keyOf(name));
  const missing = local.missing.get(name);
  let delta = missing?.have && { omapKeys: missing.omapKeys };
  let cursor: RecoveryCursor | undefined;
  for (let count = 1; ; count++) {
    const next = await buildRecoveryChunk(from, object, cursor, delta);
    if (next === "corrupt") return next;
    const payload = Buffer.concat(next.parts);
    expect(payload.byteLength).toBeLessThanOrEqual(MESSAGE_LIMITS.maxPayloadSize);
    const result = await receiver.receive({ chunk: next.chunk, payload });
    if (result === "complete") return count;
    if (result === "unexpected") delta = undefined;
    cursor = result === "unexpected" ? undefined : next.chunk.next;
  }
}

describe("a push reproduces an object", () => {
  test.each<readonly [string, ObjectSpec, number]>([
    ["that is empty", {}, 1],
    ["that is small", { data: bytes(9), attributes: { a: "1" }, omapEntries: entries(3, 5) }, 1],
    [
      "with several chunks of data",
      { data: bytes(8 * MIB + 1), attributes: { a: "1" }, omapEntries: entries(3, 5) },
      3,
    ],
    ["with exactly one chunk of data", { data: bytes(4 * MIB) }, 1],
    ["with many omap entries", { data: bytes(7), omapEntries: entries(2_500, 5) }, 3],
    ["with only large omap entries", { omapEntries: entries(5, 700_000) }, 3],
  ])("%s", async (_, spec, chunkCount) => {
    const [from, to] = [await createMemoryObjectStore(), await createMemoryObjectStore()];
    await putObject(from, "o", spec);
    await putObject(to, "o", {
      data: bytes(3 * MIB),
      attributes: { old: "1" },
      omapEntries: { old: "1" },
    });
    expect(await push(from, to, "o")).toBe(chunkCount);
    expect(await getObject(to, "o")).toEqual(await getObject(from, "o"));
  });

  test("from only its changed omap entries when those are known (O7)", async () => {
    const [from, to] = [await createMemoryObjectStore(), await createMemoryObjectStore()];
    const before = {
      data: bytes(2 * MIB),
      attributes: { gone: "1", b: "old" },
      omapEntries: { x: "1", y: "2", z: "3" },
    };
    await putObject(to, "o", before);
    await putObject(from, "o", {
      ...before,
      attributes: { b: "new" },
      omapEntries: { x: "1", y: "4" },
      version: v("1'2"),
    });
    const local = new LocalPg({ pool: POOL, seed: 0 });
    local.addMissing(entry("1'2", { prior: v("1'1"), omapKeys: [utf8("y"), utf8("z")] }));
    expect(await push(from, to, "o", local)).toBe(1);
    expect(await getObject(to, "o")).toEqual(await getObject(from, "o"));
    expect(local.missing.size).toBe(0);
  });

  test("in full if the changed omap entries do not fit in one chunk", async () => {
    const [from, to] = [await createMemoryObjectStore(), await createMemoryObjectStore()];
    await putObject(to, "o", { omapEntries: entries(6, 1) });
    await putObject(from, "o", { omapEntries: entries(6, 900_000), version: v("1'2") });
    const local = new LocalPg({ pool: POOL, seed: 0 });
    local.addMissing(
      entry("1'2", { prior: v("1'1"), omapKeys: Object.keys(entries(6, 1)).map(utf8) }),
    );
    expect(await push(from, to, "o", local)).toBe(4);
    expect(await getObject(to, "o")).toEqual(await getObject(from, "o"));
  });
});

test("an unreadable object is reported as corrupt without throwing", async () => {
  const store = await createMemoryObjectStore();
  await putObject(store, "o", { omapEntries: entries(3, 5) });
  const object = await store.open(keyOf("o"));
  const corrupt = corruptStore();
  expect(await buildRecoveryChunk(corrupt, object, undefined, undefined)).toBe("corrupt");
  expect(await buildRecoveryChunk(corrupt, object, undefined, { omapKeys: [utf8("a")] })).toBe(
    "corrupt",
  );
  expect(await openReadable(corrupt, keyOf("o"))).toBeUndefined();
});
