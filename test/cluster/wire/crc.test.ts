import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { Crc, crc32c } from "../../../cluster/wire/crc.ts";

const crc32 = new Crc(32, 0xedb88320n);
const crc64 = new Crc(64, 0x9a6c9329ac4bc9b5n);

test.each([
  ["CRC-32", crc32, 0xcbf43926n],
  ["CRC-64/NVME", crc64, 0xae8b14860a799888n],
])("%s has the published check value", (_, crc, check) => {
  expect(crc.compute(utf8("123456789"))).toBe(check);
});

test("incremental computation and combine match the CRC of the concatenation", () => {
  const bytes = fc.uint8Array({ maxLength: 300 });
  fc.assert(
    fc.property(fc.constantFrom(crc32, crc64), bytes, bytes, (crc, first, second) => {
      const expected = crc.compute(Buffer.concat([first, second]));
      expect(crc.compute(second, crc.compute(first))).toBe(expected);
      expect(crc.combine(crc.compute(first), crc.compute(second), second.byteLength)).toBe(
        expected,
      );
    }),
  );
});

test("handles input larger than the kernel's buffer", () => {
  const bytes = Uint8Array.from({ length: 200_000 }, (_, index) => index * index);
  const parts = [bytes.subarray(0, 7), bytes.subarray(7, 65_600), bytes.subarray(65_600)];
  const expected = parts.reduce((before, part) => crc64.compute(part, before), 0n);
  expect(crc64.compute(bytes)).toBe(expected);
});

test("the generated kernel is up to date", () => {
  const script = fileURLToPath(new URL("../../../cluster/wire/crc/build.mjs", import.meta.url));
  const { status, stderr } = spawnSync(process.execPath, [script, "--check"], { encoding: "utf8" });
  expect(stderr).toBe("");
  expect(status).toBe(0);
});

/** Bitwise reference implementation. */
function slowCrc(bytes: Uint8Array): number {
  let crc = 0xffffffff;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  }
  return (crc ^ 0xffffffff) >>> 0;
}

test.each([
  // The last four are the examples of RFC 3720, B.4.
  ["nothing", new Uint8Array(), 0],
  ["123456789", utf8("123456789"), 0xe3069283],
  ["32 zeros", new Uint8Array(32), 0x8a9136aa],
  ["32 ones", new Uint8Array(32).fill(0xff), 0x62a8ab43],
  ["0 to 31", Uint8Array.from({ length: 32 }, (_, index) => index), 0x46dd794e],
  ["31 to 0", Uint8Array.from({ length: 32 }, (_, index) => 31 - index), 0x113fdb5c],
])("CRC-32C of %s matches the published value", (_, bytes, checksum) => {
  expect(crc32c(bytes)).toBe(checksum);
});

test("CRC-32C matches the reference for all lengths and alignments", () => {
  const bytes = Uint8Array.from({ length: 80 }, (_, index) => (index * 167 + 13) & 0xff);
  for (let from = 0; from < 9; from++) {
    for (let to = from; to <= bytes.byteLength; to++) {
      const part = bytes.subarray(from, to);
      expect(crc32c(part)).toBe(slowCrc(part));
    }
  }
});
