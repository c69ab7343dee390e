/**
 * The snapshot file: an encrypted copy of the records in tree/snapshot.ts.
 *
 *   "KELPSNAP" | u32 size | header: a list of {key ID, wrapped data key} | frame...
 *   frame:  u32 size | u8 isLast | AES-256-GCM ciphertext | tag
 *
 * The first frame holds the SnapshotInfo, and the others hold records in key order. Each file has
 * its own random data key. A frame's nonce is its index and its `isLast` flag, as in the STREAM
 * construction, so a reader detects frames that were reordered, removed or cut off. Frames do not
 * depend on the header, so a key can be added to a file without encrypting it again.
 */
import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from "node:crypto";
import { concatBytes, equalBytes, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { KeyValue } from "../../cluster/kv/store.ts";
import {
  bool,
  bytes,
  decode,
  encode,
  list,
  record,
  str,
  type TypeOf,
  tuple,
  u32,
  u53,
} from "../../cluster/wire/codec.ts";
import { CodecError } from "../../cluster/wire/codec-error.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { TreeLoader } from "../tree/snapshot.ts";
import type { Tree } from "../tree/state.ts";
import { ByteReader, type ByteSource } from "./byte-source.ts";

const MAGIC = utf8("KELPSNAP");
const CIPHER = "aes-256-gcm";
/** AES key wrap with the default initial value (RFC 3394). */
const KEY_WRAP = "id-aes256-wrap";
const KEY_WRAP_IV = Buffer.alloc(8, 0xa6);
const KEY_SIZE = 32;
const KEY_ID_SIZE = 8;
const NONCE_SIZE = 12;
const TAG_SIZE = 16;

const MAX_HEADER_BYTES = 64 << 10;
const MAX_KEYS = 16;
/** A frame is closed at this size or record count, which keeps each encryption step short. */
const FRAME_BYTES = 256 << 10;
const MAX_FRAME_RECORDS = 4_096;
/** Leaves room for a znode with the largest possible data and ACL. */
const MAX_FRAME_BYTES = 32 << 20;

const header = versioned(1, list(record({ id: str, wrapped: bytes }), { max: MAX_KEYS }));
const framePrefix = record({ size: u32, isLast: bool });
const FRAME_PREFIX_SIZE = 5;
const frameRecords = list(tuple(bytes, bytes), { max: MAX_FRAME_RECORDS });

const snapshotInfo = versioned(
  1,
  record({
    createdMs: u53,
    /** Written by `kelp cluster recover`: the map is the OSDs' newest, and counters are raised. */
    isRecovered: bool,
  }),
);
export type SnapshotInfo = TypeOf<typeof snapshotInfo>;

export interface Snapshot extends SnapshotInfo {
  readonly tree: Tree;
}

/** A key that encrypts the data keys of snapshots. */
export interface WrappingKey {
  readonly id: string;
  readonly secret: Uint8Array;
}

export function deriveWrappingKey(clusterKey: Uint8Array): WrappingKey {
  const derive = (purpose: string, size: number): Uint8Array =>
    new Uint8Array(hkdfSync("sha256", clusterKey, "", purpose, size));
  return {
    id: `cluster-${toHex(derive("kelp snapshot key id 1", KEY_ID_SIZE))}`,
    secret: derive("kelp snapshot wrapping key 1", KEY_SIZE),
  };
}

/** Yields the bytes of a snapshot file that any one of `keys` can decrypt. */
export async function* encodeSnapshot(
  records: AsyncIterable<KeyValue> | Iterable<KeyValue>,
  info: SnapshotInfo,
  keys: readonly WrappingKey[],
): AsyncGenerator<Uint8Array> {
  const dataKey = randomBytes(KEY_SIZE);
  const wrappedKeys = keys.map(({ id, secret }) => {
    const cipher = createCipheriv(KEY_WRAP, secret, KEY_WRAP_IV);
    return { id, wrapped: concatBytes(cipher.update(dataKey), cipher.final()) };
  });
  yield concatBytes(MAGIC, encode(bytes, encode(header, wrappedKeys)));
  let index = 0;
  const encryptFrame = (plaintext: Uint8Array, isLast: boolean): Uint8Array => {
    const cipher = createCipheriv(CIPHER, dataKey, frameNonce(index, isLast));
    index += 1;
    const prefix = encode(framePrefix, { size: plaintext.byteLength, isLast });
    return concatBytes(prefix, cipher.update(plaintext), cipher.final(), cipher.getAuthTag());
  };
  yield encryptFrame(encode(snapshotInfo, info), false);
  let pending: KeyValue[] = [];
  let size = 0;
  for await (const entry of records) {
    pending.push(entry);
    size += entry[0].byteLength + entry[1].byteLength;
    if (size < FRAME_BYTES && pending.length < MAX_FRAME_RECORDS) continue;
    yield encryptFrame(encode(frameRecords, pending), false);
    pending = [];
    size = 0;
  }
  yield encryptFrame(encode(frameRecords, pending), true);
}

/** Decrypts a snapshot file and verifies its tree. Throws SNAPSHOT_INVALID. */
export async function decodeSnapshot(source: ByteSource, key: WrappingKey): Promise<Snapshot> {
  const input = new ByteReader(source);
  try {
    let info: SnapshotInfo | undefined;
    const loader = new TreeLoader();
    for await (const frame of decryptFrames(input, await readDataKey(input, key))) {
      if (info === undefined) info = decode(snapshotInfo, frame);
      else for (const entry of decode(frameRecords, frame)) loader.add(entry);
    }
    const tree = loader.finish()?.tree;
    if (info === undefined || tree === undefined) throw invalid("the snapshot has no tree");
    return { ...info, tree };
  } catch (cause) {
    if (!(cause instanceof CodecError) && !isClusterError(cause, "STORE_CORRUPT")) throw cause;
    throw invalid(`cannot decode the snapshot: ${cause.message}`, cause);
  } finally {
    await input.close();
  }
}

async function readDataKey(input: ByteReader, { id, secret }: WrappingKey): Promise<Uint8Array> {
  if (!equalBytes(await input.read(MAGIC.byteLength), MAGIC)) {
    throw invalid("not a Kelp snapshot file");
  }
  const size = decode(u32, await readExactly(input, 4));
  if (size > MAX_HEADER_BYTES) throw invalid("the snapshot's header is corrupt");
  const found = decode(header, await readExactly(input, size)).find((entry) => entry.id === id);
  if (found === undefined) throw invalid("the snapshot was encrypted with a different key");
  try {
    const decipher = createDecipheriv(KEY_WRAP, secret, KEY_WRAP_IV);
    return concatBytes(decipher.update(found.wrapped), decipher.final());
  } catch (cause) {
    throw invalid("the snapshot's header is corrupt", cause);
  }
}

async function* decryptFrames(input: ByteReader, dataKey: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let index = 0; ; index++) {
    const { size, isLast } = decode(framePrefix, await readExactly(input, FRAME_PREFIX_SIZE));
    const problem = `frame ${index} of the snapshot is corrupt`;
    if (size > MAX_FRAME_BYTES) throw invalid(problem);
    const frame = await readExactly(input, size + TAG_SIZE);
    let plaintext: Uint8Array;
    try {
      const decipher = createDecipheriv(CIPHER, dataKey, frameNonce(index, isLast));
      decipher.setAuthTag(frame.subarray(size));
      plaintext = decipher.update(frame.subarray(0, size));
      decipher.final();
    } catch (cause) {
      throw invalid(problem, cause);
    }
    yield plaintext;
    if (isLast) break;
  }
  if ((await input.read(1)).byteLength > 0) throw invalid("the snapshot has trailing bytes");
}

function frameNonce(index: number, isLast: boolean): Uint8Array {
  const nonce = Buffer.alloc(NONCE_SIZE);
  nonce.writeUInt32BE(index, NONCE_SIZE - 5);
  nonce[NONCE_SIZE - 1] = Number(isLast);
  return nonce;
}

async function readExactly(input: ByteReader, size: number): Promise<Uint8Array> {
  const data = await input.read(size);
  if (data.byteLength < size) throw invalid("the snapshot is truncated");
  return data;
}

function invalid(message: string, cause?: unknown): ClusterError {
  return new ClusterError("SNAPSHOT_INVALID", message, { cause });
}
