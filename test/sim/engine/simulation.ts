/**
 * Runs one simulation. A scenario creates the nodes and a workload, the nemesis injects faults, and
 * after healing the system must converge. The outcome and the trace depend only on the scenario and
 * the seed. The approach follows FoundationDB's simulator and TigerBeetle's VOPR.
 *
 *   |<----------- faultPhaseMs (random) --------->|<------ at most CONVERGE_MS ------>|
 *   build   workload and nemesis run              heal, stop workload    converged    check
 */
import { assert } from "../../../cluster/base/assert.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import { createPrng, forkPrng, type Prng, randomBetween } from "../../../cluster/base/prng.ts";
import type { Registry } from "../../../cluster/wire/registry.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { SimDisk } from "./disk.ts";
import type { ClockSkew } from "./incarnation.ts";
import type { TypedMessage } from "./link.ts";
import { Nemesis, type NetworkControls } from "./nemesis.ts";
import { SimNetwork } from "./network.ts";
import { type Boot, type SimNode, SimProcess } from "./process.ts";
import { Scheduler } from "./scheduler.ts";
import { SimStreamNetwork, type StreamFaults } from "./stream-network.ts";
import {
  describeSwarm,
  drawSwarm,
  type Fault,
  type SwarmConfig,
  type SwarmScale,
} from "./swarm.ts";
import { Trace, type TraceOptions } from "./trace.ts";

/** Virtual time allowed for convergence after healing. */
const CONVERGE_MS = 60_000;
/** A run with this many events is assumed to be livelocked. */
const MAX_EVENTS = 20_000_000;
const MAX_CLOCK_START_MS = 1_000_000;
const MAX_WALL_OFFSET_MS = 10_000;

export interface Scenario extends SwarmScale {
  readonly name: string;
  /** One line, shown by `--help`. */
  readonly description: string;
  /** The faults that the system must tolerate. No others are injected. */
  readonly tolerates: readonly Fault[];
  /** Replaces CONVERGE_MS, for a scenario that injects its own faults after healing. */
  readonly convergeMs?: number;
  /** Replaces MAX_EVENTS. */
  readonly maxEvents?: number;
  build(simulation: Simulation): Workload;
}

export interface Workload {
  /** Called at the moment of healing. From then on, the workload must issue no new operations. */
  finish?(): void;
  /**
   * Polled after every event, so it must be cheap. Convergence also requires all nodes to be
   * running.
   */
  isConverged(): boolean;
  /** Called once if convergence is overdue. Returns the extra time that this run is known to need. */
  extraConvergeMs?(): number;
  /** Checks the final state and calls `simulation.reportViolation` for each failure. */
  check?(): void;
}

export type Outcome = "passed" | "correctness" | "crash" | "liveness";

export interface SimulationResult {
  readonly outcome: Outcome;
  /** The violation or exception. Empty if the run passed. */
  readonly reason: string;
  readonly scenario: string;
  readonly seed: number;
  /** The parameters and faults drawn from the seed, formatted for the failure report. */
  readonly choices: readonly string[];
  readonly digest: string;
  readonly eventCount: number;
  readonly virtualMs: number;
  /** The last lines of the trace, if the run failed. */
  readonly tail: readonly string[];
}

export class Simulation {
  readonly scheduler = new Scheduler();
  readonly trace: Trace;
  /** Reserved for the scenario's own random choices. */
  readonly prng: Prng;
  readonly seed: number;
  readonly #scenario: Scenario;
  readonly #config: SwarmConfig;
  readonly #networkPrng: Prng;
  readonly #processPrng: Prng;
  readonly #nemesisPrng: Prng;
  readonly #networks: NetworkControls[] = [];
  readonly #processes: SimNode[] = [];
  readonly #parameters: string[] = [];
  #isHealed = false;
  #failure: { readonly outcome: Outcome; readonly reason: string } | undefined;

  constructor(seed: number, scenario: Scenario, options: TraceOptions) {
    assert(
      Number.isSafeInteger(seed) && seed >= 0,
      `seed must be a non-negative integer, got ${seed}`,
    );
    this.seed = seed;
    this.#scenario = scenario;
    const root = createPrng(seed);
    this.trace = new Trace(options);
    this.#config = drawSwarm(forkPrng(root), scenario.tolerates, scenario);
    this.prng = forkPrng(root);
    this.#networkPrng = forkPrng(root);
    this.#processPrng = forkPrng(root);
    this.#nemesisPrng = forkPrng(root);
  }

  /**
   * Draws a scenario parameter from `min` to `max` inclusive, and records it for the failure
   * report.
   */
  choose(what: string, min: number, max: number): number {
    const size = randomBetween(this.prng, min, max);
    this.#parameters.push(`${what} ${size}`);
    return size;
  }

  network<Message extends TypedMessage>(registry: Registry<Message>): SimNetwork<Message> {
    const { scheduler, trace } = this;
    const prng = forkPrng(this.#networkPrng);
    const faults = this.#config.network;
    const network = new SimNetwork({ scheduler, prng, registry, trace, faults });
    this.#networks.push(network);
    return network;
  }

  /** Creates a byte-stream network, for processes that run the production transport. */
  streamNetwork({
    maxSegmentBytes,
    resetsOnReboot = false,
  }: Pick<StreamFaults, "maxSegmentBytes"> & {
    readonly resetsOnReboot?: boolean;
  }): SimStreamNetwork {
    const { scheduler, trace } = this;
    const prng = forkPrng(this.#networkPrng);
    const faults = { ...this.#config.network, maxSegmentBytes };
    const network = new SimStreamNetwork({ scheduler, prng, trace, faults, resetsOnReboot });
    this.#networks.push(network);
    return network;
  }

  /** Returns whether this kind of fault is enabled in this run. */
  hasFault(fault: Fault): boolean {
    return this.#config.faults.has(fault);
  }

  /**
   * Adds a node that starts with the run. The scenario can use the result to inject its own faults.
   */
  process<Message extends TypedMessage>(options: {
    readonly name: PeerName;
    readonly network?: SimNetwork<Message>;
    readonly streams?: SimStreamNetwork;
    readonly boot: Boot<Message>;
  }): SimNode {
    const { scheduler, trace } = this;
    const { name } = options;
    const prng = forkPrng(this.#processPrng);
    const disk = new SimDisk({
      scheduler,
      prng: forkPrng(prng),
      trace,
      faults: this.#config.disk,
      name,
    });
    const process = new SimProcess({
      ...options,
      disk,
      scheduler,
      trace,
      skew: this.#drawSkew(prng),
      prng,
      onError: (error) => this.reportCrash(error),
    });
    this.#processes.push(process);
    scheduler.after(0, () => process.start());
    return process;
  }

  /** True once the fault phase has ended. */
  readonly isHealed = (): boolean => this.#isHealed;

  /** Runs `inject` after an exponential delay, unless the fault phase has ended by then. */
  scheduleFault(meanMs: number, inject: () => void): void {
    this.scheduler.after(randomExponential(this.prng, meanMs), () => {
      if (!this.#isHealed) inject();
    });
  }

  /** Like `scheduleFault`, but repeats until the fault phase ends. */
  repeatFault(meanMs: number, inject: () => void): void {
    this.scheduleFault(meanMs, () => {
      inject();
      this.repeatFault(meanMs, inject);
    });
  }

  /** Writes the run's counters, such as "3 elections", to the trace as its summary line. */
  recordSummary(counters: readonly string[]): void {
    this.trace.record(this.scheduler.nowMs, "sim", "done", counters.join(", "));
  }

  /** Reports a safety violation. The first failure ends the run. */
  readonly reportViolation = (reason: string): void => this.#fail("correctness", reason);

  /** Reports a missed deadline. */
  reportLivenessFailure(reason: string): void {
    this.#fail("liveness", reason);
  }

  /** Reports an unexpected exception in simulated code. */
  reportCrash(error: unknown): void {
    this.#fail("crash", error instanceof Error ? (error.stack ?? error.message) : String(error));
  }

  async run(): Promise<SimulationResult> {
    await withRejectionHandler(
      (error) => this.reportCrash(error),
      () => this.#runPhases(),
    );
    return {
      outcome: this.#failure?.outcome ?? "passed",
      reason: this.#failure?.reason ?? "",
      scenario: this.#scenario.name,
      seed: this.seed,
      choices: [`sizes    ${this.#parameters.join(", ")}`, ...describeSwarm(this.#config)],
      digest: this.trace.digest(),
      eventCount: this.scheduler.eventCount,
      virtualMs: this.scheduler.nowMs,
      tail: this.#failure === undefined ? [] : this.trace.tail(),
    };
  }

  async #runPhases(): Promise<void> {
    const workload = this.#scenario.build(this);
    const nemesis = new Nemesis({
      scheduler: this.scheduler,
      prng: this.#nemesisPrng,
      config: this.#config,
      nodes: this.#processes,
      networks: this.#networks,
    });
    nemesis.start();
    const { faultPhaseMs } = this.#config;
    await this.#runUntil(() => false, faultPhaseMs);
    if (this.#failure !== undefined) return;
    this.trace.record(this.scheduler.nowMs, "nemesis", "heal", "everything");
    nemesis.heal();
    this.#isHealed = true;
    workload.finish?.();
    const isConverged = (): boolean =>
      workload.isConverged() && this.#processes.every(({ isRunning }) => isRunning);
    const { convergeMs = CONVERGE_MS } = this.#scenario;
    const deadlineMs = faultPhaseMs + convergeMs;
    let stopReason = await this.#runUntil(isConverged, deadlineMs);
    const extraMs = stopReason === "done" ? 0 : (workload.extraConvergeMs?.() ?? 0);
    if (extraMs > 0) stopReason = await this.#runUntil(isConverged, deadlineMs + extraMs);
    if (stopReason === "done") workload.check?.();
    else this.#fail("liveness", `not converged within ${convergeMs + extraMs} ms of healing`);
  }

  async #runUntil(isDone: () => boolean, limitMs: number): Promise<"done" | "limit" | "idle"> {
    const { maxEvents = MAX_EVENTS } = this.#scenario;
    const until = (): boolean => {
      if (this.scheduler.eventCount >= maxEvents) {
        this.#fail("liveness", `livelock: exceeded ${maxEvents} events`);
      }
      return this.#failure !== undefined || isDone();
    };
    try {
      return await this.scheduler.run(until, limitMs);
    } catch (error) {
      this.reportCrash(error);
      return "done";
    }
  }

  #fail(outcome: Outcome, reason: string): void {
    if (this.#failure !== undefined) return;
    this.#failure = { outcome, reason };
    this.trace.record(this.scheduler.nowMs, "sim", outcome, reason.split("\n", 1)[0] ?? "");
  }

  #drawSkew(prng: Prng): ClockSkew {
    const { maxDriftPpm } = this.#config;
    return {
      startMs: randomBetween(prng, 0, MAX_CLOCK_START_MS),
      driftPpm: randomBetween(prng, -maxDriftPpm, maxDriftPpm),
      wallOffsetMs: randomBetween(prng, -MAX_WALL_OFFSET_MS, MAX_WALL_OFFSET_MS),
    };
  }
}

/**
 * Must not be called concurrently, because it takes over the process's unhandled-rejection handler.
 */
export function runSimulation(
  seed: number,
  scenario: Scenario,
  options: TraceOptions = {},
): Promise<SimulationResult> {
  return new Simulation(seed, scenario, options).run();
}

/**
 * Runs `body` with `handle` as the only listener for unhandled rejections. A rejection that would
 * kill a real daemon then fails the simulation instead of the test runner.
 */
async function withRejectionHandler(
  handle: (error: unknown) => void,
  body: () => Promise<void>,
): Promise<void> {
  const others = process.listeners("unhandledRejection");
  process.removeAllListeners("unhandledRejection");
  process.on("unhandledRejection", handle);
  try {
    await body();
  } finally {
    process.off("unhandledRejection", handle);
    for (const other of others) process.on("unhandledRejection", other);
  }
}
