/**
 * The part of RGW's admin API that CloudStack uses. A *manager* is the user whose API key signs the
 * calls. It reaches only the users that it has created, and their buckets (invariant A17).
 *
 * The manager can read the S3 secret keys of its users. These operations must therefore never allow
 * "apiAdmin": the role read-only could then run those that are audited as "read-only".
 */

import { ignoreStatus, S3ClientError } from "../../client/s3/client-error.ts";
import { BUCKET_ID_HEADER, emptyBucket } from "../../client/s3/deletion.ts";
import { retryTimingOf, S3Client } from "../../client/s3/s3-client.ts";
import { toHttpServer } from "../../client/s3/transport.ts";
import { readTrustedAuthorities } from "../../cluster/auth/https-certificate.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { OperationError, refusalError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { encode } from "../../cluster/wire/codec.ts";
import { retryOnConflict } from "../../gateway/service-error.ts";
import { ignoreMissingBucket } from "../../gateway/store/bucket-errors.ts";
import { storedQuota } from "../../gateway/store/bucket-quota.ts";
import { publicIdOf } from "../../gateway/store/bucket-record.ts";
import { createKeyPair, findUnscopedKey, newUser, type User } from "../../gateway/users/user.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { count, json } from "../view/json-schema.ts";
import { openIndex } from "./gateway.ts";
import { findUser, openUsers } from "./users.ts";

export const MAX_MANAGED_USERS = 10_000;
const CONCURRENT_READS = 32;
/** The date of a signature is rounded down to whole seconds. */
const DATE_RESOLUTION_MS = 1_000;

const allow = ["rgwAdmin"] as const;
/**
 * Only UUIDs are accepted. Other IDs could name a tenant, a Keystone project, or a user that a
 * policy already mentions.
 */
const uid = json.matching(/^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/);
const bucket = json.string({ minLength: 1, maxLength: 256 });

const managerOf = ({ caller }: OperationContext) => assertDefined(caller.userId, "the manager");

/** Returns undefined if the user does not exist, or if the caller does not manage it. */
async function findManagedUser(context: OperationContext, id: string): Promise<User | undefined> {
  const user = await findUser(context, id);
  // Compare the ID, because `findUser` also finds users by name.
  return user?.id === id && user.managedBy === managerOf(context) ? user : undefined;
}

async function listManagedIds(context: OperationContext): Promise<Set<string>> {
  const users = await openUsers(context).list(({ message }) => context.session.log.error(message));
  const managed = users.filter(({ managedBy }) => managedBy === managerOf(context));
  return new Set(managed.map(({ id }) => id));
}

/**
 * Returns the user in RGW's format, with the secret of its oldest unrestricted key. A key that an
 * operator has given other rights, such as reading all buckets, is not revealed.
 */
function toRgwUser(user: User) {
  const { id, displayName, isSuspended } = user;
  const key = findUnscopedKey(user);
  const keys = key && [{ user: id, access_key: key.accessKey, secret_key: key.secretKey.reveal() }];
  return {
    user_id: id,
    display_name: displayName,
    suspended: Number(isSuspended),
    keys: keys ?? [],
  };
}

export const getManagedUser = defineOperation({
  name: "rgw.user.get",
  summary: "Get a managed user with its S3 key",
  allow,
  input: { uid },
  output: "internal",
  async run(context, { uid }) {
    const user = await findManagedUser(context, uid);
    if (user !== undefined) return toRgwUser(user);
    throw new OperationError("NOT_FOUND", `user ${uid} does not exist`, { reason: "NoSuchUser" });
  },
  audit: "read-only",
});

export const createManagedUser = defineOperation({
  name: "rgw.user.create",
  summary: "Create a managed user with one S3 key",
  allow,
  input: { uid },
  output: "internal",
  async run(context, { uid }) {
    if ((await listManagedIds(context)).size >= MAX_MANAGED_USERS)
      throw refusalError(
        `${MAX_MANAGED_USERS} users exist already`,
        "Remove some with kelp user rm.",
      );
    const { randomBytes } = context.session.machine;
    const key = createKeyPair({ createdMs: context.clock.wallMs(), randomBytes });
    const draft = newUser({ name: uid, createdMs: key.createdMs, keys: [key] });
    return toRgwUser(await openUsers(context).create({ ...draft, managedBy: managerOf(context) }));
  },
  audit: ({ uid }) => `created user ${uid}`,
});

export const listManagedBuckets = defineOperation({
  name: "rgw.bucket.list",
  summary: "List the buckets of the managed users, with their usage",
  allow,
  input: {},
  output: "internal",
  async run(context) {
    const owners = await listManagedIds(context);
    const { buckets } = await openIndex(context);
    const rows: object[] = [];
    await forEachConcurrently(buckets.listAll(), new Semaphore(CONCURRENT_READS), async (each) => {
      if (each.tenant !== "" || !owners.has(each.owner)) return;
      const index = buckets.getIndex(each.id, each);
      const { bytes, objects } = await buckets.usage({ ...each, index });
      const usage = { size: bytes, size_kb: Math.ceil(bytes / 1_024), num_objects: objects };
      rows.push({ bucket: each.name, owner: each.owner, usage: { "rgw.main": usage } });
    });
    return rows;
  },
  audit: "read-only",
});

/**
 * Throws DENIED for the bucket of a user that the caller does not manage. Do not report it as
 * missing: the client takes 404 for success.
 */
async function openManagedBucket(context: OperationContext, name: string) {
  const { buckets } = await openIndex(context);
  const read = () => buckets.get({ tenant: "", name });
  const cached = await read();
  // Bypass the cache: its record may lack a new object lock, or belong to an earlier bucket with
  // this name. In that case `reload` fails, and a second read finds the current bucket.
  let found = await buckets.reload(cached).catch(ignoreMissingBucket);
  if (found === undefined) found = await read();
  const owner = await findManagedUser(context, found.owner);
  if (owner === undefined) throw new OperationError("DENIED", `bucket ${name} is not managed`);
  return { buckets, bucket: found, owner };
}

export const setManagedQuota = defineOperation({
  name: "rgw.bucket.quota",
  summary: "Replace the quota of a managed user's bucket",
  allow,
  input: { bucket, ...json.partial({ bytesMax: count, objectsMax: count }) },
  output: "internal",
  run: (context, { bucket: name, ...quota }) =>
    retryOnConflict(async () => {
      const { buckets, bucket } = await openManagedBucket(context, name);
      await buckets.set(
        { ...bucket, author: context.caller.author },
        "quota",
        encode(storedQuota, quota),
      );
    }),
  audit: ({ bucket, ...quota }) => `changed bucket ${bucket}: ${JSON.stringify({ quota })}`,
});

/** Acts as the owner through S3, so that history, locks and policies apply as to any deletion. */
export const removeManagedBucket = defineOperation({
  name: "rgw.bucket.remove",
  summary: "Delete a managed user's bucket, and optionally its objects",
  allow,
  input: { bucket, purgesObjects: json.boolean(), signedAtMs: count },
  output: "internal",
  async run(context, { bucket: name, purgesObjects, signedAtMs }, gatewayUrl: URL) {
    const { bucket, owner } = await openManagedBucket(context, name);
    // Refuse a replayed or delayed call, which was meant for an earlier bucket with this name.
    // `signedAtMs` comes from the client's clock.
    if (bucket.createdMs >= signedAtMs + DATE_RESOLUTION_MS)
      throw refusalError(
        `bucket ${name} was created after the request was signed`,
        "Check the client's clock, and send a new request.",
      );
    const key = findUnscopedKey(owner);
    if (key === undefined || owner.isSuspended)
      throw refusalError(
        `user ${owner.id}, who owns bucket ${name}, is suspended or has no unrestricted key`,
        "See kelp user info.",
      );
    const { keyring } = context.session;
    const server = toHttpServer(gatewayUrl, await readTrustedAuthorities(keyring));
    const credentials = { accessKey: key.accessKey, secretKey: key.secretKey.reveal() };
    const client = new S3Client(
      gatewayUrl,
      { ...server, ...credentials, sessionToken: undefined, region: "us-east-1" },
      new Map(),
      retryTimingOf(context.session.machine),
    );
    // Tie each request to this owner and this bucket. During the purge, the bucket may change its
    // owner, or a new bucket may take its name.
    const headers = {
      "x-amz-expected-bucket-owner": owner.id,
      [BUCKET_ID_HEADER]: publicIdOf(bucket),
    };
    const check = () => context.caller.signal?.throwIfAborted();
    const remove = async () => {
      check();
      await client.send({ method: "DELETE", bucket: name, headers });
    };
    // Try the deletion before any purge, so that a bucket that its owner may not delete keeps its
    // objects.
    const removal = remove().catch(async (error: unknown) => {
      const hasObjects = error instanceof S3ClientError && error.s3Code === "BucketNotEmpty";
      // Never purge a bucket with object lock: stopping at a lock would leave it half empty.
      const mayPurge = purgesObjects && !bucket.settings.has("objectLock");
      if (!hasObjects || !mayPurge) throw error;
      await context.audit(`began to purge bucket ${name}`);
      await emptyBucket(client, name, { headers, check, onDeleted: () => {} });
      await remove();
    });
    // 404 counts as success, because an earlier request that timed out may have deleted the bucket.
    await ignoreStatus(removal, 404).finally(() => client.close());
  },
  audit: ({ bucket }) => `deleted bucket ${bucket}`,
});
