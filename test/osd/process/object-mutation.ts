/** Random object mutations, each with its steps and its expected effect. */
import { type Prng, randomBetween, randomBytes, randomPick } from "../../../cluster/base/prng.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import type { Content, Effect } from "./object-record.ts";

export interface Mutation {
  readonly steps: readonly ObjectStep[];
  readonly data: Uint8Array;
  readonly effect: Effect;
}

/** Covers inline objects and objects of several 256 KiB extents. */
const SIZES = [
  [1, 200],
  [1, 200],
  [1_000, 30_000],
  [1_000, 30_000],
  [200_000, 600_000],
] as const;
/** Approximate size above which an object is rewritten instead of extended. */
const MAX_OBJECT_BYTES = 1 << 20;
const NO_BYTES = new Uint8Array();

export function randomMutation(prng: Prng, possible: readonly Content[]): Mutation {
  const sizes = possible.map((content) => content?.byteLength ?? 0);
  const kinds = [writeFull, append, overwrite];
  if (Math.max(...sizes) > MAX_OBJECT_BYTES) return writeFull(prng);
  // Remove an object only if it is known to exist.
  if (!possible.includes(undefined)) kinds.push(remove);
  return randomPick(prng, kinds)(prng, Math.min(...sizes));
}

function writeFull(prng: Prng): Mutation {
  const data = randomData(prng);
  return {
    steps: [{ type: "writeFull", length: data.byteLength }],
    data,
    effect: () => data,
  };
}

function append(prng: Prng): Mutation {
  const data = randomData(prng);
  return {
    steps: [{ type: "append", length: data.byteLength }],
    data,
    effect: (content = NO_BYTES) => applyWrite(content, content.byteLength, data),
  };
}

/** May write past the end, leaving a zero-filled gap. */
function overwrite(prng: Prng, size: number): Mutation {
  const data = randomData(prng);
  const offset = randomBetween(prng, 0, size + 100);
  return {
    steps: [{ type: "write", offset, length: data.byteLength }],
    data,
    effect: (content = NO_BYTES) => applyWrite(content, offset, data),
  };
}

function remove(): Mutation {
  return { steps: [{ type: "remove" }], data: NO_BYTES, effect: () => undefined };
}

function applyWrite(content: Uint8Array, offset: number, data: Uint8Array): Uint8Array {
  const result = new Uint8Array(Math.max(content.byteLength, offset + data.byteLength));
  result.set(content);
  result.set(data, offset);
  return result;
}

function randomData(prng: Prng): Uint8Array {
  const [min, max] = randomPick(prng, SIZES);
  return randomBytes(prng, randomBetween(prng, min, max));
}
