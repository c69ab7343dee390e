import type { Mutant } from "../mutant.ts";

const test = "test/osd/pg/buffer-reuse.test.ts";

export const BUFFER_MUTANTS: readonly Mutant[] = [
  {
    name: "buffers/primary-recycles-before-commit",
    invariant: "R19: the primary recycles a write only after its commit.",
    file: "osd/pg/client-operations.ts",
    find: "    release();\n    await committed;",
    replace: "    release();\n    recyclePayload(this.#request.payload);\n    await committed;",
    killedBy: { test, title: "every member reuses the buffer" },
  },
  {
    name: "buffers/replica-recycles-before-sync",
    invariant: "R19: a replica recycles a write only once it is durable.",
    file: "osd/pg/replica.ts",
    find: "    let isCorrupt = false;",
    replace: "    let isCorrupt = false;\n    recyclePayload(payload);",
    killedBy: { test, title: "every member reuses the buffer" },
  },
  {
    name: "buffers/recycles-after-interval-change",
    invariant: "R19: a write whose interval ends is not recycled.",
    file: "osd/pg/client-operations.ts",
    find: "    release();\n    await committed;",
    replace:
      "    release();\n    await committed.finally(() => recyclePayload(this.#request.payload));",
    killedBy: { test, title: "outlasts its interval" },
  },
  {
    name: "buffers/recycles-resent-write",
    invariant: "R19: a resent write is not recycled.",
    file: "osd/pg/backend/replication.ts",
    find: "of this.#writes) sharePayload(payload);",
    replace: "of this.#writes.slice(0, 0)) sharePayload(payload);",
    killedBy: { test, title: "a resent write" },
  },
  {
    name: "buffers/recycles-after-recovery",
    invariant: "R19: a write that has waited for recovery is not recycled.",
    file: "osd/pg/client-operations.ts",
    find: "sharePayload(this.#request.payload);",
    replace: "sharePayload(this.#request.payload.slice());",
    killedBy: { test, title: "has waited for recovery" },
  },
  {
    name: "buffers/recycles-under-reader",
    invariant: "R19: a write that a reader has seen is not recycled.",
    file: "osd/store/extent-store.ts",
    find: "!bypassCache) return shareWithReader(extent.bytes);",
    replace: "!bypassCache) return extent.bytes;",
    killedBy: { test, title: "of an uncommitted write" },
  },
  {
    name: "buffers/recycles-under-unverified-reader",
    invariant: "R19: a write that a reader has seen is not recycled.",
    file: "osd/store/extent-store.ts",
    find: "shareWithReader(extent.bytes).subarray(0, length)",
    replace: "extent.bytes.subarray(0, length)",
    killedBy: { test, title: "of an uncommitted write" },
  },
  {
    name: "buffers/recycles-journaled-extent",
    invariant: "R19: a write whose extents are journaled is not recycled.",
    file: "osd/store/sequencer.ts",
    find: "if (bytes !== undefined) sharePayload(bytes);",
    replace: "if (bytes !== undefined) sharePayload(bytes.slice());",
    killedBy: { test, title: "stays intact in memory" },
  },
  {
    name: "buffers/recycles-inline-data",
    invariant: "R19: a write whose data is stored inline is not recycled.",
    file: "osd/store/transaction-context.ts",
    find: "changed.data) sharePayload(payload);",
    replace: "changed.data) sharePayload(payload.slice());",
    killedBy: { test, title: "stays intact in memory" },
  },
];
