/**
 * Child process of tree.ts. `fill` builds a tree and writes its snapshot to a file; `load` reads it
 * back. They are separate processes because V8 does not return freed memory. Prints JSON.
 */
import { closeSync, openSync, readSync, writeSync } from "node:fs";
import { join } from "node:path";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { compareBytes } from "../../cluster/base/bytes.ts";
import { bytes, decode, encode, list, tuple } from "../../cluster/wire/codec.ts";
import { TreeLoader, takeDirtyRecords } from "../../monitor/tree/snapshot.ts";
import type { Tree } from "../../monitor/tree/state.ts";
import { computeDigest } from "../../monitor/tree/tree.ts";
import { batchesOf, TreeWriter } from "./tree-load.ts";

export interface Footprint {
  readonly emptyRssBytes: number;
  readonly rssBytes: number;
  /** Time to serialise or load the snapshot's records. */
  readonly snapshotSeconds: number;
}

const RECORDS_PER_CHUNK = 1000;
const chunkCodec = list(tuple(bytes, bytes), { max: RECORDS_PER_CHUNK });
const SIZE_BYTES = 4;

const [mode, directory = "", count = ""] = process.argv.slice(2);
const file = join(directory, "snapshot");
const emptyRssBytes = residentBytes();
const footprint = mode === "fill" ? fill(Number(count)) : load(Number(count));
process.stdout.write(JSON.stringify(footprint));

function fill(nodeCount: number): Footprint {
  const writer = new TreeWriter();
  for (const batch of batchesOf(writer, nodeCount)) writer.apply(batch);
  const rssBytes = residentBytes();
  const startMs = performance.now();
  const writes = takeDirtyRecords(writer.tree, 1);
  const snapshotSeconds = (performance.now() - startMs) / 1000;
  const records = writes.map((write) => {
    assert(write.type === "put", "snapshot must contain only puts");
    return [write.key, write.value] as const;
  });
  records.sort(([left], [right]) => compareBytes(left, right));
  const output = openSync(file, "w");
  for (let from = 0; from < records.length; from += RECORDS_PER_CHUNK) {
    const encoded = encode(chunkCodec, records.slice(from, from + RECORDS_PER_CHUNK));
    const size = Buffer.alloc(SIZE_BYTES);
    size.writeUInt32LE(encoded.byteLength);
    writeSync(output, size);
    writeSync(output, encoded);
  }
  closeSync(output);
  return { emptyRssBytes, rssBytes, snapshotSeconds };
}

function load(nodeCount: number): Footprint {
  const loader = new TreeLoader();
  const input = openSync(file, "r");
  let loadMs = 0;
  for (;;) {
    const size = Buffer.alloc(SIZE_BYTES);
    if (readSync(input, size) === 0) break;
    const encoded = Buffer.allocUnsafeSlow(size.readUInt32LE());
    readSync(input, encoded);
    const startMs = performance.now();
    for (const record of decode(chunkCodec, encoded)) loader.add(record);
    loadMs += performance.now() - startMs;
  }
  closeSync(input);
  const startMs = performance.now();
  const { tree } = assertDefined(loader.finish(), "the loaded tree");
  loadMs += performance.now() - startMs;
  const rssBytes = residentBytes();
  assertLoaded(tree, nodeCount);
  return { emptyRssBytes, rssBytes, snapshotSeconds: loadMs / 1000 };
}

/** Also keeps the tree reachable until its memory has been measured. */
function assertLoaded(tree: Tree, nodeCount: number): void {
  assert(tree.znodes.count > nodeCount, "all znodes must be loaded");
  assert(computeDigest(tree) !== 0n, "digest must not be zero");
}

function residentBytes(): number {
  global.gc?.();
  return process.memoryUsage.rss();
}
