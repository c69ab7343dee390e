import type { Mutant } from "../mutant.ts";

const RULES = "test/monitor/paxos/membership.test.ts";
const MONITORS = "test/sim/invariants/membership.test.ts";

export const MEMBERSHIP_MUTANTS: readonly Mutant[] = [
  {
    name: "membership/chosen-by-old-voters-alone",
    invariant: "A change is chosen only once a majority of the new voters holds it (M10).",
    file: "monitor/paxos/leader.ts",
    find: "change.slot : change.slot - 1",
    replace: "change.slot : slot",
    killedBy: { test: RULES, title: "without a majority of the new voters" },
  },
  {
    name: "membership/confirmed-by-old-voters-alone",
    invariant: "A leader with a pending change needs both majorities to confirm a heartbeat (M10).",
    file: "monitor/paxos/leader.ts",
    find: "!isQuorum(state, heartbeat.acknowledged, role.change)",
    replace: "!isQuorum(state, heartbeat.acknowledged)",
    killedBy: { test: RULES, title: "without a majority of the new voters" },
  },
  {
    name: "membership/recovered-by-old-voters-alone",
    invariant: "A candidate that recovers a change needs promises from the new voters (M10).",
    file: "monitor/paxos/election.ts",
    find: "isQuorum(state, role.promises, change)",
    replace: "isQuorum(state, role.promises)",
    killedBy: { test: RULES, title: "needs promises from the new voters" },
  },
  {
    name: "membership/replicates-beyond-change",
    invariant: "A round proposes nothing after a change (M10).",
    file: "monitor/paxos/leader.ts",
    find: "return change?.slot ?? log.last;",
    replace: "return Math.max(change?.slot ?? 0, log.last);",
    killedBy: { test: RULES, title: "proposes nothing after it" },
  },
  {
    name: "membership/change-without-checkpoint",
    invariant: "A restart cannot take a member back to before a change that it applied (M10).",
    file: "monitor/replica/replica.ts",
    find: "oldMembership) {\n    checkpoint(state, nowMs, out);",
    replace: "oldMembership) {",
    killedBy: { test: RULES, title: "with a snapshot that covers it" },
  },
  {
    name: "membership/removed-member-campaigns",
    invariant: "Only a voter runs for election (M10).",
    file: "monitor/paxos/election.ts",
    find: "  if (!isVoter(state, state.self)) return;\n  const round",
    replace: "  const round",
    killedBy: { test: RULES, title: "never runs for election" },
  },
  {
    name: "membership/rejoins-by-zoo-cfg",
    invariant: "A wiped member takes the voters from the ensemble, not from its zoo.cfg (M1).",
    file: "monitor/paxos/bootstrap.ts",
    find: "theirs.slot > ours.slot || contradicts(theirs, ours)",
    replace: "contradicts(theirs, ours)",
    killedBy: { test: RULES, title: "a wiped voter waits" },
  },
  {
    name: "membership/snapshot-without-membership",
    invariant: "A snapshot carries the membership (M10).",
    file: "monitor/replica/snapshot-transfer.ts",
    find: "if (hasNewMembership) setMembership",
    replace: "if (membership.slot < 0) setMembership",
    killedBy: { test: MONITORS, title: "learns them from a snapshot" },
  },
  {
    name: "membership/change-loses-quorum",
    invariant: "A change is refused unless a majority of the new voters responds (M10).",
    file: "monitor/core/reconfig.ts",
    find: "readyCount >= needed",
    replace: "readyCount >= needed - 1",
    killedBy: { test: MONITORS, title: "would lose quorum" },
  },
];
