import type { Mutant } from "../mutant.ts";

const RULES = "osd/class/bucket-index/object-lock.ts";
const test = "test/gateway/s3/handlers/object-lock.test.ts";

export const OBJECT_LOCK_MUTANTS: readonly Mutant[] = [
  {
    name: "object-lock/unchecked-removal",
    invariant: "G12: the index rejects every deletion of a locked version.",
    file: "osd/class/bucket-index/key-versions.ts",
    find: "checkDeletable(this.#rows.shard.context, version, mutation);",
    replace: "",
    killedBy: { test, title: "survives every kind of deletion" },
  },
  {
    name: "object-lock/trusts-one-clock",
    invariant: "G12: retention ends only when both clocks have passed its date.",
    file: RULES,
    find: "Math.min(context.wallMs, gatewayTimeMs)",
    replace: "context.wallMs",
    killedBy: { test, title: "both clocks" },
  },
  {
    name: "object-lock/bypasses-compliance",
    invariant: "G12: only governance retention can be bypassed.",
    file: RULES,
    find: 'retention.mode === "GOVERNANCE" && bypassesGovernance',
    replace: "bypassesGovernance",
    killedBy: { test, title: "survives every kind of deletion" },
  },
  {
    name: "object-lock/shortens-retention",
    invariant: "G12: retention can only be extended.",
    file: RULES,
    find: " && retention.untilMs >= binding.untilMs",
    replace: "",
    killedBy: { test, title: "accepts only stronger retention" },
  },
  {
    name: "object-lock/stale-default",
    invariant: "G12: the default retention applies as soon as it is acknowledged.",
    file: "gateway/store/buckets.ts",
    find: '["cors", "tags", "website"]',
    replace: '["cors", "tags", "website", "objectLock"]',
    killedBy: { test, title: "has cached the bucket" },
  },
];
