import type { Mutant } from "../mutant.ts";

const STORE = "osd/blob/segment-blob-store.ts";
const TEST = "test/osd/blob/segment-blob-store.slow.test.ts";

export const SEGMENT_MUTANTS: readonly Mutant[] = [
  {
    name: "segments/name-not-synced",
    invariant: "R7: a new segment's directory entry is durable before any record refers to it.",
    file: "osd/blob/segment-files.ts",
    find: "await syncDirectory(this.#directory);",
    replace: "",
    killedBy: {
      test: "test/osd/blob/segment-files.long.test.ts",
      title: "syncs the directory entry",
    },
  },
  {
    name: "segments/trusts-member-records",
    invariant: "R9: a lost index record does not make the cleaner delete a live blob.",
    file: "osd/blob/segment-blob-store.ts",
    find: "!this.#index.isKnownEmpty(segment)",
    replace: "false",
    killedBy: { test: TEST, title: "without the records" },
  },
  {
    name: "segments/indexes-before-sync",
    invariant: "R7: segment bytes are durable before any record refers to them.",
    file: "osd/blob/segment-log.ts",
    find: "await this.#writer.append(",
    replace: "void this.#writer.append(",
    killedBy: { test: TEST, title: "keeps every acknowledged write" },
  },
  {
    name: "segments/removes-before-relocations-are-durable",
    invariant: "R7: a segment is removed only after its relocations are durable.",
    file: STORE,
    find: "await this.#updateIndex(await Promise.all(live.flat().map(copy)));",
    replace: "void Promise.all(live.flat().map(copy)).then((moved) => this.#updateIndex(moved));",
    killedBy: { test: TEST, title: "during cleaning loses no blob" },
  },
  {
    name: "segments/removes-during-read",
    invariant: "R7: a segment is removed only after its readers have finished.",
    file: STORE,
    find: "await this.#readTracker.waitForEarlierReads();",
    replace: "void this.#readTracker.waitForEarlierReads();",
    killedBy: { test: TEST, title: "waits for a read of the old location" },
  },
  {
    name: "segments/relocates-without-lock",
    invariant: "R7: a relocation never resurrects a deleted blob.",
    file: STORE,
    find: "this.#withIndexLock(() => this.#relocate(segment, batch))",
    replace: "this.#relocate(segment, batch)",
    killedBy: { test: TEST, title: "does not resurrect a blob" },
  },
];
