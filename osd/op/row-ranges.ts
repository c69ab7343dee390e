/** Ranges of rows that an operation removed: in order, and apart from each other. */
import { compareBytes } from "../../cluster/base/bytes.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import type { rowRange } from "../message/object-change.ts";

/** From `from` on and before `until`; undefined is behind every key. */
export type RowRange = TypeOf<typeof rowRange>;

export function isEmptyRange({ from, until }: RowRange): boolean {
  return until !== undefined && compareBytes(from, until) >= 0;
}

export function withRange(ranges: readonly RowRange[], added: RowRange): readonly RowRange[] {
  const before = ranges.filter(({ until }) => compareEnds(until, added.from) < 0);
  const after = ranges.filter(({ from }) => compareEnds(added.until, from) < 0);
  const joined = [...ranges.slice(before.length, ranges.length - after.length), added];
  const from = joined.map((range) => range.from).reduce((a, b) => (compareBytes(a, b) < 0 ? a : b));
  const until = joined
    .map((range) => range.until)
    .reduce((a, b) => (compareEnds(a, b) > 0 ? a : b));
  return [...before, { from, until }, ...after];
}

/** The range that this key is in or, if there is none, the next one behind it. */
export function rangeFrom(ranges: readonly RowRange[], key: Uint8Array): RowRange | undefined {
  return ranges.find(({ until }) => compareEnds(until, key) > 0);
}

export function isInRanges(ranges: readonly RowRange[], key: Uint8Array): boolean {
  const range = rangeFrom(ranges, key);
  return range !== undefined && compareBytes(range.from, key) <= 0;
}

export function compareEnds(left: Uint8Array | undefined, right: Uint8Array | undefined): number {
  if (left === undefined || right === undefined) {
    return Number(left === undefined) - Number(right === undefined);
  }
  return compareBytes(left, right);
}
