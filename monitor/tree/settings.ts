/**
 * Settings that affect the result of a transaction. They are replicated, because members reading
 * them from their own zoo.cfg could diverge (invariant M5). The defaults match Apache ZooKeeper
 * 3.8, except for `ipv6Acls`.
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { bool, bytes, optional, record, str, type TypeOf, u53 } from "../../cluster/wire/codec.ts";

const FIELDS_V1 = {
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
};

/** The settings in version 1 of batches and of the meta record. */
export const treeSettingsV1 = record(FIELDS_V1);

const FIELDS_V2 = {
  ...FIELDS_V1,
  /** See quota.ts. Absent in version 1, whose batches must replay without a limit. */
  quota: optional(
    record({
      maxBytes: u53,
      /** Digest identity that may use reserved capacity. If empty, nothing is reserved. */
      clusterDigest: str,
    }),
  ),
};

/** The settings in version 2 of batches and of the meta record. */
export const treeSettingsV2 = record(FIELDS_V2);

/** The fields added in version 3 are absent in older batches, which must replay without them. */
const FIELDS_V3 = {
  ...FIELDS_V2,
  /** Allows "sasl" entries in new ACLs. */
  saslAcls: optional(bool),
  /** Enables quota accounting (see path-quota.ts), and optionally hard limits. */
  pathQuotas: optional(record({ isEnforced: bool })),
};

/** The settings in version 3 of batches and of the meta record. */
export const treeSettingsV3 = record(FIELDS_V3);

export const treeSettings = record({
  ...FIELDS_V3,
  /** Allows "x509" entries in new ACLs. Absent before version 4. */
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
