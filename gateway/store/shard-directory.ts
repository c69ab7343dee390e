/**
 * The shard directory of a bucket: an object with one omap entry for each index shard but the first,
 * which maps the shard's first position to its name. A bucket that has never split has none.
 *
 * The directory is only a hint (invariant G3). Entries may be missing or wrong, so shard-locator.ts
 * verifies and corrects them, and no request fails because the directory is unavailable.
 */

import { type IndexPosition, LAST_POSITION } from "../../client/class/bucket-index/index-keys.ts";
import { id } from "../../client/class/bucket-index/index-values.ts";
import type { ObjectAddress } from "../../client/cluster-client.ts";
import { compareBytes, EMPTY_BYTES, equalBytes, successorOf } from "../../cluster/base/bytes.ts";
import { PromiseCache } from "../../cluster/base/cache.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import {
  MAX_OMAP_KEY_SIZE,
  type ObjectStep,
  type OmapEntry,
} from "../../cluster/message/osd-op.ts";
import { bytes, encode, record, tryDecode, u32 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import {
  attributesOf,
  type IndexPool,
  isNotFound,
  omapEntriesOf,
  operateOrThrow,
  removeObject,
} from "./operation.ts";
import type { ShardRange } from "./range-cache.ts";

/** Entries per read or write. */
export const DIRECTORY_PAGE_SIZE = 128;
/** Leaves a request enough time to follow the links between shards instead. */
const TIMEOUT_MS = 3_000;
/** How long the directory is bypassed after it has failed to respond. */
const BACKOFF_MS = 5_000;
/** Minimum time between two listings of the index pool for one damaged bucket. */
const SEARCH_INTERVAL_MS = 60_000;

/** The part of a shard's name that follows the bucket ID. */
const shardSuffix = versioned(1, id);

const CHECKPOINT_ATTRIBUTE = "checkpoint";
/** Every position at or after `from` has at least this generation of the bucket's settings. */
const directoryCheckpoint = versioned(1, record({ generation: u32, from: bytes }));

export interface IndexAddress extends IndexPool {
  /** The bucket ID. */
  readonly bucket: string;
}

export function shardNamePrefix(bucket: string): string {
  return `index.${bucket}.`;
}

export function firstShardName(bucket: string): string {
  return `${shardNamePrefix(bucket)}0`;
}

export function directoryName(bucket: string): string {
  return `directory.${bucket}`;
}

/** For a deleted bucket, call this after the first shard is removed: see `ShardDirectory.add`. */
export function removeDirectory({ client, pool }: IndexPool, bucket: string): Promise<void> {
  return removeObject(client, { pool, object: directoryName(bucket) });
}

export class ShardDirectory {
  readonly #options: IndexAddress & { readonly clock: Clock };
  readonly #address: ObjectAddress;
  readonly #searches: PromiseCache<void>;
  #bypassedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(options: IndexAddress & { readonly clock: Clock }) {
    this.#options = options;
    this.#address = { pool: options.pool, object: directoryName(options.bucket) };
    this.#searches = new PromiseCache(options.clock, { ttlMs: SEARCH_INTERVAL_MS, maxSize: 1 });
  }

  /** Returns a page of the shards that start at or before `position`, in descending order. */
  async readPage(position: IndexPosition): Promise<ShardRange[]> {
    const from = toOmapKey(position);
    const page = await this.#read({ type: "getRange", from, limit: DIRECTORY_PAGE_SIZE });
    const shards: ShardRange[] = [];
    const invalid: Uint8Array[] = [];
    for (const entry of omapEntriesOf(page)) {
      const shard = this.#fromEntry(entry);
      if (shard === undefined) invalid.push(entry.key);
      else shards.push(shard);
    }
    if (invalid.length > 0) await this.#update({ type: "removeOmapKeys", keys: invalid });
    return shards;
  }

  async add(shards: readonly ShardRange[]): Promise<void> {
    if (shards.length === 0) return;
    const step = this.#toAddStep(shards);
    const result = await this.#update(step);
    if (result === undefined || !isNotFound(result)) return;
    await this.#tryOperate([step]);
    // A slow gateway must not leave a directory behind for a bucket that has been collected.
    const first = { ...this.#address, object: firstShardName(this.#options.bucket) };
    const found = await this.#tryOperate([{ type: "assertExists" }], first);
    if (found !== undefined && isNotFound(found)) await this.#update({ type: "remove" });
  }

  /**
   * No link leads past a lost shard. If the directory does not either, it may have been lost too, and
   * is refilled from `search`.
   */
  async restoreAfter(lost: ShardRange, search: () => AsyncIterable<ShardRange>): Promise<void> {
    const [last] = await this.readPage(LAST_POSITION);
    if (last !== undefined && compareBytes(last.from, lost.from) > 0) return;
    await this.#searches.get("", async () => {
      const found: ShardRange[] = [];
      for await (const shard of search()) found.push(shard);
      while (found.length > 0) await this.add(found.splice(-DIRECTORY_PAGE_SIZE));
    });
  }

  /** Keeps the entry if it names another shard that now starts at the same position. */
  async delete(shard: ShardRange): Promise<void> {
    const { key, value } = this.#toEntry(shard);
    await this.#update(
      { type: "compareOmapValue", key, value },
      { type: "removeOmapKeys", keys: [key] },
    );
  }

  /**
   * Replaces the entries with `shards`, which must ascend. It works page by page, so gateways can
   * use the directory meanwhile. Unlike the other methods, it throws if a write fails.
   */
  async rebuild(shards: AsyncIterable<ShardRange> | Iterable<ShardRange>): Promise<void> {
    const { client, bucket } = this.#options;
    const page: ShardRange[] = [];
    let until: Uint8Array | undefined;
    const replace = async (from: Uint8Array): Promise<void> => {
      await operateOrThrow(client, this.#address, [
        { type: "create", isExclusive: false },
        { type: "removeRange", from, until },
        this.#toAddStep(page.splice(0)),
      ]);
      until = from;
    };
    for await (const shard of shards) {
      if (page.length === DIRECTORY_PAGE_SIZE) await replace(successorOf(toOmapKey(shard.from)));
      if (shard.from.byteLength > 0) page.push(shard);
    }
    await (page.length > 0 ? replace(EMPTY_BYTES) : removeDirectory(this.#options, bucket));
  }

  /** Returns the position from which an interrupted change of the settings has been applied. */
  async readCheckpoint(generation: number): Promise<IndexPosition | undefined> {
    const attributes = attributesOf(await this.#read({ type: "getAttributes" }));
    const saved = tryDecode(
      directoryCheckpoint,
      attributes.get(CHECKPOINT_ATTRIBUTE) ?? EMPTY_BYTES,
    );
    return saved?.generation === generation ? saved.from : undefined;
  }

  async saveCheckpoint(generation: number, from: IndexPosition): Promise<void> {
    const attributes = new Map([
      [CHECKPOINT_ATTRIBUTE, encode(directoryCheckpoint, { generation, from })],
    ]);
    await this.#update({ type: "setAttributes", attributes });
  }

  #toAddStep(shards: readonly ShardRange[]): ObjectStep {
    return { type: "setOmapValues", entries: shards.map((shard) => this.#toEntry(shard)) };
  }

  #toEntry({ object, from }: ShardRange): OmapEntry {
    const suffix = object.slice(shardNamePrefix(this.#options.bucket).length);
    return { key: toOmapKey(from), value: encode(shardSuffix, suffix) };
  }

  #fromEntry({ key, value }: OmapEntry): ShardRange | undefined {
    const [from, suffix] = [fromOmapKey(key), tryDecode(shardSuffix, value)];
    const isValid = suffix !== undefined && from.byteLength > 0 && equalBytes(toOmapKey(from), key);
    return isValid ? { object: shardNamePrefix(this.#options.bucket) + suffix, from } : undefined;
  }

  async #read(step: ObjectStep) {
    const result = await this.#tryOperate([step]);
    return result?.type === "done" ? result.results[0] : undefined;
  }

  #update(...steps: readonly ObjectStep[]) {
    return this.#tryOperate([{ type: "assertExists" }, ...steps]);
  }

  /** Returns undefined if the cluster does not respond. */
  async #tryOperate(steps: readonly ObjectStep[], address = this.#address) {
    const { client, clock } = this.#options;
    if (clock.nowMs() < this.#bypassedUntilMs) return undefined;
    try {
      return await client.operate(address, steps, { timeoutMs: TIMEOUT_MS });
    } catch (error) {
      if (!isClusterError(error)) throw error;
      this.#bypassedUntilMs = clock.nowMs() + BACKOFF_MS;
      return undefined;
    }
  }
}

/**
 * An omap is read only forwards, and a lookup needs the nearest shard before a position, so keys
 * sort in reverse order. Each byte is inverted, FF is escaped as FF 00, and FF FF ends the key. Only
 * a listing's marker can be long enough to be truncated, which does not change the result.
 */
function toOmapKey(position: IndexPosition): Uint8Array {
  const key: number[] = [];
  for (const byte of position) {
    key.push(0xff - byte);
    if (byte === 0) key.push(0);
  }
  key.push(0xff, 0xff);
  return Buffer.from(key).subarray(0, MAX_OMAP_KEY_SIZE);
}

function fromOmapKey(key: Uint8Array): IndexPosition {
  const inverted = key.subarray(0, -2).filter((_, at) => key[at - 1] !== 0xff);
  return inverted.map((byte) => 0xff - byte);
}
