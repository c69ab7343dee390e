import { readFile, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { beforeAll, describe, expect, test } from "vitest";
import {
  fileTarget,
  streamTarget,
  terminalTarget,
  withSource,
} from "../../../../cli/commands/object/object-io.ts";
import { MAX_OBJECT_SIZE, MAX_OPERATION_BYTES } from "../../../../cluster/message/osd-op.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";

const directory = useTemporaryDirectory(beforeAll);

async function* input(size: number, chunkSize = 1 << 20): AsyncGenerator<Uint8Array> {
  const chunk = new Uint8Array(chunkSize);
  for (let left = size; left > 0; left -= chunkSize) yield chunk.subarray(0, left);
}

/** Returns the total size followed by the size of each chunk. */
function sizes(path: string, from?: AsyncIterable<Uint8Array>): Promise<number[]> {
  return withSource(
    path,
    async ({ size, chunks }) => {
      const all = [size];
      for await (const chunk of chunks) all.push(chunk.byteLength);
      return all;
    },
    from,
  );
}

test("splits files and stdin into chunks of one operation's size", async () => {
  const size = MAX_OPERATION_BYTES + 5;
  const path = join(directory, "file");
  await writeFile(path, "");
  expect(await sizes(path)).toEqual([0]);
  await truncate(path, size);
  expect(await sizes(path)).toEqual([size, MAX_OPERATION_BYTES, 5]);
  expect(await sizes("-", input(size))).toEqual([size, MAX_OPERATION_BYTES, 5]);
  expect(await sizes("/dev/null")).toEqual([0]);
});

test("rejects endless input once it exceeds the maximum object size", async () => {
  const endless = input(Number.POSITIVE_INFINITY, 32 << 20);
  await expect(sizes("-", endless)).rejects.toMatchObject({ code: "INVALID" });
  expect((await endless.next()).done).toBe(true);
  expect(MAX_OBJECT_SIZE % (32 << 20)).toBe(0);
});

test("fails if the file is truncated during the read", async () => {
  const path = join(directory, "shrinking");
  await writeFile(path, "x");
  await truncate(path, MAX_OPERATION_BYTES + 5);
  const shrunk = withSource(path, async ({ chunks }) => {
    for await (const chunk of chunks) await truncate(path, chunk.byteLength);
  });
  await expect(shrunk).rejects.toThrow("was truncated while it was being read; retry the upload");
});

const chunk = (text: string, size = text.length) => ({ data: Buffer.from(text), offset: 0, size });

test("does not truncate the output file before the first chunk", async () => {
  const path = join(directory, "file");
  await writeFile(path, "old content");
  const target = fileTarget(path);
  await target.close();
  expect(await readFile(path, "utf8")).toBe("old content");
  for (const text of ["one ", "two"]) await target.write(chunk(text));
  await target.close();
  expect(await readFile(path, "utf8")).toBe("one two");
  await expect(fileTarget(directory).write(chunk("x"))).rejects.toMatchObject({ code: "FAILED" });
});

describe("stream output", () => {
  test("writes raw bytes with backpressure", async () => {
    const output = new PassThrough({ highWaterMark: 1 });
    const writing = streamTarget(output).write(chunk("\u0000raw"));
    expect(String(await new Promise((resolve) => output.once("data", resolve)))).toBe("\u0000raw");
    await writing;
  });

  test("ignores a closed pipe", async () => {
    const output = new PassThrough({ highWaterMark: 1 });
    const target = streamTarget(output);
    const writing = target.write(chunk("x"));
    output.on("error", () => {});
    output.destroy(Object.assign(new Error("gone"), { code: "EPIPE" }));
    await writing;
    await target.write(chunk("y"));
  });
});

test("terminal output escapes binary data and rejects large objects", async () => {
  const output = new PassThrough();
  const target = terminalTarget(output);
  await target.write(chunk("text"));
  await target.write(chunk("\u001b[2J"));
  const written = `${output.read()}${output.read()}`;
  expect(written).toBe(`text\n00000000  1b 5b 32 4a${" ".repeat(39)}|.[2J|\n`);
  await expect(target.write(chunk("x", 2 << 20))).rejects.toMatchObject({ code: "INVALID" });
});
