/** Damage to LevelDB's tables below an OSD that does not run, as a disk does it: one byte is another one. */
import { open, readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { present } from "../../../cluster/base/assert.ts";
import { storeDirectory } from "../../../osd/daemon/data-directory.ts";
import type { OsdProcess } from "./osd-process.ts";

/** The index of a table ends where its footer begins. */
const FOOTER_SIZE = 48;

const PLACES = {
  "own rows": (size: number) => Math.floor(size / 10),
  rows: (size: number) => Math.floor((size * 9) / 10),
  index: (size: number) => size - FOOTER_SIZE - 10,
} as const;

export interface Damage {
  readonly store: "meta" | "extent";
  /** Rows, or the index that finds them. In `meta`, an OSD's own rows come before those of objects. */
  readonly part: keyof typeof PLACES;
}

/** Of the largest table. A start makes one out of the log, so there is one after the second. */
export async function damageTable(
  { directory }: Pick<OsdProcess, "directory">,
  { store, part }: Damage,
): Promise<void> {
  const { path, size } = await largestTable(join(storeDirectory(directory), store));
  const at = PLACES[part](size);
  const file = await open(path, "r+");
  try {
    const { buffer } = await file.read(Buffer.alloc(1), 0, 1, at);
    buffer[0] = (buffer[0] ?? 0) ^ 0x40;
    await file.write(buffer, 0, 1, at);
  } finally {
    await file.close();
  }
}

async function largestTable(directory: string): Promise<{ path: string; size: number }> {
  const names = (await readdir(directory)).filter((name) => name.endsWith(".ldb"));
  const paths = names.map((name) => join(directory, name));
  const tables = await Promise.all(
    paths.map(async (path) => ({ path, size: (await stat(path)).size })),
  );
  return present(tables.toSorted((one, other) => other.size - one.size)[0], "a table");
}
