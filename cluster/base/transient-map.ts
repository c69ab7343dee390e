/**
 * A long-lived map of short-lived values, such as in-flight requests.
 *
 * As entries come and go, V8 rehashes a Map into a new table and leaves the old table's contents
 * intact. Old-generation tables count as live until the next full GC, so they would retain every
 * request they held, including its response buffers. This map stores values in cells and clears the
 * cell on deletion.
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
