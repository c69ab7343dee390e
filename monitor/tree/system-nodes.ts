/**
 * The znodes present in a new tree, as in a new Apache ZooKeeper: all Stat fields are 0, except
 * that /zookeeper/config has aversion -1.
 */

import { assertDefined } from "../../cluster/base/assert.ts";
import { EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import { type Acl, OPEN_ACL, READ_ACL } from "../../cluster/zookeeper/protocol/acl.ts";
import {
  addZnode,
  afterChange,
  changeData,
  recountUsage,
  type TreeTransaction,
} from "./mutation.ts";
import { QUOTA_ROOT, walkSubtree } from "./path-quota.ts";
import type { TreeSettings } from "./settings.ts";
import type { Tree } from "./state.ts";
import { AVERSION, NO_OWNER, NO_ZNODE, OP_INDEX, unpackBytes, type ZnodeId } from "./znode.ts";

/** These znodes cannot be deleted. */
export const SYSTEM_PATHS = {
  root: "/",
  zookeeper: "/zookeeper",
  quota: QUOTA_ROOT,
  config: "/zookeeper/config",
} as const;

const CONFIG_ZXID = 0;

export function isSystemPath(path: string): boolean {
  return Object.values(SYSTEM_PATHS).some((system) => system === path);
}

export function addSystemNodes(tree: Tree): void {
  const add = (path: string, parent: ZnodeId, acl: readonly Acl[]): ZnodeId =>
    addZnode(tree, {
      path,
      parent,
      data: EMPTY_BYTES,
      acl: tree.acls.acquire(acl),
      owner: NO_OWNER,
    });
  const root = add(SYSTEM_PATHS.root, NO_ZNODE, OPEN_ACL);
  const zookeeper = add(SYSTEM_PATHS.zookeeper, root, OPEN_ACL);
  const quota = add(SYSTEM_PATHS.quota, zookeeper, OPEN_ACL);
  const config = add(SYSTEM_PATHS.config, zookeeper, READ_ACL);
  tree.znodes.setInt(config, AVERSION, -1);
  for (const [opIndex, id] of [root, zookeeper, quota, config].entries()) {
    tree.znodes.setInt(id, OP_INDEX, opIndex); // As if one multi had created them in this order.
    afterChange(tree, id);
  }
}

/**
 * Replaces the settings and updates /zookeeper/config as a starting ZooKeeper server does: with
 * version -1, and with the configuration version (0 if never reconfigured) as the zxid.
 */
export function applySettings(
  tree: Tree,
  transaction: TreeTransaction,
  settings: TreeSettings,
): void {
  // Copy, so that the decoded view does not keep the whole batch alive.
  const config = Uint8Array.from(settings.config);
  const wasCounting = tree.settings.pathQuotas !== undefined;
  tree.settings = { ...settings, config };
  // Quotas that were created before accounting was enabled have stale stats.
  if (!wasCounting) for (const id of walkSubtree(tree, QUOTA_ROOT)) recountUsage(tree, id);
  const id = assertDefined(tree.znodes.find(SYSTEM_PATHS.config), "the config znode");
  const current = unpackBytes(tree.znodes.data(id)) ?? EMPTY_BYTES;
  if (equalBytes(current, config)) return;
  changeData(tree, { ...transaction, zxid: CONFIG_ZXID }, id, { data: config, version: -1 });
}
