/**
 * Finds the index shard that owns a position.
 *
 * Only shard headers are authoritative: each has the shard's range and a link to the next shard
 * (invariant G3). The range cache and the shard directory suggest where to start. A search follows
 * the links from the nearest suggested shard that is in service, and corrects the hints as it goes.
 */

import { indexClass } from "../../client/class/bucket-index/index-class.ts";
import {
  type IndexPosition,
  positionBeforeShard,
} from "../../client/class/bucket-index/index-keys.ts";
import type { ShardHeader } from "../../client/class/bucket-index/index-values.ts";
import { compareBytes, EMPTY_BYTES, equalBytes } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import {
  CLUSTER_TIMEOUT_MS,
  callIndex,
  IndexError,
  type IndexPool,
  isIndexError,
  listObjectNames,
  type PoolListing,
} from "./operation.ts";
import { RangeCache, type ShardRange } from "./range-cache.ts";
import {
  DIRECTORY_PAGE_SIZE,
  firstShardName,
  type IndexAddress,
  ShardDirectory,
  shardNamePrefix,
} from "./shard-directory.ts";

export interface Shard {
  readonly object: string;
  readonly header: ShardHeader;
}

export interface LocatorOptions extends IndexAddress {
  readonly ranges?: RangeCache;
  /** Lists the index pool, if a shard and the directory are both lost. */
  readonly lister?: PoolListing["client"];
  /** Called for a missing shard. Returns the error to throw, or undefined if the bucket was deleted. */
  readonly reportIfLost?: (object: string) => Promise<Error | undefined>;
}

/** Returns undefined if the shard is missing. */
type HeaderReader = (object: string) => Promise<ShardHeader | undefined>;

export class ShardLocator {
  /** Without a directory, the locator writes nothing and finds only shards that are linked. */
  readonly directory: ShardDirectory | undefined;
  readonly #options: LocatorOptions;
  readonly #ranges: RangeCache;
  readonly #first: ShardRange;
  /** Header reads in flight, by shard. */
  readonly #sharedReads = new Map<string, ReturnType<HeaderReader>>();
  /** Saves the cache lookup for a bucket with one shard. */
  #hasCachedRanges = false;

  constructor(options: LocatorOptions, directory?: ShardDirectory) {
    this.directory = directory;
    this.#options = options;
    this.#ranges = options.ranges ?? new RangeCache();
    this.#first = { object: firstShardName(options.bucket), from: EMPTY_BYTES };
  }

  static withDirectory(options: LocatorOptions & { readonly clock: Clock }): ShardLocator {
    return new ShardLocator(options, new ShardDirectory(options));
  }

  /** Returns the last cached shard that starts at or before `position`. */
  guess(position: IndexPosition): ShardRange {
    if (!this.#hasCachedRanges) return this.#first;
    return this.#ranges.find(this.#options.bucket, position) ?? this.#first;
  }

  /** Returns false if the shard was already cached. */
  remember(range: ShardRange): boolean {
    if (range.from.byteLength === 0) return false;
    this.#hasCachedRanges = true;
    return this.#ranges.add(this.#options.bucket, range);
  }

  /** Removes a shard from the cache and the directory. */
  async forget(range: ShardRange): Promise<void> {
    this.#ranges.delete(this.#options.bucket, range);
    await this.directory?.delete(range);
  }

  /** Caches and returns a page of the directory, in descending order from `position`. */
  async loadHints(position: IndexPosition): Promise<readonly ShardRange[]> {
    const hints = (await this.directory?.readPage(position)) ?? [];
    for (const hint of hints) this.remember(hint);
    return hints;
  }

  /**
   * Returns the shard whose range includes `position`. It may be sealed, or the unopened target of a
   * committed split. Throws if the shard is lost (invariant G18), and GONE if the bucket is deleted.
   */
  locate(position: IndexPosition): Promise<Shard> {
    return this.#search(position, this.#read);
  }

  /**
   * Like `locate`, but shares reads with other requests, which all follow the same links if the
   * directory is missing. The header may therefore predate the call. `checkDeadline` can throw.
   */
  locateShared(position: IndexPosition, checkDeadline: () => void): Promise<Shard> {
    const read: HeaderReader = async (object) => {
      checkDeadline();
      const pending = this.#sharedReads.get(object);
      if (pending === undefined) {
        const started = this.#read(object).finally(() => this.#sharedReads.delete(object));
        this.#sharedReads.set(object, started);
        return await started;
      }
      // The shared read has the timeout of an earlier request. This request may have time to retry.
      return await pending.catch((error: unknown) => {
        if (!isClusterError(error, "TIMEOUT")) throw error;
        return read(object);
      });
    };
    return this.#search(position, read);
  }

  /**
   * Yields shards in key order, by following the links. It includes every shard that
   * exists throughout the call, and may omit a range that is merged, and so is empty, meanwhile.
   */
  async *list(): AsyncGenerator<Shard> {
    for (let link: ShardRange | undefined = this.#first; link !== undefined;) {
      const shard = await this.follow(link);
      if (equalBytes(shard.header.from, link.from)) yield shard;
      link = successorOfShard(shard.header);
    }
  }

  /** Returns the target of a link, or the shard that now has its range if it has been merged. */
  async follow(link: ShardRange): Promise<Shard> {
    const header = await this.#read(link.object);
    if (header === undefined) return await this.locate(link.from);
    this.remember(link);
    return { object: link.object, header };
  }

  readonly #read: HeaderReader = async (object) => {
    const header = await readHeader(this.#options, object).catch(ignoreMissingShard);
    return header?.state === "detached" ? undefined : header;
  };

  /**
   * A merge unlinks a shard before it removes it. A missing shard is therefore lost only if links
   * that are read afterwards still lead to it (invariant G24).
   */
  async #search(position: IndexPosition, read: HeaderReader, missing?: string): Promise<Shard> {
    const start = await this.#findStart(position, read);
    const found = start === undefined ? this.#first : await this.#walk(start, position, read);
    if ("header" in found) {
      this.#uncacheBetween(found.header.from, position);
      return found;
    }
    if (found.object !== missing) return await this.#search(position, this.#read, found.object);
    const loss = await this.#options.reportIfLost?.(found.object);
    if (loss === undefined)
      throw new IndexError("GONE", `index shard ${found.object} does not exist`);
    await this.directory?.restoreAfter(found, () => this.#searchPool());
    const survivor = await this.#findStart(position, this.#read);
    if (survivor === undefined || compareBytes(survivor.header.from, found.from) <= 0) throw loss;
    return await this.locate(position);
  }

  /** Yields the shards that are in service, other than the first, without following links. */
  async *#searchPool(): AsyncGenerator<ShardRange> {
    const { lister: client, pool, bucket } = this.#options;
    if (client === undefined) return;
    for await (const object of listObjectNames({ client, pool, timeoutMs: CLUSTER_TIMEOUT_MS })) {
      if (!object.startsWith(shardNamePrefix(bucket)) || object === this.#first.object) continue;
      const header = await this.#read(object);
      if (header === undefined || !isInService(header)) continue;
      const range = { object, from: Uint8Array.from(header.from) };
      // A full cluster rejects the directory's entries.
      this.remember(range);
      yield range;
    }
  }

  /** Returns the nearest known shard that is in service and starts at or before `position`. */
  async #findStart(position: IndexPosition, read: HeaderReader): Promise<Shard | undefined> {
    const cached = await this.#verify(this.guess(position), read);
    if (cached !== undefined && linkTowards(cached.header, position) === undefined) return cached;
    for await (const hint of this.#listHints(position)) {
      if (cached !== undefined && compareBytes(hint.from, cached.header.from) <= 0) break;
      const shard = await this.#verify(hint, read);
      if (shard !== undefined) return shard;
    }
    return cached ?? (await this.#verify(this.#first, read));
  }

  /** Returns the shard if it is in service where the hint says. Otherwise forgets the hint. */
  async #verify(hint: ShardRange, read: HeaderReader): Promise<Shard | undefined> {
    const { object, from } = hint;
    const header = await read(object);
    if (hint === this.#first) return header && { object, header };
    if (header && isInService(header) && equalBytes(header.from, from)) return { object, header };
    await this.forget(hint);
    return undefined;
  }

  /** Yields the hints at or before `position` in descending order, without the first shard. */
  async *#listHints(position: IndexPosition): AsyncGenerator<ShardRange> {
    for (let at = position; ;) {
      const hints = this.directory === undefined ? [this.guess(at)] : await this.loadHints(at);
      const last = hints.at(-1);
      if (last === undefined || last === this.#first) return;
      yield* hints;
      at = positionBeforeShard(last.from);
    }
  }

  /** Follows links to the owner of `position`. Returns the link instead if a shard is missing. */
  async #walk(
    start: Shard,
    position: IndexPosition,
    read: HeaderReader,
  ): Promise<Shard | ShardRange> {
    const unlisted: ShardRange[] = [];
    try {
      for (let shard = start; ;) {
        const link = linkTowards(shard.header, position);
        if (link === undefined) return shard;
        // A concurrent search may be further along.
        const hint = this.guess(position);
        const ahead = compareBytes(hint.from, link.from) > 0 && (await this.#verify(hint, read));
        if (ahead) {
          shard = ahead;
          continue;
        }
        const header = await read(link.object);
        if (header === undefined) return link;
        shard = { object: link.object, header };
        // Of several concurrent searches, only the first to reach a shard adds it.
        if (isInService(header) && this.remember(link)) unlisted.push(link);
        if (unlisted.length === DIRECTORY_PAGE_SIZE) await this.directory?.add(unlisted.splice(0));
      }
    } finally {
      await this.directory?.add(unlisted);
    }
  }

  /** Drops the cached shards that start in (from, position], because they have been merged. */
  #uncacheBetween(from: IndexPosition, position: IndexPosition): void {
    for (;;) {
      const cached = this.guess(position);
      if (compareBytes(cached.from, from) <= 0) return;
      this.#ranges.delete(this.#options.bucket, cached);
    }
  }
}

/** A shard in any other state may be unlinked, so only a link proves that its range is current. */
export function isInService({ state }: ShardHeader): boolean {
  return state === "open" || state === "closing";
}

export function successorOfShard({
  to,
  next,
}: Pick<ShardHeader, "to" | "next">): ShardRange | undefined {
  return to === undefined || next === undefined ? undefined : { object: next, from: to };
}

/** Returns the next shard if `position` lies after this one. */
function linkTowards(header: ShardHeader, position: IndexPosition): ShardRange | undefined {
  const link = successorOfShard(header);
  return link !== undefined && compareBytes(link.from, position) <= 0 ? link : undefined;
}

export function ignoreMissingShard(error: unknown): undefined {
  if (!isIndexError(error, "GONE")) throw error;
  return undefined;
}

export async function readHeader(
  { client, pool }: IndexPool,
  object: string,
): Promise<ShardHeader> {
  return (await callIndex(client, { pool, object }, indexClass.header, {})).header;
}
