/**
 * Builds scrub maps, which summarize one OSD's objects in a chunk, and compares them between OSDs.
 */

import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import {
  formatVersion,
  isSameVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import { xxh64, xxh64OfChunks } from "../../../cluster/wire/checksum.ts";
import type { ScrubbedObject } from "../../message/peer-messages.ts";
import type { ListedObject, ObjectStore, OpenObject } from "../../store/object-store.ts";

const READ_BYTES = 1 << 20;
const OMAP_ENTRIES_PER_READ = 1_000;

/** Summarizes one object. A deep scrub also reads and checksums its data. */
export async function scrubObject(
  store: ObjectStore,
  { key, version: listed }: Pick<ListedObject, "key" | "version">,
  isDeep: boolean,
): Promise<ScrubbedObject> {
  const { name, hash } = key;
  const corrupt = { name, hash, version: VERSION_ZERO, size: 0, digest: 0n, isCorrupt: true };
  // The listing found the stored metadata corrupt. `open` could hide that by using a cached copy.
  if (isSameVersion(listed, VERSION_ZERO)) return corrupt;
  try {
    const object = await store.open(key);
    try {
      const { head } = object;
      if (head === undefined) return corrupt;
      const { version, size } = head;
      const data = isDeep ? await dataDigest(store, object, size) : undefined;
      if (data === "corrupt") return { ...corrupt, version, size };
      const digest = await metadataDigest(store, object);
      return { name, hash, version, size, digest, data, isCorrupt: false };
    } finally {
      object.close();
    }
  } catch (error) {
    if (isClusterError(error, "STORE_CORRUPT")) return corrupt;
    throw error;
  }
}

async function dataDigest(
  store: ObjectStore,
  object: OpenObject,
  size: number,
): Promise<bigint | "corrupt"> {
  let digest = 0n;
  for (let offset = 0; offset < size; offset += READ_BYTES) {
    const bytes = await store.readStored(object, offset, Math.min(READ_BYTES, size - offset));
    if (bytes === "corrupt") return "corrupt";
    digest = combineDigests(digest, xxh64(bytes));
  }
  return digest;
}

/** Digest of the attributes, in any order, and the omap. */
async function metadataDigest(store: ObjectStore, object: OpenObject): Promise<bigint> {
  let digest = 0n;
  for (const [name, value] of object.head?.attributes ?? []) {
    digest = BigInt.asUintN(64, digest + xxh64OfChunks([utf8(name), Uint8Array.of(0), value]));
  }
  let from: Uint8Array = EMPTY_BYTES;
  for (;;) {
    const rows = await store.getRange(object, { from, limit: OMAP_ENTRIES_PER_READ });
    for (const { key, value } of rows) {
      digest = combineDigests(digest, xxh64OfChunks([key, Uint8Array.of(0), value]));
    }
    const last = rows.at(-1);
    if (rows.length < OMAP_ENTRIES_PER_READ || last === undefined) return digest;
    from = Buffer.concat([last.key, Uint8Array.of(0)]);
  }
}

function combineDigests(digest: bigint, next: bigint): bigint {
  return BigInt.asUintN(64, digest * 0x9e37_79b9_7f4a_7c15n + next);
}

/** Each member's copy of one object; undefined if the member does not have it. */
export type ObjectCopies = ReadonlyMap<OsdId, ScrubbedObject | undefined>;

export type ScrubVerdict =
  | { readonly type: "consistent" }
  /**
   * `authoritative` lists the OSDs with the correct state, which may be that the object is absent.
   */
  | { readonly type: "repairable"; readonly authoritative: readonly OsdId[] }
  | { readonly type: "inconsistent" };

/**
 * Compares the copies of an object. A copy that fails its checksums is wrong. The others are
 * correct if they all agree, or if they form a majority of the members.
 */
export function compareCopies(copies: ObjectCopies): ScrubVerdict {
  const groups = new Map<string, OsdId[]>();
  const corrupt: OsdId[] = [];
  for (const [osd, copy] of copies) {
    if (copy?.isCorrupt) corrupt.push(osd);
    else groups.set(fingerprint(copy), [...(groups.get(fingerprint(copy)) ?? []), osd]);
  }
  if (corrupt.length === 0 && groups.size === 1) return { type: "consistent" };
  const [largest = []] = [...groups.values()].sort((left, right) => right.length - left.length);
  const isDecided = groups.size === 1 || largest.length * 2 > copies.size;
  if (!isDecided || largest.length === 0) return { type: "inconsistent" };
  return { type: "repairable", authoritative: largest };
}

function fingerprint(copy: ScrubbedObject | undefined): string {
  if (copy === undefined) return "";
  const { version, size, digest, data } = copy;
  return `${formatVersion(version)} ${size} ${digest} ${data ?? ""}`;
}
