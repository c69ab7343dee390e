/**
 * The handlers of an operation's steps (Ceph's OSDOps). Data reads and class calls need the store
 * or the class registry and are handled in plan.ts.
 */

import { decodeUtf8Lossy, equalBytes } from "../../cluster/base/bytes.ts";
import { formatVersion, isSameVersion } from "../../cluster/message/object-version.ts";
import {
  MAX_OBJECT_SIZE,
  MAX_OMAP_ENTRIES,
  type ObjectStep,
  type OmapEntry,
  type StepResult,
} from "../../cluster/message/osd-op.ts";
import type { ObjectDraft } from "./object-draft.ts";
import { checkLimit, fail } from "./step-failure.ts";

export type StepType = ObjectStep["type"];
export type StepOf<T extends StepType> = Extract<ObjectStep, { readonly type: T }>;

export type StepHandlers<T extends StepType, Result, Rest extends readonly unknown[] = []> = {
  readonly [K in T]: (draft: ObjectDraft, step: StepOf<K>, ...rest: Rest) => Result;
};

export function hasHandler<T extends StepType>(
  handlers: StepHandlers<T, unknown, never>,
  step: ObjectStep,
): step is StepOf<T> {
  return Object.hasOwn(handlers, step.type);
}

export function callHandler<T extends StepType, Result, Rest extends readonly unknown[]>(
  handlers: StepHandlers<T, Result, Rest>,
  draft: ObjectDraft,
  step: StepOf<T>,
  ...rest: Rest
): Result {
  // TypeScript cannot correlate the step's type with the handler that was looked up by it.
  const handler = handlers[step.type as T] as (
    draft: ObjectDraft,
    step: StepOf<T>,
    ...rest: Rest
  ) => Result;
  return handler(draft, step, ...rest);
}

/** Hands out consecutive slices of an operation's payload to its write steps. */
export class PayloadReader {
  readonly #payload: Uint8Array;
  #offset = 0;

  constructor(payload: Uint8Array) {
    this.#payload = payload;
  }

  take(length: number): Uint8Array {
    const remainingBytes = this.#payload.byteLength - this.#offset;
    if (length > remainingBytes) {
      fail(
        "INVALID",
        `step writes ${length} bytes but only ${remainingBytes} remain in the payload`,
      );
    }
    this.#offset += length;
    return this.#payload.subarray(this.#offset - length, this.#offset);
  }

  finish(): void {
    const remainingBytes = this.#payload.byteLength - this.#offset;
    if (remainingBytes > 0)
      fail("INVALID", `payload has ${remainingBytes} bytes that no step writes`);
  }
}

/** Omap keys are truncated to this length in error messages. */
const MAX_PRINTED_KEY_SIZE = 100;

/** Steps that guard the rest of the operation. A missing object has no xattrs or omap entries. */
export const CONDITION_HANDLERS: StepHandlers<
  | "assertExists"
  | "assertAbsent"
  | "assertVersion"
  | "assertMinSize"
  | "useFork"
  | "compareAttribute"
  | "compareOmapValue",
  void | Promise<void>
> = {
  assertExists: requireExists,
  assertAbsent: requireAbsent,
  useFork: requireExists,
  assertVersion(draft, { version }) {
    if (isSameVersion(draft.version, version)) return;
    const [found, expected] = [draft.version, version].map(formatVersion);
    fail("MISMATCH", `object version is ${found}, expected ${expected}`);
  },
  assertMinSize(draft, { size }) {
    requireExists(draft);
    if (draft.data.size < size)
      fail("MISMATCH", `object has ${draft.data.size} bytes, expected at least ${size}`);
  },
  compareAttribute({ attributes }, { name, value }) {
    requireEqual(`xattr ${JSON.stringify(name)}`, attributes.get(name), value);
  },
  async compareOmapValue({ omap: entries }, { key, value }) {
    const [found] = await entries.getOmapValues([key]);
    const printed = decodeUtf8Lossy(key.subarray(0, MAX_PRINTED_KEY_SIZE));
    requireEqual(`omap key ${JSON.stringify(printed)}`, found, value);
  },
};

export function requireExists({ exists }: ObjectDraft): void {
  if (!exists) fail("NOT_FOUND", "object does not exist");
}

function requireAbsent({ exists }: ObjectDraft): void {
  if (exists) fail("EXISTS", "object already exists");
}

function requireEqual(
  what: string,
  found: Uint8Array | undefined,
  expected: Uint8Array | undefined,
): void {
  if (found === undefined && expected === undefined) return;
  if (found === undefined) fail("MISMATCH", `${what} does not exist`);
  if (expected === undefined) fail("MISMATCH", `${what} already exists`);
  if (!equalBytes(found, expected)) fail("MISMATCH", `${what} has a different value`);
}

/** Steps that read metadata or omap entries. They see the effects of earlier steps. */
export const READ_HANDLERS: StepHandlers<
  "stat" | "getAttributes" | "getOmapValues" | "getRange",
  StepResult | Promise<StepResult>
> = {
  stat(draft) {
    requireExists(draft);
    return { type: "stat", size: draft.data.size, version: draft.version };
  },
  getAttributes(draft) {
    requireExists(draft);
    return { type: "attributes", attributes: draft.attributes };
  },
  async getOmapValues(draft, { keys }) {
    requireExists(draft);
    checkLimit("step too large", keys.length, MAX_OMAP_ENTRIES, "omap entries");
    const values = await draft.omap.getOmapValues(keys);
    const entries: OmapEntry[] = [];
    for (const [index, value] of values.entries()) {
      if (value !== undefined) entries.push({ key: keys[index] as Uint8Array, value });
    }
    return { type: "entries", entries, isComplete: true };
  },
  async getRange(draft, { from, until, limit: maxEntries }) {
    requireExists(draft);
    const range = { from, until, limit: Math.min(maxEntries, MAX_OMAP_ENTRIES) };
    return { type: "entries", ...(await draft.omap.getRange(range)) };
  },
};

type ChangeType =
  | "create"
  | "write"
  | "writeFull"
  | "append"
  | "zero"
  | "truncate"
  | "remove"
  | "createFork"
  | "removeForks"
  | "setAttributes"
  | "removeAttributes"
  | "setOmapValues"
  | "removeOmapKeys"
  | "removeRange";

/** Steps that add something create a missing object. Steps that remove something require it. */
export const CHANGE_HANDLERS: StepHandlers<ChangeType, void, [payload: PayloadReader]> = {
  create(draft, { isExclusive }) {
    if (isExclusive) requireAbsent(draft);
    draft.create();
  },
  write(draft, { offset, length }, payload) {
    checkOffset(offset);
    draft.create();
    draft.data.write(offset, payload.take(length));
  },
  writeFull(draft, { length }, payload) {
    draft.create();
    draft.data.truncate(0);
    draft.data.write(0, payload.take(length));
  },
  append(draft, { length }, payload) {
    draft.create();
    draft.data.write(draft.data.size, payload.take(length));
  },
  zero(draft, { offset, length }) {
    requireExists(draft);
    checkOffset(offset);
    draft.data.zero(offset, length);
  },
  truncate(draft, { size }) {
    requireExists(draft);
    draft.data.truncate(size);
  },
  remove: removeObject,
  // The draft already shows the fork that these steps address. See open-fork.ts.
  createFork: requireExists,
  removeForks: removeObject,
  setAttributes(draft, { attributes }) {
    draft.create();
    draft.setAttributes(attributes);
  },
  removeAttributes(draft, { names }) {
    requireExists(draft);
    draft.setAttributes(names.map((name) => [name, undefined]));
  },
  setOmapValues(draft, { entries }) {
    checkLimit("step too large", entries.length, MAX_OMAP_ENTRIES, "omap entries");
    draft.create();
    for (const { key, value } of entries) draft.omap.set(key, value);
  },
  removeOmapKeys(draft, { keys }) {
    requireExists(draft);
    checkLimit("step too large", keys.length, MAX_OMAP_ENTRIES, "omap entries");
    for (const key of keys) draft.omap.set(key, undefined);
  },
  removeRange(draft, range) {
    requireExists(draft);
    draft.omap.removeRange(range);
  },
};

function removeObject(draft: ObjectDraft): void {
  requireExists(draft);
  draft.remove();
}

export function checkOffset(offset: number): void {
  checkLimit("offset too large", offset, MAX_OBJECT_SIZE);
}
