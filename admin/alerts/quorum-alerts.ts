/**
 * Reports the loss of quorum, during which no controller is active to send alerts. Each monitor
 * runs its own dispatcher (dispatcher.ts) for this one incident. It reads the destinations from its
 * own copy of the znode tree, and keeps its delivery records in files.
 */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { Log } from "../../cluster/base/log.ts";
import { MINUTE_MS } from "../../cluster/base/units.ts";
import { ALERT_DESTINATIONS_PATH } from "../../cluster/coordination/paths.ts";
import { JobRunner } from "../../cluster/jobs/job-runner.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { peerAddressOf } from "../../monitor/config/ensemble-config.ts";
import type { ZooCfg } from "../../monitor/config/zoo-cfg.ts";
import type { MonitorState } from "../../monitor/core/monitor-state.ts";
import { currentServers } from "../../monitor/core/reconfig.ts";
import { unpackBytes } from "../../monitor/tree/znode.ts";
import { quorumIncident } from "../view/incidents.ts";
import type { Observation } from "./alert-state.ts";
import { openDestinations } from "./destination-store.ts";
import { type DispatcherOptions, OBSERVE_INTERVAL_MS, startDispatcher } from "./dispatcher.ts";
import { hasJournal, writeJournal } from "./journal.ts";

/**
 * How long a starting monitor waits for its first quorum before it reports. After a power cut, some
 * servers take minutes longer to boot than others.
 */
export const STARTUP_GRACE_MS = 5 * MINUTE_MS;
/** Monitors without a leader exchange pre-votes much more often than this. */
const PEER_TIMEOUT_MS = 20_000;

interface Options extends Pick<DispatcherOptions, "clock" | "sendMessage"> {
  readonly cfg: Pick<ZooCfg, "chroot" | "dataDir" | "servers">;
  readonly state: MonitorState;
  readonly keyring: Keyring;
  readonly log: Log;
}

export function startQuorumAlerts(options: Options): { close(): Promise<void> } {
  const { cfg, state, keyring, clock, log } = options;
  let graceEndMs = clock.nowMs() + STARTUP_GRACE_MS;
  const jobs = new JobRunner({ clock, log, label: "monitor" });
  const pathOf = (id: string) => join(cfg.dataDir, `kelp.alerts.${id}`);
  // Only log errors of the record files, so that a failing disk cannot prevent the alert. An
  // unreadable record counts as missing.
  const warn = (error: unknown) => void log.warn("cannot access a delivery record", { error });
  const setDestinations = startDispatcher({
    ...options,
    jobs,
    // Do not report an outage that ended before a delivery succeeded. This host was probably cut
    // off from the network, which the controller has already reported.
    reportsMissed: false,
    hasJournal: hasJournal(process.env),
    writeJournal,
    observe: async () => observeQuorum(options, graceEndMs),
    load: async (id) => (existsSync(pathOf(id)) ? readFile(pathOf(id)).catch(warn) : undefined),
    save: (id, record) => writeDurableFile(pathOf(id), record).catch(warn),
  });
  const run = async (): Promise<void> => {
    // The first quorum ends the startup grace period.
    if (state.isServing) graceEndMs = Number.NEGATIVE_INFINITY;
    const { znodes } = state.server.tree;
    const znode = znodes.find(cfg.chroot + ALERT_DESTINATIONS_PATH);
    const data = znode === undefined ? undefined : unpackBytes(znodes.data(znode));
    // Only the active controller sends heartbeats.
    setDestinations(openDestinations(keyring, data).filter(({ kind }) => kind !== "heartbeat"));
  };
  jobs.start({ name: "quorum alerts", deletesData: false, intervalMs: OBSERVE_INTERVAL_MS, run });
  return { close: async () => jobs.stop() };
}

function observeQuorum({ cfg, state, clock }: Options, graceEndMs: number): Observation {
  const { self, leader, membership, peers } = state.replica.consensus;
  const { voters } = membership;
  // Only a voter without a leader reports. Any other monitor that is not serving cannot tell
  // whether there is a quorum, so its observation is incomplete and ends no incident.
  if (state.isServing || leader !== undefined || !voters.includes(self))
    return { incidents: [], isComplete: state.isServing, pendingCodes: [] };
  const nowMs = clock.nowMs();
  const responds = (id: number) =>
    nowMs - (peers.get(id)?.heardAtMs ?? -Infinity) < PEER_TIMEOUT_MS;
  const details = currentServers(membership, cfg.servers)
    .filter(({ id }) => id !== self && voters.includes(id) && !responds(id))
    .map((server) => `No response from ${parseAddress(peerAddressOf(server)).host}.`);
  // To avoid duplicate alerts, a monitor stays silent if it can reach a voter with a lower ID.
  const isMuted = voters.some(
    (id) => id < self && responds(id) && peers.get(id)?.memberState === "acceptor",
  );
  const incident = { ...quorumIncident(details), isMuted, isExpected: nowMs < graceEndMs };
  return { incidents: [incident], isComplete: true, pendingCodes: [] };
}
