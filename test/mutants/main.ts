/** npm run mutants -- [NAME...]. Exits with 0 only if every selected mutant is killed. */
import { Command } from "commander";
import { present } from "../../cluster/base/assert.ts";
import { parseCount } from "../support/run-options.ts";
import { MUTANTS } from "./catalog.ts";
import type { Mutant } from "./mutant.ts";
import { Sandbox } from "./sandbox.ts";
import { runKiller } from "./verdict.ts";

const command = new Command("npm run mutants --")
  .description("Injects each bug of the catalog and checks that the tests detect it.")
  .argument("[name...]", "run only the mutants whose name contains one of these")
  .option("--test <path>", "run these tests instead of the recorded killer")
  .option("--scenario <name>", "run this simulation instead of the recorded killer")
  .option("--seed <n>", "first seed for --scenario", parseCount, 1)
  .parse();
const { test, scenario, seed } = command.opts<{ test?: string; scenario?: string; seed: number }>();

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
const sandbox = new Sandbox(".");
process.once("exit", () => sandbox.remove());
process.once("SIGINT", () => process.exit(130));

print(`compiling ${mutants.length} mutants`);
const overlays = await sandbox.compile(mutants).catch((error) => command.error(error.message));
const counts = { killed: 0, survived: 0, invalid: 0 };
for (const [index, mutant] of mutants.entries()) {
  const overlay = present(overlays.get(mutant), mutant.name);
  const { status, detail } = await runKiller(sandbox, overlay, selectKiller(mutant));
  counts[status] += 1;
  print(`[${index + 1}/${mutants.length}] ${status} ${mutant.name}\n    ${detail}`);
  if (status === "survived") print(`    untested invariant: ${mutant.invariant}`);
}
print(`mutants: ${counts.killed} killed, ${counts.survived} survived, ${counts.invalid} invalid`);
process.exitCode = counts.killed === mutants.length ? 0 : 1;
