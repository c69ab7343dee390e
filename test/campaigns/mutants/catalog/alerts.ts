import type { Mutant } from "../mutant.ts";

const controller = "test/admin/alerts/controller-alerts.test.ts";
const commands = "test/admin/alerts/commands.test.ts";

export const ALERT_MUTANTS: readonly Mutant[] = [
  {
    name: "alerts/ends-on-incomplete-view",
    invariant: "A12: a new controller ends no incident.",
    file: "admin/alerts/alert-state.ts",
    find: "if (!isComplete) return;",
    replace: "void isComplete;",
    killedBy: { test: controller, title: "cannot know yet" },
  },
  {
    name: "alerts/observes-without-quorum",
    invariant: "A12: a controller without a quorum ends no incident.",
    file: "admin/alerts/controller-alerts.ts",
    find: "isComplete: false",
    replace: "isComplete: true",
    killedBy: { test: controller, title: "without a quorum" },
  },
  {
    name: "alerts/ends-hidden-disk",
    invariant: "A12: an incident that a dead host may hide does not end.",
    file: "admin/alerts/alert-state.ts",
    find: "hosts.length > 0",
    replace: "hosts.length > 1",
    killedBy: { test: controller, title: "dead host" },
  },
  {
    name: "alerts/trusts-old-restart-marker",
    invariant: "C29: a restart that never finishes does not hide an outage.",
    file: "admin/incidents/incident-tracker.ts",
    find: "< MAX_RESTART_MS",
    replace: "< Infinity",
    killedBy: { test: "test/admin/incidents/incident-reports.test.ts", title: "left behind" },
  },
  {
    name: "alerts/forgets-undelivered",
    invariant: "A12: an incident is recorded before the first attempt.",
    file: "admin/alerts/dispatcher.ts",
    find: "if (reportsMissed) state",
    replace: "if (!reportsMissed) state",
    killedBy: { test: controller, title: "during the outage" },
  },
  {
    name: "alerts/password-without-tls",
    invariant: "A13: a password needs TLS.",
    file: "admin/alerts/send.ts",
    find: "requireTLS: needsTls",
    replace: "requireTLS: false",
    killedBy: { test: commands, title: "verified TLS" },
  },
  {
    name: "alerts/password-to-unverified-server",
    invariant: "A13: a password needs a verified certificate.",
    file: "admin/alerts/send.ts",
    find: "rejectUnauthorized: needsTls",
    replace: "rejectUnauthorized: false",
    killedBy: { test: commands, title: "verified TLS" },
  },
  {
    name: "alerts/damaged-list-is-empty",
    invariant: "A13: a damaged list is an error.",
    file: "admin/alerts/destination-store.ts",
    find: 'if (ifDamaged === "discard") return [];',
    replace: "if (ifDamaged) return [];",
    killedBy: { test: commands, title: "damaged list" },
  },
  {
    name: "alerts/flood-displaces-announcement",
    invariant: "A14: a flood displaces no earlier announcement.",
    file: "cluster/coordination/announcements.ts",
    find: "(expired ?? last)",
    replace: "(last && related[0])",
    killedBy: { test: controller, title: "a flood" },
  },
  {
    name: "alerts/skips-failed-announcement",
    invariant: "A14: a cursor advances only after a delivery.",
    file: "admin/alerts/dispatcher.ts",
    find: "this.#failureCount === 0",
    replace: "true",
    killedBy: { test: controller, title: "an announcement once" },
  },
  {
    name: "alerts/silent-promotion",
    invariant: "A15: a new admin is announced.",
    file: "admin/s3/users.ts",
    find: 'if (old.role !== "admin")',
    replace: 'if (old.role === "read-only")',
    killedBy: {
      test: "test/admin/core/safeguards.test.ts",
      title: "announces new admins",
    },
  },
];
