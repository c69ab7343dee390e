/**
 * Corrupt and malicious maps, in text and binary form. Each must be rejected with a location,
 * quickly (enforced by the test timeout) and without using much memory.
 */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { createPrng, randomBytes, randomInt } from "../../cluster/base/prng.ts";
import { decodeBinary, encodeBinary } from "../../crush/format/binary.ts";
import { compileText } from "../../crush/format/text.ts";
import { printText } from "../../crush/format/text-printer.ts";
import { CrushError } from "../../crush/map/error.ts";
import { failureOf, goldenBinaries, SAMPLE } from "./map-texts.ts";
import { randomMapText, tryCompile } from "./random-text.ts";

const MIB = 2 ** 20;
const SIZE = 50 * MIB;
/** A linear pass takes up to 12 s on a busy machine, and a quadratic one would take hours. */
const TIMEOUT_MS = 60_000;
const TYPES = "type 0 osd\ntype 1 root\n";

function repeated(unit: string, head = ""): string {
  return head + unit.repeat(Math.floor(SIZE / unit.length));
}

function lines(count: number, line: (index: number) => string): string {
  return Array.from({ length: count }, (_, index) => line(index)).join("\n");
}

describe("50 MB of invalid text is rejected at the right location", () => {
  test.each<[string, () => string, string, object]>([
    ["one word", () => repeated("x"), "LIMIT", { line: 1, column: 1 }],
    ["opening braces", () => repeated("{"), "SYNTAX", { line: 1, column: 1 }],
    ["deep nesting", () => repeated("{ ", "root a "), "SYNTAX", { line: 1, column: 10 }],
    ["a number", () => repeated("9", "device "), "LIMIT", { line: 1, column: 8 }],
    [
      "spaces, then a stray character",
      () => `${repeated(" ")}?`,
      "SYNTAX",
      { line: 1, column: SIZE + 1 },
    ],
    [
      "newlines, then a stray character",
      () => `${repeated("\n")}?`,
      "SYNTAX",
      { line: SIZE + 1, column: 1 },
    ],
    [
      "a comment, then a stray character",
      () => `${repeated("x", "#")}\n?`,
      "SYNTAX",
      { line: 2, column: 1 },
    ],
    ["zero bytes", () => repeated("\0"), "SYNTAX", { line: 1, column: 1 }],
    [
      "tunables",
      () => repeated("tunable choose_total_tries 50\n"),
      "LIMIT",
      { line: 1025, column: 9 },
    ],
    ["types", () => repeated("type 7 x\n"), "LIMIT", { line: 65537, column: 6 }],
    ["devices", () => repeated("device 1 x\n"), "LIMIT", { line: 2 ** 20 + 1, column: 8 }],
    [
      "items",
      () => repeated("item x\n", "root a {alg straw2\n"),
      "LIMIT",
      { line: 65536, column: 6 },
    ],
    ["ids", () => repeated("id -1 class x\n", "root a {\n"), "LIMIT", { line: 259, column: 4 }],
    ["hashes", () => repeated("hash 0\n", "root a {alg straw2\n"), "SYNTAX", expect.anything()],
    ["steps", () => repeated("step emit\n", ruleHead("\n")), "LIMIT", { line: 1026, column: 6 }],
    ["rules", () => repeated(`${ruleHead("")}step emit }\n`), "LIMIT", { line: 257, column: 6 }],
    ["sets", () => repeated("choose_args 1 { }\n"), "LIMIT", { line: 65537, column: 13 }],
    ["weight sets", () => repeated("[]\n", weightSet()), "LIMIT", { line: 4098, column: 1 }],
    ["weights", () => repeated("1\n", `${weightSet()}[`), "LIMIT", { line: 65536, column: 1 }],
  ])("%s", { timeout: TIMEOUT_MS }, (_, text, code, location) => {
    expect(failureOf(() => compileText(text()))).toMatchObject({ code, location });
  });

  test("random bytes", { timeout: TIMEOUT_MS }, () => {
    const chunk = Buffer.from(randomBytes(createPrng(1), MIB)).toString("latin1");
    expect(failureOf(() => compileText(chunk.repeat(50))).location).toMatchObject({ line: 1 });
  });
});

function ruleHead(end: string): string {
  return `rule r { id 0 type replicated min_size 1 max_size 1 ${end}`;
}

function weightSet(): string {
  return "choose_args 1 { { bucket_id -1 weight_set [\n";
}

describe("invalid text", () => {
  test.each<[string, string, string, object]>([
    [
      "a cycle of 1,000 buckets",
      TYPES + lines(1000, (i) => `root b${i} {alg straw2 item b${(i + 1) % 1000} }`),
      "LOOP",
      { line: expect.any(Number) },
    ],
    [
      "a huge weight",
      `device 0 a\n${TYPES}root r {alg straw2 item a weight 1e999999999}`,
      "WEIGHT",
      { line: 4, column: 34 },
    ],
    ["a huge id", "device 4294967296 a", "LIMIT", { line: 1, column: 8 }],
    ["truncated text", SAMPLE.slice(0, -20), "SYNTAX", { line: 43, column: 26 }],
  ])("%s", (_, text, code, location) => {
    expect(failureOf(() => compileText(text))).toMatchObject({ code, location });
  });

  test("every prefix of a map compiles or throws CrushError", () => {
    for (let end = 0; end < SAMPLE.length; end += 1)
      throwsCrushError(() => compileText(SAMPLE.slice(0, end)));
  });

  test("any one-character change compiles or throws CrushError", () => {
    const prng = createPrng(2);
    const characters = '{}[]#-.0123456789 \n"aexé\0';
    for (let round = 0; round < 3000; round += 1) {
      const at = randomInt(prng, SAMPLE.length);
      const character = characters.charAt(randomInt(prng, characters.length));
      throwsCrushError(() => compileText(SAMPLE.slice(0, at) + character + SAMPLE.slice(at + 1)));
    }
  });
});

/** Returns whether `body` threw a CrushError. Any other error fails the test. */
function throwsCrushError(body: () => unknown): boolean {
  try {
    body();
    return false;
  } catch (error) {
    if (!(error instanceof CrushError)) throw error;
    expect(error.location).toBeDefined();
    return true;
  }
}

/** Binary encodings of random maps. */
const MAPS = [1, 2, 3, 4, 5].flatMap((seed) => {
  const map = tryCompile(randomMapText(createPrng(seed)));
  return map === undefined ? [] : [encodeBinary(map)];
});

describe("binary maps", () => {
  test("are rejected if truncated, except where an older release's map could end", () => {
    for (const bytes of MAPS) {
      let accepted = 0;
      for (let size = 0; size < bytes.length; size += 1) {
        if (!throwsCrushError(() => decodeBinary(bytes.subarray(0, size)))) accepted += 1;
      }
      // One valid end per group of tunables, plus before and after the classes.
      expect(accepted).toBeLessThanOrEqual(8);
    }
  });

  test("with a flipped bit are rejected or can be printed", {
    timeout: 30_000,
  }, () => {
    for (const bytes of MAPS) {
      const step = Math.max(1, Math.floor(bytes.length / 150));
      for (let at = 0; at < bytes.length; at += step) {
        for (let bit = 0; bit < 8; bit += 1) {
          const changed = bytes.slice();
          changed[at] = (changed[at] ?? 0) ^ (1 << bit);
          throwsCrushError(() => encodeBinary(decodeBinary(changed)));
          if (bit === at % 8) throwsCrushError(() => printText(decodeBinary(changed)));
        }
      }
    }
  });

  test.each<[string, (bytes: Buffer) => void]>([
    ["zeros", () => undefined],
    ["0xff after the magic number", (bytes) => bytes.fill(0xff, 4)],
    ["a huge number of slots", (bytes) => bytes.writeInt32LE(0x7fffffff, 4)],
    ["a negative number of slots", (bytes) => bytes.writeInt32LE(-1, 4)],
    ["empty slots", (bytes) => bytes.writeInt32LE(SIZE / 4 - 8, 4)],
    ["empty rules", (bytes) => bytes.writeInt32LE(SIZE / 4 - 8, 8)],
    ["random bytes", (bytes) => bytes.fill(randomBytes(createPrng(3), MIB), 16)],
  ])("50 MB of %s are rejected", { timeout: TIMEOUT_MS }, (name, fill) => {
    const bytes = Buffer.alloc(SIZE);
    if (name !== "zeros") bytes.writeUInt32LE(0x00010000, 0);
    fill(bytes);
    expect(failureOf(() => decodeBinary(bytes)).location).toEqual({ offset: expect.any(Number) });
  });
});

test("a golden map with a few random bytes changed is rejected or usable", async () => {
  const golden = goldenBinaries().filter(({ length }) => length < 4000);
  const changes = fc.array(fc.tuple(fc.nat(4000), fc.nat(255)), { minLength: 1, maxLength: 4 });
  const property = fc.property(fc.constantFrom(...golden), changes, (original, bytes) => {
    const corrupted = Uint8Array.from(original);
    for (const [at, byte] of bytes) corrupted[at % corrupted.length] = byte;
    try {
      const decoded = decodeBinary(corrupted);
      printText(decoded);
      encodeBinary(decoded);
    } catch (error) {
      expect(error).toMatchObject({ name: "CrushError", location: { offset: expect.any(Number) } });
    }
  });
  await fc.assert(property, { numRuns: 2000 });
});
