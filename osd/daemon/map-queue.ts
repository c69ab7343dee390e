/**
 * Applies map epochs to an OSD in order.
 *
 * An epoch is normally applied at once. One that splits PGs waits until those PGs have submitted
 * their queued transactions, so that each child starts from a state that the store will reach too
 * (invariant O9). To the rest of the OSD, the wait looks like a map that arrives late.
 */
import type { EpochRecord } from "../../cluster/map/epoch-record.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PgRegistry } from "./pg-registry.ts";

export interface MapQueueOptions {
  readonly pgs: Pick<PgRegistry, "prepareForMap">;
  readonly apply: (map: OsdMap, record: EpochRecord | undefined) => void;
  readonly fail: (error: unknown) => void;
}

export class MapQueue {
  readonly #options: MapQueueOptions;
  readonly #waiting: Parameters<MapQueueOptions["apply"]>[] = [];

  constructor(options: MapQueueOptions) {
    this.#options = options;
  }

  /** `record` is the incremental, or undefined if the preceding epochs have been trimmed. */
  push(map: OsdMap, record: EpochRecord | undefined): void {
    this.#waiting.push([map, record]);
    if (this.#waiting.length === 1) this.#drain();
  }

  #drain(): void {
    const { pgs, apply, fail } = this.#options;
    for (let next = this.#waiting[0]; next !== undefined; next = this.#waiting[0]) {
      const preparing = pgs.prepareForMap(next[0]);
      if (preparing !== undefined) {
        preparing.then(() => this.#drain()).catch(fail);
        return;
      }
      apply(...next);
      this.#waiting.shift();
    }
  }
}
