/**
 * npm run zkdiff -- [--seed N] [--seeds COUNT] [--steps COUNT] [--size 1|3] [--subject NAME]
 * [--all]
 *
 * Runs the differential test and prints the first difference as a minimal script; --all continues
 * after it. Exit codes: 0 no difference, 1 differences found, 2 usage error.
 */

import { existsSync } from "node:fs";
import { Command, CommanderError, Option } from "commander";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { APACHE_REFERENCE, INTEROP_SETTINGS, KELP } from "../../harness/cluster/server-kind.ts";
import { libraryPath } from "../../harness/java-libraries.ts";
import { parseCount, randomSeed } from "../../harness/run-options.ts";
import { Differential } from "./differential.ts";
import { type Target, targetOf } from "./script-run.ts";

const SUBJECTS = { kelp: KELP, apache: APACHE_REFERENCE };
const USAGE_EXIT_CODE = 2;

interface Arguments {
  readonly seed: number;
  readonly seeds: number;
  readonly steps: number;
  readonly size: "1" | "3";
  readonly subject: keyof typeof SUBJECTS;
  readonly all?: true;
}

async function main(argv: readonly string[]): Promise<number> {
  const command = new Command("npm run zkdiff --")
    .description("Sends the same requests to Apache ZooKeeper and Kelp and compares the responses.")
    .option("--seed <n>", "the first seed", parseCount, randomSeed())
    .option("--seeds <count>", "number of seeds", parseCount, 100)
    .option("--steps <count>", "steps per seed", parseCount, 150)
    .addOption(new Option("--size <n>", "servers on each side").choices(["1", "3"]).default("1"))
    .addOption(
      new Option("--subject <name>", "server to compare with Apache ZooKeeper")
        .choices(Object.keys(SUBJECTS))
        .default("kelp"),
    )
    .option("--all", "continue after a difference")
    .exitOverride();
  try {
    command.parse(argv, { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : USAGE_EXIT_CODE;
    throw error;
  }
  return (await compare(command.opts<Arguments>())) === 0 ? 0 : 1;
}

/**
 * Counts the seeds that differ. Both sides restart after each, because their state has diverged.
 */
async function compare({ seed, seeds, all, ...options }: Arguments): Promise<number> {
  const end = seed + seeds;
  let failures = 0;
  for (let next = seed; next < end;) {
    const { found, checked } = await compareUntil(next, end, options);
    next += checked;
    if (found) failures += 1;
    if (found && all !== true) break;
  }
  return failures;
}

/** Starts both sides and runs seeds until the first difference. */
async function compareUntil(
  from: number,
  end: number,
  { steps, size, subject }: Pick<Arguments, "steps" | "size" | "subject">,
): Promise<{ readonly found: boolean; readonly checked: number }> {
  const kinds = [APACHE_REFERENCE, SUBJECTS[subject]];
  const jars = libraryPath("zookeeper");
  if (!existsSync(jars)) throw new Error(`${jars} is missing; see docs/internals/testing.md`);
  const started: Ensemble[] = [];
  try {
    for (const kind of kinds) {
      started.push(
        await Ensemble.start({ kind, size: size === "1" ? 1 : 3, settings: INTEROP_SETTINGS }),
      );
    }
    const [reference, other] = started.map(targetOf) as [Target, Target];
    const differential = new Differential({ reference, subject: other });
    for (let seed = from; seed < end; seed++) {
      const found = await differential.check(seed, { stepCount: steps });
      print(found === undefined ? `seed ${seed}: both agree\n` : `${found.text}\n\n`);
      if (found !== undefined) return { found: true, checked: seed + 1 - from };
    }
    return { found: false, checked: end - from };
  } catch (error) {
    for (const { kind, members } of started) {
      for (const { address, daemon } of members)
        print(`${kind.name} (${address}): ${daemon.outputTail}\n`);
    }
    throw error;
  } finally {
    for (const ensemble of started) await ensemble.close();
  }
}

function print(text: string): void {
  process.stdout.write(text);
}

process.exitCode = await main(process.argv.slice(2));
