import type { Mutant } from "../mutant.ts";

const test = "test/admin/restore/operations.process.test.ts";
const SCAN = "test/admin/space/scan.test.ts";
const OPERATIONS = "admin/restore/operations.ts";

export const HISTORY_ACCESS_MUTANTS: readonly Mutant[] = [
  {
    name: "history-access/any-user-reads",
    invariant: "H13: only a bucket's owner reads its history.",
    file: "admin/history/visible-buckets.ts",
    find: "bucket.owner === user.id && ",
    replace: "",
    killedBy: { test, title: "only the owner and admins" },
  },
  {
    name: "history-access/reused-id-inherits",
    invariant: "H13: a later user with the same ID reads no earlier history.",
    file: "admin/history/visible-buckets.ts",
    find: " && atMs >= user.createdMs",
    replace: " && atMs >= 0",
    killedBy: { test, title: "inherits no history" },
  },
  {
    name: "history-access/reused-id-sees-timeline",
    invariant: "H13: a later user with the same ID sees no earlier keys in a timeline.",
    file: "admin/history/bucket-timeline.ts",
    find: " && visible.has(bucket, atMs - 1)",
    replace: "",
    killedBy: { test, title: "inherits no history" },
  },
  {
    name: "history-access/scan-shows-earlier-keys",
    invariant: "H13: a later user with the same ID sees no earlier keys in a scan of space.",
    file: "admin/space/listings.ts",
    find: "visible.has(bucket, change.atMs)",
    replace: "visible.has(bucket, Infinity)",
    killedBy: { test: SCAN, title: "finds no earlier keys" },
  },
  {
    name: "history-access/scan-admits-users",
    invariant: "H13: only admins scan the space of file systems and of the cluster.",
    file: "admin/space/scan.ts",
    find: 'role === "apiUser"',
    replace: 'role === "apiProvisioner"',
    killedBy: { test: SCAN, title: "a user cannot scan" },
  },
  {
    name: "history-access/users-restore-volumes",
    invariant: "H13: only admins use the history of volumes and file systems.",
    file: "admin/history/providers.ts",
    find: 'role === "apiUser"',
    replace: 'role === "apiProvisioner"',
    killedBy: { test, title: "only the owner and admins" },
  },
  {
    name: "history-access/restores-into-any-bucket",
    invariant: "H13: a user restores only into its own buckets.",
    file: "admin/history/bucket-restore.ts",
    find: "visible.has(live)",
    replace: "live.id",
    killedBy: { test, title: "neither sees nor receives" },
  },
  {
    name: "history-access/restores-to-next-owner",
    invariant: "H13: the next owner of a name receives no history.",
    file: "admin/history/bucket-restore.ts",
    find: "live.owner === source.owner",
    replace: "visible.has(live)",
    killedBy: { test, title: "neither sees nor receives" },
  },
  {
    name: "history-access/answer-covers-next-owner",
    invariant: "H22: a confirmation covers only the owner that was shown.",
    file: "admin/history/access-warnings.ts",
    find: "!shownWarnings.includes(warning)",
    replace: 'shownWarnings === ""',
    killedBy: { test, title: "names both" },
  },
  {
    name: "history-access/api-shortens",
    invariant: "H13: the admin API cannot shorten history.",
    file: OPERATIONS,
    find: 'if (context.caller.role === "apiAdmin") throw refusal;',
    replace: "",
    killedBy: { test, title: "erasing needs the operator" },
  },
  {
    name: "history-access/purge-not-audited-first",
    invariant: "H13: an interrupted purge is audited.",
    file: OPERATIONS,
    find: "await context.audit(change)",
    replace: "String(change)",
    killedBy: { test, title: "erasing needs the operator" },
  },
  {
    name: "history-access/undated-setting-trusted",
    invariant: "H18: A setting without a time counts as changed.",
    file: "admin/view/exposure.ts",
    find: "bucket.changedMs?.get(name);",
    replace: "bucket.changedMs?.get(name) ?? 0;",
    killedBy: { test: "test/admin/security/compromised-key.test.ts", title: "unknown age" },
  },
];
