/**
 * A map that lives long, of values that do not: requests that wait for an answer.
 *
 * As entries come and go, V8 moves a Map to a new table again and again, and leaves the old one as it was. Tables of a Map that has
 * lived for a while belong to the old generation, which counts as alive until the next full collection: and with it every request
 * that stood in one, its promise, and the megabytes that were its answer. So here a table has only cells, which are emptied.
 */
export class TransientMap<Key, Value extends object> {
  readonly #cells = new Map<Key, { value: Value | undefined }>();

  get size(): number {
    return this.#cells.size;
  }

  has(key: Key): boolean {
    return this.#cells.has(key);
  }

  get(key: Key): Value | undefined {
    return this.#cells.get(key)?.value;
  }

  set(key: Key, value: Value): void {
    this.#cells.set(key, { value });
  }

  delete(key: Key): boolean {
    const cell = this.#cells.get(key);
    if (cell !== undefined) cell.value = undefined;
    return this.#cells.delete(key);
  }

  clear(): void {
    for (const key of this.keys()) this.delete(key);
  }

  keys(): IterableIterator<Key> {
    return this.#cells.keys();
  }

  *values(): IterableIterator<Value> {
    for (const { value } of this.#cells.values()) if (value !== undefined) yield value;
  }
}
