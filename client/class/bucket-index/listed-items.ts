/**
 * Encoding of a page of ListObjects results. With up to 1,000 items, the generic codec would
 * dominate the cost of a listing. Instead, the OSD copies the leading bytes of each key's omap
 * value verbatim, and the gateway decodes the page into one string and slices the fields out of it.
 *
 *   | u32 count |, then for each item either
 *   | u8 0 | str prefix |                                          a common prefix, or
 *   | u8 1 | str key | summary | u53 sequence | u53 modifiedAtMs |   an object
 */
import { list, record, str, type TypeOf, u53, union } from "../../../cluster/wire/codec.ts";
import { Reader } from "../../../cluster/wire/reader.ts";
import { Writer } from "../../../cluster/wire/writer.ts";
import { MAX_PAGE_ITEMS, versionSummary } from "./index-values.ts";

/** The reference codec, to which `encodeListedItems` and `decodeListedItems` are equivalent. */
export const listedItems = list(
  union({
    commonPrefix: { id: 0, body: record({ prefix: str }) },
    object: {
      id: 1,
      body: record({ key: str, summary: versionSummary, sequence: u53, modifiedAtMs: u53 }),
    },
  }),
  { max: MAX_PAGE_ITEMS },
);
export type ListedItem = TypeOf<typeof listedItems>[number];

/** An object as stored in the shard: its key in UTF-8 and the encoded fields that listings show. */
export interface EncodedObject {
  readonly type: "object";
  readonly key: Uint8Array;
  readonly version: Uint8Array;
}
type CommonPrefix = Extract<ListedItem, { readonly type: "commonPrefix" }>;

/** Typical encoded size of an object. */
const ITEM_SIZE = 160;

export function encodeListedItems(items: readonly (EncodedObject | CommonPrefix)[]): Uint8Array {
  const out = new Writer(ITEM_SIZE * (items.length + 1));
  out.u32(items.length);
  for (const item of items) {
    if (item.type === "commonPrefix") {
      out.u8(0);
      out.str(item.prefix);
    } else {
      out.u8(1);
      out.bytes(item.key);
      out.raw(item.version);
    }
  }
  return out.finish();
}

const NON_ASCII = /[^\0-\x7f]/;

export function decodeListedItems(bytes: Uint8Array): readonly ListedItem[] {
  const input = new Reader(bytes);
  const { buffer, byteOffset, byteLength } = bytes;
  const all = Buffer.from(buffer, byteOffset, byteLength).toString("latin1");
  const readString = (): string => {
    const at = input.offset;
    input.skip(input.u32());
    const text = all.slice(at + 4, input.offset);
    return NON_ASCII.test(text) ? new Reader(bytes.subarray(at)).str() : text;
  };
  const items: ListedItem[] = [];
  for (let remaining = input.u32(); remaining > 0; remaining--) {
    const type = input.u8();
    if (type > 1) throw input.fail("UNKNOWN_TYPE", `unknown listing item type ${type}`, 1);
    if (type === 0) items.push({ type: "commonPrefix", prefix: readString() });
    else {
      const key = readString();
      const summary = {
        size: input.u53(),
        etag: readString(),
        owner: readString(),
        storageClass: readString(),
        checksum: readString(),
      };
      items.push({
        type: "object",
        key,
        summary,
        sequence: input.u53(),
        modifiedAtMs: input.u53(),
      });
    }
  }
  if (input.remaining > 0) throw input.fail("TRAILING", `${input.remaining} trailing bytes`);
  return items;
}
