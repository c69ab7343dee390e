/** `npm run damage`: see docs/internals/testing.md. */
import { inspect } from "node:util";
import { Command } from "commander";
import { createPrng, randomPick } from "../../../cluster/base/prng.ts";
import { parseCount } from "../../harness/run-options.ts";
import { Campaign, type Outcome } from "./campaign.ts";
import { FAULT_KINDS, type FaultName } from "./faults.ts";
import type { Workload } from "./workload.ts";

const { seed, faults, clusters, erasure } = new Command("npm run damage --")
  .description("Damages the files of one OSD, and checks that clients never notice.")
  .option("--seed <n>", "selects the faults and the workload", parseCount, 1)
  .option("--faults <n>", "number of faults", parseCount, 1_000)
  .option("--clusters <n>", "clusters that run at once", parseCount, 4)
  .option("--erasure", "use a 2+2 erasure-coded pool on four OSDs", false)
  .parse()
  .opts<{ seed: number; faults: number; clusters: number; erasure: boolean }>();

const print = (text: string) => process.stdout.write(`${text}\n`);
const NAMES = Object.keys(FAULT_KINDS) as FaultName[];
const VERDICTS = ["healed", "restarted", "stopped", "failed"] as const;

const results: { name: FaultName; verdict: Outcome["verdict"] | "failed" }[] = [];
const workloads: Workload[] = [];

/** Runs every `clusters`-th fault. After a failure, it continues on a new cluster. */
async function runShare(first: number): Promise<void> {
  const prng = createPrng(seed * clusters + first);
  let index = first;
  let name = randomPick(prng, NAMES);
  while (index < faults) {
    await Campaign.run({ isErasureCoded: erasure }, prng, async (campaign) => {
      workloads.push(campaign.workload);
      for (; index < faults; index += clusters) {
        name = randomPick(prng, NAMES);
        const isLive = index % 3 === 0;
        const { verdict, detail } = await campaign.runFault(name, isLive);
        results.push({ name, verdict });
        print(`${index} ${verdict}: ${name}${isLive ? " while running" : ""} in ${detail}`);
      }
    }).catch((error: unknown) => {
      results.push({ name, verdict: "failed" });
      print(`${index} FAILED: ${inspect(error)}`);
      index += clusters;
    });
  }
}

function printRow(title: string, cells: readonly (string | number)[]): void {
  print(title.padEnd(16) + cells.map((cell) => `${cell}`.padStart(11)).join(""));
}

await Promise.all(Array.from({ length: clusters }, (_, first) => runShare(first)));

printRow("fault", VERDICTS);
for (const title of [...NAMES, "all"]) {
  const selected = results.filter(({ name }) => title === "all" || name === title);
  const count = (verdict: string) => selected.filter((each) => each.verdict === verdict).length;
  printRow(title, VERDICTS.map(count));
}
const wrongCount = workloads.flatMap(({ wrongReads }) => wrongReads).length;
const readCount = workloads.reduce((sum, each) => sum + each.readCount, 0);
print(`${wrongCount} of ${readCount} reads were wrong`);
process.exit(wrongCount > 0 || results.some(({ verdict }) => verdict === "failed") ? 1 : 0);
