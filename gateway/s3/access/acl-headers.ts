/** ACLs as headers say them: a canned one by its name in x-amz-acl, or grants in x-amz-grant-read and its like. */
import { S3Error } from "../protocol/s3-error.ts";
import {
  type Acl,
  cannedAcl,
  type Grant,
  type Grantee,
  type Owners,
  type Permission,
} from "./acl.ts";
import { type Accounts, emailGrantee, grantedAcl, groupGrantee, userGrantee } from "./grantee.ts";

type Headers = Readonly<Record<string, string | undefined>>;

const GRANT_HEADERS: readonly (readonly [name: string, permission: Permission])[] = [
  ["x-amz-grant-read", "READ"],
  ["x-amz-grant-write", "WRITE"],
  ["x-amz-grant-read-acp", "READ_ACP"],
  ["x-amz-grant-write-acp", "WRITE_ACP"],
  ["x-amz-grant-full-control", "FULL_CONTROL"],
];

/** Undefined if they say none. Whoever names grants names all: the owner gets none unasked. */
export function aclFromHeaders(
  headers: Headers,
  owners: Owners,
  accounts: Accounts,
): Acl | undefined {
  const canned = headers["x-amz-acl"];
  const written = GRANT_HEADERS.filter(([name]) => headers[name] !== undefined);
  if (written.length === 0) return canned === undefined ? undefined : parseCanned(canned, owners);
  if (canned !== undefined) {
    throw new S3Error("InvalidRequest", "x-amz-acl and x-amz-grant headers exclude each other.");
  }
  const grants = written.flatMap(([name, permission]) =>
    parseGrantees(name, headers[name] ?? "", accounts).map(
      (grantee): Grant => ({ grantee, permission }),
    ),
  );
  return grantedAcl(owners.owner, grants);
}

function parseCanned(name: string, owners: Owners): Acl {
  const acl = cannedAcl(name, owners);
  if (acl !== undefined) return acl;
  throw new S3Error("InvalidArgument", "x-amz-acl names no canned ACL.", {
    details: { ArgumentName: "x-amz-acl", ArgumentValue: name },
  });
}

/** As `id="a1b2", uri="http://..."`. Clients leave the quotes out as well. */
const GRANTEE = /\s*(id|uri|emailAddress)\s*=\s*(?:"([^"]*)"|([^\s",]+))\s*(?:,|$)/iy;

function parseGrantees(name: string, value: string, accounts: Accounts): Grantee[] {
  const grantees: Grantee[] = [];
  GRANTEE.lastIndex = 0;
  do {
    const [, kind = "", quoted, bare = ""] = GRANTEE.exec(value) ?? [];
    const who = quoted ?? bare;
    if (kind === "") {
      throw new S3Error("InvalidArgument", `${name} must be a list of id=, uri= or emailAddress=.`);
    }
    if (kind.toLowerCase() === "id") grantees.push(userGrantee(who, accounts));
    else if (kind.toLowerCase() === "uri") grantees.push(groupGrantee(who));
    else grantees.push(emailGrantee(who, accounts));
  } while (GRANTEE.lastIndex < value.length);
  return grantees;
}
