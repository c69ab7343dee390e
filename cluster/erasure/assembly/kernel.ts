/**
 * GF(256) arithmetic for ../reed-solomon.ts (AssemblyScript). Memory layout:
 *
 *   0               8 KiB              24 KiB
 *   | nibble tables | signature tables | the caller's buffers
 *
 * Each factor has two 16-byte nibble tables: its products with every low and every high nibble.
 * Signature table n (0 to 7) holds the contribution of a byte that is followed by n more bytes.
 */
const SIGNATURE_TABLES: usize = 256 * 32;
const TABLE_BYTES: usize = 256 * 8;

/** x^8 + x^4 + x^3 + x^2 + 1, as in ISA-L. */
const FIELD_POLYNOMIAL: u32 = 0x11d;
/** A monic primitive polynomial of degree 8 over GF(256). The highest byte is the constant term. */
const SIGNATURE_POLYNOMIAL: u64 = 0x1bf1ab644c828005;

export function prepare(): void {
  for (let factor: u32 = 0; factor < 256; factor++) {
    for (let nibble: u32 = 0; nibble < 16; nibble++) {
      store<u8>((factor << 5) + nibble, multiplyBitwise(factor, nibble));
      store<u8>((factor << 5) + nibble, multiplyBitwise(factor, nibble << 4), 16);
    }
    for (let index: u32 = 0; index < 8; index++) {
      const term = <u8>(SIGNATURE_POLYNOMIAL >> (index << 3));
      store<u8>((factor << 3) + index, multiply(factor, term), SIGNATURE_TABLES);
    }
  }
  for (let at = SIGNATURE_TABLES; at < SIGNATURE_TABLES + 7 * TABLE_BYTES; at += 8) {
    store<u64>(at, appendZeroByte(load<u64>(at)), TABLE_BYTES);
  }
}

export function multiply(left: u32, right: u32): u32 {
  return load<u8>((left << 5) + (right & 15)) ^ load<u8>((left << 5) + (right >> 4), 16);
}

/** Multiplies by the inverse, which is divisor^254. */
export function divide(dividend: u32, divisor: u32): u32 {
  for (let bit = 1; bit < 8; bit++) {
    divisor = multiply(divisor, divisor);
    dividend = multiply(dividend, divisor);
  }
  return dividend;
}

/**
 * Multiplies each of `count` consecutive blocks by its one-byte factor, and writes the sum after
 * the last block. `size` is the size of a block, and must be a multiple of 64.
 */
export function combine(factors: usize, blocks: usize, count: usize, size: usize): void {
  if (ASC_FEATURE_SIMD) combineVectors(factors, blocks, count, size);
  else combineBytes(factors, blocks, count, size);
}

function combineBytes(factors: usize, blocks: usize, count: usize, size: usize): void {
  for (let column = blocks; column < blocks + size; column++) {
    let sum: u32 = 0;
    let at = column;
    for (let index: usize = 0; index < count; index++, at += size) {
      sum ^= multiply(load<u8>(factors + index), load<u8>(at));
    }
    store<u8>(at, sum);
  }
}

function combineVectors(factors: usize, blocks: usize, count: usize, size: usize): void {
  // The low nibble table of factor 1 ends in 15. V8 would rebuild a constant at every use.
  const mask = v128.load8_splat(32 + 15);
  for (let column = blocks; column < blocks + size; column += 64) {
    let sum0 = i8x16.splat(0);
    let sum1 = sum0;
    let sum2 = sum0;
    let sum3 = sum0;
    let at = column;
    for (let index: usize = 0; index < count; index++, at += size) {
      const tables = (<usize>load<u8>(factors + index)) << 5;
      const low = v128.load(tables);
      const high = v128.load(tables, 16);
      sum0 = v128.xor(sum0, multiplyVector(v128.load(at), low, high, mask));
      sum1 = v128.xor(sum1, multiplyVector(v128.load(at, 16), low, high, mask));
      sum2 = v128.xor(sum2, multiplyVector(v128.load(at, 32), low, high, mask));
      sum3 = v128.xor(sum3, multiplyVector(v128.load(at, 48), low, high, mask));
    }
    v128.store(at, sum0);
    v128.store(at, sum1, 16);
    v128.store(at, sum2, 32);
    v128.store(at, sum3, 48);
  }
}

/** Updates `signature` with `size` bytes, like a slicing-by-8 CRC. */
export function updateSignature(signature: u64, at: usize, size: usize): u64 {
  const end = at + size;
  for (; at + 8 <= end; at += 8) {
    const word = load<u64>(at) ^ signature;
    signature =
      lookupFourBytes(<u32>word, SIGNATURE_TABLES + 4 * TABLE_BYTES) ^
      lookupFourBytes(<u32>(word >> 32), SIGNATURE_TABLES);
  }
  for (; at < end; at++) signature = appendZeroByte(signature ^ load<u8>(at));
  return signature;
}

// @ts-ignore: decorator
@inline
function multiplyVector(bytes: v128, low: v128, high: v128, mask: v128): v128 {
  return v128.xor(
    v128.swizzle(low, v128.and(bytes, mask)),
    v128.swizzle(high, v128.and(i16x8.shr_u(bytes, 4), mask)),
  );
}

// @ts-ignore: decorator
@inline
function lookupFourBytes(bytes: u32, tables: usize): u64 {
  return (
    load<u64>(tables + ((bytes & 0xff) << 3), 3 * TABLE_BYTES) ^
    load<u64>(tables + ((bytes >> 5) & 0x7f8), 2 * TABLE_BYTES) ^
    load<u64>(tables + ((bytes >> 13) & 0x7f8), TABLE_BYTES) ^
    load<u64>(tables + ((bytes >> 24) << 3))
  );
}

function appendZeroByte(signature: u64): u64 {
  return (signature >> 8) ^ load<u64>((<usize>signature & 0xff) << 3, SIGNATURE_TABLES);
}

function multiplyBitwise(left: u32, right: u32): u32 {
  let product: u32 = 0;
  for (; right != 0; right >>= 1) {
    if (right & 1) product ^= left;
    left <<= 1;
    if (left & 0x100) left ^= FIELD_POLYNOMIAL;
  }
  return product;
}
