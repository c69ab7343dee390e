import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import {
  fileTarget,
  screenTarget,
  streamTarget,
} from "../../../../cli/commands/object/object-target.ts";

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "kelp-target-"));
});
afterAll(() => rm(directory, { recursive: true }));

const piece = (text: string, size = text.length) => ({ data: Buffer.from(text), offset: 0, size });

test("a file is replaced by the first piece, and not before", async () => {
  const path = join(directory, "file");
  await writeFile(path, "what was there");
  const target = fileTarget(path);
  await target.close();
  expect(await readFile(path, "utf8")).toBe("what was there");
  for (const text of ["one ", "two"]) await target.take(piece(text));
  await target.close();
  expect(await readFile(path, "utf8")).toBe("one two");
  await expect(fileTarget(directory).take(piece("x"))).rejects.toMatchObject({ exitCode: 1 });
});

describe("a stream", () => {
  test("gets the bytes as they are, at its pace", async () => {
    const output = new PassThrough({ highWaterMark: 1 });
    const taken = streamTarget(output).take(piece("\u0000raw"));
    expect(String(await new Promise((resolve) => output.once("data", resolve)))).toBe("\u0000raw");
    await taken;
  });

  test("that nobody reads any more is no failure", async () => {
    const output = new PassThrough({ highWaterMark: 1 });
    const target = streamTarget(output);
    const taken = target.take(piece("x"));
    output.on("error", () => {});
    output.destroy(Object.assign(new Error("gone"), { code: "EPIPE" }));
    await taken;
    await target.take(piece("y"));
  });
});

test("a terminal gets what somebody can read", async () => {
  const output = new PassThrough();
  const target = screenTarget(output);
  await target.take(piece("text"));
  await target.take(piece("\u001b[2J"));
  expect(String(output.read())).toBe(`text\n00000000  1b 5b 32 4a${" ".repeat(39)}|.[2J|\n`);
  await expect(target.take(piece("x", 2 << 20))).rejects.toMatchObject({ exitCode: 2 });
});
