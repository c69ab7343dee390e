import type { Mutant } from "../mutant.ts";

export const LOSS_MUTANTS: readonly Mutant[] = [
  {
    name: "loss/shard-replaced-first",
    invariant: "C30: A loss is durable before the repair hides it.",
    file: "gateway/check/shards.ts",
    find: "await scan.context.recordLoss(bucketSubject(bucket), message, range);",
    replace: "void scan.context.recordLoss(bucketSubject(bucket), message, range).catch(() => {});",
    killedBy: { test: "test/admin/check/losses.slow.test.ts", title: "cannot be recorded" },
  },
  {
    name: "loss/revert-forgotten",
    invariant: "C30: An object that survived in a lost PG counts as a loss.",
    file: "client/damage.ts",
    find: "if (isLost(pool, object))",
    replace: "if (isLost(pool, object) && !location)",
    killedBy: { test: "test/admin/check/losses.slow.test.ts", title: "may have reverted" },
  },
  {
    name: "loss/damaged-list-is-empty",
    invariant: "C30: A damaged list concerns the whole cluster.",
    file: "cluster/coordination/loss-list.ts",
    find: "if (data === undefined) return [];",
    replace: "if (!data?.length) return [];",
    killedBy: { test: "test/admin/check/check.test.ts", title: "concerns everything" },
  },
  {
    name: "loss/refill-ignores-range",
    invariant: "C31: A refill covers only the lost range.",
    file: "admin/backup/buckets/rebuild.ts",
    find: "listKeys(reader, request.lostRange)",
    replace: "listKeys(reader)",
    killedBy: { test: "test/admin/check/losses.slow.test.ts", title: "only the lost range" },
  },
  {
    name: "loss/refill-undoes-delete",
    invariant: "C31: A refill respects the deletions in the history.",
    file: "admin/backup/buckets/rebuild.ts",
    find: "if (hasSameId && version.modifiedAtMs >= saved.modifiedAtMs) return true;",
    replace: "if (hasSameId) break;",
    killedBy: { test: "test/admin/check/losses.slow.test.ts", title: "only the lost range" },
  },
  {
    name: "loss/pinned-chunks-pruned",
    invariant: "B26: Pruning spares the objects of a pinned backup.",
    file: "admin/backup/series.ts",
    find: "Math.max(0, ...pinnedIds)",
    replace: "0",
    killedBy: { test: "test/admin/backup/locks.slow.test.ts", title: "outlive their retention" },
  },
];
