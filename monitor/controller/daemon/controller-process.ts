/**
 * Shell: everything that a controller's process is made of: a session with the tree, a port where it is asked, the settings
 * that people made, a thread for the balancer. It stands for election for as long as it runs.
 */
import { randomBytes } from "node:crypto";
import type { UpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { CentralConfigWatch } from "../../../cluster/coordination/central-config-watch.ts";
import type { ClusterIdentity } from "../../../cluster/coordination/cluster-node.ts";
import { openTree, treeIdentity } from "../../../cluster/coordination/identity.ts";
import { waitForCluster } from "../../../cluster/coordination/wait-for-cluster.ts";
import { controllerRegistry } from "../../../cluster/message/controller.ts";
import { earlyMessenger } from "../../../cluster/net/early-messenger.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import type { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import { WorkerPool } from "../../../cluster/runtime/worker-pool.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { parseConnectString } from "../../../cluster/zookeeper/client/connect-string.ts";
import { type BalanceTask, balanceTask } from "./balancer-worker.ts";
import { Controller } from "./controller.ts";
import { controllerConfig } from "./controller-config.ts";
import { QuorumWatch } from "./quorum-watch.ts";

export const CONTROLLER_SESSION_TIMEOUT_MS = 10_000;
const ID_SIZE = 8;
const BALANCE_WORK = new URL("./balancer-worker.js", import.meta.url);

export interface RunControllerOptions {
  /** "a" of controller.a, or "mon.1" of controller.mon.1: tells controllers apart in the history. */
  readonly name: string;
  /**
   * Of its place in the election; random if there is none. One that stays lets it remove at once what the process before it
   * left there, for whoever is sure to be the only one of that id.
   */
  readonly id?: string;
  readonly coordinator: string;
  readonly key: Uint8Array;
  /** `host:port`; port 0 for any that is free. */
  readonly listen: string;
  /** Where others reach it, if that is not where it listens. */
  readonly advertise?: string;
  readonly sessionTimeoutMs: number;
  readonly log: Log;
  readonly shutdown: Shutdown;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
}

export interface RunningController {
  readonly controller: Controller;
  readonly address: string;
}

export async function runController(options: RunControllerOptions): Promise<RunningController> {
  const { coordinator, key, sessionTimeoutMs, log, shutdown } = options;
  const client = openTree({
    coordinator,
    key,
    clock: realClock,
    network: tcpNetwork,
    sessionTimeoutMs,
    log,
    onStatus: ({ status, reason }) => log.info(`session: ${status}`, { reason }),
  });
  shutdown.register({ name: "session", phase: "close stores", close: () => client.close() });
  const cluster = await waitForCluster(client, { log, shutdown, clock: realClock });
  return await start(client, cluster, options);
}

async function start(
  client: ZooKeeperClient,
  cluster: ClusterIdentity,
  options: RunControllerOptions,
): Promise<RunningController> {
  const { coordinator, key, log, shutdown, fail } = options;
  const name = peerName(`controller.${options.name}`);
  const config = loadConfig(controllerConfig, {});
  const pool = new WorkerPool<BalanceTask, UpmapChanges>({
    module: BALANCE_WORK,
    threadCount: 1,
    waitingMax: 1,
  });
  shutdown.register({ name: "balancer", phase: "finish running", close: () => pool.close() });
  // Its address is in what it says at the election, so the port comes first; whoever asks meanwhile waits.
  const { attach, messenger } = earlyMessenger({
    name,
    clusterKey: key,
    registry: controllerRegistry,
    log,
    fail,
  });
  const taken = await messenger.listen(options.listen);
  const address = options.advertise ?? taken;
  let quorum: QuorumWatch | undefined;
  const watchQuorum = (): QuorumWatch =>
    new QuorumWatch({
      servers: parseConnectString(coordinator).servers,
      network: tcpNetwork,
      clock: realClock,
      onRows: (monitors) => controller.submit({ type: "monitorsSeen", monitors }),
    });
  const controller = new Controller({
    name,
    id: options.id ?? randomBytes(ID_SIZE).toString("hex"),
    clusterId: cluster.id,
    client,
    acl: treeIdentity(key).acl,
    clock: realClock,
    log,
    network: tcpNetwork,
    address,
    attach,
    settings: config.values,
    balance: (map, { misplacedRatioMax }) => pool.run(balanceTask(map, misplacedRatioMax)),
    onLeading: (isLeading) => {
      quorum?.stop();
      if (isLeading) controller.submit({ type: "monitorsAsked" });
      quorum = isLeading ? watchQuorum() : undefined;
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
    phase: "finish running",
    close: async () => {
      await controller.close();
      await settings.stop();
      await messenger.close();
    },
  });
  return { controller, address };
}
