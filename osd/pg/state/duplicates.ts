/**
 * Results of requests whose log entries have been trimmed (Ceph's pg_log_dup_t), kept for as long
 * as the client may retry (invariant O4).
 *
 * Each request carries the client's lowest outstanding sequence number (`oldestInFlight`). A result
 * expires once all requests up to and including its own have completed, or when the client has been
 * idle for a long time.
 */
import { assert } from "../../../cluster/base/assert.ts";
import { objectVersion } from "../../../cluster/message/object-version.ts";
import { MAX_OPERATION_STEPS, stepResult } from "../../../cluster/message/osd-op.ts";
import { bool, list, record, type TypeOf } from "../../../cluster/wire/codec.ts";
import { type LogEntry, type RequestId, requestId } from "../../types/log-entry.ts";

/** Idle time after which a client is forgotten. Clients stop retrying after 2 minutes. */
export const CLIENT_IDLE_TIMEOUT_MS = 600_000;
/**
 * Maximum results kept per PG; the oldest are dropped. No client can have more requests in flight.
 */
export const MAX_DUPLICATES = 10_000;

export const duplicate = record({
  request: requestId,
  version: objectVersion,
  /** The request removed its object, so the response has no version. */
  isRemoval: bool,
  results: list(stepResult, { max: MAX_OPERATION_STEPS }),
});
export type Duplicate = TypeOf<typeof duplicate>;

interface ClientState {
  /** The client has received the responses to all requests below this number. */
  oldestInFlight: number;
  lastSeenAtMs: number;
}

export type RecordedResult = Pick<Duplicate, "version" | "isRemoval" | "results">;

export class DuplicateTable {
  readonly #results = new Map<string, Duplicate>();
  readonly #clients = new Map<string, ClientState>();

  constructor(results: Iterable<Duplicate> = [], nowMs = 0) {
    for (const result of results) this.add(result, nowMs);
  }

  get size(): number {
    return this.#results.size;
  }

  [Symbol.iterator](): IterableIterator<Duplicate> {
    return this.#results.values();
  }

  get(request: Pick<RequestId, "client" | "sequence">): RecordedResult | undefined {
    return this.#results.size === 0 ? undefined : this.#results.get(requestKey(request));
  }

  add(result: Duplicate, nowMs: number): void {
    this.#results.set(requestKey(result.request), result);
    this.noteRequest(result.request, nowMs);
  }

  /** Records client activity and advances the client's lowest outstanding request number. */
  noteRequest({ client, oldestInFlight }: RequestId, nowMs: number): void {
    const state = this.#clients.get(client);
    if (state === undefined) this.#clients.set(client, { oldestInFlight, lastSeenAtMs: nowMs });
    else {
      state.oldestInFlight = Math.max(state.oldestInFlight, oldestInFlight);
      state.lastSeenAtMs = nowMs;
    }
  }

  /** Keeps the results of trimmed log entries whose requests may be retried, and returns them. */
  retain(entries: readonly LogEntry[]): Duplicate[] {
    const retainedResults: Duplicate[] = [];
    for (const { request, version, isRemoval, results } of entries) {
      if (request === undefined || this.#isObsolete(request)) continue;
      const result = { request, version, isRemoval, results };
      this.#results.set(requestKey(request), result);
      retainedResults.push(result);
    }
    return retainedResults;
  }

  /** Removes and returns the results that are no longer needed or exceed the limit. */
  expire(nowMs: number): Duplicate[] {
    for (const [name, { lastSeenAtMs }] of this.#clients) {
      if (nowMs - lastSeenAtMs >= CLIENT_IDLE_TIMEOUT_MS) this.#clients.delete(name);
    }
    const expired: Duplicate[] = [];
    for (const [key, result] of this.#results) {
      if (this.#results.size <= MAX_DUPLICATES && !this.#isObsolete(result.request)) continue;
      this.#results.delete(key);
      expired.push(result);
    }
    assert(this.#results.size <= MAX_DUPLICATES, "the duplicate table must stay within its limit");
    return expired;
  }

  /**
   * Whether the client has already received the response, in which case this request is a delayed
   * duplicate.
   */
  isStaleRetry({ client, sequence }: Pick<RequestId, "client" | "sequence">): boolean {
    const state = this.#clients.get(client);
    return state !== undefined && sequence < state.oldestInFlight;
  }

  #isObsolete({ client, sequence }: RequestId): boolean {
    const state = this.#clients.get(client);
    return state === undefined || sequence < state.oldestInFlight;
  }
}

function requestKey({ client, sequence }: Pick<RequestId, "client" | "sequence">): string {
  return `${client} ${sequence}`;
}
