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
];
