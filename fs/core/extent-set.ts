/** A bounded set of extents in memory. */
import type { ExtentKey } from "../store/transaction.ts";

/** About 10 MB, if each is in another file. */
const MAX_EXTENTS = 50_000;

export class ExtentSet {
  /** False if extents are missing, because the set is full or an earlier server had them. */
  isComplete = true;
  /** How much the extents have grown, including the missing ones. */
  addedBytes = 0;
  readonly #byIno = new Map<number, Set<number>>();
  #size = 0;

  get isEmpty(): boolean {
    return this.isComplete && this.#size === 0;
  }

  add({ ino, index }: ExtentKey): void {
    if (this.has({ ino, index })) return;
    if (this.#size === MAX_EXTENTS) this.isComplete = false;
    else {
      this.#byIno.getOrInsertComputed(ino, () => new Set()).add(index);
      this.#size += 1;
    }
  }

  has({ ino, index }: ExtentKey): boolean {
    return this.#byIno.get(ino)?.has(index) === true;
  }

  mayHaveFile(ino: number): boolean {
    return !this.isComplete || this.#byIno.has(ino);
  }

  listFiles(): number[] {
    return [...this.#byIno.keys()];
  }

  listIndexes(ino: number): number[] {
    return [...(this.#byIno.get(ino) ?? [])].sort((left, right) => left - right);
  }
}
