/** Mutants of the checks that refuse operator mistakes and bound the znode tree. */
import type { Mutant } from "../mutant.ts";

export const OPERATOR_MUTANTS: readonly Mutant[] = [
  {
    name: "operator/changed-members",
    invariant: "A monitor starts only with the member set recorded in its store.",
    file: "monitor/paxos/bootstrap.ts",
    find: "memberState,\n    members: state.membership.voters,\n  }",
    replace: "memberState }",
    killedBy: {
      test: "test/monitor/daemon/monitor.test.ts",
      title: "refuses to restart with other members",
    },
  },
  {
    name: "operator/foreign-member-set",
    invariant: "A peer with a different member set never counts toward a quorum.",
    file: "monitor/paxos/bootstrap.ts",
    find: '{ memberState: "empty", ensembleId: undefined, peerIncarnation: 0 }',
    replace: "{ peerIncarnation: 0 }",
    killedBy: { test: "test/monitor/paxos/bootstrap.test.ts", title: "stops being a peer" },
  },
  {
    name: "operator/stranger-uses-reserve",
    invariant: "Only the cluster key gives access to reserved capacity.",
    file: "monitor/tree/quota.ts",
    find: "id === quota?.clusterDigest",
    replace: "id.slice(0, 5) === quota?.clusterDigest.slice(0, 5)",
    killedBy: { test: "test/monitor/tree/quota.test.ts", title: "last quarter of the tree" },
  },
  {
    name: "operator/quota-drift",
    invariant: "Quota usage depends on the tree's contents, not on its history.",
    file: "monitor/tree/acl.ts",
    find: "this.#totalCost -= aclCost(entry.list);",
    replace: "",
    killedBy: { test: "test/monitor/tree/quota.test.ts", title: "same limit and usage" },
  },
  {
    name: "operator/unchecked-rule-change",
    invariant: "An edit that would leave a pool without OSDs requires --force.",
    file: "controller/commands/pool-hazards.ts",
    find: " && settings === before.poolSettings.get(pool)",
    replace: "",
    killedBy: {
      test: "test/controller/commands/pool-hazards.test.ts",
      title: "refuses a rule change",
    },
  },
  {
    name: "operator/recreated-gateway-pool",
    invariant: "A gateway never replaces a deleted pool with an empty one.",
    file: "gateway/store/pools.ts",
    find: "if (recorded !== undefined) {",
    replace: "if (recorded === 0) {",
    killedBy: {
      test: "test/gateway/store/pools.test.ts",
      title: "refuses to start after a pool is deleted",
    },
  },
  {
    name: "operator/shell-syntax-in-advice",
    invariant: "The command that a health check suggests contains no shell metacharacters.",
    file: "controller/health/health-codes.ts",
    find: "finding.command?.match(SHELL_SAFE_COMMAND)?.[0]",
    replace: "finding.command",
    killedBy: {
      test: "test/controller/health/health.test.ts",
      title: "is not put in a command",
    },
  },
];
