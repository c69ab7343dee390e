/** Mutants of cluster features (invariant C12). */
import type { Mutant } from "../mutant.ts";

const UPGRADES_TEST = "test/controller/core/upgrades.test.ts";

export const FEATURE_MUTANTS: readonly Mutant[] = [
  {
    name: "features/unfinished-upgrade-joined",
    invariant: "A daemon refuses a cluster that lacks a baseline feature (C12).",
    file: "cluster/coordination/cluster-node.ts",
    find: "if (cluster !== undefined) await requireFinishedUpgrade(client);",
    replace: "",
    killedBy: {
      test: "test/cluster/coordination/cluster-node.test.ts",
      title: "lacks a baseline feature is refused",
    },
  },
  {
    name: "features/stale-osd-catches-up",
    invariant: "An OSD does not catch up from a map that lacks a baseline feature (C12).",
    file: "osd/daemon/stored-state.ts",
    find: 'if (map !== undefined) requireBaselineFeatures("this OSD", map);',
    replace: "",
    killedBy: { test: "test/osd/daemon/map-store.test.ts", title: "lacks a baseline feature" },
  },
  {
    name: "features/down-osd-ignored",
    invariant: "An OSD that is down holds back the features that its build lacks (C12).",
    file: "cluster/map/build.ts",
    find: "{ born, destroyed }]) => born !== 0 && !destroyed",
    replace: "{ up }]) => up",
    killedBy: { test: UPGRADES_TEST, title: "by an old OSD that is down" },
  },
  {
    name: "features/unknown-build-trusted",
    invariant: "A daemon whose build is unknown holds back every feature (C12).",
    file: "cluster/map/build.ts",
    find: "version !== undefined && parseBuild",
    replace: "version === undefined || parseBuild",
    killedBy: { test: UPGRADES_TEST, title: "whose build is unknown" },
  },
  {
    name: "features/unknown-feature-accepted",
    invariant: "A build does not use a map with a feature that it lacks (C12).",
    file: "cluster/map/features.ts",
    find: "throw new UnknownFeatureError(name, input.offset);",
    replace: "return name as Feature;",
    killedBy: { test: "test/cluster/map/features.test.ts", title: "teleport" },
  },
];
