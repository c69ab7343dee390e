/** Describes changes of buckets for the security log (invariant S19). */

import { USER_AUTHOR_PREFIX } from "../../cluster/base/author.ts";
import { EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import { readHistory } from "./bucket-history.ts";
import { BUCKET_SETTINGS, qualifiedName, type StoredBucket } from "./bucket-record.ts";
import { readSite } from "./bucket-replication.ts";

export function formatRequester(userId = "Anonymous", address = ""): string {
  return `${USER_AUTHOR_PREFIX}${userId}@${address}`;
}

/** Returns undefined if nothing has changed. Omits the values of settings, which can be secret. */
export function describeChange(before: StoredBucket, after: StoredBucket): string | undefined {
  const changes = BUCKET_SETTINGS.flatMap((name) => {
    const [old, value] = [before.settings.get(name), after.settings.get(name)];
    if (equalBytes(old ?? EMPTY_BYTES, value ?? EMPTY_BYTES)) return [];
    if (name === "history") {
      const { periodMs } = readHistory(after);
      return periodMs === readHistory(before).periodMs ? [] : `history ${formatDuration(periodMs)}`;
    }
    const site = name === "site" && readSite(after);
    if (site) return `role ${site.role} in term ${site.term}`;
    return `${value === undefined ? "removed" : "set"} ${name}`;
  });
  if (after.versioning !== before.versioning) changes.push(`versioning ${after.versioning}`);
  if (after.owner !== before.owner) changes.push(`owner ${after.owner}`);
  if (changes.length === 0) return undefined;
  return `changed bucket ${qualifiedName(after, ":")}: ${changes.join(", ")}`;
}
