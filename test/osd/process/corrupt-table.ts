/** Corrupts one byte of a LevelDB table of a stopped OSD. */

import { join } from "node:path";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import type { OsdProcess } from "../../harness/cluster/test-cluster.ts";
import { flipBit, largestFile } from "../../harness/corrupt-file.ts";

/** A table's index block ends where its footer begins. */
const FOOTER_SIZE = 48;

const OFFSETS = {
  "OSD metadata": (size: number) => Math.floor(size / 10),
  "object records": (size: number) => Math.floor((size * 9) / 10),
  index: (size: number) => size - FOOTER_SIZE - 10,
} as const;

export interface Corruption {
  readonly store: "meta" | "partitions";
  /**
   * The part of the table to corrupt: the OSD's own metadata, the object records that sort after
   * it, or the index block.
   */
  readonly part: keyof typeof OFFSETS;
}

/**
 * Corrupts the largest table. LevelDB turns its log into a table on open, so restart the OSD first.
 */
export async function corruptTable(
  { directory }: Pick<OsdProcess, "directory">,
  { store, part }: Corruption,
): Promise<void> {
  const { path, size } = await largestFile(join(storeDirectory(directory), store), ".ldb");
  await flipBit(path, OFFSETS[part](size));
}
