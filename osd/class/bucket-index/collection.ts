/** What the collector sees and does: stripes whose writer is gone, and stripes that nobody refers to any more (G4, G7). */
import { textOf } from "../../../cluster/base/bytes.ts";
import type { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { PAGE_MAX } from "../../../cluster/client/class/bucket-index/index-fields.ts";
import {
  afterRow,
  keyOfRow,
  positionOfKey,
  positionOfRow,
  type RowKind,
  rangeOfKind,
  restOfRow,
} from "../../../cluster/client/class/bucket-index/index-keys.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import type { MethodsOf } from "../object-class.ts";
import { deferDelete, deferredRow } from "./key-versions.ts";
import { intentRow } from "./objects.ts";
import { KeyRows, openShard, refuse, type Shard } from "./shard.ts";

/** Between the two times that stripes are deleted whose writer may not have known that they were given up. */
const REPEATED_AFTER_MS = 3_600_000;

export const collectionMethods = {
  async oldIntents(context, { bucket, ageMs, ...range }) {
    const { rows, end } = await pageOf(openShard(context, bucket), "i", range);
    const isOld = ({ value }: { readonly value: Uint8Array }) =>
      decode(intentRow, value).sinceMs + ageMs <= context.wallMs;
    return { intents: rows.filter(isOld).map(({ key }) => key), end };
  },

  async abandon(context, { bucket, intents: seen }) {
    const shard = openShard(context, bucket);
    const intents = rowsOf(shard, seen);
    const found = await context.getRows(intents);
    for (const [index, row] of intents.entries()) {
      const value = found[index];
      // Its writer was faster.
      if (value === undefined) continue;
      const stripes = { id: textOf(restOfRow(row)), count: decode(intentRow, value).count };
      deferDelete(new KeyRows(shard, positionOfKey(keyOfRow(row))), [stripes], { repeats: true });
      shard.removeRow(row, value.byteLength);
    }
    shard.save();
    return {};
  },

  async oldDeletes(context, { bucket, ageMs, ...range }) {
    const { rows, end } = await pageOf(openShard(context, bucket), "x", range);
    const deletes = rows.flatMap(({ key, value }) => {
      const { stripes, sinceMs, bytes } = decode(deferredRow, value);
      return sinceMs + ageMs <= context.wallMs ? [{ row: key, stripes, bytes }] : [];
    });
    return { deletes, end };
  },

  setRowEvenIfFull(context, { key, value }) {
    context.setRow(key, value);
    return {};
  },

  async deleted(context, { bucket, deletes: seen }) {
    const shard = openShard(context, bucket);
    const deletes = rowsOf(shard, seen);
    const found = await context.getRows(deletes);
    for (const [index, row] of deletes.entries()) {
      const value = found[index];
      if (value === undefined) continue;
      shard.removeRow(row, value.byteLength);
      const { stripes, repeats } = decode(deferredRow, value);
      if (!repeats) continue;
      // In another row: who deletes the same at the same time speaks of the first time.
      const sinceMs = context.wallMs + REPEATED_AFTER_MS;
      const rows = new KeyRows(shard, positionOfKey(keyOfRow(row)));
      deferDelete(rows, stripes, { repeats: false, sinceMs, bytes: 0 });
    }
    shard.save();
    return {};
  },
} satisfies Partial<MethodsOf<typeof indexClass>>;

/** Some may have moved to another shard since they were seen here. */
function rowsOf(shard: Shard, seen: readonly Uint8Array[]): readonly Uint8Array[] {
  return seen.filter((row) => shard.has(positionOfRow(row)));
}

async function pageOf(
  { context, header }: Shard,
  kind: RowKind,
  { from, limit }: { readonly from?: Uint8Array | undefined; readonly limit: number },
) {
  // Another shard has them still, and knows which of them were committed since.
  if (header.state === "filling") refuse(context, "BUSY");
  // What a split left behind the end belongs to the next shard by now.
  const all = rangeOfKind(kind, { from: header.from, until: header.to });
  const range = { from: from ?? all.from, until: all.until, limit: Math.min(limit, PAGE_MAX) };
  const { rows, isComplete } = await context.getRange(range);
  const last = rows.at(-1);
  return { rows, end: isComplete || last === undefined ? undefined : afterRow(last.key) };
}
