/** What a copy of a PG has in a stretch, in a form that is quickly compared with what others have there. */

import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { isSameVersion, VERSION_ZERO } from "../../../cluster/message/object-version.ts";
import { xxh64, xxh64OfChunks } from "../../../cluster/wire/checksum.ts";
import type { ScrubbedObject } from "../../message/peer-messages.ts";
import type { ListedObject, ObjectStore, OpenObject } from "../../store/object-store.ts";

const READ_BYTES = 1 << 20;
const ROWS_PER_READ = 1_000;

/** `isDeep`: with the data of the objects, which has to be read for that. */
export async function scrubbedObject(
  store: ObjectStore,
  { key, version: listed }: Pick<ListedObject, "key" | "version">,
  isDeep: boolean,
): Promise<ScrubbedObject> {
  const { name, hash } = key;
  const damaged = { name, hash, version: VERSION_ZERO, size: 0, digest: 0n, isDamaged: true };
  // Its head may be in memory, which says nothing of the disk.
  if (isSameVersion(listed, VERSION_ZERO)) return damaged;
  try {
    const object = await store.open(key);
    try {
      const { head } = object;
      if (head === undefined) return damaged;
      const { version, size } = head;
      const data = isDeep ? await dataDigest(store, object, size) : undefined;
      if (data === "damaged") return { ...damaged, version, size };
      const digest = await restDigest(store, object);
      return { name, hash, version, size, digest, data, isDamaged: false };
    } finally {
      object.close();
    }
  } catch (error) {
    if (isClusterError(error, "STORE_CORRUPT")) return damaged;
    throw error;
  }
}

async function dataDigest(
  store: ObjectStore,
  object: OpenObject,
  size: number,
): Promise<bigint | "damaged"> {
  let digest = 0n;
  for (let offset = 0; offset < size; offset += READ_BYTES) {
    const bytes = await store.readStored(object, offset, Math.min(READ_BYTES, size - offset));
    if (bytes === "damaged") return "damaged";
    digest = withNext(digest, xxh64(bytes));
  }
  return digest;
}

/** Of attributes, whose order means nothing, and of rows. */
async function restDigest(store: ObjectStore, object: OpenObject): Promise<bigint> {
  let digest = 0n;
  for (const [name, value] of object.head?.attributes ?? []) {
    digest = BigInt.asUintN(64, digest + xxh64OfChunks([utf8(name), Uint8Array.of(0), value]));
  }
  let from: Uint8Array = EMPTY_BYTES;
  for (;;) {
    const rows = await store.getRange(object, { from, limit: ROWS_PER_READ });
    for (const { key, value } of rows) {
      digest = withNext(digest, xxh64OfChunks([key, Uint8Array.of(0), value]));
    }
    const last = rows.at(-1);
    if (rows.length < ROWS_PER_READ || last === undefined) return digest;
    from = Buffer.concat([last.key, Uint8Array.of(0)]);
  }
}

function withNext(digest: bigint, next: bigint): bigint {
  return BigInt.asUintN(64, digest * 0x9e37_79b9_7f4a_7c15n + next);
}
