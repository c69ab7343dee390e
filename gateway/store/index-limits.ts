/**
 * Limits the index space that usage does not count: delete markers, keys, headers, tags and empty
 * parts (invariant G43). The usage ledger lacks the size of the index, so the gateway sums the
 * shards' headers in the background, at a cost of one read per WRITES_PER_SHARD writes.
 */
import type { ShardHeader } from "../../client/class/bucket-index/index-values.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Quota } from "./bucket-quota.ts";

/** With any quota, the index may be this much larger than the stored data. */
const BASE_BYTES = 16 << 20;
const BYTES_PER_OBJECT = 16 << 10;
const WRITES_PER_SHARD = 100;
/** While writes are refused, they start a new sum at most once in this time per shard. */
const RECHECK_MS_PER_SHARD = 100;
/** Smaller indexes are summed only as often as one with this many shards. */
const MIN_SHARDS = 10;
const MAX_METERS = 10_000;
/** The typical size of a change that retains no data. */
const CHANGE_BYTES = 128;

type CountedShard = Pick<ShardHeader, "counts" | "retained">;

function measureMetadata({ counts, retained }: CountedShard): number {
  return counts.entryBytes - counts.bytes - (retained?.entryBytes ?? 0);
}

/** Omits the changes that retain data, which have two entries each. */
export function measureChanges({ retained }: CountedShard): number {
  return retained === undefined ? 0 : (retained.entries - 2 * retained.objects) * CHANGE_BYTES;
}

export interface IndexHolder {
  /** Unique among users and buckets. */
  readonly key: string;
  readonly quota: Quota;
  listShards(): AsyncIterable<{ readonly header: CountedShard }>;
}

/** The result of a holder's last sum, and its writes since then. */
class Meter {
  excessBytes = 0;
  shards = MIN_SHARDS;
  atMs = 0;
  writes = 0;
  running: Promise<void> | undefined;
}

export class IndexLimits {
  readonly #clock: Clock;
  readonly #meters = new Map<string, Meter>();
  readonly #measureShard: typeof measureMetadata;

  constructor(clock: Clock, measureShard = measureMetadata) {
    this.#measureShard = measureShard;
    this.#clock = clock;
  }

  /** Counts a write, and returns whether the index has room. Waits only if the index was full. */
  admit(holder: IndexHolder): boolean | Promise<boolean> {
    const { bytesMax = Infinity, objectsMax = Infinity } = holder.quota;
    const limit = BASE_BYTES + Math.min(bytesMax, objectsMax * BYTES_PER_OBJECT);
    const meter = this.#meters.get(holder.key) ?? this.#addMeter(holder.key);
    const hasRoom = () => meter.excessBytes <= limit;
    const isDue = hasRoom()
      ? ++meter.writes >= meter.shards * WRITES_PER_SHARD
      : this.#clock.nowMs() >= meter.atMs + meter.shards * RECHECK_MS_PER_SHARD;
    if (isDue) meter.running ??= this.#measure(holder, meter);
    return hasRoom() || (meter.running?.then(hasRoom) ?? false);
  }

  #addMeter(key: string): Meter {
    for (const [other, { excessBytes }] of this.#meters.size < MAX_METERS ? [] : this.#meters)
      if (excessBytes <= BASE_BYTES) this.#meters.delete(other);
    const meter = new Meter();
    this.#meters.set(key, meter);
    return meter;
  }

  async #measure(holder: IndexHolder, meter: Meter): Promise<void> {
    let [excessBytes, shards] = [0, 0];
    try {
      for await (const { header } of holder.listShards()) {
        excessBytes += this.#measureShard(header);
        shards += 1;
      }
      meter.excessBytes = excessBytes;
    } catch {
      // The previous result stands. An unavailable shard must not stop writes to the others.
    }
    meter.shards = Math.max(shards, MIN_SHARDS);
    meter.atMs = this.#clock.nowMs();
    meter.writes = 0;
    meter.running = undefined;
  }
}
