import { mkdtemp, rm, truncate, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { withSource } from "../../../../cli/commands/object/object-source.ts";
import { OBJECT_SIZE_MAX, OPERATION_BYTES_MAX } from "../../../../cluster/message/osd-op.ts";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-source-"));
});
afterAll(() => rm(directory, { recursive: true }));

async function* input(size: number, chunkSize = 1 << 20): AsyncGenerator<Uint8Array> {
  const chunk = new Uint8Array(chunkSize);
  for (let left = size; left > 0; left -= chunkSize) yield chunk.subarray(0, left);
}

/** The size, then those of the pieces. */
function sizes(path: string, from?: AsyncIterable<Uint8Array>): Promise<number[]> {
  return withSource(
    path,
    async ({ size, pieces }) => {
      const all = [size];
      for await (const piece of pieces) all.push(piece.byteLength);
      return all;
    },
    from,
  );
}

test("a file and standard input come in pieces that an operation can write", async () => {
  const size = OPERATION_BYTES_MAX + 5;
  const path = join(directory, "file");
  await writeFile(path, "");
  expect(await sizes(path)).toEqual([0]);
  await truncate(path, size);
  expect(await sizes(path)).toEqual([size, OPERATION_BYTES_MAX, 5]);
  expect(await sizes("-", input(size))).toEqual([size, OPERATION_BYTES_MAX, 5]);
  expect(await sizes("/dev/null")).toEqual([0]);
});

test("input without end is refused as soon as it is too much", async () => {
  const endless = input(Number.POSITIVE_INFINITY, 32 << 20);
  await expect(sizes("-", endless)).rejects.toMatchObject({ exitCode: 2 });
  expect((await endless.next()).done).toBe(true);
  expect(OBJECT_SIZE_MAX % (32 << 20)).toBe(0);
});

test("a file that shrinks while it is read is no whole object", async () => {
  const path = join(directory, "shrinking");
  await writeFile(path, "x");
  await truncate(path, OPERATION_BYTES_MAX + 5);
  const shrunk = withSource(path, async ({ pieces }) => {
    for await (const piece of pieces) await truncate(path, piece.byteLength);
  });
  await expect(shrunk).rejects.toThrow("became shorter while it was read; put it again");
});
