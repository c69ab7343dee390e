/**
 * Gateway users: the stored record, validation, key generation and uniqueness claims.
 *
 * Operators refer to a user by name. S3 owners, grants and policies refer to the ID, which defaults
 * to the name but can be set, for example to match a system being migrated. The ID of a tenant's
 * user is `tenant$id`, as in RGW.
 */
import { hash } from "node:crypto";
import { USER_ROLES } from "../../cluster/base/principal.ts";
import { Secret } from "../../cluster/config/config-value.ts";
import {
  bool,
  type Codec,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../cluster/wire/codec.ts";
import { extended, versioned } from "../../cluster/wire/versioned.ts";

/** The operator's user, which `kelp up` and `kelp bootstrap` create. */
export const DEFAULT_USER = "default";
export const MAX_KEYS_PER_USER = 16;
const MAX_GROUPS_PER_USER = 256;
export const MAX_USER_POLICY_BYTES = 6_144;
/** Also limits session policies. */
export const MAX_KEY_POLICY_BYTES = 2_048;
export const DEFAULT_MAX_BUCKETS = 1000;

export const secret: Codec<Secret> = {
  encode: (out, value) => out.str(value.reveal()),
  decode: (input) => new Secret(input.str()),
  minSize: str.minSize ?? 0,
};

const keyFields = { accessKey: str, secretKey: secret, createdMs: u53 };
/** The JSON text of an identity policy. See s3/access/identity-policy.ts. */
const policy = optional(str);
const userKey = record({ ...keyFields, policy, readsAllBuckets: optional(bool) });
export type UserKey = TypeOf<typeof userKey>;

/** A key for the admin API. Gateways read user records, so only its secret's hash is stored. */
const apiKeyFields = { accessKey: str, secretHash: str, createdMs: u53 };

const oidcIdentity = record({ issuer: str, subject: str });
export type OidcIdentity = TypeOf<typeof oidcIdentity>;

const profileFields = {
  name: str,
  id: str,
  displayName: str,
  /** `email` and `tenant` are empty if not set. */
  email: str,
  tenant: str,
};

const accessFields = {
  /** All keys of a suspended user are rejected. */
  isSuspended: bool,
  keys: list(record(keyFields), { max: MAX_KEYS_PER_USER }),
  bucketsMax: u53,
  /** Limits on the total of all the user's buckets. */
  quota: record({ bytesMax: optional(u53), objectsMax: optional(u53) }),
  createdMs: u53,
};

const fieldsV1 = { ...profileFields, isAdmin: bool, ...accessFields };
const keysV2 = list(record({ ...keyFields, policy }), { max: MAX_KEYS_PER_USER });

export const userRecordV2 = extended(
  versioned(1, record(fieldsV1)),
  record({ ...fieldsV1, keys: keysV2, policy }),
  (user) => [user, ...user.keys].some((holder) => holder.policy !== undefined),
);

const fieldsV3 = {
  ...profileFields,
  ...accessFields,
  keys: list(userKey, { max: MAX_KEYS_PER_USER }),
  policy,
  /** The role in the admin API. The user's S3 keys do not have it (invariant A3). */
  role: oneOf(...USER_ROLES),
  apiKeys: list(record(apiKeyFields), { max: MAX_KEYS_PER_USER }),
  groups: list(str, { max: MAX_GROUPS_PER_USER }),
  oidc: optional(oidcIdentity),
  rateLimit: optional(record({ requestsPerSecond: optional(u53), bytesPerSecond: optional(u53) })),
};

const userRecordV3 = versioned(3, record(fieldsV3), {
  previous: userRecordV2,
  migrate: ({ isAdmin, ...old }) =>
    ({ ...old, role: isAdmin ? "admin" : "user", apiKeys: [], groups: [] }) as const,
});

const fieldsV4 = {
  ...fieldsV3,
  /** A random ID. Replacing it revokes all of the user's TempURL keys (invariant G50). */
  tempUrlEpoch: optional(str),
  /** The last key that was revoked as stolen, so that the operation can be repeated. */
  compromisedKey: optional(record({ accessKey: str, isApiKey: bool })),
};

/** A key for RGW's admin API also has its secret, encrypted so that gateways cannot read it. */
const apiKey = record({ ...apiKeyFields, rgwSecret: optional(str) });

export const userRecord = extended(
  extended(userRecordV3, record(fieldsV4), (user) => user.tempUrlEpoch !== undefined),
  record({
    ...fieldsV4,
    apiKeys: list(apiKey, { max: MAX_KEYS_PER_USER }),
    /** The ID of the user that has created this one through RGW's admin API. */
    managedBy: optional(str),
  }),
  usesRgwAdmin,
);
export type User = TypeOf<typeof userRecord>;

function usesRgwAdmin(user: {
  readonly managedBy?: string | undefined;
  readonly apiKeys: readonly TypeOf<typeof apiKey>[];
}): boolean {
  return user.managedBy !== undefined || user.apiKeys.some((key) => key.rgwSecret !== undefined);
}

export function findRgwSecret(user: User | undefined, accessKey: string): string | undefined {
  return user?.apiKeys.find((key) => key.accessKey === accessKey)?.rgwSecret;
}

export function mapRgwSecrets(user: User, convert: (secret: string) => string | undefined): User {
  const apiKeys = user.apiKeys.map((key) =>
    key.rgwSecret === undefined ? key : { ...key, rgwSecret: convert(key.rgwSecret) },
  );
  return { ...user, apiKeys };
}

export type NewUser = Pick<User, "name" | "createdMs"> & {
  readonly [Field in keyof User]?: User[Field] | undefined;
};

/** Fills in defaults. The result is not validated; see `validateUser`. */
export function newUser(fields: NewUser): User {
  const { name, id = name, tenant = "" } = fields;
  return {
    name,
    id: tenant === "" || id.includes("$") ? id : `${tenant}$${id}`,
    displayName: fields.displayName ?? name,
    email: fields.email ?? "",
    tenant: tenant === "" ? tenantOf(id) : tenant,
    role: fields.role ?? "user",
    groups: fields.groups ?? [],
    isSuspended: fields.isSuspended ?? false,
    keys: fields.keys ?? [],
    apiKeys: fields.apiKeys ?? [],
    bucketsMax: fields.bucketsMax ?? DEFAULT_MAX_BUCKETS,
    quota: fields.quota ?? {},
    createdMs: fields.createdMs,
    ...(fields.policy !== undefined && { policy: fields.policy }),
    ...(fields.oidc && { oidc: fields.oidc }),
    ...(fields.rateLimit && { rateLimit: fields.rateLimit }),
  };
}

/** Returns undefined if the user has no such key. */
export function withoutKey(user: User, accessKey: string): User | undefined {
  const keys = user.keys.filter((key) => key.accessKey !== accessKey);
  return keys.length < user.keys.length ? { ...user, keys } : undefined;
}

/**
 * Sets or removes the policy of the user, or of one key if `accessKey` is given. Returns undefined
 * if the user has no such key.
 */
export function withPolicy(
  user: User,
  accessKey: string | undefined,
  policy: string | undefined,
): User | undefined {
  if (accessKey === undefined) return { ...user, policy };
  if (!user.keys.some((key) => key.accessKey === accessKey)) return undefined;
  const keys = user.keys.map((key) => (key.accessKey === accessKey ? { ...key, policy } : key));
  return { ...user, keys };
}

/** Returns the oldest key that has all of the user's rights, for tools that act as the user. */
export function findUnscopedKey(user: User | undefined): UserKey | undefined {
  return user?.keys.find((key) => !isScopedKey(key));
}

/** Whether the key's rights differ from its user's. */
export function isScopedKey({ policy, readsAllBuckets }: UserKey): boolean {
  return policy !== undefined || readsAllBuckets === true;
}

/** Returns the tenant of a user ID, or "" if it has none. */
export function tenantOf(id: string): string {
  return id.includes("$") ? (id.split("$", 1)[0] ?? "") : "";
}

interface Rule {
  readonly pattern: RegExp;
  /** Completes the message "<field> must be ...". */
  readonly description: string;
}

/** Names must be safe in znode paths, ARNs and shell commands. */
const NAME: Rule = {
  pattern: /^(?=.{1,128}$)(?:\w+\$)?\w[\w.@+=,-]*$/,
  description:
    "at most 128 letters, digits or _.@+=,- characters, starting with a letter, digit or underscore, with an optional tenant$ prefix",
};
const DISPLAY_NAME: Rule = {
  pattern: /^[^\p{Cc}\p{Cs}]{1,256}$/u,
  description: "1 to 256 characters on one line",
};
const EMAIL: Rule = {
  pattern: /^(?:(?=.{3,254}$)[^\s\p{C}@]+@[^\s\p{C}@]+)?$/u,
  description: "of the form alice@example.com",
};
const TENANT: Rule = {
  pattern: /^\w{0,64}$/,
  description: "at most 64 letters, digits or underscores",
};
/** Excludes slashes, colons and commas, which are separators in the Authorization header. */
const ACCESS_KEY: Rule = {
  pattern: /^\w[\w.@$-]{0,127}$/,
  description:
    "at most 128 letters, digits or _.@$- characters, starting with a letter, digit or underscore",
};
const SECRET_KEY: Rule = {
  pattern: /^[!-~]{8,128}$/,
  description: "8 to 128 printable ASCII characters without spaces",
};
const GROUP: Rule = {
  pattern: /^\w[\w .@+=/-]{0,127}(?<! )$/,
  description:
    "at most 128 letters, digits, inner spaces or _.@+=/- characters, starting with a letter, digit or underscore",
};
/** OpenID Connect Core, section 2. */
const SUBJECT: Rule = {
  pattern: /^[ -~]{1,255}$/,
  description: "1 to 255 printable ASCII characters",
};

export function isGroupName(text: string): boolean {
  return GROUP.pattern.test(text);
}

/** Returns a message that describes the first invalid field, or undefined if the user is valid. */
export function validateUser(user: User): string | undefined {
  const { name, id, displayName, email, tenant, keys, apiKeys, groups, oidc } = user;
  const accessKeys = [...keys, ...apiKeys].map(({ accessKey }) => accessKey);
  if (tenantOf(id) !== tenant) {
    return `user ID ${id} does not belong to tenant "${tenant}"; omit the tenant or use an ID without $`;
  }
  if (Math.max(keys.length, apiKeys.length) > MAX_KEYS_PER_USER)
    return `a user can have at most ${MAX_KEYS_PER_USER} keys; remove one first`;
  if (groups.length > MAX_GROUPS_PER_USER)
    return `a user can be in at most ${MAX_GROUPS_PER_USER} groups, not ${groups.length}`;
  if (user.role !== "user" && user.policy !== undefined) {
    return `a user with the role ${user.role} cannot have a user policy; change the role, or put the policy on a key`;
  }
  if (oidc !== undefined && apiKeys.length > 0) {
    return "a user with an OIDC identity cannot have API keys, which would outlive its account at the provider; give scripts a user of their own";
  }
  const duplicate = accessKeys.find((key, index) => accessKeys.indexOf(key) !== index);
  if (duplicate !== undefined) return `the user already has access key ${duplicate}`;
  return (
    validateField("tenant", TENANT, tenant) ??
    validateField("user name", NAME, name) ??
    validateField("user ID", NAME, id) ??
    validateField("display name", DISPLAY_NAME, displayName) ??
    validateField("email address", EMAIL, email) ??
    validateField("group name", GROUP, ...groups) ??
    (oidc && validateField("OIDC subject", SUBJECT, oidc.subject)) ??
    validateField("access key", ACCESS_KEY, ...accessKeys) ??
    // The message must not contain the secret.
    validateField("secret key", SECRET_KEY, ...keys.map(({ secretKey }) => secretKey.reveal()))
  );
}

function validateField(
  field: string,
  { pattern, description }: Rule,
  ...texts: string[]
): string | undefined {
  return texts.every((text) => pattern.test(text)) ? undefined : `${field} must be ${description}`;
}

/** Email addresses are compared case-insensitively. */
export function emailKey(email: string): string {
  return email.toLowerCase();
}

/** Returns `size` random bytes. */
export type RandomBytes = (size: number) => Uint8Array;

/** The base32 alphabet: it needs no quoting and has no look-alike characters. */
const ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const ACCESS_KEY_LENGTH = 20;
/** 40 base32 characters carry 200 bits. */
const SECRET_KEY_LENGTH = 40;

export interface KeyPairOptions {
  /** Keys that are omitted are generated. */
  readonly accessKey?: string | undefined;
  readonly secretKey?: string | undefined;
  readonly createdMs: number;
  readonly randomBytes: RandomBytes;
}

export function createKeyPair({ createdMs, randomBytes, ...fields }: KeyPairOptions): UserKey {
  return {
    accessKey: fields.accessKey ?? randomText(randomBytes, ACCESS_KEY_LENGTH),
    // Lowercase, to make the secret key easy to tell from the access key.
    secretKey: new Secret(
      fields.secretKey ?? randomText(randomBytes, SECRET_KEY_LENGTH).toLowerCase(),
    ),
    createdMs,
  };
}

/** The secrets of API keys are long and random, so they need no salt and no slow hash. */
export function hashSecretKey(secretKey: string): string {
  return hash("sha256", secretKey);
}

function randomText(randomBytes: RandomBytes, length: number): string {
  const letters = Array.from(randomBytes(length), (byte) => ALPHABET[byte % ALPHABET.length]);
  return letters.join("");
}

/**
 * Kinds of values that must be unique. Names and IDs share one namespace, so that either identifies
 * a user on the command line.
 */
const CLAIM_KINDS = ["name", "accessKey", "email", "oidc"] as const;

/** A value that only one user may hold. Each claim has a znode; see user-journal.ts. */
export interface Claim {
  readonly kind: (typeof CLAIM_KINDS)[number];
  readonly text: string;
}

export function claimOf(kind: Claim["kind"], text: string): Claim {
  return { kind, text: kind === "email" ? emailKey(text) : text };
}

/** An issuer is a URL and contains no space, so the text is unambiguous. */
export function formatIdentity({ issuer, subject }: OidcIdentity): string {
  return `${subject} at ${issuer}`;
}

export function claimsOf(user: User | undefined): Claim[] {
  if (user === undefined) return [];
  const { name, id, email, keys, apiKeys, oidc } = user;
  return [
    claimOf("name", name),
    ...(id === name ? [] : [claimOf("name", id)]),
    ...(email === "" ? [] : [claimOf("email", email)]),
    ...(oidc === undefined ? [] : [claimOf("oidc", formatIdentity(oidc))]),
    ...[...keys, ...apiKeys].map(({ accessKey }) => claimOf("accessKey", accessKey)),
  ];
}

function hasClaim(user: User | undefined, { kind, text }: Claim): boolean {
  return claimsOf(user).some((claim) => claim.kind === kind && claim.text === text);
}

/** Returns the claims of `user` that `other` does not have. */
export function claimsWithout(user: User | undefined, other: User | undefined): Claim[] {
  return claimsOf(user).filter((claim) => !hasClaim(other, claim));
}

/** Formats a claim for an error message. */
export function describeClaim({ kind, text }: Claim): string {
  const nouns = { name: "name", accessKey: "access key", email: "email address", oidc: "subject" };
  return `${nouns[kind]} ${text}`;
}
