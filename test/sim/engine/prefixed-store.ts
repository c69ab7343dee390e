/**
 * A view of the keys of a store that have a given prefix, with the prefix removed. It lets several
 * stores share one simulated disk and crash together. Closing a view does not close the underlying
 * store.
 */
import { concatBytes, prefixEnd } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import type { KeyRange, KeyValue, KvStore, ScanOptions, Write } from "../../../cluster/kv/store.ts";

export function prefixedStore(
  store: KvStore,
  prefix: Uint8Array,
  /** Whether to expose the underlying store's synchronous `getNow`. */
  { hasSyncReads = true }: { readonly hasSyncReads?: boolean } = {},
): KvStore {
  const { getNow } = store;
  const withPrefix = (key: Uint8Array): Uint8Array => concatBytes(prefix, key);
  const end = prefixEnd(prefix);
  let isClosed = false;
  const inFlight = new Set<Promise<unknown>>();

  const track = async <T>(start: () => Promise<T>): Promise<T> => {
    requireOpen();
    const running = start();
    inFlight.add(running);
    try {
      return await running;
    } finally {
      inFlight.delete(running);
    }
  };
  const requireOpen = (): void => {
    if (isClosed) throw new ClusterError("STORE_CLOSED", "prefixed store is closed");
  };
  const innerRange = ({ gte, gt, lt, lte }: KeyRange): KeyRange => ({
    ...(gt === undefined ? { gte: withPrefix(gte ?? new Uint8Array(0)) } : { gt: withPrefix(gt) }),
    ...(lt !== undefined && { lt: withPrefix(lt) }),
    ...(lte !== undefined && { lte: withPrefix(lte) }),
    ...(lt === undefined && lte === undefined && end !== undefined && { lt: end }),
  });
  const innerOptions = ({ reverse, limit, ...range }: ScanOptions): ScanOptions => ({
    ...innerRange(range),
    ...(reverse !== undefined && { reverse }),
    ...(limit !== undefined && { limit }),
  });
  async function* entries(found: AsyncIterable<KeyValue>): AsyncIterableIterator<KeyValue> {
    for await (const [key, value] of found) {
      requireOpen();
      yield [key.subarray(prefix.byteLength), value];
    }
  }

  return {
    ...(hasSyncReads &&
      getNow !== undefined && {
        getNow(key: Uint8Array) {
          requireOpen();
          return getNow(withPrefix(key));
        },
      }),
    get: (key) => track(() => store.get(withPrefix(key))),
    getMany: (keys) => track(() => store.getMany(keys.map(withPrefix))),
    iterate(options) {
      requireOpen();
      return entries(store.iterate(innerOptions(options)));
    },
    getRange: (options) =>
      track(async () => {
        const found = await store.getRange(innerOptions(options));
        return found.map(([key, value]) => [key.subarray(prefix.byteLength), value]);
      }),
    batch(writes, options) {
      const prefixedWrites = writes.map(
        (write): Write => ({ ...write, key: withPrefix(write.key) }),
      );
      return track(() => store.batch(prefixedWrites, options));
    },
    async close() {
      isClosed = true;
      await Promise.allSettled(inFlight);
    },
  };
}
