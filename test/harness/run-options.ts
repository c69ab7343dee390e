/** Command-line option parsers shared by the simulator, fuzzer, chaos and mutant runners. */
import { InvalidArgumentError } from "commander";

export const SEED_BOUND = 2 ** 32;

export function randomSeed(): number {
  return Math.floor(Math.random() * SEED_BOUND);
}

export function parseCount(text: string): number {
  const value = Number(text);
  if (/^\d+$/.test(text) && Number.isSafeInteger(value)) return value;
  throw new InvalidArgumentError("Expected a non-negative integer.");
}

export function parseMinutes(text: string): number {
  const value = Number(text);
  if (value > 0) return value;
  throw new InvalidArgumentError("Expected a positive number.");
}
