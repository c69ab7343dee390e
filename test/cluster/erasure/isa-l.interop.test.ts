/** Compares parity with that of Intel's ISA-L, which is called through Python's ctypes. */
import { execFileSync } from "node:child_process";
import { machine } from "node:os";
import { expect, test } from "vitest";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import { computeFragments } from "../../../cluster/erasure/reed-solomon.ts";
import { interopTool } from "../../harness/interop.ts";

const LIBRARY = `/usr/lib/${machine()}-linux-gnu/libisal.so.2`;
const ENCODER = `
import sys
from ctypes import CDLL, addressof, byref, c_void_p, create_string_buffer as allocate

isal = CDLL("${LIBRARY}")
k, m, size = map(int, sys.argv[1:])
matrix, tables = allocate((k + m) * k), allocate(32 * k * m)
data, parity = allocate(sys.stdin.buffer.read()), allocate(m * size)

def split(buffer, count):
    return (c_void_p * count)(*(addressof(buffer) + index * size for index in range(count)))

isal.gf_gen_cauchy1_matrix(matrix, k + m, k)
isal.ec_init_tables(k, m, byref(matrix, k * k), tables)
isal.ec_encode_data(size, k, m, tables, split(data, k), split(parity, m))
sys.stdout.buffer.write(parity.raw)
`;

interopTool({ command: LIBRARY, debianPackage: "libisal2" })("ISA-L", () => {
  // The parity for a smaller m is a prefix of that for m = 8.
  const profiles = Array.from({ length: 15 }, (_, index) => [index + 2, 8]);
  test.each([[2, 1], [4, 2], ...profiles])("computes the same parity for %i+%i", (k, m) => {
    const size = 70_000 + k;
    const prng = createPrng(k);
    const data = Array.from({ length: k }, () => randomBytes(prng, size));
    const args = ["-c", ENCODER, ...[k, m, size].map(String)];
    const expected = execFileSync("python3", args, { input: Buffer.concat(data) });
    const wanted = Array.from({ length: m }, (_, index) => k + index);
    const parity = computeFragments({ k, m }, new Map(data.entries()), wanted);
    expect(Buffer.concat(parity).equals(expected)).toBe(true);
  });
});
