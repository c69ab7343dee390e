/**
 * Compares what a policy says about a bucket and about a replica with another name. Policies select
 * resources by name, so a Deny can stop matching the replica, and an Allow can start to.
 */
import type { Policy } from "../../../gateway/s3/access/policy.ts";
import type { PolicyText } from "../../../gateway/s3/access/policy-text.ts";
import {
  encodeWildcards,
  hasWildcards,
  matchesWildcards,
} from "../../../gateway/s3/access/wildcard.ts";

const ANY = encodeWildcards("*");
/** Stands for a policy variable. */
const VARIABLE = "\0";

/**
 * Whether the policy may allow something on `newName` that it does not allow on `oldName`. It errs
 * towards true: each statement is compared on its own, and by the text of its patterns.
 */
export function mayAllowMore({ statements }: Policy, oldName: string, newName: string): boolean {
  if (oldName === newName) return false;
  return statements.some(({ effect, resources }) => {
    const listFor = (name: string) =>
      resources.value.flatMap(({ tenant, path }) =>
        listRemainders(path, name).map((rest) => `${tenant}:${rest}`),
      );
    const before = listFor(oldName);
    const after = listFor(newName);
    // The patterns of a Deny, or of an Allow with NotResource, take access away, so none may be
    // lost. The patterns of other statements give access, so none may be gained.
    const isRestriction = (effect === "Deny") !== resources.isNegated;
    if (isRestriction) return before.some((pattern) => !after.includes(pattern));
    return after.some((pattern) => !before.includes(pattern));
  });
}

/**
 * Returns the patterns that can be left of a resource after it has matched the bucket's name. For
 * the bucket `logs`, `logs/a*` leaves `/a*`, `lo*` leaves `*`, and `other/*` leaves none.
 */
function listRemainders(path: PolicyText, bucket: string): string[] {
  const pattern = path.map((part) => (typeof part === "string" ? part : VARIABLE)).join("");
  const [head = ""] = pattern.split("/", 1);
  const [fixed = ""] = head.split(VARIABLE, 1);
  // A variable can match one name and not the other, so the result is specific to the name.
  if (fixed !== head) return matchesWildcards(fixed + ANY, bucket) ? [bucket] : [];
  const remainders: string[] = [];
  for (let end = 1; end <= head.length; end++) {
    // A `*` that ends the bucket's name can also match the start of the key, so it stays.
    const rest = pattern.slice(head[end - 1] === ANY ? end - 1 : end);
    const canEndName = end === head.length || hasWildcards(rest.charAt(0));
    if (canEndName && matchesWildcards(head.slice(0, end), bucket)) remainders.push(rest);
  }
  return remainders;
}
