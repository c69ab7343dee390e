/**
 * A page of objects on its way from a shard to a gateway. It has up to a thousand, and a codec that makes every field by itself costs
 * more than all else that a listing takes. So an OSD copies what the rows begin with, and a gateway cuts its texts out of a single one:
 *
 *   | u32 count |, then for each item
 *   | u8 0 | str prefix |                                                of a group of keys, or
 *   | u8 1 | str key | shown version | u53 sequence | u53 modifiedMs |   of an object
 */
import { list, record, str, type TypeOf, u53, union } from "../../../wire/codec.ts";
import { Reader } from "../../../wire/reader.ts";
import { Writer } from "../../../wire/writer.ts";
import { PAGE_MAX } from "./index-fields.ts";
import { shownVersion } from "./index-rows.ts";

/** What both functions below do in a shorter way. */
export const listedItems = list(
  union({
    group: { id: 0, body: record({ prefix: str }) },
    object: {
      id: 1,
      body: record({ key: str, shown: shownVersion, sequence: u53, modifiedMs: u53 }),
    },
  }),
  { max: PAGE_MAX },
);
export type ListedItem = TypeOf<typeof listedItems>[number];

/** An object as its shard has it: the key in UTF-8, and the encoded version as far as listings show it. */
export interface EncodedObject {
  readonly type: "object";
  readonly key: Uint8Array;
  readonly version: Uint8Array;
}
type Group = Extract<ListedItem, { readonly type: "group" }>;

/** What an object takes, more or less. */
const ITEM_SIZE = 160;

export function encodeListed(items: readonly (EncodedObject | Group)[]): Uint8Array {
  const out = new Writer(ITEM_SIZE * (items.length + 1));
  out.u32(items.length);
  for (const item of items) {
    if (item.type === "group") {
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

const BEYOND_ASCII = /[^\0-\x7f]/;

export function decodeListed(bytes: Uint8Array): readonly ListedItem[] {
  const input = new Reader(bytes);
  const { buffer, byteOffset, byteLength } = bytes;
  const all = Buffer.from(buffer, byteOffset, byteLength).toString("latin1");
  const text = (): string => {
    const at = input.offset;
    input.skip(input.u32());
    const piece = all.slice(at + 4, input.offset);
    return BEYOND_ASCII.test(piece) ? new Reader(bytes.subarray(at)).str() : piece;
  };
  const items: ListedItem[] = [];
  for (let left = input.u32(); left > 0; left--) {
    const type = input.u8();
    if (type > 1) throw input.fail("UNKNOWN_TYPE", `no item has the number ${type}`, 1);
    if (type === 0) items.push({ type: "group", prefix: text() });
    else {
      const key = text();
      const shown = {
        size: input.u53(),
        etag: text(),
        owner: text(),
        storageClass: text(),
        checksum: text(),
      };
      items.push({ type: "object", key, shown, sequence: input.u53(), modifiedMs: input.u53() });
    }
  }
  if (input.remaining > 0) throw input.fail("TRAILING", `${input.remaining} bytes after the end`);
  return items;
}
