/**
 * Remembers the access keys that `kelp apply` has seen, so that it can tell a revoked key from a
 * new one (invariant A22).
 *
 * A *marker* is an empty znode that says that an access key, or one of its secrets, has existed.
 * Its name is a keyed hash. The markers of a new key are created in the same transaction as the key.
 */
import { refusalError } from "../../cluster/base/operation-error.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import { DECLARED_KEYS_PATH } from "../../cluster/coordination/paths.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError, withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import { MAX_KEY_POLICY_BYTES, type User, type UserKey } from "../../gateway/users/user.ts";
import { UserSeal } from "../../gateway/users/user-seal.ts";
import type { OperationContext, Session } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { optionalFlag, optionalText, text } from "../view/json-schema.ts";
import { checkPolicy, editUser, throwNoSuchKey } from "./users.ts";

/** The names of this many markers fit in one response of the coordinator. */
export const MAX_KEY_MARKERS = 20_000;

/** Returns the name of the marker of an access key, or with `secretKey`, that of the pair. */
export type MarkerNamer = (accessKey: string, secretKey?: Secret) => string;

export function createMarkerNamer({ keyring }: Session): MarkerNamer {
  const seal = new UserSeal(keyring);
  return (accessKey, secretKey) => {
    // A valid access key has no space, so the text is unambiguous.
    const text = secretKey === undefined ? accessKey : `${accessKey} ${secretKey.reveal()}`;
    return seal.claimName({ kind: "accessKey", text });
  };
}

export function readMarkers({ client }: Session): Promise<ReadonlySet<string>> {
  return withRetries(client, async () => {
    await client.sync(DECLARED_KEYS_PATH);
    return new Set((await ignoreError("NONODE", client.getChildren(DECLARED_KEYS_PATH)))?.children);
  });
}

/** Creates the markers of keys that already exist. The feature "release-0-4" must be enabled. */
export async function addMarkers({ client }: Session, names: readonly string[]): Promise<void> {
  if (names.length > 0) await withRetries(client, () => ensurePath(client, DECLARED_KEYS_PATH));
  for (const name of names) {
    const path = childPath(DECLARED_KEYS_PATH, name);
    await withRetries(client, () => ignoreError("NODEEXISTS", client.create(path)));
  }
}

export const putDeclaredKey = defineOperation({
  name: "user.declared-key.put",
  summary: "Add a key pair or replace its secret, unless that revives a revoked one",
  allow: [],
  input: {
    user: text,
    accessKey: text,
    secretKey: text,
    policy: optionalText,
    isNew: optionalFlag,
  },
  output: "internal",
  async run(context, { user, accessKey, isNew, ...input }) {
    const { client } = context.session;
    await requireMarkers(context);
    const secretKey = new Secret(input.secretKey);
    const policy = checkPolicy(input.policy, MAX_KEY_POLICY_BYTES);
    const key = { accessKey, secretKey, policy, createdMs: context.clock.wallMs() };
    const nameOf = createMarkerNamer(context.session);
    const names = [nameOf(accessKey, secretKey), ...(isNew ? [nameOf(accessKey)] : [])];
    const paths = names.map((name) => childPath(DECLARED_KEYS_PATH, name));
    await withRetries(client, () => ensurePath(client, DECLARED_KEYS_PATH));
    const edit = (old: User) => (isNew ? { ...old, keys: [...old.keys, key] } : rekey(old, key));
    return await editUser(context, user, edit, paths);
  },
  audit: ({ accessKey, isNew }, { name }) =>
    isNew
      ? `added access key ${accessKey} to user ${name}`
      : `replaced the secret of access key ${accessKey} of user ${name}`,
});

async function requireMarkers(context: OperationContext): Promise<void> {
  if ((await context.map()).features.has("release-0-4")) return;
  throw refusalError("cannot declare keys during an upgrade", "Finish it; see kelp versions.");
}

function rekey(user: User, { accessKey, secretKey }: UserKey): User {
  if (!user.keys.some((key) => key.accessKey === accessKey)) throwNoSuchKey(user, accessKey);
  const keys = user.keys.map((key) => (key.accessKey === accessKey ? { ...key, secretKey } : key));
  return { ...user, keys };
}
