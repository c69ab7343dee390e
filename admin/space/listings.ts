/** Lists the sizes of everything below a prefix of a bucket, or a directory of a file system. */
import { retainedVersionOf } from "../../client/class/bucket-index/history-class.ts";
import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionAfterPrefix,
  positionOfPrefix,
} from "../../client/class/bucket-index/index-keys.ts";
import { MAX_PAGE_ITEMS, usageOfUpload } from "../../client/class/bucket-index/index-values.ts";
import { compareBytes } from "../../cluster/base/bytes.ts";
import type { FileReader } from "../../fs/core/file-reader.ts";
import { checkPathSize, escapePath, listDirectory } from "../../fs/snapshots/files.ts";
import { FileError } from "../../fs/store/errors.ts";
import { listChanges } from "../../gateway/history/past.ts";
import type { PageQuery, ShardPage } from "../../gateway/store/bucket-index.ts";
import type { Bucket, Buckets } from "../../gateway/store/buckets.ts";
import { isIndexError } from "../../gateway/store/operation.ts";
import type { VisibleBuckets } from "../history/visible-buckets.ts";
import type { SizeName } from "../view/space.ts";

export interface SizedItem {
  /** A key, or a path without the leading slash. */
  readonly path: string;
  readonly kind: SizeName;
  readonly bytes: number;
}

export async function* listVersions(bucket: Bucket, prefix: string): AsyncGenerator<SizedItem> {
  const fetchPage = (query: PageQuery) =>
    bucket.index.listPage(indexClass.listWithExtras, { hasAllVersions: true, ...query });
  for await (const item of listIndex(bucket, prefix, fetchPage)) {
    if (item.type !== "version") continue;
    const kind = item.isCurrent ? "liveBytes" : "versionBytes";
    yield { path: item.key, kind, bytes: item.version.summary.size };
  }
}

export async function* listUploads(
  buckets: Buckets,
  bucket: Bucket,
  prefix: string,
): AsyncGenerator<SizedItem> {
  for await (const item of listIndex(bucket, prefix, buckets.createUploadPager(bucket))) {
    if (item.type !== "upload") continue;
    const partBytes = await sumParts(bucket, item.key, item.upload);
    const bytes = usageOfUpload(item.record.details).bytes + partBytes;
    yield { path: item.key, kind: "uploadBytes", bytes };
  }
}

async function sumParts({ index }: Bucket, key: string, upload: string): Promise<number> {
  let bytes = 0;
  let after = 0;
  try {
    for (;;) {
      const query = { upload, after, limit: MAX_PAGE_ITEMS };
      const { parts, isComplete } = await index.callByKey(indexClass.listParts, key, query);
      for (const { uploaded } of parts) bytes += uploaded.part.size;
      if (isComplete) return bytes;
      after = parts.at(-1)?.number ?? after;
    }
  } catch (error) {
    // The upload has ended since it was listed.
    if (isIndexError(error, "NO_UPLOAD")) return 0;
    throw error;
  }
}

/**
 * Lists the versions that the bucket's history keeps after they were overwritten or deleted. Omits
 * the changes that the caller may not see (invariant H13).
 */
export async function* listRetained(
  visible: VisibleBuckets,
  bucket: Bucket,
  prefix: string,
  signal?: AbortSignal,
): AsyncGenerator<SizedItem> {
  const range = { from: positionOfPrefix(prefix), until: positionAfterPrefix(prefix) };
  for await (const { key, change } of listChanges(bucket, range)) {
    signal?.throwIfAborted();
    if (!visible.has(bucket, change.atMs)) continue;
    yield { path: key, kind: "historyBytes", bytes: retainedVersionOf(change)?.summary.size ?? 0 };
  }
}

async function* listIndex<Item>(
  { id }: Bucket,
  prefix: string,
  fetchPage: (query: PageQuery) => Promise<ShardPage<Item>>,
): AsyncGenerator<Item> {
  const until = positionAfterPrefix(prefix);
  let from: IndexPosition | undefined = positionOfPrefix(prefix);
  while (from !== undefined && (until === undefined || compareBytes(from, until) < 0)) {
    const query = { bucket: id, from, prefix, delimiter: "", limit: MAX_PAGE_ITEMS };
    const page: ShardPage<Item> = await fetchPage(query);
    yield* page.items;
    // `end` resumes within the current index shard, and `to` is the start of the next shard.
    from = page.end ?? page.to;
  }
}

/**
 * Lists everything below the directory with this inode number, whose path is `prefix`. Each hard
 * link of a file counts for an equal share of its size.
 */
export async function* listFiles(
  files: FileReader,
  directory: number,
  prefix: string,
): AsyncGenerator<SizedItem> {
  // Use an explicit stack: a recursive generator would pass each item through every level of a deep
  // tree.
  const stack = [{ prefix, entries: listEntries(files, directory) }];
  for (let top = stack.at(-1); top !== undefined; top = stack.at(-1)) {
    const { done, value } = await top.entries.next();
    if (done) {
      stack.pop();
      continue;
    }
    const { name, inode } = value;
    if (inode === undefined) continue;
    const path = checkPathSize(top.prefix + escapePath(name));
    yield { path, kind: "liveBytes", bytes: Math.round(inode.usedBytes / (inode.nlink || 1)) };
    if (inode.type === "directory")
      stack.push({ prefix: `${path}/`, entries: listEntries(files, inode.ino) });
  }
}

async function* listEntries(files: FileReader, directory: number) {
  try {
    yield* listDirectory(files, directory, true);
  } catch (error) {
    // The directory has been removed since its parent was listed.
    if (!(error instanceof FileError) || error.code !== "STALE") throw error;
  }
}
