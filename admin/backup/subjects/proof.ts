/**
 * The restore test, or *proof*: reads a sample of a new backup as a restore would, and compares it
 * with the source (invariant P21).
 */
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import type { Source } from "../../repository/image-writer.ts";
import { CHUNK_SIZE, type Manifest, type Series } from "../../repository/series.ts";
import { damagedBackup, TreeReader } from "../../repository/tree.ts";
import { isImage, type OpenTree } from "./provider.ts";

const SAMPLE = { maxItems: 32, maxBytes: 8 * CHUNK_SIZE };
/**
 * The fractional parts of its multiples are spread evenly, so consecutive backup IDs sample
 * different places.
 */
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2;
const MAX_NAMED_ITEMS = 20;

/** Throws an IO error unless backup `id` is the newest, and its sample equals the source. */
export async function proveBackup(series: Series, id: number, source: Source | OpenTree) {
  const { newest } = await series.readNewest();
  if (newest?.backup.id !== id) throw damagedBackup(`the manifest of backup ${id}`);
  const fraction = (id * GOLDEN_RATIO) % 1;
  if (isImage(source)) return await proveImage(series, newest, source, fraction);
  const reader = new TreeReader(series, newest);
  await source.prove(reader, { from: await reader.findKeyAt(fraction), ...SAMPLE });
}

async function proveImage(series: Series, manifest: Manifest, source: Source, fraction: number) {
  // The integer part of `at` selects a page of the image, and the rest selects chunks within it.
  const at = fraction * manifest.pages.size;
  const page = [...manifest.pages.keys()][Math.floor(at)] ?? 0;
  const chunks = await source.listChunks(page);
  const count = SAMPLE.maxBytes / CHUNK_SIZE;
  const start = count * Math.floor(((at % 1) * chunks.length) / count);
  const sample = chunks.slice(start, start + count);
  const firstOffset = (sample[0]?.position ?? 0) * CHUNK_SIZE;
  const restored = new Map<number, Uint8Array>();
  for await (const { offset, data } of series.readChunks(manifest, firstOffset)) {
    restored.set(offset / CHUNK_SIZE, data);
    if (restored.size === count) break;
  }
  for (const { position, read } of sample) {
    const data = await read();
    // The backup does not store chunks of zeros, so a chunk that it lacks must be zeros.
    if (!equalBytes(data, restored.get(position) ?? new Uint8Array(data.byteLength)))
      throw new OperationError("IO", `the restored data differs at byte ${position * CHUNK_SIZE}`);
  }
}

/** Names the first items that were damaged in the cluster. */
export async function nameFlaws(reader: TreeReader, source: OpenTree): Promise<string> {
  const names = new Set<string>();
  for await (const items of reader.scan())
    for (const item of items)
      if (item.flaw && names.size < MAX_NAMED_ITEMS) names.add(await source.describeItem(item));
  return [...names].join(", ");
}
