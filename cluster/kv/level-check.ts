/**
 * Reads the files of a LevelDB that is not open, to find damage before LevelDB acts on it: once open it compacts what it
 * finds, and what it passed over is then gone for good.
 */
import { open, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { ClusterError } from "../base/error.ts";
import { sealedLogFlaw } from "./checksummed-log.ts";
import { liveTables } from "./level-manifest.ts";
import { tableFlaw, tableIndexFlaw } from "./level-table.ts";

/**
 * Throws STORE_CORRUPT. What cannot be found is left to LevelDB, which misses it or is about to make it. Of tables, "indexes"
 * reads only where their rows are: a thousandth of a large store.
 */
export async function checkFiles(
  directory: string,
  depth: "all" | "indexes" = "all",
): Promise<void> {
  await checkTables(directory, depth === "all" ? wholeFlaw : indexFlaw);
  for (const name of await readdir(directory)) {
    const log = name.endsWith(".log") ? await readIfThere(join(directory, name)) : undefined;
    const flaw = log && sealedLogFlaw(log);
    if (flaw !== undefined) throw damaged(directory, `log ${name}`, flaw);
  }
}

async function wholeFlaw(path: string): Promise<string | undefined> {
  const table = await readIfThere(path);
  return table && tableFlaw(table);
}

async function indexFlaw(path: string): Promise<string | undefined> {
  const file = await ifThere(open(path, "r"));
  if (file === undefined) return undefined;
  try {
    const { size } = await file.stat();
    return await tableIndexFlaw(size, async (offset, length) => {
      if (offset < 0 || offset + length > size) return EMPTY_BYTES;
      const { buffer } = await file.read(Buffer.alloc(length), 0, length, offset);
      return buffer;
    });
  } finally {
    await file.close();
  }
}

async function checkTables(
  directory: string,
  flawOf: (path: string) => Promise<string | undefined>,
): Promise<void> {
  const current = await readIfThere(join(directory, "CURRENT"));
  const name = current === undefined ? "" : Buffer.from(current).toString("latin1").trim();
  if (!/^MANIFEST-\d+$/.test(name)) return;
  const manifest = await readIfThere(join(directory, name));
  for (const number of (manifest && liveTables(manifest)) ?? []) {
    const file = `${String(number).padStart(6, "0")}.ldb`;
    const flaw = await flawOf(join(directory, file));
    if (flaw !== undefined) throw damaged(directory, `table ${file}`, flaw);
  }
}

function damaged(directory: string, what: string, flaw: string): ClusterError {
  return new ClusterError(
    "STORE_CORRUPT",
    `the store in ${directory}: the ${what} is damaged: ${flaw}`,
  );
}

function readIfThere(path: string): Promise<Uint8Array | undefined> {
  return ifThere(readFile(path));
}

async function ifThere<T>(found: Promise<T>): Promise<T | undefined> {
  try {
    return await found;
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return undefined;
    throw error;
  }
}
