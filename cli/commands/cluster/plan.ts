/** `kelp plan`: the space and the failure tolerance of each sensible layout. */
import type { Command } from "@commander-js/extra-typings";
import { getSurvey } from "../../../admin/space/survey.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { HOST_SYNTAX } from "../../../cluster/plan/inventory.ts";
import { formatLayout } from "../../../cluster/plan/layout.ts";
import { createPlan, type Plan } from "../../../cluster/plan/plan.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addControllerOptions, perform } from "../../connect/controller.ts";
import { print } from "../../output/output.ts";
import { formatPlan } from "./plan-report.ts";

const HELP = `
Examples:
  kelp plan                        this cluster
  kelp plan --add host3:8TB        with another disk in host3
  kelp plan --add 2x8TB            with another host
  kelp plan --remove host2 osd.7   without a host and a disk
  kelp plan 2x8TB 2x8TB 8TB,4TB    three hosts, without a cluster

USABLE is the data that fits before a disk is nearly full. REBUILD is the part
of it that leaves room to rebuild a failed disk. K+M is erasure coding with K
data and M parity fragments. The command changes nothing.`;

export function registerPlan(program: Command): void {
  addControllerOptions(
    subcommand(program, "plan", "show how much the disks can store, and what may fail"),
  )
    .argument("[hosts...]", `plan a new cluster; each host is ${HOST_SYNTAX}`)
    .option("--add <hosts...>", "assume more disks, in a new host or a named one")
    .option("--remove <names...>", "assume that these hosts or OSDs are gone")
    .addHelpText("after", HELP)
    .action(async (hosts, flags) => {
      const { add = [], remove = [] } = flags;
      if (hosts.length > 0 && add.length + remove.length > 0)
        throw usageError(
          "--add and --remove change the live cluster's disks; omit them, or the list of hosts",
        );
      const survey = hosts.length > 0 ? undefined : await perform(flags, getSurvey, {});
      const plan = createPlan(survey, { add: [...hosts, ...add], remove });
      const caveats = survey?.caveats ?? [];
      await print(flags, { ...plan, caveats }, (_, terminal) =>
        formatPlan(plan, [...caveats, ...adviseNextStep(plan)], terminal),
      );
    });
}

function adviseNextStep({ options }: Plan): string[] {
  const best = options.find(({ isRecommended }) => isRecommended);
  if (best === undefined || best.layout.k === 1 || best.isCurrent) return [];
  const profile = formatLayout(best.layout);
  if (best.movement === undefined)
    return [`To use ${profile}, add --erasure ${profile} to kelp bootstrap.`];
  return [`To convert to ${profile}, see docs/how-to/erasure-coding.md.`];
}
