/**
 * A random read/write workload that records the outcome of every operation. Each object has a
 * single writer, so a stale read is detected immediately.
 *
 * Some operations use a short timeout, which leaves their outcome indeterminate. All others must
 * succeed: faults may add latency but must not cause errors.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { ClusterClient } from "../../../client/cluster-client.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import {
  createPrng,
  forkPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
} from "../../../cluster/base/prng.ts";
import { MAX_OBJECT_SIZE, MAX_OPERATION_BYTES } from "../../../cluster/message/osd-op.ts";
import { type Mutation, randomMutation } from "./object-mutation.ts";
import { type Content, describeContent, ObjectRecord } from "./object-record.ts";

const WRITERS = 8;
const OBJECTS_PER_WRITER = 12;
const READ_RATIO = 0.2;
const SHORT_TIMEOUT_RATIO = 0.05;
const MAX_SHORT_TIMEOUT_MS = 200;
/** The limit is generous, because it only determines how long a failing test takes. */
const MAX_POLLS = 6_000;
const POLL_MS = 20;

export interface ObjectLoadOptions {
  readonly client: ClusterClient;
  readonly pool: PoolId;
  /** Accept FULL errors, which must leave the object unchanged. */
  readonly mayBeFull?: boolean;
}

export class ObjectLoad {
  readonly records = new Map<string, ObjectRecord>();
  readonly pool: PoolId;
  readonly #options: ObjectLoadOptions;
  readonly #running: readonly Promise<void>[];
  #acknowledgedCount = 0;
  #rejectedCount = 0;
  #isStopping = false;
  #failure: unknown;

  constructor(options: ObjectLoadOptions) {
    this.#options = options;
    this.pool = options.pool;
    const prng = createPrng(1);
    this.#running = Array.from({ length: WRITERS }, (_, writer) =>
      this.#run(writer, forkPrng(prng)).catch((error: unknown) => {
        this.#failure ??= error;
      }),
    );
  }

  /** Writes rejected with FULL. */
  get rejectedCount(): number {
    return this.#rejectedCount;
  }

  /** Waits for `more` further writes to be acknowledged. */
  async untilAcknowledged(more: number): Promise<void> {
    const count = this.#acknowledgedCount + more;
    await this.until(`${more} more writes`, () => this.#acknowledgedCount >= count);
  }

  /** Waits for a condition. Throws as soon as the workload fails. */
  async until(what: string, condition: () => boolean): Promise<void> {
    // Count polls rather than elapsed time, so that a stall of this process causes no timeout.
    for (let polls = 0; polls < MAX_POLLS; polls++) {
      if (this.#failure !== undefined) throw this.#failure;
      if (condition()) return;
      await delay(POLL_MS);
    }
    throw new Error(
      `timed out waiting for ${what} after ${this.#acknowledgedCount} acknowledged writes`,
    );
  }

  /** Stops the workload and waits for operations in flight. */
  async end(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#running);
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #run(writer: number, prng: Prng): Promise<void> {
    const names = Array.from({ length: OBJECTS_PER_WRITER }, (_, index) => `${writer}-${index}`);
    for (const name of names) this.records.set(name, new ObjectRecord());
    while (!this.#isStopping && this.#failure === undefined) {
      const name = assertDefined(names[randomInt(prng, OBJECTS_PER_WRITER)], "one of the names");
      const record = assertDefined(this.records.get(name), "its record");
      if (randomChance(prng, READ_RATIO)) await this.#read(name, record);
      else await this.#write(name, record, prng);
    }
  }

  async #read(name: string, record: ObjectRecord): Promise<void> {
    expectPossible(name, record, await readContent(this.#options.client, this.pool, name));
  }

  async #write(name: string, record: ObjectRecord, prng: Prng): Promise<void> {
    const mutation = randomMutation(prng, record.possible);
    const usesDefaultTimeout = !randomChance(prng, SHORT_TIMEOUT_RATIO);
    const shortTimeoutMs = randomBetween(prng, 1, MAX_SHORT_TIMEOUT_MS);
    try {
      const isDone = await this.#operate(
        name,
        mutation,
        usesDefaultTimeout ? undefined : shortTimeoutMs,
      );
      if (!isDone) return;
    } catch (error) {
      if (usesDefaultTimeout || !isClusterError(error, "TIMEOUT")) throw error;
      record.recordIndeterminate(mutation.effect);
      return;
    }
    record.recordAcknowledged(mutation.effect);
    this.#acknowledgedCount += 1;
  }

  /** Returns false if the write was rejected with FULL. */
  async #operate(
    object: string,
    { steps, data }: Mutation,
    timeoutMs: number | undefined,
  ): Promise<boolean> {
    const { client, pool, mayBeFull = false } = this.#options;
    const options = timeoutMs === undefined ? { data } : { data, timeoutMs };
    const result = await client.operate({ pool, object }, steps, options);
    if (result.type === "done") return true;
    const { code, detail } = result.failure;
    if (code !== "FULL" || !mayBeFull) {
      throw new Error(`${steps[0]?.type} of ${object} failed: ${code}, ${detail}`);
    }
    this.#rejectedCount += 1;
    return false;
  }
}

export async function readContent(
  client: ClusterClient,
  pool: PoolId,
  object: string,
): Promise<Content> {
  const length = Math.min(MAX_OBJECT_SIZE, MAX_OPERATION_BYTES);
  const result = await client.operate({ pool, object }, [{ type: "read", offset: 0, length }]);
  if (result.type === "done") return result.data;
  if (result.failure.code === "NOT_FOUND") return undefined;
  throw new Error(`${object} cannot be read: ${result.failure.code}, ${result.failure.detail}`);
}

export function expectPossible(name: string, record: ObjectRecord, content: Content): void {
  if (record.isPossible(content)) return;
  const expected = record.possible.map(describeContent).join(" or ");
  throw new Error(`${name} is ${describeContent(content)}, and should be ${expected}`);
}
