import { describe, expect, test } from "vitest";
import { countLines, findFirstFailure, RANDOM_SEED, runSeeds, seedsUpTo } from "../engine/seeds.ts";
import { type Outcome, runSimulation } from "../engine/simulation.ts";
import { CounterHistory } from "./counter-history.ts";
import type { InjectedBug } from "./protocol.ts";
import { replicatedCounter } from "./replicated-counter.ts";

const SEEDS = 200;

describe("the replicated counter", () => {
  test(`passes seeds 1 to ${SEEDS}`, async () => {
    await runSeeds(replicatedCounter, seedsUpTo(SEEDS));
  });

  test("completes increments under faults", async () => {
    const { counts, sink } = countLines("increment count=");
    await runSeeds(replicatedCounter, seedsUpTo(10), sink);
    expect(counts["increment count="]).toBeGreaterThan(500);
  });

  test(`passes a random seed: ${RANDOM_SEED}`, async () => {
    await runSeeds(replicatedCounter, [RANDOM_SEED]);
  });

  // With early replication, responses still wait for durability, so the client history stays valid.
  // The replicas' assertions catch the diverging logs instead.
  const cases: readonly {
    injectedBug: Exclude<InjectedBug, "none">;
    outcome: Outcome;
    reason: RegExp;
  }[] = [
    {
      injectedBug: "primary-answers-early",
      outcome: "correctness",
      reason: /^counter\.\d kept \d+ entries after \d+ was acknowledged$/,
    },
    {
      injectedBug: "primary-replicates-early",
      outcome: "crash",
      reason: /counter\.\d has entries that the primary lost|log diverges/,
    },
    {
      injectedBug: "backup-acks-early",
      outcome: "correctness",
      reason: /^counter\.[1-3] kept \d+ entries after \d+ was acknowledged$/,
    },
    { injectedBug: "primary-never-resends", outcome: "liveness", reason: /^not converged/ },
  ];

  test.each(cases)(
    "reports $outcome with $injectedBug, and passes the same seed without it",
    async (expected) => {
      const failure = await findFirstFailure(() => replicatedCounter(expected.injectedBug), SEEDS);
      expect(failure?.outcome).toBe(expected.outcome);
      expect(failure?.reason).toMatch(expected.reason);
      const without = await runSimulation(failure?.seed ?? 0, replicatedCounter());
      expect(without.outcome).toBe("passed");
      expect(without.choices).toEqual(failure?.choices);
    },
  );
});

describe("the counter's checker", () => {
  const one = { session: 1, request: 1 };
  const two = { session: 2, request: 1 };

  function violationsOf(use: (history: CounterHistory) => void): string[] {
    const violations: string[] = [];
    use(new CounterHistory((reason) => violations.push(reason)));
    return violations;
  }

  test("accepts concurrent operations in any order", () => {
    const violations = violationsOf((history) => {
      const first = history.begin(one);
      const second = history.begin(two);
      const read = history.begin(undefined);
      history.end(second, 1);
      history.end(read, 0);
      history.end(first, 2);
      history.end(history.begin(undefined), 2);
      history.checkRecovered("counter.1", [two, one]);
      history.check("counter.1", [two, one]);
    });
    expect(violations).toEqual([]);
  });

  test.each<{ what: string; use: (history: CounterHistory) => void; message: string }>([
    {
      what: "two increments with the same result",
      use(history) {
        const [first, second] = [history.begin(one), history.begin(two)];
        history.end(first, 1);
        history.end(second, 1);
      },
      message: "increment 2/1 and 1/1 both returned 1",
    },
    {
      what: "a stale increment result",
      use(history) {
        const first = history.begin(one);
        history.begin({ session: 1, request: 2 });
        history.end(first, 2);
        history.end(history.begin(two), 1);
      },
      message: "increment 2/1 returned 1 after 2 was acknowledged",
    },
    {
      what: "a stale read",
      use(history) {
        history.end(history.begin(one), 1);
        history.end(history.begin(undefined), 0);
      },
      message: "a read returned 0 after 1 was acknowledged",
    },
    {
      what: "a value above the number of increments",
      use: (history) => history.end(history.begin(undefined), 1),
      message: "a read returned 1 after 0 increments",
    },
    {
      what: "a replica that lost an acknowledged entry",
      use(history) {
        history.end(history.begin(one), 1);
        history.checkRecovered("counter.1", []);
      },
      message: "counter.1 kept 0 entries after 1 was acknowledged",
    },
    {
      what: "an increment that was lost",
      use(history) {
        history.end(history.begin(one), 1);
        history.check("counter.0", []);
      },
      message: "counter.0 lost increment 1",
    },
    {
      what: "an increment that was replaced",
      use(history) {
        history.end(history.begin(one), 1);
        history.check("counter.0", [two]);
      },
      message: "counter.0 has 2/1 at 1, expected 1/1",
    },
    {
      what: "an increment that was counted twice",
      use: (history) => history.check("counter.0", [one, two, one]),
      message: "counter.0 counted 1/1 twice",
    },
  ])("detects $what", ({ use, message }) => {
    expect(violationsOf(use)).toContain(message);
  });
});
