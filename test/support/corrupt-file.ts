/** Helpers for corrupting the LevelDB files of a stopped daemon. */
import { open, readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { assertDefined } from "../../cluster/base/assert.ts";

export async function largestFile(
  directory: string,
  extension: ".log" | ".ldb" | ".seg",
): Promise<{ path: string; size: number }> {
  const names = (await readdir(directory)).filter((name) => name.endsWith(extension));
  const paths = names.map((name) => join(directory, name));
  const files = await Promise.all(
    paths.map(async (path) => ({ path, size: (await stat(path)).size })),
  );
  const [largest] = files.filter(({ size }) => size > 0).toSorted((a, b) => b.size - a.size);
  return assertDefined(largest, `a ${extension} file in ${directory}`);
}

/** Flips one bit of the byte at `offset`. */
export async function flipBit(path: string, offset: number): Promise<void> {
  const file = await open(path, "r+");
  try {
    const { buffer } = await file.read(Buffer.alloc(1), 0, 1, offset);
    buffer[0] = (buffer[0] ?? 0) ^ 0x40;
    await file.write(buffer, 0, 1, offset);
  } finally {
    await file.close();
  }
}
