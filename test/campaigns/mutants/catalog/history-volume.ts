import type { Mutant } from "../mutant.ts";

export const VOLUME_HISTORY_MUTANTS: readonly Mutant[] = [
  {
    name: "history-volume/base-expires",
    invariant: "H7: A snapshot stays until its successor is older than the period.",
    file: "admin/history/timeline.ts",
    find: "index >= base ||",
    replace: "index > base ||",
    killedBy: { test: "test/admin/history/timeline.test.ts", title: "only once its successor" },
  },
  {
    name: "history-volume/base-purged",
    invariant: "H7: A snapshot stands for all times until the next.",
    file: "admin/history/timeline.ts",
    find: " && endOf(index) <= untilMs",
    replace: "",
    killedBy: { test: "test/admin/history/volumes.test.ts", title: "stands for later times" },
  },
  {
    name: "history-volume/wall-clock-age",
    invariant: "H7: The history clock decides the age of a snapshot.",
    file: "admin/history/timeline.ts",
    find: "findHorizon(historyClock, ageMs),",
    replace: "findHorizon(historyClock, ageMs) + Infinity,",
    killedBy: { test: "test/admin/history/timeline.test.ts", title: "a step of the clock" },
  },
  {
    name: "history-volume/undo-thinned",
    invariant: "H7: Thinning spares the snapshots of restores.",
    file: "admin/history/timeline.ts",
    find: " || !point.isScheduled",
    replace: "",
    killedBy: {
      test: "test/admin/history/timeline.test.ts",
      title: "keeps the snapshots of restores",
    },
  },
  {
    name: "history-volume/runs-after-revert",
    invariant: "H7: The jobs pause while metadata may have reverted.",
    file: "admin/history/scheduler.ts",
    find: "deletesData: true",
    replace: "deletesData: false",
    killedBy: { test: "test/admin/history/scheduler.test.ts", title: "may have reverted" },
  },
  {
    name: "history-volume/restore-retains-nothing",
    invariant: "H8: A restore retains the data that it replaces.",
    file: "admin/history/volumes.ts",
    find: 'addPoint(volume, "saved", nowMs)',
    replace: "{ ...volume, createdMs: nowMs }",
    killedBy: { test: "test/admin/history/volumes.test.ts", title: "repeated and undone" },
  },
  {
    name: "history-volume/removal-drops-points",
    invariant: "H8: A removed volume keeps its history.",
    file: "block/volume/removal.ts",
    find: "isHistoryPoint(each) ||",
    replace: "(isHistoryPoint(each) && !lock) ||",
    killedBy: { test: "test/admin/history/volumes.test.ts", title: "deleted after its period" },
  },
  {
    name: "history-volume/write-unnoticed",
    invariant: "H8: The first write after a point marks the volume as changed.",
    file: "block/volume/writer.ts",
    find: "#hasWritten = false",
    replace: "#hasWritten = true",
    killedBy: { test: "test/admin/history/volumes.test.ts", title: "only a changed volume" },
  },
  {
 name: "history-volume/shrink-discards-writes", invariant: "H8: a shrink retains the writes since the last point.", file: "block/volume/volumes.ts", find: "...retainChanges(volume, atMs)", replace: "...volume", killedBy: { test: "test/admin/history/volumes.test.ts", title: "retains the latest writes" } },
];
