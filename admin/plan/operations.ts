/** Applies and pauses a plan. The conversion itself runs in the daemons (plan-job.ts). */

import type { OsdId, PoolId } from "../../cluster/base/ids.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
} from "../../cluster/base/operation-error.ts";
import { readPlanProgress, writePlanProgress } from "../../cluster/coordination/plan-progress.ts";
import { formatTarget } from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { classifyPgState } from "../../cluster/map/pg-state.ts";
import { layoutOf } from "../../cluster/map/pool-layout.ts";
import type { Command } from "../../cluster/message/command.ts";
import type { ClusterStatus } from "../../cluster/message/query.ts";
import {
  type Coding,
  formatCoding,
  hasSameCoding,
  type Layout,
  parseCoding,
} from "../../cluster/plan/layout.ts";
import { createPlan, type Option, type Plan } from "../../cluster/plan/plan.ts";
import { describeMovement } from "../../cluster/plan/plan-text.ts";
import { osdNames } from "../../controller/commands/format.ts";
import { AUTOMATIC_RULE } from "../../controller/edit/pool-overrides.ts";
import { isOsdIn } from "../../controller/stats/osd-stats.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation, runOperation } from "../core/operation.ts";
import { requireCli } from "../core/safeguards.ts";
import { getSurvey } from "../space/survey.ts";
import { json, text } from "../view/json-schema.ts";
import { listBlockedPools, listSourcePools } from "./remainder.ts";

const MAX_REMOVED = 1_000;
const CLOSING_WARNING =
  "It deletes old copies without the OSDs that are down. Even if those return, they may not make up for another failed disk.";
const LOSS_CHECKS: readonly string[] = ["PG_LOST", "DATA_LOST", "DATA_DAMAGED", "OBJECT_UNFOUND"];

const progressView = json.object({
  layout: text,
  isPaused: json.boolean(),
  fraction: json.number(),
  note: json.optional(text),
});
const conversionView = json.object({
  conversion: json.optional(progressView),
});

export const getPlanProgress = defineOperation({
  name: "plan.get",
  summary: "Get the progress of the plan that is being applied, if there is one",
  allow: ["apiAdmin"],
  input: {},
  output: conversionView,
  run: async ({ session }) => ({ conversion: await readPlanProgress(session.client) }),
  audit: "read-only",
});

export const applyPlan = defineOperation({
  name: "plan.apply",
  summary: "Convert all objects and files to a layout, or resume a paused conversion",
  allow: ["apiAdmin"],
  input: {
    layout: json.optional(
      json.string({
        maxLength: 16,
        description:
          "K+M or replicas. Defaults to that of a paused plan, or else the recommended one.",
      }),
    ),
    remove: json.optional(
      json.array(text, {
        maxItems: MAX_REMOVED,
        description: "The hosts and OSDs without which the layout must fit.",
      }),
    ),
  },
  output: conversionView,
  async run(context, { layout, remove = [] }) {
    const map = await context.map();
    const isResumed = map.plan?.state === "paused" && remove.length === 0;
    const requested = layout ?? (isResumed ? formatTarget(map) : undefined);
    const coding = requested === undefined ? undefined : parseCoding(requested);
    const survey = await runOperation(context, getSurvey, {});
    const plan = createPlan(survey, { add: [], remove }, coding);
    const option = chooseOption(plan, coding, isResumed);
    checkFit(plan, option);
    checkReadable((await context.request({ type: "queryStatus" }, "status")).status);

    const { k, m } = option.layout;
    // The sources of an unfinished plan were checked when it was first applied.
    const isRepeated =
      map.plan !== undefined &&
      map.plan.state !== "done" &&
      hasSameCoding(option.layout, parseCoding(formatTarget(map)));
    const sources = isRepeated ? [] : await listSourcePools(context, map);
    const command = { type: "planApply", erasure: k > 1 ? { k, m } : undefined, sources } as const;
    const lostOsds = findLostOsds(map, remove, isRepeated);
    const markOuts = lostOsds.length > 0 ? ([{ type: "osdOut", osds: lostOsds }] as const) : [];
    const poolsToClose = await findPoolsToClose(context, map, option.layout, remove);
    if (lostOsds.length + poolsToClose.length > 0)
      requireCli(context, "give up OSDs that are down");
    const loss = await findLoss(context, [...markOuts, { ...command, confirm: false }]);
    const name = formatCoding(option.layout);
    if (loss !== undefined) requireCli(context, `apply ${name}, because ${loss}`);
    const warnings = [
      ...(poolsToClose.length > 0 ? [CLOSING_WARNING] : []),
      ...(loss ? [`Afterwards, ${loss}.`] : []),
    ];
    const consequences = [
      `this converts objects and files to ${name}.`,
      ...(lostOsds.length > 0 ? [`It first marks ${osdNames(lostOsds)} out.`] : []),
      ...warnings,
      ...describeMovement(option, plan),
      ...survey.exceptions,
    ];
    context.caller.confirm?.(consequences.join(" "), warnings.join(" "));
    // The announcement comes first, because a repeated request would find no loss (invariant A15).
    if (loss) await context.announce("protection", `is applying ${name}; ${loss}`);
    for (const markOut of markOuts) await context.execute(markOut);
    await context.execute({ ...command, confirm: loss !== undefined });
    for (const pool of poolsToClose) await context.execute({ type: "planClosePool", pool });
    if (!option.isCurrent) await spreadTargets(context, option.layout);
    return await recordProgress(context);
  },
  audit: "controller",
});

export const pausePlan = defineOperation({
  name: "plan.pause",
  summary: "Pause the conversion. New data still gets the plan's layout.",
  allow: ["apiAdmin"],
  input: {},
  output: conversionView,
  async run(context) {
    const { plan } = await context.map();
    if (plan === undefined || plan.state === "done")
      throw new OperationError("REJECTED", "no plan is being applied");
    if (plan.state === "running")
      await context.execute({ type: "planStop", epoch: plan.epoch, state: "paused" });
    return await recordProgress(context);
  },
  audit: "controller",
});

/** Returns the option to apply. Two options can have the same coding, on different numbers of hosts. */
function chooseOption({ options }: Plan, coding: Coding | undefined, isResumed: boolean) {
  if (coding === undefined) return options.find(({ isRecommended }) => isRecommended);
  const matching = options.filter(({ layout }) => hasSameCoding(layout, coding));
  return matching.find((each) => (isResumed ? each.isCurrent : each.isRecommended)) ?? matching[0];
}

/** Spreads reused target pools over all hosts. The controller does not, if that costs much space. */
async function spreadTargets(context: OperationContext, layout: Layout): Promise<void> {
  for (const name of listCrowdedTargets(await context.map(), layout))
    await context.execute({ type: "poolSet", name, rule: AUTOMATIC_RULE, confirm: false });
}

/** Names the automatic target pools that allow more fragments per host than the layout does. */
function listCrowdedTargets(map: OsdMap, { perHost }: Layout): string[] {
  return [...map.poolSettings].flatMap(([pool, { name }]) => {
    const isTarget = pool === map.plan?.objectPool || pool === map.plan?.filePool;
    if (!isTarget || !map.erasureProfiles.has(pool) || map.pinnedPools.has(pool)) return [];
    return (layoutOf(map, pool)?.perDomain ?? 0) > perHost ? name : [];
  });
}

/**
 * Returns the pools that must be closed at once, so that they accept deletions (invariant Y2). There
 * are none unless `remove` gives up a down OSD, and no other down OSD is expected to return.
 */
async function findPoolsToClose(
  context: OperationContext,
  map: OsdMap,
  target: Coding,
  remove: readonly string[],
): Promise<PoolId[]> {
  const { named, awaited } = classifyDownOsds(map, remove);
  if (named.length === 0 || awaited.length > 0) return [];
  const blocked = await listBlockedPools(context, map, target);
  return blocked.flatMap(({ pool, nodelete }) => (nodelete ? [] : pool));
}

/** `named` are the down OSDs that `remove` gives up. `awaited` are the other down OSDs that are in. */
function classifyDownOsds(map: OsdMap, remove: readonly string[]) {
  const [named, awaited]: [OsdId[], OsdId[]] = [[], []];
  for (const [osd, { up, host }] of map.osds) {
    if (up) continue;
    if (remove.includes(host) || remove.includes(`osd.${osd}`)) named.push(osd);
    else if (isOsdIn(map, osd)) awaited.push(osd);
  }
  return { named, awaited };
}

/** A nearly full cluster may apply a layout that relieves it. */
function checkFit(plan: Plan, option: Option | undefined): asserts option is Option {
  const peakOf = (each: Option | undefined) => each?.movement?.peakUtilization;
  const current = plan.options.find(({ isCurrent }) => isCurrent);
  const peak = peakOf(option) ?? Number.POSITIVE_INFINITY;
  if (peak < plan.nearfullRatio || peak <= Math.min(peakOf(current) ?? 0, 1)) return;
  const layout = option ? formatCoding(option.layout) : "the recommended layout";
  const hint = "Add disks or delete data. kelp plan shows what each layout needs.";
  throw errorWithHint("FULL", `the present data does not fit with ${layout}`, hint);
}

/** Degraded and read-only PGs pass, so that a plan can restore the redundancy after a loss of hardware. */
function checkReadable({ health, pgStates }: ClusterStatus): void {
  const isBlocked = pgStates.some(
    ({ state, count }) => count > 0 && ["down", "unknown"].includes(classifyPgState(state)),
  );
  if (!isBlocked && !health.checks.some(({ code }) => LOSS_CHECKS.includes(code))) return;
  const problem = "cannot apply a plan while data is unreadable or a loss is unresolved";
  throw errorWithHint("REJECTED", problem, "See kelp health, and follow its advice first.");
}

/**
 * Returns the down OSDs that are in, and that `remove` gives up. The new pools must not count on them.
 * Throws if any other is down, unless the plan only continues.
 */
function findLostOsds(map: OsdMap, remove: readonly string[], isRepeated: boolean): OsdId[] {
  const { named, awaited } = classifyDownOsds(map, remove);
  if (awaited.length === 0 || isRepeated) return named.filter((osd) => isOsdIn(map, osd));
  const names = [...remove, ...awaited.map((osd) => `osd.${osd}`)].join(" ");
  const hint = `Start them first. If they are lost for good, run kelp plan --remove ${names}`;
  throw errorWithHint("REJECTED", `some OSDs are down: ${osdNames(awaited)}`, hint);
}

/** Previews the commands. Returns the reduction in failure tolerance, if any. */
async function findLoss(
  context: OperationContext,
  commands: readonly Command[],
): Promise<string | undefined> {
  try {
    await context.preview({ commands });
    return undefined;
  } catch (error) {
    if (!isOperationError(error, "UNCONFIRMED")) throw error;
    return error.message;
  }
}

/** Shows a change at once. The active controller takes a few seconds to notice it. */
async function recordProgress(context: OperationContext) {
  const { client } = context.session;
  const [map, old] = [await context.map(), await readPlanProgress(client)];
  const layout = formatTarget(map);
  const fraction = old?.layout === layout ? old.fraction : 0;
  const conversion = { layout, isPaused: map.plan?.state === "paused", fraction };
  await writePlanProgress(client, conversion);
  return { conversion };
}
