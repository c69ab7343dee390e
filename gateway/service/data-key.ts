/**
 * The format of encrypted object data (invariant G15).
 *
 * Data is encrypted with AES-256-GCM in blocks, each followed by its tag:
 *
 *   ┌─────────────────┬────────┬─────┬──────────────────────┬────────┐
 *   │ block 0, 64 KiB │ tag 16 │ ... │ last block, ≤ 64 KiB │ tag 16 │
 *   └─────────────────┴────────┴─────┴──────────────────────┴────────┘
 *
 * Each segment (a single-part object, or one part) has its own key, derived from the object's data
 * key, the part number and the original stripe ID. Every upload attempt has a new ID, so no key
 * encrypts two plaintexts. The nonce is the block's index and a flag that marks the last block.
 *
 * A stripe holds whole blocks with their tags, and all sizes in the index are plaintext
 * sizes. Inline data is a single block, even if it is empty. An empty part has no blocks, and is
 * authenticated only by the tags of its segment and of the manifest.
 */

import { createCipheriv, createSecretKey, type KeyObject, timingSafeEqual } from "node:crypto";
import { originalStripesId, type Segment } from "../../client/class/bucket-index/index-values.ts";
import type { ImmutableRange } from "../../client/fragment-reader.ts";
import { GCM, NONCE_SIZE, openGcm, TAG_SIZE } from "../../cluster/auth/gcm.ts";
import { concatBytes } from "../../cluster/base/bytes.ts";
import { ServiceError } from "../service-error.ts";
import { deriveKey } from "../store/key-store.ts";
import type { StripeFormat, StripeRange } from "../store/stripes.ts";

export const BLOCK_BYTES = 64 << 10;
const INDEX_SIZE = 6;

type SegmentId = Pick<Segment, "stripes" | "part">;
type BlockRange = Pick<StripeRange, "segment" | "segmentOffset" | "length" | "object">;
const INLINE_SEGMENT: SegmentId = { stripes: "", part: 0 };

/** The stored size of `size` bytes that start at a block boundary. */
export function encryptedSize(size: number): number {
  return size + Math.ceil(size / BLOCK_BYTES) * TAG_SIZE;
}

/** Widens a range to whole blocks. */
export function toEncryptedRange({ stripeSize, offset, length }: StripeRange): ImmutableRange {
  const start = offset - (offset % BLOCK_BYTES);
  const end = Math.min(Math.ceil((offset + length) / BLOCK_BYTES) * BLOCK_BYTES, stripeSize);
  return {
    offset: encryptedSize(start),
    length: encryptedSize(end - start),
    size: encryptedSize(stripeSize),
  };
}

export function decryptionFailed(subject: string): ServiceError {
  return new ServiceError("DECRYPTION_FAILED", `${subject} failed authentication.`);
}

type TagSubject = "manifest" | "part";

/** Authenticates the order and sizes of an object's segments, or the size of one uploaded part. */
export class SegmentSigner {
  readonly #material: Uint8Array;

  constructor(material: Uint8Array) {
    this.#material = material;
  }

  sign(subject: TagSubject, segments: readonly Segment[]): Uint8Array {
    const fields = segments.map(({ stripes, part, size }) => [
      originalStripesId(stripes),
      part,
      size,
    ]);
    return deriveKey(this.#material, subject, fields).subarray(0, TAG_SIZE);
  }

  hasSigned(subject: TagSubject, segments: readonly Segment[], tag?: Uint8Array): boolean {
    return tag?.byteLength === TAG_SIZE && timingSafeEqual(tag, this.sign(subject, segments));
  }

  verify(subject: TagSubject, segments: readonly Segment[], tag?: Uint8Array): void {
    if (!this.hasSigned(subject, segments, tag)) throw decryptionFailed(`The ${subject}`);
  }
}

/** The random key of one object version or multipart upload. */
export class DataKey extends SegmentSigner implements StripeFormat {
  readonly #material: Uint8Array;

  constructor(material: Uint8Array) {
    super(material);
    this.#material = material;
  }

  /**
   * Encrypts the bytes of a segment from `offset`, which is a block boundary. Unless they end the
   * segment, they must fill whole blocks.
   */
  encrypt(
    segment: SegmentId,
    { offset, isEnd }: { readonly offset: number; readonly isEnd: boolean },
    chunks: readonly Uint8Array[],
  ): Uint8Array[] {
    const key = this.#segmentKey(segment);
    const blocks = splitIntoBlocks(chunks, BLOCK_BYTES);
    return blocks.flatMap((pieces, index) => {
      const nonce = nonceOf(offset / BLOCK_BYTES + index, isEnd && index === blocks.length - 1);
      const cipher = createCipheriv(GCM, key, nonce, { authTagLength: TAG_SIZE });
      const encrypted = pieces.map((piece) => cipher.update(piece));
      cipher.final();
      return [...encrypted, cipher.getAuthTag()];
    });
  }

  encryptInline(plaintext: Uint8Array): Uint8Array {
    return concatBytes(...this.encrypt(INLINE_SEGMENT, { offset: 0, isEnd: true }, [plaintext]));
  }

  decryptInline(stored: Uint8Array): Uint8Array {
    const plaintext = openGcm(
      { key: this.#segmentKey(INLINE_SEGMENT), nonce: nonceOf(0, true) },
      stored,
    );
    if (plaintext === undefined) throw decryptionFailed("The inline data");
    return plaintext;
  }

  toStoredRange(range: StripeRange): ImmutableRange {
    return toEncryptedRange(range);
  }

  /** Yields the bytes of each block only after its tag has been verified. */
  *decode({ segment, segmentOffset, length, object }: BlockRange, stored: readonly Uint8Array[]) {
    const key = this.#segmentKey(segment);
    const end = segmentOffset + length;
    const firstIndex = Math.floor(segmentOffset / BLOCK_BYTES);
    for (const [at, pieces] of splitIntoBlocks(stored, BLOCK_BYTES + TAG_SIZE).entries()) {
      const index = firstIndex + at;
      const start = index * BLOCK_BYTES;
      const nonce = nonceOf(index, start + BLOCK_BYTES >= segment.size);
      const block = openGcm({ key, nonce }, concatBytes(...pieces));
      if (block === undefined) throw decryptionFailed(`Block ${index} in stripe ${object}`);
      yield block.subarray(Math.max(0, segmentOffset - start), end - start);
    }
  }

  /** Derives a key that can sign parts and manifests, but cannot decrypt them. */
  deriveSigningKey(): Uint8Array {
    return deriveKey(this.#material, "signing key", "");
  }

  /** Creating a cipher from a KeyObject is faster than from bytes. */
  #segmentKey({ stripes, part }: SegmentId): KeyObject {
    return createSecretKey(
      deriveKey(this.#material, "segment", [originalStripesId(stripes), part]),
    );
  }
}

function nonceOf(index: number, isLast: boolean): Uint8Array {
  const nonce = Buffer.alloc(NONCE_SIZE);
  nonce[0] = Number(isLast);
  nonce.writeUIntBE(index, NONCE_SIZE - INDEX_SIZE, INDEX_SIZE);
  return nonce;
}

/** Groups chunks by block without copying them. Empty input is one empty block. */
function splitIntoBlocks(chunks: readonly Uint8Array[], blockBytes: number): Uint8Array[][] {
  let block: Uint8Array[] = [];
  const blocks = [block];
  let space = blockBytes;
  for (const chunk of chunks) {
    for (let at = 0; at < chunk.byteLength;) {
      if (space === 0) {
        block = [];
        blocks.push(block);
        space = blockBytes;
      }
      const piece = chunk.subarray(at, at + space);
      block.push(piece);
      at += piece.byteLength;
      space -= piece.byteLength;
    }
  }
  return blocks;
}
