/**
 * Closed-loop S3 load: each connection sends its next request when the previous one has completed.
 *
 * The generator works in a bucket of its own. It numbers the objects of each size consecutively:
 * PUT adds the next one, GET and LIST read the oldest ones, and DELETE removes the oldest one.
 * Objects that a workload needs are written before its clock starts. Every response is checked, and
 * the first failure ends the workload.
 */
import { randomBytes } from "node:crypto";
import { DEFAULT_REGION } from "../../client/s3/protocol/signing.ts";
import { formatBytes } from "../../cluster/base/format.ts";
import {
  expectStatus,
  type LoadEndpoint,
  S3Connection,
  S3RequestError,
  xmlValue,
} from "./connection.ts";
import { Latencies, type LatencySummary } from "./latencies.ts";

export const OPERATIONS = ["put", "get", "list", "delete"] as const;
export const KEY_ORDERS = ["sequential", "random"] as const;
export const DEFAULT_OBJECT_COUNT = 2_000;

const KEYS_PER_PAGE = 1_000;
/** Limits the default working set for large objects. */
const MAX_WORKING_SET_BYTES = 64 << 20;
/** Objects written for a DELETE workload, relative to the number that it is expected to need. */
const DELETE_MARGIN = 1.2;
const SETUP_CONCURRENCY = 16;
/** Bodies are made unique at this interval, so that servers cannot deduplicate their blocks. */
const STAMP_INTERVAL_BYTES = 64 << 10;
const STAMP_BYTES = 4;
/** Number of different bodies of one size, if data is verified. */
const BODY_COUNT = 1 << 20;

export interface Workload {
  readonly operation: (typeof OPERATIONS)[number];
  /** Object size in bytes. */
  readonly size: number;
  readonly concurrency: number;
  /** Spreads the connections evenly over these addresses, instead of using the endpoint's. */
  readonly hosts?: readonly string[];
}

export interface WorkloadResult extends LatencySummary {
  readonly seconds: number;
  readonly perSecond: number;
  /** Bodies of objects and listings, without headers. */
  readonly bytesPerSecond: number;
}

export interface LoadOptions {
  /** Number of objects that GET and LIST read. By default 2,000, or fewer if they are large. */
  readonly objectCount?: number | undefined;
  /** Limits the default `objectCount`. */
  readonly workingSetBytes?: number;
  /** Compares every byte that GET returns, instead of only the length. */
  readonly verifiesData?: boolean;
  readonly keyOrder?: (typeof KEY_ORDERS)[number];
  /** Ends a workload early, once its requests in flight have completed. */
  readonly signal?: AbortSignal;
  /** Called when the clock starts and stops, so that callers can measure the same intervals. */
  readonly onClock?: (isRunning: boolean) => void;
}

/** The objects of one size. Those numbered from `first` to `next - 1` exist. */
interface ObjectRange {
  readonly size: number;
  first: number;
  next: number;
  /** The rate of the latest DELETE workload. */
  deletesPerSecond: number;
  /** If data is verified, each body is a slice of these random bytes. */
  pattern?: Buffer;
}

/** Sends one request and returns the size of the body that was transferred. */
type Request = (connection: S3Connection) => Promise<number>;

export function workloadName({ operation, size }: Workload): string {
  if (operation === "list") return `LIST ${KEYS_PER_PAGE} keys`;
  return `${operation.toUpperCase()} ${formatBytes(size).replace(".0 ", " ")}`;
}

export class LoadGenerator {
  readonly bucket = `kelp-bench-${randomBytes(8).toString("hex")}`;
  /** Requests completed so far, including those for setup and cleanup. */
  requestCount = 0;
  readonly #endpoint: LoadEndpoint;
  readonly #options: LoadOptions;
  readonly #createdStatus: number;
  readonly #ranges = new Map<number, ObjectRange>();
  #putCount = 0;

  constructor(endpoint: LoadEndpoint, options: LoadOptions = {}) {
    this.#endpoint = endpoint;
    this.#options = options;
    this.#createdStatus = endpoint.protocol?.createdStatus ?? 200;
  }

  async createBucket(): Promise<void> {
    const { region = DEFAULT_REGION } = this.#endpoint;
    const location = `<LocationConstraint>${region}</LocationConstraint>`;
    const xml = `<CreateBucketConfiguration>${location}</CreateBucketConfiguration>`;
    const body = region === DEFAULT_REGION ? undefined : Buffer.from(xml);
    expectStatus(await this.#sendToBucket("PUT", "", body), this.#createdStatus, "CreateBucket");
  }

  /** Deletes the generator's objects and its bucket, even if the signal has been aborted. */
  async deleteBucket(): Promise<void> {
    // A listing also finds the objects of requests that failed after they took effect.
    for (let deletedCount = 0; deletedCount < this.#putCount;) {
      const listing = await this.#sendToBucket("GET", "?list-type=2");
      const { text = "" } = expectStatus(listing, 200, "ListObjectsV2");
      const keys = text.match(/(?<=<Key>)\d+\/[0-9a-f]{8}(?=<)/g) ?? [];
      if (keys.length === 0) break;
      deletedCount += keys.length;
      const request: Request = (connection) => this.#delete(connection, `${keys.pop()}`);
      await this.#drive(
        times(SETUP_CONCURRENCY, () => request),
        () => keys.length > 0,
      );
    }
    expectStatus(await this.#sendToBucket("DELETE"), 204, "DeleteBucket");
  }

  /** Writes the objects that the workload needs, unless they exist. `run` does this as well. */
  async prepare(workload: Workload, durationMs: number, maxCount = Infinity): Promise<void> {
    const range = this.#rangeOf(workload);
    const count = this.#requiredCount(workload, durationMs, maxCount);
    const hasNext = () => range.next - range.first < count && !this.#options.signal?.aborted;
    if (!hasNext()) return;
    // Listings usually have one client, which would take too long to write their objects.
    const concurrency = workload.operation === "list" ? SETUP_CONCURRENCY : workload.concurrency;
    await this.#driveWorkload({ operation: "put", size: workload.size, concurrency }, hasNext);
  }

  /**
   * If a DELETE workload runs out of objects, the clock stops while more are written, so the result
   * always covers the whole duration, or `maxCount` requests if those take less time.
   */
  async run(workload: Workload, durationMs: number, maxCount = Infinity): Promise<WorkloadResult> {
    const { signal, onClock } = this.#options;
    const range = this.#rangeOf(workload);
    const isDelete = workload.operation === "delete";
    const latencies = new Latencies();
    let [elapsedMs, bytes, remainingCount] = [0, 0, maxCount];
    while (elapsedMs < durationMs && remainingCount > 0 && !signal?.aborted) {
      await this.prepare(workload, durationMs - elapsedMs, remainingCount);
      let startMs: number | undefined;
      const hasNext = (): boolean => {
        startMs ??= performance.now();
        if (signal?.aborted || (isDelete && range.first === range.next)) return false;
        return elapsedMs + performance.now() - startMs < durationMs && remainingCount-- > 0;
      };
      onClock?.(true);
      bytes += await this.#driveWorkload(workload, hasNext, latencies);
      elapsedMs += performance.now() - (startMs ?? 0);
      onClock?.(false);
      if (isDelete) range.deletesPerSecond = (1_000 * latencies.count) / elapsedMs;
    }
    const seconds = elapsedMs / 1_000;
    const perSecond = latencies.count / seconds;
    return { ...latencies.summary(), seconds, perSecond, bytesPerSecond: bytes / seconds };
  }

  #rangeOf({ size }: Workload): ObjectRange {
    const range = this.#ranges.get(size) ?? { size, first: 0, next: 0, deletesPerSecond: 0 };
    this.#ranges.set(size, range);
    return range;
  }

  #workingSetCount(size: number): number {
    const limit = Math.ceil((this.#options.workingSetBytes ?? MAX_WORKING_SET_BYTES) / size);
    return this.#options.objectCount ?? Math.min(DEFAULT_OBJECT_COUNT, limit);
  }

  #requiredCount(workload: Workload, durationMs: number, maxCount = Infinity): number {
    const count = this.#workingSetCount(workload.size);
    switch (workload.operation) {
      case "put":
        return 0;
      case "get":
        return count;
      case "list":
        return Math.max(count, KEYS_PER_PAGE);
      case "delete": {
        const expected = (this.#rangeOf(workload).deletesPerSecond * durationMs) / 1_000;
        return Math.max(
          Math.min(DELETE_MARGIN * expected || count, maxCount),
          workload.concurrency,
        );
      }
    }
  }

  async #driveWorkload(workload: Workload, hasNext: () => boolean, latencies?: Latencies) {
    const range = this.#rangeOf(workload);
    const { next } = range;
    const requests = times(workload.concurrency, () => this.#createRequest(workload, range));
    try {
      return await this.#drive(requests, hasNext, latencies, workload.hosts);
    } catch (error) {
      // A failed PUT leaves a gap, so later workloads must write these objects again.
      range.next = next;
      throw error;
    }
  }

  /**
   * Repeats each request on its own connection, and returns the bytes transferred. No request is in
   * flight when this settles, so none can create an object after cleanup.
   */
  async #drive(
    requests: readonly Request[],
    hasNext: () => boolean,
    latencies?: Latencies,
    hosts?: readonly string[],
  ) {
    const errors: unknown[] = [];
    let bytes = 0;
    const repeat = async (request: Request, index: number): Promise<void> => {
      const host = hosts?.[index % hosts.length] ?? this.#endpoint.host;
      const connection = new S3Connection({ ...this.#endpoint, host });
      try {
        while (errors.length === 0 && hasNext()) {
          const startMs = performance.now();
          const length = await request(connection);
          latencies?.add(performance.now() - startMs);
          bytes += length;
          this.requestCount += 1;
        }
      } catch (error) {
        errors.push(error);
      }
      connection.close();
    };
    await Promise.all(requests.map(repeat));
    if (errors.length > 0) throw errors[0];
    return bytes;
  }

  #createRequest(workload: Workload, range: ObjectRange): Request {
    switch (workload.operation) {
      case "put":
        return this.#createPut(range);
      case "get":
        return this.#createGet(range);
      case "list":
        return this.#createList(range, this.#requiredCount(workload, 0));
      case "delete":
        return (connection) => this.#delete(connection, this.#keyOf(range, range.first++));
    }
  }

  #createPut(range: ObjectRange): Request {
    const buffer = this.#options.verifiesData ? undefined : randomBytes(range.size);
    return async (connection) => {
      const stamp = this.#putCount++ >>> 0;
      const body = buffer ? stampBody(buffer, stamp) : bodyOf(range, range.next);
      const path = `/${this.bucket}/${this.#keyOf(range, range.next++)}`;
      expectStatus(await connection.send("PUT", path, body), this.#createdStatus, "PutObject");
      return body.length;
    };
  }

  #createGet(range: ObjectRange): Request {
    const count = this.#workingSetCount(range.size);
    return async (connection) => {
      const index = range.first + Math.floor(Math.random() * count);
      const path = `/${this.bucket}/${this.#keyOf(range, index)}`;
      const expected = this.#options.verifiesData ? bodyOf(range, index) : undefined;
      const response = await connection.send("GET", path, undefined, expected);
      const { length } = expectStatus(response, 200, "GetObject");
      if (length === range.size) return length;
      throw new S3RequestError(`GetObject returned ${length} bytes instead of ${range.size}`);
    };
  }

  /** Pages through the first `keyCount` keys repeatedly, requesting full pages only. */
  #createList({ size }: ObjectRange, keyCount: number): Request {
    const pageCount = Math.floor(keyCount / KEYS_PER_PAGE);
    const query = `list-type=2&max-keys=${KEYS_PER_PAGE}&prefix=${size}%2F`;
    let page = 0;
    let token: string | undefined;
    return async (connection) => {
      const from = token === undefined ? "" : `continuation-token=${encodeURIComponent(token)}&`;
      const response = await connection.send("GET", `/${this.bucket}?${from}${query}`);
      const { text = "", length } = expectStatus(response, 200, "ListObjectsV2");
      const count = text.split("<Key>").length - 1;
      if (count !== KEYS_PER_PAGE) {
        throw new S3RequestError(`ListObjectsV2 returned ${count} of ${KEYS_PER_PAGE} keys`);
      }
      page = (page + 1) % pageCount;
      token = page === 0 ? undefined : xmlValue(text, "NextContinuationToken");
      return length;
    };
  }

  async #delete(connection: S3Connection, key: string): Promise<number> {
    expectStatus(await connection.send("DELETE", `/${this.bucket}/${key}`), 204, "DeleteObject");
    return 0;
  }

  #keyOf({ size }: ObjectRange, index: number): string {
    // Multiplication by an odd number permutes the 32-bit integers.
    const id = this.#options.keyOrder === "random" ? Math.imul(index, 0x9e3779b1) >>> 0 : index;
    return `${size}/${id.toString(16).padStart(8, "0")}`;
  }

  #sendToBucket(method: string, query = "", body?: Uint8Array) {
    const connection = new S3Connection(this.#endpoint);
    const response = connection.send(method, `/${this.bucket}${query}`, body);
    return response.finally(() => connection.close());
  }
}

function stampBody(body: Buffer, stamp: number): Buffer {
  for (let at = 0; at + STAMP_BYTES <= body.length; at += STAMP_INTERVAL_BYTES) {
    body.writeUInt32LE(stamp, at);
  }
  return body;
}

function bodyOf(range: ObjectRange, index: number): Buffer {
  range.pattern ??= randomBytes(range.size + BODY_COUNT);
  const start = index % BODY_COUNT;
  return range.pattern.subarray(start, start + range.size);
}

function times<T>(count: number, create: () => T): T[] {
  return Array.from({ length: count }, create);
}
