import { expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { OPEN_ACL, READ_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import {
  changeAcl,
  changeData,
  createZnode,
  deleteZnode,
  indexOwner,
  listEphemerals,
  type TreeTransaction,
  unindexOwner,
} from "../../../monitor/tree/mutation.ts";
import type { Tree } from "../../../monitor/tree/state.ts";
import { createTree } from "../../../monitor/tree/tree.ts";
import { NO_ZNODE, OWNER, PZXID, ROOT } from "../../../monitor/tree/znode.ts";
import { createFields, withSession } from "./tree-fixture.ts";

function transaction(zxid: number): TreeTransaction {
  return { zxid, wallMs: 5, opIndex: 0, triggers: [] };
}

function create(tree: Tree, path: string, zxid = 7): number {
  const acl = tree.acls.acquire(OPEN_ACL);
  const node = { path, parent: ROOT, data: Buffer.from(path), acl, owner: 0 };
  return createZnode(tree, transaction(zxid), node);
}

test("the digest depends on the contents, not on the history", () => {
  const sums = new Set<string>();
  const recordSum = (tree: Tree) => sums.add(`${tree.sum.a} ${tree.sum.b}`);
  recordSum(createTree());
  const tree = createTree();
  const id = create(tree, "/a");
  recordSum(tree);
  changeData(tree, transaction(8), id, { data: Buffer.from("x"), version: 1 });
  recordSum(tree);
  changeData(tree, transaction(8), id, { data: undefined, version: 1 });
  recordSum(tree);
  changeData(tree, transaction(8), id, { data: Buffer.alloc(0), version: 1 });
  recordSum(tree);
  changeAcl(tree, id, tree.acls.acquire([]), 0);
  recordSum(tree);
  expect(sums.size).toBe(6);
  changeAcl(tree, id, tree.acls.acquire(OPEN_ACL), 0);
  changeData(tree, transaction(8), id, { data: undefined, version: 1 });
  recordSum(tree);
  expect(sums.size).toBe(6);
});

test("the digest does not depend on the creation order of siblings", () => {
  const [one, other] = [createTree(), createTree()];
  create(one, "/a");
  create(one, "/b");
  create(other, "/b");
  create(other, "/a");
  expect(other.sum).toEqual(one.sum);
});

test("deletion updates dataSize and never lowers the parent's pzxid", () => {
  const tree = createTree();
  const before = tree.dataSize;
  const id = create(tree, "/abc", 9);
  expect(tree.dataSize).toBe(before + 8);
  deleteZnode(tree, transaction(3), id);
  expect(tree.dataSize).toBe(before);
  expect(tree.znodes.double(ROOT, PZXID)).toBe(9);
  expect(tree.removedPaths).toEqual(new Set(["/abc"]));
});

test("a trigger carries its znode's ACL, even on deletion", () => {
  const tree = createTree();
  const acl = tree.acls.acquire(READ_ACL);
  const node = { path: "/r", parent: ROOT, data: undefined, acl, owner: 0 };
  const [creation, deletion] = [transaction(7), transaction(8)];
  const id = createZnode(tree, creation, node);
  deleteZnode(tree, deletion, id);
  const acls = [...creation.triggers, ...deletion.triggers].map((trigger) => trigger.acl);
  expect(acls).toEqual([READ_ACL, OPEN_ACL, READ_ACL, OPEN_ACL]);
});

test("the ephemeral set keeps its capacity after deletions, as in ZooKeeper", () => {
  const { fixture, client } = withSession();
  fixture.create(client, "/n");
  const paths = Array.from({ length: 20 }, (_, at) => `/n/${at}`);
  for (const path of paths) fixture.create(client, path, { flags: 1 });
  const session = assertDefined(fixture.tree.sessions.find(client.session), "the session");
  const { znodes } = fixture.tree;
  expect(
    listEphemerals(fixture.tree, session)
      .map((id) => znodes.pathOf(id))
      .sort(),
  ).toEqual(paths.toSorted());
  for (const path of paths.slice(2)) fixture.delete(client, path);
  expect(session.ephemeralsLog2).toBe(5);
  expect(listEphemerals(fixture.tree, session)).toHaveLength(2);
});

test("the owner indexes track znodes from creation to deletion", () => {
  const { fixture, client } = withSession({ settings: { extendedTypes: true } });
  fixture.create(client, "/e", { flags: 1 });
  fixture.write(client, "createContainer", { ...createFields({}), path: "/c" });
  fixture.write(client, "createTTL", { ...createFields({ flags: 5 }), path: "/t", ttl: 9 });
  const sizes = () => [
    fixture.tree.ephemeralCount,
    fixture.tree.containers.size,
    fixture.tree.ttls.size,
  ];
  expect(sizes()).toEqual([1, 1, 1]);
  for (const path of ["/e", "/c", "/t"]) {
    const id = fixture.tree.znodes.find(path) ?? NO_ZNODE;
    unindexOwner(fixture.tree, id);
    indexOwner(fixture.tree, id);
  }
  expect(sizes()).toEqual([1, 1, 1]);
  for (const path of ["/e", "/c", "/t"]) fixture.delete(client, path);
  expect(sizes()).toEqual([0, 0, 0]);
});

test("an ephemeral znode without a session fails an assertion", () => {
  const { fixture, client } = withSession();
  fixture.create(client, "/a");
  const id = fixture.tree.znodes.find("/a") ?? NO_ZNODE;
  fixture.tree.znodes.setDouble(id, OWNER, 77);
  expect(() => indexOwner(fixture.tree, id)).toThrow("the session of an ephemeral node is missing");
});
