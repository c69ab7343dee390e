/** The recent history of I/O rates. Recording continues while other pages are open. */
import type { ClusterStatus } from "../../../cluster/message/query.ts";
import { live, staleness } from "../../client/live.ts";
import { Store } from "../../client/store.ts";

const SAMPLE_INTERVAL_MS = 1_000;
const MAX_HISTORY_MS = 600_000;
/** Maximum age of a sampled status. A hidden tab gets no updates, but is not marked stale. */
const MAX_STATUS_AGE_MS = 3_000;

export type Activity = Pick<ClusterStatus, "rates" | "readLatencyMs" | "writeLatencyMs">;

export interface Sample {
  readonly wallMs: number;
  /** Undefined if the cluster's state was unknown, which leaves a gap in the charts. */
  readonly activity: Activity | undefined;
}

/** Oldest first. */
export const samples = new Store<readonly Sample[]>([]);

let receivedAtMs = Date.now();

function recordSample(): void {
  const wallMs = Date.now();
  const isCurrent = staleness.value === undefined && wallMs - receivedAtMs <= MAX_STATUS_AGE_MS;
  const status = isCurrent ? live.status.value : undefined;
  const activity = status && {
    rates: status.rates,
    readLatencyMs: status.readLatencyMs,
    writeLatencyMs: status.writeLatencyMs,
  };
  // The second condition keeps the samples sorted if the clock is set back.
  const isKept = (old: Sample) => old.wallMs > wallMs - MAX_HISTORY_MS && old.wallMs < wallMs;
  samples.set([...samples.value.filter(isKept), { wallMs, activity }]);
}

live.status.subscribe(() => {
  receivedAtMs = Date.now();
});
setInterval(recordSample, SAMPLE_INTERVAL_MS);
recordSample();
