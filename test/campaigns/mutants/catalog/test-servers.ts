import type { Mutant } from "../mutant.ts";

const presets = "test/agent/local/presets.test.ts";

export const TEST_SERVER_MUTANTS: readonly Mutant[] = [
  {
    name: "test-servers/gateway-precedes-buckets",
    invariant: "G47: a gateway listens only after the initial buckets exist.",
    file: "agent/local/local-cluster.ts",
    find: "await this.#createBuckets(key, abort);",
    replace: "void Promise.all(startups).then(() => this.#createBuckets(key, abort));",
    killedBy: { test: "test/agent/local/readiness.process.test.ts", title: "the single server" },
  },
  {
    name: "test-servers/resets-existing-cluster",
    invariant: "reset() never erases a cluster that its directory already held.",
    file: "agent/testing/storage.ts",
    find: "isReused: existing !== undefined",
    replace: "isReused: false",
    killedBy: { test: "test/agent/testing/storage.test.ts", title: "already held a cluster" },
  },
  {
    name: "test-servers/minio-key-wins",
    invariant: "MinIO's key is ignored if any part of Kelp's is set.",
    file: "agent/local/presets.ts",
    find: "!own.some(isSet)",
    replace: "!own.every(isSet)",
    killedBy: { test: presets, title: "never falls back" },
  },
  {
    name: "test-servers/cluster-takes-minio-key",
    invariant: "Only the single server reads MinIO's variables.",
    file: "agent/local/presets.ts",
    find: "acceptsMinio = false",
    replace: "acceptsMinio = true",
    killedBy: { test: presets, title: "only the single server" },
  },
];
