/**
 * Tunables profiles, named after the Ceph release that introduced each, and the `set_` rule steps
 * that override tunables.
 */
import { OPCODE, type RuleStep, type Tunables } from "./types.ts";

/** As in Ceph, most profiles leave `strawCalcVersion` unchanged. */
export type TunablesProfile = Omit<Tunables, "strawCalcVersion"> & Partial<Tunables>;

const ARGONAUT: TunablesProfile = {
  chooseLocalTries: 2,
  chooseLocalFallbackTries: 5,
  chooseTotalTries: 19,
  chooseleafDescendOnce: 0,
  chooseleafVaryR: 0,
  chooseleafStable: 0,
  allowedBucketAlgs: 22,
};

const BOBTAIL: TunablesProfile = {
  chooseLocalTries: 0,
  chooseLocalFallbackTries: 0,
  chooseTotalTries: 50,
  chooseleafDescendOnce: 1,
  chooseleafVaryR: 0,
  chooseleafStable: 0,
  allowedBucketAlgs: 22,
};

const FIREFLY: TunablesProfile = { ...BOBTAIL, chooseleafVaryR: 1 };
const HAMMER: TunablesProfile = { ...FIREFLY, allowedBucketAlgs: 54 };
const JEWEL: TunablesProfile = { ...HAMMER, chooseleafStable: 1 };

/** The values of tunables that a map does not specify. */
export const LEGACY_TUNABLES: Tunables = { ...ARGONAUT, strawCalcVersion: 0 };

/** Recommended for new maps. */
export const OPTIMAL_TUNABLES: Tunables = { ...JEWEL, strawCalcVersion: 1 };

export const TUNABLES_PROFILES: ReadonlyMap<string, TunablesProfile> = new Map([
  ["legacy", LEGACY_TUNABLES],
  ["argonaut", ARGONAUT],
  ["bobtail", BOBTAIL],
  ["firefly", FIREFLY],
  ["hammer", HAMMER],
  ["jewel", JEWEL],
  ["optimal", OPTIMAL_TUNABLES],
  ["default", OPTIMAL_TUNABLES],
]);

/** The settings in effect at one step of a rule: the tunables, overridden by earlier `set_` steps. */
export interface RuleSettings {
  tries: number;
  /** The value of set_chooseleaf_tries, or 0 if the rule has not set it. */
  leafTries: number;
  localTries: number;
  fallbackTries: number;
  varyR: number;
  stable: number;
}

export function initialSettings(tunables: Tunables): RuleSettings {
  return {
    // The tunable counts retries, whereas set_choose_tries counts tries.
    tries: tunables.chooseTotalTries + 1,
    leafTries: 0,
    localTries: tunables.chooseLocalTries,
    fallbackTries: tunables.chooseLocalFallbackTries,
    varyR: tunables.chooseleafVaryR,
    stable: tunables.chooseleafStable,
  };
}

/** Applies a `set_` step. Other steps and out-of-range arguments are ignored, as in Ceph. */
export function applySetting(settings: RuleSettings, { op, arg1 }: RuleStep): void {
  switch (op) {
    case OPCODE.setChooseTries:
      if (arg1 > 0) settings.tries = arg1;
      return;
    case OPCODE.setChooseleafTries:
      if (arg1 > 0) settings.leafTries = arg1;
      return;
    case OPCODE.setChooseLocalTries:
      if (arg1 >= 0) settings.localTries = arg1;
      return;
    case OPCODE.setChooseLocalFallbackTries:
      if (arg1 >= 0) settings.fallbackTries = arg1;
      return;
    case OPCODE.setChooseleafVaryR:
      if (arg1 >= 0) settings.varyR = arg1;
      return;
    case OPCODE.setChooseleafStable:
      if (arg1 >= 0) settings.stable = arg1;
      return;
  }
}

/** Returns the number of tries to find a device under each bucket that chooseleaf selects. */
export function effectiveLeafTries(
  settings: RuleSettings,
  tunables: Tunables,
  isFirstn: boolean,
): number {
  if (settings.leafTries > 0) return settings.leafTries;
  return isFirstn && tunables.chooseleafDescendOnce === 0 ? settings.tries : 1;
}
