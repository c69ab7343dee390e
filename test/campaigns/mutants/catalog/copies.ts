import type { Mutant } from "../mutant.ts";

const scenario = "sites";
const test = "test/gateway/service/copies.test.ts";

export const COPY_MUTANTS: readonly Mutant[] = [
  {
    name: "copies/failover-keeps-counter",
    invariant: "X32: writes after a failover sort above those of the old site.",
    file: "osd/class/bucket-index/shard.ts",
    find: "sequenceFloorAt(term,",
    replace: "sequenceFloorAt(0 * term,",
    killedBy: { test, title: "below the writes of a later term" },
  },
  {
    name: "copies/reverted-counter-reused",
    invariant: "X32: writes to a reverted shard sort above the versions that it lost.",
    file: "osd/class/bucket-index/shard.ts",
    find: "context.time.earliestMs)",
    replace: "0 * context.time.earliestMs)",
    killedBy: {
      test: "test/gateway/replication/replicator.test.ts",
      title: "a reverted shard",
    },
  },
  {
    name: "copies/ordered-by-arrival",
    invariant: "X33: a late copy does not displace a newer version.",
    file: "osd/class/bucket-index/copies.ts",
    find: "await chooseSequence(omap, versions, copy)",
    replace: "versions.nextSequence(0)",
    killedBy: { scenario, seed: 1 },
  },
  {
    name: "copies/post-edits-in-place",
    invariant: "X33: a Swift POST in a replicated bucket adds a version.",
    file: "gateway/swift/put-object.ts",
    find: "readSite(current) ?? readReplication(current)",
    replace: "readSite(bucket) ?? readReplication(bucket)",
    killedBy: { test: "test/gateway/replication/replicator.test.ts", title: "cache predates" },
  },
  {
    name: "copies/retry-duplicates",
    invariant: "X33: a repeated copy adds no version.",
    file: "osd/class/bucket-index/copies.ts",
    find: "if (existing !== undefined) {",
    replace: "if (existing?.isNull) {",
    killedBy: { scenario, seed: 1 },
  },
  {
    name: "copies/old-revision-applies",
    invariant: "X33: a delayed copy does not undo a later change.",
    file: "osd/class/bucket-index/copies.ts",
    find: "revision < oldRevision",
    replace: "false",
    killedBy: { scenario, seed: 48 },
  },
  {
    name: "copies/retention-shortened",
    invariant: "X33: a copy never shortens retention.",
    file: "client/class/bucket-index/index-values.ts",
    find: "if (copied.untilMs < old.untilMs) return old;",
    replace: "",
    killedBy: { test, title: "longest retention" },
  },
  {
    name: "copies/acknowledges-any-revision",
    invariant: "X34: a change that commits during a transfer stays pending.",
    file: "osd/class/bucket-index/pending.ts",
    find: " && revision === (version.revision ?? 0)",
    replace: "",
    killedBy: { scenario, seed: 2 },
  },
  {
    name: "copies/backfill-skips-completed",
    invariant: "X34: a new epoch queues the versions that an earlier target received.",
    file: "osd/class/bucket-index/pending.ts",
    find: "delivery?.epoch === epoch) continue",
    replace: "delivery !== undefined) continue",
    killedBy: { scenario, seed: 2 },
  },
  {
    name: "copies/pending-version-expires",
    invariant: "X35: lifecycle rules wait for replication.",
    file: "osd/class/bucket-index/expiration.ts",
    find: 'status === "PENDING" || ',
    replace: "",
    killedBy: { scenario, seed: 7 },
  },
  {
    name: "copies/merged-lock-dropped",
    invariant: "X34: the old site's unsent lock reaches the new source.",
    file: "gateway/s3/handlers/replica.ts",
    find: "{ ...limited, revision: 0 }",
    replace: "{ ...limited, revision: 0, lock: undefined }",
    killedBy: { test: "test/gateway/s3/handlers/replica.test.ts", title: "has merged" },
  },
];
