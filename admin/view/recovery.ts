/**
 * What `kelp watch` and the dashboard say about recovery and the demo load.
 *
 * An episode is one period of recovery or rebalancing. A pending mark-out is a down OSD that the
 * controller will mark out, which starts the rebuild of its data.
 */
import {
  formatBytes,
  formatCount,
  formatDuration,
  formatQuantity,
} from "../../cluster/base/format.ts";
import { countPgKinds, isInState } from "../../cluster/map/pg-state.ts";
import type { DemoLoadReport } from "../../cluster/message/agent.ts";
import {
  type EpisodeReport,
  type PendingMarkOut,
  summarizeEpisode,
} from "../../cluster/message/episode.ts";
import type { ClusterStatus, DataFlow, OsdDfRow } from "../../cluster/message/query.ts";

export const DEMO_ACTIONS = ["kill", "start", "add", "start-load", "stop-load"] as const;
export type DemoAction = (typeof DEMO_ACTIONS)[number];

export interface Activity {
  /** Whether `kelp up` runs the cluster. */
  readonly isLocal: boolean;
  readonly markOuts: readonly PendingMarkOut[];
  /** Whether a mark-out is counting down with no obstacle, so that the operator can skip the wait. */
  readonly canRebuildNow?: boolean;
  readonly episode?: EpisodeReport | undefined;
  readonly load?: DemoLoadReport | undefined;
}

export interface ClusterState {
  readonly status: ClusterStatus;
  readonly osds: readonly OsdDfRow[];
  readonly flows: readonly DataFlow[];
  readonly activity: Activity;
}

export interface Statement {
  readonly text: string;
  readonly tone: "good" | "warning" | "bad" | "moving";
}

export interface RecoveryView {
  /** What delays or prevents recovery, most serious first. */
  readonly notices: readonly Statement[];
  readonly headline: Statement;
  readonly bar?: { readonly fraction: number; readonly timeLeft: string };
  readonly details: readonly string[];
}

export function describeRecovery({ status, flows, activity }: ClusterState): RecoveryView {
  const { episode, markOuts } = activity;
  const event = episode?.event ?? status.progress.find(({ unit }) => unit === "copies");
  const notices = [...describeObstacle(status), ...describeMarkOuts(markOuts)];
  const uncleanCount = status.pgCount - countPgKinds(status.pgStates).clean;
  if (uncleanCount === 0) {
    const hasFinished = event?.finishedAgoMs !== undefined;
    const summary = episode && hasFinished ? summarizeEpisode(episode) : undefined;
    const details = summary ? [summary.outcome, summary.cost] : [];
    return { notices, headline: { text: "All PGs are clean", tone: "good" }, details };
  }
  const isWaiting = notices.length > 0 && flows.length === 0;
  if (isWaiting || event === undefined || event.finishedAgoMs !== undefined) {
    const work = episode?.remainingBytes
      ? `, ${formatBytes(episode.remainingBytes)} to rebuild`
      : "";
    const text = `${formatQuantity(uncleanCount, "PG")} not clean${work}`;
    return { notices, headline: { text, tone: "warning" }, details: [] };
  }
  const { title, fraction, etaMs } = event;
  let timeLeft =
    etaMs === undefined ? "estimating time left" : `about ${formatEstimate(etaMs)} left`;
  // Hide the estimate if something delays recovery: it assumes that all remaining work can proceed.
  if (notices.length > 0) timeLeft = "time left unknown";
  if (episode?.isStalled) timeLeft = "stalled";
  return {
    notices,
    headline: {
      text: `${status.degraded > 0 ? "Rebuilding" : "Rebalancing"}: ${title}`,
      tone: "moving",
    },
    bar: { fraction: Math.min(fraction, 0.99), timeLeft },
    details: episode ? [describeCopying(episode)] : [],
  };
}

/** Returns at most one statement. */
function describeObstacle({ health, pgStates }: ClusterStatus): Statement[] {
  const blocked = health.checks.find(({ code }) => code === "RECOVERY_BLOCKED");
  if (blocked) return [{ text: blocked.summary, tone: "bad" }];
  const isTooFull = pgStates.some(({ state }) => isInState(state, "backfill_toofull"));
  if (!isTooFull) return [];
  const text = "An OSD is too full to receive data; add a disk or delete data";
  return [{ text, tone: "warning" }];
}

function describeCopying({ copiedBytes, remainingBytes, copyingMs }: EpisodeReport): string {
  const rate = copyingMs < 1_000 ? "" : ` at ${formatBytes((1_000 * copiedBytes) / copyingMs)}/s`;
  // PGs can be unclean without a byte to copy, for example while they peer.
  const rest = remainingBytes === 0 ? "" : `, ${formatBytes(Math.ceil(remainingBytes))} to go`;
  return `${formatBytes(copiedBytes)} copied${rate}${rest}`;
}

/** Returns one statement for each obstacle, and one for the next mark-out. */
function describeMarkOuts(markOuts: readonly PendingMarkOut[]): Statement[] {
  const sorted = markOuts.toSorted((left, right) => left.dueInMs - right.dueInMs);
  return [...new Set(sorted.map(({ obstacle }) => obstacle))].map((obstacle) => {
    const [first, ...others] = sorted.filter((each) => each.obstacle === obstacle);
    const more = others.length === 0 ? "" : ` (and ${formatCount(others.length)} more)`;
    const fate = obstacle
      ? `will not be marked out: ${obstacle}`
      : `will be marked out in ${formatCountdown(first?.dueInMs ?? 0)}`;
    return { text: `osd.${first?.osd}${more} ${fate}`, tone: "warning" };
  });
}

/** Rounds up to a multiple of `stepMs`, and never shows zero. */
export function formatCountdown(durationMs: number, stepMs = 1_000): string {
  return formatDuration(Math.max(1, Math.ceil(durationMs / stepMs)) * stepMs);
}

/** Rounds up by at most a fifth, so that the last digits of an estimate do not flicker. */
export function formatEstimate(durationMs: number): string {
  const stepMs = [3_600_000, 600_000, 60_000, 10_000].find((each) => 5 * each <= durationMs);
  return formatCountdown(durationMs, stepMs);
}

export function describeLoad({
  state,
  requests,
  failures,
  slowestMs,
  lastError,
}: DemoLoadReport): Statement {
  const counts = `${formatQuantity(requests, "request")}, ${formatCount(failures)} failed`;
  const note = lastError ?? `slowest ${formatDuration(slowestMs)}`;
  return { text: `${state}: ${counts} (${note})`, tone: failures === 0 ? "good" : "bad" };
}
