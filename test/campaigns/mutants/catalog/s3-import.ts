import type { Mutant } from "../mutant.ts";

const test = "test/gateway/import/import-bucket.test.ts";

export const S3_IMPORT_MUTANTS: readonly Mutant[] = [
  {
    name: "s3-import/replaces-local-object",
    invariant: "X40: an import replaces only imported versions.",
    file: "osd/class/bucket-index/copies.ts",
    find: "if (!rival.isImported)",
    replace: "if (rival.modifiedAtMs > modifiedAtMs + 60_000)",
    killedBy: { test, title: "during the download" },
  },
  {
    name: "s3-import/undoes-local-hold",
    invariant: "X40: an import keeps the tags and holds that a client has set.",
    file: "osd/class/bucket-index/copies.ts",
    find: "? !version.isImported :",
    replace: "? false :",
    killedBy: { test, title: "keeps newer versions" },
  },
  {
    name: "s3-import/deletes-local-version",
    invariant: "X40: an import deletes only imported versions.",
    file: "gateway/import/import-bucket.ts",
    find: "unmatched.filter(({ indexed }) => indexed.isImported)",
    replace: "unmatched",
    killedBy: { test, title: "only its own copies" },
  },
  {
    name: "s3-import/trusts-listing-for-deletion",
    invariant: "X40: an import deletes a version only if the source confirms that it is gone.",
    file: "gateway/import/import-bucket.ts",
    find: "successor === undefined &&",
    replace: "successor !== undefined &&",
    killedBy: { test, title: "has skipped" },
  },
  {
    name: "s3-import/replaces-local-setting",
    invariant: "X40: an import keeps a setting that was changed in Kelp.",
    file: "gateway/import/settings.ts",
    find: "local === imported || local === wanted",
    replace: "local !== wanted",
    killedBy: { test, title: "until they are changed" },
  },
  {
    name: "s3-import/grant-covers-all-buckets",
    invariant: "A19: a grant covers only the remote buckets that it names.",
    file: "gateway/remotes/remote.ts",
    find: ": bucket === buckets",
    replace: ": true",
    killedBy: { test: "test/gateway/remotes/remote.test.ts", title: "may replicate to" },
  },
];
