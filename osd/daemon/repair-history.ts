/**
 * Counts the repairs of an OSD across restarts, for the OSD_TOO_MANY_REPAIRS health check (Ceph's
 * num_shards_repaired). The count starts over after a long period without a repair.
 */

import { utf8 } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { Write } from "../../cluster/kv/store.ts";
import { decode, encode, f64, record, type TypeOf, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ObjectStore } from "../store/object-store.ts";

/** Spans several deep scrubs, so that the count of a disk that keeps failing is never reset. */
export const REPAIR_MEMORY_MS = 30 * 24 * 3_600_000;

const KEY = utf8("repairs");
const historyCodec = versioned(
  1,
  record({
    count: u53,
    lastRepairWallMs: f64,
    /** The store's `fileRepairCount` when the PGs were last marked unverified. */
    fileRepairCount: u53,
  }),
);
type History = TypeOf<typeof historyCodec>;

export class RepairHistory {
  readonly #store: ObjectStore;
  readonly #clock: Clock;
  #history: History = { count: 0, lastRepairWallMs: 0, fileRepairCount: 0 };
  #isCorrupt = false;

  static async load(store: ObjectStore, clock: Clock): Promise<RepairHistory> {
    const repairs = new RepairHistory(store, clock);
    for await (const [, value] of store.scanRecords({ gte: KEY, lte: KEY })) {
      if (value === undefined) repairs.#isCorrupt = true;
      else repairs.#history = decode(historyCodec, value);
    }
    return repairs;
  }

  private constructor(store: ObjectStore, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  get count(): number {
    const { count, lastRepairWallMs } = this.#history;
    return Math.abs(this.#clock.wallMs() - lastRepairWallMs) < REPAIR_MEMORY_MS ? count : 0;
  }

  /** Whether the store may have dropped records since the last call of `add`. */
  get hasNewFileRepair(): boolean {
    return this.#isCorrupt || this.#history.fileRepairCount !== this.#store.fileRepairCount;
  }

  /** Durably counts repairs. `records` are committed in the same transaction. */
  add(count: number, records: readonly Write[] = []): Promise<void> {
    const { fileRepairCount } = this.#store;
    this.#isCorrupt = false;
    this.#history = {
      count: this.count + count,
      lastRepairWallMs: this.#clock.wallMs(),
      fileRepairCount,
    };
    const record = { type: "put", key: KEY, value: encode(historyCodec, this.#history) } as const;
    return this.#store.commit({ sequencer: "repairs", records: [...records, record] });
  }
}
