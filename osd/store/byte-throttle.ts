/** So many bytes may be under way at once; who comes later waits, in order. One alone may have more. */
interface Waiting {
  readonly bytes: number;
  readonly enter: () => void;
}

export class ByteWindow {
  readonly #bytesMax: number;
  #bytes = 0;
  #waiting: Waiting[] = [];

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Undefined if there is room at once, which costs nobody a turn. */
  enter(bytes: number): Promise<void> | undefined {
    if (this.#waiting.length === 0 && this.#fits(bytes)) {
      this.#bytes += bytes;
      return undefined;
    }
    return new Promise((enter) => this.#waiting.push({ bytes, enter }));
  }

  leave(bytes: number): void {
    this.#bytes -= bytes;
    if (this.#waiting.length === 0) return;
    let count = 0;
    for (const { bytes: next, enter } of this.#waiting) {
      if (!this.#fits(next)) break;
      this.#bytes += next;
      count += 1;
      enter();
    }
    this.#waiting = this.#waiting.slice(count);
  }

  /** Nobody waits any more: who comes from here on finds out why. */
  open(): void {
    for (const { enter } of this.#waiting.splice(0)) enter();
  }

  #fits(bytes: number): boolean {
    return this.#bytes === 0 || this.#bytes + bytes <= this.#bytesMax;
  }
}
