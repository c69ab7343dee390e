/**
 * The format of the cluster state in a backup, and of the report of its restore. The *state* is the
 * users, keys and settings, without any objects, volumes or files. It has secrets in plaintext, and
 * relies on the encryption of the backup.
 */
import {
  bytes,
  type Codec,
  list,
  map,
  optional,
  record,
  str,
  type TypeOf,
} from "../../../cluster/wire/codec.ts";
import { extendedRecord } from "../../../cluster/wire/versioned.ts";
import { fileSystemRecord } from "../../../fs/catalog/record.ts";
import { providerRecord } from "../../../gateway/oidc/provider.ts";
import { remoteRecord } from "../../../gateway/remotes/remote.ts";
import { storedSwiftSettings } from "../../../gateway/store/bucket-quota.ts";
import {
  BUCKET_SETTINGS,
  type BucketSetting,
  bucketRecord,
} from "../../../gateway/store/bucket-record.ts";
import { exportedKey } from "../../../gateway/store/key-store.ts";
import { userRecord } from "../../../gateway/users/user.ts";
import { webhookRecord } from "../../../gateway/webhooks/webhook.ts";
import { alertDestinations } from "../../alerts/destination.ts";

const MAX_STATE_RECORDS = 1_000_000;
const many = <T>(codec: Codec<T>) => list(codec, { max: MAX_STATE_RECORDS });

/**
 * `record` has the bucket's ID, owner and creation time. Each setting is in its stored encoding.
 */
export const savedBucket = record({
  tenant: str,
  name: str,
  record: bucketRecord,
  settings: map(str as Codec<BucketSetting>, bytes, { max: BUCKET_SETTINGS.length }),
});
export type SavedBucket = TypeOf<typeof savedBucket>;

/** An OIDC provider, with its client secret in plaintext. */
export const savedProvider = record({ settings: providerRecord, secret: optional(str) });

export const clusterState = extendedRecord(
  {
    users: many(userRecord),
    /** Swift account metadata, named by the owner's ID. */
    accounts: many(record({ name: str, settings: storedSwiftSettings })),
    buckets: many(savedBucket),
    masterKeys: many(exportedKey),
    webhooks: many(webhookRecord),
    remotes: many(remoteRecord),
    providers: many(savedProvider),
    fileSystems: many(fileSystemRecord),
    /** These settings depend on the hardware and the network, so a restore only lists them. */
    config: many(record({ name: str, text: str })),
    /** Describes the records that were damaged, and are therefore missing. */
    omissions: many(str),
  },
  { alerts: optional(alertDestinations) },
);
export type ClusterState = TypeOf<typeof clusterState>;

export interface RestoredItem {
  readonly kind: string;
  readonly name: string;
  /** In a conflict, the cluster keeps what it has. */
  readonly outcome: "restored" | "unchanged" | "conflict" | "skipped";
  /** How the result differs from the backup. Contains no secrets. */
  readonly notes: readonly string[];
}

export interface RestoreReport {
  readonly isDryRun: boolean;
  readonly items: readonly RestoredItem[];
  /** The records that the backup lacks. */
  readonly omissions: readonly string[];
}

/** Labels for the record fields whose names are not plain words. */
const FIELD_LABELS: Readonly<Record<string, string>> = {
  bucketsMax: "bucket limit",
  bytesPerSecond: "bandwidth limit",
  createdMs: "creation time",
  isKeyHidden: "key visibility",
  isReadOnly: "read-only setting",
  isSuspended: "suspension setting",
  requiresPrivilegedPort: "privileged port setting",
  squashesRoot: "root squash setting",
  trustsLoopback: "loopback setting",
};

/** Returns the note for a conflict, given the names of the fields that differ from the backup. */
export function describeKept(fields: readonly string[]): string {
  const labels = fields.map(
    (field) => FIELD_LABELS[field] ?? field.replace(/[A-Z]/g, " $&").toLowerCase(),
  );
  return `kept this cluster's ${labels.join(", ") || "settings"}`;
}
