/** Maps changed paths to the suites that are most likely to detect a mistake in them. */
import { dirname } from "node:path";
import type { Suite } from "./suites.ts";

/** The paths that each recent commit changed, newest commit first. */
export type History = readonly (readonly string[])[];

/**
 * A path that starts with a key selects the suites whose name contains one of its values. Imports
 * cannot replace this table, because most process tests load the whole program.
 */
export const PATH_RULES: Readonly<Record<string, readonly string[]>> = {
  ".github/": ["workflows"],
  "admin/": ["test/admin/", "dashboard/administration", "csi/controller"],
  "admin/backup/": ["off-site"],
  "admin/history/": ["/history"],
  "admin/recovery/": ["/recover.", "/rejoin."],
  "admin/repository/": ["off-site"],
  "admin/restore/": ["/history"],
  "agent/": ["test/agent/", "commands/cluster/", "commands/host/", "/story/", "/upgrade/"],
  "bench/": ["test/bench/", "commands/bench/", "dashboard/placement"],
  "block/": ["test/block/", "/volume", "vm/qemu", "vm/iscsi", "vm/libvirt"],
  "cli/": ["test/cli/", "/mutations."],
  "client/": ["test/client/", "sim/cluster/", "commands/s3/", "chaos"],
  "cluster/": ["test/cluster/", "sim/transport/", "/upgrade/", "chaos"],
  "cluster/kv/": ["power"],
  "controller/": ["test/controller/", "sim/controller/", "sim/cluster/", "/dry-run."],
  "crush/": ["/crush/", "/placement"],
  "csi/": ["test/csi/", "/csi."],
  "dashboard/": ["test/dashboard/"],
  "deploy/": ["test/deploy/", "testing/package", "/story/"],
  "deploy/cinder/": ["openstack/cinder"],
  "deploy/prometheus/": ["/prometheus/"],
  "docs/how-to/": ["s3/guides", "vm/libvirt", "vm/nfs-snapshots", "/story/"],
  "docs/how-to/hosts.md": ["/multi-host."],
  "docs/manual/": ["/multi-host.", "/story/"],
  "fs/": ["/fs/", "vm/nfs", "fuzz"],
  "gateway/": ["/gateway/", "/s3/", "sim/sites/", "/openstack.", "dashboard/buckets", "fuzz"],
  "gateway/s3/": ["/applications/"],
  "monitor/": ["/monitor/", "/zookeeper/", "sim/paxos/", "/coordination/"],
  "osd/": ["/osd/", "sim/cluster/", "sim/invariants/", "/upgrade/", "damage", "chaos"],
  "osd/blob/": ["power"],
  "osd/store/": ["power"],
  "package-lock.json": ["testing/package", "deploy/packages", "s3/clients"],
  "test/campaigns/chaos/": ["chaos", "power"],
  "test/campaigns/damage/": ["damage"],
  "test/campaigns/fuzz/": ["fuzz"],
  "test/campaigns/power/": ["power"],
  "test/harness/snapshot-workload.ts": ["damage", "power"],
};

/** Returns the suites of one path, in groups of equal importance. */
function selectGroups(suites: readonly Suite[], path: string): Suite[][] {
  const rules = Object.entries(PATH_RULES).flatMap(([prefix, parts]) =>
    path.startsWith(prefix) ? [parts] : [],
  );
  // A fixture serves the tests in its folder.
  if (path.startsWith("test/") && !path.endsWith(".test.ts")) rules.push([`${dirname(path)}/`]);
  const mutants = suites.filter(({ stage }) => stage.name === "mutants");
  const tests = suites.filter(({ stage }) => stage.name !== "mutants");
  return [
    ...[tests, mutants].map((group) => group.filter(({ sources }) => sources?.includes(path))),
    ...rules.map((parts) => tests.filter(({ name }) => parts.some((part) => name.includes(part)))),
  ];
}

/**
 * Returns the suites that the history selects, most relevant first.
 *
 * The size of a push is unknown, so the Nth newest commit has the weight 1/N. A commit divides its
 * weight among its paths, and a path among its suites. A focused change therefore outranks a rename
 * across the repository, and a changed test file outranks the many suites of a rule.
 */
export function rankChangedSuites(suites: readonly Suite[], history: History): Suite[] {
  const weights = new Map<string, number>();
  for (const [age, paths] of history.entries()) {
    for (const path of paths) addWeight(weights, path, 1 / (age + 1) / paths.length);
  }
  const scores = new Map<Suite, number>();
  for (const [path, weight] of weights) {
    for (const group of selectGroups(suites, path)) {
      for (const suite of group) addWeight(scores, suite, weight / group.length);
    }
  }
  return [...scores].sort(([, a], [, b]) => b - a).map(([suite]) => suite);
}

function addWeight<Key>(weights: Map<Key, number>, key: Key, weight: number): void {
  weights.set(key, (weights.get(key) ?? 0) + weight);
}
