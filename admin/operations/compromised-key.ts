/** Recovery from the theft of an access key or an API key (invariant G50). */
import { randomUUID } from "node:crypto";
import { messageOf } from "../../cluster/base/error.ts";
import { errorWithHint, isOperationError } from "../../cluster/base/operation-error.ts";
import { listValidKeys } from "../../gateway/swift/temp-url-keys.ts";
import { formatIdentity, type User } from "../../gateway/users/user.ts";
import { describeExposure } from "../view/exposure.ts";
import { formatInstant } from "../view/history.ts";
import { json, text } from "../view/json-schema.ts";
import type { OperationContext } from "./context.ts";
import { openAccounts, openIndex } from "./gateway.ts";
import { defineOperation } from "./operation.ts";
import { editUser, findUser, getUser, openUsers, readUser, throwNoSuchKey } from "./users.ts";

const OBJECT_NOTE = "the ACLs, locks and expiry times of single objects, which are not listed";
const API_KEY_NOTES = [
  "share links: replace each user's oldest access key, which signs them",
  "the dashboard's URL, before you open a sign-in link: kelp endpoint info",
  "OIDC providers and NFS clients: kelp user oidc ls, kelp fs info NAME",
  "alerts and mutes: kelp alert ls, kelp health",
  "backups and all other changes: kelp backup status, kelp log --security",
];

export const revokeCompromisedKey = defineOperation({
  name: "user.compromised-key.revoke",
  summary: "Revoke a stolen key and its user's temporary URL keys, and list what to review",
  allow: ["apiAdmin"],
  input: { ...getUser.input, accessKey: json.string({ maxLength: 128 }) },
  output: json.object({ review: json.array(text), isComplete: json.boolean() }),
  async run(context, { user: name, accessKey }) {
    if (!(await context.map()).features.has("safe-recovery")) {
      const hint = `Run kelp user suspend ${name} until then; see kelp versions.`;
      throw errorWithHint("REJECTED", "nothing was revoked: this needs a finished upgrade", hint);
    }
    await editUser(context, name, (user) => revoke(context, user, accessKey));
    // The review waits for OSDs, and may be interrupted.
    await context.audit(`revoked stolen key ${accessKey} and the temporary URL keys of ${name}`);
    const user = await readUser(context, name);
    const { isApiKey } = user.compromisedKey ?? {};
    const report = { review: [] as string[], isComplete: true };
    const onFailure = (error: unknown) => {
      if (isOperationError(error, "NO_GATEWAY")) return;
      report.review.push(`not checked: ${messageOf(error)}`);
      report.isComplete = false;
    };
    // An admin's API key can act as any user, and can change its own user's role afterwards.
    for (const each of isApiKey ? await openUsers(context).list(onFailure) : [user]) {
      report.review.push(...describeCredentials(each));
      if (report.isComplete) await reviewStorage(context, each, report.review).catch(onFailure);
    }
    report.review.push(OBJECT_NOTE, ...(isApiKey ? API_KEY_NOTES : []));
    return report;
  },
  audit: ({ user, accessKey }) => `listed what stolen key ${accessKey} of ${user} may have changed`,
});

function revoke({ caller }: OperationContext, user: User, accessKey: string): User {
  const keys = user.keys.filter((key) => key.accessKey !== accessKey);
  const apiKeys = user.apiKeys.filter((key) => key.accessKey !== accessKey);
  const tempUrlEpoch = randomUUID();
  const isS3Key = keys.length < user.keys.length;
  if (!isS3Key && apiKeys.length === user.apiKeys.length) {
    if (user.compromisedKey?.accessKey === accessKey) return { ...user, tempUrlEpoch };
    // The ID may be mistyped, or the thief may have removed the key.
    if (caller.confirm === undefined) throwNoSuchKey(user, accessKey);
    caller.confirm(`${user.name} has no key ${accessKey}, so this revokes only temporary URL keys`);
  }
  const compromisedKey = { accessKey, isApiKey: !isS3Key };
  return { ...user, keys, apiKeys, compromisedKey, tempUrlEpoch };
}

function describeCredentials({ name, role, keys, apiKeys, oidc }: User): string[] {
  return [
    ...keys.map((key) => `access key ${key.accessKey}, created ${formatInstant(key.createdMs)}`),
    ...apiKeys.map((key) => `API key ${key.accessKey}, created ${formatInstant(key.createdMs)}`),
    ...(oidc ? [`OIDC identity ${formatIdentity(oidc)}`] : []),
  ].map((credential) => `${role} ${name}: ${credential}`);
}

async function reviewStorage(context: OperationContext, user: User, review: string[]) {
  const { buckets } = await openIndex(context);
  review.push(...(await describeAccountKeys(context, user.id)));
  for await (const owned of buckets.listOwnedBy(user.id))
    review.push(...describeExposure(await buckets.reload(owned), user));
}

/** Counts the temporary URL keys that work in all buckets of a user or a Keystone project. */
export async function countAccountKeys(context: OperationContext, id: string) {
  const user = await findUser(context, id);
  return listValidKeys(user, await (await openAccounts(context)).get(id)).length;
}

export async function describeAccountKeys(context: OperationContext, id: string) {
  const hasKeys = (await countAccountKeys(context, id)) > 0;
  return hasKeys ? [`account ${id}: temporary URL keys set at an unknown time`] : [];
}
