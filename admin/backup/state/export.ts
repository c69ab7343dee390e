/**
 * Reads the cluster's own state (its users, keys and settings) for an off-site backup (invariant
 * P7).
 *
 * Unlike a snapshot of the znode tree, the result does not depend on the cluster key: it holds its
 * secrets in plaintext, and the caller must encrypt it. Records are read one by one, so a change
 * during the export may be only partly included.
 *
 * An *omission* is a message about records that are damaged or may be outdated. The export
 * continues after one, but the backup counts as partial.
 */

import { hash } from "node:crypto";
import { S3Error } from "../../../client/s3/protocol/s3-error.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8, EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import { isClusterError, messageOf } from "../../../cluster/base/error.ts";
import { isOperationError, OperationError } from "../../../cluster/base/operation-error.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { listCentralConfig } from "../../../cluster/coordination/central-config.ts";
import { readEndpoint, s3UrlOf } from "../../../cluster/coordination/endpoint.ts";
import { type Codec, decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { FS_SERVICE } from "../../../fs/catalog/environment.ts";
import { storedImport } from "../../../gateway/import/settings.ts";
import { openClientSecret, readProviders } from "../../../gateway/oidc/provider.ts";
import { parseBucketPolicy } from "../../../gateway/s3/access/policy.ts";
import {
  storedAcl,
  storedCors,
  storedOwnership,
  storedPublicAccessBlock,
} from "../../../gateway/s3/handlers/stored-settings.ts";
import { storedLifecycle } from "../../../gateway/s3/protocol/lifecycle.ts";
import { storedTags } from "../../../gateway/s3/protocol/tagging.ts";
import { storedWebsite } from "../../../gateway/s3/protocol/website.ts";
import { encryptionRule } from "../../../gateway/service/encryption.ts";
import { lockConfiguration } from "../../../gateway/service/object-lock.ts";
import { isServiceError } from "../../../gateway/service-error.ts";
import { storedClass } from "../../../gateway/store/bucket-class.ts";
import { storedGrants } from "../../../gateway/store/bucket-grants.ts";
import { readHistory, storedHistory } from "../../../gateway/store/bucket-history.ts";
import { storedQuota, storedSwiftSettings } from "../../../gateway/store/bucket-quota.ts";
import type { BucketSetting } from "../../../gateway/store/bucket-record.ts";
import {
  readSite,
  storedReplication,
  storedSite,
} from "../../../gateway/store/bucket-replication.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import { storedNotification } from "../../../gateway/store/notification-rules.ts";
import { KEY_STORE_OBJECT } from "../../../gateway/store/roots.ts";
import { chargedSettingsBytes } from "../../../gateway/store/settings-limit.ts";
import { mapKeys } from "../../../gateway/swift/temp-url-keys.ts";
import { readDestinations } from "../../alerts/destination-store.ts";
import type { OperationContext } from "../../core/context.ts";
import { openFileSystems } from "../../files/file-systems.ts";
import { decodeBackup, loadBackup } from "../../recovery/catalog-backup.ts";
import {
  openAccounts,
  openIndex,
  openMasterKeys,
  openTempUrlSeal,
  openWebhooks,
} from "../../s3/gateway.ts";
import { openRemotes } from "../../s3/remotes.ts";
import { exportUsers } from "../../s3/users.ts";
import { isStaging } from "../files/staging.ts";
import { type ClusterState, clusterState, type SavedBucket } from "./archive.ts";

const CONCURRENCY = 16;
/** Maximum total of `chargedSettingsBytes` in a backup, which is built in memory. */
const MAX_SETTINGS_BYTES = 128 << 20;

/** A new setting does not compile until it is listed here. If it names users, see bucket-plan.ts. */
const SETTING_CODECS: Readonly<Record<Exclude<BucketSetting, "policy">, Codec<unknown>>> = {
  acl: storedAcl,
  cors: storedCors,
  encryption: encryptionRule,
  grants: storedGrants,
  history: storedHistory,
  import: storedImport,
  lifecycle: storedLifecycle,
  notification: storedNotification,
  objectLock: lockConfiguration,
  ownership: storedOwnership,
  publicAccessBlock: storedPublicAccessBlock,
  quota: storedQuota,
  replication: storedReplication,
  site: storedSite,
  storageClass: storedClass,
  swift: storedSwiftSettings,
  tags: storedTags,
  website: storedWebsite,
};

/** The backup is incomplete if there are omissions. Throws if a record is merely unavailable. */
export async function exportState(context: OperationContext) {
  const state = await readState(context, MAX_SETTINGS_BYTES, "omit");
  return { data: encode(clusterState, state), omissions: [...state.omissions] };
}

/**
 * Reads the state, for a backup or for the comparison with one during a restore.
 *
 * The defaults are for a restore. Its higher limit leaves room for the buckets of an earlier
 * restore. It must fail rather than omit a bucket over the limit, because that bucket could have a
 * grant to a group whose name the backup also uses.
 */
export async function readState(
  context: OperationContext,
  maxSettingsBytes = 2 * MAX_SETTINGS_BYTES,
  onOverflow: "omit" | "fail" = "fail",
): Promise<ClusterState> {
  const { client, keyring } = context.session;
  const omissions = await findReversions(context);
  const collect = createCollector(omissions);
  const { buckets: store } = await openIndex(context);
  const [keys, webhooks, remotes, accounts, { fileSystems }] = await Promise.all([
    openMasterKeys(context),
    openWebhooks(context),
    openRemotes(context),
    openAccounts(context),
    openFileSystems(context),
  ]);
  const seal = await openTempUrlSeal(context);
  const decrypt = (key: string) => seal.open(key) ?? key;
  const room = { bytes: maxSettingsBytes, mayOmit: onOverflow === "omit" };
  // Read the buckets first, so that the users, keys and webhooks that they refer to are included.
  // Get each bucket again, because the catalog's copy in the listing lacks large settings.
  const buckets = await collect(
    "bucket",
    () => store.listAll(),
    async (name) => chargeAndConvertBucket(mapContainerKeys(await store.get(name), decrypt), room),
  );
  const users = await exportUsers(context, ({ message }) => omissions.push(message));
  const owners = new Set([
    ...users.map(({ id }) => id),
    ...buckets.map(({ record }) => record.owner),
  ]);
  const config = await listCentralConfig(client);
  const listRemotes = () => remotes.list();
  const listEndpoint = async () => {
    const endpoint = await readEndpoint(client);
    return endpoint ? [endpoint] : [];
  };
  const listAlerts = () => readDestinations(context.session);
  const alerts = await collect("alert destination", listAlerts, (destination) => destination);
  return {
    // Leave out an empty list, so that older builds can read the backup.
    alerts: alerts.length > 0 ? alerts : undefined,
    buckets,
    users,
    accounts: await collect(
      "Swift account",
      async () => Array.from(owners, (name) => ({ name })),
      async ({ name }) => ({ name, settings: mapKeys(await accounts.get(name), decrypt) }),
    ),
    masterKeys: await collect(
      "master key",
      () => keys.list(),
      ({ name }) => keys.export(name),
    ),
    webhooks: await collect(
      "webhook",
      () => webhooks.records.list(),
      (webhook) => webhook,
    ),
    remotes: await collect("remote", listRemotes, (remote) => remote),
    providers: await collect(
      "OIDC provider",
      () => readProviders(client),
      (provider) => ({
        settings: { ...provider, sealedSecret: undefined },
        secret: openClientSecret(keyring, provider),
      }),
    ),
    fileSystems: await collect(
      "file system",
      async () => (await fileSystems.list()).filter((each) => !each.isRemoving && !isStaging(each)),
      // The secret authenticates NFS file handles. A restored file system gets a new one.
      (record) => ({ ...record, secret: EMPTY_BYTES }),
    ),
    config: [
      ...config.map(({ who, name, text }) => ({ name: `${who} ${name}`, text })),
      ...(await collect("endpoint", listEndpoint, (endpoint) => ({
        name: "endpoint",
        text: s3UrlOf(endpoint),
      }))),
    ],
    omissions,
  };
}

/**
 * Returns a function that reads each item of a listing, in no particular order. A damaged item or
 * listing is added to `omissions`, a bucket that was just deleted is skipped, and any other error
 * is thrown.
 */
function createCollector(omissions: string[]) {
  return async function collect<Item extends { readonly name: string }, T>(
    noun: string,
    listItems: () => Promise<Iterable<Item>> | AsyncIterable<Item>,
    read: (item: Item) => T | Promise<T>,
  ): Promise<T[]> {
    const skip = (subject: string) => (error: unknown) => {
      if (isDamage(error)) omissions.push(`${subject}: ${messageOf(error).split("\n")[0]}`);
      else if (!isServiceError(error, "BUCKET_NOT_FOUND")) throw error;
    };
    const results: T[] = [];
    const add = async (item: Item) => results.push(await read(item));
    const addAll = async () =>
      forEachConcurrently(await listItems(), new Semaphore(CONCURRENCY), (item) =>
        add(item).catch(skip(`${noun} ${item.name}`)),
      );
    await addAll().catch(skip(`the list of ${noun}s`));
    return results;
  };
}

/**
 * Returns omissions for records that are readable but may have reverted to an earlier state: those
 * in a pool with a lost PG, and master keys that lack versions which their saved copy has.
 */
async function findReversions(context: OperationContext): Promise<string[]> {
  const { client } = context.session;
  const { pools } = await openIndex(context);
  const { lostPgs, poolSettings } = await context.map();
  const found = [...lostPgs.keys()]
    .filter((pool) => pool === pools.index || poolSettings.get(pool)?.name === FS_SERVICE.poolName)
    .map((pool) => `pool ${pool} has a lost PG, so its records may be outdated`);
  const keys = await openMasterKeys(context);
  try {
    const backup = await loadBackup(client, { pool: pools.index, object: KEY_STORE_OBJECT });
    for (const entry of decodeBackup(backup)?.entries ?? []) {
      if (!(await keys.includes(entry)))
        found.push(`master key ${decodeUtf8(entry.key)} has lost versions`);
    }
  } catch (error) {
    if (!isDamage(error)) throw error;
    found.push(`cannot verify the master keys: ${messageOf(error)}`);
  }
  return found;
}

/** Throws unless the bucket has an ACL, and this build can read all its settings. */
export function checkSettings(bucket: Omit<SavedBucket, "record">): void {
  // A missing ACL is replaced by an empty value, which fails to decode.
  const settings = new Map<BucketSetting, Uint8Array>([["acl", EMPTY_BYTES], ...bucket.settings]);
  for (const [name, value] of settings) {
    if (name === "policy") parseBucketPolicy(decodeUtf8(value), bucket);
    else decode(assertDefined(SETTING_CODECS[name], `a codec for ${name}`), value);
  }
}

/**
 * Returns the bucket with `convert` applied to its Swift TempURL keys, to decrypt or encrypt them.
 */
export function mapContainerKeys<B extends Pick<Bucket, "settings">>(
  bucket: B,
  convert: (key: string) => string,
): B {
  const stored = bucket.settings.get("swift");
  if (stored === undefined) return bucket;
  const value = encode(storedSwiftSettings, mapKeys(decode(storedSwiftSettings, stored), convert));
  return { ...bucket, settings: new Map(bucket.settings).set("swift", value) };
}

/**
 * Subtracts the size of the bucket's settings from `room`, and returns the bucket as a backup
 * stores it. Throws if the settings do not fit or cannot be read.
 */
function chargeAndConvertBucket(
  bucket: Bucket,
  room: { bytes: number; mayOmit: boolean },
): SavedBucket {
  // The caller records an IO error as an omission, and fails on REJECTED.
  const code = room.mayOmit ? "IO" : "REJECTED";
  if (chargedSettingsBytes(bucket) > room.bytes)
    throw new OperationError(code, "the settings of all buckets are too large; reduce them");
  room.bytes -= chargedSettingsBytes(bucket);
  checkSettings(bucket);
  const { tenant, name } = bucket;
  const settings = new Map(bucket.settings);
  const { periodMs } = readHistory(bucket);
  if (periodMs > 0) settings.set("history", encode(storedHistory, { periodMs, holds: new Map() }));
  else settings.delete("history");
  // Replication tokens authorize a change of roles, so save only their hashes. Those are enough to
  // recognize a replica, because a restore reads the local buckets through this function too.
  const site = readSite(bucket);
  const tokens = site?.tokens.map((token) => hash("sha256", token)) ?? [];
  if (site) settings.set("site", encode(storedSite, { ...site, tokens }));
  return { tenant, name, record: bucket, settings };
}

function isDamage(error: unknown): boolean {
  return (
    error instanceof CodecError ||
    error instanceof S3Error ||
    isServiceError(error, "DATA_DAMAGED") ||
    isServiceError(error, "DECRYPTION_FAILED") ||
    isClusterError(error, "CONFIG_INVALID") ||
    isOperationError(error, "IO")
  );
}
