/** `kelp plan`: the space and the failure tolerance of each sensible layout. */
import type { Command } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import { applyPlan, getPlanProgress, pausePlan } from "../../../admin/plan/operations.ts";
import { getSurvey } from "../../../admin/space/survey.ts";
import { describePlanProgress } from "../../../admin/view/plan-progress.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import type { PlanProgress } from "../../../cluster/coordination/plan-progress.ts";
import { type HardwareChange, HOST_SYNTAX } from "../../../cluster/plan/inventory.ts";
import { formatCoding, hasSameCoding, parseCoding } from "../../../cluster/plan/layout.ts";
import { createPlan, type Option } from "../../../cluster/plan/plan.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import {
  addControllerOptions,
  type ControllerFlags,
  perform,
  withContext,
} from "../../connect/controller.ts";
import { print, printLine } from "../../output/output.ts";
import { formatPlan } from "./plan-report.ts";

const HELP = `
Examples:
  kelp plan                        this cluster
  kelp plan --add host3:8TB        with another disk in host3
  kelp plan --add 2x8TB            with another host
  kelp plan --remove host2 osd.7   without a host and a disk
  kelp plan 2x8TB 2x8TB 8TB,4TB    three hosts, without a cluster
  kelp plan --apply                convert to the recommended layout

USABLE is the data that fits before a disk is nearly full. REBUILD is the part
of it that leaves room to rebuild a failed disk. K+M is erasure coding with K
data and M parity fragments. Only --apply and --pause change anything.`;

export function registerPlan(program: Command): void {
  addConfirmOption(
    addControllerOptions(
      subcommand(program, "plan", "show what each layout stores and survives, or apply one"),
    ),
  )
    .argument("[hosts...]", `plan a new cluster; each host is ${HOST_SYNTAX}`)
    .option("--add <hosts...>", "assume more disks, in a new host or a named one")
    .option("--remove <names...>", "assume that these hosts or OSDs are gone")
    .option("--layout <layout>", "show or apply this layout: K+M or replicas")
    .option("--apply", "convert objects and files, or resume a pause")
    .option("--pause", "pause the conversion")
    .addHelpText("after", HELP)
    .action(async (hosts, flags) => {
      const { add = [], remove = [], layout, apply, pause } = flags;
      if (hosts.length > 0 && add.length + remove.length > 0)
        throw usageError(
          "--add and --remove change the live cluster's disks; omit them, or the list of hosts",
        );
      if ((apply || pause) && hosts.length + add.length > 0)
        throw usageError("a plan applies only to disks that the cluster has; add them first");
      if (pause && (apply || layout || remove.length > 0))
        throw usageError("--pause cannot be combined with --apply, --layout or --remove");
      if (!apply && !pause) return await showPlan(flags, hosts, { add, remove }, layout);
      const result = await (pause
        ? perform(flags, pausePlan, {})
        : perform(flags, applyPlan, { layout, remove }));
      const text = pause
        ? `${describePlanProgress(result.conversion)}. Resume it with kelp plan --apply.`
        : `Converting to ${result.conversion.layout} in the background. Follow it with kelp watch.`;
      const next = "\nOnce it is done, use kelp host drain and kelp host rm, or kelp disk rm.";
      await printLine(flags, result, remove.length > 0 ? text + next : text);
    });
}

async function showPlan(
  flags: ControllerFlags,
  hosts: readonly string[],
  { add, remove }: HardwareChange,
  layout: string | undefined,
): Promise<void> {
  const requested = layout === undefined ? undefined : parseCoding(layout);
  const { survey, conversion } =
    hosts.length > 0
      ? {}
      : await withContext(flags, async (context) => ({
          survey: await runOperation(context, getSurvey, {}),
          ...(await runOperation(context, getPlanProgress, {})),
        }));
  const plan = createPlan(survey, { add: [...hosts, ...add], remove }, requested);
  const caveats = [...(survey?.caveats ?? []), ...(survey?.exceptions ?? [])];
  const chosen = plan.options.find((option) =>
    requested ? hasSameCoding(option.layout, requested) : option.isRecommended,
  );
  const remarks = [
    ...caveats,
    ...(conversion ? [`${describePlanProgress(conversion)}.`] : []),
    ...(chosen ? adviseNextStep(chosen, { add, remove }, conversion) : []),
  ];
  await print(flags, { ...plan, caveats, conversion }, (_, terminal) =>
    formatPlan(plan, remarks, terminal),
  );
}

function adviseNextStep(
  { layout, isCurrent, isRecommended, movement }: Option,
  { add, remove }: HardwareChange,
  conversion: PlanProgress | undefined,
): string[] {
  const name = formatCoding(layout);
  if (movement === undefined)
    return layout.k === 1 ? [] : [`To use ${name}, add --erasure ${name} to kelp bootstrap.`];
  if (isCurrent) return conversion?.isPaused ? ["To resume it, run kelp plan --apply."] : [];
  // Without --layout, the command would resume a paused plan.
  const choice = isRecommended && !conversion?.isPaused ? [] : ["--layout", name];
  const removal = remove.length > 0 ? ["--remove", ...remove] : [];
  const command = ["kelp plan --apply", ...choice, ...removal].join(" ");
  return [`To convert to ${name}, ${add.length > 0 ? "add the disks and " : ""}run ${command}`];
}
