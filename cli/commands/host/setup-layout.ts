/** The choice of a layout in an interactive `kelp bootstrap`. */
import { existsSync, statfsSync, statSync } from "node:fs";
import { checkNewHost, type FirstHostOptions } from "../../../agent/host/setup.ts";
import { readJoinedLayout } from "../../../agent/layout/data-directory.ts";
import { keyPath } from "../../../agent/layout/layout.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import { formatLayout } from "../../../cluster/plan/layout.ts";
import { createPlan, type Plan } from "../../../cluster/plan/plan.ts";
import { describeInventory } from "../../../cluster/plan/plan-text.ts";
import { readAnswer } from "../../args/prompt.ts";
import type { ConfirmFlags } from "../../args/subcommand.ts";
import { formatLayoutTable } from "../../output/layout-table.ts";
import { isInteractive } from "../../output/text.ts";

const REPLICAS = "replicas";
const EXPLANATION = `
Erasure coding (K+M) saves space for objects and files; volumes stay replicated.
* is recommended for this host alone. If more hosts will join, keep replicas
for now. Afterwards, kelp plan can convert the data to a layout that suits them.
`;

/**
 * Returns the profile from --erasure or from the user's answer, or undefined for replicas. The disks
 * must be mounted. With --yes or --json, or without a terminal, it does not ask.
 */
export async function chooseProfile(
  options: FirstHostOptions & ConfirmFlags & { readonly json?: boolean },
): Promise<ErasureProfile | undefined> {
  const { erasure, directory, disk: paths = [] } = options;
  const isUnattended = options.json || (options.yes && options.confirmed === undefined);
  // An earlier run that got as far as the key may have stored its choice in the cluster.
  const isRepeated = readJoinedLayout(directory) !== undefined || existsSync(keyPath(directory));
  if (erasure !== undefined || isUnattended || isRepeated || !isInteractive()) return erasure;
  await checkNewHost(options);
  // Directories on one file system fail together, which a plan cannot represent.
  if (new Set(paths.map((path) => statSync(path).dev)).size < paths.length) return undefined;
  const sizes = paths.map((path) => statfsSync(path)).map(({ blocks, bsize }) => blocks * bsize);
  const plan = createPlan(undefined, { add: [sizes.join()], remove: [] });
  return plan.options.length > 1 ? await askForProfile(plan) : undefined;
}

async function askForProfile(plan: Plan): Promise<ErasureProfile | undefined> {
  const coded = plan.options.map(({ layout }) => layout).filter(({ k }) => k > 1);
  const table = formatLayoutTable(plan, {}).join("");
  process.stderr.write(`\n${describeInventory(plan.inventory)}\n\n${table}${EXPLANATION}\n`);
  const prompt = `Layout (${[REPLICAS, ...coded.map(formatLayout)].join(" or ")}) [${REPLICAS}]: `;
  for (;;) {
    const answer = await readAnswer(prompt);
    if (answer === undefined)
      throw errorWithHint("REJECTED", "cancelled", "No cluster was created.");
    if (answer === "" || answer === REPLICAS) return undefined;
    const layout = plan.options.find((each) => formatLayout(each.layout) === answer)?.layout;
    if (layout !== undefined) return layout.k > 1 ? { k: layout.k, m: layout.m } : undefined;
    process.stderr.write("Enter one of the layouts in parentheses.\n");
  }
}
