/** npm run mutants -- [NAME...]. Exits with 0 only if every selected mutant is killed. */

import { availableParallelism } from "node:os";
import { Command } from "commander";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { parseCount } from "../../harness/run-options.ts";
import { MUTANTS } from "./catalog.ts";
import type { Mutant } from "./mutant.ts";
import { type Overlay, Sandbox } from "./sandbox.ts";
import { runKiller } from "./verdict.ts";

const MAX_SANDBOXES = 8;

const command = new Command("npm run mutants --")
  .description("Injects each bug of the catalog and checks that the tests detect it.")
  .argument("[name...]", "run only the mutants whose name contains one of these")
  .option("--check-types", "only check that the mutants have no type errors")
  .option("--test <path>", "run these tests instead of the recorded killer")
  .option("--scenario <name>", "run this simulation instead of the recorded killer")
  .option("--seed <n>", "first seed for --scenario", parseCount, 1)
  .parse();
const { checkTypes, test, scenario, seed } = command.opts<{
  checkTypes?: true;
  test?: string;
  scenario?: string;
  seed: number;
}>();

function selectMutants(names: readonly string[]): readonly Mutant[] {
  const unknown = names.find((part) => !MUTANTS.some(({ name }) => name.includes(part)));
  if (unknown !== undefined) command.error(`no mutant name contains "${unknown}"`);
  return MUTANTS.filter(({ name }) => names.length === 0 || names.some((n) => name.includes(n)));
}

function selectKiller(mutant: Mutant): Mutant["killedBy"] {
  if (test !== undefined) return { test, title: "" };
  return scenario === undefined ? mutant.killedBy : { scenario, seed };
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

const mutants = selectMutants(command.args);
const queue = [...mutants];
const counts = { killed: 0, survived: 0, invalid: 0 };

async function drainQueue(sandbox: Sandbox, overlays: ReadonlyMap<Mutant, Overlay>): Promise<void> {
  for (let mutant = queue.shift(); mutant !== undefined; mutant = queue.shift()) {
    const overlay = assertDefined(overlays.get(mutant), mutant.name);
    const startedAtMs = performance.now();
    const { status, detail } = await runKiller(sandbox, overlay, selectKiller(mutant));
    counts[status] += 1;
    const done = counts.killed + counts.survived + counts.invalid;
    const seconds = ((performance.now() - startedAtMs) / 1000).toFixed(1);
    print(`[${done}/${mutants.length}] ${status} ${mutant.name} (${seconds} s)\n    ${detail}`);
    if (status === "survived") print(`    untested invariant: ${mutant.invariant}`);
  }
  sandbox.remove();
}

const first = Sandbox.fromCheckout(".");
const sandboxes = [first];
process.once("exit", () => {
  for (const sandbox of sandboxes) sandbox.remove();
});
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1));

print(`compiling ${mutants.length} mutants`);
if (checkTypes) {
  await first.checkTypes(mutants).catch((error) => command.error(error.message));
  process.exit(0);
}
const overlays = await first.compile(mutants).catch((error) => command.error(error.message));
const parallelism = Math.min(availableParallelism(), MAX_SANDBOXES, mutants.length);
while (sandboxes.length < parallelism) sandboxes.push(first.clone());
await Promise.all(sandboxes.map((sandbox) => drainQueue(sandbox, overlays)));
print(`mutants: ${counts.killed} killed, ${counts.survived} survived, ${counts.invalid} invalid`);
process.exitCode = counts.killed === mutants.length ? 0 : 1;
