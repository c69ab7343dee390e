/**
 * Keeps a process's OSD map up to date. It watches only the epoch znode (invariant C1) and also
 * accepts incrementals from peers, as Ceph OSDs share maps. An incremental is applied only if it is
 * for the next epoch, so duplicates are harmless.
 *
 * Every epoch is reported in order. If the intervening history has been trimmed, the subscriber
 * gets the newest full map, without an incremental.
 */

import { assert } from "../base/assert.ts";
import { ClusterError } from "../base/error.ts";
import type { Epoch } from "../base/ids.ts";
import type { Log } from "../base/log.ts";
import { applyRecord, type EpochRecord } from "../map/epoch-record.ts";
import type { OsdMap } from "../map/osd-map.ts";
import type { ZooKeeperClient } from "../zookeeper/client/client.ts";
import { Reconciler } from "../zookeeper/recipe/reconciler.ts";
import {
  decodeIncremental,
  type Incremental,
  isCorruption,
  mapCorruptError,
  readEpochNode,
  readIncrementals,
  readMap,
  type VersionedEpochNode,
} from "./map-reader.ts";
import { PATHS } from "./paths.ts";

export interface RecordLimits {
  readonly maxCount: number;
  readonly maxBytes: number;
}

const CACHE_LIMITS: RecordLimits = { maxCount: 500, maxBytes: 4 << 20 };

/**
 * Cache of the most recent consecutive incrementals, bounded in count and bytes. They are shared
 * with lagging peers, so that a map change does not send every process to the monitors.
 */
export class IncrementalCache {
  readonly #limits: RecordLimits;
  #incrementals: Incremental[] = [];
  #size = 0;

  constructor(limits: RecordLimits = CACHE_LIMITS) {
    this.#limits = limits;
  }

  get sizeBytes(): number {
    return this.#size;
  }

  push(incremental: Incremental): void {
    const newest = this.#incrementals.at(-1);
    assert(
      newest === undefined || incremental.record.epoch === newest.record.epoch + 1,
      "incrementals must be consecutive",
    );
    this.#incrementals.push(incremental);
    this.#size += incremental.bytes.byteLength;
    while (
      this.#incrementals.length > this.#limits.maxCount ||
      this.#size > this.#limits.maxBytes
    ) {
      this.#size -= this.#incrementals.shift()?.bytes.byteLength ?? 0;
    }
  }

  clear(): void {
    this.#incrementals = [];
    this.#size = 0;
  }

  /** Returns the encoded records after `epoch` up to the limits, or none if they were evicted. */
  since(epoch: Epoch, { maxCount, maxBytes }: RecordLimits): Uint8Array[] {
    const first = this.#incrementals[0]?.record.epoch;
    if (first === undefined || epoch + 1 < first) return [];
    const records: Uint8Array[] = [];
    let size = 0;
    for (const { bytes } of this.#incrementals.slice(epoch + 1 - first)) {
      size += bytes.byteLength;
      if (records.length >= maxCount || size > maxBytes) break;
      records.push(bytes);
    }
    return records;
  }
}

/** Limits on the incrementals sent to a peer at once. */
const SHARE_LIMITS: RecordLimits = { maxCount: 100, maxBytes: 1 << 20 };

export interface MapSubscriptionOptions {
  readonly client: ZooKeeperClient;
  readonly log: Log;
  /** The map to resume from. Without it, the first map reported is the newest. */
  readonly initialMap?: OsdMap;
  /**
   * Fail instead of reloading the map if the coordinator's next epoch is corrupt or does not follow
   * from the current map. Epochs are then skipped only if their incrementals are gone.
   */
  readonly isStrict?: boolean;
  /** `record` is undefined if epochs were skipped. */
  readonly onMap: (map: OsdMap, record: EpochRecord | undefined) => void;
  readonly onCaughtUp?: () => void;
  /** Called when the subscription stops on a corrupt map or another non-transient error. */
  readonly onFailure: (error: unknown) => void;
  readonly cacheLimits?: RecordLimits;
}

/** Whether `current` is newer than `other` or identical to it. */
function isSameOrNewer(current: OsdMap, other: OsdMap): boolean {
  return (
    current.epoch > other.epoch ||
    (current.epoch === other.epoch && current.digest === other.digest)
  );
}

function divergedError({ epoch }: OsdMap): ClusterError {
  return new ClusterError(
    "MAP_ROLLED_BACK",
    `the coordinator's map history does not continue from this process's epoch ${epoch}; ` +
      'see "An OSD has a different map history" in docs/how-to/disaster-recovery.md',
  );
}

export class MapSubscription {
  readonly #options: MapSubscriptionOptions;
  readonly #reconciler: Reconciler;
  readonly #cache: IncrementalCache;
  #map: OsdMap | undefined;

  constructor(options: MapSubscriptionOptions) {
    this.#options = options;
    this.#map = options.initialMap;
    this.#cache = new IncrementalCache(options.cacheLimits ?? CACHE_LIMITS);
    this.#reconciler = new Reconciler({
      client: options.client,
      reconcile: () => this.#reconcile(),
      onFailure: options.onFailure,
    });
  }

  /** Undefined until the first map has been read. */
  get map(): OsdMap | undefined {
    return this.#map;
  }

  /** Applies encoded records from a peer, oldest first. Skips known epochs and stops at a gap. */
  offer(records: readonly Uint8Array[]): void {
    for (const bytes of records) {
      if (this.#map === undefined || this.#reconciler.isStopped) return;
      try {
        const incremental = decodeIncremental(bytes);
        if (incremental.record.epoch > this.#map.epoch + 1) return;
        this.#maybeAdvance(incremental);
      } catch (error) {
        if (!isCorruption(error)) throw error;
        // Peers are only a shortcut. The coordinator will supply this epoch.
        this.#options.log.warn("a peer sent an invalid map incremental", { error });
        return;
      }
    }
  }

  /** Returns the records after `epoch` for a lagging peer, or none if they are no longer cached. */
  recordsSince(epoch: Epoch, limits: RecordLimits = SHARE_LIMITS): Uint8Array[] {
    return this.#cache.since(epoch, limits);
  }

  async stop(): Promise<void> {
    this.#reconciler.stop();
    await this.#reconciler.ended;
  }

  async #reconcile(): Promise<void> {
    const { client } = this.#options;
    const node = await readEpochNode(client, this.#reconciler.trigger);
    try {
      await this.#catchUp(node);
      this.#options.onCaughtUp?.();
    } catch (error) {
      if (!isCorruption(error)) throw error;
      if (this.#options.isStrict === true && this.#map !== undefined) {
        if (error.code === "BAD_CHECKSUM") throw divergedError(this.#map);
        throw mapCorruptError(`after epoch ${this.#map.epoch}: ${error.message}`, error);
      }
      this.#options.log.warn("invalid map incremental; reloading the map from its checkpoint", {
        error,
      });
      await this.#reload();
    }
  }

  async #catchUp(node: VersionedEpochNode): Promise<void> {
    const { client } = this.#options;
    while (this.#map !== undefined && this.#map.epoch < node.epoch) {
      const { epoch } = this.#map;
      const incrementals = await readIncrementals(client, { after: epoch, node });
      if (this.#reconciler.isStopped) return;
      if (incrementals === undefined) break;
      for (const incremental of incrementals) this.#maybeAdvance(incremental);
    }
    const map = this.#map;
    if (map === undefined || map.epoch < node.epoch) await this.#reload();
    else if (map.epoch > node.epoch) await this.#checkForRollback(map);
    else if (map.epoch === node.epoch && map.digest !== node.digest) {
      if (this.#options.isStrict === true) throw divergedError(map);
      this.#options.log.warn(`digest mismatch at epoch ${map.epoch}; reloading the map`);
      await this.#reload();
    }
  }

  /**
   * Detects that the coordinator lost epochs. A map from a peer can be newer than our ZooKeeper
   * server's, but only until that server has synced with its leader.
   */
  async #checkForRollback({ epoch }: OsdMap): Promise<void> {
    const { client } = this.#options;
    await client.sync(PATHS.mapEpoch);
    const node = await readEpochNode(client);
    if (node.epoch >= epoch) return;
    throw new ClusterError(
      "MAP_ROLLED_BACK",
      `the coordinator's map ends at epoch ${node.epoch}, but this process has seen epoch ${epoch}; ` +
        "start the monitors from their most recent data directories",
    );
  }

  /** Replaces the current map with the coordinator's newest. */
  async #reload(): Promise<void> {
    const map = await readMap(this.#options.client);
    if (this.#reconciler.isStopped) return;
    const current = this.#map;
    if (current !== undefined && isSameOrNewer(current, map)) return; // A peer supplied it first.
    this.#cache.clear();
    this.#map = map;
    this.#options.onMap(map, undefined);
  }

  #maybeAdvance(incremental: Incremental): void {
    const map = this.#map;
    if (map === undefined || incremental.record.epoch !== map.epoch + 1) return;
    const next = applyRecord(map, incremental.record);
    this.#map = next;
    this.#cache.push(incremental);
    this.#options.onMap(next, incremental.record);
  }
}
