/**
 * Reads the tree of a running monitor from its on-disk checkpoint. One store iterator sees the
 * state at exactly one slot (invariant M6), and reading it neither blocks nor copies the live tree.
 */
import { equalBytes } from "../../cluster/base/bytes.ts";
import { type Clock, sleep } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { KeyValue, KvStore } from "../../cluster/kv/store.ts";
import { decode } from "../../cluster/wire/codec.ts";
import {
  GENERATION_KEY,
  parseSnapshotKey,
  readGeneration,
  snapshotKey,
  snapshotRange,
} from "../replica/storage.ts";
import { META_KEY, metaRecord } from "../tree/snapshot.ts";
import { lastZxid } from "../tree/state.ts";

/** How long to wait for a checkpoint. A monitor writes one every 100 ms. */
const CHECKPOINT_TIMEOUT_MS = 5_000;
const POLL_INTERVAL_MS = 20;

export class CheckpointReader implements AsyncIterable<KeyValue> {
  /** The checkpoint's last zxid. Set during the iteration. */
  zxid: number | undefined;
  readonly #store: KvStore;
  readonly #clock: Clock;
  readonly #minZxid: number;

  /** The iteration first waits for a checkpoint that includes `minZxid`. */
  constructor(store: KvStore, clock: Clock, minZxid: number) {
    this.#store = store;
    this.#clock = clock;
    this.#minZxid = minZxid;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<KeyValue> {
    const generation = await this.#waitForCheckpoint();
    for await (const [storeKey, value] of this.#store.iterate(snapshotRange(generation))) {
      const { key } = parseSnapshotKey(storeKey);
      if (equalBytes(key, META_KEY)) {
        // A generation is deleted only after a snapshot transfer has replaced it. If it is still
        // current, the iterator was opened before any deletion.
        if ((await this.#readGeneration()) !== generation) break;
        this.zxid = lastZxid(decode(metaRecord, value));
      }
      yield [key, value];
    }
    if (this.zxid !== undefined) return;
    throw new ClusterError("INTERRUPTED", "the monitor replaced its tree during the backup");
  }

  /** Returns the generation that holds the checkpoint. */
  async #waitForCheckpoint(): Promise<number> {
    const deadlineMs = this.#clock.nowMs() + CHECKPOINT_TIMEOUT_MS;
    while (this.#clock.nowMs() < deadlineMs) {
      const generation = await this.#readGeneration();
      const meta = await this.#store.get(snapshotKey(generation, META_KEY));
      const isRecent = meta !== undefined && lastZxid(decode(metaRecord, meta)) >= this.#minZxid;
      if (isRecent) return generation;
      await sleep(this.#clock, POLL_INTERVAL_MS);
    }
    const zxid = `0x${this.#minZxid.toString(16)}`;
    throw new ClusterError("TIMEOUT", `the monitor has not caught up with zxid ${zxid}`);
  }

  async #readGeneration(): Promise<number> {
    const stored = await this.#store.get(GENERATION_KEY);
    return stored === undefined ? 0 : readGeneration(stored);
  }
}
