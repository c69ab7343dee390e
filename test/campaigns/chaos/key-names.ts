/**
 * Chooses keys for the workload. Clients move to a new generation of keys every 30 seconds. This
 * keeps histories short enough to check, and leaves old data in place so that its loss can be
 * detected. Half of the keys are never deleted, because a delete with an unknown outcome would
 * excuse a lost write.
 */
import { type Prng, randomChance, randomInt } from "../../../cluster/base/prng.ts";

export const GENERATION_MS = 30_000;
const KEYS = 10;
const OLD_SHARE = 0.2;

export interface ChosenKey {
  readonly name: string;
  /** Keys of earlier generations are only read. */
  readonly isOld: boolean;
  readonly mayDelete: boolean;
}

export function chooseKey(prng: Prng, nowMs: number): ChosenKey {
  const newest = Math.floor(nowMs / GENERATION_MS);
  const isOld = newest > 0 && randomChance(prng, OLD_SHARE);
  const generation = isOld ? randomInt(prng, newest) : newest;
  const index = randomInt(prng, KEYS);
  return { name: nameOf(generation, index), isOld, mayDelete: index % 2 === 1 };
}

/** Returns every key that may have been used by `nowMs`. */
export function keysUntil(nowMs: number): string[] {
  const count = Math.floor(nowMs / GENERATION_MS) + 1;
  return Array.from({ length: count * KEYS }, (_, index) =>
    nameOf(Math.floor(index / KEYS), index % KEYS),
  );
}

/** Returns the prefix shared by all keys of the same generation. */
export function prefixOf(name: string): string {
  return name.slice(0, name.indexOf("-") + 1);
}

/** Returns the position of a key in the result of `keysUntil`. */
export function ordinalOf(name: string): number {
  const [generation, index] = name.slice(1).split("-");
  return Number(generation) * KEYS + Number(index);
}

function nameOf(generation: number, index: number): string {
  return `g${generation}-${index}`;
}
