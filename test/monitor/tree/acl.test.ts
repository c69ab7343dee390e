/** Expected results are those of Apache ZooKeeper 3.8.0. */
import { describe, expect, test } from "vitest";
import { type Acl, digestId, OPEN_ACL, READ_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { findZnode, isValidPath, mayAccess, parentPathOf } from "../../../monitor/tree/access.ts";
import {
  AclTable,
  fixupAcl,
  isAddressPattern,
  isAllowed,
  MAX_ACL_BYTES,
  MAX_ACL_ENTRIES,
  matchesAddress,
  OPEN_ACL_ID,
  withoutHashes,
} from "../../../monitor/tree/acl.ts";
import type { Identity } from "../../../monitor/tree/batch.ts";
import { DEFAULT_SETTINGS } from "../../../monitor/tree/settings.ts";
import { withSession } from "./tree-fixture.ts";

const acl = (scheme: string, id: string, perms = 31): Acl => ({ perms, id: { scheme, id } });
const BOB = digestId("bob:pw");
const ip: Identity = { scheme: "ip", id: "127.0.0.1" };
const bob: Identity = { scheme: "digest", id: BOB };
const SUPER: Identity = { scheme: "super", id: "" };

describe("isAllowed", () => {
  const cases: [string, readonly Acl[], readonly Identity[], number, boolean][] = [
    ["an empty list allows everything", [], [], 31, true],
    ["world:anyone matches any client", [acl("world", "anyone", 1)], [], 1, true],
    ["world:anyone grants only its permissions", [acl("world", "anyone", 1)], [], 2, false],
    ["any one of the requested permissions suffices", [acl("world", "anyone", 16)], [], 17, true],
    ["other world ids match no client", [acl("world", "bob")], [ip], 1, false],
    ["digest matches by hash", [acl("digest", BOB)], [ip, bob], 31, true],
    ["digest does not match another hash", [acl("digest", "bob:x")], [ip, bob], 1, false],
    ["ip matches by address", [acl("ip", "127.0.0.1")], [ip], 1, true],
    ["ip matches by prefix", [acl("ip", "127.0.0.0/8")], [ip], 1, true],
    ["ip does not match another prefix", [acl("ip", "10.0.0.0/8")], [ip], 1, false],
    [
      "any matching entry suffices",
      [acl("ip", "10.0.0.1"), acl("digest", BOB)],
      [ip, bob],
      1,
      true,
    ],
    ["super is always allowed", [acl("digest", "nobody:x", 0)], [SUPER], 31, true],
    [
      "an unknown scheme matches no client",
      [acl("foo", "x")],
      [{ scheme: "foo", id: "x" }],
      1,
      false,
    ],
  ];
  test.each(cases)("%s", (_, list, identities, perm, allowed) => {
    expect(isAllowed(list, { perm, identities, settings: DEFAULT_SETTINGS })).toBe(allowed);
  });

  test("skipACL allows everything", () => {
    const settings = { ...DEFAULT_SETTINGS, skipAcl: true };
    expect(isAllowed([acl("digest", "x:y")], { perm: 1, identities: [], settings })).toBe(true);
  });
});

describe("fixupAcl", () => {
  const cases: [string, readonly Acl[], readonly Acl[] | undefined][] = [
    ["an empty list", [], undefined],
    ["world:anyone", [acl("world", "anyone", 3)], [acl("world", "anyone", 3)]],
    ["a world id other than anyone", [acl("world", "me")], undefined],
    ["an unknown scheme", [acl("foo", "x")], undefined],
    ["super, which is not an ACL scheme", [acl("super", "")], undefined],
    ["a digest of two parts", [acl("digest", "bob:x")], [acl("digest", "bob:x")]],
    ["a digest without a hash", [acl("digest", "bob:")], undefined],
    ["a digest without a colon", [acl("digest", "bob")], undefined],
    ["a digest of three parts", [acl("digest", "bob:x:y")], undefined],
    ["a digest without a user", [acl("digest", ":x")], [acl("digest", ":x")]],
    ["a digest with trailing colons", [acl("digest", "b:x::")], [acl("digest", "b:x::")]],
    ["only colons", [acl("digest", "::")], undefined],
    ["an address", [acl("ip", "1.2.3.4/24")], [acl("ip", "1.2.3.4/24")]],
    ["an incomplete address", [acl("ip", "1.2.3")], undefined],
    ["one bad entry among good ones", [...OPEN_ACL, acl("foo", "x")], undefined],
    ["a duplicate entry", [acl("ip", "1.2.3.4"), acl("ip", "1.2.3.4")], [acl("ip", "1.2.3.4")]],
    [
      "the same id with different permissions",
      [...OPEN_ACL, acl("world", "anyone", 1)],
      [...OPEN_ACL, acl("world", "anyone", 1)],
    ],
    [
      "auth, which expands to the client's digest identities",
      [acl("auth", "any", 5)],
      [acl("digest", BOB, 5)],
    ],
  ];
  test.each(cases)("%s", (_, list, fixed) => {
    expect(fixupAcl(list, [SUPER, ip, bob], DEFAULT_SETTINGS)).toEqual(fixed);
  });

  test("auth is invalid for a client with only an ip identity", () => {
    expect(fixupAcl([acl("auth", "")], [ip], DEFAULT_SETTINGS)).toBeUndefined();
  });
});

describe("an ACL is rejected", () => {
  const addresses = (count: number) =>
    Array.from({ length: count }, (_, at) => acl("ip", `10.0.${at >> 8}.${at & 0xff}`));
  const large = (size: number) => [acl("digest", `${"u".repeat(size - "digest:x".length)}:x`)];
  const auths = (count: number) => Array.from({ length: count }, (_, at) => acl("auth", "", at));
  const many = Array.from({ length: 16 }, (_, at) => ({ ...bob, id: `${at}:x` }));
  const cases: [string, readonly Acl[], readonly Acl[]][] = [
    ["with too many entries", addresses(MAX_ACL_ENTRIES), addresses(MAX_ACL_ENTRIES + 1)],
    ["with too many bytes", large(MAX_ACL_BYTES), large(MAX_ACL_BYTES + 1)],
    [
      "when auth expands to too many entries",
      auths(MAX_ACL_ENTRIES / 16),
      auths(MAX_ACL_ENTRIES / 16 + 1),
    ],
  ];
  test.each(cases)("%s", (_, largestValid, tooLarge) => {
    expect(fixupAcl(largestValid, many, DEFAULT_SETTINGS)).toBeDefined();
    expect(fixupAcl(tooLarge, many, DEFAULT_SETTINGS)).toBeUndefined();
  });
});

test("withoutHashes masks only password hashes", () => {
  const list = [acl("digest", BOB, 1), acl("ip", "1.2.3.4"), acl("digest", "a:b:c")];
  expect(withoutHashes(list)).toEqual([
    acl("digest", "bob:x", 1),
    acl("ip", "1.2.3.4"),
    acl("digest", "a:x"),
  ]);
});

const digest = (id: string) => [acl("digest", id)];

test("the open ACL is always present with a fixed id", () => {
  const table = new AclTable();
  expect(table.acquire([...OPEN_ACL])).toBe(OPEN_ACL_ID);
  table.release(OPEN_ACL_ID);
  expect(table.get(OPEN_ACL_ID).list).toEqual(OPEN_ACL);
});

test("equal ACLs share an id until the last reference is released", () => {
  const table = new AclTable();
  const first = table.acquire(digest("a:x"));
  expect(table.acquire(digest("a:x"))).toBe(first);
  expect(table.count).toBe(2);
  table.release(first);
  expect(table.get(first).list).toEqual(digest("a:x"));
  table.release(first);
  expect(table.count).toBe(1);
  expect(() => table.get(first)).toThrow("is missing");
  expect(table.acquire(READ_ACL), "a freed id is reused").toBe(first);
});

test("ACL hashes depend only on the content", () => {
  const [one, other] = [new AclTable(), new AclTable()];
  other.acquire(READ_ACL);
  const ids = [one.acquire(digest("a:x")), other.acquire(digest("a:x"))] as const;
  expect(ids[0]).not.toBe(ids[1]);
  expect(one.get(ids[0]).hashA).toBe(other.get(ids[1]).hashA);
  expect(one.get(ids[0]).hashB).toBe(other.get(ids[1]).hashB);
});

test.each([
  ["order", [...digest("a:x"), ...READ_ACL], [...READ_ACL, ...digest("a:x")]],
  ["the boundary between scheme and id", [acl("ab", "c")], [acl("a", "bc")]],
  ["permissions", [acl("a", "b", 1)], [acl("a", "b", 2)]],
])("ACLs that differ in %s get different ids", (_, left, right) => {
  const table = new AclTable();
  expect(table.acquire(left)).not.toBe(table.acquire(right));
});

const WITH_IPV6 = { ipv6Acls: true };

describe("ip pattern syntax", () => {
  test.each([
    ["1.2.3.4", true],
    ["1.2.3.4/0", true],
    ["1.2.3.4/32", true],
    ["1.2.3.4/+8", true],
    ["+1.-0.3.4", true],
    ["1.2.3.4/33", false],
    ["1.2.3.4/-1", false],
    ["1.2.3.4/", false],
    ["1.2.3.4/8/8", false],
    ["1.2.3", false],
    ["1.2.3.4.", false],
    ["1.2.3.256", false],
    ["1.2.3.4 ", false],
    ["", false],
    ["localhost", false],
    ["::1", true],
    ["fe80::1/64", true],
    ["1:2:3:4:5:6:7:8/128", true],
    ["1:2:3:4:5:6:7:8/129", false],
    ["1:2:3:4:5:6:7", false],
    ["1:2:3:4:5:6:7::8", false],
    ["::1::", false],
    ["::12345", false],
    ["::g", false],
    [":::", false],
    ["::", true],
  ])("%j: %s", (pattern, valid) => {
    expect(isAddressPattern(pattern, WITH_IPV6)).toBe(valid);
  });

  test("IPv6 is rejected when disabled, as in ZooKeeper 3.8", () => {
    expect(isAddressPattern("::1", { ipv6Acls: false })).toBe(false);
    expect(matchesAddress("::1", "::1", { ipv6Acls: false })).toBe(false);
    expect(isAddressPattern("1.2.3.4", { ipv6Acls: false })).toBe(true);
  });
});

describe("ip pattern matching", () => {
  test.each([
    ["10.1.2.3", "10.1.2.3", true],
    ["10.1.2.3", "10.1.2.4", false],
    ["10.1.2.3", "10.0.0.0/8", true],
    ["10.1.2.3", "10.1.2.2/31", true],
    ["10.1.2.3", "10.1.2.4/31", false],
    ["10.129.2.3", "10.128.0.0/9", true],
    ["10.127.2.3", "10.128.0.0/9", false],
    ["10.1.2.3", "192.168.0.0/0", true],
    ["fe80::1:2", "fe80::/10", true],
    ["fec0::1:2", "fe80::/10", false],
    ["0:0:0:0:0:0:0:1", "::1", true],
    ["::1", "0.0.0.0/0", false],
    ["10.1.2.3", "::/0", false],
    ["nonsense", "10.0.0.0/8", false],
    ["10.1.2.3", "nonsense", false],
  ])("%s against %s: %s", (address, pattern, matches) => {
    expect(matchesAddress(address, pattern, WITH_IPV6)).toBe(matches);
  });
});

describe("the parent path", () => {
  test.each([
    ["/a", ""],
    ["/a/b", "/a"],
    ["//a", "/"],
    ["/a/", "/a"],
    ["x/y", "x"],
    ["a", undefined],
    ["", undefined],
    ["/a/\0", undefined],
  ])("of %j is %j", (path, parent) => {
    expect(parentPathOf(path)).toBe(parent);
  });
});

test("the empty path is not a valid path", () => {
  expect(isValidPath("")).toBe(false);
  expect(isValidPath("/")).toBe(true);
  expect(isValidPath("/a/..")).toBe(false);
});

test("access depends on the znode's ACL and the settings", () => {
  const { fixture, client } = withSession();
  fixture.create(client, "/a", { acl: [{ perms: 1, id: { scheme: "world", id: "anyone" } }] });
  const id = findZnode(fixture.tree, "/a") ?? -1;
  expect(mayAccess(fixture.tree, id, { identities: [], perm: 1 })).toBe(true);
  expect(mayAccess(fixture.tree, id, { identities: [], perm: 2 })).toBe(false);
  fixture.settings({ skipAcl: true });
  expect(mayAccess(fixture.tree, id, { identities: [], perm: 2 })).toBe(true);
});
