import type { Mutant } from "../mutant.ts";

const TESTS = "test/gateway/check/checker.test.ts";

export const S3_DAMAGE_MUTANTS: readonly Mutant[] = [
  {
    name: "s3-damage/key-store-recreated",
    invariant: "A lost key store is never created implicitly (G18).",
    file: "gateway/store/roots.ts",
    find: "if (!(await hasRoots(index))) {",
    replace: "if (pool >= 0) {",
    killedBy: { test: TESTS, title: "a lost key store fails requests" },
  },
  {
    name: "s3-damage/lost-shard-means-deleted",
    invariant: "A lost shard is not reported as a deleted bucket (G18).",
    file: "gateway/store/index-cache.ts",
    find: "(await this.#find(name))?.id !== id",
    replace: "(await this.#find(name))?.id === id",
    killedBy: { test: TESTS, title: "affects only their keys" },
  },
  {
    name: "s3-damage/lost-bucket-name-taken",
    invariant: "The name of a lost bucket stays reserved (G18).",
    file: "gateway/store/buckets.ts",
    find: "await this.#checkNotLost({ tenant, name });",
    replace: "",
    killedBy: { test: TESTS, title: "restores a bucket and its settings" },
  },
  {
    name: "s3-damage/entry-outlives-bucket",
    invariant: "The catalog never records a deleted bucket (G18).",
    file: "gateway/store/bucket-catalog.ts",
    find: "if (stored === undefined) {",
    replace:
      "if (stored === undefined) { if (isOpen) await this.#swap(key, undefined, toBucketEntry(bucket).value);",
    killedBy: { test: TESTS, title: "a slow creation never records" },
  },
  {
    name: "s3-damage/orphaned-split-target-collected",
    invariant: "A repair keeps the target of a split whose source is lost (G19).",
    file: "gateway/check/shards.ts",
    find: "startsIn(gap, shard))",
    replace: "startsIn(gap, shard) && false)",
    killedBy: { test: TESTS, title: "keeps the target of a split" },
  },
  {
    name: "s3-damage/sequence-reused",
    invariant: "A new shard reuses no sequence number (G19).",
    file: "gateway/check/shards.ts",
    find: "chooseSequence(scan, survivors,",
    replace: "0 * chooseSequence(scan, survivors,",
    killedBy: { test: TESTS, title: "reuses no sequence number" },
  },
  {
    name: "s3-damage/backup-replaces-keys",
    invariant: "A restored key keeps its newer versions (G19).",
    file: "gateway/store/key-store.ts",
    find: "[...restored, ...old.versions.filter(({ id }) => !ids.has(id))]",
    replace: "backup.versions.filter(({ id }) => ids.has(id))",
    killedBy: { test: TESTS, title: "a backup is merged" },
  },
  {
    name: "s3-damage/revoked-access-restored",
    invariant: "Outdated bucket settings grant no access (G19).",
    file: "gateway/check/buckets.ts",
    find: "generation === copy.generation && ",
    replace: "",
    killedBy: { test: TESTS, title: "an outdated backup restores neither" },
  },
];
