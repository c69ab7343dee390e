import type { Mutant } from "../mutant.ts";

const COMMANDS = "test/controller/commands/plan.test.ts";
const RELOCATION = "test/osd/class/bucket-index/relocation.test.ts";
const RETIREMENT = { scenario: "plan-retirement", seed: 1 };
const FULL_CLUSTER = { scenario: "plan-full", seed: 1 };

export const PLAN_MUTANTS: readonly Mutant[] = [
  {
    name: "plans/skips-history",
    invariant: "Y1: a plan also moves the versions that only the history keeps.",
    file: "gateway/jobs/plan-conversion.ts",
    find: '["e", "v", "h"] as const',
    replace: '["e", "v"] as const',
    killedBy: RETIREMENT,
  },
  {
    name: "plans/miscounts-retained-details",
    invariant: "H3: a change records the size of the details that it owns.",
    file: "osd/class/bucket-index/relocation.ts",
    find: "detailsSize: details.byteLength",
    replace: "detailsSize: version.detailsSize",
    killedBy: { test: RELOCATION, title: "keeps the counters right" },
  },
  {
    name: "plans/backs-up-moved-objects",
    invariant: "Y1: a backup keeps the blob of a moved version.",
    file: "admin/backup/buckets/source.ts",
    find: "canRecognizeMove ? wasMoved : undefined",
    replace: "canRecognizeMove ? undefined : wasMoved",
    killedBy: RETIREMENT,
  },
  {
    name: "plans/moves-operators-class",
    invariant: "Y1: the data of an operator's class stays in its pool.",
    file: "gateway/daemon/watch-config.ts",
    find: "const classes = [...(config.values.storageClasses ?? [])];",
    replace: "const classes = [...(config.values.storageClasses ?? [])].slice(0, 0);",
    killedBy: FULL_CLUSTER,
  },
  {
    name: "plans/lowers-writes-unasked",
    invariant: "A5: a plan whose writes survive less needs a confirmation.",
    file: "controller/commands/plan.ts",
    find: 'describeProtectionLoss(map, from, to, "writes")',
    replace: 'describeProtectionLoss(map, from, to, "data")',
    killedBy: { test: COMMANDS, title: "which survives less" },
  },
  {
    name: "plans/api-lowers-protection",
    invariant: "A5: the admin API cannot apply a plan that survives less than any of its sources.",
    file: "admin/plan/operations.ts",
    find: "isRepeated ? [] : await listSourcePools(context, map)",
    replace: "isRepeated ? await listSourcePools(context, map) : []",
    killedBy: RETIREMENT,
  },
  {
    name: "plans/closes-file-system-early",
    invariant: "F28: an idle file system starts the conversion that its record requests.",
    file: "fs/server/activation.ts",
    find: " && fileSystem.conversion.followsChoice",
    replace: "",
    killedBy: RETIREMENT,
  },
  {
    name: "plans/writes-to-closed-pool",
    invariant: "Y2: a closed pool accepts no data.",
    file: "osd/pg/client-operations.ts",
    find: "if (isPoolClosed(map, local.pg.pool))",
    replace: "if (isPoolClosed(map, local.pg.pool) && size > 0)",
    killedBy: RETIREMENT,
  },
  {
    name: "plans/reuses-closed-pool",
    invariant: "Y2: a closed pool never opens again.",
    file: "controller/commands/plan.ts",
    find: "isPlanPool(map, pool) && !isPoolClosed(map, pool)",
    replace: "isPlanPool(map, pool)",
    killedBy: { test: COMMANDS, title: "to a closed pool again" },
  },
  {
    name: "plans/removes-open-pool",
    invariant: "Y3: a pool is closed before it is removed.",
    file: "controller/commands/plan.ts",
    find: " || !isPoolClosed(pending, pool))",
    replace: ")",
    killedBy: { test: COMMANDS, title: "a pool that is open" },
  },
  {
    name: "plans/removes-inactive-pool",
    invariant: "Y3: all PGs of a removed pool are active.",
    file: "controller/commands/plan.ts",
    find: 'objects === 0 && isInState(state, "active")',
    replace: "objects === 0",
    killedBy: { test: COMMANDS, title: "keeps a pool with a PG" },
  },
  {
    name: "plans/ignores-listing",
    invariant: "Y3: only a pool with an empty listing is retired.",
    file: "admin/plan/plan-job.ts",
    find: "if (page.objects.length > 0) return false;",
    replace: "",
    killedBy: RETIREMENT,
  },
  {
    name: "plans/fills-full-disks",
    invariant: "Y4: the copies on backfillfull OSDs are bounded.",
    file: "gateway/jobs/plan-conversion.ts",
    find: "const MAX_GARBAGE_SHARE = 0.005;",
    replace: "const MAX_GARBAGE_SHARE = 1;",
    killedBy: FULL_CLUSTER,
  },
];
