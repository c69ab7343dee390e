/**
 * Runs the same script against two servers and compares the transcripts. On a difference, shrinks
 * the script and reports it.
 *
 * Both servers must see the same sequence of runs from startup, so that leftover state (sequence
 * numbers, zxids, the root's child version) is identical.
 */
import { generateScript } from "./generate-script.ts";
import { printScript, type Script } from "./script.ts";
import { runScript, type Target } from "./script-run.ts";
import { shrinkScript } from "./shrink.ts";
import {
  compareTranscripts,
  type Difference,
  printDifference,
  type Transcript,
} from "./transcript.ts";

const MAX_TRIALS = 400;

export interface Counterexample {
  readonly seed: number;
  readonly script: Script;
  readonly difference: Difference;
  /** Human-readable report. */
  readonly text: string;
}

export interface DifferentialOptions {
  readonly reference: Target;
  readonly subject: Target;
}

export interface CheckOptions {
  readonly stepCount: number;
  readonly maxTrials?: number;
  /** Alters the subject's transcript, to test that differences are detected. */
  readonly tamper?: (transcript: Transcript) => Transcript;
}

/** Use one instance for the lifetime of the two servers. */
export class Differential {
  readonly #options: DifferentialOptions;
  #runCount = 0;

  constructor(options: DifferentialOptions) {
    this.#options = options;
  }

  /** Returns undefined if the servers agree on the seed's script. */
  async check(seed: number, options: CheckOptions): Promise<Counterexample | undefined> {
    const { stepCount, maxTrials = MAX_TRIALS, tamper } = options;
    const script = generateScript(seed, stepCount);
    const found = await this.run(script, tamper);
    if (found === undefined) return undefined;
    const fails = async (candidate: Script): Promise<boolean> =>
      (await this.run(candidate, tamper)) !== undefined;
    const prefix = script.slice(0, found.step + 1);
    // A difference that does not reproduce cannot be shrunk.
    if (!(await fails(prefix))) {
      return this.#counterexample(seed, prefix, { ...found, isFlaky: true });
    }
    const shrunk = await shrinkScript(prefix, { fails, maxTrials });
    const shrunkDifference = await this.run(shrunk, tamper);
    return shrunkDifference === undefined
      ? this.#counterexample(seed, prefix, { ...found, isFlaky: true })
      : this.#counterexample(seed, shrunk, { ...shrunkDifference, isFlaky: false });
  }

  /** Returns the first difference, if any. */
  async run(script: Script, tamper: CheckOptions["tamper"]): Promise<Difference | undefined> {
    this.#runCount += 1;
    const { reference, subject } = this.#options;
    const [expected, actual] = await Promise.all([
      runScript(reference, script, this.#runCount),
      runScript(subject, script, this.#runCount),
    ]);
    return compareTranscripts(expected, tamper?.(actual) ?? actual);
  }

  #counterexample(
    seed: number,
    script: Script,
    { isFlaky, ...difference }: Difference & { readonly isFlaky: boolean },
  ): Counterexample {
    const { reference, subject } = this.#options;
    const remark = isFlaky ? " (not reproducible on every run)" : "";
    const location =
      difference.step < script.length ? `in step ${difference.step + 1}` : "in the final tree";
    const text = [
      `seed ${seed}: ${subject.name} differs from ${reference.name} ${location}${remark}`,
      printScript(script),
      printDifference(difference),
    ].join("\n");
    return { seed, script, difference, text };
  }
}
