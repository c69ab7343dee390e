/** ZooKeeper ACLs: records, predefined lists and the digest scheme. */
import { createHash } from "node:crypto";
import { record, type TypeOf } from "../../wire/codec.ts";
import { int, ustring, vector } from "./jute.ts";

export const PERMS = {
  READ: 1,
  WRITE: 2,
  CREATE: 4,
  DELETE: 8,
  ADMIN: 16,
  ALL: 31,
} as const;

const id = record({ scheme: ustring, id: ustring });
export type Id = TypeOf<typeof id>;

const acl = record({ perms: int, id });
export type Acl = TypeOf<typeof acl>;

export const aclList = vector(acl);

const ANYONE: Id = { scheme: "world", id: "anyone" };
/** Stands for every identity that the session has authenticated with. */
const AUTH_IDS: Id = { scheme: "auth", id: "" };

/** ZooKeeper's OPEN_ACL_UNSAFE: all permissions for everyone. */
export const OPEN_ACL: readonly Acl[] = [{ perms: PERMS.ALL, id: ANYONE }];
export const READ_ACL: readonly Acl[] = [{ perms: PERMS.READ, id: ANYONE }];
export const CREATOR_ALL_ACL: readonly Acl[] = [{ perms: PERMS.ALL, id: AUTH_IDS }];

/** Converts "user:password" to the digest scheme's id, "user:base64(sha1(user:password))". */
export function digestId(credentials: string): string {
  const user = credentials.split(":", 1)[0] ?? "";
  const hash = createHash("sha1").update(credentials, "utf8").digest("base64");
  return `${user}:${hash}`;
}

const PERM_LETTERS = [
  ["c", PERMS.CREATE],
  ["d", PERMS.DELETE],
  ["r", PERMS.READ],
  ["w", PERMS.WRITE],
  ["a", PERMS.ADMIN],
] as const;

/** Formats permissions as zkCli does: "cdrwa". */
export function formatPerms(perms: number): string {
  return PERM_LETTERS.map(([letter, perm]) => ((perms & perm) === 0 ? "" : letter)).join("");
}

export function formatAcl({ perms, id }: Acl): string {
  return `${id.scheme}:${id.id}:${formatPerms(perms)}`;
}

/** Returns undefined if `letters` has a character outside "cdrwa". */
export function parsePerms(letters: string): number | undefined {
  let perms = 0;
  for (const letter of letters) {
    const found = PERM_LETTERS.find(([known]) => known === letter);
    if (found === undefined) return undefined;
    perms |= found[1];
  }
  return perms;
}
