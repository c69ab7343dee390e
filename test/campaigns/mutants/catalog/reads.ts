import type { Mutant } from "../mutant.ts";

const local = "test/client/local-reader.test.ts";
const parts = "test/osd/store/part-checksums.test.ts";

export const READ_MUTANTS: readonly Mutant[] = [
  {
    name: "reads/incomplete-copy",
    invariant: "O20: a replica serves only a copy with the full size.",
    file: "osd/daemon/replica-reads.ts",
    find: "head?.size !== size",
    replace: "head === undefined || head.size > size",
    killedBy: { test: local, title: "has the full size" },
  },
  {
    name: "reads/log-ignored",
    invariant: "O20: a replica serves only the logged version.",
    file: "osd/daemon/replica-reads.ts",
    find: "(logged, head.version)",
    replace: "(logged, logged)",
    killedBy: { test: local, title: "contradicts its log" },
  },
  {
    name: "reads/before-activation",
    invariant: "O20: a replica serves reads only once it has been activated.",
    file: "osd/pg/replica.ts",
    find: "this.#isActive && isRecovered",
    replace: "isRecovered",
    killedBy: { test: local, title: "missed a write" },
  },
  {
    name: "reads/damage-unreported",
    invariant: "O20: a corrupt replica is reported and repaired.",
    file: "osd/daemon/replica-reads.ts",
    find: "pg.noteCorruptCopy();",
    replace: "",
    killedBy: { test: local, title: "reported once and repaired" },
  },
  {
    name: "reads/blocklist-ignored",
    invariant: "O20: a replica checks the blocklist.",
    file: "osd/daemon/dispatcher.ts",
    find: " || host.map.blocklist.has(from)",
    replace: "",
    killedBy: { test: local, title: "and the blocklist" },
  },
  {
    name: "reads/any-pool",
    invariant: "S2: a replica checks access to the pool.",
    file: "osd/daemon/dispatcher.ts",
    find: "this.#checkPoolAccess(principal, message.pg.pool);\n        return await this.#readReplica",
    replace: "return await this.#readReplica",
    killedBy: { test: local, title: "and the blocklist" },
  },
  {
    name: "reads/stalled-osd-awaited",
    invariant: "O20: reads avoid a local OSD that is silent.",
    file: "client/local-reader.ts",
    find: "!this.#requests.isStalled(osd)",
    replace: "osd >= 0",
    killedBy: { test: local, title: "a hung OSD" },
  },
  {
    name: "reads/part-unverified",
    invariant: "D20: a partial read is verified.",
    file: "osd/store/extent-store.ts",
    find: "isComplete && verifyParts(extent.partCrcs ?? [], slice, bytes)",
    replace: "isComplete && (verifyParts([], slice, bytes) || true)",
    killedBy: { test: parts, title: "fails its own reads" },
  },
  {
    name: "reads/scrub-reads-parts",
    invariant: "D20: a deep scrub verifies whole extents.",
    file: "osd/store/extent-store.ts",
    find: 'mode !== "stored" && ',
    replace: "",
    killedBy: { test: parts, title: "fails its own reads" },
  },
  {
    name: "reads/table-crc-omits-header",
    invariant: "D17: a block's CRC is valid for LevelDB.",
    file: "osd/blob/bulk-table.ts",
    find: "blob.offset - BLOB_AT, blob.offset",
    replace: "blob.offset, blob.offset",
    killedBy: { test: parts, title: "truncated extents are read in parts" },
  },
];
