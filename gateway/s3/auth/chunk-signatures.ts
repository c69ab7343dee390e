/** The signatures of a body in chunks: each is over its chunk and the signature before it, from that of the request on. */
import type { ChunkSigning } from "./body-form.ts";
import { signatureDoesNotMatch } from "./signature-mismatch.ts";
import { EMPTY_SHA256, hmacHex, isSameSignature, sha256Hex } from "./signing-keys.ts";

export class ChunkSignatures {
  readonly #signing: ChunkSigning;
  #previous: string;

  constructor(signing: ChunkSigning) {
    this.#signing = signing;
    this.#previous = signing.seedSignature;
  }

  /** With the SHA-256 of the chunk's data. Throws SignatureDoesNotMatch. */
  checkChunk(signature: string, sha256: string): void {
    this.#check(signature, "AWS4-HMAC-SHA256-PAYLOAD", [EMPTY_SHA256, sha256]);
  }

  /** With a line for each header of the trailer: "name:value\n". */
  checkTrailer(signature: string, lines: string): void {
    this.#check(signature, "AWS4-HMAC-SHA256-TRAILER", [sha256Hex(lines)]);
  }

  #check(signature: string, algorithm: string, hashes: readonly string[]): void {
    const { key, scope, timestamp } = this.#signing;
    const stringToSign = [algorithm, timestamp, scope, this.#previous, ...hashes].join("\n");
    if (!isSameSignature(signature, hmacHex(key, stringToSign))) {
      throw signatureDoesNotMatch({ signature, stringToSign });
    }
    this.#previous = signature;
  }
}
