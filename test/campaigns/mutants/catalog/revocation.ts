import type { Mutant } from "../mutant.ts";

const WATCH = "test/admin/api/caller-watch.test.ts";
const RESTORES = "test/admin/restore/cancellation.process.test.ts";

export const REVOCATION_MUTANTS: readonly Mutant[] = [
  {
    name: "revocation/context-keeps-working",
    invariant: "A18: an operation that ignores its signal stops at its next step.",
    file: "admin/core/context.ts",
    find: "    this.caller.revocation?.throwIfAborted();\n",
    replace: "",
    killedBy: { test: WATCH, title: "stops at its next step" },
  },
  {
    name: "revocation/ignores-lost-coordinator",
    invariant: "A18: an operation stops if a revocation could be missed.",
    file: "admin/api/caller-watch.ts",
    find: ">= MAX_UNVERIFIED_MS",
    replace: ">= Infinity",
    killedBy: { test: WATCH, title: "outlasts an election" },
  },
  {
    name: "revocation/unreadable-providers-ignored",
    invariant: "A18: an operation stops if the removal of its OIDC provider could be missed.",
    file: "admin/api/caller-watch.ts",
    find: "providerUnverifiedSinceMs ??= clock.nowMs();",
    replace: "providerUnverifiedSinceMs = clock.nowMs();",
    killedBy: { test: WATCH, title: "providers stay unreadable" },
  },
  {
    name: "revocation/restore-outlasts-suspension",
    invariant: "A18: a brief suspension stops a restore.",
    file: "admin/s3/users.ts",
    find: "    await stopRestore(client, id);",
    replace: "    if (!id) await stopRestore(client, id);",
    killedBy: { test: RESTORES, title: "a suspension stops a restore" },
  },
];
