/**
 * Runs a mutant's killer. A mutant counts as killed only if a test or seed fails with the mutant
 * and passes without it. A timeout or a file that fails to load is not a kill.
 */
import type { JsonAssertionResult } from "vitest/node";
import type { Mutant, SeedKiller, TestKiller } from "./mutant.ts";
import type { Overlay, Sandbox } from "./sandbox.ts";

/** A code change can reorder a seed's events, so the following seeds are tried as well. */
const MAX_SEEDS = 40;
/** Vitest's JSON report shows a timeout under the name of an internal error. */
const TIMEOUT = /STACK_TRACE_ERROR|(?:Test|Hook) timed out/;
const SEED_FAILURE = /^[A-Z]+ in scenario \S+, seed (\d+): (.*)$/m;

export interface Verdict {
  readonly status: "killed" | "survived" | "invalid";
  readonly detail: string;
}

export function runKiller(
  sandbox: Sandbox,
  overlay: Overlay,
  killer: Mutant["killedBy"],
): Promise<Verdict> {
  return "test" in killer
    ? runTestKiller(sandbox, overlay, killer)
    : runSeedKiller(sandbox, overlay, killer);
}

async function runTestKiller(
  sandbox: Sandbox,
  overlay: Overlay,
  killer: TestKiller,
): Promise<Verdict> {
  const results = await sandbox.withOverlay(overlay, () => runTests(sandbox, killer));
  if (results.length === 0) return invalid(`no test "${killer.title}" ran in ${killer.test}`);
  const failed = results.find(({ status }) => status === "failed");
  if (failed === undefined) return { status: "survived", detail: `${results.length} tests passed` };

  const detail = `${failed.file}: ${failed.fullName}`;
  if (TIMEOUT.test(failed.failureMessages?.[0] ?? "")) return invalid(`timed out: ${detail}`);
  const control = await runTests(sandbox, { test: failed.file, title: failed.fullName });
  if (control.length === 0 || control.some(({ status }) => status === "failed")) {
    return invalid(`also fails without the mutant: ${detail}`);
  }
  return { status: "killed", detail };
}

/** Runs the selected tests up to the first failure, and returns those that ran. */
async function runTests(
  sandbox: Sandbox,
  { test, title }: TestKiller,
): Promise<(JsonAssertionResult & { file: string })[]> {
  // A report joins the names of a suite and its test with a space, but the filter sees " > ".
  const pattern = title.split(" ").map(RegExp.escape).join(" (?:> )?");
  const files = await sandbox.runTests(test, pattern);
  return files.flatMap(({ name, assertionResults }) =>
    assertionResults
      .filter(({ status }) => status === "passed" || status === "failed")
      .map((result) => ({ file: name.slice(name.lastIndexOf("/test/") + 1), ...result })),
  );
}

async function runSeedKiller(
  sandbox: Sandbox,
  overlay: Overlay,
  { scenario, seed }: SeedKiller,
): Promise<Verdict> {
  const simulate = (first: number, count: number) =>
    sandbox.run(process.execPath, [
      "build/test/sim/main.js",
      `--scenario=${scenario}`,
      `--seed=${first}`,
      `--seeds=${count}`,
    ]);
  const { succeeded, output } = await sandbox.withOverlay(overlay, () => simulate(seed, MAX_SEEDS));
  if (succeeded) return { status: "survived", detail: `${MAX_SEEDS} seeds of ${scenario} passed` };
  const failure = SEED_FAILURE.exec(output);
  if (failure === null) return invalid(`the simulator did not finish: ${output.slice(-500)}`);

  const failedSeed = Number(failure[1]);
  const drift = failedSeed === seed ? "" : ` (recorded: ${seed})`;
  const detail = `${scenario} seed ${failedSeed}${drift}: ${failure[2]?.slice(0, 200)}`;
  const control = await simulate(failedSeed, 1);
  if (!control.succeeded) return invalid(`also fails without the mutant: ${detail}`);
  return { status: "killed", detail };
}

function invalid(detail: string): Verdict {
  return { status: "invalid", detail };
}
