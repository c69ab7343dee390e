/** A bounded list of the S3 requests that have arrived since it was created or cleared. */
import type { LoggedRequest } from "./fault-types.ts";

const MAX_LOGGED_REQUESTS = 10_000;

/** Shared by all logs. The result is filled in while the request is served. */
export interface RequestRecord extends Omit<LoggedRequest, "ordinal"> {
  status: LoggedRequest["status"];
  fault: LoggedRequest["fault"];
}

export class RequestLog {
  readonly #entries = new Map<RequestRecord, number>();
  readonly #counts = new Map<string, number>();
  readonly #capacity: number;

  /** Beyond `capacity`, the oldest requests are dropped. */
  constructor(capacity = MAX_LOGGED_REQUESTS) {
    this.#capacity = capacity;
  }

  add(record: RequestRecord): void {
    const ordinal = (this.#counts.get(record.operation) ?? 0) + 1;
    this.#counts.set(record.operation, ordinal);
    this.#entries.set(record, ordinal);
    if (this.#entries.size <= this.#capacity) return;
    const [oldest] = this.#entries.keys();
    this.#entries.delete(oldest as RequestRecord);
  }

  /** Returns the requests in the order of their arrival. */
  list(): LoggedRequest[] {
    return Array.from(this.#entries, ([record, ordinal]) => ({ ...record, ordinal }));
  }

  clear(): void {
    this.#entries.clear();
    this.#counts.clear();
  }
}
