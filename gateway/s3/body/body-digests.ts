/** The digests of a body, taken while it passes, and compared in the end with what the client announced. */
import { present } from "../../../cluster/base/assert.ts";
import { S3Error } from "../protocol/s3-error.ts";
import {
  type AnnouncedChecksum,
  type AnnouncedDigests,
  badChecksum,
  headerOf,
  type ObjectChecksum,
} from "./checksum-headers.ts";
import { type ChecksumAlgorithm, type Hash, startHash } from "./checksums.ts";

export interface VerifiedDigests {
  /** In hexadecimal digits: the entity tag of an object that came in one request, and of a part. */
  readonly md5: string;
  readonly checksum: ObjectChecksum | undefined;
}

export class BodyDigests {
  readonly #announced: AnnouncedDigests;
  readonly #hashes = new Map<ChecksumAlgorithm | "MD5", Hash>();

  constructor(announced: AnnouncedDigests) {
    this.#announced = announced;
    const { sha256, checksum } = announced;
    // One that is wanted twice is computed once.
    const algorithms = ["MD5", sha256 && "SHA256", checksum?.algorithm] as const;
    for (const algorithm of algorithms) {
      if (algorithm && !this.#hashes.has(algorithm)) {
        this.#hashes.set(algorithm, startHash(algorithm));
      }
    }
  }

  update(bytes: Uint8Array): void {
    for (const hash of this.#hashes.values()) hash.update(bytes);
  }

  /** The body is whole. Throws unless it is what was announced, in the headers or in the trailer. */
  verify(trailer: ReadonlyMap<string, string>): VerifiedDigests {
    const { md5, sha256, checksum } = this.#announced;
    const digests = new Map([...this.#hashes].map(([name, hash]) => [name, hash.digest()]));
    const digestOf = (algorithm: ChecksumAlgorithm | "MD5") =>
      present(digests.get(algorithm), algorithm);
    if (sha256 !== undefined) checkSha256(sha256, digestOf("SHA256").toString("hex"));
    if (md5 !== undefined) checkMd5(md5, digestOf("MD5").toString("base64"));
    return {
      md5: digestOf("MD5").toString("hex"),
      checksum: checksum && verifiedChecksum(checksum, digestOf(checksum.algorithm), trailer),
    };
  }
}

function verifiedChecksum(
  { algorithm, value: expected }: AnnouncedChecksum,
  digest: Buffer,
  trailer: ReadonlyMap<string, string>,
): ObjectChecksum {
  const value = digest.toString("base64");
  if (value !== (expected ?? trailer.get(headerOf(algorithm)) ?? value)) {
    throw badChecksum(algorithm);
  }
  return { algorithm, type: "FULL_OBJECT", value };
}

function checkSha256(expected: string, sha256: string): void {
  if (sha256 === expected) return;
  throw new S3Error("XAmzContentSHA256Mismatch", undefined, {
    details: { ClientComputedContentSHA256: expected, S3ComputedContentSHA256: sha256 },
  });
}

function checkMd5(expected: string, md5: string): void {
  if (md5 === expected) return;
  throw new S3Error("BadDigest", "The Content-MD5 you specified did not match what we received.", {
    details: { ExpectedDigest: expected, CalculatedDigest: md5 },
  });
}
