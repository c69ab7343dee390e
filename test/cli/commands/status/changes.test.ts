import { expect, test } from "vitest";
import { changeLine, changesBetween } from "../../../../cli/commands/status/changes.ts";
import type { WatchedCluster } from "../../../../cli/commands/status/cluster-feed.ts";
import { pgState } from "../../../../cluster/map/pg-state.ts";
import type { ClusterStatus } from "../../../../cluster/message/query.ts";

const NOW_MS = Date.UTC(2026, 0, 1, 12);

/** What changes are made of; nobody looks at the rest. */
function cluster(degraded: number, events: readonly string[]): WatchedCluster {
  const names = degraded > 0 ? (["active", "degraded"] as const) : (["active", "clean"] as const);
  const status = {
    health: { status: degraded > 0 ? "HEALTH_WARN" : "HEALTH_OK", checks: [] },
    osds: { count: 4, up: 3, in: 4 },
    pgStates: [{ state: pgState(...names), count: 64 }],
    copies: 300,
    degraded,
    misplaced: 0,
  } as unknown as ClusterStatus;
  const told = events.map((text, at) => {
    return { number: at + 1, wallMs: NOW_MS - 1_000, level: "info", text } as const;
  });
  return { status, osds: [], events: told };
}

const linesBetween = (before: WatchedCluster | undefined, after: WatchedCluster): string[] =>
  changesBetween(before, after, NOW_MS).map(changeLine);

test("the first look tells how all is, and nothing of the past", () => {
  expect(linesBetween(undefined, cluster(60, ["long ago"]))).toEqual([
    "2026-01-01 12:00:00  HEALTH_WARN; OSDs: 3 of 4 up, 4 in; PGs: 64 degraded; 60 of 300 copies to recover\n",
  ]);
});

test("later ones tell what happened, and how all is if that is another state", () => {
  const before = cluster(60, ["one"]);
  expect(linesBetween(before, cluster(59, ["one"]))).toEqual([]);
  expect(linesBetween(before, cluster(0, ["one", "two"]))).toEqual([
    "2026-01-01 11:59:59  two\n",
    "2026-01-01 12:00:00  HEALTH_OK; OSDs: 3 of 4 up, 4 in; PGs: 64 clean\n",
  ]);
});
