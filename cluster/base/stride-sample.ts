/** Stored data has patterns at powers of two, which an even stride would follow. */
const STRIDE_FACTOR = 3;

/** An evenly spaced sample of a sequence whose length is not known in advance. */
export class StrideSample<Item> {
  items: Item[] = [];
  /** The length of the sequence so far. */
  count = 0;
  readonly #maxItems: number;
  #stride = 1;

  constructor(maxItems: number) {
    this.#maxItems = maxItems;
  }

  add(item: Item): void {
    if (this.count++ % this.#stride === 0) this.items.push(item);
    if (this.items.length <= this.#maxItems) return;
    this.items = this.items.filter((_, position) => position % STRIDE_FACTOR === 0);
    this.#stride *= STRIDE_FACTOR;
  }
}
