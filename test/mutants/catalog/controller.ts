import type { Mutant } from "../mutant.ts";

export const CONTROLLER_MUTANTS: readonly Mutant[] = [
  {
    name: "controller/down-on-session-loss",
    invariant: "Marking an OSD down takes two independent observations (C4).",
    file: "monitor/controller/membership/mark-down.ts",
    find: "(reports.length > 0 || probe",
    replace: "(reports.length >= 0 || probe",
    killedBy: {
      test: "test/monitor/controller/membership/membership.test.ts",
      title: "healthy OSDs stay up",
    },
  },
  {
    name: "controller/responds-before-publish",
    invariant: "A command is acknowledged only after its epoch is published.",
    file: "monitor/controller/core/propose-edit.ts",
    find: "callId !== undefined && { waiter: { callId, respond: respondAt } }",
    replace:
      'callId !== undefined && { sent: state.out.push({ type: "respond", callId, message: respondAt(baseMapOf(pipeline).epoch) }) }',
    killedBy: {
      test: "test/monitor/controller/core/controller-core.test.ts",
      title: "gets its response only after its epoch is published",
    },
  },
  {
    name: "controller/retry-runs-again",
    invariant: "A retried command takes effect once (C2).",
    file: "monitor/controller/core/operator-messages.ts",
    find: "requests.epochOf(requestId)",
    replace: "requests.epochOf(author)",
    killedBy: {
      test: "test/monitor/controller/core/controller-core.test.ts",
      title: "returns its original epoch, even from a new controller",
    },
  },
  {
    name: "controller/deposed-publishes",
    invariant: "Every write by a controller checks that it is still the leader (C2).",
    file: "cluster/coordination/guarded-write.ts",
    find: "[check, ...ops]",
    replace: '[{ ...check, path: "/" }, ...ops]',
    killedBy: {
      test: "test/cluster/coordination/guarded-write.test.ts",
      title: "once the check fails",
    },
  },
  {
    name: "controller/undo-reverts-state",
    invariant: "An undo reverts configuration, never cluster state.",
    file: "cluster/map/undo.ts",
    find: "changes.filter(({ section }) => sectionOf(section).isUndoable)",
    replace: "changes",
    killedBy: { test: "test/cluster/map/undo.test.ts", title: "keeps state changes" },
  },
  {
    name: "controller/undo-overwrites-later-change",
    invariant: "An undo is rejected if a value that it restores has changed since.",
    file: "cluster/map/undo.ts",
    find: "if (isSame(section.valueOf(map, key), after)) continue;",
    replace: "continue;",
    killedBy: { test: "test/cluster/map/undo.test.ts", title: "cannot be undone twice" },
  },
  {
    name: "controller/lowers-erasure-min-size",
    invariant: "C18: min_size stays k+1.",
    file: "cluster/map/validate.ts",
    find: " || minSize !== k + 1",
    replace: "",
    killedBy: {
      test: "test/monitor/controller/commands/erasure-pools.test.ts",
      title: "cannot force",
    },
  },
  {
    name: "controller/fills-holes-beyond-limit",
    invariant: "C19: filling a hole keeps the limit per failure domain.",
    file: "cluster/map/fill-holes.ts",
    find: "levels.map(",
    replace: "levels.slice(-1).map(",
    killedBy: {
      test: "test/monitor/controller/commands/erasure-pools.test.ts",
      title: "leaves a hole",
    },
  },
  {
    name: "controller/crowds-fragments-after-failure",
    invariant: "C19: an OSD that is out does not raise the limit.",
    file: "monitor/controller/core/erasure-placement.ts",
    find: 'layout, "all")',
    replace: 'layout, "in")',
    killedBy: {
      test: "test/monitor/controller/core/erasure-placement.test.ts",
      title: "raises the limit",
    },
  },
  {
    name: "controller/stops-kth-fragment",
    invariant: "C20: a stop leaves k members.",
    file: "monitor/controller/commands/osd-safety.ts",
    find: "isReadable && ",
    replace: "",
    killedBy: {
      test: "test/monitor/controller/commands/erasure-pools.test.ts",
      title: "more than m fragments",
    },
  },
  {
    name: "controller/loses-kth-fragment-silently",
    invariant: "C20: a loss below k members is recorded.",
    file: "monitor/controller/commands/osd-safety.ts",
    find: "erasureProfiles.has(pg.pool) && ",
    replace: "false && ",
    killedBy: {
      test: "test/monitor/controller/commands/erasure-pools.test.ts",
      title: "fewer than k members",
    },
  },
  {
    name: "controller/moves-pinned-pool",
    invariant: "C16: the controller keeps an operator's rule.",
    file: "monitor/controller/core/ssd-placement.ts",
    find: "map.pinnedPools.has(pool) || ",
    replace: "",
    killedBy: { test: "test/monitor/controller/core/ssd-placement.test.ts", title: "keeps a rule" },
  },
  {
    name: "controller/moves-to-too-few-ssds",
    invariant: "C16: a move to SSDs keeps every replica.",
    file: "monitor/controller/core/ssd-placement.ts",
    find: "length !== map.poolSettings.get(pool)?.size",
    replace: "length === 0",
    killedBy: {
      test: "test/monitor/controller/core/ssd-placement.test.ts",
      title: "moves only the index pool",
    },
  },
];
