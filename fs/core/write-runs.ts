/** Splits buffered writes at the boundaries of objects, and joins the pieces within an object. */
import { type ByteRange, type ObjectRange, splitRange } from "../../client/striping.ts";
import { uninitializedBytes } from "../../cluster/wire/writer.ts";
import { OBJECT_SIZE } from "../store/schema.ts";

/** The part of a write that falls into one object. */
export interface Piece extends ObjectRange {
  readonly data: Uint8Array;
}

/** A range of an object that its pieces cover without a gap. */
export interface Run<P extends Piece> extends ByteRange {
  /** Oldest first. */
  readonly pieces: readonly P[];
}

/** Copies a piece that would otherwise retain a buffer of more than twice its size. */
export function splitWrite(offset: number, data: Uint8Array): Piece[] {
  return Array.from(splitRange({ offset, length: data.length }, OBJECT_SIZE), (range) => {
    const start = range.index * OBJECT_SIZE + range.offset - offset;
    const view = range.length === data.length ? data : data.subarray(start, start + range.length);
    const isWasteful = view.buffer.byteLength > 2 * view.length;
    return { data: isWasteful ? new Uint8Array(view) : view, ...range };
  });
}

/** Takes the pieces of one object, oldest first. Returns disjoint runs in ascending order. */
export function findRuns<P extends Piece>(pieces: readonly P[]): Run<P>[] {
  const runs: { offset: number; end: number; ages: number[] }[] = [];
  const byOffset = [...pieces.entries()].sort(([, left], [, right]) => left.offset - right.offset);
  for (const [age, { offset, length }] of byOffset) {
    const last = runs.at(-1);
    if (last === undefined || offset > last.end) {
      runs.push({ offset, end: offset + length, ages: [age] });
    } else {
      last.end = Math.max(last.end, offset + length);
      last.ages.push(age);
    }
  }
  return runs.map(({ offset, end, ages }) => ({
    offset,
    length: end - offset,
    pieces: ages.sort((left, right) => left - right).map((age) => pieces[age] as P),
  }));
}

/** Where pieces overlap, the newest one wins. */
export function joinRun({ offset, length, pieces }: Run<Piece>): Uint8Array {
  const newest = pieces.at(-1);
  if (newest?.length === length) return newest.data;
  const data = uninitializedBytes(length);
  for (const piece of pieces) data.set(piece.data, piece.offset - offset);
  return data;
}
