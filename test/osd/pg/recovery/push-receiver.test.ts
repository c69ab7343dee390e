import { beforeEach, describe, expect, test } from "vitest";
import { EMPTY_BYTES, utf8 } from "../../../../cluster/base/bytes.ts";
import { xxh64 } from "../../../../cluster/wire/checksum.ts";
import { PgWriter } from "../../../../osd/pg/backend/pg-writer.ts";
import type { RecoveryChunk } from "../../../../osd/pg/message/peer-messages.ts";
import type { IncomingChunk } from "../../../../osd/pg/recovery/push-receiver.ts";
import { PushReceiver } from "../../../../osd/pg/recovery/push-receiver.ts";
import { LocalPg } from "../../../../osd/pg/state/local-pg.ts";
import type { ObjectStore } from "../../../../osd/store/object-store.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { entry, hashOf, v } from "../entries.ts";
import { changeOf, getObject, POOL, putObject } from "../stored-objects.ts";

let store: ObjectStore;
let local: LocalPg;
let receiver: PushReceiver;
let hasRoom: boolean;

beforeEach(async () => {
  store = await createMemoryObjectStore();
  local = new LocalPg({ pool: POOL, seed: 0 });
  const writer = new PgWriter(store, local, (error) => {
    throw error;
  });
  hasRoom = true;
  const admitRecovery = async <T>(_: number, run: () => Promise<T>) =>
    hasRoom ? run() : undefined;
  receiver = new PushReceiver({ store, admitRecovery }, local, writer);
  await putObject(store, "o", { omapEntries: { a: "old" } });
  local.addMissing(entry("1'5", { prior: v("1'1") }));
});

/** Builds a push chunk with one omap entry. The first chunk resets the object. */
function pushChunk(
  version: string,
  entry: string,
  { isFirst = false, isLast = false, isPartial = false } = {},
): IncomingChunk {
  const change = {
    ...changeOf({ omapEntries: { [entry]: version }, version: v(version) }),
    resetsObject: isFirst,
  };
  const next: RecoveryChunk["next"] = isLast ? undefined : { offset: 0, omapKey: utf8(entry) };
  const chunk = { object: "o", hash: hashOf("o"), change, next, isPartial };
  return { chunk, payload: EMPTY_BYTES };
}

const storedOmap = async () =>
  ((await getObject(store, "o")) as { omapEntries: object }).omapEntries;

describe("a multi-chunk push", () => {
  test("replaces the old object only when it is complete", async () => {
    expect(await receiver.receive(pushChunk("1'5", "a", { isFirst: true }))).toBe("more");
    expect(await receiver.receive(pushChunk("1'5", "b"))).toBe("more");
    expect(await storedOmap()).toEqual({ a: "old" });
    expect(local.missing.has("o")).toBe(true);
    expect(await receiver.receive(pushChunk("1'5", "c", { isLast: true }))).toBe("complete");
    expect(await storedOmap()).toEqual({ a: "1'5", b: "1'5", c: "1'5" });
    expect(local.missing.has("o")).toBe(false);
  });

  test("gives up its earlier chunks when one is refused for lack of space", async () => {
    await receiver.receive(pushChunk("1'5", "a", { isFirst: true }));
    hasRoom = false;
    expect(await receiver.receive(pushChunk("1'5", "b"))).toBe("full");
    hasRoom = true;
    expect(await receiver.receive(pushChunk("1'5", "c", { isLast: true }))).toBe("unexpected");
    expect(await storedOmap()).toEqual({ a: "old" });
  });

  test("restarts when the sender restarts from the first chunk", async () => {
    await receiver.receive(pushChunk("1'5", "x", { isFirst: true }));
    await receiver.receive(pushChunk("1'5", "a", { isFirst: true }));
    await receiver.receive(pushChunk("1'5", "b", { isLast: true }));
    expect(await storedOmap()).toEqual({ a: "1'5", b: "1'5" });
  });

  test("ignores a late duplicate of an earlier chunk", async () => {
    const part = (offset: number): IncomingChunk => {
      const change = {
        ...changeOf({ version: v("1'5") }),
        resetsObject: offset === 0,
        keepBytes: offset,
        size: offset + 2,
        writes: [{ offset, length: 2 }],
      };
      const next = offset === 6 ? undefined : { offset: offset + 2 };
      const chunk = { object: "o", hash: hashOf("o"), change, next, isPartial: false };
      return { chunk, payload: Uint8Array.of(offset, offset) };
    };
    for (const offset of [0, 2, 4, 2]) expect(await receiver.receive(part(offset))).toBe("more");
    expect(await receiver.receive(part(6))).toBe("complete");
    const stored = await getObject(store, "o");
    expect(stored).toMatchObject({ data: xxh64(Uint8Array.of(0, 0, 2, 2, 4, 4, 6, 6)) });
  });

  test("is abandoned when an omap-only (partial) push arrives", async () => {
    local.missing.set({
      object: "o",
      hash: hashOf("o"),
      need: v("1'5"),
      have: v("1'1"),
      omapKeys: [],
    });
    await receiver.receive(pushChunk("1'5", "half", { isFirst: true }));
    const entries = pushChunk("1'5", "b", { isLast: true, isPartial: true });
    expect(await receiver.receive(entries)).toBe("complete");
    expect(await storedOmap()).toEqual({ a: "old", b: "1'5" });
  });

  test("is discarded when the interval ends, even during a commit", async () => {
    await receiver.receive(pushChunk("1'5", "a", { isFirst: true }));
    const last = receiver.receive(pushChunk("1'5", "b", { isLast: true }));
    receiver.clear();
    expect(await last).toBe("unexpected");
    expect(await storedOmap()).toEqual({ a: "old" });
    expect(local.missing.has("o")).toBe(true);
  });
});

test.each([
  ["a middle chunk without a first one", pushChunk("1'5", "b")],
  ["a last chunk without a first one", pushChunk("1'5", "b", { isLast: true })],
  ["a version other than the needed one", pushChunk("1'4", "b", { isFirst: true, isLast: true })],
  [
    "a partial chunk where a full copy is needed",
    pushChunk("1'5", "b", { isLast: true, isPartial: true }),
  ],
])("rejects %s", async (_, unexpected) => {
  expect(await receiver.receive(unexpected)).toBe("unexpected");
  expect(await storedOmap()).toEqual({ a: "old" });
  expect(local.missing.has("o")).toBe(true);
});
