import type { Mutant } from "../mutant.ts";

const test = "test/gateway/s3/handlers/replica.test.ts";

export const SITE_MUTANTS: readonly Mutant[] = [
  {
    name: "sites/writable-replica",
    invariant: "X36: only its source changes a replica.",
    file: "gateway/store/buckets.ts",
    find: "!isAllowedOnReplica(method.method, input)",
    replace: '!isAllowedOnReplica("putPart", input)',
    killedBy: { test, title: "is read-only" },
  },
  {
    name: "sites/stream-checked-once",
    invariant: "X36: the token is checked against the settings under which a copy commits.",
    file: "gateway/s3/handlers/call.ts",
    find: "checkStream(current,",
    replace: "checkStream(bucket,",
    killedBy: { test, title: "fences a request" },
  },
  {
    name: "sites/old-token-accepted",
    invariant: "X37: the old source cannot undo a failover.",
    file: "gateway/service/sites.ts",
    find: "site.term], site.tokens[0])",
    replace: "site.term], site.tokens.at(-1))",
    killedBy: { test, title: "cannot be undone" },
  },
];
