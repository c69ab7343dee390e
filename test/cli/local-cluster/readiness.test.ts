import { expect, test } from "vitest";
import { whyNotReady } from "../../../cli/local-cluster/readiness.ts";
import { type PgStateName, pgState } from "../../../cluster/map/pg-state.ts";

function why(states: readonly (readonly [number, ...PgStateName[]])[], up = 4, isWhole = true) {
  const osds = { count: 4, up, in: 4 };
  const pgStates = states.map(([count, ...names]) => ({ count, state: pgState(...names) }));
  const pgCount = states.reduce((sum, [count]) => sum + count, 0);
  return whyNotReady({ osds, pgCount, pgStates }, { osds: isWhole ? 4 : 3, isWhole });
}

test("a cluster is ready when all OSDs are up and all PGs clean", () => {
  expect(why([[64, "active", "clean"]])).toBeUndefined();
  expect(why([[64, "active", "clean"]], 3)).toBe("3 of 4 OSDs are up");
  expect(why([])).toBe("there are no PGs yet");
  expect(why([[60, "active", "clean"], [3, "peering"], [1]])).toBe(
    "3 PGs are peering, 1 PGs are unknown",
  );
});

test("where an OSD is down on purpose, PGs need not be clean", () => {
  expect(why([[64, "active", "undersized"]], 3, false)).toBeUndefined();
  expect(why([[64, "peering"]], 3, false)).toBe("64 PGs are peering");
});
