/**
 * Recently completed request IDs, used to deduplicate retries (invariant C2). A new controller
 * loads them from the map history.
 */
import type { Epoch } from "../../cluster/base/ids.ts";

/**
 * Number of request IDs remembered. A retry is executed again if more requests than this have
 * completed since the original.
 */
const MAX_RECENT_REQUESTS = 65_536;

export class RecentRequests {
  readonly #epochs = new Map<string, Epoch>();
  readonly #max: number;

  constructor(max = MAX_RECENT_REQUESTS) {
    this.#max = max;
  }

  add(requests: readonly string[], epoch: Epoch): void {
    for (const request of requests) this.#epochs.set(request, epoch);
    for (const oldest of this.#epochs.keys()) {
      if (this.#epochs.size <= this.#max) break;
      this.#epochs.delete(oldest);
    }
  }

  epochOf(request: string): Epoch | undefined {
    return this.#epochs.get(request);
  }
}
