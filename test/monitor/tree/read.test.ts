/** Expected results are those of Apache ZooKeeper 3.9. */

import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { digestId } from "../../../cluster/zookeeper/protocol/acl.ts";
import type { MultiOp } from "../../../cluster/zookeeper/protocol/multi-records.ts";
import {
  cloneCapacityLog2,
  concurrentCapacityLog2,
  grownCapacityLog2,
  iterationOrder,
  javaHash,
  javaIdHash,
  MIN_CHILDREN_LOG2,
} from "../../../monitor/tree/java-order.ts";
import {
  childNames,
  descendantCount,
  MAX_MULTI_READ_BYTES,
  read,
  statOf,
} from "../../../monitor/tree/read.ts";
import { isSystemPath } from "../../../monitor/tree/system-nodes.ts";
import { computeDigest } from "../../../monitor/tree/tree.ts";
import { CVERSION, NO_ZNODE, ROOT } from "../../../monitor/tree/znode.ts";
import { errorNameOf, TreeFixture, withSession } from "./tree-fixture.ts";

const BOB = digestId("bob:pw");

function populated() {
  const { fixture, client } = withSession();
  fixture.create(client, "/a", { data: Buffer.from("hello") });
  fixture.create(client, "/a/b", { data: undefined });
  fixture.create(client, "/a/c", { flags: 1 });
  fixture.create(client, "/bob", { acl: [{ perms: 31, id: { scheme: "digest", id: BOB } }] });
  fixture.create(client, "/shown", {
    acl: [
      { perms: 1, id: { scheme: "world", id: "anyone" } },
      { perms: 31, id: { scheme: "digest", id: BOB } },
    ],
  });
  return { fixture, client };
}

const READS = ["exists", "getData", "getChildren", "getChildren2", "getACL"] as const;

describe("errors", () => {
  test.each(READS)("%s of a missing znode is NONODE", (name) => {
    const { fixture, client } = populated();
    expect(fixture.read(client, name, { path: "/none", watch: false }).errorName).toBe("NONODE");
  });

  test.each([
    ["exists", "NOAUTH"],
    ["getData", "NOAUTH"],
    ["getChildren", "NOAUTH"],
    ["getChildren2", "NOAUTH"],
    ["getACL", "NOAUTH"],
    ["getAllChildrenNumber", "NOAUTH"],
  ] as const)("%s without READ permission is %s", (name, error) => {
    const { fixture, client } = populated();
    expect(fixture.read(client, name, { path: "/bob", watch: false }).errorName).toBe(error);
  });

  test("a path with NUL is BADARGUMENTS for exists and NONODE for other reads", () => {
    const { fixture, client } = populated();
    expect(fixture.read(client, "exists", { path: "/\0", watch: false }).errorName).toBe(
      "BADARGUMENTS",
    );
    expect(fixture.read(client, "getData", { path: "/\0", watch: false }).errorName).toBe("NONODE");
  });

  test.each([3, 4, 6, 8, 12, 22, 103, 104])(
    "operation %i without a body is MARSHALLINGERROR",
    (op) => {
      const { fixture, client } = populated();
      const request = { op, body: new Uint8Array(2), identities: [], session: client.session };
      expect(errorNameOf(read(fixture.tree, request).error)).toBe("MARSHALLINGERROR");
      expect(errorNameOf(read(fixture.tree, { ...request, op: 1 }).error)).toBe("UNIMPLEMENTED");
    },
  );
});

describe("watches", () => {
  test.each([
    ["exists", "/a", "data"],
    ["exists", "/none", "exist"],
    ["exists", "/bob", undefined],
    ["getData", "/a", "data"],
    ["getData", "/none", undefined],
    ["getData", "/bob", undefined],
    ["getChildren", "/a", "child"],
    ["getChildren", "/none", undefined],
    ["getChildren2", "/a", "child"],
  ] as const)("%s of %s registers the watch kind %s", (name, path, kind) => {
    const { fixture, client } = populated();
    const expected = kind === undefined ? undefined : { kind, path };
    expect(fixture.read(client, name, { path, watch: true }).watch).toEqual(expected);
    expect(fixture.read(client, name, { path, watch: false }).watch).toBeUndefined();
  });
});

test("getData returns data and Stat, and preserves null", () => {
  const { fixture, client } = populated();
  const { fields } = fixture.read(client, "getData", { path: "/a", watch: false });
  expect(Buffer.from(fields?.data ?? []).toString()).toBe("hello");
  expect(fields?.stat).toEqual(fixture.stat(client, "/a"));
  expect(
    fixture.read(client, "getData", { path: "/a/b", watch: false }).fields?.data,
  ).toBeUndefined();
});

test("getChildren2 includes the Stat, and the empty path is the root", () => {
  const { fixture, client } = populated();
  const { fields } = fixture.read(client, "getChildren2", { path: "", watch: false });
  expect(fields?.children.toSorted()).toEqual(["a", "bob", "shown", "zookeeper"]);
  expect(fields?.children).toEqual(fixture.children(client, "/"));
  expect(fields?.stat).toEqual(fixture.stat(client, "/"));
});

test("getACL shows hashes only to administrators", () => {
  const { fixture, client } = populated();
  const ids = () =>
    fixture.read(client, "getACL", { path: "/shown" }).fields?.acl.map(({ id }) => id.id);
  expect(ids()).toEqual(["anyone", "bob:x"]);
  client.identities = [{ scheme: "digest", id: BOB }];
  expect(ids()).toEqual(["anyone", BOB]);
});

test("getAllChildrenNumber counts all descendants", () => {
  const { fixture, client } = populated();
  const count = (path: string) =>
    fixture.read(client, "getAllChildrenNumber", { path }).fields?.totalNumber;
  expect([count("/"), count(""), count("/a"), count("/a/b")]).toEqual([8, 9, 2, 0]);
});

test.each([
  ["", ["/a/c", "/x"]],
  ["/", ["/a/c", "/x"]],
  [" / ", ["/a/c", "/x"]],
  ["\0\t", ["/a/c", "/x"]],
  [" / /", []],
  ["/a", ["/a/c"]],
  ["/a/", ["/a/c"]],
  ["a", []],
])("getEphemerals under %j", (prefixPath, expected) => {
  const { fixture, client } = populated();
  fixture.create(client, "/x", { flags: 1 });
  const { fields } = fixture.read(client, "getEphemerals", { prefixPath });
  expect([...(fields?.ephemerals ?? [])].sort()).toEqual(expected);
  expect(
    fixture.read(fixture.connect(), "getEphemerals", { prefixPath }).fields?.ephemerals,
  ).toEqual([]);
});

test("getEphemerals trims a long prefix in linear time", () => {
  const { fixture, client } = populated();
  const prefixPath = `${" ".repeat(900_000)}x`;
  expect(fixture.read(client, "getEphemerals", { prefixPath }).fields?.ephemerals).toEqual([]);
});

test("multiRead returns a result per operation", () => {
  const { fixture, client } = populated();
  const ops: MultiOp[] = [
    { type: "getData", path: "/a", watch: true },
    { type: "getChildren", path: "/none", watch: false },
    { type: "getData", path: "/bob", watch: false },
    { type: "getChildren", path: "/a", watch: true },
  ];
  const { fields, watch } = fixture.read(client, "multiRead", ops);
  expect(fields).toMatchObject([
    { type: "getData", stat: fixture.stat(client, "/a") },
    { type: "error", err: -101 },
    { type: "error", err: -102 },
    { type: "getChildren", children: fixture.children(client, "/a") },
  ]);
  expect(watch).toBeUndefined();
  const write: MultiOp = { type: "delete", path: "/a", version: -1 };
  expect(fixture.read(client, "multiRead", [write]).errorName).toBe("MARSHALLINGERROR");
});

test.each(["getData", "getChildren"] as const)(
  "a multiRead that repeats %s on a large znode is rejected",
  (type) => {
    const { fixture, client } = populated();
    fixture.create(client, "/large", { data: new Uint8Array(1 << 20) });
    for (let at = 0; at < 64; at++) fixture.create(client, `/large/${"x".repeat(1 << 14)}${at}`);
    const repeatOp = (count: number): MultiOp[] =>
      Array.from({ length: count }, () => ({ type, path: "/large", watch: false }));
    const count = MAX_MULTI_READ_BYTES >> 20;
    expect(fixture.read(client, "multiRead", repeatOp(count - 1)).errorName).toBe("OK");
    expect(fixture.read(client, "multiRead", repeatOp(count)).errorName).toBe("MARSHALLINGERROR");
  },
);

test("reads change nothing", () => {
  const { fixture, client } = populated();
  const before = computeDigest(fixture.tree);
  for (const name of READS) fixture.read(client, name, { path: "/a", watch: true });
  expect(computeDigest(fixture.tree)).toBe(before);
});

test("childNames lists direct children in HashSet order", () => {
  const { fixture, client } = withSession();
  for (const path of ["/p", "/p/i", "/p/a", "/p/a/x", "/p/b", "/px"]) fixture.create(client, path);
  const id = fixture.tree.znodes.find("/p") ?? NO_ZNODE;
  // "i" and "a" share one of eight buckets, where insertion order applies.
  expect(childNames(fixture.tree, id)).toEqual(["i", "a", "b"]);
  expect(descendantCount(fixture.tree, id)).toBe(4);
  expect(descendantCount(fixture.tree, ROOT)).toBe(9);
});

test("child order reflects that the hash table never shrinks", () => {
  const { fixture, client } = withSession();
  fixture.create(client, "/p");
  for (const name of ["i", "a", "b", "c", "d", "e", "f"]) fixture.create(client, `/p/${name}`);
  for (const name of ["b", "c", "d", "e", "f"]) fixture.delete(client, `/p/${name}`);
  expect(fixture.children(client, "/p")).toEqual(["a", "i"]);
});

test("the reported cversion counts creations and deletions; the stored one only creations", () => {
  const { fixture, client } = withSession();
  expect(statOf(fixture.tree, ROOT)).toMatchObject({ cversion: -1, numChildren: 1 });
  fixture.create(client, "/a");
  fixture.create(client, "/b");
  fixture.delete(client, "/a");
  expect(statOf(fixture.tree, ROOT)).toMatchObject({ cversion: 2, numChildren: 2 });
  expect(fixture.tree.znodes.int(ROOT, CVERSION)).toBe(2);
});

test("the cversion wraps as a signed int", () => {
  const fixture = new TreeFixture();
  fixture.tree.znodes.setInt(ROOT, CVERSION, 2 ** 31 - 1);
  expect(statOf(fixture.tree, ROOT).cversion).toBe(-3);
});

describe("Java's iteration order", () => {
  function sortInJavaOrder(names: readonly string[], log2: number): string[] {
    const hashes = Int32Array.from(names, (name) => javaHash(name));
    return Array.from(iterationOrder(hashes, log2), (at) => names[at] as string);
  }

  test.each([
    ["", 0],
    ["a", 97],
    ["Aa", 2112],
    ["BB", 2112],
    ["zookeeper", 1_600_681_804],
  ])("the hash of %j is Java's, with HashMap's spreading", (text, hash) => {
    expect(javaHash(text)).toBe(hash ^ (hash >>> 16));
  });

  test("the order matches OpenJDK 17 for a shrunken set and its clone", () => {
    // Generated by adding node-%010d for every 37th number from 0, then "zookeeper" and "é", to a
    // HashSet of capacity 8, removing the first 30, and iterating over the set and its clone().
    const numbers = Array.from({ length: 10 }, (_, at) => 37 * (30 + at));
    const names = numbers.map((number) => `node-${String(number).padStart(10, "0")}`);
    const inSet = sortInJavaOrder(
      [...names, "zookeeper", "é"],
      grownCapacityLog2(0, 42, MIN_CHILDREN_LOG2),
    );
    const short = (name: string) => name.replace("node-000000", "");
    expect(inSet.map(short).join(" ")).toBe(
      "1221 1147 1443 1184 1369 1406 1110 1295 1258 zookeeper 1332 é",
    );
    expect(sortInJavaOrder(inSet, cloneCapacityLog2(inSet.length)).map(short).join(" ")).toBe(
      "1221 1110 1295 1258 zookeeper 1147 1443 1332 é 1184 1369 1406",
    );
  });

  test("hashing from an offset equals hashing the substring", () => {
    expect(javaHash("/parent/child", 8)).toBe(javaHash("child"));
  });

  test.each([
    ["world", "anyone", -1514785795],
    ["", "", 17 * 37 * 37],
  ])("the hash of the id %s:%s matches ZooKeeper's Id record", (scheme, id, hash) => {
    expect(javaIdHash({ scheme, id })).toBe(hash ^ (hash >>> 16));
  });

  test.each([
    [1, 4],
    [11, 4],
    [12, 5],
    [23, 5],
    [24, 6],
  ])("a ConcurrentHashMap of %i elements has 2^%i buckets", (count, log2) => {
    expect(concurrentCapacityLog2(count)).toBe(log2);
  });

  test("names are ordered by bucket, then by insertion", () => {
    // a, b and c have the codes 97, 98 and 99; Aa and BB collide in every table.
    expect(sortInJavaOrder(["c", "b", "a"], 3)).toEqual(["a", "b", "c"]);
    expect(sortInJavaOrder(["BB", "Aa"], 3)).toEqual(["BB", "Aa"]);
    expect(sortInJavaOrder(["Aa", "BB"], 3)).toEqual(["Aa", "BB"]);
    expect(sortInJavaOrder(["i", "a"], 3), "105 and 97 share one of 8 buckets").toEqual(["i", "a"]);
    expect(sortInJavaOrder(["i", "a"], 4), "but not one of 16").toEqual(["a", "i"]);
  });

  test.each([
    [0, 0, 3],
    [0, 6, 3],
    [0, 7, 4],
    [0, 12, 4],
    [0, 13, 5],
    [5, 1, 5],
    [4, 100, 8],
  ])("a table of 2^%i buckets with %i elements grows to 2^%i", (log2, count, grown) => {
    expect(grownCapacityLog2(log2, count, MIN_CHILDREN_LOG2)).toBe(grown);
  });

  test.each([
    [0, 0],
    [1, 1],
    [2, 2],
    [3, 3],
    [5, 3],
    [6, 4],
    [11, 4],
    [12, 5],
  ])("a clone of %i elements has 2^%i buckets", (count, log2) => {
    expect(cloneCapacityLog2(count)).toBe(log2);
  });
});

test("a retained reply is not overwritten by later ones", () => {
  const { fixture, client } = withSession();
  fixture.create(client, "/a", { data: Buffer.alloc(3000, 1) });
  const id = assertDefined(fixture.tree.znodes.find("/a"), "the node");
  const replies = Array.from({ length: 20 }, () =>
    fixture.tree.replies.dataAndStat(fixture.tree, id),
  );
  for (const reply of replies) expect(reply).toEqual(replies[0]);
});

const ZERO = {
  czxid: 0,
  mzxid: 0,
  pzxid: 0,
  ctime: 0,
  mtime: 0,
  version: 0,
  ephemeralOwner: 0n,
  dataLength: 0,
};

test.each([
  ["/", { cversion: -1, aversion: 0, numChildren: 1 }],
  ["/zookeeper", { cversion: -2, aversion: 0, numChildren: 2 }],
  ["/zookeeper/quota", { cversion: 0, aversion: 0, numChildren: 0 }],
  ["/zookeeper/config", { cversion: 0, aversion: -1, numChildren: 0 }],
])("%s of a new tree matches a new ZooKeeper", (path, fields) => {
  const fixture = new TreeFixture();
  fixture.batch();
  const { tree } = fixture;
  const client = { session: 1, serverId: 1, connection: 1, sequence: 0, identities: [] };
  expect(fixture.stat(client, path)).toEqual({ ...ZERO, ...fields });
  expect(isSystemPath(path)).toBe(true);
  const perms = path === "/zookeeper/config" ? 1 : 31;
  expect(fixture.read(client, "getACL", { path }).fields?.acl).toEqual([
    { perms, id: { scheme: "world", id: "anyone" } },
  ]);
  expect(tree.znodes.count).toBe(4);
});

test("settings update /zookeeper/config as ZooKeeper does, and fire its watches", () => {
  const { fixture, client } = withSession();
  const config = Buffer.from("server.1=a:1:2:participant\nversion=0");
  const outcome = fixture.settings({ config });
  expect(outcome.triggers).toMatchObject([{ type: "nodeDataChanged", path: "/zookeeper/config" }]);
  const { fields } = fixture.read(client, "getData", { path: "/zookeeper/config", watch: false });
  expect(Buffer.from(fields?.data ?? []).equals(config)).toBe(true);
  expect(fields?.stat).toMatchObject({ version: -1, mzxid: 0, mtime: fixture.wallMs });
  expect(fixture.settings({ config, skipAcl: true }).triggers).toEqual([]);
});

test("only the super user can write /zookeeper/config", () => {
  const { fixture, client } = withSession();
  expect(fixture.set(client, "/zookeeper/config", "x").error).toBe("NOAUTH");
  client.identities = [{ scheme: "super", id: "" }];
  expect(fixture.set(client, "/zookeeper/config", "x").error).toBe("OK");
});
