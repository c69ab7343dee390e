/** Runs the production controller and OSDs in simulated processes. */

import { utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { type OsdId, osdId, peerName } from "../../../cluster/base/ids.ts";
import { isSystemError } from "../../../cluster/base/operation-error.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import type { Messenger } from "../../../cluster/net/messenger.ts";
import type { Connectivity, Transport, TransportHandler } from "../../../cluster/net/transport.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import type { ControllerSettings } from "../../../controller/core/controller-state.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { fileError } from "../../../osd/blob/file-reader.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { type OsdSettings, osdConfig } from "../../../osd/config/osd-config.ts";
import { OBJECT_CLASSES } from "../../../osd/daemon/object-classes.ts";
import { Osd } from "../../../osd/daemon/osd.ts";
import { type OsdMessage, osdRegistry } from "../../../osd/pg/message/peer-messages.ts";
import { openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { GUARDS, META, STORE_PATH, simPlatform } from "../../osd/store/sim-platform.ts";
import { storedJournalFile } from "../../osd/store/stored-journal-file.ts";
import {
  addressOf,
  connectZooKeeper,
  createControllerMessenger,
  createMessenger,
  osdName,
  randomNonce,
  runController,
  sendCommand,
  startMonitors,
  withRetry,
} from "../controller/daemons.ts";
import { prefixedStore } from "../engine/prefixed-store.ts";
import { type SimEnv, type SimNode, sleep } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { clientAddressOf } from "../monitor/member.ts";

export const DATA_PORT = 6801;
const DISK_BYTES = 2 ** 40;
const RETRY_MS = 300;
/** Key prefixes that divide the simulated disk among the OSD's stores. */
export const EXTENTS = utf8("x");
export const JOURNAL = utf8("j");

/** An OSD's identity, which survives disk replacement, and its current process. */
export interface OsdNode {
  readonly osd: OsdId;
  readonly host: string;
  /** Number of times that the disk has been replaced. Each disk has its own store UUID. */
  diskCount: number;
  /** The value of `diskCount` when `openFileStore` last succeeded. */
  initializedDisk?: number;
  /** The utilization that the store reports. */
  usedRatio: number;
  running: { readonly osd: Osd; readonly store: ObjectStore } | undefined;
}

export interface OsdNodeOptions {
  readonly osdNode: OsdNode;
  readonly coordinator: string;
  readonly settings: OsdSettings;
  /** Lets checkers observe the OSD's requests and responses. */
  readonly wrapHandler: (
    osdNode: OsdNode,
    handler: TransportHandler<OsdMessage>,
  ) => TransportHandler<OsdMessage>;
  /** Called before the OSD sends a request or one-way message to a peer. */
  readonly onSend?: (osdNode: OsdNode, message: OsdMessage) => void;
  /** Called if the OSD cannot start because its store is corrupt. */
  readonly onCorruptStore: (osdNode: OsdNode, error: Error) => void;
  /** Replaces the store on the simulated disk. */
  readonly openStore?: typeof openStore;
  /** Replaces the size from which the OSD gets its CRUSH weight. All tiny disks would weigh the same. */
  readonly weightBytes?: number;
}

export async function runOsd(env: SimEnv<never>, options: OsdNodeOptions): Promise<void> {
  const { osdNode, settings } = options;
  osdNode.running = undefined;
  const client = connectZooKeeper(env, options.coordinator);
  await registerOsd(env, client, osdNode);
  const store = await (options.openStore ?? openStore)(env, options);
  if (store === undefined) return;
  const [heartbeatAddress, address] = [addressOf(env.name), `${env.name}:${DATA_PORT}`];
  const listening: Promise<string>[] = [];
  const listenOn = <Message>(messenger: Messenger<Message>, at: string): Messenger<Message> => {
    listening.push(messenger.listen(at));
    return messenger;
  };
  const running = await Osd.start({
    classes: OBJECT_CLASSES,
    osd: osdNode.osd,
    uuid: uuidOf(osdNode),
    nonce: randomNonce(env),
    host: osdNode.host,
    deviceClass: "",
    version: "0",
    address,
    heartbeatAddress,
    store,
    client,
    clock: env.clock,
    log: {
      ...env.log,
      // An OSD survives an exception in a class method, but the simulation must report the bug.
      error(message, { error, ...fields } = {}) {
        env.log.error(message, { error, ...fields });
        if (message.startsWith("class method")) env.exit(error);
      },
    },
    network: env.streams,
    attachHeartbeats: (handler: TransportHandler<ControllerMessage>) => {
      const messenger = listenOn(createControllerMessenger(env, handler), heartbeatAddress);
      const { weightBytes } = options;
      return weightBytes === undefined ? messenger : replaceBootBytes(messenger, weightBytes);
    },
    attach: (handler) => {
      const wrapped = options.wrapHandler(osdNode, handler);
      const messenger = createMessenger(env, { registry: osdRegistry, handler: wrapped });
      return observeSends(listenOn(messenger, address), (sent) => options.onSend?.(osdNode, sent));
    },
    settings,
    fail: env.exit,
  });
  await Promise.all(listening);
  osdNode.running = { osd: running, store };
}

/** Returns the journal file offset encoded in a disk key, or undefined for other keys. */
export function journalOffsetOf(key: Uint8Array): number | undefined {
  return key[0] === JOURNAL[0] ? Buffer.from(key).readUInt32BE(JOURNAL.byteLength) : undefined;
}

function observeSends(
  transport: Messenger<OsdMessage>,
  onSend: (message: OsdMessage) => void,
): Transport<OsdMessage> & Connectivity {
  return {
    self: transport.self,
    route: (peer, address) => transport.route(peer, address),
    send(peer, outgoing) {
      onSend(outgoing.message);
      return transport.send(peer, outgoing);
    },
    request(peer, outgoing, options) {
      onSend(outgoing.message);
      return transport.request(peer, outgoing, options);
    },
    keepConnected: (peer) => transport.keepConnected(peer),
    canConnect: (...parameters) => transport.canConnect(...parameters),
    close: (graceMs) => transport.close(graceMs),
  };
}

function replaceBootBytes(
  transport: Transport<ControllerMessage>,
  bytes: number,
): Transport<ControllerMessage> {
  return {
    self: transport.self,
    route: (peer, address) => transport.route(peer, address),
    send: (peer, outgoing) => transport.send(peer, outgoing),
    request(peer, outgoing, options) {
      const { message } = outgoing;
      const sent = message.type === "boot" ? { message: { ...message, bytes } } : outgoing;
      return transport.request(peer, sent, options);
    },
    close: (graceMs) => transport.close(graceMs),
  };
}

export async function openStore(
  env: SimEnv<never>,
  { osdNode, onCorruptStore }: OsdNodeOptions,
): Promise<ObjectStore | undefined> {
  const extents = prefixedStore(env.store, EXTENTS);
  try {
    return await openObjectStore({
      // OSDs with odd IDs use synchronous reads, as on LevelDB. The others yield, for more
      // interleavings.
      meta: prefixedStore(env.store, META, { hasSyncReads: osdNode.osd % 2 === 1 }),
      guards: prefixedStore(env.store, GUARDS),
      blobs: new KvBlobStore(extents),
      journal: storedJournalFile(prefixedStore(env.store, JOURNAL)),
      name: `${env.name}'s store`,
      space: async () => ({
        totalBytes: DISK_BYTES,
        usedBytes: Math.floor(DISK_BYTES * osdNode.usedRatio),
      }),
    });
  } catch (error) {
    if (!isClusterError(error, "STORE_CORRUPT")) throw error;
    onCorruptStore(osdNode, error);
    return undefined;
  }
}

/** Opens the on-disk store, with its partitions and journal on the simulated file system. */
export async function openFileStore(
  env: SimEnv<never>,
  { osdNode, onCorruptStore }: OsdNodeOptions,
): Promise<ObjectStore | undefined> {
  const vfs = env.mountFiles();
  vfs.statfs = async () => {
    const free = Math.ceil(DISK_BYTES * (1 - osdNode.usedRatio));
    return { bsize: 1, blocks: DISK_BYTES, bfree: free, bavail: free };
  };
  const detectDeviceClass = async () => (osdNode.osd % 2 === 1 ? "ssd" : "hdd");
  try {
    const store = await openLevelObjectStore({
      directory: STORE_PATH,
      platform: simPlatform({ vfs, clock: env.clock, store: env.store }, { detectDeviceClass }),
      create: osdNode.initializedDisk !== osdNode.diskCount,
      log: env.log,
      onRepair: (problem) => env.log.warn(`repairing the store: ${problem}`),
    });
    osdNode.initializedDisk = osdNode.diskCount;
    return store;
  } catch (error) {
    if (isSystemError(error)) throw fileError(error, "open the store in", STORE_PATH);
    if (!isClusterError(error, "STORE_CORRUPT")) throw error;
    onCorruptStore(osdNode, error);
    return undefined;
  }
}

/**
 * Registers the OSD. After a disk replacement, it first destroys the old ID, as an operator must.
 */
async function registerOsd(
  env: SimEnv<never>,
  client: ZooKeeperClient,
  osdNode: OsdNode,
): Promise<void> {
  const { osd } = osdNode;
  for (;;) {
    const response = await withRetry(env, () =>
      sendCommand(env, client, { type: "osdNew", uuid: uuidOf(osdNode), osd }),
    );
    if (response.type === "commandDone") return;
    await withRetry(env, () =>
      sendCommand(env, client, { type: "osdDestroy", osd, confirm: true }),
    );
    await sleep(env, RETRY_MS);
  }
}

function uuidOf({ osd, diskCount }: OsdNode): string {
  const [disk, id] = [diskCount, osd].map((number) => number.toString(16).padStart(12, "0"));
  return `${disk?.slice(-8)}-0000-4000-8000-${id}`;
}

export const SINGLE_MONITOR = clientAddressOf(1);
export const CONTROLLER = peerName("controller.1");

export const CONTROLLER_SETTINGS: ControllerSettings = {
  ...loadConfig(controllerConfig, {}).values,
  heartbeatGrace: 2_000,
  heartbeatGraceMax: 4_000,
  absenceInterval: 10_000,
  downOutInterval: 4_000,
  minInRatio: 0.5,
  // Disable flap damping, which would delay convergence after healing.
  markdownCountMax: 1_000,
  readmissionDelayMax: 1_000,
  balancerInterval: 5_000,
};

export const OSD_SETTINGS: OsdSettings = {
  ...loadConfig(osdConfig, {}).values,
  heartbeatGrace: 2_000,
  // A short PG log, so that restarted OSDs often need backfill.
  pgLogEntries: 5,
  pgLogExtraEntries: 0,
  scrubInterval: 0,
  deepScrubInterval: 0,
};

export interface DaemonOptions {
  readonly streams: SimStreamNetwork;
  readonly coordinator: string;
}

export function startController(
  simulation: Simulation,
  { streams, coordinator }: DaemonOptions,
  settings = CONTROLLER_SETTINGS,
): SimNode {
  const boot = (env: SimEnv<never>) =>
    runController(env, { client: connectZooKeeper(env, coordinator), settings });
  return simulation.process<never>({ name: CONTROLLER, streams, boot });
}

/** Starts a controller and OSDs with a single monitor, whose address is SINGLE_MONITOR. */
export function startSingleMonitorCluster(
  simulation: Simulation,
  streams: SimStreamNetwork,
  options: Pick<OsdsOptions, "osdCount" | "openStore"> & {
    readonly wrapHandler?: OsdNodeOptions["wrapHandler"];
    readonly controllerSettings?: ControllerSettings;
    readonly osdSettings?: OsdSettings;
  } = {},
): { controller: SimNode; osds: Map<OsdNode, SimNode> } {
  const daemonOptions = { streams, coordinator: SINGLE_MONITOR };
  startMonitors(simulation, streams, [1]);
  const controller = startController(simulation, daemonOptions, options.controllerSettings);
  const osdOptions: OsdsOptions = {
    ...options,
    ...daemonOptions,
    scrubInterval: 0,
    wrapHandler: options.wrapHandler ?? ((_, handler) => handler),
    onCorruptStore: (_, error) => simulation.reportCrash(error),
  };
  return { controller, osds: startOsds(simulation, osdOptions, options.osdSettings) };
}

export interface OsdsOptions
  extends DaemonOptions,
    Pick<OsdNodeOptions, "wrapHandler" | "onSend" | "onCorruptStore" | "openStore"> {
  /** Random by default. */
  readonly osdCount?: number;
  /** 0 disables scrubbing. */
  readonly scrubInterval: number;
}

export function startOsds(
  simulation: Simulation,
  { streams, scrubInterval, ...options }: OsdsOptions,
  baseSettings = OSD_SETTINGS,
): Map<OsdNode, SimNode> {
  const osdNodes = new Map<OsdNode, SimNode>();
  const osdCount = options.osdCount ?? simulation.choose("OSDs", 5, 9);
  const hostCount = simulation.choose("hosts", 4, osdCount);
  const settings = { ...baseSettings, scrubInterval, deepScrubInterval: scrubInterval };
  for (let id = 0; id < osdCount; id++) {
    const host = `h${id % hostCount}`;
    const osdNode: OsdNode = {
      osd: osdId(id),
      host,
      diskCount: 0,
      usedRatio: 0,
      running: undefined,
    };
    const boot = (env: SimEnv<never>): Promise<void> =>
      runOsd(env, { osdNode, settings, ...options });
    osdNodes.set(osdNode, simulation.process<never>({ name: osdName(osdNode.osd), streams, boot }));
  }
  return osdNodes;
}
