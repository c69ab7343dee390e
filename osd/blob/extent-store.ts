/**
 * Extents on their disk. None is ever changed, so a read needs no lock: what it may meet is one that is still on its way
 * there, and damage (R4).
 */
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { KvStore, Write } from "../../cluster/kv/store.ts";
import { freshXxh64 } from "../../cluster/wire/known-checksum.ts";
import { extentKey } from "../store/meta-keys.ts";
import {
  EXTENT_BYTES,
  type Extent,
  fill,
  type Patch,
  type Piece,
  patched,
} from "../store/object-data.ts";

/** What is written at once: while one batch syncs, the next ones gather in the store below. */
const BATCH_BYTES = 1 << 20;
/** Extents of small objects stay in memory with their heads: to ask the disk for them takes longer than to answer. */
const KEPT_BYTES_MAX = 16 << 10;
const DURABLE = { durable: true };

export class ExtentStore {
  readonly #store: KvStore;
  /** What was read last: who changes a part of an extent has looked at it just before (operation/plan.ts). */
  #newest: { readonly extent: Extent; readonly bytes: Uint8Array } | undefined;

  constructor(store: KvStore) {
    this.#store = store;
  }

  /** Undefined if they are not what was written. Memory may be skipped for those that are on the disk. */
  async read(extent: Extent, skipsMemory = false): Promise<Uint8Array | undefined> {
    await extent.patching;
    if (extent.bytes !== undefined && !skipsMemory) return extent.bytes;
    // A bit that flipped on its way here is right the second time.
    const bytes = (await this.#readOnce(extent)) ?? (await this.#readOnce(extent));
    if (bytes === undefined) return undefined;
    if (bytes.byteLength <= KEPT_BYTES_MAX) extent.bytes = bytes;
    else this.#newest = { extent, bytes };
    return bytes;
  }

  /** Bytes of an object from `offset` on and before `end`, as they lie in its extents: to join them costs as much as to read them. */
  async readRange(
    pieces: readonly (Piece | undefined)[],
    offset: number,
    end: number,
    skipsMemory = false,
  ): Promise<readonly Uint8Array[] | "damaged"> {
    const first = Math.floor(offset / EXTENT_BYTES);
    const wanted = pieces.slice(first, Math.ceil(end / EXTENT_BYTES));
    const found = await Promise.all(
      wanted.map((piece) =>
        piece === undefined ? EMPTY_BYTES : this.read(piece.extent, skipsMemory),
      ),
    );
    const parts: Uint8Array[] = [];
    let at = offset;
    for (const [index, extent] of found.entries()) {
      if (extent === undefined) return "damaged";
      const start = (first + index) * EXTENT_BYTES;
      const until = Math.min(start + EXTENT_BYTES, end);
      const part = extent.subarray(at - start, Math.min(wanted[index]?.length ?? 0, until - start));
      if (part.byteLength > 0) parts.push(part);
      at += part.byteLength;
      // Holes, and what an extent has less than its stretch, are zeros.
      if (at < until) parts.push(new Uint8Array(until - at));
      at = until;
    }
    return parts;
  }

  /** Durable when it resolves. Those without bytes are not written, so that a read finds them damaged. */
  async write(extents: readonly Extent[]): Promise<void> {
    const written: Promise<void>[] = [];
    let writes: Write[] = [];
    let bytes = 0;
    const flush = (): void => {
      written.push(this.#store.batch(writes, DURABLE));
      writes = [];
      bytes = 0;
    };
    for (const { patching } of extents) if (patching !== undefined) await patching;
    for (const extent of extents) {
      if (extent.bytes === undefined) continue;
      writes.push({ type: "put", key: extentKey(extent.number), value: extent.bytes });
      bytes += extent.bytes.byteLength;
      if (bytes >= BATCH_BYTES) flush();
    }
    if (writes.length > 0) flush();
    await Promise.all(written);
    // They are parts of larger messages; few are read at once, and then they are kept.
    for (const extent of extents) extent.bytes = undefined;
  }

  /** Begins to put it together; whoever reads it waits for that. If its old bytes are damaged, so is it. */
  patch(patch: Patch, ifDamaged: () => void): void {
    const { extent, old } = patch;
    const newest = this.#newest?.extent === old.extent ? this.#newest.bytes : undefined;
    const reading = newest === undefined ? this.read(old.extent) : Promise.resolve(newest);
    extent.patching = reading.then((oldBytes) => {
      if (oldBytes === undefined) ifDamaged();
      else fill(extent, patched(patch, oldBytes));
      extent.patching = undefined;
    });
  }

  close(): Promise<void> {
    return this.#store.close();
  }

  async #readOnce({ number, checksum }: Extent): Promise<Uint8Array | undefined> {
    try {
      const bytes = await this.#store.get(extentKey(number));
      if (bytes === undefined) return undefined;
      return freshXxh64(bytes) === checksum ? bytes : undefined;
    } catch (error) {
      // A sector that cannot be read is damage too: a peer has what was there.
      if (isClusterError(error, "STORE_FAILED") || isClusterError(error, "STORE_CORRUPT")) {
        return undefined;
      }
      throw error;
    }
  }
}
