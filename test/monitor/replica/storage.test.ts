import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { compareBytes, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { entryWrite, identityWrite, promiseWrite } from "../../../monitor/paxos/keys.ts";
import {
  ALL_SNAPSHOT_KEYS,
  generationWrite,
  parseSnapshotKey,
  readGeneration,
  recoverReplica,
  snapshotRange,
  snapshotWrite,
} from "../../../monitor/replica/storage.ts";
import { Ledger } from "../../sim/paxos/ledger.ts";
import { ledgerSnapshot } from "./replica-fixture.ts";

const generations = fc.nat(0xffff_ffff);
const keys = fc.uint8Array({ maxLength: 20 });

function keyOf(generation: number, key: Uint8Array): Uint8Array {
  return snapshotWrite(generation, { type: "delete", key }).key;
}

function isIn(range: { gte?: Uint8Array; lt?: Uint8Array }, key: Uint8Array): boolean {
  const { gte = new Uint8Array(0), lt = new Uint8Array(0) } = range;
  return compareBytes(key, gte) >= 0 && compareBytes(key, lt) < 0;
}

describe("snapshot keys", () => {
  test("are prefixed with the generation", () => {
    const write = snapshotWrite(0x0102, { type: "put", key: utf8("zk"), value: utf8("v") });
    expect(toHex(write.key)).toBe("72000001027a6b");
    expect(write).toMatchObject({ type: "put", value: utf8("v") });
    expect(parseSnapshotKey(write.key)).toEqual({ generation: 0x0102, key: utf8("zk") });
  });

  test("one key selects the current generation", () => {
    const write = generationWrite(0x0708);
    expect(toHex(write.key)).toBe("6367");
    if (write.type !== "put") throw new Error("expected a put");
    expect(toHex(write.value)).toBe("0108070000");
    expect(readGeneration(write.value)).toBe(0x0708);
  });

  test("sort by generation, then by the state machine's key", async () => {
    await fc.assert(
      fc.property(generations, keys, generations, keys, (one, oneKey, other, otherKey) => {
        const order = Math.sign(compareBytes(keyOf(one, oneKey), keyOf(other, otherKey)));
        const expected =
          one === other ? Math.sign(compareBytes(oneKey, otherKey)) : Math.sign(one - other);
        expect(order).toBe(expected);
      }),
    );
  });

  test("lie only in their own generation's range", async () => {
    const edge = fc.oneof(generations, fc.constantFrom(0, 1, 0xffff_fffe, 0xffff_ffff));
    await fc.assert(
      fc.property(edge, edge, keys, (one, other, key) => {
        expect(isIn(snapshotRange(one), keyOf(other, key))).toBe(one === other);
        expect(isIn(ALL_SNAPSHOT_KEYS, keyOf(other, key))).toBe(true);
      }),
    );
  });
});

/** A ledger snapshot at `slot`, stored in the given generation. */
function snapshotWrites(generation: number, slot: number, count: number): Write[] {
  return ledgerSnapshot(slot, count).map(([key, value]) =>
    snapshotWrite(generation, { type: "put", key, value }),
  );
}

function entry(slot: number): Write {
  return entryWrite(slot, { round: 1, value: utf8(`${slot}`) });
}

async function recover(...writes: Write[]) {
  const store = new MemoryStore();
  await store.batch(writes);
  const ledger = new Ledger({ applied: () => {}, skipped: () => {} });
  return { ledger, recovered: await recoverReplica(store, ledger) };
}

describe("recovery", () => {
  test("finds nothing on an empty disk", async () => {
    const { ledger, recovered } = await recover();
    expect(recovered).toEqual({
      consensus: { identity: undefined, promise: undefined, entries: [], applied: 0 },
      generation: 0,
      nextGeneration: 1,
      staleGenerations: [],
    });
    expect(ledger.entries).toEqual([]);
  });

  test("restores the identity, promise, log and snapshot", async () => {
    const identity = { ensembleId: 4, node: 2, memberState: "acceptor" } as const;
    const { ledger, recovered } = await recover(
      identityWrite(identity),
      promiseWrite({ round: 6, node: 3 }),
      ...[255, 256, 257].map(entry),
      ...snapshotWrites(0, 255, 2),
    );
    expect(recovered.consensus).toMatchObject({
      identity,
      promise: { round: 6, node: 3 },
      applied: 255,
    });
    expect(recovered.consensus.entries.map(({ slot }) => slot)).toEqual([255, 256, 257]);
    expect(ledger.entries).toHaveLength(2);
  });

  test("loads the current generation and lists the stale ones", async () => {
    const { ledger, recovered } = await recover(
      generationWrite(3),
      ...snapshotWrites(1, 9, 1),
      ...snapshotWrites(3, 5, 4),
      ...snapshotWrites(7, 8, 2),
    );
    expect(ledger.entries).toHaveLength(4);
    expect(recovered).toMatchObject({ generation: 3, nextGeneration: 8, staleGenerations: [1, 7] });
    expect(recovered.consensus.applied).toBe(5);
  });

  test("ignores an unfinished snapshot transfer", async () => {
    const { ledger, recovered } = await recover(...snapshotWrites(1, 9, 3));
    expect(ledger.entries).toEqual([]);
    expect(recovered.consensus.applied).toBe(0);
    expect(recovered.staleGenerations).toEqual([1]);
  });

  test("rejects a log with a gap and suggests rejoining", async () => {
    await expect(recover(entry(1), entry(2), entry(4))).rejects.toMatchObject({
      code: "STORE_CORRUPT",
      message: expect.stringContaining("slot 4 after 2"),
    });
    await expect(recover(entry(1), entry(3))).rejects.toThrow("kelp monitor rejoin");
  });
});
