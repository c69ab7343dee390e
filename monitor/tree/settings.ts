/**
 * Settings that affect the result of a transaction. They are replicated, because members reading
 * them from their own zoo.cfg could diverge (invariant M5). The defaults match Apache ZooKeeper
 * 3.8, except for `ipv6Acls`.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { bool, bytes, optional, record, str, type TypeOf, u53 } from "../../cluster/wire/codec.ts";

export const treeSettings = record({
  /** Digest identity (`user:hash`) of the super user, or empty for none. */
  superDigest: str,
  /** Disables all ACL checks. */
  skipAcl: bool,
  /** Enables TTL znodes. Otherwise creating one fails with UNIMPLEMENTED. */
  extendedTypes: bool,
  /** Allows IPv6 addresses in "ip" ACLs, as ZooKeeper does after 3.8. */
  ipv6Acls: bool,
  /** The contents of /zookeeper/config. */
  config: bytes,
  /** See quota.ts. */
  quota: optional(
    record({
      maxBytes: u53,
      /** Digest identity that may use reserved capacity. If empty, nothing is reserved. */
      clusterDigest: str,
    }),
  ),
  /** Allows "sasl" entries in new ACLs. */
  saslAcls: optional(bool),
  /** Enables quota accounting (see path-quota.ts), and optionally hard limits. */
  pathQuotas: optional(record({ isEnforced: bool })),
  /** Allows "x509" entries in new ACLs. */
  x509Acls: optional(bool),
});
export type TreeSettings = TypeOf<typeof treeSettings>;

export const DEFAULT_SETTINGS: TreeSettings = {
  superDigest: "",
  skipAcl: false,
  extendedTypes: false,
  ipv6Acls: true,
  config: EMPTY_BYTES,
};

export function isSameSettings(left: TreeSettings, right: TreeSettings): boolean {
  return (
    left.superDigest === right.superDigest &&
    left.skipAcl === right.skipAcl &&
    left.extendedTypes === right.extendedTypes &&
    left.ipv6Acls === right.ipv6Acls &&
    left.quota?.maxBytes === right.quota?.maxBytes &&
    left.quota?.clusterDigest === right.quota?.clusterDigest &&
    left.saslAcls === right.saslAcls &&
    left.x509Acls === right.x509Acls &&
    left.pathQuotas?.isEnforced === right.pathQuotas?.isEnforced &&
    Buffer.compare(left.config, right.config) === 0
  );
}
