/**
 * Encodings of the OSD map's znodes (invariant C1). A ZooKeeper request is limited to 1 MiB, and
 * the multi that publishes an epoch carries the incremental up to three times. Large incrementals
 * and undo records ("bodies") are therefore written beforehand as chunk znodes and referenced by
 * name.
 *
 *   epoch         version │ epoch │ digest │ checkpoint │ incremental if <= 64 KiB
 *   inc, undo     version │ inline body, or size, xxh64 and chunk names    at most 256 KiB
 *   full/<e>      version │ digest │ size │ number of child znodes         empty until complete
 *   full/<e>/<n>, chunk/<name>    raw bytes                                at most 256 KiB
 */
import { assert } from "../base/assert.ts";
import { concatBytes } from "../base/bytes.ts";
import type { Epoch } from "../base/ids.ts";
import { epochCodec } from "../map/osd-info.ts";
import { xxh64 } from "../wire/checksum.ts";
import {
  bytes,
  checked,
  decode,
  encode,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
  u64,
  union,
} from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";
import { versioned } from "../wire/versioned.ts";
import { parseEpochName } from "./paths.ts";

/** Largest incremental that is also embedded in the epoch znode, which every subscriber reads. */
export const MAX_EMBEDDED_SIZE = 64 << 10;
export const MAX_CHUNK_SIZE = 256 << 10;
/** Maximum chunks per body. This allows 256 MiB, far more than a map of 100,000 OSDs. */
export const MAX_CHUNKS = 1024;

const MAX_CHECKPOINT_CHUNKS = 1 << 14;

export const epochNode = versioned(
  1,
  record({
    epoch: epochCodec,
    digest: u64,
    /** Epoch of the newest complete checkpoint. 0 refers to the empty map. */
    checkpoint: epochCodec,
    /** The newest incremental, as an encoded EpochRecord. */
    incremental: optional(bytes),
  }),
);
export type EpochNode = TypeOf<typeof epochNode>;

const storedBody = versioned(
  1,
  union({
    inline: { id: 1, body: record({ body: bytes }) },
    chunks: {
      id: 2,
      body: record({ size: u53, hash: u64, names: list(str, { max: MAX_CHUNKS }) }),
    },
  }),
);
/** Contents of an incremental or undo znode: the body itself, or references to its chunks. */
export type StoredBody = TypeOf<typeof storedBody>;

/** The limit bounds the number of reads that a corrupt header can cause. */
const chunkCount = checked(u32, (count) => (count <= MAX_CHECKPOINT_CHUNKS ? count : undefined));

export const checkpointHeader = versioned(1, record({ digest: u64, size: u53, chunkCount }));
export type CheckpointHeader = TypeOf<typeof checkpointHeader>;

export interface Chunk {
  readonly name: string;
  readonly data: Uint8Array;
}

export interface PreparedBody {
  /** Data of the incremental or undo znode. */
  readonly node: Uint8Array;
  /** Must be written before `node`. */
  readonly chunks: readonly Chunk[];
}

/** `token` must be random, so that chunks left by failed attempts cannot collide. */
export function prepareBody(
  body: Uint8Array,
  { mapEpoch, token }: { readonly mapEpoch: Epoch; readonly token: string },
): PreparedBody {
  const inline = encode(storedBody, { type: "inline", body });
  if (inline.byteLength <= MAX_CHUNK_SIZE) return { node: inline, chunks: [] };
  const parts = splitBytes(body);
  assert(parts.length <= MAX_CHUNKS, `an epoch of ${body.byteLength} bytes is too large`);
  const chunks = parts.map((data, index) => ({ name: `${mapEpoch}-${token}-${index}`, data }));
  const names = chunks.map(({ name }) => name);
  const reference = { type: "chunks", size: body.byteLength, hash: xxh64(body), names } as const;
  return { node: encode(storedBody, reference), chunks };
}

export function decodeBody(node: Uint8Array): StoredBody {
  return decode(storedBody, node);
}

/** Returns the epoch that a chunk belongs to, or undefined for an unrecognized name. */
export function epochOfChunk(name: string): Epoch | undefined {
  return parseEpochName(name.split("-", 1)[0] ?? "");
}

/** Throws CodecError if the size or checksum does not match. */
export function joinChunks(
  { size, hash }: Extract<StoredBody, { type: "chunks" }>,
  parts: readonly Uint8Array[],
): Uint8Array {
  const body = concatBytes(...parts);
  if (body.byteLength === size && xxh64(body) === hash) return body;
  throw new CodecError(
    "BAD_CHECKSUM",
    `checksum mismatch in chunks (${body.byteLength} bytes, expected ${size})`,
    0,
  );
}

export function splitBytes(body: Uint8Array): Uint8Array[] {
  const parts: Uint8Array[] = [];
  for (let from = 0; from < body.byteLength; from += MAX_CHUNK_SIZE) {
    parts.push(body.subarray(from, from + MAX_CHUNK_SIZE));
  }
  return parts;
}
