import type { Mutant } from "../mutant.ts";

const policies = "test/gateway/s3/access/identity-policy.test.ts";
const sts = "test/gateway/s3/handlers/sts.test.ts";

export const CREDENTIAL_MUTANTS: readonly Mutant[] = [
  {
    name: "credentials/owner-exempt",
    invariant: "An identity policy also restricts the owner's changes to a bucket policy.",
    file: "gateway/s3/access/authorize.ts",
    find: "if (!isAllowedByIdentity(access))",
    replace: "if (!POLICY_ACTIONS.includes(action) && !isAllowedByIdentity(access))",
    killedBy: { test: policies, title: "has no other route" },
  },
  {
    name: "credentials/any-policy-allows",
    invariant: "A request needs an Allow in each of its identity policies.",
    file: "gateway/s3/access/identity-policy.ts",
    find: "identityPolicies.every(",
    replace: "identityPolicies.some(",
    killedBy: { test: policies, title: "an Allow in both" },
  },
  {
    name: "credentials/old-policy-commits",
    invariant: "An open request is checked against the current identity policies when it commits.",
    file: "gateway/s3/handlers/call.ts",
    find: "this.#earlyChecks.push(access);",
    replace: "void access;",
    killedBy: { test: policies, title: "while a request is open" },
  },
  {
    name: "credentials/session-outlives-key",
    invariant: "A session ends with its parent key, even if that key is created again.",
    file: "gateway/s3/auth/signers.ts",
    find: " || digestKey(holder) !== session.parentDigest",
    replace: "",
    killedBy: { test: sts, title: "is created again" },
  },
  {
    name: "credentials/session-renews-itself",
    invariant: "Temporary credentials cannot request a session.",
    file: "gateway/s3/auth/signers.ts",
    find: "if (session !== undefined) {",
    replace: "if (session?.policy !== undefined) {",
    killedBy: { test: sts, title: "cannot request another session" },
  },
  {
    name: "credentials/scoped-admin-key",
    invariant: "The admin API does not accept a key that has a policy.",
    file: "admin/s3/sign-ins.ts",
    find: "!isScoped && ",
    replace: "",
    killedBy: { test: "test/admin/api/sessions.process.test.ts", title: "a policy ends" },
  },
];
