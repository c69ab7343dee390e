/**
 * npm run sim -- [--scenario NAME] [--seed N] [--seeds COUNT] [--trace] [--minutes M]
 *
 * Replays one seed, or runs many until one fails or the time limit is reached. A failure prints the
 * end of the trace, the configuration and a replay command.
 *
 * Exit codes: 0 passed, 1 correctness, 2 usage, 3 crash, 4 liveness.
 */

import { Command, CommanderError, InvalidArgumentError, Option } from "commander";
import { parseCount, parseMinutes, randomSeed, SEED_BOUND } from "../harness/run-options.ts";
import { backup } from "./backup/backup.ts";
import { capacity } from "./capacity/capacity.ts";
import { cluster, clusterOnFiles } from "./cluster/cluster.ts";
import { grayFailure } from "./cluster/gray-failure.ts";
import { controllers } from "./controller/controllers.ts";
import { INJECTED_BUGS } from "./demo/protocol.ts";
import { replicatedCounter } from "./demo/replicated-counter.ts";
import {
  type Outcome,
  runSimulation,
  type Scenario,
  type SimulationResult,
} from "./engine/simulation.ts";
import { erasureInMemory } from "./erasure/erasure.ts";
import { fileErasure, fileErasureInMemory } from "./fs/erasure.ts";
import { fileSystems, fileSystemsInMemory } from "./fs/file-systems.ts";
import { fileLocks, fileLocksOnCluster } from "./fs/locks.ts";
import { fileSystemSnapshots } from "./fs/snapshots.ts";
import { fileWrites, fileWritesOnCluster } from "./fs/writes.ts";
import { gatewayAccess } from "./gateway/access.ts";
import { gateway, gatewayInMemory, gatewayWithConversions } from "./gateway/gateway.ts";
import { history, historyOnCluster } from "./gateway/history/history.ts";
import { listings } from "./listings/listings.ts";
import { monitors } from "./monitor/monitors.ts";
import { ensemble } from "./paxos/ensemble.ts";
import { plainSites, sites } from "./sites/sites.ts";
import { transport } from "./transport/transport.ts";
import { volumeHistory, volumes, volumesInMemory } from "./volumes/volumes.ts";
import { YEAR_SCENARIOS } from "./year/scenarios.ts";

const COUNTER = replicatedCounter();
const SCENARIOS: readonly Scenario[] = [
  COUNTER,
  ...INJECTED_BUGS.map((bug) => replicatedCounter(bug)),
  transport(),
  ensemble(),
  ensemble({ losesDisks: true }),
  monitors(),
  monitors({ reconfigures: true }),
  controllers(),
  cluster(),
  clusterOnFiles(),
  cluster({ hasSplits: true }),
  cluster({ hasSplits: true, isErasureCoded: true }),
  erasureInMemory(),
  listings(),
  grayFailure(),
  capacity(),
  gateway(),
  gatewayInMemory(),
  gatewayWithConversions(),
  gatewayAccess(),
  history(),
  historyOnCluster(),
  sites(),
  plainSites(),
  volumes(),
  volumesInMemory(),
  volumeHistory(),
  fileSystems(),
  fileSystemsInMemory(),
  fileSystemSnapshots(),
  fileLocks(),
  fileLocksOnCluster(),
  fileWrites(),
  fileWritesOnCluster(),
  fileErasure(),
  fileErasureInMemory(),
  backup(),
  ...YEAR_SCENARIOS,
];

const EXIT_CODES: Readonly<Record<Outcome, number>> = {
  passed: 0,
  correctness: 1,
  crash: 3,
  liveness: 4,
};
const USAGE_EXIT_CODE = 2;
const PROGRESS_MS = 200;
const PLAIN_PROGRESS_MS = 10_000;

interface Arguments {
  readonly scenario: Scenario;
  readonly seed?: number;
  readonly seeds?: number;
  readonly minutes?: number;
  readonly trace?: true;
}

async function main(argv: readonly string[]): Promise<number> {
  const command = new Command("npm run sim --")
    .description("Run deterministic cluster simulations: replay one seed or search many.")
    .addOption(
      new Option("--scenario <name>", scenarioNames())
        .argParser(parseScenario)
        .default(COUNTER, COUNTER.name),
    )
    .option("--seed <n>", "seed to replay, or the first seed with --seeds", parseCount)
    .option(
      "--seeds <count>",
      "number of seeds to run (default: 1 with --seed, otherwise 100)",
      parseCount,
    )
    .option("--minutes <m>", "run seeds for this many minutes", parseMinutes)
    .option("--trace", "print the full trace")
    .exitOverride();
  try {
    command.parse(argv, { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : USAGE_EXIT_CODE;
    throw error;
  }
  const failure = await searchSeeds(command.opts<Arguments>());
  return failure === undefined ? 0 : EXIT_CODES[failure.outcome];
}

/** Runs consecutive seeds and returns the first failure. */
async function searchSeeds({
  scenario,
  trace,
  ...limits
}: Arguments): Promise<SimulationResult | undefined> {
  const first = limits.seed ?? randomSeed();
  const deadlineMs = performance.now() + (limits.minutes ?? Number.POSITIVE_INFINITY) * 60_000;
  const isTimed = limits.minutes !== undefined && limits.seeds === undefined;
  const count = limits.seeds ?? (isTimed ? SEED_BOUND : limits.seed === undefined ? 100 : 1);
  const options = trace ? { sink: (line: string) => print(`${line}\n`) } : {};
  const progress = new Progress(scenario, isTimed ? undefined : count);
  for (let index = 0; index < count && performance.now() < deadlineMs; index++) {
    const result = await runSimulation(first + index, scenario, options);
    if (result.outcome !== "passed") {
      progress.clear();
      if (!trace) print(`${result.tail.join("\n")}\n`);
      print(describeFailure(result));
      return result;
    }
    progress.passed(result);
  }
  progress.finish();
  return undefined;
}

/** Updates one line in place on a terminal, and otherwise prints a line periodically. */
class Progress {
  readonly #scenario: Scenario;
  readonly #total: number | undefined;
  readonly #startedAtMs = performance.now();
  readonly #isTerminal = process.stdout.isTTY;
  #printedAtMs = this.#startedAtMs;
  #seedCount = 0;
  #eventCount = 0;
  #last: SimulationResult | undefined;

  constructor(scenario: Scenario, total: number | undefined) {
    this.#scenario = scenario;
    this.#total = total;
  }

  passed(result: SimulationResult): void {
    this.#seedCount += 1;
    this.#eventCount += result.eventCount;
    this.#last = result;
    const nowMs = performance.now();
    if (nowMs - this.#printedAtMs < (this.#isTerminal ? PROGRESS_MS : PLAIN_PROGRESS_MS)) return;
    this.#printedAtMs = nowMs;
    this.clear();
    print(this.#line() + (this.#isTerminal ? "" : "\n"));
  }

  clear(): void {
    if (this.#isTerminal) print("\r\x1b[K");
  }

  finish(): void {
    this.clear();
    const digest = this.#seedCount === 1 ? `, digest ${this.#last?.digest}` : "";
    print(`${this.#line()}, all passed${digest}\n`);
  }

  #line(): string {
    const of = this.#total === undefined ? "" : ` of ${this.#total}`;
    const seconds = (performance.now() - this.#startedAtMs) / 1000;
    const rate = Math.round(this.#eventCount / seconds);
    const done = `${this.#scenario.name}: ${this.#seedCount}${of} seeds`;
    return `${done}, latest ${this.#last?.seed}, ${rate} events/s`;
  }
}

function describeFailure(result: SimulationResult): string {
  const { outcome, reason, scenario, seed, choices, digest } = result;
  const replay = `npm run sim -- --scenario ${scenario} --seed ${seed} --trace`;
  return [
    "",
    `${outcome.toUpperCase()} in scenario ${scenario}, seed ${seed}: ${reason}`,
    "",
    ...choices.map((choice) => `  ${choice}`),
    `  digest   ${digest}`,
    "",
    `replay with   ${replay}`,
    "",
  ].join("\n");
}

function scenarioNames(): string {
  return SCENARIOS.map(({ name, description }) => `${name}: ${description}`).join("; ");
}

function parseScenario(name: string): Scenario {
  const scenario = SCENARIOS.find((each) => each.name === name);
  if (scenario !== undefined) return scenario;
  throw new InvalidArgumentError(
    `Choose one of: ${SCENARIOS.map((each) => each.name).join(", ")}.`,
  );
}

function print(text: string): void {
  process.stdout.write(text);
}

process.exitCode = await main(process.argv.slice(2));
