/** The cluster's live state, from the admin API's event stream. */
import { formatRequest } from "../../admin/api/requests.ts";
import { HEARTBEAT_INTERVAL_MS, type LiveTopics } from "../../admin/view/live.ts";
import type { ClusterState } from "../../admin/view/recovery.ts";
import { AdaptiveTimeout } from "../../cluster/base/adaptive-timeout.ts";
import { describeError, RequestError, readSessionSecret, refreshSession, session } from "./api.ts";
import { Store, useStore } from "./store.ts";

const RECONNECT_DELAY_MS = 1_000;
const SILENCE_TIMEOUT_MS = 4 * HEARTBEAT_INTERVAL_MS;
const MAX_SILENCE_TIMEOUT_MS = 8 * SILENCE_TIMEOUT_MS;
const UNREACHABLE = "The monitor is not responding.";

const createTopic = <Name extends keyof LiveTopics>() =>
  new Store<LiveTopics[Name] | undefined>(undefined);

/** Each topic is undefined until its first event, and keeps its last value while stale. */
export const live = {
  status: createTopic<"status">(),
  incidents: createTopic<"incidents">(),
  rackTolerance: createTopic<"rackTolerance">(),
  plan: createTopic<"plan">(),
  rebuildLimit: createTopic<"rebuildLimit">(),
  spaceLimit: createTopic<"spaceLimit">(),
  osds: createTopic<"osds">(),
  pgs: createTopic<"pgs">(),
  activity: createTopic<"activity">(),
  log: createTopic<"log">(),
};

export function useClusterState(): ClusterState | undefined {
  const status = useStore(live.status);
  const osds = useStore(live.osds)?.rows;
  const flows = useStore(live.pgs)?.flows;
  const activity = useStore(live.activity);
  return status && osds && flows && activity && { status, osds, flows, activity };
}

export interface Staleness {
  readonly sinceMs: number;
  readonly reason: string;
}

/** Undefined while the live state is current. */
export const staleness = new Store<Staleness | undefined>(undefined);

function reportProblem(reason: string | undefined): void {
  if (reason === staleness.value?.reason) return;
  const sinceMs = staleness.value?.sinceMs ?? Date.now();
  staleness.set(reason === undefined ? undefined : { sinceMs, reason });
}

/** Resolves when the stream ends. An EventSource could not send the session's secret. */
export async function readEvents<Topic extends string>(
  url: string,
  signal: AbortSignal,
  onEvent: (topic: Topic, data: string) => void,
): Promise<void> {
  const response = await fetch(url, {
    headers: { "x-session-secret": readSessionSecret() },
    signal,
  });
  const { ok, body } = response;
  if (!ok || body === null) throw new RequestError(await response.json());
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let incomplete = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const events = (incomplete + chunk.value).split("\n\n");
    incomplete = events.pop() ?? "";
    for (const event of events) {
      const [, topic, data = ""] = /^event: (\w+)\ndata: (.*)$/s.exec(event) ?? [];
      onEvent(topic as Topic, data);
    }
  }
}

/** Follows the event stream, reconnecting as needed. Returns a function that closes it. */
export function followCluster(): () => void {
  let source: AbortController | undefined;
  let timer: number | undefined;
  let isStopped = false;
  const silenceTimeout = new AdaptiveTimeout(SILENCE_TIMEOUT_MS, MAX_SILENCE_TIMEOUT_MS);
  let heardAtMs = performance.now();

  const disconnect = (): void => {
    source?.abort();
    source = undefined;
    clearTimeout(timer);
  };
  const schedule = (action: () => void, delayMs: number): void => {
    clearTimeout(timer);
    timer = window.setTimeout(action, delayMs);
  };
  const retry = (): void => {
    disconnect();
    reportProblem(staleness.value?.reason ?? UNREACHABLE);
    // The stream does not say why it ended, but a request for the session does.
    refreshSession().catch((error: unknown) => reportProblem(describeError(error)));
    schedule(connect, RECONNECT_DELAY_MS);
  };
  const connect = (): void => {
    disconnect();
    // Browsers allow only six connections per server, so a hidden tab closes its stream.
    if (isStopped || document.hidden || session.value?.user === undefined) return;
    source = new AbortController();
    const { signal } = source;
    const onEnd = () => signal.aborted || retry();
    readEvents(formatRequest("GET /events", {}).url, signal, (topic: keyof LiveTopics, data) => {
      if (topic !== "heartbeat") return live[topic]?.set(JSON.parse(data));
      const { problem }: LiveTopics["heartbeat"] = JSON.parse(data);
      reportProblem(problem && describeError(problem));
      const nowMs = performance.now();
      silenceTimeout.observe(nowMs - heardAtMs, nowMs);
      heardAtMs = nowMs;
      schedule(retry, silenceTimeout.currentMs(nowMs));
    }).then(onEnd, onEnd);
    schedule(retry, silenceTimeout.currentMs(performance.now()));
  };

  connect();
  document.addEventListener("visibilitychange", connect);
  return () => {
    isStopped = true;
    document.removeEventListener("visibilitychange", connect);
    disconnect();
    staleness.set(undefined);
  };
}
