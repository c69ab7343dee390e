/**
 * Recently completed request IDs, used to deduplicate retries (invariant C2). A new controller
 * loads them from the map history.
 */
import type { Epoch } from "../../cluster/base/ids.ts";
import type { EpochRecord, RequestResult } from "../../cluster/map/epoch-record.ts";

/**
 * Number of request IDs remembered. A retry is executed again if more requests than this have
 * completed since the original.
 */
const MAX_RECENT_REQUESTS = 65_536;

export type EpochRequests = Pick<EpochRecord, "epoch" | "requests" | "results">;

export class RecentRequests {
  readonly #completed = new Map<string, { epoch: Epoch; result: RequestResult | undefined }>();
  readonly #max: number;

  constructor(max = MAX_RECENT_REQUESTS) {
    this.#max = max;
  }

  add({ epoch, requests, results }: EpochRequests): void {
    for (const [index, request] of requests.entries())
      this.#completed.set(request, { epoch, result: results?.[index] });
    for (const oldest of this.#completed.keys()) {
      if (this.#completed.size <= this.#max) break;
      this.#completed.delete(oldest);
    }
  }

  find(request: string) {
    return this.#completed.get(request);
  }
}
