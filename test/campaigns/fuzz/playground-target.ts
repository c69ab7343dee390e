/** Fuzzes the parser of the playground's links, in this process. */
import { deepStrictEqual } from "node:assert";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { formatRun, parseRun } from "../../../playground/cluster/run.ts";
import { mutatePairs, type Pairs } from "./mutate.ts";
import { succeeds, trialTarget } from "./trial.ts";

const VALID: Pairs = [
  ["seed", "7"],
  ["hosts", "2x4TB_nas:8TB,500GB_8TB_4TiB"],
  ["layout", "3+2"],
  ["do", "0.kill-osd.1_8.store-coded.5000_8.cut-host.2_60.fetch.2"],
];
const DICTIONARY: Pairs = [...VALID, ["layout", "replicas"], ["do", "0.scene.1"]];

/** The page rewrites each link that it accepts, and the new link must describe the same run. */
async function readLink(query: URLSearchParams): Promise<void> {
  const run = parseRun(query);
  const rewritten = new URLSearchParams(formatRun(run));
  deepStrictEqual(await Promise.try(parseRun, rewritten).catch(String), run);
}

export const playgroundTarget = trialTarget({
  PlaygroundLink(trial) {
    const pairs = trial.isIntact ? VALID : mutatePairs(trial.prng, VALID, DICTIONARY);
    const query = new URLSearchParams(
      pairs.map(([name, value]): [string, string] => [name, value]),
    );
    trial.bytes = Buffer.from(`${query}`);
    return succeeds(readLink(query), OperationError);
  },
});
