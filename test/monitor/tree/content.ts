/** The full contents of a tree as plain values, for comparison. */

import { listEphemerals } from "../../../monitor/tree/mutation.ts";
import { childNames, statOf } from "../../../monitor/tree/read.ts";
import { lastZxid, type Tree } from "../../../monitor/tree/state.ts";
import {
  ACL,
  OP_INDEX,
  OWNER,
  ROOT,
  unpackBytes,
  type ZnodeId,
} from "../../../monitor/tree/znode.ts";

export function contentOf(tree: Tree) {
  const { znodes, acls, sessions } = tree;
  const nodes: Record<string, unknown> = {};
  const visit = (id: ZnodeId): void => {
    const data = unpackBytes(znodes.data(id));
    nodes[znodes.pathOf(id)] = {
      ...statOf(tree, id),
      data: data === undefined ? null : Buffer.from(data).toString("hex"),
      acl: acls.get(znodes.int(id, ACL)).list,
      owner: znodes.double(id, OWNER),
      opIndex: znodes.int(id, OP_INDEX),
      children: childNames(tree, id),
      childrenByAge: [...znodes.children(id)].map((child) => znodes.pathOf(child)),
    };
    for (const child of znodes.children(id)) visit(child);
  };
  visit(ROOT);
  const sessionList = [...sessions.all()].map((session) => ({
    ...session,
    ephemerals: listEphemerals(tree, session).map((id) => znodes.pathOf(id)),
  }));
  return { nodes, sessions: sessionList.sort((a, b) => a.id - b.id), zxid: lastZxid(tree) };
}
