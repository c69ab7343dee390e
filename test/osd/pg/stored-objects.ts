/** Helpers that write and read objects in an in-memory store, for recovery and scrub tests. */
import { utf8 } from "../../../cluster/base/bytes.ts";
import { ClusterError } from "../../../cluster/base/error.ts";
import { poolId } from "../../../cluster/base/ids.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import type { ObjectKey, ObjectStore } from "../../../osd/store/object-store.ts";
import { EMPTY_CHANGE, type ObjectChange } from "../../../osd/types/object-change.ts";
import { hashOf, v } from "./entries.ts";

export interface ObjectSpec {
  readonly data?: Uint8Array;
  readonly attributes?: Readonly<Record<string, string>>;
  readonly omapEntries?: Readonly<Record<string, string>>;
  readonly version?: ObjectVersion;
}

export const POOL = poolId(1);

export function keyOf(name: string): ObjectKey {
  return { pool: POOL, hash: hashOf(name), name };
}

/** Returns the change that creates the object. */
export function changeOf({
  data,
  attributes,
  omapEntries,
  version = v("1'1"),
}: ObjectSpec): ObjectChange {
  const size = data?.byteLength ?? 0;
  return {
    ...EMPTY_CHANGE,
    version,
    resetsObject: true,
    size,
    writes: size === 0 ? [] : [{ offset: 0, length: size }],
    attributes: Object.entries(attributes ?? {}).map(([name, value]) => ({
      name,
      value: utf8(value),
    })),
    omapEntries: Object.entries(omapEntries ?? {}).map(([key, value]) => ({
      key: utf8(key),
      value: utf8(value),
    })),
  };
}

export async function putObject(store: ObjectStore, name: string, spec: ObjectSpec): Promise<void> {
  const object = await store.open(keyOf(name));
  const payload = spec.data ?? new Uint8Array(0);
  await store.commit({ sequencer: "test", changes: [{ object, change: changeOf(spec), payload }] });
  object.close();
}

/**
 * Returns the object's contents, with a checksum in place of its data, or undefined if it is
 * absent.
 */
export async function getObject(store: ObjectStore, name: string): Promise<object | undefined> {
  const object = await store.open(keyOf(name));
  const { head } = object;
  if (head === undefined) return undefined;
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();
  const data = await store.read(object, 0, head.size);
  const entries = await store.getRange(object, { from: new Uint8Array(0), limit: 1_000_000 });
  object.close();
  if (data === "corrupt") throw new Error("the object's data is corrupt");
  return {
    size: data.byteLength,
    data: xxh64(data),
    attributes: Object.fromEntries(
      Array.from(head.attributes, ([key, value]) => [key, text(value)]),
    ),
    omapEntries: Object.fromEntries(entries.map(({ key, value }) => [text(key), text(value)])),
    version: head.version,
  };
}

/** A store whose reads all fail with STORE_CORRUPT. */
export function corruptStore(): ObjectStore {
  const rejectCorrupt = (): Promise<never> =>
    Promise.reject(new ClusterError("STORE_CORRUPT", "checksum mismatch"));
  return {
    openNow: () => undefined,
    open: rejectCorrupt,
    getOmapValues: rejectCorrupt,
    getRange: rejectCorrupt,
  } as Partial<ObjectStore> as ObjectStore;
}
