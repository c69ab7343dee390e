/**
 * The snapshot file: an encrypted copy of the records in tree/snapshot.ts.
 *
 *   "KELPSNAP" | u32 size | header: a list of {key ID, wrapped key} | frame...
 *   frame:  u32 size | u8 isLast | AES-256-GCM ciphertext | tag
 *
 * The first frame holds the SnapshotInfo, and the others hold records in key order. Each file has
 * its own random data key. A frame's nonce is its index and its `isLast` flag, as in the STREAM
 * construction, so a reader detects frames that were reordered, removed or cut off. Frames do not
 * depend on the header.
 *
 * The header holds the data key, wrapped with a key derived from the cluster key, and the wrapped
 * key of each admin credential (invariant S4).
 */
import { NONCE_SIZE, openGcm, sealGcm, TAG_SIZE } from "../../cluster/auth/gcm.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { unwrapKey, type WrappedKey, wrapKey } from "../../cluster/auth/secrets.ts";
import { concatBytes, equalBytes, toHex, utf8 } from "../../cluster/base/bytes.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import type { KeyValue } from "../../cluster/kv/store.ts";
import type { RandomSource } from "../../cluster/runtime/machine.ts";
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
const KEY_SIZE = 32;
const KEY_ID_SIZE = 8;

/** Fits MAX_KEYS wrapped cluster keys, which grow with each rotation to about 16 KiB. */
const MAX_HEADER_BYTES = 8 << 20;
const MAX_KEYS = 256;
/** A frame is closed at this size or record count, which keeps each encryption step short. */
const FRAME_BYTES = 256 << 10;
const MAX_FRAME_RECORDS = 4_096;
/** Leaves room for a znode with the largest possible data and ACL. */
const MAX_FRAME_BYTES = 32 << 20;

const snapshotFileHeader = versioned(
  1,
  list(record({ id: str, wrapped: bytes }), { max: MAX_KEYS }),
);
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

export interface TreeSnapshot extends SnapshotInfo {
  readonly tree: Tree;
}

interface SnapshotKeys {
  readonly keyring: Keyring;
  readonly adminKeys?: readonly WrappedKey[];
  /** Generates the data key. */
  readonly random: RandomSource;
}

/** Yields the bytes of a file that the cluster key, or the holder of a wrapped key, can decrypt. */
export async function* encodeSnapshot(
  records: AsyncIterable<KeyValue> | Iterable<KeyValue>,
  info: SnapshotInfo,
  { keyring, adminKeys = [], random }: SnapshotKeys,
): AsyncGenerator<Uint8Array> {
  const dataKey = random.randomBytes(KEY_SIZE);
  const wrapped = wrapKey(keyring.secret("snapshots"), dataKey);
  const wrappedKeys = [{ id: clusterKeyId(keyring), wrapped }, ...adminKeys];
  yield concatBytes(MAGIC, encode(bytes, encode(snapshotFileHeader, wrappedKeys)));
  let index = 0;
  const encryptFrame = (plaintext: Uint8Array, isLast: boolean): Uint8Array => {
    const nonce = frameNonce(index, isLast);
    index += 1;
    const prefix = encode(framePrefix, { size: plaintext.byteLength, isLast });
    return concatBytes(prefix, sealGcm({ key: dataKey, nonce }, plaintext));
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

/**
 * Decrypts a snapshot file and verifies its tree. Unlocks the keyring if the file has a wrapped key
 * for it. Throws SNAPSHOT_INVALID.
 */
export async function decodeSnapshot(source: ByteSource, keyring: Keyring): Promise<TreeSnapshot> {
  const input = new ByteReader(source);
  try {
    let info: SnapshotInfo | undefined;
    const loader = new TreeLoader();
    for await (const frame of decryptFrames(input, await readDataKey(input, keyring))) {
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

async function readDataKey(input: ByteReader, keyring: Keyring): Promise<Uint8Array> {
  if (!equalBytes(await input.read(MAGIC.byteLength), MAGIC)) {
    throw invalid("not a Kelp snapshot file");
  }
  const size = decode(u32, await readExactly(input, 4));
  if (size > MAX_HEADER_BYTES) throw invalid("the snapshot's header is corrupt");
  const entries = decode(snapshotFileHeader, await readExactly(input, size));
  keyring.unlock(entries);
  if (!keyring.hasClusterKey) {
    throw invalid(
      "this credential cannot decrypt the snapshot; use the cluster key, or an admin credential " +
        "that existed when the snapshot was taken",
    );
  }
  for (const generation of keyring.generations) {
    const found = entries.find(({ id }) => id === clusterKeyId(generation));
    if (found === undefined) continue;
    const dataKey = unwrapKey(generation.secret("snapshots"), found.wrapped);
    if (dataKey?.byteLength !== KEY_SIZE) throw invalid("the snapshot's header is corrupt");
    return dataKey;
  }
  throw invalid("the snapshot was encrypted with a different key");
}

function clusterKeyId(keyring: Keyring): string {
  return `cluster-${toHex(keyring.secret("snapshotKeyId").subarray(0, KEY_ID_SIZE))}`;
}

async function* decryptFrames(input: ByteReader, dataKey: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let index = 0; ; index++) {
    const { size, isLast } = decode(framePrefix, await readExactly(input, FRAME_PREFIX_SIZE));
    const problem = `frame ${index} of the snapshot is corrupt`;
    if (size > MAX_FRAME_BYTES) throw invalid(problem);
    const frame = await readExactly(input, size + TAG_SIZE);
    const plaintext = openGcm({ key: dataKey, nonce: frameNonce(index, isLast) }, frame);
    if (plaintext === undefined) throw invalid(problem);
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
