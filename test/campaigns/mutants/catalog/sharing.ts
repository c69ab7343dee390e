import type { Mutant } from "../mutant.ts";

const grants = "test/gateway/s3/access/grants.test.ts";
const quotas = "test/gateway/store/quotas.test.ts";

export const SHARING_MUTANTS: readonly Mutant[] = [
  {
    name: "sharing/wildcard-prefix",
    invariant: "G22: a grant's prefix is literal.",
    file: "gateway/s3/access/grants.ts",
    find: "escapePattern(prefix)",
    replace: "prefix",
    killedBy: { test: grants, title: "is literal" },
  },
  {
    name: "sharing/writer-owns-upload",
    invariant: "G22: an upload under a grant belongs to the bucket's owner.",
    file: "gateway/s3/handlers/put-object.ts",
    find: "isUnderGrant ? bucket.owner : ",
    replace: "",
    killedBy: { test: grants, title: "uploads under a grant" },
  },
  {
    name: "sharing/writer-sets-acl",
    invariant: "G22: a write grant cannot publish an object.",
    file: "gateway/s3/handlers/put-object.ts",
    find: "if (isUnderGrant) call.authorize(",
    replace: "if (isUnderGrant) call.checkNotDenied(",
    killedBy: { test: grants, title: "changes no ACL" },
  },
  {
    name: "sharing/inherited-grant",
    invariant: "G22: a later user with the same ID inherits no grant.",
    file: "gateway/store/bucket-grants.ts",
    find: "{createdMs}",
    replace: "{0 * createdMs}",
    killedBy: { test: grants, title: "inherits nothing" },
  },
  {
    name: "sharing/revoked-grant-restored",
    invariant: "G19: an outdated copy of a bucket restores no grant.",
    file: "gateway/check/buckets.ts",
    find: '["grants", ',
    replace: "[",
    killedBy: { test: "test/gateway/check/checker.slow.test.ts", title: "restores a grant" },
  },
  {
    name: "sharing/backup-key-writes",
    invariant: "G23: a key that reads all buckets writes nothing.",
    file: "gateway/s3/access/identity-policy.ts",
    find: '"s3:List*"',
    replace: '"s3:*"',
    killedBy: { test: grants, title: "writes nothing" },
  },
  {
    name: "sharing/upload-not-counted",
    invariant: "G10: an open multipart upload counts towards quotas.",
    file: "osd/class/bucket-index/uploads.ts",
    find: "createdMs, isCounted: true",
    replace: "createdMs, isCounted: false",
    killedBy: { test: quotas, title: "an open upload" },
  },
  {
    name: "sharing/rejected-data-kept",
    invariant: "G10: a rejected write's stripes are deleted before its reservation ends.",
    file: "gateway/service/object-data.ts",
    find: "of deletes)",
    replace: "of deletes.slice(1))",
    killedBy: { test: quotas, title: "leaves no stripes" },
  },
];
