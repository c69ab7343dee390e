import type { Mutant } from "../mutant.ts";

export const IDENTITY_MUTANTS: readonly Mutant[] = [
  {
    name: "identity/cookie-suffices",
    invariant: "A1: the cookie alone is not a session.",
    file: "admin/api/access.ts",
    find: '[cookie, secret].join(" ")',
    replace: "cookie",
    killedBy: { test: "test/admin/sessions.cluster.test.ts", title: "either half" },
  },
  {
    name: "identity/s3-key-is-admin",
    invariant: "A3: an S3 key does not have its user's role.",
    file: "admin/operations/sign-ins.ts",
    find: 'method === "s3Key" ? "user" : user.role',
    replace: "user.role",
    killedBy: { test: "test/admin/sessions.cluster.test.ts", title: "the key that kelp up prints" },
  },
  {
    name: "identity/read-only-changes",
    invariant: "A4: the role read-only runs only queries.",
    file: "admin/operations/operation.ts",
    find: ' && audit === "read-only"',
    replace: "",
    killedBy: { test: "test/admin/operations/operation.test.ts", title: "apiReadOnly" },
  },
  {
    name: "identity/undo-unprotects",
    invariant: "A5: the admin API cannot undo a pool's protection.",
    file: "admin/operations/safeguards.ts",
    find: "await guardUndo(context, command)",
    replace: "return",
    killedBy: { test: "test/admin/operations/safeguards.test.ts", title: "cannot unprotect" },
  },
  {
    name: "identity/any-audience",
    invariant: "A6: a token for another audience is refused.",
    file: "gateway/oidc/issuers.ts",
    find: "audience: [...audiences],",
    replace: "",
    killedBy: { test: "test/gateway/oidc/web-identity.test.ts", title: "another audience" },
  },
  {
    name: "identity/subject-alone",
    invariant: "A6: an identity includes its issuer.",
    file: "gateway/users/user-directory.ts",
    find: "this.#byIdentity.get(formatIdentity(identity))",
    replace:
      "[...this.#byIdentity.values()].find(({ oidc }) => oidc?.subject === identity.subject)",
    killedBy: { test: "test/gateway/oidc/web-identity.test.ts", title: "at another issuer" },
  },
  {
    name: "identity/session-outlives-provider",
    invariant: "A6: a sign-in fails if its provider changes meanwhile.",
    file: "admin/operations/sign-ins.ts",
    find: "await signIn.revalidate?.();",
    replace: "",
    killedBy: { test: "test/admin/oidc-sign-in.test.ts", title: "no session is created" },
  },
  {
    name: "identity/any-state",
    invariant: "A6: only the tab that started a sign-in can finish it.",
    file: "admin/api/oidc-sign-in.ts",
    find: "expectedState: state",
    replace: "expectedState: oidc.skipStateCheck as typeof oidc.skipStateCheck",
    killedBy: { test: "test/admin/oidc-sign-in.test.ts", title: "another state" },
  },
];
