/** Expected results are those of Apache ZooKeeper 3.8.0. */
import { describe, expect, test } from "vitest";
import { type Acl, OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { CREATE_FLAGS } from "../../../cluster/zookeeper/protocol/records.ts";
import { createMode, findReapable } from "../../../monitor/tree/write.ts";
import { CVERSION, ROOT, VERSION } from "../../../monitor/tree/znode.ts";
import { createFields, errorNameOf, withSession } from "./tree-fixture.ts";

const READ_ONLY: readonly Acl[] = [{ perms: 1, id: { scheme: "world", id: "anyone" } }];
const INVALID_ACL: readonly Acl[] = [{ perms: 31, id: { scheme: "foo", id: "" } }];

function populated(settings = {}) {
  const { fixture, client } = withSession({ settings });
  fixture.create(client, "/a");
  fixture.create(client, "/closed", { acl: READ_ONLY });
  fixture.create(client, "/e", { flags: CREATE_FLAGS.EPHEMERAL });
  return { fixture, client };
}

describe("create error precedence", () => {
  test.each([
    ["unknown flags", "a", { flags: 7, acl: INVALID_ACL }, "BADARGUMENTS"],
    ["negative flags", "/x", { flags: -1 }, "BADARGUMENTS"],
    ["a TTL with extended types disabled", "x", { flags: 5, acl: INVALID_ACL }, "UNIMPLEMENTED"],
    ["a path without a slash", "x", { acl: INVALID_ACL }, "BADARGUMENTS"],
    ["an empty path", "", {}, "BADARGUMENTS"],
    ["an invalid ACL under a missing parent", "/none/x", { acl: INVALID_ACL }, "INVALIDACL"],
    ["an empty ACL", "/x", { acl: [] }, "INVALIDACL"],
    ["a missing parent and an invalid path", "/none//x", {}, "NONODE"],
    ["a relative path", "x/y", {}, "NONODE"],
    ["a forbidden parent and an invalid path", "/closed/..", {}, "NOAUTH"],
    ["an invalid path", "/a/..", {}, "BADARGUMENTS"],
    ["a path with an empty name", "//a", {}, "BADARGUMENTS"],
    ["a path that ends with a slash", "/a/", {}, "BADARGUMENTS"],
    ["a surrogate pair", "/\u{1f600}", {}, "BADARGUMENTS"],
    ["the root", "/", {}, "NODEEXISTS"],
    ["an existing znode", "/a", {}, "NODEEXISTS"],
    ["an ephemeral parent", "/e/x", {}, "NOCHILDRENFOREPHEMERALS"],
    ["three dots, which are a valid name", "/a/...", {}, "OK"],
    ["a container's flags", "/x", { flags: 4 }, "OK"],
    ["null data", "/x", { data: undefined }, "OK"],
    ["a sequential node without a name", "/a/", { flags: 2 }, "OK"],
  ] as const)("%s", (_, path, options, error) => {
    const { fixture, client } = populated();
    expect(fixture.create(client, path, options).error).toBe(error);
  });

  test.each([
    [5, 0, "BADARGUMENTS"],
    [5, -1, "BADARGUMENTS"],
    [5, 2 ** 40, "BADARGUMENTS"],
    [0, 1000, "BADARGUMENTS"],
    [4, 1000, "BADARGUMENTS"],
    // This case crashes Apache ZooKeeper's server.
    [0, -1, "BADARGUMENTS"],
    [5, 2 ** 40 - 1, "OK"],
    [6, 1, "OK"],
  ])("createTTL with flags %i and TTL %i", (flags, ttl, error) => {
    const { fixture, client } = populated({ extendedTypes: true });
    const fields = { ...createFields({ flags }), path: "/x", ttl };
    expect(fixture.write(client, "createTTL", fields).error).toBe(error);
  });
});

describe("create", () => {
  test("sets the Stat as ZooKeeper does and updates the parent", () => {
    const { fixture, client } = populated();
    const { outcome } = fixture.create(client, "/a/b", { data: Buffer.from("xyz") });
    const { zxid } = outcome;
    expect(fixture.stat(client, "/a/b")).toEqual({
      czxid: zxid,
      mzxid: zxid,
      ctime: fixture.wallMs,
      mtime: fixture.wallMs,
      version: 0,
      cversion: 0,
      aversion: 0,
      ephemeralOwner: 0n,
      dataLength: 3,
      numChildren: 0,
      pzxid: zxid,
    });
    expect(fixture.stat(client, "/a")).toMatchObject({ cversion: 1, pzxid: zxid, numChildren: 1 });
    expect(outcome.triggers).toEqual([
      { type: "nodeCreated", path: "/a/b", zxid, acl: OPEN_ACL },
      { type: "nodeChildrenChanged", path: "/a", zxid, acl: OPEN_ACL },
    ]);
  });

  test("triggers child watches on the root", () => {
    const { fixture, client } = populated();
    const { outcome } = fixture.create(client, "/x");
    expect(outcome.triggers[1]).toMatchObject({ type: "nodeChildrenChanged", path: "/" });
  });

  test("makes the session the owner of an ephemeral znode", () => {
    const { fixture, client } = populated();
    const fields = { ...createFields({ flags: 1 }), path: "/x" };
    const { response } = fixture.write(client, "create2", fields);
    expect(response?.stat.ephemeralOwner).toBe(BigInt(client.session));
  });

  test.each([
    ["create", 4, 0],
    ["createContainer", 0, 1],
    ["createContainer", 1, 1],
  ] as const)("%s with flags %i makes %i containers", (name, flags, count) => {
    const { fixture, client } = populated();
    const fields = { ...createFields({ flags }), path: "/x" };
    expect(fixture.write(client, name, fields).error).toBe("OK");
    expect(fixture.tree.containers.size).toBe(count);
    expect(fixture.stat(client, "/x").ephemeralOwner).toBe(0n);
  });
});

describe("sequential znodes", () => {
  test("are numbered by all creations under the parent, including deleted ones", () => {
    const { fixture, client } = populated();
    fixture.create(client, "/a/x");
    fixture.delete(client, "/a/x");
    const first = fixture.create(client, "/a/n-", { flags: CREATE_FLAGS.PERSISTENT_SEQUENTIAL });
    const second = fixture.create(client, "/a/", { flags: CREATE_FLAGS.EPHEMERAL_SEQUENTIAL });
    expect(first.response?.path).toBe("/a/n-0000000001");
    expect(second.response?.path).toBe("/a/0000000002");
  });

  test("stop at the maximum counter, after which pzxid stays unchanged", () => {
    const { fixture, client } = populated();
    const id = fixture.tree.znodes.find("/a") ?? ROOT;
    fixture.tree.znodes.setInt(id, CVERSION, 2 ** 31 - 1);
    const { pzxid } = fixture.stat(client, "/a");
    const result = fixture.create(client, "/a/n", { flags: 2 });
    expect(result.response?.path).toBe("/a/n2147483647");
    expect(fixture.create(client, "/a/n", { flags: 2 }).error).toBe("NODEEXISTS");
    expect(fixture.stat(client, "/a")).toMatchObject({
      pzxid,
      cversion: (2 * (2 ** 31 - 1) - 1) | 0,
    });
  });
});

test("the number of znodes is limited", () => {
  const { fixture, client } = populated();
  Object.defineProperty(fixture.tree.znodes, "count", { value: 16_000_000 });
  expect(fixture.create(client, "/x").error).toBe("SYSTEMERROR");
});

test("a TTL znode cannot have children once extended types are disabled", () => {
  const { fixture, client } = populated({ extendedTypes: true });
  fixture.write(client, "createTTL", { ...createFields({ flags: 5 }), path: "/t", ttl: 1000 });
  expect(fixture.create(client, "/t/x").error).toBe("OK");
  fixture.settings({ extendedTypes: false });
  expect(fixture.create(client, "/t/y").error).toBe("NOCHILDRENFOREPHEMERALS");
});

test("create modes match the protocol's flags", () => {
  expect(createMode(6)).toMatchObject({ hasTtl: true, isSequential: true, isEphemeral: false });
  expect(createMode(7)).toBeUndefined();
});

function withChild() {
  const { fixture, client } = withSession({ settings: { extendedTypes: true } });
  fixture.create(client, "/a");
  fixture.create(client, "/a/b");
  fixture.create(client, "/closed", { acl: [{ perms: 1, id: { scheme: "world", id: "anyone" } }] });
  return { fixture, client };
}

test.each([
  ["/", -1, "BADARGUMENTS"],
  ["/zookeeper", -1, "BADARGUMENTS"],
  ["/zookeeper/quota", -1, "BADARGUMENTS"],
  ["/zookeeper/config", 0, "BADARGUMENTS"],
  ["a", -1, "BADARGUMENTS"],
  ["", -1, "BADARGUMENTS"],
  ["/none/x", -1, "NONODE"],
  ["/closed/x", -1, "NOAUTH"],
  ["/none", -1, "NONODE"],
  ["/a/", -1, "NONODE"],
  ["//a", -1, "NONODE"],
  ["/a", 7, "BADVERSION"],
  ["/a", 0, "NOTEMPTY"],
  ["/a/b", 0, "OK"],
  ["/a/b", -1, "OK"],
])("delete of %j at version %i returns %s", (path, version, error) => {
  const { fixture, client } = withChild();
  expect(fixture.delete(client, path, version).error).toBe(error);
});

test("delete updates the parent's pzxid and cversion", () => {
  const { fixture, client } = withChild();
  const { outcome } = fixture.delete(client, "/a/b");
  const { zxid } = outcome;
  expect(fixture.stat(client, "/a")).toMatchObject({ cversion: 2, pzxid: zxid, numChildren: 0 });
  expect(outcome.triggers).toEqual([
    { type: "nodeDeleted", path: "/a/b", zxid, acl: OPEN_ACL },
    { type: "nodeChildrenChanged", path: "/a", zxid, acl: OPEN_ACL },
  ]);
});

describe("reaping", () => {
  function withReapables() {
    const { fixture, client } = withChild();
    for (const path of ["/new", "/used", "/full"]) {
      fixture.write(client, "createContainer", { ...createFields({ flags: 4 }), path });
    }
    for (const path of ["/used/x", "/full/x"]) fixture.create(client, path);
    fixture.delete(client, "/used/x");
    fixture.write(client, "createTTL", { ...createFields({ flags: 5 }), path: "/ttl", ttl: 1000 });
    return { fixture, client };
  }

  test("finds emptied containers and expired TTL znodes", () => {
    const { fixture } = withReapables();
    const { wallMs } = fixture;
    const container = { path: "/used", kind: "container" };
    expect(findReapable(fixture.tree, { wallMs, maxCount: 9 })).toEqual([container]);
    const later = { wallMs: wallMs + 1001, maxCount: 9 };
    expect(findReapable(fixture.tree, later)).toEqual([container, { path: "/ttl", kind: "ttl" }]);
    expect(findReapable(fixture.tree, { ...later, maxCount: 1 })).toEqual([container]);
  });

  test.each([
    ["/none", "container", "NONODE"],
    ["/full", "container", "NOTEMPTY"],
    ["/new", "container", "BADVERSION"],
    ["/used", "ttl", "BADVERSION"],
    ["/a/b", "container", "BADVERSION"],
    ["/ttl", "ttl", "BADVERSION"],
    ["/used", "container", "OK"],
  ] as const)("is checked again on apply: %s as %s returns %s", (path, kind, error) => {
    const { fixture, client } = withReapables();
    const before = fixture.zxid;
    expect(errorNameOf(fixture.entry({ type: "reap", path, kind }).error)).toBe(error);
    expect(fixture.zxid, "consumes a zxid, as in ZooKeeper").toBe(before + 1);
    expect(fixture.read(client, "exists", { path, watch: false }).errorName).toBe(
      error === "OK" || error === "NONODE" ? "NONODE" : "OK",
    );
  });

  test("skips a TTL znode that was modified meanwhile", () => {
    const { fixture, client } = withReapables();
    fixture.wallMs += 1001;
    fixture.set(client, "/ttl", "again");
    const reap = { type: "reap", path: "/ttl", kind: "ttl" } as const;
    expect(errorNameOf(fixture.entry(reap).error)).toBe("BADVERSION");
    fixture.wallMs += 1001;
    expect(errorNameOf(fixture.entry(reap).error)).toBe("OK");
  });
});

const aclWithPerms = (perms: number): readonly Acl[] => [
  { perms, id: { scheme: "world", id: "anyone" } },
];

function withAclNodes() {
  const { fixture, client } = withSession();
  fixture.create(client, "/a");
  fixture.create(client, "/read", { acl: aclWithPerms(1) });
  fixture.create(client, "/write", { acl: aclWithPerms(2) });
  return { fixture, client };
}

test.each([
  ["", -1, "BADARGUMENTS"],
  ["/a/", -1, "BADARGUMENTS"],
  ["/none", 5, "NONODE"],
  ["/read", 5, "NOAUTH"],
  ["/a", 1, "BADVERSION"],
  ["/a", -2, "BADVERSION"],
  ["/a", 0, "OK"],
  ["/a", -1, "OK"],
  ["/", -1, "OK"],
])("setData of %j at version %i is %s", (path, version, error) => {
  const { fixture, client } = withAclNodes();
  expect(fixture.set(client, path, "x", version).error).toBe(error);
});

test("setData updates version, mzxid and mtime, and returns the Stat", () => {
  const { fixture, client } = withAclNodes();
  const before = fixture.stat(client, "/a");
  const { response, outcome } = fixture.set(client, "/a", "hello");
  const { zxid, triggers } = outcome;
  const changed = { version: 1, mzxid: zxid, mtime: fixture.wallMs, dataLength: 5 };
  expect(response?.stat).toEqual({ ...before, ...changed });
  expect(fixture.stat(client, "/a")).toEqual(response?.stat);
  expect(triggers).toEqual([{ type: "nodeDataChanged", path: "/a", zxid, acl: OPEN_ACL }]);
});

test("null data has length 0 and stays null", () => {
  const { fixture, client } = withAclNodes();
  const { response } = fixture.write(client, "setData", {
    path: "/a",
    data: undefined,
    version: -1,
  });
  expect(response?.stat.dataLength).toBe(0);
  expect(
    fixture.read(client, "getData", { path: "/a", watch: false }).fields?.data,
  ).toBeUndefined();
});

test("the version wraps around", () => {
  const { fixture, client } = withAclNodes();
  const id = fixture.tree.znodes.find("/a") ?? 0;
  fixture.tree.znodes.setInt(id, VERSION, 2 ** 31 - 1);
  expect(fixture.set(client, "/a", "x", 2 ** 31 - 1).response?.stat.version).toBe(-(2 ** 31));
  expect(fixture.set(client, "/a", "x", -(2 ** 31)).response?.stat.version).toBe(1 - 2 ** 31);
});

test.each([
  ["/a/", aclWithPerms(31), -1, "BADARGUMENTS"],
  ["/none", [], -1, "INVALIDACL"],
  ["/none", aclWithPerms(31), -1, "NONODE"],
  ["/write", aclWithPerms(31), 7, "NOAUTH"],
  ["/a", aclWithPerms(31), 7, "BADVERSION"],
  ["/a", aclWithPerms(1), 0, "OK"],
  ["/", aclWithPerms(31), -1, "OK"],
])("setACL of %j to %j at version %i is %s", (path, acl, version, error) => {
  const { fixture, client } = withAclNodes();
  expect(fixture.write(client, "setACL", { path, acl, version }).error).toBe(error);
});

test("setACL changes only aversion and fires no watch", () => {
  const { fixture, client } = withAclNodes();
  const before = fixture.stat(client, "/a");
  const set = fixture.write(client, "setACL", { path: "/a", acl: aclWithPerms(17), version: 0 });
  expect(set.response?.stat).toEqual({ ...before, aversion: 1 });
  expect(set.outcome.triggers).toEqual([]);
  expect(fixture.set(client, "/a", "x").error).toBe("NOAUTH");
});

test.each([
  ["/a/", -1, "BADARGUMENTS"],
  ["/none", -1, "NONODE"],
  ["/write", 0, "NOAUTH"],
  ["/a", 1, "BADVERSION"],
  // Apache ZooKeeper 3.8 drops the connection here.
  ["/a", 0, "OK"],
])("check of %j at version %i is %s", (path, version, error) => {
  const { fixture, client } = withAclNodes();
  const before = fixture.zxid;
  expect(fixture.write(client, "check", { path, version }).error).toBe(error);
  expect(fixture.zxid).toBe(before + 1);
});
