/**
 * Generates random compound operations: lists of steps (sub-operations, Ceph's OSDOp). Most are
 * small; a few exceed the inline data limit or the extent size. All written data contains a unique
 * token, so a read identifies the write it came from.
 */
import { utf8 } from "../../../cluster/base/bytes.ts";
import { type Prng, randomBetween, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { ObjectVersion } from "../../../cluster/message/object-version.ts";
import { MAX_OBJECT_SIZE, type ObjectStep } from "../../../cluster/message/osd-op.ts";
import type { ModelOperation } from "./object-model.ts";

/** What a client last saw of an object. It is used to generate conditions that can succeed. */
export interface LastSeen {
  readonly version: ObjectVersion | undefined;
  /** The value of the "writer" attribute, which most mutations set. */
  readonly writer: string | undefined;
}

const WRITER = "writer";
const NAMES = ["a", "b", "c"] as const;
const KEYS = ["k1", "k2", "k3", "k4", "k5"] as const;
const MAX_OFFSET = 40;
const READ_CHANCE = 0.35;
const REMOVE_CHANCE = 0.08;
const CONDITION_CHANCE = 0.25;
const LARGE_CHANCE = 0.02;
/** Sizes above the inline data limit, and above the extent size. */
const LARGE_SIZES = [17_000, 17_000, 270_000];

const READ_ALL: readonly ObjectStep[] = [
  { type: "stat" },
  { type: "getAttributes" },
  { type: "getRange", from: utf8(""), until: undefined, limit: 100 },
  { type: "read", offset: 0, length: MAX_OBJECT_SIZE },
];

export const FULL_READ: ModelOperation = { steps: READ_ALL, payload: "", isMutation: false };

export const READ_WITHOUT_OMAP: ModelOperation = {
  ...FULL_READ,
  steps: READ_ALL.filter(({ type }) => type !== "getRange"),
};
export const REMOVAL: ModelOperation = {
  steps: [{ type: "remove" }],
  payload: "",
  isMutation: true,
};

/** Returns an operation that an erasure-coded pool supports. */
export function randomImmutableOperation(prng: Prng, token: string): ModelOperation {
  if (randomChance(prng, READ_CHANCE)) return READ_WITHOUT_OMAP;
  return randomChance(prng, 0.4) ? REMOVAL : randomCreate(prng, token, false);
}

export function randomCreate(prng: Prng, token: string, isNewName: boolean): ModelOperation {
  const length = randomChance(prng, LARGE_CHANCE) ? 70_001 : randomBetween(prng, 0, MAX_OFFSET);
  const steps: ObjectStep[] = [
    { type: "writeFull", length, isNewName },
    { type: "setAttributes", attributes: new Map([[WRITER, utf8(token)]]) },
  ];
  if (!isNewName) steps.unshift({ type: "assertAbsent" });
  return { steps, payload: "".padEnd(length, `<${token}>`), isMutation: true };
}

/** `token` must be unique to this operation. */
export function randomOperation(prng: Prng, token: string, lastSeen: LastSeen): ModelOperation {
  if (randomChance(prng, READ_CHANCE))
    return randomChance(prng, 0.7) ? FULL_READ : partialRead(prng);
  const steps: ObjectStep[] = [];
  const payload: string[] = [];
  if (randomChance(prng, CONDITION_CHANCE)) steps.push(randomCondition(prng, lastSeen));
  // Mutations do not read object data, because the PG log does not keep it for retried requests.
  if (randomChance(prng, 0.6)) steps.push(...READ_ALL.slice(0, randomBetween(prng, 1, 3)));
  if (randomChance(prng, REMOVE_CHANCE)) steps.push({ type: "remove" });
  else {
    const count = randomPick(prng, [1, 1, 1, 2, 3]);
    for (let index = 0; index < count; index++) {
      const change = randomPick(prng, CHANGES)(prng, `<${token}>`);
      steps.push(change.step);
      payload.push(change.text ?? "");
    }
    if (randomChance(prng, 0.6)) {
      steps.push({ type: "setAttributes", attributes: new Map([[WRITER, utf8(token)]]) });
    }
    if (randomChance(prng, 0.1)) steps.push({ type: "getAttributes" });
  }
  return { steps, payload: payload.join(""), isMutation: true };
}

/** Returns a write above the inline data limit. A few are too large for the journal. */
export function randomExtentWrite(prng: Prng, token: string): ModelOperation {
  const length = randomChance(prng, LARGE_CHANCE) ? 140_000 : randomBetween(prng, 1_100, 9_000);
  const steps: ObjectStep[] = [{ type: randomPick(prng, ["writeFull", "append"]), length }];
  return { steps, payload: "".padEnd(length, `<${token}>`), isMutation: true };
}

/** Extracts the "writer" attribute from step results, if it is present. */
export function findWriter(results: readonly string[]): string | undefined {
  for (const result of results) {
    const found = /(?:^| )writer=(\S+)/.exec(result)?.[1];
    if (found !== undefined) return found;
  }
  return undefined;
}

interface Change {
  readonly step: ObjectStep;
  /** The step's payload. */
  readonly text?: string;
}

const CHANGES: readonly ((prng: Prng, text: string) => Change)[] = [
  (prng, token) => {
    const text = randomPayload(prng, token);
    return { step: { type: "writeFull", length: text.length }, text };
  },
  (prng, token) => {
    const text = randomPayload(prng, token);
    const offset = randomBetween(prng, 0, MAX_OFFSET);
    return { step: { type: "write", offset, length: text.length }, text };
  },
  (_, text) => ({ step: { type: "append", length: text.length }, text }),
  (_, text) => ({ step: { type: "append", length: text.length }, text }),
  (prng) => ({ step: { type: "truncate", size: randomBetween(prng, 0, MAX_OFFSET) } }),
  (prng) => {
    const [offset, length] = [randomBetween(prng, 0, MAX_OFFSET), randomBetween(prng, 1, 10)];
    return { step: { type: "zero", offset, length } };
  },
  (prng, token) => {
    const attributes = new Map([[randomPick(prng, NAMES), utf8(token)]]);
    return { step: { type: "setAttributes", attributes } };
  },
  (prng) => ({ step: { type: "removeAttributes", names: [randomPick(prng, NAMES)] } }),
  (prng, token) => ({ step: { type: "setOmapValues", entries: [randomEntry(prng, token)] } }),
  (prng, token) => {
    const entries = [randomEntry(prng, token), randomEntry(prng, `${token}.`)];
    return { step: { type: "setOmapValues", entries } };
  },
  (prng) => ({ step: { type: "removeOmapKeys", keys: [randomKey(prng)] } }),
  (prng) => ({ step: { type: "removeRange", from: randomKey(prng), until: randomKey(prng) } }),
  (prng) => ({ step: { type: "create", isExclusive: randomChance(prng, 0.7) } }),
];

function randomCondition(prng: Prng, { version, writer }: LastSeen): ObjectStep {
  const value = writer === undefined ? undefined : utf8(writer);
  const conditions: ObjectStep[] = [
    { type: "assertExists" },
    { type: "assertAbsent" },
    { type: "compareAttribute", name: WRITER, value },
    { type: "compareOmapValue", key: randomKey(prng), value: undefined },
  ];
  if (version !== undefined) conditions.push({ type: "assertVersion", version });
  return randomPick(prng, conditions);
}

function partialRead(prng: Prng): ModelOperation {
  const steps: ObjectStep[] = [
    { type: "stat" },
    {
      type: "read",
      offset: randomBetween(prng, 0, MAX_OFFSET),
      length: randomBetween(prng, 1, 60),
    },
    { type: "getOmapValues", keys: [randomKey(prng), utf8("none")] },
    { type: "getRange", from: randomKey(prng), until: undefined, limit: 1 },
  ];
  return { steps, payload: "", isMutation: false };
}

function randomPayload(prng: Prng, token: string): string {
  if (!randomChance(prng, LARGE_CHANCE)) return token;
  const size = randomPick(prng, LARGE_SIZES);
  return token.repeat(Math.ceil(size / token.length)).slice(0, size);
}

function randomEntry(prng: Prng, token: string): { key: Uint8Array; value: Uint8Array } {
  return { key: randomKey(prng), value: utf8(token) };
}

function randomKey(prng: Prng): Uint8Array {
  return utf8(randomPick(prng, KEYS));
}
