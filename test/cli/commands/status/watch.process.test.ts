import { beforeAll, expect, test } from "vitest";
import type { WatchedCluster } from "../../../../cli/commands/status/cluster-feed.ts";
import { diffSnapshots, formatChange } from "../../../../cli/commands/status/watch.ts";
import { pgState } from "../../../../cluster/map/pg-state.ts";
import type { ClusterStatus } from "../../../../cluster/message/query.ts";
import { spawnKelp } from "../../../harness/cluster/daemon.ts";
import { KelpCluster } from "../../kelp-cluster.ts";

const kelp = KelpCluster.use(beforeAll, { osds: 3 });

test("prints one line per change to a pipe until SIGINT", async () => {
  const location = ["--coordinator", kelp.coordinator.address, "--key-file", kelp.keyFile];
  const watch = spawnKelp(["watch", "--json", ...location]);
  try {
    const state = JSON.parse(await watch.waitForLine(/"type":"state"/));
    expect(state.osds).toEqual({ count: 3, up: 3, in: 3 });
    await kelp.out("osd", "out", "1");
    expect(JSON.parse(await watch.waitForLine(/osd\.1 marked out/)).type).toBe("event");
  } finally {
    await watch.kill("SIGINT");
  }
  expect(watch.exitCode).toBe(130);
});

const NOW_MS = Date.UTC(2026, 0, 1, 12);

/** Builds a snapshot with only the fields that the diff reads. */
function snapshot(degraded: number, events: readonly string[]): WatchedCluster {
  const names = degraded > 0 ? (["active", "degraded"] as const) : (["active", "clean"] as const);
  const status = {
    health: { status: degraded > 0 ? "HEALTH_WARN" : "HEALTH_OK", checks: [] },
    osds: { count: 4, up: 3, in: 4 },
    pgStates: [{ state: pgState(...names), count: 64 }],
    copies: 300,
    degraded,
    misplaced: 0,
  } as unknown as ClusterStatus;
  const output = events.map((text, at) => {
    return { number: at + 1, wallMs: NOW_MS - 1_000, level: "info", text } as const;
  });
  return {
    status,
    incidents: [],
    osds: [],
    flows: [],
    activity: { isLocal: false, markOuts: [] },
    events: output,
  };
}

const linesBetween = (before: WatchedCluster | undefined, after: WatchedCluster): string[] =>
  diffSnapshots(before, after, NOW_MS).map(formatChange);

test("the first snapshot prints the state but no past events", () => {
  expect(linesBetween(undefined, snapshot(60, ["long ago"]))).toEqual([
    "2026-01-01 12:00:00  HEALTH_WARN; OSDs: 3 of 4 up, 4 in; PGs: 64 degraded; 60 objects to recover\n",
  ]);
});

test("later snapshots print new events, and the state if it changed", () => {
  const before = snapshot(60, ["one"]);
  expect(linesBetween(before, snapshot(59, ["one"]))).toEqual([]);
  expect(linesBetween(before, snapshot(0, ["one", "two"]))).toEqual([
    "2026-01-01 11:59:59  two\n",
    "2026-01-01 12:00:00  HEALTH_OK; OSDs: 3 of 4 up, 4 in; PGs: 64 clean\n",
  ]);
});
