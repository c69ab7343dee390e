import type { Mutant } from "../mutant.ts";

const test = "test/admin/sessions.cluster.test.ts";

export const ADMIN_MUTANTS: readonly Mutant[] = [
  {
    name: "admin/any-origin",
    invariant: "A session is usable only from the dashboard's exact origin.",
    file: "admin/api/access.ts",
    find: ": origin === expected;",
    replace: ": new URL(origin).hostname === new URL(expected).hostname;",
    killedBy: { test, title: "from a page on the S3 port" },
  },
  {
    name: "admin/no-reauthorization",
    invariant: "A request is authorized again after its body has arrived.",
    file: "admin/api/server.ts",
    find: "    await access.authorize(request);\n    return bytes",
    replace: "    return bytes",
    killedBy: { test, title: "losing the admin flag" },
  },
  {
    name: "admin/any-prometheus-token",
    invariant: "Service discovery requires the cluster's token.",
    file: "admin/api/access.ts",
    find: " && timingSafeEqual(actual, expected)",
    replace: " && timingSafeEqual(actual, actual)",
    killedBy: { test: "test/admin/server.cluster.test.ts", title: "the Prometheus token" },
  },
  {
    name: "admin/backup-forgets-keys",
    invariant: "C13: a key store that lacks a key does not replace its backup.",
    file: "admin/backup/catalog-copier.ts",
    find: "!present.has(id)",
    replace: 'id === ""',
    killedBy: { test: "test/admin/backup/catalog-copier.test.ts", title: "lost a key version" },
  },
  {
    name: "admin/backup-copies-lost-pg",
    invariant: "C13: a catalog in a lost PG does not replace its backup.",
    file: "admin/backup/catalog-copier.ts",
    find: "isComplete(stored) && isInLostPg",
    replace: "!isComplete(stored) && isInLostPg",
    killedBy: { test: "test/admin/backup/catalog-copier.test.ts", title: "declared lost" },
  },
  {
    name: "admin/repairs-unavailable-data",
    invariant: "C14: a repair skips a subject that is partly unavailable.",
    file: "admin/check/repair.ts",
    find: " && unavailable === 0",
    replace: "",
    killedBy: { test: "test/admin/check/check.test.ts", title: "partly unavailable" },
  },
  {
    name: "admin/repair-trusts-the-primary",
    invariant: "C14: a scrub confirms an absence before it is repaired.",
    file: "admin/check/repair.ts",
    find: "await this.#scrub(pg)",
    replace: "void pg",
    killedBy: { test: "test/admin/check/check.test.ts", title: "a replica still has" },
  },
  {
    name: "admin/incomplete-check-clears-loss",
    invariant: "C14: only a complete check clears a declared loss.",
    file: "admin/check/check.ts",
    find: "isComplete && !this.#isRepairPending",
    replace: "!this.#isRepairPending",
    killedBy: { test: "test/admin/check/check.test.ts", title: "an incomplete check" },
  },
];
