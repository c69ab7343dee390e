/**
 * Shell: everything that an OSD's process is made of: its directory, a session with the tree, a port for clients and peers and
 * one for heartbeats, the settings that people made. An empty directory joins the cluster by itself.
 */
import { randomBytes, randomInt } from "node:crypto";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { type OsdId, peerName } from "../../cluster/base/ids.ts";
import type { Log } from "../../cluster/base/log.ts";
import type { Config } from "../../cluster/config/config.ts";
import { CentralConfigWatch } from "../../cluster/coordination/central-config-watch.ts";
import { ControllerClient } from "../../cluster/coordination/controller-client.ts";
import { openTree } from "../../cluster/coordination/identity.ts";
import { PATHS } from "../../cluster/coordination/paths.ts";
import { waitForCluster } from "../../cluster/coordination/wait-for-cluster.ts";
import { type ControllerMessage, controllerRegistry } from "../../cluster/message/controller.ts";
import { earlyMessenger } from "../../cluster/net/early-messenger.ts";
import { formatAddress, parseAddress } from "../../cluster/net/tcp.ts";
import { HttpPort } from "../../cluster/runtime/http-port.ts";
import { type Machine, THIS_MACHINE } from "../../cluster/runtime/machine.ts";
import { Metrics } from "../../cluster/runtime/metrics.ts";
import type { Shutdown } from "../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { osdRegistry } from "../message/peer-messages.ts";
import type { ObjectStore, StoreSpace } from "../store/object-store.ts";
import { Osd } from "./osd.ts";
import { osdConfig } from "./osd-config.ts";
import { type OsdDisk, withRemedy } from "./osd-disk.ts";
import { addOsdMetrics } from "./osd-metrics.ts";

export const OSD_SESSION_TIMEOUT_MS = 10_000;
const NONCE_MAX = 2 ** 48 - 1;

export interface RunOsdOptions {
  /** This one, if none is lent to it. */
  readonly machine?: Machine;
  readonly disk: OsdDisk;
  readonly coordinator: string;
  readonly key: Uint8Array;
  /** `host:port` for clients and peers, and for heartbeats; port 0 for any that is free. */
  readonly listen: string;
  readonly heartbeatListen: string;
  /** The host under which others reach it, if that is not where it listens. */
  readonly advertise?: string | undefined;
  readonly http?: string | undefined;
  /** The id that an empty disk asks for; the lowest free one if there is none. */
  readonly osd?: OsdId | undefined;
  readonly host: string;
  /** Empty if it has none. */
  readonly deviceClass: string;
  readonly sessionTimeoutMs: number;
  readonly config: Config<typeof osdConfig>;
  readonly version: string;
  readonly log: Log;
  readonly shutdown: Shutdown;
  /** Ends the process. */
  readonly fail: (error: unknown) => void;
}

export interface RunningOsd {
  readonly osd: OsdId;
  readonly shell: Osd;
  readonly address: string;
  readonly httpAddress: string | undefined;
}

/** Resolves when the map shows it up and it serves, which may take as long as the cluster needs to let it in. */
export async function runOsd(options: RunOsdOptions): Promise<RunningOsd> {
  const { disk, coordinator, key, sessionTimeoutMs, log, shutdown, advertise } = options;
  const { clock, network } = options.machine ?? THIS_MACHINE;
  for (const address of [options.listen, options.heartbeatListen]) reachableAt(address, advertise);
  const client = openTree({
    coordinator,
    key,
    clock,
    network,
    sessionTimeoutMs,
    log,
    onStatus: ({ status, reason }) => log.info(`session: ${status}`, { reason }),
  });
  shutdown.register({ name: "session", phase: "close stores", close: () => client.close() });
  const cluster = await waitForCluster(client, { log, shutdown, clock });
  const identity = await disk.claim(cluster.id);
  const store = await disk.open(identity);
  shutdown.register({ name: "store", phase: "close stores", close: () => store.close() });
  const { uuid } = identity;
  const osd = identity.osd ?? (await join(client, { uuid, store }, options));
  if (identity.osd === undefined) await disk.record(identity, osd);
  log.info(`starts as osd.${osd}`, { disk: disk.name, uuid, version: options.version });
  return await start({ osd, uuid, store, client }, options);
}

/** Asked again with the same uuid, the controller gives the same id: an attempt can end at any point. */
async function join(
  client: ZooKeeperClient,
  { uuid, store }: { readonly uuid: string; readonly store: ObjectStore },
  { machine = THIS_MACHINE, key, osd, host, deviceClass, log, shutdown, fail }: RunOsdOptions,
): Promise<OsdId> {
  const name = peerName(`client.${randomBytes(8).toString("hex")}`);
  const { messenger } = earlyMessenger({
    machine,
    name,
    clusterKey: key,
    registry: controllerRegistry,
    log,
    fail,
  });
  let isEnding = false;
  const end = (): void => {
    isEnding = true;
  };
  shutdown.register({ name: "join the cluster", phase: "stop accepting", close: end });
  const path = PATHS.controller;
  const { clock } = machine;
  const controller = new ControllerClient({ client, transport: messenger, path, clock });
  const { totalBytes: bytes } = await store.space();
  const question: ControllerMessage =
    osd === undefined
      ? { type: "osdCreate", uuid, host, deviceClass, bytes }
      : {
          type: "command",
          requestId: `new-${uuid}`,
          author: host,
          command: { type: "osdNew", uuid, osd },
        };
  try {
    for (;;) {
      if (isEnding) throw new ClusterError("INTERRUPTED", "the process is ending");
      const answer = await controller.request(question).catch((error: unknown) => {
        if (!isClusterError(error, "TIMEOUT")) throw error;
        log.warn(`waits for an id: ${error.message}`);
        return undefined;
      });
      if (answer?.type === "osdCreated") return answer.osd;
      if (answer?.type === "commandDone" && osd !== undefined) return osd;
      if (answer?.type === "refused") throw new ClusterError("CONFIG_INVALID", answer.message);
    }
  } finally {
    await messenger.close(0);
  }
}

interface Parts {
  readonly osd: OsdId;
  readonly uuid: string;
  readonly store: ObjectStore;
  readonly client: ZooKeeperClient;
}

async function start(parts: Parts, options: RunOsdOptions): Promise<RunningOsd> {
  const { osd, store, client } = parts;
  const { machine = THIS_MACHINE, key, config, log, shutdown, fail } = options;
  const name = peerName(`osd.${osd}`);
  const place = { machine, name, clusterKey: key, log, fail };
  // Where it is reached is part of what it says when it joins, so the ports come first; whoever asks meanwhile waits.
  const heartbeats = earlyMessenger({ ...place, registry: controllerRegistry });
  const data = earlyMessenger({ ...place, registry: osdRegistry });
  shutdown.register({
    name: "connections",
    phase: "finish running",
    close: async () => {
      await Promise.all([data.messenger.close(), heartbeats.messenger.close()]);
    },
  });
  const { advertise } = options;
  const heartbeatAddress = reachableAt(
    await heartbeats.messenger.listen(options.heartbeatListen),
    advertise,
  );
  const address = reachableAt(await data.messenger.listen(options.listen), advertise);
  const { host, deviceClass, version } = options;
  const running = await Osd.start({
    ...parts,
    ...machine,
    nonce: randomInt(1, NONCE_MAX),
    host,
    deviceClass,
    version,
    address,
    heartbeatAddress,
    log,
    attachHeartbeats: heartbeats.attach,
    attach: data.attach,
    settings: config.values,
    fail,
  }).catch((error: unknown) => {
    throw withRemedy(error, osd);
  });
  const settings = new CentralConfigWatch({
    client,
    daemon: name,
    table: osdConfig,
    config,
    log,
    onUpdate: () => running.setSettings(config.values),
    onFailure: fail,
  });
  shutdown.register({
    name,
    phase: "finish running",
    close: async () => {
      await settings.stop();
      await running.close();
    },
  });
  const httpAddress = await openHttp(running, store, options);
  while (!running.isUp) await running.pgs.nextChange();
  return { osd, shell: running, address, httpAddress };
}

/** Throws CONFIG_INVALID where that is nowhere. */
function reachableAt(address: string, advertise: string | undefined): string {
  const { host, port } = parseAddress(address);
  if (advertise !== undefined) return formatAddress(advertise, port);
  if (host !== "0.0.0.0" && host !== "::") return address;
  throw new ClusterError(
    "CONFIG_INVALID",
    `${address} is every address of this host, and others need one of them; name it or the host with --advertise`,
  );
}

async function openHttp(
  running: Osd,
  store: ObjectStore,
  { http, shutdown }: RunOsdOptions,
): Promise<string | undefined> {
  if (http === undefined) return undefined;
  const { work } = running;
  const metrics = new Metrics();
  metrics.addProcessMetrics();
  let space: StoreSpace = { totalBytes: 0, usedBytes: 0 };
  const isServing = (): boolean => running.isUp;
  const collect = addOsdMetrics(metrics, { work, isServing, space: () => space });
  const port = new HttpPort({
    metrics,
    collect: async () => {
      space = await store.space();
      collect();
    },
    whyNotReady: () => (isServing() ? undefined : "the cluster map does not show it up"),
    pages: { "/slow": () => work.operations.lists() },
  });
  const address = await port.listen(http);
  shutdown.register({ name: "http port", phase: "stop accepting", close: () => port.close() });
  return address;
}
