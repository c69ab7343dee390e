/** Expected results are those of Apache ZooKeeper 3.9, except for createContainer without its flags. */
import { describe, expect, test } from "vitest";
import type { MultiOp } from "../../../cluster/zookeeper/protocol/multi-records.ts";
import { computeDigest } from "../../../monitor/tree/tree.ts";
import { ACL } from "../../../monitor/tree/znode.ts";
import { createFields, withSession } from "./tree-fixture.ts";

const create = (path: string, flags = 0): MultiOp => ({
  type: "create",
  ...createFields({ flags }),
  path,
});
const remove = (path: string, version = -1): MultiOp => ({ type: "delete", path, version });
const check = (path: string, version = -1): MultiOp => ({ type: "check", path, version });
const set = (path: string, version = -1): MultiOp => ({
  type: "setData",
  path,
  data: Buffer.from("x"),
  version,
});

function populated(settings = {}) {
  const { fixture, client } = withSession({ settings });
  fixture.create(client, "/a");
  return { fixture, client, multi: (...ops: MultiOp[]) => fixture.write(client, "multi", ops) };
}

test("all operations apply in one transaction, each seeing the previous ones", () => {
  const { fixture, client, multi } = populated();
  const before = fixture.zxid;
  const ops = [create("/b"), create("/b/c"), set("/b/c", 0), check("/b/c", 1), remove("/a", 0)];
  const { response, outcome } = multi(...ops);
  expect(response?.map(({ type }) => type)).toEqual([
    "create",
    "create",
    "setData",
    "check",
    "delete",
  ]);
  expect(fixture.zxid).toBe(before + 1);
  expect(fixture.stat(client, "/b")).toMatchObject({ czxid: fixture.zxid, pzxid: fixture.zxid });
  expect(fixture.stat(client, "/b/c")).toMatchObject({ mzxid: fixture.zxid, version: 1 });
  expect(outcome.triggers.map(({ type, path }) => `${type} ${path}`)).toEqual([
    "nodeCreated /b",
    "nodeChildrenChanged /",
    "nodeCreated /b/c",
    "nodeChildrenChanged /b",
    "nodeDataChanged /b/c",
    "nodeDeleted /a",
    "nodeChildrenChanged /",
  ]);
});

test("a failed multi replies OK with per-operation errors", () => {
  const { fixture, client, multi } = populated();
  const before = fixture.stat(client, "/a");
  const ops = [set("/a"), create("/b"), check("/none"), create("/c"), remove("/none")];
  const { error, response, outcome } = multi(...ops);
  expect(error).toBe("OK");
  expect(response).toEqual([0, 0, -101, -2, -2].map((err) => ({ type: "error", err })));
  expect(outcome.triggers).toEqual([]);
  expect(fixture.stat(client, "/a")).toEqual(before);
  expect(fixture.read(client, "exists", { path: "/b", watch: false }).errorName).toBe("NONODE");
  expect(fixture.zxid, "still consumes a zxid").toBe(outcome.zxid);
});

test("an empty multi succeeds", () => {
  const { multi } = populated();
  expect(multi().response).toEqual([]);
});

describe("creates inside a multi", () => {
  test.each([
    ["create2 returns a Stat", { ...create("/x"), type: "create2" }, "create2", "plain"],
    ["create returns no Stat", create("/x"), "create", "plain"],
    ["the flags select a container", create("/x", 4), "create2", "container"],
    [
      "createContainer without the flags",
      { ...create("/x"), type: "createContainer" },
      "create",
      "plain",
    ],
    [
      "createTTL without the flags",
      { ...create("/x"), type: "createTTL", ttl: 5 },
      "create",
      "plain",
    ],
    ["createTTL", { ...create("/x", 5), type: "createTTL", ttl: 5 }, "create2", "ttl"],
  ])("%s", (_, op, result, kind) => {
    const { fixture, multi } = populated({ extendedTypes: true });
    const { response } = multi(op as MultiOp);
    expect(response?.[0]?.type).toBe(result);
    const { containers, ttls } = fixture.tree;
    expect([containers.size, ttls.size]).toEqual([
      Number(kind === "container"),
      Number(kind === "ttl"),
    ]);
  });

  test("sequential numbers advance within the multi", () => {
    const { multi } = populated();
    const { response } = multi(create("/a/n", 2), create("/a/n", 2), create("/a/m", 3));
    expect(response?.map((result) => (result.type === "create" ? result.path : ""))).toEqual([
      "/a/n0000000000",
      "/a/n0000000001",
      "/a/m0000000002",
    ]);
  });
});

describe("a malformed multi", () => {
  const read: MultiOp = { type: "getData", path: "/a", watch: false };
  test.each([
    ["a read", [read]],
    ["a read among writes", [create("/b"), read]],
    ["a TTL flag without a TTL", [create("/b"), create("/c", 5)]],
    ["an invalid flag after a failure", [check("/none"), create("/c", 7)]],
  ])("%s", (_, ops) => {
    const { fixture, client, multi } = populated({ extendedTypes: true });
    expect(multi(...ops).error).toBe("MARSHALLINGERROR");
    expect(fixture.read(client, "exists", { path: "/b", watch: false }).errorName).toBe("NONODE");
  });
});

test("an ephemeral znode created in the same multi cannot have children", () => {
  const { multi } = populated();
  const { response } = multi(create("/e", 1), create("/e/x"));
  expect(response?.[1]).toEqual({ type: "error", err: -108 });
});

test("a failed multi changes the digest like any other failed write", () => {
  const [failing, other] = [populated(), populated()];
  failing.multi(create("/b", 1), set("/a"), remove("/a"), create("/a"), check("/none"));
  other.fixture.write(other.client, "check", { path: "/none", version: 0 });
  expect(computeDigest(failing.fixture.tree)).toBe(computeDigest(other.fixture.tree));
});

describe("the ACL budget of a multi", () => {
  /** Each "auth" entry expands to about 48 KiB. */
  function withManyIdentities() {
    const { fixture, client, multi } = populated();
    for (let at = 0; at < 48; at++) {
      client.identities.push({ scheme: "digest", id: `${at}:${"x".repeat(1_000)}` });
    }
    const acl = [{ perms: 31, id: { scheme: "auth", id: "" } }];
    const ops = (count: number): MultiOp[] =>
      Array.from({ length: count }, (_, at) => ({
        type: "create",
        ...createFields({ flags: 0 }),
        acl,
        path: `/n${at}`,
      }));
    return { fixture, client, multi, ops };
  }

  test("limits the expansion of auth", () => {
    const { fixture, multi, ops } = withManyIdentities();
    expect(multi(...ops(1)).response?.map(({ type }) => type)).toEqual(["create"]);
    const { count } = fixture.tree.znodes;
    const rejected = multi(...ops(6).slice(1));
    expect(rejected.response?.map((result) => "err" in result && result.err)).toEqual([
      0, -114, -2, -2, -2,
    ]);
    expect(fixture.tree.znodes.count).toBe(count);
  });

  test("always allows explicitly listed ACLs", () => {
    const { fixture, multi, ops, client } = withManyIdentities();
    const acl = client.identities.slice(1).map((id) => ({ perms: 31, id }));
    const explicit = ops(20).map((op) => ({ ...op, acl }) as MultiOp);
    expect(multi(...explicit).response?.map(({ type }) => type)).toEqual(Array(20).fill("create"));
    expect(
      fixture.tree.acls.get(fixture.tree.znodes.int(fixture.tree.znodes.find("/n0") ?? 0, ACL))
        .list,
    ).toEqual(acl);
  });
});
