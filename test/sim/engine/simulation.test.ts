import { describe, expect, test } from "vitest";
import { assert } from "../../../cluster/base/assert.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { createPrng } from "../../../cluster/base/prng.ts";
import { record } from "../../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../../cluster/wire/registry.ts";
import { versioned } from "../../../cluster/wire/versioned.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { replicatedCounter } from "../demo/replicated-counter.ts";
import { NO_NETWORK_FAULTS } from "./channel.ts";
import { NO_DISK_FAULTS } from "./disk.ts";
import { type SimEnv, sleep } from "./process.ts";
import { runSimulation, type Scenario, type Simulation, type Workload } from "./simulation.ts";
import {
  describeSwarm,
  drawSwarm,
  FAULT_EVENTS,
  FAULTS,
  type Fault,
  type SwarmConfig,
} from "./swarm.ts";
import { Trace } from "./trace.ts";

const registry = createRegistry({ ping: { id: 0x0100, body: versioned(1, record({})) } });
type Env = SimEnv<MessageOf<typeof registry>>;

/** A scenario with a single process, no faults and, by default, no checks. */
function scenarioOf(
  boot: (env: Env, simulation: Simulation) => void | Promise<void>,
  workload: Partial<Workload> = {},
): Scenario {
  return {
    name: "test",
    description: "",
    tolerates: [],
    build(simulation) {
      const network = simulation.network(registry);
      const name = peerName("osd.0");
      simulation.process({ name, network, boot: (env) => boot(env, simulation) });
      return { isConverged: () => true, ...workload };
    },
  };
}

describe("a run", () => {
  test("passes if no check fails", async () => {
    const scenario = scenarioOf(() => {});
    const result = await runSimulation(1, scenario);
    expect(result).toMatchObject({ outcome: "passed", reason: "", seed: 1, tail: [] });
  });

  test.each<{ what: string; outcome: string; reason: string; scenario: Scenario }>([
    {
      what: "an assertion fails in a process",
      outcome: "crash",
      reason: "boom",
      scenario: scenarioOf((env) => {
        env.clock.after(50, () => assert(false, "boom"));
      }),
    },
    {
      what: "asynchronous code of a process throws",
      outcome: "crash",
      reason: "boom",
      scenario: scenarioOf(async (env) => {
        await sleep(env, 50);
        throw new TypeError("boom");
      }),
    },
    {
      what: "a promise rejection is unhandled",
      outcome: "crash",
      reason: "boom",
      scenario: scenarioOf((env) => {
        void sleep(env, 50).then(() => assert(false, "boom"));
      }),
    },
    {
      what: "an invariant is violated",
      outcome: "correctness",
      reason: "two leaders",
      scenario: scenarioOf((env, simulation) => {
        env.clock.after(50, () => simulation.reportViolation("two leaders"));
      }),
    },
    {
      what: "the workload does not converge",
      outcome: "liveness",
      reason: "not converged",
      scenario: scenarioOf(() => {}, { isConverged: () => false }),
    },
  ])("fails if $what", async ({ outcome, reason, scenario }) => {
    const result = await runSimulation(1, scenario);
    expect(result.outcome).toBe(outcome);
    expect(result.reason).toContain(reason);
    expect(result.tail.at(-1)).toMatch(new RegExp(`sim +${outcome} .*${reason}`));
  });

  test("fails if the final check fails", async () => {
    const simulations: Simulation[] = [];
    const scenario = scenarioOf((_, simulation) => void simulations.push(simulation), {
      check: () => simulations[0]?.reportViolation("an object is lost"),
    });
    expect(await runSimulation(1, scenario)).toMatchObject({
      outcome: "correctness",
      reason: "an object is lost",
    });
  });

  test("reports only the first failure", async () => {
    const scenario = scenarioOf((_, simulation) => {
      simulation.reportViolation("first");
      simulation.reportViolation("second");
    });
    expect((await runSimulation(1, scenario)).reason).toBe("first");
  });

  test("runs the final check after the workload has converged", async () => {
    const calls: string[] = [];
    let isOver = false;
    let isIdle = false;
    const scenario = scenarioOf(
      async (env) => {
        while (!isOver) await sleep(env, 100);
        await sleep(env, 5_000);
        isIdle = true;
      },
      {
        finish() {
          isOver = true;
          calls.push("finish");
        },
        isConverged: () => isIdle,
        check: () => void calls.push("check"),
      },
    );
    const result = await runSimulation(1, scenario);
    expect(result.outcome).toBe("passed");
    expect(calls).toEqual(["finish", "check"]);
  });
});

describe("the trace of a seed", () => {
  // A different digest means that recorded seeds may no longer replay the same runs. Update these
  // values only for a change to the simulator or the demo. They must not depend on the machine or
  // the Node.js version.
  test.each([
    { seed: 11, digest: "ca0e26f32c4939c8" },
    { seed: 12, digest: "6d92a557787c2a18" },
  ])("has digest $digest on every machine: seed $seed", async ({ seed, digest }) => {
    expect((await runSimulation(seed, replicatedCounter())).digest).toBe(digest);
  });

  test("is unaffected by extra draws from a process's own PRNG", async () => {
    const boot = async (env: Env, simulation: Simulation, extraDraws: number): Promise<void> => {
      for (let count = 0; count < extraDraws; count++) randomExponential(env.prng, 1);
      simulation.trace.record(simulation.scheduler.nowMs, "config", "", String(env.clock.nowMs()));
    };
    const run = (extraDraws: number) =>
      runSimulation(
        3,
        scenarioOf((env, simulation) => boot(env, simulation, extraDraws)),
      );
    expect((await run(0)).digest).toBe((await run(7)).digest);
  });
});

type Line = readonly [timeMs: number, source: string, kind: string, detail: string];

function digestOf(...lines: Line[]): string {
  const trace = new Trace();
  for (const line of lines) trace.record(...line);
  return trace.digest();
}

describe("a trace's digest", () => {
  const line: Line = [12.5, "osd.1", "deliver", "<- mon.0 accept"];

  test.each<{ what: string; other: Line[] }>([
    { what: "the time", other: [[12.500000001, "osd.1", "deliver", "<- mon.0 accept"]] },
    { what: "the source", other: [[12.5, "osd.2", "deliver", "<- mon.0 accept"]] },
    { what: "the kind", other: [[12.5, "osd.1", "drop", "<- mon.0 accept"]] },
    { what: "the detail", other: [[12.5, "osd.1", "deliver", "<- mon.0 accepted"]] },
    { what: "field boundaries", other: [[12.5, "osd.1d", "eliver", "<- mon.0 accept"]] },
    { what: "the number of records", other: [line, line] },
  ])("depends on $what", ({ other }) => {
    expect(digestOf(...other)).not.toBe(digestOf(line));
  });

  test("depends on the order", () => {
    const next: Line = [12.5, "osd.2", "crash", ""];
    expect(digestOf(line, next)).not.toBe(digestOf(next, line));
  });

  test("is the same on every machine", () => {
    expect(digestOf(line, [1e9 / 3, "client.0", "info", "größer ✓"])).toBe("bbcf498116c9a3b1");
  });
});

describe("a trace's text", () => {
  test.each([0, 1, 3, 4, 10])("keeps only the last lines of %i records", (count) => {
    const trace = new Trace({ tailLines: 3 });
    for (let index = 0; index < count; index++) trace.record(0, "a", "k", String(index));
    const lastLines = Array.from({ length: count }, (_, index) => String(index)).slice(-3);
    expect(trace.tail().map((line) => line.split(" ").at(-1))).toEqual(lastLines);
  });
});

const SEEDS = 400;

function draw(seed: number, tolerated: readonly Fault[] = FAULTS): SwarmConfig {
  return drawSwarm(createPrng(seed), tolerated);
}

const configs = Array.from({ length: SEEDS }, (_, seed) => draw(seed));

describe("a swarm configuration", () => {
  test.each(FAULTS)("has %s in about half of the seeds", (fault) => {
    const share = configs.filter(({ faults }) => faults.has(fault)).length / SEEDS;
    expect(share).toBeGreaterThan(0.4);
    expect(share).toBeLessThan(0.6);
  });

  test("is reproducible, and differs between seeds", () => {
    expect(draw(7)).toEqual(draw(7));
    const texts = new Set(configs.map((config) => describeSwarm(config).join("\n")));
    expect(texts.size).toBe(SEEDS);
  });

  test("has an interval for exactly the enabled fault events", () => {
    for (const { faults, intervalMs } of configs) {
      expect([...intervalMs.keys()]).toEqual(FAULT_EVENTS.filter((fault) => faults.has(fault)));
    }
  });

  test("enables only the tolerated faults", () => {
    for (let seed = 0; seed < 50; seed++) {
      const { faults, network, disk, maxDriftPpm, intervalMs } = draw(seed, ["crash", "bit-rot"]);
      expect([...faults].every((fault) => fault === "crash" || fault === "bit-rot")).toBe(true);
      expect(network).toEqual(NO_NETWORK_FAULTS);
      expect({ ...disk, bitRotChance: 0 }).toEqual(NO_DISK_FAULTS);
      expect(maxDriftPpm).toBe(0);
      expect(intervalMs.size).toBeLessThanOrEqual(1);
    }
  });

  test.each<{ fault: Fault; isApplied: (config: SwarmConfig) => boolean }>([
    { fault: "loss", isApplied: ({ network }) => network.lossChance > 0 },
    { fault: "duplication", isApplied: ({ network }) => network.duplicateChance > 0 },
    { fault: "reordering", isApplied: ({ network }) => !network.inOrder },
    { fault: "slow-network", isApplied: ({ network }) => network.tailChance > 0 },
    { fault: "slow-disk", isApplied: ({ disk }) => disk.stallChance > 0 },
    { fault: "disk-errors", isApplied: ({ disk }) => disk.syncErrorChance > 0 },
    { fault: "bit-flips", isApplied: ({ disk }) => disk.bitFlipChance > 0 },
    { fault: "bit-rot", isApplied: ({ disk }) => disk.bitRotChance > 0 },
    { fault: "clock-drift", isApplied: ({ maxDriftPpm }) => maxDriftPpm > 0 },
  ])("applies $fault if and only if it is enabled", ({ fault, isApplied }) => {
    for (const config of configs) expect(isApplied(config)).toBe(config.faults.has(fault));
  });
});
