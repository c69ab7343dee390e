/**
 * File handles (invariant F5). Clients keep them across failovers and upgrades.
 *
 *   1 byte     format version
 *   8 bytes    inode number, which is never reused
 *   12 bytes   MAC
 *   the rest   file system ID
 *
 * The MAC is one AES block of the inode number, under a key derived from the export's secret and ID.
 * A block cipher is a secure MAC for messages of one block, and needs no new context for each call.
 */
import { type Cipher, createCipheriv, createHmac, hash } from "node:crypto";
import { assert } from "../../cluster/base/assert.ts";
import { readU53BE, transientBytes, writeU53BE } from "../../cluster/base/bytes.ts";
import type { Export } from "./exports.ts";
import { MAX_HANDLE_SIZE } from "./protocol.ts";

const VERSION = 1;
const INO_OFFSET = 1;
const MAC_OFFSET = 9;
const MAC_SIZE = 12;
const ID_OFFSET = MAC_OFFSET + MAC_SIZE;
const MAX_CACHED_MACS = 64;

/** Returns undefined if the handle is malformed. It does not verify the handle. */
export function fileSystemIdOf(handle: Uint8Array): string | undefined {
  if (handle.length <= ID_OFFSET || handle[0] !== VERSION) return undefined;
  return Buffer.from(handle.buffer, handle.byteOffset, handle.length).toString("latin1", ID_OFFSET);
}

/** Returns the number by which clients tell file systems apart. */
export const fsidOf = (id: string): number => hash("sha256", id, "buffer").readUIntBE(0, 6);

/** Issues and verifies the handles of one file system. */
export class HandleSigner {
  readonly fsid: number;
  readonly handleSize: number;
  readonly #id: Uint8Array;
  readonly #cipher: Cipher;
  readonly #block = Buffer.alloc(16);
  /** The signed parts of recent handles, by the low bits of the inode number. */
  readonly #recent = new Uint8Array(MAX_CACHED_MACS * ID_OFFSET);

  constructor({ id, secret }: Pick<Export, "id" | "secret">) {
    this.#id = Buffer.from(id, "latin1");
    this.handleSize = ID_OFFSET + id.length;
    assert(this.handleSize <= MAX_HANDLE_SIZE, `file system ID ${id} is too long for a handle`);
    this.fsid = fsidOf(id);
    const key = createHmac("sha256", secret).update(`file handle ${id}`).digest();
    this.#cipher = createCipheriv("aes-256-ecb", key, null);
  }

  sign(ino: number): Uint8Array {
    const handle = transientBytes(this.handleSize);
    handle[0] = VERSION;
    writeU53BE(handle, INO_OFFSET, ino);
    handle.set(this.#computeMac(handle), MAC_OFFSET);
    handle.set(this.#id, ID_OFFSET);
    return handle;
  }

  /** Returns the inode number, or undefined for a forgery. The handle must be well-formed. */
  verify(handle: Uint8Array): number | undefined {
    const mac = this.#computeMac(handle);
    // Compare in constant time.
    let difference = 0;
    for (let index = 0; index < MAC_SIZE; index++)
      difference |= (mac[index] as number) ^ (handle[MAC_OFFSET + index] as number);
    return difference === 0 ? readU53BE(handle, INO_OFFSET) : undefined;
  }

  /** The result is valid until the next call. */
  #computeMac(handle: Uint8Array): Uint8Array {
    const recent = this.#recent;
    const start = ((handle[MAC_OFFSET - 1] as number) % MAX_CACHED_MACS) * ID_OFFSET;
    let matched = 0;
    while (matched < MAC_OFFSET && recent[start + matched] === handle[matched]) matched += 1;
    if (matched < MAC_OFFSET) {
      this.#block.set(handle.subarray(0, MAC_OFFSET));
      recent.set(this.#block, start);
      recent.set(this.#cipher.update(this.#block).subarray(0, MAC_SIZE), start + MAC_OFFSET);
    }
    return recent.subarray(start + MAC_OFFSET, start + ID_OFFSET);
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
