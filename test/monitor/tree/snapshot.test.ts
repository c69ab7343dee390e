import { describe, expect, test } from "vitest";
import { compareBytes, toHex } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { KeyValue, Write } from "../../../cluster/kv/store.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import {
  META_KEY,
  metaRecord,
  parseSessionKey,
  sessionKey,
  TreeLoader,
  takeDirtyRecords,
  znodeKey,
} from "../../../monitor/tree/snapshot.ts";
import { computeDigest } from "../../../monitor/tree/tree.ts";
import { SnapshotStore, TreeFixture, withSession } from "./tree-fixture.ts";

function formatWrites(writes: readonly Write[]): string[] {
  return writes.map(({ type, key }) => {
    const text = key[0] === 0x73 ? `s${parseSessionKey(key)}` : Buffer.from(key).toString();
    return `${type} ${text}`;
  });
}

test("key order is a valid load order", () => {
  const keys = [
    sessionKey(1),
    sessionKey(2 ** 32),
    sessionKey(2 ** 52),
    META_KEY,
    znodeKey("/"),
    znodeKey("/a"),
    znodeKey("/a-b"),
    znodeKey("/a/b"),
    znodeKey("/é"),
  ];
  expect([...keys].reverse().sort(compareBytes).map(toHex)).toEqual(keys.map(toHex));
  expect(parseSessionKey(sessionKey(2 ** 52 + 3))).toBe(2 ** 52 + 3);
  expect(parseSessionKey(META_KEY)).toBeUndefined();
});

test("a checkpoint writes only changed records and the meta record", () => {
  const fixture = new TreeFixture();
  fixture.batch();
  const system = ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"];
  expect(formatWrites(takeDirtyRecords(fixture.tree, 1)).sort()).toEqual(
    ["put t", ...system.map((path) => `put z${path}`)].sort(),
  );
  expect(formatWrites(takeDirtyRecords(fixture.tree, 1))).toEqual(["put t"]);
  const client = fixture.connect();
  const session = `put s${client.session}`;
  fixture.create(client, "/a");
  fixture.set(client, "/a", "x");
  expect(formatWrites(takeDirtyRecords(fixture.tree, 4)).sort()).toEqual(
    [session, "put t", "put z/", "put z/a"].sort(),
  );
  fixture.delete(client, "/a");
  expect(formatWrites(takeDirtyRecords(fixture.tree, 5)).sort()).toEqual(
    ["delete z/a", session, "put t", "put z/"].sort(),
  );
});

test("a recreated znode is put, and an ended session is deleted", () => {
  const { fixture, client } = withSession();
  fixture.create(client, "/a");
  takeDirtyRecords(fixture.tree, 1);
  fixture.delete(client, "/a");
  fixture.create(client, "/a");
  fixture.entry({ type: "expireSession", session: client.session });
  expect(formatWrites(takeDirtyRecords(fixture.tree, 2)).sort()).toEqual(
    [`delete s${client.session}`, "put t", "put z/", "put z/a"].sort(),
  );
});

test("the meta record holds the log position and the digest", () => {
  const { fixture, client } = withSession();
  fixture.create(client, "/a");
  const write = takeDirtyRecords(fixture.tree, 77).at(-1);
  const value = write?.type === "put" ? write.value : new Uint8Array(0);
  expect(decode(metaRecord, value)).toMatchObject({
    appliedSlot: 77,
    epoch: 1,
    nextIndex: 2,
    counter: 2,
    digest: computeDigest(fixture.tree),
  });
});

function savedRecords(): KeyValue[] {
  const { fixture, client } = withSession();
  fixture.create(client, "/a", { data: Buffer.from("x") });
  fixture.create(client, "/a/e", { flags: 1 });
  const records = new SnapshotStore();
  records.write(takeDirtyRecords(fixture.tree, 3));
  return records.entries();
}

function load(records: readonly KeyValue[]) {
  const loader = new TreeLoader();
  for (const record of records) loader.add(record);
  return loader.finish();
}

function corruptionMessage(work: () => unknown): string {
  try {
    work();
    return "no error";
  } catch (error) {
    return isClusterError(error, "STORE_CORRUPT") ? error.message : `${error}`;
  }
}

test("an empty snapshot loads no tree", () => {
  expect(load([])).toBeUndefined();
});

test("a snapshot restores the tree and its applied slot", () => {
  const loaded = load(savedRecords());
  expect(loaded?.appliedSlot).toBe(3);
  expect(loaded?.tree.ephemeralCount).toBe(1);
});

describe("an invalid snapshot is rejected", () => {
  const hasKey = (key: Uint8Array) => (record: KeyValue) => Buffer.compare(record[0], key) === 0;
  const without = (key: Uint8Array) => savedRecords().filter((record) => !hasKey(key)(record));
  const withValue = (key: Uint8Array, value: Uint8Array) =>
    savedRecords().map((record): KeyValue => (hasKey(key)(record) ? [key, value] : record));
  const storedAt = (key: Uint8Array) => savedRecords().find(hasKey(key))?.[1] ?? new Uint8Array(0);
  const session = 2 ** 32 + 1;
  const newerMeta = { ...decode(metaRecord, storedAt(META_KEY)), rulesVersion: 99 };

  test.each<[string, () => readonly KeyValue[], string]>([
    ["the meta record is missing", () => without(META_KEY), "has no meta record"],
    ["a leaf is missing", () => without(znodeKey("/a/e")), "does not match its digest"],
    ["a parent is missing", () => without(znodeKey("/a")), "has no parent znode"],
    ["a session is missing", () => without(sessionKey(session)), "an unknown session"],
    [
      "a record is truncated",
      () => withValue(znodeKey("/a"), storedAt(znodeKey("/a")).subarray(0, 9)),
      "cannot be decoded",
    ],
    [
      "a record is duplicated",
      () => [...savedRecords(), ...savedRecords().slice(-1)],
      "a duplicate or out of order",
    ],
    [
      "records are out of order",
      () => savedRecords().toSpliced(0, 2, ...savedRecords().slice(0, 2).reverse()),
      "a duplicate or out of order",
    ],
    [
      "a key is unknown",
      () => [...savedRecords(), [Uint8Array.of(0x7b), new Uint8Array(0)]],
      "unknown key",
    ],
    [
      "a path is not UTF-8",
      () => [...savedRecords(), [Uint8Array.of(0x7a, 0xff), storedAt(znodeKey("/a"))]],
      "cannot be decoded",
    ],
    [
      "a session key is truncated",
      () => [[Uint8Array.of(0x73), storedAt(sessionKey(session))]],
      "invalid session key",
    ],
    [
      "the rules version is newer",
      () => withValue(META_KEY, encode(metaRecord, newerMeta)),
      "upgrade Kelp",
    ],
    [
      "a value is corrupt",
      () => {
        const value = Uint8Array.from(storedAt(znodeKey("/a")));
        value[1] = 0x55;
        return withValue(znodeKey("/a"), value);
      },
      "does not match its digest",
    ],
  ])("%s", (_, records, message) => {
    expect(corruptionMessage(() => load(records()))).toContain(message);
  });
});
