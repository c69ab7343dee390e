/**
 * Slicing-by-16 CRC for reflected polynomials of up to 64 bits (AssemblyScript). Each instance
 * handles one polynomial. Memory layout:
 *
 *   0        32 KiB  34 KiB  98 KiB
 *   | tables | zeros | input | remainder |
 *
 * Table n (0 to 15) holds the contribution of a byte that is followed by n more bytes.
 */
const TABLE_BYTES: usize = 256 * 8;
const TABLES_END: usize = 16 * TABLE_BYTES;
const INPUT: usize = TABLES_END + 2048;
const REMAINDER: usize = INPUT + 65536;
const CASTAGNOLI: u64 = 0x82f63b78;
const REMAINDER_BYTES: usize = 209 * 8;

let polynomial: u64 = 0;
/** The polynomial 1, which is the highest bit in reflected form. */
let one: u64 = 0;

export function prepare(width: u32, reflected: u64): void {
  polynomial = reflected;
  one = (<u64>1) << (width - 1);
  for (let byte: u32 = 0; byte < 256; byte++) {
    let crc: u64 = byte;
    for (let bit = 0; bit < 8; bit++) crc = timesX(crc);
    store<u64>(byte << 3, crc);
  }
  for (let at = TABLE_BYTES; at < TABLES_END; at += 8) {
    store<u64>(at, appendZeroByte(load<u64>(at - TABLE_BYTES)));
  }
}

/** Updates `crc` with the first `size` bytes of the input buffer. */
export function update(crc: u64, size: usize): u64 {
  if (polynomial != CASTAGNOLI || size < 4 * REMAINDER_BYTES) return updateByTable(crc, INPUT, size);
  const end = INPUT + (size & ~7);
  store<u64>(INPUT, load<u64>(INPUT) ^ crc);
  fold(end);
  return updateByTable(updateByTable(0, REMAINDER, REMAINDER_BYTES), end, size & 7);
}

/**
 * Reduces the input to 209 words with the same CRC-32C, using only XORs. The CRC's polynomial divides
 * x^209 + x^144 + x^54 + x^39 + x^14 + 1, and so also that sum in x^64. A word can therefore be
 * cancelled by adding it to five later ones.
 */
function fold(end: usize): void {
  let at = INPUT;
  for (; at < end - REMAINDER_BYTES; at += 8) store<u64>(at, addCancelledWords(at));
  for (let to = REMAINDER; at < end; at += 8, to += 8) {
    store<u64>(to, addCancelledWords(at));
    store<u64>(at, 0);
  }
}

// @ts-ignore: decorator
@inline
function addCancelledWords(at: usize): u64 {
  const from = at - REMAINDER_BYTES;
  const older = load<u64>(from) ^ load<u64>(from, 14 * 8) ^ load<u64>(from, 39 * 8);
  return older ^ load<u64>(from, 54 * 8) ^ load<u64>(from, 144 * 8) ^ load<u64>(from, 209 * 8);
}

function updateByTable(crc: u64, at: usize, size: usize): u64 {
  const end = at + size;
  for (; at + 16 <= end; at += 16) {
    const first = load<u64>(at) ^ crc;
    crc =
      lookupFourBytes(<u32>first, 12 * TABLE_BYTES) ^
      lookupFourBytes(<u32>(first >> 32), 8 * TABLE_BYTES) ^
      lookupFourBytes(load<u32>(at, 8), 4 * TABLE_BYTES) ^
      lookupFourBytes(load<u32>(at, 12), 0);
  }
  for (; at < end; at++) crc = appendZeroByte(crc ^ load<u8>(at));
  return crc;
}

/** Updates `crc` with `size` zero bytes, in O(log size) time. */
export function skip(crc: u64, size: u64): u64 {
  let power = one >> 8;
  for (; size != 0; size >>= 1) {
    if (size & 1) crc = product(crc, power);
    power = product(power, power);
  }
  return crc;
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

// @ts-ignore: decorator
@inline
function appendZeroByte(crc: u64): u64 {
  return (crc >> 8) ^ load<u64>((<usize>crc & 0xff) << 3);
}

function product(left: u64, right: u64): u64 {
  let sum: u64 = 0;
  for (let bit = one; bit != 0; bit >>= 1) {
    if (left & bit) sum ^= right;
    right = timesX(right);
  }
  return sum;
}

// @ts-ignore: decorator
@inline
function timesX(value: u64): u64 {
  return (value >> 1) ^ (polynomial & (0 - (value & 1)));
}
