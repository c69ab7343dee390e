/**
 * Breadth-first search over the states that a PG can have between intervals. See "Exhaustive
 * exploration of peering" in docs/internals/simulation.md.
 */
import { setImmediate } from "node:timers/promises";
import { messageOf } from "../../../../../cluster/base/error.ts";
import { type Outcome, Run } from "./run.ts";
import { type Bounds, createInitialState, fingerprint, formatCopy, type State } from "./state.ts";

interface Exploration {
  /** Distinct states from which an interval was started. */
  readonly states: number;
  readonly runs: number;
  readonly outcomes: ReadonlySet<Outcome>;
}

interface Visit {
  readonly state: State;
  readonly trace: readonly string[];
}

/** Enumerates the paths of a deterministic function by repeating it with different choices. */
class Choices {
  readonly #path: { index: number; readonly count: number }[] = [];
  #depth = 0;

  readonly choose = <T>(options: readonly T[]): T => {
    const choice = this.#path[this.#depth] ?? { index: 0, count: options.length };
    if (choice.count !== options.length) throw new Error("the run is not deterministic");
    this.#path[this.#depth++] = choice;
    return options[choice.index] as T;
  };

  /** Moves to the next path. Returns false after the last one. */
  advance(): boolean {
    this.#depth = 0;
    this.#path.length = this.#path.findLastIndex(({ index, count }) => index + 1 < count) + 1;
    const last = this.#path.at(-1);
    if (last !== undefined) last.index += 1;
    return last !== undefined;
  }
}

/** Throws at the first violation, with a trace that has the fewest possible intervals. */
export async function explore(bounds: Bounds): Promise<Exploration> {
  const initial = createInitialState(bounds);
  const seen = new Set([fingerprint(initial)]);
  const outcomes = new Set<Outcome>();
  let frontier: Visit[] = [{ state: initial, trace: ["e1: the PG is clean and has w0"] }];
  let runs = 0;
  for (let depth = 1; depth <= bounds.intervals; depth++) {
    const next: Visit[] = [];
    for (const { state, trace } of frontier) {
      const addSuccessor = (successor: State, events: readonly string[]): void => {
        const key = fingerprint(successor);
        if (!seen.has(key)) next.push({ state: successor, trace: [...trace, ...events] });
        seen.add(key);
      };
      const onState = depth < bounds.intervals ? addSuccessor : undefined;
      const choices = new Choices();
      do {
        const run = new Run({ bounds, depth, outcomes, onState, choose: choices.choose }, state);
        runs += 1;
        await run.execute().catch((cause: unknown) => {
          const before = [...trace, ...formatDisks(state)];
          const lines = [messageOf(cause), ...before, ...run.events, ...formatDisks(run.state)];
          throw new Error(lines.join("\n"), { cause });
        });
      } while (choices.advance());
      // Runs never yield to the event loop, which the test runner needs.
      await setImmediate();
    }
    frontier = next;
  }
  return { states: seen.size, runs, outcomes };
}

function formatDisks({ copies }: State): string[] {
  return copies.map((copy, osd) => `    | osd.${osd}: ${formatCopy(copy)}`);
}
