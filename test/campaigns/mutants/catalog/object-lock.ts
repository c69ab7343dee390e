import type { Mutant } from "../mutant.ts";

const RULES = "osd/class/bucket-index/object-lock.ts";
const test = "test/gateway/s3/handlers/object-lock.test.ts";

export const OBJECT_LOCK_MUTANTS: readonly Mutant[] = [
  {
    name: "object-lock/unchecked-removal",
    invariant: "G12: the index rejects every deletion of a locked version.",
    file: "osd/class/bucket-index/key-versions.ts",
    find: "checkDeletable(this.#omap.shard.context, version, mutation);",
    replace: "",
    killedBy: { test, title: "survives every kind of deletion" },
  },
  {
    name: "object-lock/trusts-one-clock",
    invariant: "G12: retention ends only when both clocks have passed its date.",
    file: RULES,
    find: "Math.min(confirmedTimeMs(context), gatewayTimeMs)",
    replace: "confirmedTimeMs(context)",
    killedBy: { test, title: "both clocks" },
  },
  {
    name: "object-lock/trusts-own-host",
    invariant: "G20: the clock of one host cannot advance the time.",
    file: "osd/heartbeat/cluster-clock.ts",
    find: "Math.min(lowerMs, wallMs)",
    replace: "Math.max(lowerMs, wallMs)",
    killedBy: {
      test: "test/osd/heartbeat/cluster-clock.test.ts",
      title: "two hosts that disagree",
    },
  },
  {
    name: "object-lock/unconfirmed-time",
    invariant: "G20: retention does not end before a second host has confirmed the time.",
    file: "osd/class/bucket-index/shard.ts",
    find: "time.isConfirmed ? time.earliestMs : 0",
    replace: "time.earliestMs",
    killedBy: { test, title: "no second host has responded" },
  },
  {
    name: "object-lock/default-from-slow-clock",
    invariant: "G20: a slow clock cannot shorten a default retention.",
    file: "osd/class/bucket-index/key-versions.ts",
    find: "mutation.hasDefaultRetention || ",
    replace: "",
    killedBy: { test, title: "gets no default retention" },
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
    find: '["cors", "tags", "website",',
    replace: '["cors", "tags", "website", "objectLock",',
    killedBy: { test, title: "has cached the bucket" },
  },
  {
    name: "object-lock/unlimited-retention",
    invariant: "G52: no new lock exceeds the maximum.",
    file: "gateway/service/object-lock.ts",
    find: "+ maxRetentionMs()",
    replace: "+ 2 * maxRetentionMs()",
    killedBy: { test: "test/gateway/s3/handlers/object-lock.test.ts", title: "maximum retention" },
  },
  {
    name: "object-lock/gateway-destroys",
    invariant: "G12: only the cluster key overrides a lock.",
    file: "osd/pg/message/peer-messages.ts",
    find: "steps.some(",
    replace: "steps.length > 0 && steps.every(",
    killedBy: {
      test: "test/gateway/s3/handlers/object-lock.test.ts",
      title: "role of the cluster key",
    },
  },
];
