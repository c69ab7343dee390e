import { expect, test } from "vitest";
import { decode } from "../../../cluster/wire/codec.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/error-codes.ts";
import { batch } from "../../../monitor/tree/batch.ts";
import { usedBytes } from "../../../monitor/tree/quota.ts";
import { metaRow, takeDirtyRows } from "../../../monitor/tree/rows.ts";
import { applyBatch, createTree, digestOf } from "../../../monitor/tree/tree.ts";
import { ZNODE_COUNT_MAX } from "../../../monitor/tree/znode.ts";
import { RowsStore } from "./rows-store.ts";
import { type Client, createFields, World } from "./world.ts";

const QUOTA = { maxBytes: 20_000, clusterDigest: "kelp:right" };
const LARGE_ACL = [{ perms: 31, id: { scheme: "digest", id: `a:${"x".repeat(1_000)}` } }];

function setUp(quota = QUOTA) {
  const world = new World({ settings: { quota } });
  const [stranger, daemon] = [world.connect(), world.connect()];
  stranger.identities.push({ scheme: "digest", id: "kelp:wrong" });
  daemon.identities.push({ scheme: "digest", id: QUOTA.clusterDigest });
  world.create(stranger, "/a", { data: new Uint8Array(10) });
  return { world, stranger, daemon };
}

/** Creates empty nodes until the client is refused, and returns the usage in kB, rounded up. */
function fill(world: World, client: Client): number {
  const errors = Array.from({ length: 100 }, () => world.create(client, "/n", { flags: 2 }).error);
  expect(errors.at(-1)).toBe("QUOTAEXCEEDED");
  return Math.ceil(usedBytes(world.tree) / 1_000);
}

test("the last quarter of the tree is reserved for the cluster", () => {
  const { world, stranger, daemon } = setUp();
  expect([fill(world, stranger), fill(world, daemon)]).toEqual([15, 20]);
});

test("nothing is reserved without a cluster key", () => {
  const { world, stranger } = setUp({ ...QUOTA, clusterDigest: "" });
  expect(fill(world, stranger)).toBe(20);
});

test("the last quarter of the node count is reserved for the cluster", () => {
  const { world, stranger, daemon } = setUp({ ...QUOTA, maxBytes: 2 ** 40 });
  Object.defineProperty(world.tree.znodes, "count", { value: ZNODE_COUNT_MAX * 0.75 });
  expect(world.create(stranger, "/x").error).toBe("SYSTEMERROR");
  expect(world.create(daemon, "/x").error).toBe("OK");
});

test("above the limit, data and ACLs cannot grow, but overwrites and deletes work", () => {
  const { world, stranger } = setUp();
  world.settings({ quota: { ...QUOTA, maxBytes: 1 } });
  expect(world.set(stranger, "/a", "x".repeat(11)).error).toBe("QUOTAEXCEEDED");
  const setAcl = { path: "/a", acl: LARGE_ACL, version: -1 };
  expect(world.write(stranger, "setACL", setAcl).error).toBe("QUOTAEXCEEDED");
  expect(world.set(stranger, "/a", "x".repeat(10)).error).toBe("OK");
  expect(world.delete(stranger, "/a").error).toBe("OK");
  expect(usedBytes(world.tree)).toBe(usedBytes(createTree()));
});

test("a multi that exceeds the limit in total is rolled back", () => {
  const { world, stranger } = setUp();
  const before = usedBytes(world.tree);
  const create = {
    type: "create",
    path: "/n",
    ...createFields({ acl: LARGE_ACL, flags: 2 }),
  } as const;
  const { response } = world.write(stranger, "multi", [
    { type: "delete", path: "/a", version: -1 },
    ...Array.from({ length: 15 }, () => create),
  ]);
  expect(response).toContainEqual({ type: "error", err: ERRORS.QUOTAEXCEEDED });
  expect(usedBytes(world.tree)).toBe(before);
});

test("a tree loaded from rows has the same limit and usage", () => {
  const { world, stranger } = setUp();
  world.write(stranger, "setACL", { path: "/a", acl: LARGE_ACL, version: -1 });
  fill(world, stranger);
  const store = new RowsStore();
  store.write(takeDirtyRows(world.tree, 1));
  const { tree } = store.load();
  expect([tree.settings.quota, usedBytes(tree)]).toEqual([QUOTA, usedBytes(world.tree)]);
});

test("version 1 batches replay without a limit and give the digest in the version 1 meta row", () => {
  const batchV1 =
    "0101000000000000000000000000000000050000000000000001000000060000000001000100000000";
  const metaV1 =
    "01010000000000000001000000010000000000000001000000000000000000000000000000000000000100010000000017492cd5be4e1dd0";
  const tree = createTree();
  applyBatch(tree, decode(batch, Buffer.from(batchV1, "hex")));
  expect(tree.settings.quota).toBeUndefined();
  expect(digestOf(tree)).toBe(decode(metaRow, Buffer.from(metaV1, "hex")).digest);
});
