/** Polls cluster status continuously, across controller failovers and cluster restarts. */
import { setTimeout as delay } from "node:timers/promises";
import { readActivity } from "../../../admin/cluster/activity.ts";
import { readIncidents } from "../../../admin/incidents/operations.ts";
import {
  ClusterLogFollower,
  type NumberedEvent,
  readClusterLog,
} from "../../../cluster/coordination/cluster-log.ts";
import { readPlanProgress } from "../../../cluster/coordination/plan-progress.ts";
import {
  type CommandContext,
  type ControllerFlags,
  withContext,
} from "../../connect/controller.ts";
import { isQuorumLoss } from "../../connect/zookeeper.ts";
import type { Snapshot } from "./status-screen.ts";

const POLL_INTERVAL_MS = 500;
/** Timeout of each poll. Short, so that polling moves on to a newly elected controller quickly. */
const POLL_TIMEOUT_MS = 3_000;
/** Number of log events to keep, which is more than a tall terminal can show. */
const MAX_EVENTS_KEPT = 100;

export interface WatchedCluster extends Snapshot {
  readonly events: readonly NumberedEvent[];
}

/**
 * Polls until `signal` aborts. Errors before the first snapshot are thrown; later ones are retried.
 */
export async function followCluster(
  flags: ControllerFlags,
  signal: AbortSignal,
  onSnapshot: (cluster: WatchedCluster) => void,
  onQuorumLoss?: () => void,
): Promise<void> {
  let hasSnapshot = false;
  while (!signal.aborted) {
    try {
      await withContext(flags, (context) =>
        poll(context, signal, (cluster) => {
          hasSnapshot = true;
          onSnapshot(cluster);
        }),
      );
    } catch (error) {
      if (!hasSnapshot) throw error;
      if (isQuorumLoss(error)) onQuorumLoss?.();
      await pause(signal);
    }
  }
}

async function poll(
  context: CommandContext,
  signal: AbortSignal,
  onSnapshot: (cluster: WatchedCluster) => void,
): Promise<void> {
  const { client } = context.session;
  let events: readonly NumberedEvent[] = await readClusterLog(client, MAX_EVENTS_KEPT);
  const follower = new ClusterLogFollower({
    client,
    from: (events.at(-1)?.number ?? 0) + 1,
    onEvents: (newEvents) => {
      events = [...events, ...newEvents].slice(-MAX_EVENTS_KEPT);
    },
    // The session has ended; the next request fails too and triggers a reconnect.
    onFailure: () => {},
  });
  let timeoutMs: number | undefined; // The first request uses the command's normal timeout.
  try {
    while (!signal.aborted) {
      onSnapshot({ ...(await readClusterState(context, { timeoutMs })), events });
      timeoutMs = POLL_TIMEOUT_MS;
      await pause(signal);
    }
  } finally {
    await follower.stop();
  }
}

/** Reading the activity replays the map's history, so one report reads it only around a recovery. */
export async function readClusterState(
  context: CommandContext,
  polling?: { readonly timeoutMs: number | undefined },
) {
  const timeoutMs = polling?.timeoutMs;
  const [{ status }, { df }, { pgMap }] = await Promise.all([
    context.request({ type: "queryStatus" }, "status", timeoutMs),
    context.request({ type: "queryOsdDf" }, "osdDf", timeoutMs),
    context.request({ type: "queryPgMap" }, "pgMap", timeoutMs),
  ]);
  const isQuiet = status.progress.length === 0 && df.rows.every(({ isUp }) => isUp);
  const activity =
    isQuiet && !polling ? { isLocal: false, markOuts: [] } : await readActivity(context, timeoutMs);
  const incidents = await readIncidents(context, status);
  const conversion = await readPlanProgress(context.session.client);
  return { status, incidents, osds: df.rows, flows: pgMap.flows, activity, conversion };
}

async function pause(signal: AbortSignal): Promise<void> {
  await delay(POLL_INTERVAL_MS, undefined, { signal }).catch(() => {});
}
