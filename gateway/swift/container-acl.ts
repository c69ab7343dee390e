/**
 * Container ACLs (X-Container-Read and X-Container-Write).
 *
 * An ACL does not decide a request by itself. The entries that match a request become S3 grants
 * for that request, so that policies, the public access block and BucketOwnerEnforced override
 * them as they override any grant (invariant G13).
 */
import type { Acl, Grant, Grantee } from "../s3/access/acl.ts";
import type { Users } from "../s3/handlers/gateway.ts";
import { type Bucket, cachePerBucket } from "../store/buckets.ts";
import {
  accountOfOwner,
  isIdOrWildcard,
  isProjectOwner,
  parseAccount,
  splitPair,
} from "./names.ts";
import type { Principal } from "./principal.ts";
import { domainSettingOf, getContainerSettings, READ_ACL, WRITE_ACL } from "./settings.ts";
import { SwiftError } from "./swift-error.ts";
import type { TempAuth } from "./temp-auth.ts";

const MAX_ACL_BYTES = 8_192;
const REFERRER = ".r:";
const LISTINGS = ".rlistings";
const ANY_KEYSTONE_USER = "*:*";

function splitEntries(acl = ""): string[] {
  return acl
    .split(",")
    .map((entry) => entry.trim())
    .filter((entry) => entry !== "");
}

/** Validates an ACL and returns it in the form that is stored. */
export function normalizeAcl(header: string, acl: string): string {
  if (acl.length > MAX_ACL_BYTES) {
    throw new SwiftError(400, `${header} is longer than ${MAX_ACL_BYTES} bytes.`);
  }
  const entries = splitEntries(acl).map((entry) => {
    if (!entry.startsWith(".") || entry === LISTINGS) return entry;
    const [, negation = "", pattern = ""] =
      /^\.(?:r|ref|referer|referrer):(-?)([^-].*)$/.exec(entry.replaceAll(" ", "")) ?? [];
    const host = pattern === "*" ? pattern : pattern.replace(/^\*/, "").toLowerCase();
    if (header === READ_ACL && host !== "" && host !== ".") return `${REFERRER}${negation}${host}`;
    throw new SwiftError(400, `Invalid entry ${JSON.stringify(entry)} in ${header}.`);
  });
  const isListable =
    header === READ_ACL &&
    entries.some((entry) => !entry.startsWith(".") || isPublicContainerAcl(entry));
  if (entries.includes(LISTINGS) && !isListable) {
    throw new SwiftError(
      400,
      `${LISTINGS} has no effect here. Put it in ${READ_ACL}, with an entry such as .r:*.`,
    );
  }
  return entries.join(",");
}

/** The identities that an ACL in the account of `owner` can name. */
interface AclScope {
  readonly owner: string;
  readonly users: Users;
  readonly tempAuth: TempAuth;
  readonly hasKeystone: boolean;
  /** The Keystone domain of the account's project, if the request's token shows it. */
  readonly domain: string | undefined;
}

/** Throws if an entry can match no request. Keystone is not asked whether a name exists. */
export function checkGrantees(acl: string, scope: AclScope): void {
  const unknown = splitEntries(acl).find((entry) => !canMatch(entry, scope));
  if (unknown === undefined) return;
  const forms = `a user's account (AUTH_ID)${scope.hasKeystone ? " or PROJECT_ID:USER_ID" : ""}`;
  throw new SwiftError(
    400,
    `The ACL entry ${JSON.stringify(unknown)} matches no user. Name ${forms}.`,
  );
}

function canMatch(
  entry: string,
  { owner, users, tempAuth, hasKeystone, domain }: AclScope,
): boolean {
  if (entry.startsWith(".")) return true;
  const pair = splitPair(entry);
  if (pair !== undefined) {
    if (pair.includes("")) return false;
    if (domain !== undefined || (hasKeystone && pair.every(isIdOrWildcard))) return true;
    return !isProjectOwner(owner) && tempAuth.findLogin(entry) !== undefined;
  }
  if (!entry.startsWith("AUTH_"))
    return isProjectOwner(owner) ? hasKeystone && entry !== "*" : users.byId(entry) !== undefined;
  const user = users.byId(parseAccount(entry) ?? "");
  return user !== undefined && accountOfOwner(user.id) === entry;
}

/** Any client can send any Referer, so every referrer entry makes a container public. */
export function isPublicContainerAcl(acl: string): boolean {
  return splitEntries(acl).some((entry) => entry === ANY_KEYSTONE_USER || /^\.r:[^-]/.test(entry));
}

const getEntries = cachePerBucket((bucket) => {
  const settings = getContainerSettings(bucket);
  return {
    read: splitEntries(settings.get(READ_ACL)),
    write: splitEntries(settings.get(WRITE_ACL)),
  };
});

/** Returns the bucket's S3 ACL, with a public grant added if a container ACL is public. */
export function withPublicContainerGrant(bucket: Bucket, acl: Acl): Acl {
  const { read, write } = getEntries(bucket);
  if (![...read, ...write].some(isPublicContainerAcl)) return acl;
  const grant: Grant = { grantee: { type: "group", group: "AllUsers" }, permission: "READ" };
  return { ...acl, grants: [...acl.grants, grant] };
}

export interface AclRequest {
  readonly principal: Principal;
  readonly requesterId: string | undefined;
  readonly referer: string | undefined;
  readonly access: "list" | "read" | "write";
}

/** Converts the entries of the container's ACL that match a request into S3 grants. */
export function findGrants(bucket: Bucket, request: AclRequest): Grant[] {
  const { principal, requesterId, referer, access } = request;
  const entries = getEntries(bucket)[access === "write" ? "write" : "read"];
  if (entries.length === 0) return [];
  const grantees: Grantee[] = [];
  const domain = getContainerSettings(bucket).get(
    domainSettingOf(access === "write" ? WRITE_ACL : READ_ACL),
  );
  const names = entries.filter((entry) => principal.isNamedBy?.(entry, bucket.owner, domain));
  if (requesterId !== undefined && names.some((entry) => entry !== ANY_KEYSTONE_USER)) {
    grantees.push({ type: "user", id: requesterId });
  }
  const allowsReferrers = access === "read" || (access === "list" && entries.includes(LISTINGS));
  if (names.includes(ANY_KEYSTONE_USER) || (allowsReferrers && matchesReferrer(entries, referer))) {
    grantees.push({ type: "group", group: "AllUsers" });
  }
  return grantees.map((grantee) => ({
    grantee,
    permission: access === "write" ? "WRITE" : "READ",
  }));
}

/** The last entry that matches decides. */
function matchesReferrer(entries: readonly string[], referer = ""): boolean {
  const host = URL.canParse(referer) ? new URL(referer).hostname : "";
  const match = entries.findLast((entry) => {
    if (!entry.startsWith(REFERRER)) return false;
    const pattern = entry.slice(REFERRER.length).replace(/^-/, "");
    return pattern === "*" || pattern === host || (pattern[0] === "." && host.endsWith(pattern));
  });
  return match !== undefined && !match.startsWith(`${REFERRER}-`);
}
