import { describe, expect, test } from "vitest";
import { indexClass, MAX_KEY_SIZE } from "../../../../client/class/bucket-index/index-class.ts";
import { positionOfKey } from "../../../../client/class/bucket-index/index-keys.ts";
import {
  MAX_TIME_MS,
  type ShardHeader,
} from "../../../../client/class/bucket-index/index-values.ts";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import { DAY_MS } from "../../../../cluster/base/units.ts";
import { auditShard } from "./history-audit.ts";
import {
  AUTHORIZED,
  BUCKET,
  HEADER,
  IndexFixture,
  inline,
  NO_DETAILS,
  striped,
  summaryOf,
} from "./index-fixture.ts";

const START_MS = 100 * DAY_MS;
const POLICY = { bucket: BUCKET, generation: 1, periodMs: DAY_MS };
const ALL = { bucket: BUCKET, from: EMPTY_BYTES, limit: 1_000 };
const WRITE = {
  ...AUTHORIZED,
  bucket: BUCKET,
  key: "a",
  details: NO_DETAILS,
  summary: summaryOf("etag", 1),
};

async function startShard(header: Partial<ShardHeader> = {}) {
  const shard = await IndexFixture.start(header);
  shard.wallMs = START_MS;
  await shard.callOk(indexClass.configureHistory, POLICY);
  return {
    shard,
    list: () => shard.callOk(indexClass.listChanges, ALL),
    async put(id: string, atMs = shard.wallMs, key = "a") {
      shard.wallMs = atMs;
      await shard.recordIntent(key, id);
      await shard.put(key, id, { data: striped(id, 1), size: 1 });
    },
    /** Returns the stripes that are queued for deletion. */
    async expireAt(atMs: number, options: { horizonMs?: number; periodMs?: number } = {}) {
      shard.wallMs = atMs;
      let from: Uint8Array | undefined;
      do {
        const input = { ...POLICY, horizonMs: MAX_TIME_MS, ...options, from };
        ({ cursor: from } = await shard.callOk(indexClass.expireChanges, input));
      } while (from !== undefined);
      return (await auditShard(shard)).queued;
    },
  };
}

describe("expiry", () => {
  test("needs the agreement of the history clock and the OSDs' time", async () => {
    const { put, expireAt } = await startShard();
    for (const id of ["old", "new"]) await put(id);
    expect(await expireAt(START_MS + DAY_MS)).toEqual([]);
    expect(await expireAt(2 * START_MS, { horizonMs: START_MS })).toEqual([]);
    await expect(expireAt(2 * START_MS, { periodMs: 0 })).rejects.toThrow("BUSY");
    expect(await expireAt(START_MS + DAY_MS + 1)).toEqual(["old"]);
  });

  test.each([2, 500])("keeps %d recent changes that precede a backdated one", async (count) => {
    const { put, expireAt, list } = await startShard();
    for (let at = 0; at < count; at++) await put(`recent${at}`);
    await put("backdated", 1_000);
    expect(await expireAt(START_MS)).toEqual([]);
    expect(await expireAt(2 * START_MS)).toHaveLength(count);
    expect((await list()).items).toEqual([]);
  });

  test("removes a postdated change with its successor", async () => {
    const { put, expireAt, list } = await startShard();
    await put("first");
    await put("second", 9 * START_MS);
    await put("third", START_MS + 1);
    expect(await expireAt(2 * START_MS)).toEqual(["first", "second"]);
    expect(await list()).toMatchObject({ items: [], sinceMs: START_MS + 1 });
  });

  test("stays within an operation's limits with the longest keys during a split", async () => {
    const { shard, put, expireAt } = await startShard();
    const triggerKey = "b".padEnd(MAX_KEY_SIZE, "\0");
    await put("other");
    for (let at = 0; at <= 300; at++) await put(`${at}`, START_MS, triggerKey);
    await shard.callOk(indexClass.beginSplit, {
      bucket: BUCKET,
      token: "t",
      target: "t",
      triggerKey,
    });
    expect(await expireAt(2 * START_MS)).toHaveLength(300);
  });

  test("spares the changes after a hold, which are recorded even if history is off", async () => {
    const { shard, put, expireAt } = await startShard();
    const off = { ...POLICY, periodMs: 0 };
    await shard.callOk(indexClass.configureHistory, {
      ...off,
      generation: 2,
      heldFromMs: START_MS,
    });
    for (const id of ["before", "held"]) await put(id);
    await put("new", START_MS + 1);
    expect(await expireAt(2 * START_MS, off)).toEqual(["before"]);
    await shard.callOk(indexClass.configureHistory, { ...off, generation: 3 });
    expect(await expireAt(2 * START_MS, off)).toEqual(["before", "held"]);
  });
});

describe("retained data", () => {
  test("passes to only one restored version", async () => {
    const { shard, put, expireAt, list } = await startShard();
    for (const id of ["old", "new"]) await put(id);
    const input = { ...WRITE, holder: (await list()).items[1]?.sequence ?? 0 };
    await shard.callOk(indexClass.revive, input);
    expect(await shard.call(indexClass.revive, input)).toBe("CONFLICT");
    expect(await expireAt(2 * START_MS)).toEqual(["new"]);
    expect((await auditShard(shard)).referenced).toEqual(["old"]);
  });

  test.each(["a copy", "a write"])(
    "is not replaced by %s with its sequence number",
    async (kind) => {
      const { shard, put } = await startShard({ versioning: "enabled" });
      const copy = { id: "0000000000000003a", modifiedAtMs: 5, sequence: 3 };
      await shard.recordIntent("a", "old");
      await shard.callOk(indexClass.put, { ...WRITE, copy, data: striped("old", 1) });
      await shard.remove("a", { type: "id", id: copy.id });
      if (kind === "a write") await put("new");
      else await shard.callOk(indexClass.put, { ...WRITE, copy, data: inline("x") });
      expect((await auditShard(shard)).referenced).toContain("old");
    },
  );
});

describe("the start of a shard's history", () => {
  test("advances when history was off, and ignores a delayed setting", async () => {
    const { shard, list } = await startShard();
    const configure = async (generation: number, periodMs: number) => {
      shard.wallMs += 1;
      await shard.callOk(indexClass.configureHistory, { ...POLICY, generation, periodMs });
      return (await list()).sinceMs;
    };
    expect(await configure(2, 2 * DAY_MS)).toBe(START_MS);
    expect(await configure(3, 0)).toBeUndefined();
    expect(await configure(4, DAY_MS)).toBe(START_MS + 3);
    expect(await configure(3, 0)).toBe(START_MS + 3);
  });

  test("is the later one after a merge", async () => {
    const from = positionOfKey("m");
    const { shard, list } = await startShard({ to: from, next: "next" });
    const header = { ...HEADER, from, history: { ...POLICY, sinceMs: START_MS + 1 } };
    await shard.callOk(indexClass.absorb, { bucket: BUCKET, object: "next", header });
    expect((await list()).sinceMs).toBe(START_MS + 1);
  });

  test("advances with expiry, which aborts a split", async () => {
    const { shard, put, expireAt } = await startShard();
    for (const key of ["a", "b"]) await put(key, START_MS + 1, key);
    await shard.callOk(indexClass.beginSplit, {
      bucket: BUCKET,
      token: "t",
      target: "t",
      triggerKey: "b",
    });
    await expireAt(2 * START_MS);
    const { history, split } = await shard.header();
    expect([history?.sinceMs, split]).toEqual([START_MS + 1, undefined]);
  });
});
