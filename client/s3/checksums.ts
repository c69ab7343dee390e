/**
 * Computes S3 checksums.
 *
 * Their text form is the big-endian digest in base64. A composite checksum (a checksum of the
 * parts' checksums) is followed by "-" and the number of parts.
 */
import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";
import { Xxh64 } from "../../cluster/wire/checksum.ts";
import { CRC32C, Crc } from "../../cluster/wire/crc.ts";

const ORIGINAL_ALGORITHMS = ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"] as const;
/** Stored records refer to an algorithm by its position. */
export const CHECKSUM_ALGORITHMS = [...ORIGINAL_ALGORITHMS, "SHA512", "MD5", "XXHASH64"] as const;

export type ChecksumAlgorithm = (typeof CHECKSUM_ALGORITHMS)[number];

type CrcAlgorithm = "CRC32" | "CRC32C" | "CRC64NVME";

/** An incremental hash. */
export interface Hash {
  update(bytes: Uint8Array): unknown;
  /** Finalizes the hash. */
  digest(): Buffer;
}

export interface ChecksummedPart {
  readonly checksum: string;
  readonly size: number;
}

/** Digest sizes in bytes. */
export const CHECKSUM_SIZES: Readonly<Record<ChecksumAlgorithm, number>> = {
  CRC32: 4,
  CRC32C: 4,
  CRC64NVME: 8,
  SHA1: 20,
  SHA256: 32,
  SHA512: 64,
  MD5: 16,
  XXHASH64: 8,
};

const CRCS: Readonly<Record<CrcAlgorithm, Crc>> = {
  CRC32: new Crc(32, 0xedb88320n),
  CRC32C,
  CRC64NVME: new Crc(64, 0x9a6c9329ac4bc9b5n),
};

/** Whether a replication target that runs a release before 0.3.0 may refuse the algorithm. */
export function isRecentAlgorithm(algorithm: ChecksumAlgorithm): boolean {
  return !ORIGINAL_ALGORITHMS.some((each) => each === algorithm);
}

/** The header or trailer name for an algorithm. */
export function checksumHeaderName(algorithm: ChecksumAlgorithm): string {
  return `x-amz-checksum-${algorithm.toLowerCase()}`;
}

export function startHash(algorithm: ChecksumAlgorithm): Hash {
  switch (algorithm) {
    case "CRC32":
      // zlib is twice as fast as the Crc class, but returns 0 for empty input whatever the seed.
      return new CrcHash(4, (bytes, previous) =>
        bytes.byteLength === 0 ? previous : BigInt(crc32(bytes, Number(previous))),
      );
    case "CRC32C":
    case "CRC64NVME":
      return new CrcHash(CHECKSUM_SIZES[algorithm], (bytes, previous) =>
        CRCS[algorithm].compute(bytes, previous),
      );
    case "MD5":
    case "SHA1":
    case "SHA256":
    case "SHA512":
      return createHash(algorithm);
    case "XXHASH64": {
      const hash = new Xxh64();
      return { update: (bytes) => hash.update(bytes), digest: () => bytesOf(hash.digest(), 8) };
    }
  }
}

class CrcHash implements Hash {
  readonly #size: number;
  readonly #compute: (bytes: Uint8Array, previous: bigint) => bigint;
  #crc = 0n;

  constructor(size: number, compute: (bytes: Uint8Array, previous: bigint) => bigint) {
    this.#size = size;
    this.#compute = compute;
  }

  update(bytes: Uint8Array): void {
    this.#crc = this.#compute(bytes, this.#crc);
  }

  digest(): Buffer {
    return bytesOf(this.#crc, this.#size);
  }
}

/** Combines the CRCs of consecutive parts into the CRC of the whole object. */
export function fullObjectChecksum(
  algorithm: CrcAlgorithm,
  parts: readonly ChecksummedPart[],
): string {
  const crc = parts.reduce(
    (previous, { checksum, size }) => CRCS[algorithm].combine(previous, crcOf(checksum), size),
    0n,
  );
  return bytesOf(crc, CHECKSUM_SIZES[algorithm]).toString("base64");
}

/** Hashes the checksums of consecutive parts. */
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
