import { describe, expect, test } from "vitest";
import { assertWithinLimits } from "../../../cluster/net/transport.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import {
  decodeEntries,
  encodeEntries,
  entryBytes,
  fitsInBatch,
  isSubmitted,
  MAX_FORWARD_BYTES,
  markSubmitted,
  reattachingSessions,
  splitEntries,
  unmarkSubmitted,
} from "../../../monitor/core/forwarding.ts";
import {
  MAX_ENTRY_BYTES,
  MAX_IDENTITY_BYTES,
  MAX_REQUEST_BYTES,
} from "../../../monitor/message/limits.ts";
import { type Entry, identityBytes, MAX_ENCODED_ENTRIES } from "../../../monitor/tree/batch.ts";
import { DEFAULT_SETTINGS } from "../../../monitor/tree/settings.ts";
import { attachSession, createSession } from "./core-fixture.ts";

function request(sequence: number, size: number): Entry {
  const identities = [{ scheme: "ip", id: "10.0.0.1" }];
  const source = { session: 1, serverId: 2, connection: 3 };
  return { type: "request", ...source, sequence, identities, op: 1, body: new Uint8Array(size) };
}

const EXPIRE: Entry = { type: "expireSession", session: 9 };

function repeatIdentity(count: number, id: string) {
  return Array.from({ length: count }, () => ({ scheme: "digest", id }));
}

describe("forwarded entries", () => {
  test("round-trip", () => {
    const entries: Entry[] = [request(1, 5), { type: "expireSession", session: 9 }];
    expect(decodeEntries(encodeEntries(entries))).toEqual(entries);
    expect(decodeEntries(encodeEntries([]))).toEqual([]);
  });

  test("fail to decode from garbage", () => {
    expect(() => decodeEntries(Uint8Array.of(0, 0, 0, 1, 99))).toThrow(CodecError);
  });

  test.each([0, 1, 1_000, 100_000])(
    "are no larger than estimated, with a body of %i bytes",
    (size) => {
      const entry = request(1, size);
      expect(encodeEntries([entry]).byteLength).toBeLessThanOrEqual(entryBytes(entry));
      expect(entryBytes(entry)).toBeLessThan(size + 200);
    },
  );

  test.each<[string, Entry]>([
    ["identities", { ...request(1, 0), identities: repeatIdentity(256, "\u6f22") } as Entry],
    ["a path", { type: "reap", path: `/${"\u00ef".repeat(5_000)}`, kind: "ttl" }],
    [
      "settings",
      { type: "settings", settings: { ...DEFAULT_SETTINGS, config: new Uint8Array(9_000) } },
    ],
    ["no variable fields", { type: "expireSession", session: 2 ** 52 }],
  ])("are no larger than estimated, with %s", (_what, entry) => {
    const estimatedBytes = entryBytes(entry);
    expect(encodeEntries([entry]).byteLength).toBeLessThanOrEqual(estimatedBytes);
    expect(estimatedBytes).toBeLessThan(encodeEntries([entry]).byteLength + 200);
  });

  test("fit into a batch and a message at the maximum request and identity sizes", () => {
    const identities = [{ scheme: "digest", id: "x".repeat(MAX_IDENTITY_BYTES - 14) }];
    const largest = { ...request(1, MAX_REQUEST_BYTES), identities } as Entry;
    expect(identityBytes(identities)).toBe(MAX_IDENTITY_BYTES);
    expect(fitsInBatch(largest)).toBe(true);
    expect(fitsInBatch(request(1, MAX_ENTRY_BYTES))).toBe(false);
    const payload = encodeEntries([largest]);
    expect(() => assertWithinLimits(0, payload.byteLength)).not.toThrow();
  });

  test("are split at the maximum entry count", () => {
    const entries = Array.from({ length: MAX_ENCODED_ENTRIES + 1 }, () => EXPIRE);
    expect(splitEntries(entries).map((part) => part.length)).toEqual([MAX_ENCODED_ENTRIES, 1]);
  });

  test("are split in order into parts that fit into a message", () => {
    const size = MAX_FORWARD_BYTES / 4;
    const entries = Array.from({ length: 10 }, (_, index) => request(index + 1, size));
    const parts = splitEntries(entries);
    expect(parts.flat()).toEqual(entries);
    expect(parts.length).toBeGreaterThan(2);
    for (const part of parts) {
      expect(encodeEntries(part).byteLength).toBeLessThanOrEqual(MAX_FORWARD_BYTES);
    }
  });

  test("are not split unnecessarily", () => {
    expect(splitEntries([request(1, 10), request(2, 10)])).toHaveLength(1);
    expect(splitEntries([])).toEqual([]);
  });

  test("are sent alone if they exceed the message budget", () => {
    const parts = splitEntries([request(1, 1), request(2, MAX_FORWARD_BYTES), request(3, 1)]);
    expect(parts.map((part) => part.length)).toEqual([1, 1, 1]);
  });
});

const requestEntry = (connection: number, sequence: number) => ({
  ...request(sequence, 0),
  connection,
});

test("an entry counts as submitted until it is applied", () => {
  const submitted = new Map();
  const entries = [requestEntry(1, 2), createSession(1)];
  for (const entry of entries) markSubmitted(submitted, entry);
  for (const entry of entries) expect(isSubmitted(submitted, entry)).toBe(true);
  for (const other of [requestEntry(1, 3), requestEntry(2, 2), createSession(2)]) {
    expect(isSubmitted(submitted, other)).toBe(false);
  }
  for (const entry of entries) unmarkSubmitted(submitted, entry);
  expect(submitted.size).toBe(0);
});

test("entries that the leader originates are not deduplicated", () => {
  const submitted = new Map();
  const expiry: Entry = { type: "expireSession", session: 1 };
  markSubmitted(submitted, expiry);
  expect([submitted.size, isSubmitted(submitted, expiry)]).toEqual([0, false]);
});

test("a session is reattaching from submission until apply", () => {
  const submitted = new Map();
  for (const entry of [
    requestEntry(1, 1),
    attachSession(5, 2),
    attachSession(5, 3),
    attachSession(6, 4),
  ]) {
    markSubmitted(submitted, entry);
  }
  unmarkSubmitted(submitted, attachSession(5, 2));
  unmarkSubmitted(submitted, attachSession(6, 4));
  const reattaching = reattachingSessions(submitted);
  expect([1, 5, 6].filter((session) => reattaching.has(session))).toEqual([5]);
});
