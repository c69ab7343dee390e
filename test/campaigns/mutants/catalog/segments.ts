import type { Mutant } from "../mutant.ts";

const STORE = "osd/blob/segment-converter.ts";
const TEST = "test/osd/blob/segment-converter.test.ts";

export const SEGMENT_MUTANTS: readonly Mutant[] = [
  {
    name: "segments/forgets-before-copy",
    invariant: "R7: a blob's location is deleted only after its copy is durable.",
    file: STORE,
    find: "await this.#partitions.write(blobs);\n      await this.index.update(blobs.map(({ number }) => number));",
    replace:
      "await this.index.update(blobs.map(({ number }) => number));\n      await this.#partitions.write(blobs);",
    killedBy: { test: TEST, title: "loses no blob" },
  },
  {
    name: "segments/trusts-member-records",
    invariant: "R7: a lost index record does not make the conversion drop a live blob.",
    file: STORE,
    find: "this.index.units.get(segment)?.liveBytes === 0",
    replace: "true",
    killedBy: { test: TEST, title: "without the records" },
  },
  {
    name: "segments/removes-damaged-segment",
    invariant: "R7: a segment with an unreadable blob is kept.",
    file: STORE,
    find: "error !== undefined || !isEmpty()",
    replace: "!this.index.sizes.has(segment)",
    killedBy: { test: TEST, title: "until its unreadable blob" },
  },
  {
    name: "segments/moves-without-lock",
    invariant: "R7: a move never resurrects a deleted blob.",
    file: STORE,
    find: "this.#lock.run(moveBatch)",
    replace: "moveBatch()",
    killedBy: { test: TEST, title: "does not resurrect a blob" },
  },
  {
    name: "segments/removes-index-before-feature",
    invariant: "R7: an older build can open the store until the feature is enabled.",
    file: STORE,
    find: " || this.#partitions.isLegacyFormat) return;",
    replace: ") return;",
    killedBy: { test: TEST, title: "in the legacy format" },
  },
  {
    name: "segments/hides-repair-from-older-build",
    invariant: "R7: after a rollback, the older build rebuilds a repaired segment index.",
    file: "osd/store/level-object-store.ts",
    find: "name === SEGMENT_INDEX",
    replace: "name === SEGMENTS",
    killedBy: { test: TEST, title: "leaves the marker" },
  },
];
