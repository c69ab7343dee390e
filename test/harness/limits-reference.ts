/** Generates docs/reference/limits.md from the constants and settings that enforce the limits. */
import { readFileSync } from "node:fs";
import { runInThisContext } from "node:vm";
import { describeSettings } from "../../admin/view/settings.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { ConfigTable } from "../../cluster/config/config-value.ts";
import { controllerConfig } from "../../controller/daemon/controller-config.ts";
import { osdConfig } from "../../osd/config/osd-config.ts";
import { NOTICE } from "./reference-docs.ts";

const BYTE_UNITS = ["bytes", "KiB", "MiB", "GiB", "TiB", "PiB"];

/**
 * Evaluates an expression over a file's top-level constants, whose values must consist of
 * literals. It reads the source because most limits are private to their modules.
 */
function evaluate(path: string, expression: string): number {
  const source = readFileSync(path, "utf8");
  const expanded = expression.replaceAll(/\b[A-Z_]+\b/g, (name) => {
    const declaration = new RegExp(`^(?:export )?const ${name}\\b[^=]*=(.*?);$`, "ms");
    const initializer = assertDefined(declaration.exec(source)?.[1], `${name} in ${path}`);
    return `(${initializer.replace(/ (?:as|satisfies) \w+$/, "")})`;
  });
  const value = runInThisContext(expanded, path);
  if (!Number.isSafeInteger(value)) throw new Error(`${expression} in ${path} is ${value}`);
  return value;
}

function count(path: string, expression: string): string {
  return evaluate(path, expression).toLocaleString("en-US");
}

/** Formats a size in the largest unit that needs no rounding. */
function bytes(path: string, expression: string): string {
  const size = evaluate(path, expression);
  const power = BYTE_UNITS.findLastIndex((_, index) => size % 1024 ** index === 0);
  return `${(size / 1024 ** power).toLocaleString("en-US")} ${BYTE_UNITS[power]}`;
}

function setting(table: ConfigTable, name: string): string {
  const found = describeSettings({ table }).find((each) => each.name === name);
  return `${assertDefined(found, name).default} ([\`${name}\`](configuration.md))`;
}

export function renderLimitsReference(): string {
  return `# Limits

${NOTICE}

A request that exceeds a limit fails, unless noted. Connections and memory are
[shared fairly](../internals/runtime.md#admission-control): at their limits, the client that holds the most waits or is disconnected.

## Cluster

| Item | Limit |
|---|---|
| OSDs | ${count("controller/membership/boot.ts", "MAX_OSDS_IN_MAP")} |
| Joined hosts | ${count("cluster/coordination/host-store.ts", "MAX_JOINED_HOSTS")}, with ${count("cluster/coordination/host-store.ts", "MAX_DISKS_PER_JOIN")} disks per join |
| Floating addresses | ${count("cluster/coordination/endpoint.ts", "MAX_ADDRESSES")} |
| Hosts that may hold a floating address | The first ${count("cluster/coordination/floating-address.ts", "MAX_CANDIDATES")} |
| PGs | ${count("cluster/map/validate.ts", "MAX_PG_COUNT")}; ${count("controller/commands/pool.ts", "MAX_PG_NUM")} per pool; ${setting(controllerConfig, "pgs-per-osd-max")} per OSD |
| Erasure profile | ${count("cluster/erasure/profile.ts", "MAX_DATA_FRAGMENTS")}+${count("cluster/erasure/profile.ts", "MAX_PARITY_FRAGMENTS")} |
| Object in a replicated pool | ${bytes("cluster/message/osd-op.ts", "MAX_OBJECT_SIZE")} |
| Unfound objects per PG | ${setting(osdConfig, "unfound-max")}; then backfill pauses, and requests that find a corrupt copy fail instead of repairing it |
| Join tokens | ${count("cluster/coordination/join-tokens.ts", "MAX_TOKENS")} |
| Admin credentials | ${count("cluster/coordination/credential-store.ts", "MAX_ADMINS")} |
| Revoked credentials | ${count("cluster/auth/revocations.ts", "MAX_REVOCATIONS")} |
| OIDC providers | ${count("gateway/oidc/provider.ts", "MAX_PROVIDERS")}, which create users until there are ${count("admin/api/oidc-users.ts", "MAX_USERS")} |
| Cluster log | The newest ${count("cluster/coordination/cluster-log.ts", "MAX_EVENTS")} events |
| Security log per author and day | ${bytes("cluster/coordination/security-log.ts", "BUDGET_BYTES.user")}, or ${bytes("cluster/coordination/security-log.ts", "BUDGET_BYTES.admin")} for an administrator, and less on a busy day; further events are counted |
| Backup of a catalog | ${bytes("admin/recovery/catalog-copier.ts", "MAX_BACKUP_BYTES")} (${bytes("admin/recovery/catalog-copier.ts", "MAX_VOLUME_BACKUP_BYTES")} for volumes) or ${count("admin/recovery/catalog-copier.ts", "MAX_BACKUP_ENTRIES")} entries; then \`CATALOG_BACKUP_STALE\` |

## S3

| Item | Limit |
|---|---|
| Object key | ${bytes("gateway/s3/protocol/names.ts", "MAX_KEY_BYTES")} |
| Upload | ${bytes("gateway/s3/handlers/put-object.ts", "MAX_UPLOAD_BYTES")} per request, and ${count("client/class/bucket-index/index-values.ts", "MAX_PARTS")} parts |
| Request line and headers | ${bytes("gateway/http/server.ts", "MAX_HEADER_BYTES")} |
| Stored headers | ${bytes("client/s3/protocol/object-headers.ts", "MAX_STORED_HEADER_BYTES")}, including ${bytes("client/s3/protocol/object-headers.ts", "MAX_METADATA_BYTES")} of user metadata |
| Tags | ${count("gateway/s3/protocol/tagging.ts", "MAX_OBJECT_TAGS")} per object and ${count("gateway/s3/protocol/tagging.ts", "MAX_BUCKET_TAGS")} per bucket; ${count("gateway/s3/protocol/tagging.ts", "MAX_KEY_LENGTH")} characters per key and ${count("gateway/s3/protocol/tagging.ts", "MAX_VALUE_LENGTH")} per value |
| Keys per request | ${count("gateway/s3/protocol/listing-query.ts", "MAX_PAGE_SIZE")} listed, or ${count("gateway/s3/protocol/delete-objects.ts", "MAX_OBJECTS")} deleted |
| ETags in a write condition | ${count("client/class/bucket-index/index-class.ts", "MAX_ETAGS")} |
| XML body | ${bytes("client/s3/protocol/xml-reader.ts", "MAX_XML_BYTES")}, or ${bytes("gateway/s3/handlers/call.ts", "MAX_SMALL_DOCUMENT_BYTES")} for ACLs, object tags, versioning and CreateBucket |
| POST form | ${count("gateway/s3/body/form.ts", "MAX_FIELDS")} fields in ${bytes("gateway/s3/body/form.ts", "MAX_FIELD_BYTES")} |
| Grants | ${count("gateway/s3/access/acl.ts", "MAX_GRANTS")} per ACL, and ${count("gateway/store/bucket-grants.ts", "MAX_GRANTS_PER_BUCKET")} per shared bucket |
| Policy | ${bytes("gateway/s3/access/policy-json.ts", "MAX_POLICY_BYTES")} for a bucket, ${bytes("gateway/users/user.ts", "MAX_USER_POLICY_BYTES")} for a user, ${bytes("gateway/users/user.ts", "MAX_KEY_POLICY_BYTES")} for a key or session |
| Policy evaluation | ${count("gateway/s3/access/wildcard.ts", "MAX_STEPS")} steps; then \`AccessDenied\` |
| Lifecycle rules | ${count("gateway/s3/protocol/lifecycle.ts", "MAX_LIFECYCLE_RULES")}, with ${count("gateway/s3/protocol/lifecycle.ts", "MAX_RULE_TRANSITIONS")} transitions each |
| CORS rules | ${count("gateway/s3/protocol/cors.ts", "MAX_RULES")} in ${bytes("gateway/s3/protocol/cors.ts", "MAX_CORS_BYTES")} |
| Website routing rules | ${count("gateway/s3/protocol/website.ts", "MAX_ROUTING_RULES")} in ${bytes("gateway/s3/protocol/website.ts", "MAX_WEBSITE_BYTES")} |
| Notification rules | ${count("gateway/store/notification-rules.ts", "MAX_NOTIFICATION_RULES")} |
| Retention that a replicate grant can set | ${count("gateway/service/object-lock.ts", "MAX_GRANTED_LOCK_DAYS")} days, or the default retention if that is longer |
| Replication rules | ${count("gateway/store/bucket-replication.ts", "MAX_REPLICATION_RULES")} |
| Deleted buckets with history per user | CreateBucket fails once they and the live ones are ${count("gateway/store/deleted-buckets.ts", "MAX_DELETED_BUCKETS")} above the user's \`--max-buckets\` |
| Bucket settings per user | ${bytes("gateway/store/settings-limit.ts", "MAX_CHARGED_BYTES")}, beyond ${bytes("gateway/store/settings-limit.ts", "FREE_BYTES")} per bucket |
| Bucket setting that a repair can restore | ${bytes("gateway/store/bucket-catalog.ts", "MAX_COPIED_SETTING_SIZE")}; any size for the ACL, grants, policy and replication |
| Keys and groups per user | ${count("gateway/users/user.ts", "MAX_KEYS_PER_USER")} and ${count("gateway/users/user.ts", "MAX_GROUPS_PER_USER")} |
| Storage classes | ${count("gateway/daemon/gateway-config.ts", "MAX_STORAGE_CLASSES")} |
| Versions of a master key | ${count("gateway/store/key-store.ts", "MAX_KEY_VERSIONS")} |
| Webhooks | ${count("gateway/webhooks/webhook.ts", "MAX_WEBHOOKS")}, each with ${count("gateway/webhooks/webhook.ts", "MAX_BACKLOG")} undelivered events; then writes get \`SlowDown\` |
| Announcements | ${count("cluster/coordination/announcements.ts", "MAX_ANNOUNCEMENTS_PER_TOPIC")} per topic and week; further ones may be merged |
| Alert destinations | ${count("admin/alerts/destination.ts", "MAX_DESTINATIONS")} |
| The file of \`kelp apply\` | ${bytes("admin/apply/file.ts", "MAX_APPLY_FILE_BYTES")}, with ${count("admin/apply/file.ts", "MAX_APPLY_ALIASES")} aliases |
| Access keys and secrets that files have ever declared | ${count("admin/s3/declared-keys.ts", "MAX_KEY_MARKERS")} together |
| Remotes | ${count("gateway/remotes/remote.ts", "MAX_REMOTES")}, with ${count("gateway/remotes/remote.ts", "MAX_REMOTE_GRANTS")} grants each |
| Import | ${count("admin/s3/import.ts", "MAX_IMPORTED_BUCKETS")} buckets at a time, and the newest ${count("gateway/replication/copy.ts", "MAX_VERSIONS_PER_KEY")} versions of a key |
| Scans of space through the admin API per monitor | ${count("admin/api/space-routes.ts", "MAX_SCANS")}, and half of that for one user |
| Buckets, volumes and file systems in \`kelp df\` | Without \`--scan\`, as many as it can measure in 8 seconds. It lists the ${count("admin/space/tally.ts", "MAX_LISTED_ENTRIES")} largest. |
| Restores through the admin API per monitor | ${count("admin/api/history-routes.ts", "MAX_RESTORES")} for users, as many for admins, and half of that for each one |
| A timeline in the dashboard | The newest ${count("admin/restore/operations.ts", "MAX_POINTS")} times. For a bucket, these are among the first ${count("admin/history/bucket-timeline.ts", "MAX_SCANNED_CHANGES")} changes of a folder in key order, or ${count("admin/history/bucket-timeline.ts", "MAX_SCANNED_PAGES")} index shards |
| Dashboard transfers per user and monitor | ${count("admin/api/s3-relay.ts", "MAX_RELAYS_PER_USER")} |
| Connections per gateway process | ${count("gateway/http/admission.ts", "CONNECTIONS.capacity")} |
| Request memory per gateway process | ${bytes("gateway/http/admission.ts", "DEFAULT_MEMORY_BYTES")}; then requests wait or get \`SlowDown\` |

## Swift

| Item | Limit |
|---|---|
| Metadata | ${count("gateway/swift/settings.ts", "MAX_META_COUNT")} items in ${bytes("gateway/swift/settings.ts", "MAX_META_TOTAL_BYTES")}; ${bytes("gateway/swift/settings.ts", "MAX_META_NAME_BYTES")} per name and ${bytes("gateway/swift/settings.ts", "MAX_META_VALUE_BYTES")} per value |
| Container ACL | ${bytes("gateway/swift/container-acl.ts", "MAX_ACL_BYTES")} |
| Listing | ${count("gateway/swift/listing.ts", "MAX_LISTING_LIMIT")} entries returned, and ${count("gateway/swift/listing.ts", "MAX_SCANNED_ENTRIES")} scanned |
| Static manifest | ${count("gateway/service/static-manifest.ts", "MAX_MANIFEST_SEGMENTS")} segments in ${bytes("gateway/swift/manifest.ts", "MAX_MANIFEST_BYTES")}, nested ${count("gateway/swift/large-objects.ts", "MAX_NESTING")} deep |
| Dynamic large object | ${count("gateway/swift/large-objects.ts", "MAX_DYNAMIC_SEGMENTS")} segments |
| Ranges per request | ${count("gateway/swift/get-object.ts", "MAX_RANGES")} |
| Bulk request | ${count("gateway/swift/delete-object.ts", "MAX_DELETES")} deletions, or ${count("gateway/swift/tar.ts", "MAX_HEADERS")} tar headers |

## Volumes

| Item | Limit |
|---|---|
| Size | ${bytes("block/volume/record.ts", "MAX_VOLUME_SIZE")}, in ${count("block/volume/record.ts", "MAX_OBJECTS")} objects of up to ${bytes("block/volume/record.ts", "MAX_OBJECT_SIZE")} |
| Snapshots per volume | ${count("block/volume/record.ts", "MAX_SNAPSHOTS")} |
| Chain of clones | ${count("block/volume/record.ts", "MAX_LINEAGE")} volumes; then cloning must wait for flattening |
| Attachments and grants per volume | ${count("block/volume/record.ts", "MAX_ATTACHMENTS")} and ${count("block/volume/record.ts", "MAX_GRANTS")} |
| Off-site backups per bucket, volume or file system | ${count("admin/repository/series.ts", "MAX_BACKUPS")} |
| Loss records | ${count("cluster/coordination/loss-list.ts", "MAX_LOSSES")}; further ones are merged |
| Volumes of all provisioners | ${count("block/volume/catalog.ts", "MAX_PROVISIONED_VOLUMES")}, less the other volumes |
| NBD connections per server | ${count("block/nbd/server.ts", "MAX_CONNECTIONS - NEGOTIATION_RESERVE")}, to ${count("block/nbd/exports.ts", "MAX_OPEN_EXPORTS")} volumes and snapshots |
| NBD request | ${bytes("block/nbd/exports.ts", "MAX_PAYLOAD_SIZE")} |
| Delay by a [rate limit](block-protocols.md#rate-limits) | ${count("block/volume/throttle.ts", "MAX_DELAY_MS / 1_000")} s, for ${count("block/nbd/transmission.ts", "MAX_DELAYED_REQUESTS")} requests per NBD connection |
| iSCSI sessions per server | ${count("block/iscsi/server.ts", "MAX_SESSIONS")} |
| Request memory per block or NFS server | ${bytes("cluster/net/budget.ts", "REQUEST_MEMORY.capacity")}; then requests wait |

## File systems

| Item | Limit |
|---|---|
| File systems | ${count("cluster/map/pool-info.ts", "MAX_FILE_SYSTEMS")}, each with ${count("fs/catalog/record.ts", "MAX_CLIENT_RANGES")} client ranges and ${count("fs/catalog/record.ts", "MAX_GRANTS")} grants |
| Snapshots per file system | ${count("fs/store/schema.ts", "MAX_SNAPSHOTS")}, or ${count("fs/core/snapshots.ts", "MAX_NAMED_WITH_HISTORY")} beside its history |
| File size | ${bytes("fs/core/types.ts", "MAX_FILE_SIZE")} |
| File name and symbolic link | ${bytes("fs/core/types.ts", "MAX_NAME_SIZE")} and ${bytes("fs/core/types.ts", "MAX_TARGET_SIZE")} |
| Hard links per file | ${count("fs/core/types.ts", "MAX_LINKS")} |
| Files in a clone or restore with hard links still to copy | ${count("fs/snapshots/tree-copier.ts", "MAX_PENDING_LINKS")} |
| Entries per directory | ${count("fs/core/types.ts", "MAX_DIRECTORY_ENTRIES")} |
| Extended attributes per file | ${count("fs/core/types.ts", "MAX_XATTRS")}, with ${bytes("fs/core/types.ts", "MAX_XATTR_SIZE")} per value and ${bytes("fs/core/types.ts", "MAX_XATTR_BYTES")} in total |
| Read or write | ${bytes("fs/nfs/procedures.ts", "MAX_TRANSFER_SIZE")} |
| Memory for \`UNSTABLE\` writes | ${bytes("fs/core/write-buffer.ts", "WRITE_MEMORY.maxPerHost")} per host and ${bytes("fs/core/write-buffer.ts", "WRITE_MEMORY.max")} per server; then writes wait for the disks |
| Connections per server | ${count("fs/rpc/server.ts", "MAX_CONNECTIONS - UNAUTHORIZED_RESERVE")} |
| NFSv4.1 clients | ${count("fs/state/client-records.ts", "MAX_CLIENTS")} |
| Opens, lock owners and locked ranges | ${count("fs/state/client-table.ts", "MAX_ENTRIES_PER_CLIENT")} per client, ${count("fs/state/client-table.ts", "ENTRY_LIMITS.maxPerHost")} per host and ${count("fs/state/client-table.ts", "ENTRY_LIMITS.max")} per server |
| Saved replies | The newest ${count("fs/store/store-budget.ts", "MAX_REPLIES_PER_FILE_SYSTEM")} per file system, and ${count("fs/store/store-budget.ts", "MAX_REPLIES")} per server |

## Monitors

| Item | Limit |
|---|---|
| Servers | ${count("monitor/config/ensemble-config.ts", "MAX_SERVERS")} |
| Znodes | ${count("monitor/tree/znode.ts", "MAX_ZNODES")}, within the [tree size](monitors.md#tree-size) |
| Sessions | ${count("monitor/tree/session-table.ts", "MAX_SESSIONS")}; above ${count("monitor/zookeeper/server-state.ts", "SERVER_LIMITS.minTimeoutSessionCount")}, new ones get \`minSessionTimeout\` |
| Watches | ${bytes("monitor/zookeeper/server-state.ts", "SERVER_LIMITS.watchBytesPerConnection")} per connection, and ${bytes("monitor/zookeeper/server-state.ts", "SERVER_LIMITS.watchBytes")} in total or less with a small heap; then \`THROTTLEDOP\` |
| Connections per monitor | ${count("monitor/daemon/client-port.ts", "MAX_CONNECTIONS")}, or fewer if \`ulimit -n\` is low |
| Request | \`jute.maxbuffer\`, at most ${bytes("monitor/message/limits.ts", "MAX_REQUEST_BYTES")} |
| \`multiRead\` response | ${bytes("monitor/tree/read.ts", "MAX_MULTI_READ_BYTES")} |
| ACL | ${count("monitor/tree/acl.ts", "MAX_ACL_ENTRIES")} entries in ${bytes("monitor/tree/acl.ts", "MAX_ACL_BYTES")} |
`;
}
