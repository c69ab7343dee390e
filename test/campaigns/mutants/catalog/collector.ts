import type { Mutant } from "../mutant.ts";

export const COLLECTOR_MUTANTS: readonly Mutant[] = [
  {
    name: "collector/mark-cleared-with-work",
    invariant: "G25: a shard keeps its mark while it has work.",
    file: "osd/class/bucket-index/mark-methods.ts",
    find: "return earliestMs;",
    replace: "return undefined;",
    killedBy: {
      test: "test/gateway/store/collector.test.ts",
      title: "keeps the mark of garbage",
    },
  },
  {
    name: "collector/long-read-recorded-late",
    invariant: "G7: a read is recorded within the shortest grace period.",
    file: "gateway/store/read-tracker.ts",
    find: "LONG_READ_MS = 10_000",
    replace: "LONG_READ_MS = 60_000",
    killedBy: {
      test: "test/gateway/store/collector.test.ts",
      title: "with the shortest grace period",
    },
  },
  {
    name: "collector/stale-usage-report",
    invariant: "G27: an older report never replaces a newer one.",
    file: "osd/class/usage-ledger.ts",
    find: "if (revision !== readRevision(context)) return {};",
    replace: "",
    killedBy: {
      test: "test/gateway/jobs/usage-reporter.test.ts",
      title: "the ledger converges",
    },
  },
  {
    name: "collector/unreported-usage-confirmed",
    invariant: "G27: a shard that changed after its report stays marked.",
    file: "osd/class/bucket-index/mark-methods.ts",
    find: "markUnreportedUsage(context, header);",
    replace: "",
    killedBy: {
      test: "test/gateway/jobs/usage-reporter.test.ts",
      title: "a write between a report",
    },
  },
  {
    name: "collector/partial-ledger-used",
    invariant: "G27: an incomplete ledger is not used.",
    file: "gateway/store/usage-ledger.ts",
    find: " && tryDecode(auditState, audit)?.isComplete === true",
    replace: "",
    killedBy: {
      test: "test/gateway/jobs/usage-reporter.test.ts",
      title: "a lost ledger is not used",
    },
  },
  {
    name: "collector/reverted-ledger-kept",
    invariant: "G27: a ledger that may have reverted is rebuilt.",
    file: "gateway/jobs/index-audit.ts",
    find: "await removeObject(client, address)",
    replace: "undefined",
    killedBy: {
      test: "test/gateway/jobs/usage-reporter.test.ts",
      title: "a ledger that may have reverted",
    },
  },
  {
    name: "collector/discards-pending-deletes",
    invariant: "G1: a shard of a deleted bucket remains until its stripes are deleted.",
    file: "osd/class/bucket-index/bucket-index.ts",
    find: "counts.entries === 0",
    replace: "counts.entries >= 0",
    killedBy: { test: "test/sim/invariants/gateway.test.ts", title: "a shard stays until" },
  },
  {
    name: "collector/skips-grace-period",
    invariant: "G7: deleted stripes are kept for a grace period that covers short reads.",
    file: "gateway/store/collector.ts",
    find: "Math.max(gracePeriodMs,",
    replace: "Math.max(0,",
    killedBy: {
      test: "test/gateway/store/collector.test.ts",
      title: "with the shortest grace period",
    },
  },
  {
    name: "collector/ignores-long-reads",
    invariant: "G7: deleted stripes are kept while a registered reader needs them.",
    file: "gateway/store/collector.ts",
    find: "yield omitPinned(deletes, pinned)",
    replace: "yield deletes",
    killedBy: {
      test: "test/sim/invariants/gateway.test.ts",
      title: "a reader that takes longer",
    },
  },
  {
    name: "collector/abandoned-intent-renewed",
    invariant: "An upload cannot renew an intent that the collector has consumed.",
    file: "osd/class/bucket-index/objects.ts",
    find: 'if (isRenewal && before === undefined) failWith(context, "NO_INTENT", id);',
    replace: "",
    killedBy: {
      test: "test/osd/class/bucket-index/gc.test.ts",
      title:
        "stripes commit at most once, and never after their intent is abandoned (invariant G4)",
    },
  },
  {
    name: "collector/moved-intent-abandoned",
    invariant: "A shard never abandons an intent that a split has moved away.",
    file: "osd/class/bucket-index/gc.ts",
    find: "listed.filter((entry) => shard.owns(positionOfEntry(entry)))",
    replace: "listed",
    killedBy: {
      test: "test/osd/class/bucket-index/gc.test.ts",
      title: "garbage collection ignores entries that a split has moved",
    },
  },
  {
    name: "collector/filling-shard-collected",
    invariant: "The collector skips a shard that a split is still filling.",
    file: "osd/class/bucket-index/shard.ts",
    find: 'if (header.state === "filling") failWith(context, "BUSY");',
    replace: "",
    killedBy: {
      test: "test/gateway/store/splitter.test.ts",
      title: "a write committed during an interrupted split is not garbage collected",
    },
  },
  {
    name: "collector/split-target-removed",
    invariant: "The collector keeps the target shard of a split in progress.",
    file: "gateway/store/collector.ts",
    find: "if (owner.header.split?.target === object) return;",
    replace: "",
    killedBy: {
      test: "test/gateway/store/collector.test.ts",
      title: "removes the target of an abandoned split, even if its bucket is deleted",
    },
  },
  {
    name: "collector/live-bucket-dismantled",
    invariant: "A failed DeleteBucket does not make the bucket's uploads garbage.",
    file: "gateway/store/bucket-record.ts",
    find: "stored === undefined || decode(bucketRecord, stored).id !== id",
    replace: "true",
    killedBy: {
      test: "test/gateway/store/bucket-record.test.ts",
      title:
        "a bucket counts as deleted when its record is gone, and not when the tombstone is written",
    },
  },
  {
    name: "collector/tombstone-ignores-unavailable-pg",
    invariant: "G25: an incomplete listing removes no tombstone.",
    file: "gateway/store/collector.ts",
    find: "tombstones.clear()",
    replace: "undefined",
    killedBy: {
      test: "test/gateway/store/collector.test.ts",
      title: "keeps a tombstone while",
    },
  },
  {
    name: "collector/partial-count-lowers-backlog",
    invariant: "G25: an incomplete listing lowers no backlog.",
    file: "gateway/jobs/notification-sweep.ts",
    find: "isComplete = false;",
    replace: "isComplete = true;",
    killedBy: {
      test: "test/gateway/jobs/notifier.test.ts",
      title: "does not lower a backlog",
    },
  },
  {
    name: "collector/unknown-usage-taken-for-zero",
    invariant: "G10: unknown usage does not free the whole quota.",
    file: "gateway/store/quota-accounts.ts",
    find: "ALLOWANCE = 0.01",
    replace: "ALLOWANCE = 1",
    killedBy: {
      test: "test/gateway/jobs/usage-reporter.test.ts",
      title: "while the ledger is down",
    },
  },
  {
    name: "collector/ignores-unlisted-reads",
    invariant: "G7: the start time of a lease covers the reads that it does not list.",
    file: "gateway/store/read-tracker.ts",
    find: "earliestMs - oldestAgeMs",
    replace: "earliestMs",
    killedBy: {
      test: "test/gateway/store/collector.test.ts",
      title: "does not fit in the lease",
    },
  },
];
