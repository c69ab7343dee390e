import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8, EMPTY_BYTES, toHex, utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError, type ClusterErrorCode } from "../../../cluster/base/error.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import type { KeyValue } from "../../../cluster/kv/store.ts";
import { assertWithinLimits, payloadSize, type Transport } from "../../../cluster/net/transport.ts";
import { MAX_REQUEST_BYTES } from "../../../monitor/message/limits.ts";
import { decodeSnapshotChunk, encodeSnapshotChunk } from "../../../monitor/message/registry.ts";
import {
  type SnapshotChunkMessage,
  sendSnapshot,
} from "../../../monitor/replica/snapshot-transfer.ts";
import { GENERATION_KEY, snapshotRange, snapshotWrite } from "../../../monitor/replica/storage.ts";
import { ledgerSnapshot, ReplicaFixture } from "./replica-fixture.ts";

describe("a received snapshot", () => {
  interface Chunk {
    readonly records: readonly KeyValue[];
    readonly index: number;
    readonly isLast: boolean;
    readonly from?: number;
    readonly transfer?: number;
  }

  function receive(
    fixture: ReplicaFixture,
    { from = 2, transfer = 3, ...chunk }: Chunk,
  ): boolean | undefined {
    const callId = fixture.effects.length + 1;
    const { records, ...rest } = chunk;
    const payload = encodeSnapshotChunk(records);
    fixture.step({ type: "snapshotChunk", from, transfer, callId, payload, ...rest });
    fixture.syncAll();
    const ack = fixture.effects.findLast((effect) => effect.type === "ackSnapshotChunk");
    return ack?.type === "ackSnapshotChunk" && ack.callId === callId ? ack.ok : undefined;
  }

  test("replaces the state in the same batch as its last chunk", () => {
    const fixture = ReplicaFixture.following();
    const records = ledgerSnapshot(9, 3);
    expect(receive(fixture, { records: records.slice(0, 2), index: 0, isLast: false })).toBe(true);
    expect(fixture.replica.applied).toBe(0);
    const payload = encodeSnapshotChunk(records.slice(2));
    const chunk = { from: 2, transfer: 3, index: 1, payload, isLast: true, callId: 99 };
    fixture.step({ type: "snapshotChunk", ...chunk });
    const keys = fixture.persists.map((persist) => fixture.keysOf(persist));
    const last = assertDefined(
      keys.find((each) => each.includes(`put ${toHex(GENERATION_KEY)}`)),
      "the batch that switches generations",
    );
    expect(last.filter((key) => key.startsWith("put 7200000001"))).toHaveLength(2);
    fixture.syncAll();
    expect(fixture.replica).toMatchObject({ applied: 9, generation: 1, nextGeneration: 2 });
    expect(fixture.replica.consensus).toMatchObject({ commit: 9, snapshotSlot: 9 });
    expect(fixture.ledger.entries).toHaveLength(3);
    expect(fixture.effects).toContainEqual({ type: "deleteSnapshot", generation: 0 });
  });

  test.each<[string, Partial<Chunk>]>([
    ["is out of order", { index: 2 }],
    ["is a duplicate", { index: 0 }],
    ["belongs to another transfer", { transfer: 4 }],
    ["comes from another member", { from: 3 }],
  ])("is not installed if a chunk %s", (_what, changes) => {
    const fixture = ReplicaFixture.following();
    const records = ledgerSnapshot(9, 3);
    receive(fixture, { records: records.slice(0, 1), index: 0, isLast: false });
    const isAccepted = receive(fixture, {
      records: records.slice(1),
      index: 1,
      isLast: true,
      ...changes,
    });
    // Chunk 0 restarts the transfer, discarding the earlier chunks.
    expect(isAccepted).toBe(changes.index === 0);
    expect(fixture.replica.applied).toBe(0);
    expect(fixture.ledger.entries).toEqual([]);
  });

  test("restarts in a new generation and deletes the abandoned one", () => {
    const fixture = ReplicaFixture.following();
    const records = ledgerSnapshot(9, 3);
    receive(fixture, { records: records.slice(0, 2), index: 0, isLast: false });
    expect(receive(fixture, { records, index: 0, isLast: true, transfer: 4 })).toBe(true);
    expect(fixture.effects).toContainEqual({ type: "deleteSnapshot", generation: 1 });
    expect(fixture.replica).toMatchObject({ generation: 2, applied: 9 });
  });

  test.each<[string, KeyValue]>([
    ["malformed", [utf8("z"), Uint8Array.of(1)]],
    ["truncated", [utf8("t"), Uint8Array.of(0, 0, 0)]],
  ])("is discarded, and its sender logged, if a record is %s", (_what, invalidRecord) => {
    const fixture = ReplicaFixture.following();
    const records = ledgerSnapshot(9, 3);
    receive(fixture, { records: records.slice(0, 1), index: 0, isLast: false });
    expect(receive(fixture, { records: [invalidRecord], index: 1, isLast: false })).toBe(false);
    expect(fixture.effects).toContainEqual({ type: "deleteSnapshot", generation: 1 });
    const [logEffect] = fixture.effects.filter(({ type }) => type === "log");
    expect(logEffect).toMatchObject({
      level: "error",
      message: expect.stringContaining("invalid message from mon.2"),
    });
    expect(receive(fixture, { records: records.slice(1), index: 2, isLast: true })).toBe(false);
    expect(fixture.replica).toMatchObject({ applied: 0, generation: 0, receiving: undefined });
    // A new transfer still works.
    expect(receive(fixture, { records, index: 0, isLast: true, transfer: 4 })).toBe(true);
    expect(fixture.replica).toMatchObject({ applied: 9, generation: 2 });
  });

  test("is rejected from a non-member or a member of an unknown ensemble", () => {
    const records = ledgerSnapshot(9, 3);
    for (const from of [3, 4]) {
      const fixture = ReplicaFixture.following();
      expect(receive(fixture, { records, index: 0, isLast: true, from })).toBe(false);
      expect(fixture.replica).toMatchObject({ applied: 0, nextGeneration: 1 });
    }
  });

  test("is discarded if the log caught up first", () => {
    const fixture = ReplicaFixture.following();
    const values = [1, 2, 3].map((slot) => fixture.batch(1, slot - 1, slot));
    receive(fixture, { records: ledgerSnapshot(2, 1).slice(0, 1), index: 0, isLast: false });
    fixture.accept(0, 3, values);
    expect(fixture.replica.applied).toBe(3);
    receive(fixture, { records: ledgerSnapshot(2, 1).slice(1), index: 1, isLast: true });
    expect(fixture.replica).toMatchObject({ applied: 3, generation: 0 });
    expect(fixture.ledger.entries).toHaveLength(3);
    expect(fixture.effects).toContainEqual({ type: "deleteSnapshot", generation: 1 });
  });
});

const PEER = peerName("mon.2");

type SentChunk = SnapshotChunkMessage & { readonly records: readonly KeyValue[] };

/** Sends a snapshot to a fake peer that accepts chunks while `respond` returns true. */
async function send(
  records: readonly (readonly [string, string])[],
  respond: (chunk: SentChunk) => boolean = () => true,
) {
  const store = new MemoryStore();
  const put = ([key, value]: readonly [string, string]) =>
    snapshotWrite(4, { type: "put", key: utf8(key), value: utf8(value) });
  await store.batch([
    ...records.map(put),
    snapshotWrite(5, { type: "delete", key: utf8("other") }),
  ]);
  await store.batch([snapshotWrite(5, { type: "put", key: utf8("other"), value: utf8("x") })]);
  const chunks: SentChunk[] = [];
  const errors: string[] = [];
  let inFlight = 0;
  const transport: Transport<SnapshotChunkMessage | boolean> = {
    self: peerName("mon.1"),
    route: () => {},
    send: () => false,
    close: () => Promise.resolve(),
    async request(peer, outgoing) {
      const { message, payload } = outgoing;
      if (typeof message === "boolean") throw new Error("expected a snapshot chunk");
      assertWithinLimits(0, payloadSize(outgoing));
      inFlight += 1;
      expect(inFlight).toBe(1);
      const records = decodeSnapshotChunk(payload instanceof Uint8Array ? payload : EMPTY_BYTES);
      const chunk = { ...message, records };
      chunks.push(chunk);
      await Promise.resolve();
      const ok = respond(chunk);
      inFlight -= 1;
      return { from: peer, message: ok, payload: new Uint8Array(0) };
    },
  };
  const options = { store, range: snapshotRange(4), transport, peer: PEER, transfer: 8 };
  const isSent = await sendSnapshot<SnapshotChunkMessage | boolean>({
    ...options,
    message: (chunk) => chunk,
    isAccepted: (response) => response === true,
    log: { ...SILENT_LOG, error: (message) => errors.push(message) },
  });
  return { isSent, chunks, errors };
}

function keysOf(chunks: readonly SentChunk[]): string[] {
  return chunks.flatMap(({ records }) => records.map(([key]) => decodeUtf8(key)));
}

function manyRecords(count: number, valueBytes: number): (readonly [string, string])[] {
  return Array.from({ length: count }, (_, index) => [
    `k${String(index).padStart(6, "0")}`,
    "v".repeat(valueBytes),
  ]);
}

describe("sending a snapshot", () => {
  test("sends one generation, without the key prefix", async () => {
    const { isSent, chunks } = await send([
      ["a", "1"],
      ["b", "2"],
    ]);
    expect(isSent).toBe(true);
    expect(keysOf(chunks)).toEqual(["a", "b"]);
    expect(chunks).toMatchObject([{ transfer: 8, index: 0, isLast: true }]);
  });

  test("sends one empty final chunk for an empty snapshot", async () => {
    const { isSent, chunks } = await send([]);
    expect(isSent).toBe(true);
    expect(chunks).toMatchObject([{ index: 0, records: [], isLast: true }]);
  });

  test.each([
    ["large", manyRecords(20, 100_000)],
    ["many", manyRecords(10_000, 1)],
  ])("splits %s records into chunks, one in flight at a time", async (_what, records) => {
    const { isSent, chunks } = await send(records);
    expect(isSent).toBe(true);
    expect(chunks.length).toBeGreaterThan(2);
    expect(keysOf(chunks)).toEqual(records.map(([key]) => key));
    expect(chunks.map(({ index }) => index)).toEqual(chunks.map((_, index) => index));
    expect(chunks.map(({ isLast }) => isLast)).toEqual(
      chunks.map((_, at) => at === chunks.length - 1),
    );
    for (const chunk of chunks) {
      const bytes = chunk.records.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
      expect(bytes).toBeLessThan(512 << 10);
      expect(chunk.records.length).toBeLessThanOrEqual(4_096);
    }
  });

  test("fits a record of three maximum requests into a partly filled chunk", async () => {
    const large = "v".repeat(3 * MAX_REQUEST_BYTES);
    const records = [
      ["a", "v".repeat(200_000)],
      ["b", large],
      ["c", "1"],
    ] as const;
    const { isSent, chunks } = await send(records);
    expect([isSent, keysOf(chunks)]).toEqual([true, ["a", "b", "c"]]);
  });

  test("fails and logs an error if a record exceeds the message limit", async () => {
    const { isSent, chunks, errors } = await send([["a", "v".repeat(16 << 20)]]);
    expect([isSent, chunks]).toEqual([false, []]);
    expect(errors).toEqual([expect.stringMatching(/mon\.2\b.* 167\d+ bytes/)]);
  });

  test("stops at the first rejected chunk", async () => {
    const { isSent, chunks } = await send(manyRecords(10_000, 1), ({ index }) => index < 1);
    expect(isSent).toBe(false);
    expect(chunks).toHaveLength(2);
  });

  test.each<ClusterErrorCode>(["CONNECTION_LOST", "UNREACHABLE", "TIMEOUT", "REMOTE_FAILED"])(
    "returns false on %s",
    async (code) => {
      const failing = send([["a", "1"]], () => {
        throw new ClusterError(code, "no");
      });
      expect((await failing).isSent).toBe(false);
    },
  );

  test("rethrows errors that are not the peer's", async () => {
    const failing = (error: Error) =>
      send([["a", "1"]], () => {
        throw error;
      });
    await expect(failing(new ClusterError("STORE_FAILED", "disk"))).rejects.toThrow("disk");
    await expect(failing(new TypeError("a bug"))).rejects.toThrow("a bug");
  });
});
