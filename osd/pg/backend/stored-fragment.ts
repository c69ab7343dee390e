/**
 * A fragment in the local store. It has its object's name, version and xattrs, and one more xattr
 * with its header. Any OSD can thus serve it, whatever the state of its PG (invariant E2).
 */

import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { type Fragment, fragmentHeader } from "../../../cluster/erasure/fragment.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import { MAX_OPERATION_BYTES } from "../../../cluster/message/osd-op.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import type { ObjectHead, ObjectKey, ObjectStore, ReadMode } from "../../store/object-store.ts";
import { EMPTY_CHANGE, type ObjectChange } from "../../types/object-change.ts";

export const HEADER_XATTR = "\0fragment";

type Attributes = ObjectHead["attributes"];

export interface StoredFragment extends Fragment {
  readonly version: ObjectVersion;
  /** The client's xattrs. */
  readonly attributes: Attributes;
}

export const WHOLE_FRAGMENT = { offset: 0, length: MAX_OPERATION_BYTES } as const;

/** Returns undefined if the head has no valid fragment header. */
export function parseFragmentHead(head: ObjectHead): Omit<StoredFragment, "data"> | undefined {
  const attributes = new Map(head.attributes);
  const encoded = attributes.get(HEADER_XATTR) ?? EMPTY_BYTES;
  attributes.delete(HEADER_XATTR);
  try {
    return { version: head.version, header: decode(fragmentHeader, encoded), attributes };
  } catch (error) {
    if (error instanceof CodecError) return undefined;
    throw error;
  }
}

/** Reads a range of a fragment. Returns undefined if the store does not have the object. */
export async function readFragment(
  store: ObjectStore,
  key: ObjectKey,
  { offset, length }: { readonly offset: number; readonly length: number },
  mode?: ReadMode,
): Promise<
  (Omit<StoredFragment, "data"> & { readonly parts: readonly Uint8Array[] }) | "corrupt" | undefined
> {
  let object = store.openNow(key);
  try {
    object ??= await store.open(key);
    const { head } = object;
    if (head === undefined) return undefined;
    const fragment = parseFragmentHead(head);
    const available = Math.min(length, head.size - offset);
    const parts = available > 0 ? await store.readParts(object, offset, available, mode) : [];
    // No lock is held, so the fragment may have been removed or replaced during the read.
    if (object.head !== head) return await readFragment(store, key, { offset, length });
    return fragment === undefined || parts === "corrupt" ? "corrupt" : { ...fragment, parts };
  } catch (error) {
    if (isClusterError(error, "STORE_CORRUPT")) return "corrupt";
    throw error;
  } finally {
    object?.close();
  }
}

/** Returns the change that replaces an object with a fragment, whose data is the payload. */
export function fragmentChange(
  { header, data }: Fragment,
  attributes: Attributes,
): Omit<ObjectChange, "version"> {
  const size = data.byteLength;
  const all = new Map(attributes).set(HEADER_XATTR, encode(fragmentHeader, header));
  return {
    ...EMPTY_CHANGE,
    resetsObject: true,
    size,
    writes: size === 0 ? [] : [{ offset: 0, length: size }],
    attributes: Array.from(all, ([name, value]) => ({ name, value })),
  };
}
