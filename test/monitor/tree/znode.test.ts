import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { addHash, Hasher, subtractHash, toDigest } from "../../../monitor/tree/digest.ts";
import { type Session, SessionTable } from "../../../monitor/tree/session-table.ts";
import { DEFAULT_SETTINGS } from "../../../monitor/tree/settings.ts";
import {
  CHILD_COUNT,
  CONTAINER_OWNER,
  CZXID,
  FIRST_CHILD,
  isEphemeral,
  MAX_TTL,
  NO_OWNER,
  NO_ZNODE,
  OP_INDEX,
  ownerKind,
  packBytes,
  packedSize,
  statOwner,
  ttlOf,
  ttlOwner,
  unpackBytes,
  VERSION,
  type ZnodeId,
  ZnodeTable,
} from "../../../monitor/tree/znode.ts";

function childrenOf(table: ZnodeTable, parent: ZnodeId): string[] {
  return [...table.children(parent)].map((id) => table.pathOf(id));
}

test("a reused id starts with cleared fields", () => {
  const table = new ZnodeTable();
  const id = table.allocate("/a");
  table.setDouble(id, CZXID, 2 ** 50);
  table.setInt(id, VERSION, -7);
  table.setData(id, "x");
  table.unindex(id);
  table.free(id);
  expect(table.find("/a")).toBeUndefined();
  expect(table.allocate("/b")).toBe(id);
  expect([table.double(id, CZXID), table.int(id, VERSION), table.data(id)]).toEqual([
    0,
    0,
    undefined,
  ]);
  expect(table.int(id, FIRST_CHILD)).toBe(NO_ZNODE);
});

test("fields stay separate across chunks", () => {
  const table = new ZnodeTable();
  const ids = Array.from({ length: 10_000 }, (_, at) => table.allocate(`/${at}`));
  for (const id of ids) {
    table.setDouble(id, CZXID, id * 2 ** 33);
    table.setInt(id, VERSION, id + 7);
  }
  for (const id of ids) {
    expect(table.double(id, CZXID)).toBe(id * 2 ** 33);
    expect(table.int(id, VERSION)).toBe(id + 7);
    expect(table.pathOf(id)).toBe(`/${id}`);
  }
});

test("siblings keep their order when any is unlinked", async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(7), { maxLength: 40 }), (steps) => {
      const table = new ZnodeTable();
      const root = table.allocate("/");
      const expected: string[] = [];
      for (const step of steps) {
        const path = `/${step}`;
        const id = table.find(path);
        if (id === undefined) {
          table.link(table.allocate(path), root);
          expected.push(path);
        } else {
          table.unlink(id);
          table.unindex(id);
          table.free(id);
          expected.splice(expected.indexOf(path), 1);
        }
        expect(childrenOf(table, root)).toEqual(expected);
        expect(table.int(root, CHILD_COUNT)).toBe(expected.length);
      }
    }),
  );
});

test("restoring an image restores links and data", () => {
  const table = new ZnodeTable();
  const root = table.allocate("/");
  const id = table.allocate("/a");
  table.link(id, root);
  table.setData(id, "before");
  const images = [table.saveImage(root), table.saveImage(id)];
  table.setData(id, "after");
  table.setInt(id, VERSION, 3);
  table.unlink(id);
  table.unindex(id);
  table.reindex(id);
  for (const image of images) table.restore(image);
  expect([table.data(id), table.int(id, VERSION), childrenOf(table, root)]).toEqual([
    "before",
    0,
    ["/a"],
  ]);
});

test("relinkAll sorts siblings into creation order", () => {
  const table = new ZnodeTable();
  const root = table.allocate("/");
  for (const [path, czxid, opIndex] of [
    ["/a", 9, 0],
    ["/b", 5, 1],
    ["/c", 5, 0],
  ] as const) {
    const id = table.allocate(path);
    table.link(id, root);
    table.setDouble(id, CZXID, czxid);
    table.setInt(id, OP_INDEX, opIndex);
  }
  table.relinkAll();
  expect(childrenOf(table, root)).toEqual(["/c", "/b", "/a"]);
});

test("takeDirty returns a changed znode once, and a freed one never", () => {
  const table = new ZnodeTable();
  const [one, other] = [table.allocate("/a"), table.allocate("/b")];
  for (const id of [one, other, one]) table.markDirty(id);
  table.unindex(other);
  table.free(other);
  expect(table.takeDirty()).toEqual([one]);
  expect(table.takeDirty()).toEqual([]);
});

const EXTENDED = { ...DEFAULT_SETTINGS, extendedTypes: true };

test.each([
  [NO_OWNER, "none", 0n],
  [2 ** 33 + 7, "session", BigInt(2 ** 33 + 7)],
  [CONTAINER_OWNER, "container", 0n],
  [ttlOwner(1), "ttl", 0n],
  [ttlOwner(MAX_TTL), "ttl", 0n],
])("owner %i has kind %s and ephemeralOwner %s", (owner, kind, ephemeralOwner) => {
  expect(ownerKind(owner)).toBe(kind);
  expect(statOwner(owner, EXTENDED)).toBe(ephemeralOwner);
  expect(isEphemeral(owner, EXTENDED)).toBe(kind === "session");
});

test("a TTL round-trips through the owner field", () => {
  for (const ttl of [1, 2, 1000, MAX_TTL]) expect(ttlOf(ttlOwner(ttl))).toBe(ttl);
});

test("a TTL owner looks like a session once extended types are disabled", () => {
  const owner = ttlOwner(0x12345);
  expect(isEphemeral(owner, DEFAULT_SETTINGS)).toBe(true);
  expect(BigInt.asUintN(64, statOwner(owner, DEFAULT_SETTINGS))).toBe(0xff00000000012345n);
  expect(isEphemeral(CONTAINER_OWNER, DEFAULT_SETTINGS)).toBe(false);
});

test("packed bytes round-trip at any size", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 9000 }), (bytes) => {
      const packed = packBytes(bytes);
      expect(packedSize(packed)).toBe(bytes.byteLength);
      expect(Buffer.from(unpackBytes(packed) ?? []).equals(bytes)).toBe(true);
    }),
  );
});

test("null data is distinct from empty data", () => {
  expect(unpackBytes(packBytes(undefined))).toBeUndefined();
  expect(packedSize(undefined)).toBe(0);
  expect(unpackBytes(packBytes(new Uint8Array(0)))?.byteLength).toBe(0);
});

test.each([10, 5000])("packing %i bytes copies them", (size) => {
  const bytes = Buffer.alloc(size, 1);
  const packed = packBytes(bytes);
  bytes.fill(2);
  expect(unpackBytes(packed)?.every((byte) => byte === 1)).toBe(true);
});

describe("the tree digest", () => {
  function hashOf(work: (hasher: Hasher) => void): { a: number; b: number } {
    const hasher = new Hasher();
    hasher.reset();
    work(hasher);
    hasher.finish();
    return { a: hasher.a, b: hasher.b };
  }

  test("the sum is order-independent, and subtraction undoes addition", async () => {
    const numbers = fc.array(fc.maxSafeInteger(), { maxLength: 20 });
    await fc.assert(
      fc.property(numbers, numbers, (remaining, deleted) => {
        const hashes = remaining.map((value) => hashOf((hasher) => hasher.number(value)));
        const removed = deleted.map((value) => hashOf((hasher) => hasher.number(value)));
        const [one, other] = [
          { a: 0, b: 0 },
          { a: 0, b: 0 },
        ];
        for (const hash of hashes) addHash(one, hash);
        for (const hash of [...removed, ...hashes.toReversed()]) addHash(other, hash);
        for (const hash of removed) subtractHash(other, hash);
        expect(toDigest(other)).toBe(toDigest(one));
      }),
    );
  });

  const DIFFERENT: [string, (hasher: Hasher) => void, (hasher: Hasher) => void][] = [
    ["strings", (hasher) => hasher.text("/a"), (hasher) => hasher.text("/b")],
    ["string lengths", (hasher) => hasher.text("a"), (hasher) => hasher.text("a\0")],
    ["character orders", (hasher) => hasher.text("abc"), (hasher) => hasher.text("acb")],
    [
      "bytes",
      (hasher) => hasher.bytes(Uint8Array.of(1)),
      (hasher) => hasher.bytes(Uint8Array.of(2)),
    ],
    [
      "trailing zeros",
      (hasher) => hasher.bytes(new Uint8Array(4)),
      (hasher) => hasher.bytes(new Uint8Array(5)),
    ],
    ["upper 32 bits", (hasher) => hasher.number(1), (hasher) => hasher.number(2 ** 32 + 1)],
    ["signs", (hasher) => hasher.number(-1), (hasher) => hasher.number(2 ** 32 - 1)],
  ];

  test.each(DIFFERENT)("different %s have different hashes", (_, left, right) => {
    expect(hashOf(left).a).not.toBe(hashOf(right).a);
    expect(hashOf(left).b).not.toBe(hashOf(right).b);
  });

  test("100,000 consecutive numbers do not collide", () => {
    const digests = new Set<bigint>();
    for (let value = 0; value < 100_000; value++) {
      digests.add(toDigest(hashOf((hasher) => hasher.number(value))));
    }
    expect(digests.size).toBe(100_000);
  });

  test("hashing bytes equals hashing their words, at any alignment", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 70 }), fc.nat(3), (bytes, offset) => {
        const placed = new Uint8Array(offset + bytes.length);
        placed.set(bytes, offset);
        const expected = hashOf((hasher) => {
          hasher.word(bytes.length);
          const aligned = bytes.length - (bytes.length % 4);
          const buffer = Buffer.from(bytes);
          for (let at = 0; at < aligned; at += 4) hasher.word(buffer.readInt32LE(at));
          for (const byte of bytes.subarray(aligned)) hasher.word(byte);
        });
        expect(hashOf((hasher) => hasher.bytes(placed.subarray(offset)))).toEqual(expected);
      }),
    );
  });
});

describe("SessionTable", () => {
  function createTable() {
    const sum = { a: 0, b: 0 };
    return { sum, table: new SessionTable(sum, new Hasher()) };
  }

  function session(id: number, fields: Partial<Session> = {}): Session {
    return {
      id,
      password: new Uint8Array(16),
      creator: { serverId: 1, connection: id },
      timeoutMs: 4000,
      serverId: 1,
      connection: id,
      lastSequence: 0,
      ephemeralsLog2: 0,
      ephemerals: new Set(),
      ...fields,
    };
  }

  test("a session is found by id and by creator until it is removed", () => {
    const { table } = createTable();
    const added = session(5);
    table.add(added);
    expect(table.find(5)).toBe(added);
    expect(table.findByCreator({ serverId: 1, connection: 5 })).toBe(added);
    table.move(added, { serverId: 2, connection: 9 }, 8000);
    expect(table.findByCreator({ serverId: 1, connection: 5 }), "also after moving").toBe(added);
    table.remove(added);
    expect([
      table.find(5),
      table.findByCreator({ serverId: 1, connection: 5 }),
      table.count,
    ]).toEqual([undefined, undefined, 0]);
  });

  test("moving a session resets its sequence", () => {
    const { table } = createTable();
    const added = session(5);
    table.add(added);
    table.setLastSequence(added, 17);
    table.move(added, { serverId: 2, connection: 9 }, 8000);
    expect(added).toMatchObject({ serverId: 2, connection: 9, lastSequence: 0, timeoutMs: 8000 });
  });

  test("the digest depends only on the current sessions", () => {
    const [one, other] = [createTable(), createTable()];
    const [first, second] = [session(5), session(5)];
    one.table.add(first);
    one.table.setLastSequence(first, 3);
    other.table.add(session(6));
    other.table.add(second);
    other.table.setLastSequence(second, 2);
    expect(toDigest(other.sum)).not.toBe(toDigest(one.sum));
    other.table.setLastSequence(second, 3);
    other.table.remove(other.table.find(6) as Session);
    expect(toDigest(other.sum)).toBe(toDigest(one.sum));
    one.table.remove(first);
    expect(toDigest(one.sum)).toBe(0n);
  });

  test("takeDirty returns each changed or removed session once", () => {
    const { table } = createTable();
    const [remaining, deleted] = [session(5), session(6)];
    for (const each of [remaining, deleted]) table.add(each);
    table.takeDirty();
    table.setLastSequence(remaining, 1);
    table.setLastSequence(remaining, 2);
    table.remove(deleted);
    expect(table.takeDirty()).toEqual([5, 6]);
    expect(table.takeDirty()).toEqual([]);
  });

  test("a session with ephemeral znodes cannot be removed", () => {
    const { table } = createTable();
    const added = session(5);
    table.add(added);
    table.addEphemeral(added, 3);
    expect(added.ephemeralsLog2).toBe(4);
    expect(() => table.remove(added)).toThrow("still owns ephemeral znodes");
  });
});
