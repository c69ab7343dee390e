import { expect, test } from "vitest";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import { usedBytes } from "../../../monitor/tree/quota.ts";
import { takeDirtyRecords } from "../../../monitor/tree/snapshot.ts";
import { createTree } from "../../../monitor/tree/tree.ts";
import { MAX_ZNODES } from "../../../monitor/tree/znode.ts";
import { type Client, createFields, SnapshotStore, TreeFixture } from "./tree-fixture.ts";

const QUOTA = { maxBytes: 20_000, clusterDigest: "kelp:right" };
const LARGE_ACL = [{ perms: 31, id: { scheme: "digest", id: `a:${"x".repeat(1_000)}` } }];

function setUp(quota = QUOTA) {
  const fixture = new TreeFixture({ settings: { quota } });
  const [outsider, daemon] = [fixture.connect(), fixture.connect()];
  outsider.identities.push({ scheme: "digest", id: "kelp:wrong" });
  daemon.identities.push({ scheme: "digest", id: QUOTA.clusterDigest });
  fixture.create(outsider, "/a", { data: new Uint8Array(10) });
  return { fixture, outsider, daemon };
}

/** Creates empty znodes until the quota is exceeded, and returns the usage in kB, rounded up. */
function fill(fixture: TreeFixture, client: Client): number {
  const errors = Array.from(
    { length: 100 },
    () => fixture.create(client, "/n", { flags: 2 }).error,
  );
  expect(errors.at(-1)).toBe("QUOTAEXCEEDED");
  return Math.ceil(usedBytes(fixture.tree) / 1_000);
}

test("the last quarter of the tree is reserved for the cluster", () => {
  const { fixture, outsider, daemon } = setUp();
  expect([fill(fixture, outsider), fill(fixture, daemon)]).toEqual([15, 20]);
});

test("nothing is reserved without a cluster key", () => {
  const { fixture, outsider } = setUp({ ...QUOTA, clusterDigest: "" });
  expect(fill(fixture, outsider)).toBe(20);
});

test("the last quarter of the node count is reserved for the cluster", () => {
  const { fixture, outsider, daemon } = setUp({ ...QUOTA, maxBytes: 2 ** 40 });
  Object.defineProperty(fixture.tree.znodes, "count", { value: MAX_ZNODES * 0.75 });
  expect(fixture.create(outsider, "/x").error).toBe("SYSTEMERROR");
  expect(fixture.create(daemon, "/x").error).toBe("OK");
});

test("above the limit, data and ACLs cannot grow, but overwrites and deletes work", () => {
  const { fixture, outsider } = setUp();
  fixture.settings({ quota: { ...QUOTA, maxBytes: 1 } });
  expect(fixture.set(outsider, "/a", "x".repeat(11)).error).toBe("QUOTAEXCEEDED");
  const setAcl = { path: "/a", acl: LARGE_ACL, version: -1 };
  expect(fixture.write(outsider, "setACL", setAcl).error).toBe("QUOTAEXCEEDED");
  expect(fixture.set(outsider, "/a", "x".repeat(10)).error).toBe("OK");
  expect(fixture.delete(outsider, "/a").error).toBe("OK");
  expect(usedBytes(fixture.tree)).toBe(usedBytes(createTree()));
});

test("a multi that exceeds the limit in total is rolled back", () => {
  const { fixture, outsider } = setUp();
  const before = usedBytes(fixture.tree);
  const create = {
    type: "create",
    path: "/n",
    ...createFields({ acl: LARGE_ACL, flags: 2 }),
  } as const;
  const { response } = fixture.write(outsider, "multi", [
    { type: "delete", path: "/a", version: -1 },
    ...Array.from({ length: 15 }, () => create),
  ]);
  expect(response).toContainEqual({ type: "error", err: ERRORS.QUOTAEXCEEDED });
  expect(usedBytes(fixture.tree)).toBe(before);
});

test("a tree loaded from a snapshot has the same limit and usage", () => {
  const { fixture, outsider } = setUp();
  fixture.write(outsider, "setACL", { path: "/a", acl: LARGE_ACL, version: -1 });
  fill(fixture, outsider);
  const store = new SnapshotStore();
  store.write(takeDirtyRecords(fixture.tree, 1));
  const { tree } = store.load();
  expect([tree.settings.quota, usedBytes(tree)]).toEqual([QUOTA, usedBytes(fixture.tree)]);
});
