import { buffer } from "node:stream/consumers";
import { expect, test } from "vitest";
import { generateNextKey, MAX_KEY_GENERATIONS, wrapKey } from "../../../cluster/auth/secrets.ts";
import { MAX_ADMINS } from "../../../cluster/coordination/credential-store.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { READ_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { decodeSnapshot, encodeSnapshot } from "../../../monitor/backup/snapshot-file.ts";
import { contentOf, withSession } from "../tree/tree-fixture.ts";
import { KEY, OTHER_KEY, snapshotFileOf } from "./snapshot-fixture.ts";

function treeWith(dataSize: number, count = 1) {
  const { fixture, client } = withSession();
  const data = Buffer.alloc(dataSize, "secret");
  for (let index = 0; index < count; index++) {
    fixture.create(client, `/private${index}`, { data, acl: READ_ACL });
  }
  return fixture.tree;
}

/** Splits a file into its header and its frames. */
function split(file: Buffer): Buffer[] {
  const pieces = [file.subarray(0, 12 + file.readUInt32LE(8))];
  for (let at = 12 + file.readUInt32LE(8); at < file.length;) {
    const end = at + 5 + file.readUInt32LE(at) + 16;
    pieces.push(file.subarray(at, end));
    at = end;
  }
  return pieces;
}

const failureOf = (...chunks: Uint8Array[]): Promise<string> =>
  decodeSnapshot(chunks, KEY).then(
    () => "accepted",
    ({ code, message }) => `${code}: ${message}`,
  );

test("preserves data, ACLs and stats, and reveals none of them", async () => {
  const tree = treeWith(100);
  const file = await snapshotFileOf(tree);
  const snapshot = await decodeSnapshot(
    [...file].map((byte) => Uint8Array.of(byte)),
    KEY,
  );
  expect(contentOf(snapshot.tree)).toEqual(contentOf(tree));
  expect(snapshot).toMatchObject({ createdMs: 5, isRecovered: false });
  for (const text of ["secret", "private", "world"]) expect(file.includes(text)).toBe(false);
});

test("can be read with any of its keys, and with no other", async () => {
  const foreign = await snapshotFileOf(treeWith(1), { keyring: OTHER_KEY });
  expect(await failureOf(foreign)).toMatch(/encrypted with a different key/);
});

test("stays readable with the longest cluster key and the most admin credentials", async () => {
  let key = KEY.clusterKey;
  for (let count = 0; count < MAX_KEY_GENERATIONS; count++)
    key = generateNextKey(key, REAL_MACHINE);
  const wrapped = wrapKey(KEY.clusterKey, key);
  const adminKeys = Array.from({ length: MAX_ADMINS }, (_, id) => ({ id: `${id}`, wrapped }));
  expect(await failureOf(await snapshotFileOf(treeWith(1), { adminKeys }))).toBe("accepted");
});

test("rejects every truncation and every changed byte", async () => {
  const file = await snapshotFileOf(treeWith(1));
  for (let at = 0; at < file.length; at++) {
    expect(await failureOf(file.subarray(0, at))).toMatch(/^SNAPSHOT_INVALID/);
    const changed = Buffer.from(file);
    changed.writeUInt8(file.readUInt8(at) ^ (1 << (at % 8)), at);
    expect(await failureOf(changed)).toMatch(/^SNAPSHOT_INVALID/);
  }
  expect(await failureOf(file, Uint8Array.of(0))).toMatch(/trailing bytes/);
});

test("rejects frames that were removed, reordered, marked as last or taken from another file", async () => {
  const pieces = split(await snapshotFileOf(treeWith(270_000, 2)));
  const foreign = split(await snapshotFileOf(treeWith(270_000, 2)));
  const [, , first = Buffer.of(), second = Buffer.of()] = pieces;
  expect(await failureOf(...pieces)).toBe("accepted");
  expect(await failureOf(...pieces.slice(0, -1))).toMatch(/truncated/);
  const markedLast = Buffer.from(second).fill(1, 4, 5);
  for (const changed of [
    pieces.toSpliced(2, 1),
    pieces.toSpliced(2, 2, second, first),
    pieces.toSpliced(3, 2, markedLast),
    pieces.toSpliced(2, 1, ...foreign.slice(2, 3)),
  ]) {
    expect(await failureOf(...changed)).toMatch(/^SNAPSHOT_INVALID: .*frame \d/);
  }
});

test("rejects authentic records that do not form a tree", async () => {
  const info = { createdMs: 0, isRecovered: false };
  const keys = { keyring: KEY, random: REAL_MACHINE };
  expect(await failureOf(await buffer(encodeSnapshot([], info, keys)))).toMatch(/has no tree/);
  const garbage = [[Buffer.from("z/a"), Buffer.from("x")]] as const;
  expect(await failureOf(await buffer(encodeSnapshot(garbage, info, keys)))).toMatch(
    /^SNAPSHOT_INVALID: cannot decode/,
  );
});
