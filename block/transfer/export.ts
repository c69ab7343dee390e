/** Reads a snapshot or an unattached volume, as a whole or as the changes since a snapshot. */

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

  /** Returns the object's data, and its runs of zeros if they may replace older data. */
  async #read(change: Change): Promise<Extent[]> {
    const [first] = change.hasData ? await this.#withReader((reader) => reader.read(change)) : [];
    const bytes = typeof first === "object" ? first : new Uint8Array(0);
    const extents: Extent[] = [];
    let end = 0;
    const addZeros = (until: number): void => {
      if (change.hadData && until > end)
        extents.push({ offset: change.offset + end, length: until - end });
    };
    for (const { offset, length } of findNonZero(bytes)) {
      addZeros(offset);
      end = offset + length;
      extents.push({ offset: change.offset + offset, length, data: bytes.subarray(offset, end) });
    }
    addZeros(change.length);
    return extents;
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
