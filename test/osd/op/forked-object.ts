/** An in-memory object whose forks are compared with separate, ordinary objects. */
import { expect } from "vitest";
import { concatBytes, EMPTY_BYTES, equalBytes } from "../../../cluster/base/bytes.ts";
import { decodeForks, FORK_ATTRIBUTE, NO_SLOT } from "../../../cluster/message/fork-index.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { objectChange } from "../../../osd/types/object-change.ts";
import {
  applyChange,
  EMPTY_OBJECT,
  type FakeObject,
  fakeStore,
  planFake,
  VERSION,
} from "./fake-object.ts";

export class ForkedObject {
  stored: FakeObject | undefined;
  readonly models = new Map<number, FakeObject>();
  isNearlyFull = false;
  /** The I/O of the last operation. */
  cost = { reads: 0, writtenBytes: 0 };

  constructor(data: Uint8Array) {
    this.stored = { ...EMPTY_OBJECT, data };
    this.models.set(0, this.stored);
  }

  get storedBytes(): number {
    return this.stored?.data.byteLength ?? 0;
  }

  get usedSlots(): number {
    const forks = [...decodeForks(this.stored?.attributes.get(FORK_ATTRIBUTE), this.storedBytes)];
    return new Set([NO_SLOT, ...forks.flatMap(({ slots }) => [...slots])]).size - 1;
  }

  /** Runs the steps on the stored object only. */
  async operate(steps: readonly ObjectStep[], payload = EMPTY_BYTES) {
    const store = fakeStore(this.stored ?? EMPTY_OBJECT);
    const readParts: typeof store.readParts = (...args) => {
      this.cost.reads += 1;
      return store.readParts(...args);
    };
    this.cost = { reads: 0, writtenBytes: 0 };
    const options = { payload, store: { readParts }, isNearlyFull: this.isNearlyFull };
    const plan = await planFake(this.stored, steps, options);
    if (plan.type !== "change") return plan;
    // Fails if the change is too large to replicate.
    encode(objectChange, { version: VERSION, ...plan.change });
    this.stored = applyChange(this.stored, plan.change, plan.payload);
    this.cost.writtenBytes = concatBytes(...plan.payload).byteLength;
    return plan;
  }

  /** Changes a fork and its model, or creates them from `source`. Returns the code of a failure. */
  async change(id: number, source: number, steps: readonly ObjectStep[], payload = EMPTY_BYTES) {
    const first: ObjectStep =
      source === id ? { type: "useFork", id } : { type: "createFork", id, source };
    const plan = await this.operate([first, ...steps], payload);
    if (plan.type === "failed") return plan.failure.code;
    let model = this.models.get(source);
    const expected = await planFake(model, steps, { payload });
    if (expected.type === "change") model = applyChange(model, expected.change, expected.payload);
    if (model === undefined) this.models.delete(id);
    else this.models.set(id, model);
    return undefined;
  }

  write(id: number, source: number, offset: number, data: Uint8Array) {
    return this.change(id, source, [{ type: "write", offset, length: data.byteLength }], data);
  }

  remove(id: number) {
    return this.change(id, id, [{ type: "remove" }]);
  }

  async verify(ids: Iterable<number> = this.models.keys(), offset = 0, length = 8 << 20) {
    for (const id of ids) {
      const plan = await this.operate([
        { type: "useFork", id },
        { type: "read", offset, length },
      ]);
      const expected = this.models.get(id)?.data.subarray(offset, offset + length);
      const isEqual =
        plan.type === "read" && expected && equalBytes(concatBytes(...plan.data), expected);
      expect(isEqual, `fork ${id}`).toBe(true);
    }
  }
}
