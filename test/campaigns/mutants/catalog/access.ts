import type { Mutant } from "../mutant.ts";

const scenario = "gateway-access";

export const ACCESS_MUTANTS: readonly Mutant[] = [
  {
    name: "access/shard-ignores-versioning",
    invariant: "A write keeps the previous version if the bucket reports versioning as enabled.",
    file: "osd/class/bucket-index/shard.ts",
    find: "Object.assign(omap.shard.header, { generation, versioning });",
    replace: "Object.assign(omap.shard.header, { generation });",
    killedBy: {
      test: "test/gateway/s3/handlers/reauthorization.test.ts",
      title: "even if enabling it timed out",
    },
  },
  {
    name: "access/amend-replacement",
    invariant: "An ACL or tag change commits only against the version it was authorized for.",
    file: "osd/class/bucket-index/objects.ts",
    find: 'const version = await versions.find({ type: "sequence", sequence });',
    replace:
      'const version = (await versions.find({ type: "null" })) ?? (await versions.find({ type: "sequence", sequence }));\n      expected = (version && (await versions.details(version))?.details) ?? expected;',
    killedBy: { scenario, seed: 3 },
  },
  {
    name: "access/no-reauthorization",
    invariant: "A write is authorized against the bucket settings in effect when it commits.",
    file: "gateway/s3/handlers/call.ts",
    find: "allowed.check(current);",
    replace: "allowed.check(allowed.bucket);",
    killedBy: { scenario, seed: 2 },
  },
  {
    name: "access/suspended-user-commits",
    invariant: "A slow request cannot commit after its access key is disabled.",
    file: "gateway/s3/handlers/call.ts",
    find: "this.checkAccessKey();",
    replace: "",
    killedBy: { scenario, seed: 8 },
  },
  {
    name: "access/quota-not-reserved",
    invariant: "Writes in flight count against the quota.",
    file: "gateway/store/quota-accounts.ts",
    find: "add(add(baseline ?? NO_USAGE, account.finished), reserved)",
    replace: "add(add(baseline ?? NO_USAGE, account.finished), { objects, bytes })",
    killedBy: { scenario, seed: 9 },
  },
  {
    name: "lifecycle/expires-restored-version",
    invariant: "A noncurrent version expires only if it is still noncurrent.",
    file: "osd/class/bucket-index/expiration.ts",
    find: "if (successor === undefined) return false;",
    replace: "if (successor === undefined) return true;",
    killedBy: { scenario, seed: 18 },
  },
  {
    name: "lifecycle/old-rules",
    invariant: "A rule deletes nothing after its removal was acknowledged.",
    file: "gateway/store/buckets.ts",
    find: '["cors", "tags", "website",',
    replace: '["cors", "tags", "website", "lifecycle",',
    killedBy: { scenario, seed: 9 },
  },
  {
    name: "lifecycle/trusts-osd-clock",
    invariant: "One slow clock does not make a new object expire.",
    file: "osd/class/bucket-index/shard.ts",
    find: "Math.max(this.wallMs, gatewayTimeMs)",
    replace: "this.wallMs || gatewayTimeMs",
    killedBy: { test: "test/gateway/jobs/lifecycle-run.test.ts", title: "a slow OSD clock" },
  },
  {
    name: "access/marker-outside-prefix",
    invariant: "A listing returns only keys with the requested prefix.",
    file: "osd/class/bucket-index/listings.ts",
    find: "return key.startsWith(prefix) && ",
    replace: "return ",
    killedBy: {
      test: "test/osd/class/bucket-index/listings.test.ts",
      title: "outside the prefix",
    },
  },
];
