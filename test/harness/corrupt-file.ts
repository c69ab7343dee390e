/** Helpers for corrupting the LevelDB files of a stopped daemon. */
import { open, readdir, readFile, stat } from "node:fs/promises";
import { join } from "node:path";
import { assertDefined } from "../../cluster/base/assert.ts";
import { xxh64 } from "../../cluster/wire/checksum.ts";

export async function largestFile(
  directory: string,
  extension: ".log" | ".ldb",
): Promise<{ path: string; size: number }> {
  const all = await readdir(directory, { recursive: true });
  const names = all.filter((name) => name.endsWith(extension));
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

export async function overwriteBytes(
  path: string,
  offset: number,
  bytes: Uint8Array,
): Promise<void> {
  const file = await open(path, "r+");
  await file.write(bytes, 0, bytes.byteLength, offset).finally(() => file.close());
}

/** Returns a checksum for each file below a directory, and 0 for each subdirectory. */
export async function hashFiles(directory: string, ignored?: RegExp): Promise<Map<string, bigint>> {
  const hashes = new Map<string, bigint>();
  for (const name of await readdir(directory, { recursive: true })) {
    if (ignored?.test(name)) continue;
    const path = join(directory, name);
    hashes.set(name, (await stat(path)).isFile() ? xxh64(await readFile(path)) : 0n);
  }
  return hashes;
}
