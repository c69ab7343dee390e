import type { Mutant } from "../mutant.ts";

const test = "test/admin/apply/apply.test.ts";

export const APPLY_MUTANTS: readonly Mutant[] = [
  {
    name: "apply/marker-not-in-transaction",
    invariant: "A22: A declared key and its markers are stored in one transaction.",
    file: "gateway/users/user-store.ts",
    find: "for (const marker of markers) transaction.create(marker);",
    replace: "void markers;",
    killedBy: { test, title: "a key stays revoked, even if its run was killed" },
  },
  {
    name: "apply/wider-expiry-is-covered",
    invariant: "A23: A lifecycle rule for more keys needs the flag.",
    file: "admin/apply/plan-buckets.ts",
    find: ' && (rule.prefix ?? "").startsWith(old.filter.prefix ?? "")',
    replace: "",
    killedBy: { test, title: "A23: needs the flag for" },
  },
  {
    name: "apply/foreign-bucket",
    invariant: "A23: A file does not change the bucket of another owner.",
    file: "admin/apply/plan-buckets.ts",
    find: "current.owner !== (owner?.id ?? declared.owner)",
    replace: "owner === undefined && current.owner !== declared.owner",
    killedBy: { test, title: "A23: refuses" },
  },
];
