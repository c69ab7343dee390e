/**
 * An append-only log of blobs, split into segment files. Concurrent appends form a group, which is
 * written with one vectored, synced write:
 *
 *   | u32 header size | header | u64 xxh64(position, header) | blob | blob | ... | padding |
 *
 * The header lists the group's blobs, so the index can be updated later and in bulk. Startup reads
 * the headers that follow the index's checkpoint. Appends go to a new segment after each restart,
 * so only the last group of a segment can be torn. Padding counts as payload. It lets a large group
 * end at a block boundary, so that it can be written with direct I/O.
 */
import { appendChecksum, verifyChecksum } from "../../cluster/kv/record-checksum.ts";
import { decode, encode, list, record, u32, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { NumberedBlob } from "./blob-store.ts";
import {
  BLOCK_BYTES,
  MIN_DIRECT_BYTES,
  type SegmentFiles,
  type SegmentWriter,
} from "./segment-files.ts";
import { type BlobLocation, type LogPosition, logPosition } from "./segment-index.ts";

/** By default, a segment is sealed at this size. The cleaner rewrites one segment at a time. */
export const SEGMENT_BYTES = 32 << 20;
/** A group of this size accepts no further appends. Bounds the latency of one sync. */
const MAX_GROUP_BYTES = 8 << 20;
const SIZE_BYTES = 4;
const PADDING = new Uint8Array(BLOCK_BYTES);
/** Upper bound for decoding; far more than one group holds. */
const MAX_GROUP_BLOBS = 1 << 24;

const groupHeader = versioned(
  1,
  record({
    payloadBytes: u53,
    /** Offsets are relative to the end of the header. */
    blobs: list(record({ number: u53, offset: u53, length: u32 }), { max: MAX_GROUP_BLOBS }),
  }),
);

interface HeaderEntry {
  readonly number: number;
  readonly offset: number;
  readonly length: number;
}

interface Group {
  readonly parts: Uint8Array[];
  readonly blobs: HeaderEntry[];
  payloadBytes: number;
  /** Resolves with the position of the payload when the group is durable. */
  readonly written: Promise<LogPosition>;
}

export class SegmentLog {
  /** Size of each segment, by segment number. */
  readonly sizes: Map<number, number>;
  /** Durable blobs that the index does not have yet. Changes in the same tick as `end`. */
  readonly unindexed = new Map<number, BlobLocation>();
  readonly #files: SegmentFiles;
  readonly #segmentBytes: number;
  #end: LogPosition;
  #writer: SegmentWriter | undefined;
  /** The group that new appends join, until its write starts. */
  #openGroup: Group | undefined;
  /** The last queued write. A rejection propagates to all later ones (invariant R5). */
  #tail: Promise<unknown> = Promise.resolve();

  private constructor(
    files: SegmentFiles,
    sizes: Map<number, number>,
    end: LogPosition,
    segmentBytes: number,
  ) {
    this.#segmentBytes = segmentBytes;
    this.#files = files;
    this.sizes = sizes;
    this.#end = end;
  }

  /** Loads the blobs after `checkpoint` into `unindexed`. */
  static async open(
    files: SegmentFiles,
    checkpoint: LogPosition,
    recordedSizes: ReadonlyMap<number, number>,
    segmentBytes = SEGMENT_BYTES,
  ): Promise<SegmentLog> {
    // Replay needs exact sizes. The others only steer the cleaner.
    const sizes = await files.list((segment) =>
      segment < checkpoint.segment ? recordedSizes.get(segment) : undefined,
    );
    const recent = [...sizes.keys()]
      .filter((segment) => segment >= checkpoint.segment)
      .sort((left, right) => left - right);
    const end = { segment: (recent.at(-1) ?? checkpoint.segment) + 1, offset: 0 };
    const log = new SegmentLog(files, sizes, end, segmentBytes);
    for (const segment of recent) {
      let position: LogPosition | undefined =
        segment === checkpoint.segment ? checkpoint : { segment, offset: 0 };
      while (position !== undefined) position = await log.#replayGroup(position);
    }
    return log;
  }

  /** The position after the last durable group. All lower segments are sealed. */
  get end(): LogPosition {
    return this.#end;
  }

  /** Resolves when the blobs are durable and in `unindexed`. */
  append(blobs: readonly NumberedBlob[]): Promise<LogPosition> {
    const group = this.#joinGroup();
    for (const { number, bytes } of blobs) {
      group.blobs.push({ number, offset: addPart(group, bytes), length: bytes.byteLength });
    }
    return group.written;
  }

  /**
   * Appends a copy of an indexed blob and resolves when it is durable. The header omits the copy,
   * so that replay cannot replace the intact original with a torn copy.
   */
  async appendCopy(bytes: Uint8Array): Promise<BlobLocation> {
    const group = this.#joinGroup();
    const start = addPart(group, bytes);
    const { segment, offset } = await group.written;
    return { segment, offset: offset + start, length: bytes.byteLength };
  }

  /** Resolves when no further bytes can be appended to the segment. */
  seal(segment: number): Promise<void> {
    return this.#enqueue(async () => {
      if (segment === this.#end.segment) await this.#sealActive();
    });
  }

  async close(): Promise<void> {
    // Any error has already been reported to the appends that it affects.
    await this.#tail.catch(() => undefined);
    await this.#writer?.close();
  }

  #joinGroup(): Group {
    if (this.#openGroup === undefined || this.#openGroup.payloadBytes >= MAX_GROUP_BYTES) {
      const written = this.#enqueue(() => this.#write(group));
      const group: Group = { parts: [], blobs: [], payloadBytes: 0, written };
      this.#openGroup = group;
    }
    return this.#openGroup;
  }

  #enqueue<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#tail.then(work);
    this.#tail = result;
    return result;
  }

  async #write(group: Group): Promise<LogPosition> {
    if (this.#openGroup === group) this.#openGroup = undefined;
    if (this.#end.offset >= this.#segmentBytes) await this.#sealActive();
    const { segment, offset } = this.#end;
    this.#writer ??= await this.#files.create(segment);
    const encodeHeader = () =>
      appendChecksum(encode(logPosition, this.#end), encode(groupHeader, group));
    if (group.payloadBytes >= MIN_DIRECT_BYTES) {
      const end = offset + SIZE_BYTES + encodeHeader().byteLength + group.payloadBytes;
      addPart(group, PADDING.subarray(0, Math.ceil(end / BLOCK_BYTES) * BLOCK_BYTES - end));
    }
    const header = encodeHeader();
    const size = Buffer.allocUnsafe(SIZE_BYTES);
    size.writeUInt32BE(header.byteLength);
    await this.#writer.append([size, header, ...group.parts]);
    const payload = { segment, offset: offset + SIZE_BYTES + header.byteLength };
    this.#addUnindexed(payload, group.blobs);
    this.#end = { segment, offset: payload.offset + group.payloadBytes };
    this.sizes.set(segment, this.#end.offset);
    return payload;
  }

  async #sealActive(): Promise<void> {
    await this.#writer?.close();
    this.#writer = undefined;
    this.#end = { segment: this.#end.segment + 1, offset: 0 };
  }

  /** Returns the position of the next group, or undefined if this one is absent or torn. */
  async #replayGroup(position: LogPosition): Promise<LogPosition | undefined> {
    const { segment } = position;
    const segmentBytes = this.sizes.get(segment) ?? 0;
    const headerOffset = position.offset + SIZE_BYTES;
    if (headerOffset > segmentBytes) return undefined;
    const size = await this.#files.read(segment, position.offset, SIZE_BYTES);
    const headerBytes = Buffer.from(size).readUInt32BE();
    const offset = headerOffset + headerBytes;
    if (offset > segmentBytes) return undefined;
    const stored = await this.#files.read(segment, headerOffset, headerBytes);
    const header = verifyChecksum(encode(logPosition, position), stored);
    if (header === undefined) return undefined;
    const { blobs, payloadBytes } = decode(groupHeader, header);
    if (offset + payloadBytes > segmentBytes) return undefined;
    this.#addUnindexed({ segment, offset }, blobs);
    return { segment, offset: offset + payloadBytes };
  }

  #addUnindexed(payload: LogPosition, blobs: readonly HeaderEntry[]): void {
    for (const { number, offset, length } of blobs) {
      this.unindexed.set(number, {
        segment: payload.segment,
        offset: payload.offset + offset,
        length,
      });
    }
  }
}

/** Returns the part's offset in the group's payload. */
function addPart(group: Group, bytes: Uint8Array): number {
  group.parts.push(bytes);
  group.payloadBytes += bytes.byteLength;
  return group.payloadBytes - bytes.byteLength;
}
