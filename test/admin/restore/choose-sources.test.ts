/** Times are in hours. The snapshot is from hour 10, and the present is hour 20. */
import { expect, test } from "vitest";
import { chooseSources } from "../../../admin/restore/choose-sources.ts";
import { DAY_MS, HOUR_MS } from "../../../cluster/base/units.ts";

type Hours = Partial<Record<"requested" | "proven" | "backup" | "removed", number>>;

const toMs = (hours: number | undefined) => hours && hours * HOUR_MS;
const source = (hour: number, gapHours: number, isStale = false) => ({
  atMs: toMs(hour),
  gapMs: toMs(gapHours),
  isStale,
});
const STALE_SNAPSHOT = source(10, 10, true);

test.each<[string, Hours, object | undefined, object]>([
  ["an exact snapshot", { requested: 15, proven: 16, backup: 17 }, undefined, source(10, 0)],
  ["a time in the future", { requested: 99, proven: 20 }, undefined, source(10, 0)],
  ["the longest normal gap", { proven: 19.5 }, undefined, source(10, 0.5)],
  ["skipped snapshots", { proven: 19.25 }, undefined, source(10, 0.75, true)],
  ["a gap that thinning leaves", { requested: 11 }, undefined, source(10, 1)],
  ["a removed subject", { removed: 10 }, undefined, source(10, 0)],
  ["a backup within the idle span", { proven: 15, backup: 15 }, undefined, source(10, 5, true)],
  ["a recent backup", { backup: 19.75 }, source(19.75, 0.25), STALE_SNAPSHOT],
  ["a stale backup", { backup: 15 }, source(15, 5, true), STALE_SNAPSHOT],
])("chooses the sources for %s", (_, hours, newerBackup, snapshot) => {
  const { requested = 20, proven = 10, backup, removed } = hours;
  const times = { atMs: 10 * HOUR_MS, nowMs: 20 * HOUR_MS, removedAtMs: toMs(removed) };
  const sources = chooseSources({
    requestedMs: requested * HOUR_MS,
    point: { ...times, periodMs: 7 * DAY_MS },
    provenMs: proven * HOUR_MS,
    backupMs: toMs(backup),
  });
  expect(sources).toEqual({ newerBackup, snapshot });
});
