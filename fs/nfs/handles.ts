/**
 * File handles (invariant F5). Clients keep them across failovers and upgrades.
 *
 *   1 byte     format version
 *   8 bytes    inode number
 *   4 bytes    from version 2: the generation (invariant F15)
 *   17 bytes   in version 3: the snapshot, top directory and index (invariant F20)
 *   12 bytes   MAC
 *   the rest   file system ID
 *
 * The MAC is one AES block of the fields before it, under a key from the export's secret and ID.
 * A block cipher is a secure MAC for messages of one block, and needs no new context for each call.
 * The fields of version 3 exceed a block, so its MAC is an HMAC under another key.
 */
import { type Cipheriv, createCipheriv, createHmac, hash } from "node:crypto";
import { assert } from "../../cluster/base/assert.ts";
import { readU53BE, transientBytes, writeU53BE } from "../../cluster/base/bytes.ts";
import type { Export } from "./exports.ts";
import type { FileIdentity } from "./file-identity.ts";
import { MAX_HANDLE_SIZE } from "./protocol.ts";

const INO_OFFSET = 1;
const GENERATION_OFFSET = 9;
const SNAPSHOT_OFFSET = 13;
const TOP_OFFSET = 21;
const INDEX_OFFSET = 29;
const MAX_MAC_OFFSET = 30;
/** By format version. */
const MAC_OFFSETS = [undefined, GENERATION_OFFSET, SNAPSHOT_OFFSET, MAX_MAC_OFFSET];
const SCOPED_VERSION = 3;
const MAC_SIZE = 12;
const MAX_ID_OFFSET = MAX_MAC_OFFSET + MAC_SIZE;
const MAX_CACHED_MACS = 64;

const asBuffer = (bytes: Uint8Array) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
const macOffsetOf = (version = 0) => MAC_OFFSETS[version] ?? Number.POSITIVE_INFINITY;

/** Returns undefined if the handle is malformed. It does not verify the handle. */
export function fileSystemIdOf(handle: Uint8Array): string | undefined {
  const idOffset = macOffsetOf(handle[0]) + MAC_SIZE;
  if (handle.length <= idOffset) return undefined;
  return asBuffer(handle).toString("latin1", idOffset);
}

/** Returns the number by which clients tell file systems apart. */
export const fsidOf = (id: string): number => hash("sha256", id, "buffer").readUIntBE(0, 6);

/** Issues and verifies the handles of one file system. */
export class HandleSigner {
  readonly fsid: number;
  readonly minHandleSize: number;
  readonly #id: Uint8Array;
  readonly #cipher: Cipheriv;
  readonly #hmacKey: Uint8Array;
  readonly #block = Buffer.alloc(16);
  /** The signed parts of recent handles, by the low bits of the inode number. */
  readonly #recent = new Uint8Array(MAX_CACHED_MACS * MAX_ID_OFFSET);

  constructor({ id, secret }: Pick<Export, "id" | "secret">) {
    this.#id = Buffer.from(id, "latin1");
    this.minHandleSize = macOffsetOf(1) + MAC_SIZE + id.length;
    assert(
      MAX_ID_OFFSET + id.length <= MAX_HANDLE_SIZE,
      `file system ID ${id} is too long for a handle`,
    );
    this.fsid = fsidOf(id);
    const key = createHmac("sha256", secret).update(`file handle ${id}`).digest();
    this.#cipher = createCipheriv("aes-256-ecb", key, null);
    this.#hmacKey = createHmac("sha256", secret).update(`snapshot handle ${id}`).digest();
  }

  sign({ ino, generation, scope }: FileIdentity): Uint8Array {
    const liveVersion = generation === undefined ? 1 : 2;
    const version = scope === undefined ? liveVersion : SCOPED_VERSION;
    const macOffset = macOffsetOf(version);
    const handle = transientBytes(macOffset + MAC_SIZE + this.#id.length);
    handle[0] = version;
    writeU53BE(handle, INO_OFFSET, ino);
    if (generation !== undefined) asBuffer(handle).writeUInt32BE(generation, GENERATION_OFFSET);
    if (scope !== undefined) {
      writeU53BE(handle, SNAPSHOT_OFFSET, scope.snapshot);
      writeU53BE(handle, TOP_OFFSET, scope.top);
      handle[INDEX_OFFSET] = scope.index;
    }
    handle.set(this.#computeMac(handle, macOffset), macOffset);
    handle.set(this.#id, macOffset + MAC_SIZE);
    return handle;
  }

  /** Returns undefined for a forgery. The handle must be well-formed. */
  verify(handle: Uint8Array): FileIdentity | undefined {
    const macOffset = macOffsetOf(handle[0]);
    const mac = this.#computeMac(handle, macOffset);
    // Compare in constant time.
    let difference = 0;
    for (let index = 0; index < MAC_SIZE; index++)
      difference |= (mac[index] as number) ^ (handle[macOffset + index] as number);
    return difference === 0 ? decodeHandle(handle) : undefined;
  }

  /** The result is valid until the next call. */
  #computeMac(handle: Uint8Array, macOffset: number): Uint8Array {
    const recent = this.#recent;
    const start = ((handle[GENERATION_OFFSET - 1] as number) % MAX_CACHED_MACS) * MAX_ID_OFFSET;
    let matched = 0;
    while (matched < macOffset && recent[start + matched] === handle[matched]) matched += 1;
    if (matched < macOffset) {
      const fields = handle.subarray(0, macOffset);
      recent.set(fields, start);
      recent.set(this.#authenticate(fields).subarray(0, MAC_SIZE), start + MAX_MAC_OFFSET);
    }
    return recent.subarray(start + MAX_MAC_OFFSET, start + MAX_ID_OFFSET);
  }

  #authenticate(fields: Uint8Array): Uint8Array {
    if (fields.length > this.#block.length)
      return createHmac("sha256", this.#hmacKey).update(fields).digest();
    this.#block.fill(0).set(fields);
    return this.#cipher.update(this.#block);
  }
}

function decodeHandle(handle: Uint8Array): FileIdentity {
  const ino = readU53BE(handle, INO_OFFSET);
  const generation = handle[0] === 1 ? undefined : asBuffer(handle).readUInt32BE(GENERATION_OFFSET);
  if (handle[0] !== SCOPED_VERSION) return { ino, generation, scope: undefined };
  const snapshot = readU53BE(handle, SNAPSHOT_OFFSET);
  const top = readU53BE(handle, TOP_OFFSET);
  return { ino, generation, scope: { snapshot, top, index: handle[INDEX_OFFSET] as number } };
}

const signers = new WeakMap<Export, HandleSigner>();

export function signerOf(exported: Export): HandleSigner {
  let signer = signers.get(exported);
  if (signer === undefined) {
    signer = new HandleSigner(exported);
    signers.set(exported, signer);
  }
  return signer;
}
