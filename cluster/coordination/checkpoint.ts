/**
 * Checkpoints: full copies of the OSD map (invariant C1). The map's encoded key-value entries are
 * concatenated and split into chunks of at most 256 KiB, one per child znode. The parent znode gets
 * its header only after the last chunk is written, so an incomplete checkpoint is never read.
 */

import { concatBytes, equalBytes } from "../base/bytes.ts";
import type { Epoch } from "../base/ids.ts";
import { incrementalEntry, mapEntries, mapFromEntries } from "../map/incremental.ts";
import type { OsdMap } from "../map/osd-map.ts";
import type { MapEntry } from "../map/section.ts";
import { decode, encode } from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";
import { Reader } from "../wire/reader.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import type { Acl } from "../zookeeper/protocol/acl.ts";
import { ignoreError } from "../zookeeper/recipe/retry.ts";
import { guardedCreate, guardedWrite, type LeaderTerm } from "./guarded-write.ts";
import { type CheckpointHeader, checkpointHeader, MAX_CHUNK_SIZE } from "./map-nodes.ts";
import { checkpointChunkPath, checkpointPath } from "./paths.ts";
import { readAllNodes } from "./read-many.ts";

/** Returns false if leadership was lost before the checkpoint was complete. */
export async function writeCheckpoint(
  term: LeaderTerm,
  map: OsdMap,
  acl: readonly Acl[],
): Promise<boolean> {
  const { client } = term;
  const create = (path: string, data: Uint8Array) => guardedCreate(term, { path, data, acl });
  const path = checkpointPath(map.epoch);
  if (!(await create(path, new Uint8Array(0)))) return false;
  let [size, chunkCount] = [0, 0];
  // Encode one chunk at a time, so that a large map does not block the event loop.
  for (const chunk of encodeChunks(map)) {
    if (!(await create(checkpointChunkPath(map.epoch, chunkCount), chunk))) return false;
    size += chunk.byteLength;
    chunkCount += 1;
  }
  const header = encode(checkpointHeader, { digest: map.digest, size, chunkCount });
  const hasHeader = async (): Promise<boolean> =>
    equalBytes((await client.getData(path)).data, header);
  const ops = [{ type: "setData", path, data: header, version: 0 } as const];
  return (await guardedWrite(term, ops, hasHeader)).type === "done";
}

function* encodeChunks(map: OsdMap): Generator<Uint8Array> {
  let parts: Uint8Array[] = [];
  let size = 0;
  for (const entry of mapEntries(map)) {
    let rest = encode(incrementalEntry, entry);
    while (size + rest.byteLength >= MAX_CHUNK_SIZE) {
      const freeBytes = MAX_CHUNK_SIZE - size;
      yield concatBytes(...parts, rest.subarray(0, freeBytes));
      rest = rest.subarray(freeBytes);
      parts = [];
      size = 0;
    }
    parts.push(rest);
    size += rest.byteLength;
  }
  if (size > 0) yield concatBytes(...parts);
}

/** Returns undefined if the checkpoint is missing or incomplete. Throws CodecError if corrupt. */
export async function readCheckpoint(
  client: ZooKeeperClient,
  mapEpoch: Epoch,
): Promise<OsdMap | undefined> {
  const read = await ignoreError("NONODE", client.getData(checkpointPath(mapEpoch)));
  if (read === undefined || read.data.byteLength === 0) return undefined;
  const header = decode(checkpointHeader, read.data);
  const paths = Array.from({ length: header.chunkCount }, (_, index) =>
    checkpointChunkPath(mapEpoch, index),
  );
  const chunks = await readAllNodes(client, paths);
  if (chunks === undefined) return undefined;
  const map = mapFromEntries(mapEpoch, decodeEntries(concatBytes(...chunks), header));
  if (map.digest === header.digest) return map;
  throw new CodecError("BAD_CHECKSUM", `digest mismatch in the checkpoint of epoch ${mapEpoch}`, 0);
}

function decodeEntries(content: Uint8Array, { size }: CheckpointHeader): MapEntry[] {
  const input = new Reader(content);
  if (content.byteLength !== size)
    throw input.fail("TRUNCATED", `expected a checkpoint of ${size} bytes`);
  const entries: MapEntry[] = [];
  while (input.remaining > 0) {
    const { section, key, value } = incrementalEntry.decode(input);
    if (value === undefined)
      throw input.fail("OUT_OF_RANGE", "unexpected deletion in a checkpoint");
    entries.push({ section, key, value });
  }
  return entries;
}
