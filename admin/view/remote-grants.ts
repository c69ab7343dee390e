/**
 * The text form of a remote's grants, as in "ann=photos,group:lab=lab-*". A remote is another S3
 * service, and each grant names buckets on it that a user or a group may use.
 */
import type { RemoteView } from "./remote-schemas.ts";

type Grants = RemoteView["grants"];

const GROUP_PREFIX = "group:";

export function parseGrants(text: string, toError: (message: string) => Error = Error): Grants {
  if (text.trim() === "") return [];
  const grants = text.split(",").map((grant) => grant.trim());
  return grants.map((grant) => {
    const at = grant.lastIndexOf("=");
    if (at <= 0) throw toError(`Expected USER=BUCKET or group:GROUP=BUCKET, not "${grant}".`);
    const grantee = grant.slice(0, at);
    const buckets = grant.slice(at + 1);
    if (!grantee.startsWith(GROUP_PREFIX)) return { type: "user", name: grantee, buckets };
    return { type: "group", name: grantee.slice(GROUP_PREFIX.length), buckets };
  });
}

export function formatGrants(grants: Grants): string {
  return grants
    .map(({ type, name, buckets }) => `${type === "group" ? GROUP_PREFIX : ""}${name}=${buckets}`)
    .join(",");
}
