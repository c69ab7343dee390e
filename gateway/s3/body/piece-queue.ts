/**
 * Bytes that came and were not taken yet, in the pieces that they came in. Small ones are copied together: a client may send its body
 * byte by byte, and a list of such pieces takes a hundred times the memory of what they hold.
 */
const JOINED_SIZE_MAX = 16 * 1024;

export class PieceQueue {
  #pieces: Uint8Array[] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(piece: Uint8Array): void {
    this.#size += piece.byteLength;
    let joined = piece;
    // A piece is only copied into one that is at least twice as long, so no byte is copied often.
    for (let last = this.#pieces.at(-1); last !== undefined; last = this.#pieces.at(-1)) {
      const isSmall = last.byteLength + joined.byteLength <= JOINED_SIZE_MAX;
      if (!isSmall || last.byteLength > joined.byteLength) break;
      joined = Buffer.concat([last, joined]);
      this.#pieces.pop();
    }
    this.#pieces.push(joined);
  }

  /** As many bytes as there are, up to that size. */
  take(sizeMax: number): Uint8Array[] {
    const taken = this.#pieces;
    let excess = this.#size - sizeMax;
    this.#pieces = [];
    this.#size = Math.max(0, excess);
    while (excess > 0) {
      const last = taken.pop() as Uint8Array;
      const cut = Math.max(0, last.byteLength - excess);
      if (cut > 0) taken.push(last.subarray(0, cut));
      this.#pieces.unshift(last.subarray(cut));
      excess -= last.byteLength;
    }
    return taken;
  }
}
