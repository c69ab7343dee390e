/**
 * An in-memory KvStore, for tests and in-process clusters. A batch takes effect immediately. Keys
 * and values are copied in and out, so callers may reuse their buffers.
 */
import { ClusterError } from "../base/error.ts";
import { OrderedMap } from "../base/ordered-map.ts";
import type { KeyValue, KvStore, ScanOptions, Write } from "./store.ts";

export class MemoryStore implements KvStore {
  readonly #map: OrderedMap<Uint8Array>;
  #isClosed = false;

  /** Takes over the contents of `former` and closes it, as if reopening the same disk. */
  constructor(former?: MemoryStore) {
    this.#map = former === undefined ? new OrderedMap() : former.#map;
    if (former !== undefined) former.#isClosed = true;
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    this.#requireOpen();
    return copyIfFound(this.#map.get(key));
  }

  async getMany(keys: readonly Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    this.#requireOpen();
    return keys.map((key) => copyIfFound(this.#map.get(key)));
  }

  iterate(options: ScanOptions): AsyncIterableIterator<KeyValue> {
    this.#requireOpen();
    return this.#copies(this.#map.entries(options));
  }

  async getRange(options: ScanOptions): Promise<KeyValue[]> {
    this.#requireOpen();
    return Array.from(this.#map.entries(options), ([key, value]) => [copy(key), copy(value)]);
  }

  async batch(writes: readonly Write[]): Promise<void> {
    this.#requireOpen();
    for (const write of writes) {
      if (write.type === "put") this.#map.set(copy(write.key), copy(write.value));
      else this.#map.delete(write.key);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
  }

  async *#copies(entries: Iterable<KeyValue>): AsyncIterableIterator<KeyValue> {
    for (const [key, value] of entries) {
      this.#requireOpen();
      yield [copy(key), copy(value)];
    }
  }

  #requireOpen(): void {
    if (this.#isClosed) throw new ClusterError("STORE_CLOSED", "the in-memory store is closed");
  }
}

/** `slice` would not copy a Buffer. */
function copy(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

function copyIfFound(bytes: Uint8Array | undefined): Uint8Array | undefined {
  return bytes === undefined ? undefined : copy(bytes);
}
