/**
 * Compiles a rule for the SIMD kernel. Each step carries its effective settings, so the kernel does
 * not deal with tunables or `set_` steps.
 */

import { type CrushMap, OPCODE, type RuleStep } from "../map/types.ts";
import { NO_ITEM } from "../mapper/choose.ts";

/** First word of a step, followed by argument, replicas, tries, leafTries, varyR and stable. */
const KIND = { take: 0, emit: 1, firstn: 2, indep: 3, end: 4 } as const;

interface Settings {
  tries: number;
  /** The value of set_chooseleaf_tries, or 0 if the rule has not set it. */
  leafTries: number;
  localTries: number;
  fallbackTries: number;
  varyR: number;
  stable: number;
}

/** Returns undefined if the rule uses local retries, which the kernel does not support. */
export function simdProgram(
  map: CrushMap,
  ruleId: number,
  resultMax: number,
  typeOf: (item: number) => number,
): Int32Array | undefined {
  const { tunables, rules } = map;
  const settings: Settings = {
    tries: tunables.chooseTotalTries + 1,
    leafTries: 0,
    localTries: tunables.chooseLocalTries,
    fallbackTries: tunables.chooseLocalFallbackTries,
    varyR: tunables.chooseleafVaryR,
    stable: tunables.chooseleafStable,
  };
  const words: number[] = [];
  for (const step of rules[ruleId]?.steps ?? []) {
    const { op, arg1 } = step;
    if (op === OPCODE.take) {
      if (typeOf(arg1) !== NO_ITEM) words.push(KIND.take, arg1, 0, 0, 0, 0, 0);
    } else if (op === OPCODE.emit) {
      words.push(KIND.emit, 0, 0, 0, 0, 0, 0);
    } else if (isChoice(op)) {
      if (settings.localTries > 0 || settings.fallbackTries > 0) return undefined;
      words.push(...encodeChoose(step, settings, resultMax, tunables.chooseleafDescendOnce));
    } else {
      applySetting(settings, step);
    }
  }
  words.push(KIND.end, 0, 0, 0, 0, 0, 0);
  return Int32Array.from(words);
}

function isChoice(op: number): boolean {
  return (
    op === OPCODE.chooseFirstn ||
    op === OPCODE.chooseIndep ||
    op === OPCODE.chooseleafFirstn ||
    op === OPCODE.chooseleafIndep
  );
}

function encodeChoose(
  { op, arg1, arg2 }: RuleStep,
  settings: Settings,
  resultMax: number,
  descendOnce: number,
): number[] {
  const { tries, varyR, stable } = settings;
  const firstn = op === OPCODE.chooseFirstn || op === OPCODE.chooseleafFirstn;
  const toLeaf = op === OPCODE.chooseleafFirstn || op === OPCODE.chooseleafIndep;
  const triesIfUnset = firstn && descendOnce === 0 ? tries : 1;
  const leafTries = settings.leafTries > 0 ? settings.leafTries : triesIfUnset;
  const replicas = arg1 > 0 ? arg1 : arg1 + resultMax;
  return [
    firstn ? KIND.firstn : KIND.indep,
    arg2,
    replicas,
    tries,
    toLeaf ? leafTries : 0,
    varyR,
    stable,
  ];
}

function applySetting(settings: Settings, { op, arg1 }: RuleStep): void {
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
