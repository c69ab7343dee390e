/** Reads the versions of a local bucket for replication. */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionOfKey,
  positionOfPrefix,
  sequenceSuffix,
} from "../../client/class/bucket-index/index-keys.ts";
import {
  type IndexedVersion,
  MAX_PAGE_ITEMS,
  toQueuedMarker,
} from "../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../client/class/bucket-index/version-id.ts";
import type { ByteRange } from "../../client/striping.ts";
import { concatBytes } from "../../cluster/base/bytes.ts";
import { decode } from "../../cluster/wire/codec.ts";
import { storedTags } from "../s3/protocol/tagging.ts";
import type { FoundVersion, ObjectService, VersionContent } from "../service/object-service.ts";
import type { Bucket } from "../store/buckets.ts";
import { listPending } from "../store/pending-versions.ts";
import { UNLIMITED_TICKET } from "../ticket.ts";
import {
  type DescribedVersion,
  type ListedVersion,
  UncopyableError,
  type VersionSource,
} from "./versions.ts";

const KEY_PAGE_ITEMS = 32;

export interface VersionRef {
  readonly key: string;
  readonly sequence: number;
}

/** A version's IDs at the target, as stored in the index. They may be from an earlier target. */
export interface Receipt {
  readonly targetId?: string | undefined;
  /** An unfinished multipart upload. */
  readonly uploadId?: string | undefined;
}

export interface LocalEntry extends ListedVersion, VersionRef {
  readonly revision: number;
  readonly receipt: Receipt;
  readonly indexed: IndexedVersion;
}

export type LocalVersion = LocalEntry & DescribedVersion & Omit<FoundVersion, "version">;

export class LocalSource implements VersionSource<VersionRef, LocalVersion> {
  readonly #objects: ObjectService;
  readonly #bucket: Bucket;
  readonly #signal: AbortSignal;

  constructor(objects: ObjectService, bucket: Bucket, signal: AbortSignal) {
    this.#objects = objects;
    this.#bucket = bucket;
    this.#signal = signal;
  }

  list(start?: IndexPosition, limit?: number): AsyncGenerator<LocalEntry[]> {
    return listLocalVersions(this.#bucket, start, limit);
  }

  /** True also if the key's current version is a delete marker. */
  async hasKey(key: string): Promise<boolean> {
    return (await this.#objects.lookUp(this.#bucket, key, { type: "current" })) !== undefined;
  }

  /** Returns the key's newest version that has been sent, if it is newer than this one. */
  async findNewerCopy({ key, sequence }: VersionRef): Promise<LocalEntry | undefined> {
    for await (const page of listLocalVersions(this.#bucket, positionOfKey(key), KEY_PAGE_ITEMS)) {
      for (const entry of page) {
        if (entry.key !== key || entry.sequence <= sequence) return undefined;
        if (entry.receipt.targetId && entry.indexed.delivery?.state !== "skipped") return entry;
      }
    }
    return undefined;
  }

  async describe({ key, sequence }: VersionRef): Promise<LocalVersion | undefined> {
    const found = await this.#objects.lookUp(this.#bucket, key, { type: "sequence", sequence });
    if (found === undefined) return undefined;
    const { version, content, isCurrent } = found;
    return {
      content,
      isCurrent,
      headers: content?.metadata.headers ?? new Map(),
      checksum: content?.metadata.checksum,
      tags: content === undefined ? [] : decode(storedTags, content.details.tags),
      lock: version.extras?.lock,
      encryption: content?.metadata.envelope?.mode,
      parts: content && partsOf(content),
      ...toEntry(key, version),
    };
  }

  /** Like `describe`, but also finds a delete marker that exists only in the queue. */
  async describePending({ key, sequence }: VersionRef): Promise<LocalVersion | undefined> {
    const version = await this.describe({ key, sequence });
    if (version !== undefined) return version;
    const from = concatBytes(positionOfKey(key), sequenceSuffix(sequence));
    const [item] = (await listPending(this.#bucket, { from, limit: 1 })).items;
    if (item?.key !== key || item.sequence !== sequence || !item.isDeleteMarker) return undefined;
    const entry = toEntry(key, toQueuedMarker(sequence, item.queuedAtMs));
    return { content: undefined, isCurrent: false, headers: new Map(), tags: [], ...entry };
  }

  async *read(version: LocalVersion, range: ByteRange): AsyncGenerator<Uint8Array> {
    // A read holds two stripes. The number of transfers bounds the total.
    const { body } = await this.#objects.read(UNLIMITED_TICKET, async () => {
      // Stripes are protected only if the lookup follows the start of the read (invariant G7).
      const current = version.indexed.isStriped ? await this.describe(version) : version;
      if (current?.content === undefined) throw new UncopyableError("it has been deleted");
      return { bucket: this.#bucket, range, ...current.content };
    });
    for await (const chunk of body instanceof Uint8Array ? [body] : body) {
      this.#signal.throwIfAborted();
      yield chunk;
    }
  }
}

export async function* listLocalVersions(
  { id: bucket, index }: Bucket,
  start = positionOfPrefix(""),
  limit = MAX_PAGE_ITEMS,
): AsyncGenerator<LocalEntry[]> {
  const fetchPage = (from: IndexPosition) =>
    index.listPage(indexClass.listVersions, { bucket, from, limit, prefix: "", delimiter: "" });
  for (let from: IndexPosition | undefined = start; from !== undefined;) {
    const { items, end, to } = await fetchPage(from);
    yield items.flatMap((item) => (item.type === "version" ? toEntry(item.key, item.version) : []));
    from = end ?? to;
  }
}

/** A Kelp target keeps the version's ID, which is then not stored twice. */
export function formatReceipt({ id }: ListedVersion, { targetId, uploadId }: Receipt): string {
  if (uploadId !== undefined) return `u${uploadId}`;
  return targetId === undefined ? "" : `v${targetId === id ? "" : targetId}`;
}

function parseReceipt(id: string, text = ""): Receipt {
  if (text.startsWith("u")) return { uploadId: text.slice(1) };
  return text.startsWith("v") ? { targetId: text.slice(1) || id } : {};
}

function toEntry(key: string, indexed: IndexedVersion): LocalEntry {
  const { sequence, revision = 0, isDeleteMarker, modifiedAtMs, delivery } = indexed;
  const { size, etag } = indexed.summary;
  const id = formatVersionId(indexed);
  const receipt = parseReceipt(id, delivery?.receipt);
  return {
    key,
    id,
    sequence,
    revision,
    isDeleteMarker,
    modifiedAtMs,
    size,
    etag,
    receipt,
    indexed,
  };
}

function partsOf({ data, metadata: { upload } }: VersionContent): DescribedVersion["parts"] {
  if (upload === undefined || data.type === "inline") return undefined;
  return data.segments.map(({ part, size }, index) => ({
    number: part,
    size,
    checksum: upload.checksums[index] || undefined,
  }));
}
