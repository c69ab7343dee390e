/** Records which extents may be worth converting, in the transactions that change them. */
import { listBaseBlocks, listStoredBlocks } from "./layers.ts";
import { CONVERSION_TABLE, type Counters, type Extent, MARKER } from "./schema.ts";
import type { ExtentKey, MetadataTransaction } from "./transaction.ts";

/** Less data stays replicated, because its fragments would cost more I/O than they save space. */
export const MIN_CODED_BYTES = 64 << 10;

/** Whether the extent may have data to move. If not, it needs no visit until it changes. */
export function mayNeedConversion({ conversion }: Counters, extent: Extent): boolean {
  const { length, layers } = extent;
  if (conversion === undefined) return false;
  if (layers === undefined) return conversion.isErasureCoded && length >= MIN_CODED_BYTES;
  const { base, patch } = layers;
  if (base?.pool !== conversion.pool || patch !== "") return true;
  return listBaseBlocks(extent) !== listStoredBlocks(base);
}

/**
 * `extents` are those that the transaction has changed, or that have lost a version. The file's mark
 * is written without a read, so that a write does not depend on the shard of the marks.
 */
export function markConvertible(
  transaction: MetadataTransaction,
  key: ExtentKey,
  extents: readonly Extent[],
  addedBytes = 0,
): void {
  if (!extents.some((extent) => mayNeedConversion(transaction.counters, extent))) return;
  transaction.convertibleExtents.push({ ino: key.ino, index: key.index, addedBytes });
  transaction.put(CONVERSION_TABLE, key.ino, MARKER);
}
