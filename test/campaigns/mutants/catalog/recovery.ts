/** Mutants of restore and disaster recovery (invariants L9 to C11). */
import type { Mutant } from "../mutant.ts";

const FENCE_TEST = "test/osd/daemon/recovery-fence.test.ts";
const MAP_TEST = "test/admin/recovery/recover-map.test.ts";

export const RECOVERY_MUTANTS: readonly Mutant[] = [
  {
    name: "disaster/restored-member-joins-survivor",
    invariant: "A restored monitor never joins the ensemble that it replaces.",
    file: "monitor/paxos/bootstrap.ts",
    find: "promise.round >= state.promise.round,",
    replace: "promise.round >= 0,",
    killedBy: { test: "test/monitor/paxos/bootstrap.test.ts", title: "do not join a survivor" },
  },
  {
    name: "disaster/zxid-reused",
    invariant: "A recovery resumes above every zxid that the OSDs know of.",
    file: "monitor/backup/restore.ts",
    find: "Math.max(tree.epoch, zxidEpoch(knownZxid))",
    replace: "Math.max(tree.epoch, 0 * knownZxid)",
    killedBy: { test: "test/monitor/backup/restore.test.ts", title: "raises the zxid" },
  },
  {
    name: "disaster/old-monitors-accepted",
    invariant: "An OSD that has joined a recovery rejects the monitors that it replaced.",
    file: "osd/daemon/stored-state.ts",
    find: "latestZxid < joinedZxid",
    replace: "latestZxid < 0",
    killedBy: { test: FENCE_TEST, title: "rejects monitors" },
  },
  {
    name: "disaster/fork-taken-for-gap",
    invariant: "An OSD does not skip to a map of another history.",
    file: "cluster/coordination/map-subscription.ts",
    find: "this.#options.isStrict === true && this.#map !== undefined",
    replace: "this.#options.isStrict === false && this.#map !== undefined",
    killedBy: {
      test: "test/cluster/coordination/map-subscription.test.ts",
      title: "if strict",
    },
  },
  {
    name: "disaster/last-interval-ignored",
    invariant: "After a recovery, peering assumes that the last interval accepted writes.",
    file: "admin/recovery/recover-map.ts",
    find: "await publish(withOsds(map, alive),",
    replace: "await publish(withOsds(map, alive.slice(1)),",
    killedBy: { test: MAP_TEST, title: "epoch by epoch" },
  },
  {
    name: "disaster/lock-holder-survives",
    invariant: "A recovery fences lock holders, because their blocklist entries may be lost.",
    file: "client/cluster-client.ts",
    find: " && record.controller !== RECOVERY_AUTHOR",
    replace: "",
    killedBy: { test: "test/client/cluster-client.test.ts", title: "disaster recovery" },
  },
];
