/** The stored grants of a bucket. s3/access/grants.ts defines what they allow. */
import { decode, list, oneOf, record, str, type TypeOf } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { User } from "../users/user.ts";
import type { StoredBucket } from "./bucket-record.ts";

export const MAX_GRANTS_PER_BUCKET = 100;
export const MAX_GRANT_PREFIX_BYTES = 256;

const bucketGrant = record({
  type: oneOf("user", "group"),
  name: str,
  /** The result of `userGranteeId` or `groupGranteeId`. Only this decides who has the grant. */
  granteeId: str,
  access: oneOf("read", "write", "replicate"),
  /** Empty for the whole bucket. */
  prefix: str,
});
export type BucketGrant = TypeOf<typeof bucketGrant>;
export const storedGrants = versioned(1, list(bucketGrant, { max: MAX_GRANTS_PER_BUCKET }));

/** A Keystone project without a user record has only an ID. */
export type GrantRecipient = Pick<User, "id"> & Partial<Pick<User, "createdMs" | "groups">>;

/** Includes the creation time, so that a later user with the same ID inherits no grant. */
export function userGranteeId({ id, createdMs = 0 }: GrantRecipient): string {
  return `user:${id}:${createdMs}`;
}

export function groupGranteeId(name: string): string {
  return `group:${name}`;
}

export function granteeIdsOf(user: GrantRecipient): string[] {
  return [userGranteeId(user), ...(user.groups ?? []).map(groupGranteeId)];
}

export function selectGrants(grants: readonly BucketGrant[], user: GrantRecipient): BucketGrant[] {
  const ids = new Set(granteeIdsOf(user));
  return grants.filter(({ granteeId }) => ids.has(granteeId));
}

export function readGrants({ settings }: Pick<StoredBucket, "settings">): readonly BucketGrant[] {
  const stored = settings.get("grants");
  return stored === undefined ? [] : decode(storedGrants, stored);
}
