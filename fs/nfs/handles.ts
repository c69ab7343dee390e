/**
 * File handles (invariant F5). Clients keep them across failovers and upgrades.
 *
 *   1 byte     format version
 *   8 bytes    inode number
 *   4 bytes    only in version 2: the inode's generation (invariant F15)
 *   12 bytes   MAC
 *   the rest   file system ID
 *
 * The MAC is one AES block of the fields before it, under a key from the export's secret and ID.
 * A block cipher is a secure MAC for messages of one block, and needs no new context for each call.
 */
import { type Cipher, createCipheriv, createHmac, hash } from "node:crypto";
import { assert } from "../../cluster/base/assert.ts";
import { readU53BE, transientBytes, writeU53BE } from "../../cluster/base/bytes.ts";
import type { InodeId } from "../store/schema.ts";
import type { Export } from "./exports.ts";
import { MAX_HANDLE_SIZE } from "./protocol.ts";

const INO_OFFSET = 1;
const GENERATION_OFFSET = 9;
const MAX_MAC_OFFSET = 13;
const MAC_SIZE = 12;
const MAX_ID_OFFSET = MAX_MAC_OFFSET + MAC_SIZE;
const MAX_CACHED_MACS = 64;

const asBuffer = (bytes: Uint8Array) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
const macOffsetOf = (version?: number) => (version === 1 ? GENERATION_OFFSET : MAX_MAC_OFFSET);

/** Returns undefined if the handle is malformed. It does not verify the handle. */
export function fileSystemIdOf(handle: Uint8Array): string | undefined {
  const idOffset = macOffsetOf(handle[0]) + MAC_SIZE;
  if (handle.length <= idOffset || (handle[0] !== 1 && handle[0] !== 2)) return undefined;
  return asBuffer(handle).toString("latin1", idOffset);
}

/** Returns the number by which clients tell file systems apart. */
export const fsidOf = (id: string): number => hash("sha256", id, "buffer").readUIntBE(0, 6);

/** Issues and verifies the handles of one file system. */
export class HandleSigner {
  readonly fsid: number;
  readonly minHandleSize: number;
  readonly #id: Uint8Array;
  readonly #cipher: Cipher;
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
  }

  sign({ ino, generation }: InodeId): Uint8Array {
    const version = generation === undefined ? 1 : 2;
    const macOffset = macOffsetOf(version);
    const handle = transientBytes(macOffset + MAC_SIZE + this.#id.length);
    handle[0] = version;
    writeU53BE(handle, INO_OFFSET, ino);
    if (generation !== undefined) asBuffer(handle).writeUInt32BE(generation, GENERATION_OFFSET);
    handle.set(this.#computeMac(handle, macOffset), macOffset);
    handle.set(this.#id, macOffset + MAC_SIZE);
    return handle;
  }

  /** Returns undefined for a forgery. The handle must be well-formed. */
  verify(handle: Uint8Array): InodeId | undefined {
    const macOffset = macOffsetOf(handle[0]);
    const mac = this.#computeMac(handle, macOffset);
    // Compare in constant time.
    let difference = 0;
    for (let index = 0; index < MAC_SIZE; index++)
      difference |= (mac[index] as number) ^ (handle[macOffset + index] as number);
    const generation =
      handle[0] === 1 ? undefined : asBuffer(handle).readUInt32BE(GENERATION_OFFSET);
    return difference === 0 ? { ino: readU53BE(handle, INO_OFFSET), generation } : undefined;
  }

  /** The result is valid until the next call. */
  #computeMac(handle: Uint8Array, macOffset: number): Uint8Array {
    const recent = this.#recent;
    const start = ((handle[GENERATION_OFFSET - 1] as number) % MAX_CACHED_MACS) * MAX_ID_OFFSET;
    let matched = 0;
    while (matched < macOffset && recent[start + matched] === handle[matched]) matched += 1;
    if (matched < macOffset) {
      this.#block.fill(0).set(handle.subarray(0, macOffset));
      recent.set(this.#block, start);
      recent.set(this.#cipher.update(this.#block).subarray(0, MAC_SIZE), start + MAX_MAC_OFFSET);
    }
    return recent.subarray(start + MAX_MAC_OFFSET, start + MAX_ID_OFFSET);
  }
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
