/**
 * The referenced extents in a range of numbers. References arrive in key order and leave in groups
 * of ascending numbers, which is the order of the partitions. To bound its memory, the window drops
 * its highest groups and lowers its end.
 */
import { optional, record, type TypeOf, u16, u32, u64 } from "../../cluster/wire/codec.ts";
import { Reader } from "../../cluster/wire/reader.ts";
import { Writer } from "../../cluster/wire/writer.ts";
import type { BlobRange } from "../blob/blob-store.ts";

/** Holds 2.5 million extents. Each further window costs another scan of the metadata. */
const MAX_WINDOW_BYTES = 48 << 20;
export const GROUP_NUMBERS = 4_096;
const GROUP_OVERHEAD_BYTES = 512;

/** The object's pool and hash identify its PG, also after a split. */
const extentReference = record({ checksum: u64, pool: u32, hash: u32 });
type ExtentReference = TypeOf<typeof extentReference>;
const windowRow = record({ slot: u16, reference: optional(extentReference) });

export class ExtentWindow {
  /** The range of numbers that `advance` has yet to reach. */
  readonly rest: { first: number; end: number };
  /** The group that is being verified, by extent number. A deleted extent has no reference. */
  readonly current = new Map<number, ExtentReference | undefined>();
  /** The encoded rows of each later group, by the group's first number. */
  readonly #groups = new Map<number, Writer>();
  #freeBytes: number;

  constructor(range: BlobRange, maxBytes = MAX_WINDOW_BYTES) {
    this.rest = { ...range };
    this.#freeBytes = maxBytes;
  }

  /** Adds an extent. Without a reference, removes it instead, even if it is added later. */
  set(number: number, reference: ExtentReference | undefined): void {
    const { rest } = this;
    if (reference === undefined) this.current.delete(number);
    if (number < rest.first || number >= rest.end) return;
    const rows = this.#take(groupOf(number)) ?? new Writer(0);
    windowRow.encode(rows, { slot: number % GROUP_NUMBERS, reference });
    this.#groups.set(groupOf(number), rows);
    this.#freeBytes -= rows.length + GROUP_OVERHEAD_BYTES;
    while (this.#freeBytes < 0 && groupOf(rest.end - 1) > rest.first) {
      rest.end = groupOf(rest.end - 1);
      this.#take(rest.end);
    }
  }

  /** Makes the next group the current one. Returns false if there is none. */
  advance(): boolean {
    this.current.clear();
    while (this.current.size === 0 && this.rest.first < this.rest.end) {
      const base = groupOf(this.rest.first);
      this.rest.first = Math.min(base + GROUP_NUMBERS, this.rest.end);
      const rows = this.#take(base);
      for (const input = rows && new Reader(rows.finish()); input?.remaining;) {
        const { slot, reference } = windowRow.decode(input);
        if (!reference || !this.current.has(base + slot)) this.current.set(base + slot, reference);
      }
    }
    return this.current.size > 0;
  }

  #take(start: number): Writer | undefined {
    const rows = this.#groups.get(start);
    this.#groups.delete(start);
    if (rows !== undefined) this.#freeBytes += rows.length + GROUP_OVERHEAD_BYTES;
    return rows;
  }
}

const groupOf = (number: number): number => number - (number % GROUP_NUMBERS);
