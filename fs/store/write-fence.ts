/**
 * Keeps a write that has timed out from executing after a later one (invariant F6).
 *
 * Each write is conditional on a counter in an attribute of its object, which is normally absent.
 * After a timeout, the next operation on that object first increments the counter. Unlike
 * blocklisting the client, this affects no other object. The forks of an object share its counter.
 */

import type { ObjectAddress, OperateOptions } from "../../client/cluster-client.ts";
import { type ForkAddress, formatFork } from "../../client/forks.ts";
import type { OperationResult } from "../../client/pg-queue.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { decode, encode, u53 } from "../../cluster/wire/codec.ts";
import { checkResult, readAttributes, type StoreClient } from "./objects.ts";
import { parseObjectName } from "./schema.ts";

const ATTRIBUTE = "fence";
/** Beyond this many objects with timed-out writes, the whole client is fenced instead. */
const MAX_UNSETTLED_OBJECTS = 10_000;
const MAX_CACHED_COUNTERS = 1_000;

export class WriteFence {
  readonly #client: StoreClient;
  readonly #onOverflow: (error: unknown) => void;
  /** The highest counter that a timed-out write expects, by object name. */
  readonly #unsettled = new Map<string, number>();
  /** The unsettled objects that hold the data of extents. */
  readonly #unsettledData = new Map<string, ObjectAddress>();
  readonly #counters = new Map<string, number>();

  constructor(client: StoreClient, onOverflow: (error: unknown) => void) {
    this.#client = client;
    this.#onOverflow = onOverflow;
  }

  /** Whether no timed-out write can still execute. */
  get isSettled(): boolean {
    return this.#unsettled.size === 0;
  }

  /** Writes a new object or fork. After a timeout, do not use or delete it until the next open. */
  create(address: ForkAddress, steps: readonly ObjectStep[], options: OperateOptions) {
    return this.#send(address, undefined, steps, options);
  }

  /** The steps must fail if the object is missing, because a deleted object has no counter. */
  async write(address: ObjectAddress, steps: readonly ObjectStep[], data = EMPTY_BYTES) {
    for (;;) {
      await this.settle(address);
      const counter = this.#counters.get(address.object) ?? 0;
      const result = await this.#send(address, counter, [expectCounter(counter), ...steps], {
        data,
      });
      if (!isFenced(result)) return result;
      const stored = (await readAttributes(this.#client, address))?.get(ATTRIBUTE);
      if (this.#counters.size >= MAX_CACHED_COUNTERS) this.#counters.clear();
      this.#counters.set(address.object, stored ? decode(u53, stored) : 0);
    }
  }

  /** Cancels the object's timed-out writes, unless they have executed. */
  async settle(address: ObjectAddress): Promise<void> {
    const counter = this.#unsettled.get(address.object);
    if (counter === undefined) return;
    const result = await this.#client.operate(address, [
      expectCounter(counter),
      { type: "assertExists" },
      { type: "setAttributes", attributes: new Map([[ATTRIBUTE, encode(u53, counter + 1)]]) },
    ]);
    if (!isFenced(result)) checkResult(result, "NOT_FOUND");
    if (this.#unsettled.get(address.object) !== counter) return;
    this.#unsettled.delete(address.object);
    this.#unsettledData.delete(address.object);
  }

  /** Settles the timed-out writes to the data of all extents. */
  async settleData(): Promise<void> {
    for (const address of this.#unsettledData.values()) await this.settle(address);
  }

  /** `counter` is undefined if the steps create the object. */
  async #send(
    address: ForkAddress,
    counter: number | undefined,
    steps: readonly ObjectStep[],
    options: OperateOptions,
  ) {
    try {
      return await this.#client.operate(address, steps, options);
    } catch (error) {
      if (!isClusterError(error, "TIMEOUT")) throw error;
      // A creation ignores the counter, so settling another fork must not count as canceling it.
      const object = counter === undefined ? formatFork(address) : address.object;
      this.#unsettled.set(object, Math.max(counter ?? 0, this.#unsettled.get(object) ?? 0));
      if (counter !== undefined && parseObjectName(object)?.kind === "data")
        this.#unsettledData.set(object, address);
      if (this.#unsettled.size > MAX_UNSETTLED_OBJECTS) this.#onOverflow(error);
      throw error;
    }
  }
}

function expectCounter(counter: number): ObjectStep {
  const value = counter === 0 ? undefined : encode(u53, counter);
  return { type: "compareAttribute", name: ATTRIBUTE, value };
}

function isFenced(result: OperationResult): boolean {
  return (
    result.type === "failed" && result.failure.code === "MISMATCH" && result.failure.step === 0
  );
}
