/**
 * What an operation makes of an object's data: how much of the old stays, and pieces that are written over it or behind it.
 * Pieces ascend and do not overlap, whatever the order of the steps was; what lies between them behind the old data is zero.
 */
import { OBJECT_SIZE_MAX, OPERATION_BYTES_MAX } from "../../cluster/message/osd-op.ts";
import type { ObjectChange } from "../message/object-change.ts";
import { limit } from "./step-failure.ts";

interface Piece {
  readonly offset: number;
  readonly bytes: Uint8Array;
}

export class DataDraft {
  readonly #storedSize: number;
  #keeps: number;
  #size: number;
  #pieces: Piece[] = [];
  #written = 0;

  constructor(storedSize: number) {
    this.#storedSize = storedSize;
    this.#keeps = storedSize;
    this.#size = storedSize;
  }

  get size(): number {
    return this.#size;
  }

  get isChanged(): boolean {
    const { length } = this.#pieces;
    return length > 0 || this.#keeps !== this.#storedSize || this.#size !== this.#storedSize;
  }

  write(offset: number, bytes: Uint8Array): void {
    const { byteLength } = bytes;
    if (byteLength === 0) return;
    const end = offset + byteLength;
    limit("the object would have", end, OBJECT_SIZE_MAX);
    this.#written += byteLength;
    limit("the operation writes", this.#written, OPERATION_BYTES_MAX);
    this.#cut(offset, end);
    const behind = this.#pieces.findIndex((piece) => piece.offset > offset);
    this.#pieces.splice(behind < 0 ? this.#pieces.length : behind, 0, { offset, bytes });
    this.#size = Math.max(this.#size, end);
  }

  /** Of what is there: the size stays. */
  zero(offset: number, length: number): void {
    const end = Math.min(offset + length, this.#size);
    if (offset >= end) return;
    if (end >= this.#keeps) {
      this.#cut(offset, end);
      this.#keeps = Math.min(this.#keeps, offset);
      return;
    }
    // Old data follows that stays, so the zeros have to be written.
    limit("the zeros before what stays have", end - offset, OPERATION_BYTES_MAX);
    this.write(offset, new Uint8Array(end - offset));
  }

  truncate(size: number): void {
    limit("the object would have", size, OBJECT_SIZE_MAX);
    this.#cut(size, Number.POSITIVE_INFINITY);
    this.#keeps = Math.min(this.#keeps, size);
    this.#size = size;
  }

  finish(): Pick<ObjectChange, "keeps" | "size" | "writes"> & {
    readonly payload: readonly Uint8Array[];
  } {
    const writes: { offset: number; length: number }[] = [];
    let last: { offset: number; length: number } | undefined;
    for (const { offset, bytes } of this.#pieces) {
      // Joined, there are never more of them than steps.
      if (last !== undefined && last.offset + last.length === offset) {
        last.length += bytes.byteLength;
      } else {
        last = { offset, length: bytes.byteLength };
        writes.push(last);
      }
    }
    const payload = this.#pieces.map(({ bytes }) => bytes);
    return { keeps: this.#keeps, size: this.#size, writes, payload };
  }

  /** Takes [from, to) out of the pieces. */
  #cut(from: number, to: number): void {
    if (this.#pieces.length === 0) return;
    this.#pieces = this.#pieces.flatMap((piece) => {
      const { offset, bytes } = piece;
      const end = offset + bytes.byteLength;
      if (end <= from || offset >= to) return piece;
      const kept: Piece[] = [];
      if (offset < from) kept.push({ offset, bytes: bytes.subarray(0, from - offset) });
      if (end > to) kept.push({ offset: to, bytes: bytes.subarray(to - offset) });
      return kept;
    });
  }
}
