/**
 * Slicing-by-16 CRC for reflected polynomials of up to 64 bits (AssemblyScript). Each instance
 * handles one polynomial. Memory layout:
 *
 *   0        32 KiB    96 KiB
 *   | tables | input   |
 *
 * Table n (0 to 15) holds the contribution of a byte that is followed by n more bytes.
 */
const TABLE_BYTES: usize = 256 * 8;
const INPUT: usize = 16 * TABLE_BYTES;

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
  for (let at = TABLE_BYTES; at < INPUT; at += 8) {
    store<u64>(at, appendZeroByte(load<u64>(at - TABLE_BYTES)));
  }
}

/** Updates `crc` with the first `size` bytes of the input buffer. */
export function update(crc: u64, size: usize): u64 {
  let at = INPUT;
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
