/**
 * The size limit of the znode tree, and capacity reserved for the cluster's own daemons.
 *
 * The limit and the cluster's identity are replicated settings, and usage depends only on the
 * tree's contents, so all members reject the same writes. A write that does not grow the tree
 * always succeeds, even above the limit.
 */
import type { Identity } from "./batch.ts";
import type { TreeSettings } from "./settings.ts";
import type { Tree } from "./state.ts";

// Replicated behaviour depends on these two values, so they must not change (invariant M5).

/** Bytes charged for a node in addition to its path, data and ACL. */
export const ZNODE_OVERHEAD = 128;
/** The fraction of a limit that clients without reserved capacity can fill. */
export const PUBLIC_SHARE = 0.75;

export function isClusterClient({ quota }: TreeSettings, identities: readonly Identity[]): boolean {
  return identities.some(({ scheme, id }) => scheme === "digest" && id === quota?.clusterDigest);
}

/** The scheme of the identity that a cluster certificate gives a client. Its ID is the role. */
export const ROLE_SCHEME = "kelp";

/** True for holders of the cluster key, and for all credentials except those of clients. */
export function hasReservedCapacity(
  settings: TreeSettings,
  identities: readonly Identity[],
): boolean {
  return (
    isClusterClient(settings, identities) ||
    identities.some(({ scheme, id }) => scheme === ROLE_SCHEME && id !== "client")
  );
}

/** The fraction of a limit that a client with these identities can fill. */
export function allowedShare(settings: TreeSettings, identities: readonly Identity[]): number {
  const hasReserve = settings.quota !== undefined && settings.quota.clusterDigest !== "";
  return hasReserve && !hasReservedCapacity(settings, identities) ? PUBLIC_SHARE : 1;
}

export function usedBytes({ dataSize, znodes, acls }: Tree): number {
  return dataSize + znodes.count * ZNODE_OVERHEAD + acls.totalCost;
}

export function exceedsQuota(tree: Tree, identities: readonly Identity[], growth: number): boolean {
  const { settings } = tree;
  if (growth <= 0 || settings.quota === undefined) return false;
  return usedBytes(tree) + growth > settings.quota.maxBytes * allowedShare(settings, identities);
}
