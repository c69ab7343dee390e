/** Sets up a bucket and a key for one application. Each step is idempotent, and the key comes last. */
import { hash } from "node:crypto";
import { errorWithHint, usageError } from "../../cluster/base/operation-error.ts";
import { formatAccessPolicy } from "../../gateway/s3/access/grants.ts";
import { openOrCreateBucket } from "../../gateway/s3/handlers/stored-settings.ts";
import { isBucketName } from "../../gateway/s3/protocol/names.ts";
import { createKeyPair, type User, type UserKey, validateUser } from "../../gateway/users/user.ts";
import { defineOperation } from "../core/operation.ts";
import { optionalText, text } from "../view/json-schema.ts";
import { accessFields } from "../view/schemas.ts";
import { openIndex } from "./gateway.ts";
import { openUsers, readUser } from "./users.ts";

export const putBucketKey = defineOperation({
  name: "user.bucket-key.put",
  summary: "Create a bucket and a key for only that bucket, unless they exist",
  // Keep this out of the admin API: a repeated call returns a stored secret.
  allow: [],
  input: {
    user: text,
    bucket: text,
    access: accessFields.access,
    accessKey: optionalText,
    secretKey: optionalText,
  },
  output: "internal",
  async run(context, { user, bucket: name, access, accessKey: chosenKey, secretKey }) {
    if (!isBucketName(name))
      throw usageError(`invalid bucket name "${name}"; use 3 to 63 of a-z, 0-9, - and .`);
    if ((chosenKey === undefined) !== (secretKey === undefined))
      throw usageError("with --bucket, pass both --access-key and --secret-key, or neither");
    const users = openUsers(context);
    const owner = await readUser(context, user);
    // A derived ID lets a repeated call find its own key, and not another with the same policy.
    const digest = hash("sha256", `${owner.id} ${owner.createdMs} ${name} ${access}`);
    const accessKey = chosenKey ?? digest.slice(0, 20).toUpperCase();
    const { randomBytes } = context.session.machine;
    const wanted = {
      ...createKeyPair({ accessKey, secretKey, createdMs: context.clock.wallMs(), randomBytes }),
      policy: formatAccessPolicy({ tenant: owner.tenant, name }, { access, prefix: "" }),
    };
    const findKey = (holder: User) => findSameKey(holder, wanted, secretKey);
    const addKey = (old: User) => (findKey(old) ? old : { ...old, keys: [...old.keys, wanted] });
    // Check that the key can be added before creating the bucket.
    const problem = validateUser(addKey(owner));
    if (problem !== undefined) throw usageError(problem);
    await users.checkAccessKeyFree(accessKey, owner);

    const { buckets } = await openIndex(context);
    const bucket = await openOrCreateBucket(buckets, owner, name, context.caller.author);
    if (bucket.owner !== owner.id) {
      const hint = "Name that user, or choose another bucket.";
      throw errorWithHint("EXISTS", `bucket ${name} belongs to ${bucket.owner}`, hint);
    }
    let key = findKey(owner);
    if (key === undefined) {
      const updated = await users.update(owner.id, addKey);
      key = findKey(updated) ?? wanted;
    }
    // `key` is the object `wanted` itself only if this call has added it.
    return { bucket: name, accessKey, secretKey: key.secretKey.reveal(), isNew: key === wanted };
  },
  audit: ({ user, bucket }, { accessKey, isNew }) =>
    isNew ? `added access key ${accessKey} for bucket ${bucket} to user ${user}` : undefined,
});

/**
 * Returns the user's key with the wanted access key ID, or undefined if there is none. Throws if
 * that key has other rights, or a secret other than a given `secretKey`. Such a key must be neither
 * changed nor shown.
 */
function findSameKey({ keys }: User, wanted: UserKey, secretKey: string | undefined) {
  const key = keys.find(({ accessKey }) => accessKey === wanted.accessKey);
  if (key === undefined) return undefined;
  const hasSameRights = key.policy === wanted.policy && !key.readsAllBuckets;
  const hasSameSecret = secretKey === undefined || secretKey === key.secretKey.reveal();
  if (hasSameRights && hasSameSecret) return key;
  const problem = `access key ${key.accessKey} exists with another secret or other rights`;
  throw errorWithHint("EXISTS", problem, "Choose another key, or revoke it with kelp user key rm.");
}
