/** A cluster as it is now, again and again, also while its controller changes or all of it starts anew. */
import { setTimeout as delay } from "node:timers/promises";
import {
  ClusterLogFollower,
  type NumberedEvent,
  readClusterLog,
} from "../../../cluster/coordination/cluster-log.ts";
import { type Asking, type ControllerFlags, withController } from "../../connect/controller.ts";
import type { Snapshot } from "./status-screen.ts";

const LOOK_MS = 1_000;
/** Whoever watches sees that nobody answers; a new question finds the next controller. */
const ANSWER_MS_MAX = 3_000;
/** More than a tall terminal has lines. */
const EVENTS_KEPT = 100;

export interface WatchedCluster extends Snapshot {
  readonly events: readonly NumberedEvent[];
}

/** Until the signal. What fails before the first picture is thrown; later it is tried again. */
export async function followCluster(
  flags: ControllerFlags,
  signal: AbortSignal,
  onPicture: (cluster: WatchedCluster) => void,
): Promise<void> {
  let hasBegun = false;
  while (!signal.aborted) {
    try {
      await withController(flags, (asking) =>
        look(asking, signal, (cluster) => {
          hasBegun = true;
          onPicture(cluster);
        }),
      );
    } catch (error) {
      if (!hasBegun) throw error;
      await pause(signal);
    }
  }
}

async function look(
  asking: Asking,
  signal: AbortSignal,
  onPicture: (cluster: WatchedCluster) => void,
): Promise<void> {
  const { client } = asking.tree;
  let events: readonly NumberedEvent[] = await readClusterLog(client, EVENTS_KEPT);
  const follower = new ClusterLogFollower({
    client,
    from: (events.at(-1)?.number ?? 0) + 1,
    onEvents: (fresh) => {
      events = [...events, ...fresh].slice(-EVENTS_KEPT);
    },
    // The session is over, which the next question finds out as well.
    onFailure: () => {},
  });
  let timeoutMs: number | undefined; // The first may take as long as with any command.
  try {
    while (!signal.aborted) {
      const { status } = await asking.ask({ type: "askStatus" }, "status", timeoutMs);
      const { df } = await asking.ask({ type: "askOsdDf" }, "osdDf", timeoutMs);
      onPicture({ status, osds: df.rows, events });
      timeoutMs = ANSWER_MS_MAX;
      await pause(signal);
    }
  } finally {
    await follower.stop();
  }
}

async function pause(signal: AbortSignal): Promise<void> {
  await delay(LOOK_MS, undefined, { signal }).catch(() => {});
}
