/**
 * Tells the owner when another layout suits the hardware better.
 *
 * The active controller announces it once for each inventory, and it is a reminder for two weeks.
 * Planning blocks the process for some tenths of a second, so it runs only after a change has settled.
 */
import { hash } from "node:crypto";
import { DAY_MS, HOUR_MS, MINUTE_MS } from "../../cluster/base/units.ts";
import { announce } from "../../cluster/coordination/announcements.ts";
import { readLayoutNotice, writeLayoutNotice } from "../../cluster/coordination/layout-notice.ts";
import type { Job } from "../../cluster/jobs/job-runner.ts";
import { countPgKinds } from "../../cluster/map/pg-state.ts";
import { adviseLayout } from "../../cluster/plan/advice.ts";
import { createPlan } from "../../cluster/plan/plan.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { OperationContext } from "../core/context.ts";
import { type ClusterSurvey, getSurvey } from "./survey.ts";

export const LAYOUT_CHECK_INTERVAL_MS = 10 * MINUTE_MS;
/** An owner who adds several hosts should hear only about the last inventory. */
const SETTLE_MS = HOUR_MS;
const REMINDER_MS = 14 * DAY_MS;

export function createLayoutCheck(context: OperationContext): Job {
  let seen: { digest: string; sinceMs: number } | undefined;
  return {
    name: "layout check",
    deletesData: false,
    intervalMs: LAYOUT_CHECK_INTERVAL_MS,
    async run() {
      const survey = await surveyIfSteady(context);
      if (survey === undefined) {
        seen = undefined;
        return;
      }
      const [digest, nowMs] = [digestSurvey(survey), context.clock.nowMs()];
      if (seen?.digest !== digest) seen = { digest, sinceMs: nowMs };
      if (nowMs - seen.sinceMs >= SETTLE_MS) await checkLayout(context.session.client, survey);
    },
  };
}

/** Returns the recent advice, unless the hardware or the layouts have changed since. */
export async function readLayoutAdvice(context: OperationContext): Promise<string | undefined> {
  const { advice } = await readLayoutNotice(context.session.client);
  if (advice === undefined || Math.abs(context.clock.wallMs() - advice.wallMs) > REMINDER_MS)
    return undefined;
  const survey = await surveyIfSteady(context);
  return survey && digestSurvey(survey) === advice.survey ? advice.text : undefined;
}

/** Returns undefined while OSDs are down or drained, data moves, or a plan would be inexact. */
async function surveyIfSteady(context: OperationContext): Promise<ClusterSurvey | undefined> {
  const { status } = await context.request({ type: "queryStatus" }, "status");
  const { osds, pgStates, pgCount } = status;
  const isClean = pgCount > 0 && countPgKinds(pgStates).clean === pgCount;
  if (!isClean || osds.up < osds.count || osds.in < osds.count) return undefined;
  if (!(await context.map()).features.has("release-0-4")) return undefined;
  const survey = await getSurvey.run(context, {});
  const hasLayout = survey.stored.some(({ isConvertible }) => isConvertible);
  return hasLayout && survey.caveats.length === 0 ? survey : undefined;
}

async function checkLayout(client: ZooKeeperClient, survey: ClusterSurvey): Promise<void> {
  const { checked: previous, announced } = await readLayoutNotice(client);
  const checked = digestInventory(survey);
  // A change of layout on the same hardware is the owner's choice, perhaps to prepare a drain.
  if (checked === previous || announced.includes(checked)) return;
  const text = adviseLayout(createPlan(survey, { add: [], remove: [] }));
  if (text === undefined) return await writeLayoutNotice(client, { checked, announced });
  await announce(client, "capacity", `${text}. Run kelp plan to compare the layouts`);
  const advice = { text, wallMs: Math.floor(client.clock.wallMs()), survey: digestSurvey(survey) };
  await writeLayoutNotice(client, { checked, advice, announced: [...announced, checked] });
}

/** Ignores names and small differences in size, so that replacing a disk or a host changes nothing. */
function digestInventory({ inventory, monitorCount }: ClusterSurvey): string {
  const hosts = inventory.map(({ disks }) => disks.map(({ bytes }) => bytes.toPrecision(2)).sort());
  return digestOf([hosts.map((sizes) => sizes.join()).sort(), monitorCount]);
}

/** Covers what the recommendation and the current layout depend on, except the amount of data. */
function digestSurvey(survey: ClusterSurvey): string {
  const current = survey.stored.find(({ isConvertible }) => isConvertible)?.layout;
  const layouts = new Set(survey.stored.map(({ layout }) => JSON.stringify(layout)));
  return digestOf([digestInventory(survey), current, [...layouts].sort()]);
}

const digestOf = (value: unknown) => hash("sha256", JSON.stringify(value), "base64url");
