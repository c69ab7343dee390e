/** Compares what a policy says about a bucket and about a replica with another name. */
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

/** Conservative: each statement is compared on its own, and by the text of its patterns. */
export function mayAllowMore({ statements }: Policy, oldName: string, newName: string): boolean {
  if (oldName === newName) return false;
  return statements.some(({ effect, resources }) => {
    const listFor = (name: string) =>
      resources.value.flatMap(({ tenant, path }) =>
        listRemainders(path, name).map((rest) => `${tenant}:${rest}`),
      );
    const before = listFor(oldName);
    const after = listFor(newName);
    const excludes = (effect === "Deny") !== resources.isNegated;
    if (excludes) return before.some((pattern) => !after.includes(pattern));
    return after.some((pattern) => !before.includes(pattern));
  });
}

/** Returns the patterns that can be left of a resource after it has matched the bucket's name. */
function listRemainders(path: PolicyText, bucket: string): string[] {
  const pattern = path.map((part) => (typeof part === "string" ? part : VARIABLE)).join("");
  const [head = ""] = pattern.split("/", 1);
  const [fixed = ""] = head.split(VARIABLE, 1);
  // A variable can match one name and not the other, so the result is specific to the name.
  if (fixed !== head) return matchesWildcards(fixed + ANY, bucket) ? [bucket] : [];
  const remainders: string[] = [];
  for (let end = 1; end <= head.length; end++) {
    const rest = pattern.slice(head[end - 1] === ANY ? end - 1 : end);
    const canEndName = end === head.length || hasWildcards(rest.charAt(0));
    if (canEndName && matchesWildcards(head.slice(0, end), bucket)) remainders.push(rest);
  }
  return remainders;
}
