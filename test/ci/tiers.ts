/** Determines which mutants' killers `npm test` and the gate run. */
import { readFileSync } from "node:fs";
import type { TestKiller } from "../campaigns/mutants/mutant.ts";
import { canFormTitle, listFragments } from "../campaigns/mutants/test-titles.ts";
import { findFileStage, type Inventory, listSuites, selectSuites } from "./suites.ts";

/** The start of a test or suite that needs more than Linux, such as root or KELP_LONG. */
const CONDITION = /\.(?:skip|skipIf|runIf)\((?!process\.platform === "linux"\))/;

export const isInNpmTest = (path: string): boolean => !/\.\w+\.test\.ts$/.test(path);

export function isInGate(path: string): boolean {
  const stage = findFileStage(path);
  return stage === undefined || stage.isGate === true;
}

/** Returns the statements that start with a CONDITION. Relies on the formatter's indentation. */
export function extractConditionalTests(source: string): string {
  const lines: string[] = [];
  let openIndent: number | undefined;
  for (const line of source.split("\n")) {
    const indent = line.search(/\S/);
    if (CONDITION.test(line)) openIndent ??= indent;
    if (openIndent !== undefined) lines.push(line);
    if (indent === openIndent && line.endsWith(";")) openIndent = undefined;
  }
  return lines.join("\n");
}

function mayBeSkipped({ test, title }: TestKiller): boolean {
  const source = readFileSync(test, "utf8");
  if (!CONDITION.test(source)) return false;
  return canFormTitle(listFragments(extractConditionalTests(source)), title);
}

/** Returns percentages of all mutants. No seed counts for `npm test`, which shortens its seeds. */
export function computeKillerShares(inventory: Inventory): { npmTest: number; gate: number } {
  const killers = inventory.mutants.map(({ killedBy }) => killedBy);
  const files = killers.flatMap((killer) =>
    "test" in killer && !mayBeSkipped(killer) ? [killer.test] : [],
  );
  const gateSuites = selectSuites(listSuites(inventory, false), ["gate"]).map(({ name }) => name);
  const seeds = killers.filter(
    (killer) =>
      "seed" in killer && gateSuites.includes(`simulations/${killer.scenario}/${killer.seed}`),
  );
  return {
    npmTest: (100 * files.filter(isInNpmTest).length) / killers.length,
    gate: (100 * (files.filter(isInGate).length + seeds.length)) / killers.length,
  };
}
