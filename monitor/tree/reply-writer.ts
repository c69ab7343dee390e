/**
 * Encodes the most common replies, those containing a Stat, directly from the znode columns. The
 * output equals that of the Jute codecs in cluster/zookeeper, as a test verifies, in a quarter of
 * the time: it avoids intermediate objects, copies and bigints.
 */

import type { TreeSettings } from "./settings.ts";
import {
  AVERSION,
  CHILD_COUNT,
  CTIME,
  CVERSION,
  CZXID,
  isEphemeral,
  MTIME,
  MZXID,
  NO_OWNER,
  OWNER,
  type PackedBytes,
  PZXID,
  packedSize,
  ttlOf,
  VERSION,
  type ZnodeId,
  type ZnodeTable,
} from "./znode.ts";

const TWO_TO_32 = 2 ** 32;
/**
 * Size of the buffers that replies are sliced from. A retained reply keeps its whole slab alive.
 */
const SLAB_SIZE = 16 * 1024;
const STAT_SIZE = 68;
const SIZE_BYTES = 4;
const NULL_SIZE = -1;
/** The upper 32 bits that mark a TTL in ephemeralOwner. */
const TTL_UPPER_BITS = 0xff00_0000;

/** The parts of the tree that a Stat is computed from. */
interface StatSource {
  readonly znodes: ZnodeTable;
  readonly settings: TreeSettings;
}

export class ReplyWriter {
  #slab = Buffer.alloc(0);
  #view = new DataView(this.#slab.buffer);
  #start = 0;
  #at = 0;

  /** existsResponse, setDataResponse, setACLResponse. */
  stat(tree: StatSource, id: ZnodeId): Uint8Array {
    this.#begin(STAT_SIZE);
    this.#stat(tree, id);
    return this.#finish();
  }

  /** getDataResponse. */
  dataAndStat(tree: StatSource, id: ZnodeId): Uint8Array {
    const data = tree.znodes.data(id);
    this.#begin(SIZE_BYTES + packedSize(data) + STAT_SIZE);
    this.#buffer(data);
    this.#stat(tree, id);
    return this.#finish();
  }

  /** create2Response. */
  pathAndStat(tree: StatSource, id: ZnodeId): Uint8Array {
    const path = tree.znodes.pathOf(id);
    const size = Buffer.byteLength(path, "utf8");
    this.#begin(SIZE_BYTES + size + STAT_SIZE);
    this.#int(size);
    this.#at += this.#slab.write(path, this.#at, size, "utf8");
    this.#stat(tree, id);
    return this.#finish();
  }

  #begin(size: number): void {
    if (this.#start + size > this.#slab.byteLength) {
      this.#slab = Buffer.from(new ArrayBuffer(Math.max(size, SLAB_SIZE)));
      this.#view = new DataView(this.#slab.buffer);
      this.#start = 0;
    }
    this.#at = this.#start;
  }

  #finish(): Uint8Array {
    const from = this.#start;
    this.#start = this.#at;
    return new Uint8Array(this.#slab.buffer, from, this.#at - from);
  }

  #stat({ znodes, settings }: StatSource, id: ZnodeId): void {
    const childCount = znodes.int(id, CHILD_COUNT);
    const owner = znodes.double(id, OWNER);
    this.#long(znodes.double(id, CZXID));
    this.#long(znodes.double(id, MZXID));
    this.#long(znodes.double(id, CTIME));
    this.#long(znodes.double(id, MTIME));
    this.#int(znodes.int(id, VERSION));
    this.#int((znodes.int(id, CVERSION) * 2 - childCount) | 0);
    this.#int(znodes.int(id, AVERSION));
    if (owner === NO_OWNER || !isEphemeral(owner, settings)) this.#long(0);
    else if (owner > 0) this.#long(owner);
    else this.#ttl(ttlOf(owner));
    this.#int(packedSize(znodes.data(id)));
    this.#int(childCount);
    this.#long(znodes.double(id, PZXID));
  }

  #int(value: number): void {
    this.#view.setInt32(this.#at, value);
    this.#at += 4;
  }

  /** Writes a non-negative 64-bit integer. */
  #long(value: number): void {
    this.#view.setUint32(this.#at, value / TWO_TO_32);
    this.#view.setUint32(this.#at + 4, value); // Takes the value modulo 2^32.
    this.#at += 8;
  }

  #ttl(ttl: number): void {
    this.#view.setUint32(this.#at, TTL_UPPER_BITS + Math.floor(ttl / TWO_TO_32));
    this.#view.setUint32(this.#at + 4, ttl);
    this.#at += 8;
  }

  #buffer(data: PackedBytes): void {
    this.#int(data === undefined ? NULL_SIZE : data.length);
    if (data === undefined) return;
    if (typeof data === "string") this.#slab.write(data, this.#at, data.length, "latin1");
    else this.#slab.set(data, this.#at);
    this.#at += data.length;
  }
}
