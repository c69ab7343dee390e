/**
 * Starts a controller on any machine: its coordinator session, request port and central
 * configuration watch. The controller is an election candidate for as long as it runs.
 */

import { BEAT_MS } from "../../cluster/base/clock.ts";
import { type PeerName, peerName } from "../../cluster/base/ids.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { type Config, loadConfig } from "../../cluster/config/config.ts";
import { createAlertPublisher } from "../../cluster/coordination/alert-publisher.ts";
import { registerControllerBuild } from "../../cluster/coordination/build-survey.ts";
import { CentralConfigWatch } from "../../cluster/coordination/central-config.ts";
import type { ClusterIdentity } from "../../cluster/coordination/cluster-node.ts";
import {
  type CredentialRecord,
  CredentialStore,
} from "../../cluster/coordination/credential-store.ts";
import {
  type DaemonOptions,
  openDaemonSession,
} from "../../cluster/coordination/daemon-session.ts";
import { coordinatorNetwork } from "../../cluster/coordination/identity.ts";
import { IdleFlagWriter } from "../../cluster/coordination/idle-flag.ts";
import { JobRunner } from "../../cluster/jobs/job-runner.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  type ControllerMessage,
  type ControllerMessageOf,
  controllerRegistry,
} from "../../cluster/message/controller.ts";
import type { TransportHandler } from "../../cluster/net/transport.ts";
import { createDeferredMessenger } from "../../cluster/runtime/deferred-messenger.ts";
import { randomHex } from "../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { parseConnectString } from "../../cluster/zookeeper/client/connect-string.ts";
import { listEnsembleServers } from "../../cluster/zookeeper/client/ensemble-config.ts";
import { isClusterIdle } from "../stats/osd-stats.ts";
import { ExpiryWatch, withRenewals } from "./certificates.ts";
import { Controller, type ControllerOptions } from "./controller.ts";
import { controllerConfig } from "./controller-config.ts";
import { QuorumWatch, watchBuilds, watchDamage } from "./watches.ts";

/**
 * The OSDs of the active controller's host are marked down only after its session has expired, so
 * this is no longer than the default heartbeat grace.
 */
export const CONTROLLER_SESSION_TIMEOUT_MS = 5_000;
const ID_SIZE = 8;

export interface StartControllerOptions
  extends DaemonOptions,
    Pick<ControllerOptions, "checkpointEpochs"> {
  /** The name after "controller.", such as "a" or "mon.1". Recorded in the map history. */
  readonly name: string;
  /**
   * The election ID; random by default. With a stable ID, a restarted controller can delete its
   * predecessor's election znode at once. Two live processes must never share an ID.
   */
  readonly id?: string;
  /** `host:port`. Port 0 picks a free port. */
  readonly listen: string;
  /** The address to publish, if it differs from `listen`. */
  readonly advertise?: string;
  readonly balance: ControllerOptions["balance"];
  /** Starts background work that runs for as long as this controller is the active one. */
  readonly startLeaderJob?: (context: LeaderJobContext) => LeaderJob;
}

export type LoadRequest = ControllerMessageOf<"reportLoad" | "queryLoad">;

interface LeaderJob {
  /** The time of the newest complete off-site backup, if this job schedules them. */
  readonly backupTimeMs?: number | undefined;
  /** Records or returns the load, if this job does so. */
  serveLoad?(from: PeerName, request: LoadRequest): ControllerMessage;
  stop(): void;
}

export interface LeaderJobContext
  extends Pick<DaemonOptions, "machine" | "coordinator" | "keyring" | "log" | "fail"> {
  readonly name: PeerName;
  readonly client: ZooKeeperClient;
  readonly controller: Pick<Controller, "state" | "termPath" | "query">;
  /** Stops when the controller steps down. */
  readonly jobs: JobRunner;
  readonly settings: () => Config<typeof controllerConfig>["values"];
  /** The published map, or undefined until the controller has loaded it. */
  readonly map: () => OsdMap | undefined;
}

export interface RunningController {
  readonly controller: Controller;
  readonly address: string;
  readonly client: ZooKeeperClient;
  /** Returns the issued credentials. Only the active controller knows them. */
  readonly listCredentials: () => readonly CredentialRecord[];
  readonly backupTimeMs: () => number | undefined;
}

export async function startController(options: StartControllerOptions): Promise<RunningController> {
  options.keyring.requireRole("monitor");
  const { client, cluster } = await openDaemonSession(options);
  return await start(client, cluster, options);
}

async function start(
  client: ZooKeeperClient,
  cluster: ClusterIdentity,
  options: StartControllerOptions,
): Promise<RunningController> {
  const { machine, keyring, log, shutdown, fail } = options;
  const name = peerName(`controller.${options.name}`);
  const config = loadConfig(controllerConfig, {});
  // The election znode contains the address, so listen first. Early requests are queued.
  const { attach, messenger } = createDeferredMessenger({
    machine,
    name,
    keyring,
    registry: controllerRegistry,
    log,
    fail,
  });
  const boundAddress = await messenger.listen(options.listen);
  const address = options.advertise ?? boundAddress;
  let leaderJobs: readonly LeaderJob[] = [];
  const context = { ...options, name, client, settings: () => config.values };
  const id = options.id ?? randomHex(machine, ID_SIZE);
  const build = registerControllerBuild(client, id, fail);
  const credentials = new CredentialStore({ client, keyring });
  const controller: Controller = new Controller({
    name,
    id,
    clusterId: cluster.id,
    client,
    clock: machine.clock,
    log,
    network: machine.network,
    randomBytes: machine.randomBytes,
    address,
    attach: (handler) =>
      attach(
        withRenewals(
          withLoad(handler, () => leaderJobs),
          credentials,
        ),
      ),
    // Do nothing irreversible until the central configuration, which may forbid it, has been read.
    settings: { ...config.values, autoEnableFeatures: false, autoscaler: "off" },
    balance: options.balance,
    checkpointEpochs: options.checkpointEpochs,
    onLeading: (isLeading) => {
      for (const job of leaderJobs) job.stop();
      leaderJobs = isLeading ? startLeaderJobs(controller, context) : [];
    },
    fail,
  });
  const settings = new CentralConfigWatch({
    client,
    daemon: name,
    table: controllerConfig,
    config,
    log,
    onUpdate: () => controller.submit({ type: "settingsChanged", settings: config.values }),
    onFailure: fail,
  });
  shutdown.register({
    name: "controller",
    phase: "drain",
    close: async () => {
      await controller.close();
      await Promise.all([settings.stop(), build.stop()]);
      await messenger.close();
    },
  });
  const listCredentials = () => leaderJobs.find((job) => job instanceof ExpiryWatch)?.records ?? [];
  const backupTimeMs = () => leaderJobs.flatMap((job) => job.backupTimeMs ?? [])[0];
  return { controller, address, client, listCredentials, backupTimeMs };
}

/** Keeps the load out of the controller's state machine, whose decisions must not depend on it. */
function withLoad(
  handler: TransportHandler<ControllerMessage>,
  listJobs: () => readonly LeaderJob[],
): TransportHandler<ControllerMessage> {
  return {
    ...handler,
    async handleRequest(received, context) {
      const { from, message } = received;
      if (message.type !== "reportLoad" && message.type !== "queryLoad")
        return await handler.handleRequest(received, context);
      if (listJobs().length === 0) return { message: { type: "notController" } };
      const response = listJobs()
        .find((job) => job.serveLoad)
        ?.serveLoad?.(from, message);
      const refusal = { code: "UNSUPPORTED", message: "this controller does not record the load" };
      return { message: response ?? { type: "rejected", ...refusal } };
    },
  };
}

function startLeaderJobs(
  controller: Controller,
  context: Omit<LeaderJobContext, "map" | "jobs" | "controller"> &
    Pick<StartControllerOptions, "startLeaderJob">,
): LeaderJob[] {
  const { machine, client, coordinator, keyring, startLeaderJob } = context;
  controller.submit({ type: "monitorPollStarted" });
  // The first poll releases the first health report, which must have the losses (invariant L30).
  const damageRead = new Latch();
  const map = (): OsdMap | undefined => controller.state.leader?.pipeline.published;
  const quorum = new QuorumWatch({
    get servers() {
      // Apache ZooKeeper's server lines name its plaintext ports, which a TLS client cannot use.
      if (typeof keyring.tls.coordinator === "object")
        return parseConnectString(coordinator).servers;
      return listEnsembleServers(client, coordinator);
    },
    network: coordinatorNetwork(machine.network, keyring),
    probeNetwork: machine.network,
    clock: machine.clock,
    mayKeepOpen: () => map()?.features.has("release-0-4") === true,
    onStatus: (monitors) =>
      void damageRead.released.then(() => controller.submit({ type: "monitorsPolled", monitors })),
  });
  const publish = createAlertPublisher(context, context.name);
  // Less trusted daemons write the jobs' input, so not even an assertion may end the controller.
  const jobs = new JobRunner({ ...context, clock: machine.clock, label: context.name, publish });
  const leader = { ...context, map, jobs, controller };
  watchBuilds(leader, (daemons) => controller.submit({ type: "buildsSurveyed", daemons }));
  const damageWatch = watchDamage({
    ...context,
    onChange: (damage, losses) => {
      controller.submit({ type: "damageChanged", damage, losses });
      damageRead.release();
    },
  });
  publishIdleFlag(leader);
  const common = [jobs, quorum, damageWatch, new ExpiryWatch(client, jobs, context.fail)];
  return startLeaderJob === undefined ? common : [...common, startLeaderJob(leader)];
}

/** Tells the gateways whether the cluster is idle, once every daemon supports the flag. */
function publishIdleFlag({ client, controller, jobs, machine, map }: LeaderJobContext): void {
  const flag = new IdleFlagWriter(client);
  const run = async (): Promise<void> => {
    const stats = controller.state.leader?.osds;
    const isSupported = map()?.features.has("release-0-4") === true;
    const isIdle = stats !== undefined && isClusterIdle(stats, machine.clock.nowMs());
    await flag.write(isSupported && isIdle);
  };
  jobs.start({ name: "idle flag", deletesData: false, intervalMs: BEAT_MS, run });
}
