import type { Mutant } from "../mutant.ts";

export const NFS_WRITE_MUTANTS: readonly Mutant[] = [
  {
    name: "nfs-writes/verifier-survives-failover",
    invariant: "F26: a client learns that a failover has lost its uncommitted writes.",
    file: "fs/core/write-buffer.ts",
    find: "Buffer.from(this.#options.randomBytes(8))",
    replace: "Buffer.from(this.#lastLoss ? this.#options.randomBytes(8) : new Uint8Array(8))",
    killedBy: { scenario: "fs-writes", seed: 2 },
  },
  {
    name: "nfs-writes/planned-stop-without-flush",
    invariant: "F26: a planned stop stores the buffered writes.",
    file: "fs/core/file-system.ts",
    find: "    await this.#buffer.close();\n",
    replace: "",
    killedBy: { scenario: "fs-writes", seed: 2 },
  },
  {
    name: "nfs-writes/flush-only-on-demand",
    invariant: "F26: a buffered write is stored within seconds, even without a COMMIT.",
    file: "fs/core/write-buffer.ts",
    find: "clock.after(delayMs, start)",
    replace: "clock.after(100 * delayMs, start)",
    killedBy: { scenario: "fs-writes", seed: 1 },
  },
  {
    name: "nfs-writes/stale-copy-executes",
    invariant: "F27: a stale copy of a buffered write never executes.",
    file: "fs/nfs/procedures.ts",
    find: "peer.connectedAtMs <= exported.recoveredAtMs",
    replace: "peer.connectedAtMs > exported.recoveredAtMs + Infinity",
    killedBy: { test: "test/fs/nfs4/commit.test.ts", title: "from before a takeover" },
  },
  {
    name: "nfs-writes/takeover-is-no-recovery",
    invariant: "F27: a stale copy of a buffered write never executes.",
    file: "fs/server/served-export.ts",
    find: "this.#record.isInitialized && this.#idleTenure !== tenure",
    replace: "this.#record.isInitialized && this.#idleTenure === tenure",
    killedBy: { test: "test/fs/server/tenure.test.ts", title: "count as recoveries" },
  },
];
