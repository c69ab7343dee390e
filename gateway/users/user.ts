/**
 * Who may use the S3 API. Operators call a user by its name; its id is what S3 shows as an owner and what policies and grants
 * speak of. Both are the same unless somebody wants another id, such as one that buckets of an earlier system have. The id of
 * a user of a tenant is `tenant$id`.
 */
import { Secret } from "../../cluster/config/config-value.ts";
import {
  bool,
  type Codec,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";

export const KEYS_MAX = 16;
export const BUCKETS_MAX_DEFAULT = 1000;

const secret: Codec<Secret> = {
  encode: (out, value) => out.str(value.reveal()),
  decode: (input) => new Secret(input.str()),
  sizeMin: str.sizeMin ?? 0,
};

const userKey = record({ accessKey: str, secretKey: secret, createdMs: u53 });
export type UserKey = TypeOf<typeof userKey>;

export const userRecord = versioned(
  1,
  record({
    name: str,
    id: str,
    displayName: str,
    /** Empty if there is none, as is the tenant. */
    email: str,
    tenant: str,
    /** May use the admin API. */
    isAdmin: bool,
    /** None of the keys counts. */
    isSuspended: bool,
    keys: list(userKey, { max: KEYS_MAX }),
    bucketsMax: u53,
    /** Of all buckets together. */
    quota: record({ bytesMax: optional(u53), objectsMax: optional(u53) }),
    createdMs: u53,
  }),
);
export type User = TypeOf<typeof userRecord>;

export type UserErrorCode =
  /** The user would not be a legal one. */
  | "INVALID"
  /** Somebody else has what belongs to one user only. */
  | "TAKEN"
  /** The id belonged to a removed user. */
  | "ID_RETIRED"
  | "NOT_FOUND"
  /** The record is damaged, or of a newer program. */
  | "UNREADABLE";

/** Why something is not done with a user, for whoever asked for it. */
export class UserError extends Error {
  override readonly name = "UserError";
  readonly code: UserErrorCode;

  constructor(code: UserErrorCode, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

export type NewUser = Pick<User, "name" | "createdMs"> & {
  readonly [Field in keyof User]?: User[Field] | undefined;
};

/** With whatever is not said. What comes out may still be illegal. */
export function newUser(given: NewUser): User {
  const { name, id = name, tenant = "" } = given;
  return {
    name,
    id: tenant === "" || id.includes("$") ? id : `${tenant}$${id}`,
    displayName: given.displayName ?? name,
    email: given.email ?? "",
    tenant: tenant === "" ? tenantOf(id) : tenant,
    isAdmin: given.isAdmin ?? false,
    isSuspended: given.isSuspended ?? false,
    keys: given.keys ?? [],
    bucketsMax: given.bucketsMax ?? BUCKETS_MAX_DEFAULT,
    quota: given.quota ?? {},
    createdMs: given.createdMs,
  };
}

/** Undefined if the user has no such key. */
export function withoutKey(user: User, accessKey: string): User | undefined {
  const keys = user.keys.filter((key) => key.accessKey !== accessKey);
  return keys.length < user.keys.length ? { ...user, keys } : undefined;
}

function tenantOf(id: string): string {
  return id.includes("$") ? (id.split("$", 1)[0] ?? "") : "";
}

interface Rule {
  readonly pattern: RegExp;
  /** Completes "... must be". */
  readonly says: string;
}

/** It is the name of a node, a part of ARNs, and typed in shells. */
const NAME: Rule = {
  pattern: /^(?=.{1,128}$)(?:\w+\$)?\w[\w.@+=,-]*$/,
  says: "at most 128 letters, digits and _.@+=,- and begin with one of the first three; a tenant may stand before it, as in tenant$name",
};
const DISPLAY_NAME: Rule = {
  pattern: /^[^\p{Cc}\p{Cs}]{1,256}$/u,
  says: "1 to 256 characters on one line",
};
const EMAIL: Rule = {
  pattern: /^(?:(?=.{3,254}$)[^\s\p{C}@]+@[^\s\p{C}@]+)?$/u,
  says: "an e-mail address, as alice@example.com",
};
const TENANT: Rule = { pattern: /^\w{0,64}$/, says: "at most 64 letters, digits and _" };
/** It stands between slashes, colons and commas in what clients sign. */
const ACCESS_KEY: Rule = {
  pattern: /^\w[\w.@$-]{0,127}$/,
  says: "at most 128 letters, digits and _.@$- and begin with one of the first three",
};
const SECRET_KEY: Rule = {
  pattern: /^[!-~]{8,128}$/,
  says: "8 to 128 characters of ASCII without spaces",
};

/** What is illegal about a user, as a sentence without its full stop; undefined if nothing is. */
export function userProblem(user: User): string | undefined {
  const { name, id, displayName, email, tenant, keys } = user;
  const accessKeys = keys.map(({ accessKey }) => accessKey);
  if (tenantOf(id) !== tenant) {
    return `the id ${id} is not of the tenant "${tenant}"; give one of the two, or an id without $`;
  }
  if (keys.length > KEYS_MAX) return `a user has at most ${KEYS_MAX} keys; remove one first`;
  const twice = accessKeys.find((key, index) => accessKeys.indexOf(key) !== index);
  if (twice !== undefined) return `the user has the access key ${twice} already`;
  return (
    broken("a tenant", TENANT, tenant) ??
    broken("a user's name", NAME, name) ??
    broken("a user's id", NAME, id) ??
    broken("a display name", DISPLAY_NAME, displayName) ??
    broken("the e-mail address", EMAIL, email) ??
    broken("an access key", ACCESS_KEY, ...accessKeys) ??
    // The secret itself is not repeated.
    broken("a secret key", SECRET_KEY, ...keys.map(({ secretKey }) => secretKey.reveal()))
  );
}

function broken(what: string, { pattern, says }: Rule, ...texts: string[]): string | undefined {
  return texts.every((text) => pattern.test(text)) ? undefined : `${what} must be ${says}`;
}

/** As e-mail addresses are compared: nobody has two that differ in capitals alone. */
export function emailKey(email: string): string {
  return email.toLowerCase();
}
