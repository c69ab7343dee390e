/** The shell around an OSD in a process: its HTTP port. */
import type { OsdId } from "../../cluster/base/ids.ts";
import { advertiseMetrics } from "../../cluster/coordination/metrics-targets.ts";
import { membersOf } from "../../cluster/map/pg-interval.ts";
import { serveMetrics } from "../../cluster/runtime/http-port.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import type { StoreSpace } from "../store/object-store.ts";
import type { Osd } from "./osd.ts";
import { addOsdMetrics } from "./osd-metrics.ts";
import { RecoveryProbe } from "./recovery-probe.ts";
import { type StartedOsd, type StartOsdOptions, startOsd, waitUntilUp } from "./start-osd.ts";

export interface RunOsdOptions extends StartOsdOptions {
  /** Listen address for metrics and readiness probes. */
  readonly http?: string | undefined;
}

export interface RunningOsd extends StartedOsd {
  readonly httpAddress: string | undefined;
}

/** Starts an OSD and resolves when the map shows it up. There is no timeout. */
export async function runOsd(options: RunOsdOptions): Promise<RunningOsd> {
  const started = await startOsd(options);
  const httpAddress = await openHttp(started, options);
  const target = { name: `osd.${started.osd}`, httpAddress, serviceAddress: started.address };
  advertiseMetrics(started.client, { ...options, ...target, kind: "osd" });
  await waitUntilUp(started);
  return { ...started, httpAddress };
}

function createRecoveryProbe(running: Osd, osd: OsdId): RecoveryProbe {
  return new RecoveryProbe({
    osd,
    controller: running.membership.controller,
    upFrom: () => (running.isUp ? running.map.osds.get(osd)?.upFrom : undefined),
    hasPgs: () =>
      [...running.pgs].some(({ mapping }) => mapping && membersOf(mapping.up).includes(osd)),
  });
}

async function openHttp(
  { daemon: running, store, osd, uuid }: StartedOsd,
  options: RunOsdOptions,
): Promise<string | undefined> {
  if (options.http === undefined) return undefined;
  const { activity, disk } = running;
  const metrics = new Metrics();
  metrics.addProcessMetrics();
  let space: StoreSpace = { totalBytes: 0, usedBytes: 0 };
  const isServing = (): boolean => running.isUp;
  const collect = addOsdMetrics(metrics, { activity, disk, isServing, space: () => space });
  metrics.beforeScrape(async () => {
    space = await store.space();
    collect();
  });
  const recovery = createRecoveryProbe(running, osd);
  const status = { osd, uuid, version: options.version };
  return await serveMetrics(options, {
    metrics,
    whyNotReady: () => (isServing() ? undefined : "the OSD is not up in the cluster map"),
    probes: { "/readyz/recovered": () => recovery.whyNotRecovered() },
    pages: { "/status": () => status, "/slow": () => activity.operations.lists() },
    localPaths: ["/slow"],
  });
}
