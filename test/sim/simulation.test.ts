import { describe, expect, test } from "vitest";
import { assert } from "../../cluster/base/assert.ts";
import { peerName } from "../../cluster/base/ids.ts";
import { randomExponential } from "../../cluster/base/prng.ts";
import { record } from "../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../cluster/wire/registry.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { replicatedCounter } from "./demo/replicated-counter.ts";
import type { SimEnv } from "./process.ts";
import { runSimulation, type Scenario, type Simulation, type Workload } from "./simulation.ts";

const registry = createRegistry({ ping: { id: 0x0100, body: versioned(1, record({})) } });
type Env = SimEnv<MessageOf<typeof registry>>;

/** One process that does this, and nothing to converge or to check. */
function scenarioOf(
  boot: (env: Env, simulation: Simulation) => void | Promise<void>,
  workload: Partial<Workload> = {},
): Scenario {
  return {
    name: "test",
    about: "",
    tolerates: [],
    build(simulation) {
      const network = simulation.network(registry);
      const name = peerName("osd.0");
      simulation.process({ name, network, boot: (env) => boot(env, simulation) });
      return { finish: () => {}, isConverged: () => true, check: () => {}, ...workload };
    },
  };
}

const sleep = (env: Env, ms: number) =>
  new Promise<void>((resolve) => {
    env.clock.after(ms, resolve);
  });

describe("a run", () => {
  test("passes if nothing is wrong", async () => {
    const result = await runSimulation(
      1,
      scenarioOf(() => {}),
    );
    expect(result).toMatchObject({ outcome: "passed", reason: "", seed: 1, tail: [] });
  });

  test.each<{ what: string; outcome: string; reason: string; scenario: Scenario }>([
    {
      what: "a process breaks an assertion",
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
      what: "a promise is rejected that nobody looks at",
      outcome: "crash",
      reason: "boom",
      scenario: scenarioOf((env) => {
        void sleep(env, 50).then(() => assert(false, "boom"));
      }),
    },
    {
      what: "an invariant is violated meanwhile",
      outcome: "correctness",
      reason: "two leaders",
      scenario: scenarioOf((env, simulation) => {
        env.clock.after(50, () => simulation.violated("two leaders"));
      }),
    },
    {
      what: "nothing converges",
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

  test("fails if its final check does", async () => {
    const seen: Simulation[] = [];
    const scenario = scenarioOf((_, simulation) => void seen.push(simulation), {
      check: () => seen[0]?.violated("an object is lost"),
    });
    expect(await runSimulation(1, scenario)).toMatchObject({
      outcome: "correctness",
      reason: "an object is lost",
    });
  });

  test("reports the first thing that went wrong", async () => {
    const scenario = scenarioOf((_, simulation) => {
      simulation.violated("first");
      simulation.violated("second");
    });
    expect((await runSimulation(1, scenario)).reason).toBe("first");
  });

  test("waits until the load has ended and all has converged", async () => {
    const seen: string[] = [];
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
          seen.push("finish");
        },
        isConverged: () => isIdle,
        check: () => void seen.push("check"),
      },
    );
    const result = await runSimulation(1, scenario);
    expect(result.outcome).toBe("passed");
    expect(seen).toEqual(["finish", "check"]);
  });

  test("names in its report every size that was chosen", async () => {
    const scenario = scenarioOf((_, simulation) => void simulation.choose("monitors", 3, 3));
    expect((await runSimulation(1, scenario)).choices[0]).toContain("monitors 3");
  });
});

describe("the trace of a seed", () => {
  const traceOf = async (seed: number): Promise<{ text: string; digest: string }> => {
    const lines: string[] = [];
    const sink = (line: string): void => {
      lines.push(line);
    };
    const { digest } = await runSimulation(seed, replicatedCounter(), { sink });
    return { text: lines.join("\n"), digest };
  };

  test("is the same to the last byte every time, and another for another seed", async () => {
    const first = await traceOf(11);
    expect(first.text.length).toBeGreaterThan(10_000);
    expect(await traceOf(11)).toEqual(first);
    expect((await traceOf(12)).digest).not.toBe(first.digest);
  });

  // If these change, then a seed that somebody wrote down no longer means what it did. That is fine
  // for a change of the simulator or the demo, and for nothing else: another machine or version of
  // node must give the same.
  test.each([
    { seed: 11, digest: "231883ac4bf73b00" },
    { seed: 12, digest: "7b9cbfc5acba0e7b" },
  ])("has digest $digest on every machine: seed $seed", async ({ seed, digest }) => {
    expect((await runSimulation(seed, replicatedCounter())).digest).toBe(digest);
  });

  test("depends on nothing but the seed: drawing in one part shifts no other part", async () => {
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
