/** Sets of byte ranges with 64-bit offsets. */
import { partitionPoint } from "../../cluster/base/ordered-map.ts";
import { type ByteRange, StateError, TO_END } from "./types.ts";

const END_OF_OFFSETS = 2n ** 64n;

/** `end` is exclusive. */
export interface Range {
  readonly start: bigint;
  readonly end: bigint;
}

export function parseRange({ offset, length }: ByteRange): Range {
  if (length === TO_END) return { start: offset, end: END_OF_OFFSETS };
  if (length === 0n || offset + length > TO_END) throw new StateError("INVAL");
  return { start: offset, end: offset + length };
}

export function toByteRange({ start, end }: Range): ByteRange {
  return { offset: start, length: end === END_OF_OFFSETS ? TO_END : end - start };
}

export function overlaps(left: Range, right: Range): boolean {
  return left.start < right.end && right.start < left.end;
}

export class RangeSet {
  /** In ascending order. No two ranges overlap or touch. */
  readonly ranges: Range[] = [];

  findOverlap(range: Range): Range | undefined {
    const next = this.ranges[partitionPoint(this.ranges, ({ end }) => end <= range.start)];
    return next !== undefined && overlaps(next, range) ? next : undefined;
  }

  /** Whether removing `range` would divide a range in two. */
  isSplitBy(range: Range): boolean {
    const found = this.findOverlap(range);
    return found !== undefined && found.start < range.start && found.end > range.end;
  }

  add(range: Range): void {
    const from = partitionPoint(this.ranges, ({ end }) => end < range.start);
    const to = partitionPoint(this.ranges, ({ start }) => start <= range.end);
    const { start } = this.ranges[from] ?? range;
    const { end } = this.ranges[to - 1] ?? range;
    this.ranges.splice(from, to - from, {
      start: start < range.start ? start : range.start,
      end: end > range.end ? end : range.end,
    });
  }

  remove(range: Range): void {
    const from = partitionPoint(this.ranges, ({ end }) => end <= range.start);
    const to = partitionPoint(this.ranges, ({ start }) => start < range.end);
    const { start } = this.ranges[from] ?? range;
    const { end } = this.ranges[to - 1] ?? range;
    const remainders: Range[] = [];
    if (start < range.start) remainders.push({ start, end: range.start });
    if (end > range.end) remainders.push({ start: range.end, end });
    this.ranges.splice(from, to - from, ...remainders);
  }
}
