/**
 * Reference model of the planner: applies steps directly to a plain object and ignores all limits.
 */
import { concatBytes, equalBytes, fromHex, toHex } from "../../../cluster/base/bytes.ts";
import {
  isSameVersion,
  type ObjectVersion,
  VERSION_ZERO,
} from "../../../cluster/message/object-version.ts";
import type { ObjectStep, OperationFailure, StepResult } from "../../../cluster/message/osd-op.ts";
import { isMutation } from "../../../osd/op/plan.ts";
import { type FakeObject, removeRange, VERSION } from "./fake-object.ts";

type State = {
  data: Uint8Array;
  attributes: Map<string, Uint8Array>;
  omapEntries: Map<string, Uint8Array>;
};

const blank = (): State => ({
  data: new Uint8Array(0),
  attributes: new Map(),
  omapEntries: new Map(),
});

export type ModelOutcome =
  | { object: FakeObject | undefined; results: StepResult[]; data: Uint8Array[] }
  | { code: OperationFailure; step: number };

export function runModel(
  before: FakeObject | undefined,
  steps: readonly ObjectStep[],
  payload: Uint8Array,
): ModelOutcome {
  const isChange = isMutation(steps, new Map());
  const model = new ObjectModel(before, payload, isChange);
  const results: StepResult[] = [];
  for (const [index, step] of steps.entries()) {
    const result = model.run(step);
    if (typeof result === "string") return { code: result, step: index };
    results.push(result ?? { type: "done" });
  }
  return { object: model.object, results, data: model.read };
}

class ObjectModel {
  readonly read: Uint8Array[] = [];
  readonly #version: ObjectVersion;
  #payload: Uint8Array;
  object: State | undefined;

  readonly #isChange: boolean;

  constructor(before: FakeObject | undefined, payload: Uint8Array, isChange: boolean) {
    this.#isChange = isChange;
    this.#version = before === undefined ? VERSION_ZERO : VERSION;
    this.#payload = payload;
    this.object = before && {
      data: before.data,
      attributes: new Map(before.attributes),
      omapEntries: new Map(before.omapEntries),
    };
  }

  run(step: ObjectStep): StepResult | OperationFailure | undefined {
    const { object } = this;
    switch (step.type) {
      case "assertExists":
        return object === undefined ? "NOT_FOUND" : undefined;
      case "assertAbsent":
        return object === undefined ? undefined : "EXISTS";
      case "assertVersion":
        return isSameVersion(this.#version, step.version) ? undefined : "MISMATCH";
      case "assertMinSize":
        if (object === undefined) return "NOT_FOUND";
        return object.data.length < step.size ? "MISMATCH" : undefined;
      case "compareAttribute":
        return isSame(object?.attributes.get(step.name), step.value) ? undefined : "MISMATCH";
      case "compareOmapValue":
        return isSame(object?.omapEntries.get(toHex(step.key)), step.value)
          ? undefined
          : "MISMATCH";
      case "create":
        if (step.isExclusive && object !== undefined) return "EXISTS";
        this.#getOrCreate();
        return undefined;
      case "write":
        this.#write(step.offset, step.length);
        return undefined;
      case "writeFull":
        this.#getOrCreate().data = new Uint8Array(0);
        this.#write(0, step.length);
        return undefined;
      case "append":
        this.#write(this.#getOrCreate().data.byteLength, step.length);
        return undefined;
      case "setAttributes":
        for (const [name, value] of step.attributes)
          this.#getOrCreate().attributes.set(name, value);
        this.#getOrCreate();
        return undefined;
      case "setOmapValues":
        for (const { key, value } of step.entries)
          this.#getOrCreate().omapEntries.set(toHex(key), value);
        this.#getOrCreate();
        return undefined;
    }
    return object === undefined ? "NOT_FOUND" : this.#runOn(object, step);
  }

  #runOn(object: State, step: ObjectStep): StepResult | OperationFailure | undefined {
    switch (step.type) {
      case "read": {
        if (this.#isChange) return "INVALID";
        const bytes = object.data.subarray(step.offset, step.offset + step.length);
        this.read.push(bytes);
        return { type: "data", length: bytes.byteLength };
      }
      case "stat":
        return { type: "stat", size: object.data.byteLength, version: this.#version };
      case "getAttributes":
        return { type: "attributes", attributes: new Map(object.attributes) };
      case "getOmapValues": {
        const keys = step.keys.filter((key) => object.omapEntries.has(toHex(key)));
        return {
          type: "entries",
          entries: keys.map((key) => entryOf(object, toHex(key))),
          isComplete: true,
        };
      }
      case "getRange": {
        const others = new Map(object.omapEntries);
        removeRange(others, step);
        const keys = [...object.omapEntries.keys()].filter((key) => !others.has(key)).sort();
        const entries = keys.slice(0, step.limit).map((key) => entryOf(object, key));
        return { type: "entries", entries, isComplete: keys.length <= step.limit };
      }
      case "zero":
        object.data = object.data.map((byte, at) =>
          at >= step.offset && at < step.offset + step.length ? 0 : byte,
        );
        return undefined;
      case "truncate":
        object.data = concatBytes(object.data, new Uint8Array(step.size)).subarray(0, step.size);
        return undefined;
      case "remove":
        this.object = undefined;
        return undefined;
      case "removeAttributes":
        for (const name of step.names) object.attributes.delete(name);
        return undefined;
      case "removeOmapKeys":
        for (const key of step.keys) object.omapEntries.delete(toHex(key));
        return undefined;
      case "removeRange":
        removeRange(object.omapEntries, step);
        return undefined;
    }
    throw new Error(`the reference model does not implement ${step.type}`);
  }

  #getOrCreate(): State {
    this.object ??= blank();
    return this.object;
  }

  #write(offset: number, length: number): void {
    const object = this.#getOrCreate();
    const bytes = this.#payload.subarray(0, length);
    this.#payload = this.#payload.subarray(length);
    if (length === 0) return;
    const data = new Uint8Array(Math.max(object.data.byteLength, offset + length));
    data.set(object.data);
    data.set(bytes, offset);
    object.data = data;
  }
}

function entryOf({ omapEntries }: State, key: string): { key: Uint8Array; value: Uint8Array } {
  return { key: fromHex(key) as Uint8Array, value: omapEntries.get(key) as Uint8Array };
}

function isSame(left: Uint8Array | undefined, right: Uint8Array | undefined): boolean {
  if (left === undefined || right === undefined) return left === right;
  return equalBytes(left, right);
}
