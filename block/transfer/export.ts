/** Reads a snapshot or an unattached volume, as a whole or as the changes since a snapshot. */

import type { ByteRange } from "../../client/striping.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { Attachment } from "../volume/attachment.ts";
import { checkDetached } from "../volume/liveness.ts";
import type { VolumeReader } from "../volume/reader.ts";
import { checkComplete, type VolumeRecord, type VolumeSpec } from "../volume/record.ts";
import type { ResolvedPage } from "../volume/resolver.ts";
import type { Volumes } from "../volume/volumes.ts";
import { findNonZero } from "../volume/writer.ts";
import { type Change, listChanges, type PagedView, readAhead } from "./changes.ts";
import { encodeDiff } from "./diff-format.ts";
import type { Extent, TransferOptions } from "./transfer.ts";

/** Attaches the volume or snapshot while `body` runs, which keeps it from being removed. */
export async function withExport<T>(
  volumes: Volumes,
  spec: VolumeSpec,
  options: TransferOptions,
  body: (source: ExportSource) => Promise<T>,
): Promise<T> {
  const prepare = (volume: VolumeRecord): VolumeRecord => {
    checkComplete(volume);
    if (spec.snapshot === undefined)
      checkDetached(volume, { advice: "take a snapshot and export that" });
    return volume;
  };
  const attachment = await volumes.attach(spec, { prepare, signal: options.signal });
  try {
    return await body(new ExportSource(attachment, options));
  } finally {
    await attachment.close();
  }
}

export class ExportSource implements PagedView {
  readonly size: number;
  /** Identifies the content of a snapshot for all time. Undefined for the volume itself. */
  readonly contentId: string | undefined;
  readonly #attachment: Attachment;
  readonly #options: TransferOptions;
  #reader: VolumeReader | undefined;

  constructor(attachment: Attachment, options: TransferOptions) {
    const { volume, spec, size } = attachment;
    const snapshot = volume.snapshots.find(({ name }) => name === spec.snapshot);
    this.size = size;
    this.contentId = snapshot && `${volume.id}-${snapshot.layer}`;
    this.#attachment = attachment;
    this.#options = options;
  }

  page(number: number): Promise<ResolvedPage> {
    return this.#withReader(({ resolver }) => resolver.page(number));
  }

  /** Yields the data in ascending order, from the object at `offset` on. The gaps are zeros. */
  readImage(offset = 0): AsyncGenerator<Extent> {
    return this.#readChanges(undefined, offset);
  }

  /** Yields a diff file. Without `start`, it has all the data. */
  readDiff(start?: ExportSource): AsyncGenerator<Uint8Array> {
    const from = start === undefined ? undefined : start.#attachment.spec.snapshot;
    const header = { from, to: this.#attachment.spec.snapshot, size: this.size };
    return encodeDiff(header, this.#readChanges(start, 0));
  }

  async *#readChanges(start: PagedView | undefined, from: number): AsyncGenerator<Extent> {
    const { onProgress } = this.#options;
    onProgress?.(from, this.size);
    const changes = listChanges(start, this, this.#attachment.volume.objectSize, from);
    const results = readAhead(changes, (change) => Promise.all([change, this.#read(change)]));
    for await (const [{ offset, length }, extents] of results) {
      yield* extents;
      onProgress?.(offset + length, this.size);
    }
    onProgress?.(this.size, this.size);
  }

  /** Returns the changed blocks of one object. */
  async #read(change: Change): Promise<Extent[]> {
    const { versions, hadData, hasData } = change;
    const blocks = versions && (await this.#withReader((reader) => reader.compare(...versions)));
    const ranges = (blocks ?? [{ offset: 0, length: change.length }]).flatMap((each) => {
      const length = Math.min(each.length, change.length - each.offset);
      return length > 0 ? { offset: change.offset + each.offset, length } : [];
    });
    const [first, last] = [ranges[0], ranges.at(-1)];
    if (first === undefined || last === undefined) return [];
    const span = { offset: first.offset, length: last.offset + last.length - first.offset };
    const [part] = hasData ? await this.#withReader((reader) => reader.read(span)) : [];
    const bytes = typeof part === "object" ? part : new Uint8Array(0);
    const extents = ranges.flatMap((range) =>
      splitAtZeros(range, bytes.subarray(range.offset - span.offset).subarray(0, range.length)),
    );
    // Runs of zeros matter only if they may replace older data.
    return extents.filter(({ data }) => hadData || data !== undefined);
  }

  /**
   * Each acquisition of the lock has a new reader, so a different reader means that another process
   * has held the lock, and may have written.
   */
  #withReader<T>(body: (reader: VolumeReader) => Promise<T>): Promise<T> {
    const { signal } = this.#options;
    const read = (reader: VolumeReader): Promise<T> => {
      signal?.throwIfAborted();
      this.#reader ??= reader;
      if (reader === this.#reader && this.#attachment.size === this.size) return body(reader);
      throw new OperationError(
        "BUSY",
        `another process used volume ${this.#attachment.spec.name} during the export; ` +
          "take a snapshot and export that",
      );
    };
    return this.#attachment.withReader({ offset: 0, length: 0 }, read, signal && { signal });
  }
}

/** Divides a range into data and runs of zeros. `bytes` may omit trailing zeros. */
function splitAtZeros(range: ByteRange, bytes: Uint8Array): Extent[] {
  const extents: Extent[] = [];
  let end = 0;
  const addZeros = (until: number): void => {
    if (until > end) extents.push({ offset: range.offset + end, length: until - end });
  };
  for (const { offset, length } of findNonZero(bytes)) {
    addZeros(offset);
    end = offset + length;
    extents.push({ offset: range.offset + offset, length, data: bytes.subarray(offset, end) });
  }
  addZeros(range.length);
  return extents;
}
