/**
 * The checksums of S3. As text they are what its headers and XML hold: base64 of the bytes, the highest first, and behind it "-3" if
 * they are a checksum of the checksums of three parts.
 */
import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";
import { Crc } from "../../../cluster/wire/crc.ts";
import { CRC32C } from "../../../cluster/wire/crc32c.ts";

export const CHECKSUM_ALGORITHMS = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"] as const;

export type ChecksumAlgorithm = (typeof CHECKSUM_ALGORITHMS)[number];
type CrcAlgorithm = "CRC32" | "CRC32C" | "CRC64NVME";

/** Of bytes that come one after the other. */
export interface Hash {
  update(bytes: Uint8Array): unknown;
  /** Ends it. */
  digest(): Buffer;
}

export interface ChecksummedPart {
  readonly checksum: string;
  readonly size: number;
}

/** How many bytes each has. */
export const CHECKSUM_SIZES: Readonly<Record<ChecksumAlgorithm, number>> = {
  CRC32: 4,
  CRC32C: 4,
  CRC64NVME: 8,
  SHA1: 20,
  SHA256: 32,
};

const CRCS: Readonly<Record<CrcAlgorithm, Crc>> = {
  CRC32: new Crc(32, 0xedb88320n),
  CRC32C,
  CRC64NVME: new Crc(64, 0x9a6c9329ac4bc9b5n),
};

export function startHash(algorithm: ChecksumAlgorithm | "MD5"): Hash {
  switch (algorithm) {
    case "CRC32":
      // Native, and twice as fast as the kernel. Of no bytes it gives 0, whatever was before.
      return new CrcHash(4, (bytes, before) =>
        bytes.byteLength === 0 ? before : BigInt(crc32(bytes, Number(before))),
      );
    case "CRC32C":
    case "CRC64NVME":
      return new CrcHash(CHECKSUM_SIZES[algorithm], (bytes, before) =>
        CRCS[algorithm].of(bytes, before),
      );
    case "MD5":
    case "SHA1":
    case "SHA256":
      return createHash(algorithm);
  }
}

class CrcHash implements Hash {
  readonly #size: number;
  readonly #of: (bytes: Uint8Array, before: bigint) => bigint;
  #crc = 0n;

  constructor(size: number, of: (bytes: Uint8Array, before: bigint) => bigint) {
    this.#size = size;
    this.#of = of;
  }

  update(bytes: Uint8Array): void {
    this.#crc = this.#of(bytes, this.#crc);
  }

  digest(): Buffer {
    return bytesOf(this.#crc, this.#size);
  }
}

/** Of an object, from its parts in their order and as if it had come in one. Only CRCs can tell that. */
export function fullObjectChecksum(
  algorithm: CrcAlgorithm,
  parts: readonly ChecksummedPart[],
): string {
  const crc = parts.reduce(
    (before, { checksum, size }) => CRCS[algorithm].combine(before, crcOf(checksum), size),
    0n,
  );
  return bytesOf(crc, CHECKSUM_SIZES[algorithm]).toString("base64");
}

/** Of an object, from the checksums of its parts in their order. */
export function compositeChecksum(
  algorithm: ChecksumAlgorithm,
  parts: readonly Pick<ChecksummedPart, "checksum">[],
): string {
  const hash = startHash(algorithm);
  for (const { checksum } of parts) hash.update(Buffer.from(checksum, "base64"));
  return `${hash.digest().toString("base64")}-${parts.length}`;
}

export function hasFullObjectChecksum(algorithm: ChecksumAlgorithm): algorithm is CrcAlgorithm {
  return algorithm in CRCS;
}

function crcOf(checksum: string): bigint {
  return BigInt(`0x${Buffer.from(checksum, "base64").toString("hex")}`);
}

function bytesOf(crc: bigint, size: number): Buffer {
  return Buffer.from(crc.toString(16).padStart(2 * size, "0"), "hex");
}
