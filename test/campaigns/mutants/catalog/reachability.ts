import type { Mutant } from "../mutant.ts";

export const REACHABILITY_MUTANTS: readonly Mutant[] = [
  {
    name: "reachability/data-port-unwatched",
    invariant: "An OSD whose data port is unreachable is marked down.",
    file: "osd/daemon/membership.ts",
    find: "connectivity.keepConnected(name);",
    replace: "connectivity.keepConnected(name) ?? sentAtMs;",
    killedBy: { test: "test/sim/cluster/gray-failure.test.ts", title: "drop inbound data" },
  },
  {
    name: "reachability/boot-check-ignored",
    invariant: "An unreachable OSD stays down until it is reachable.",
    file: "controller/membership/readmission.ts",
    find: "failed.length === 0 && !isBackingOff",
    replace: "!isBackingOff",
    killedBy: { test: "test/sim/cluster/gray-failure.test.ts", title: "drop inbound data" },
  },
  {
    name: "reachability/accuser-believed",
    invariant: "An OSD that reports all its peers is marked down instead of them.",
    file: "controller/membership/broken-links.ts",
    find: "connect(from, to);",
    replace: "",
    killedBy: {
      test: "test/controller/membership/broken-links.test.ts",
      title: "reports all its peers",
    },
  },
  {
    name: "reachability/stall-taken-for-broken-link",
    invariant: "A stalled OSD is not treated as unreachable.",
    file: "controller/membership/broken-links.ts",
    find: "state.lastStalledAtMs.set(osd, stallAdjustedMs)",
    replace: "state.lastStalledAtMs.set(osd, 0)",
    killedBy: {
      test: "test/controller/membership/broken-links.test.ts",
      title: "a stalled OSD",
    },
  },
  {
    name: "reachability/single-report-confirms",
    invariant: "A single failure report does not mark an OSD down.",
    file: "controller/membership/broken-links.ts",
    find: "Math.max(firstReportedAtMs,",
    replace: "Math.min(firstReportedAtMs,",
    killedBy: {
      test: "test/controller/membership/broken-links.test.ts",
      title: "not repeated",
    },
  },
];
