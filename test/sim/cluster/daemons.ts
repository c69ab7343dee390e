/** Starts OSDs and whole clusters in simulated processes, with the production start-up code. */

import { utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { type OsdId, osdId, peerName } from "../../../cluster/base/ids.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { isSystemError } from "../../../cluster/base/operation-error.ts";
import { type Config, loadConfig } from "../../../cluster/config/config.ts";
import type { Command } from "../../../cluster/message/command.ts";
import type { MessageInterceptor, TransportHandler } from "../../../cluster/net/transport.ts";
import type { ControllerSettings } from "../../../controller/core/controller-state.ts";
import { controllerConfig } from "../../../controller/daemon/controller-config.ts";
import { fileError } from "../../../osd/blob/file-reader.ts";
import { KvBlobStore } from "../../../osd/blob/kv-blob-store.ts";
import { type OsdSettings, osdConfig } from "../../../osd/config/osd-config.ts";
import type { DataIdentity } from "../../../osd/daemon/data-directory.ts";
import type { Osd } from "../../../osd/daemon/osd.ts";
import type { OsdDisk } from "../../../osd/daemon/osd-disk.ts";
import { startOsd } from "../../../osd/daemon/start-osd.ts";
import { type OsdMessage, osdRegistry } from "../../../osd/pg/message/peer-messages.ts";
import { openObjectStore } from "../../../osd/store/kv-object-store.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import type { ObjectStore } from "../../../osd/store/object-store.ts";
import { GUARDS, META, STORE_PATH, simPlatform } from "../../osd/store/sim-platform.ts";
import { storedJournalFile } from "../../osd/store/stored-journal-file.ts";
import {
  addressOf,
  type ControllerOptions,
  connectZooKeeper,
  daemonOptionsOf,
  interceptedMachineOf,
  osdName,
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
  /** The contents of osd.json, which is not on the simulated disk. Undefined for an empty disk. */
  identity?: DataIdentity | undefined;
  /** Whether the disk has failed for good. The process then starts no daemon. */
  hasFailed?: boolean;
  /** The utilization that the store reports. */
  usedRatio: number;
  running: { readonly osd: Osd; readonly store: ObjectStore } | undefined;
}

export interface OsdNodeOptions {
  readonly osdNode: OsdNode;
  readonly coordinator: string;
  readonly settings: OsdSettings;
  /** Lets checkers observe the requests and responses of the OSD's data port. */
  readonly wrapHandler?: (
    osdNode: OsdNode,
    handler: TransportHandler<OsdMessage>,
  ) => TransportHandler<OsdMessage>;
  /** Called when the OSD sends a request or one-way message to a peer. */
  readonly onSend?: (osdNode: OsdNode, message: OsdMessage) => void;
  /** Called if the OSD cannot start because its store is corrupt. */
  readonly onCorruptStore: (osdNode: OsdNode, error: Error) => void;
  /** Replaces the store on the simulated disk. */
  readonly openStore?: typeof openStore;
}

export async function runOsd(env: SimEnv<never>, options: OsdNodeOptions): Promise<void> {
  const { osdNode, coordinator, wrapHandler, onSend } = options;
  osdNode.running = undefined;
  if (osdNode.hasFailed) return;
  if (osdNode.diskCount > 0 && !hasJoined(osdNode)) await reassignId(env, coordinator, osdNode);
  const interceptor: MessageInterceptor<OsdMessage> = {
    wrapHandler: (handler) => wrapHandler?.(osdNode, handler) ?? handler,
    onSend: (_, { message }) => onSend?.(osdNode, message),
  };
  const { daemon, store } = await startOsd({
    ...daemonOptionsOf(env),
    machine: interceptedMachineOf(env, osdRegistry, interceptor),
    log: exitOnClassErrors(env),
    coordinator,
    disk: diskOf(env, options),
    listen: `${env.name}:${DATA_PORT}`,
    heartbeatListen: addressOf(env.name),
    osd: osdNode.osd,
    host: osdNode.host,
    deviceClass: "",
    config: configOf(options.settings),
  });
  osdNode.running = { osd: daemon, store };
}

/** Whether the OSD's ID is recorded on its disk. Only until then may its store be created. */
export function hasJoined({ identity }: OsdNode): boolean {
  return identity?.osd !== undefined;
}

function diskOf(env: SimEnv<never>, options: OsdNodeOptions): OsdDisk {
  const { osdNode, onCorruptStore, openStore: open = openStore } = options;
  return {
    name: `${env.name}'s disk`,
    async claim(cluster) {
      osdNode.identity ??= { cluster, uuid: uuidOf(osdNode), osd: undefined };
      return osdNode.identity;
    },
    open: () =>
      open(env, osdNode).catch((error: unknown) => {
        if (isClusterError(error, "STORE_CORRUPT")) onCorruptStore(osdNode, error);
        throw error;
      }),
    async record(identity, osd) {
      osdNode.identity = { ...identity, osd };
      return osdNode.identity;
    },
  };
}

/** Makes `settings` the defaults, because a flag cannot set a PG log as short as the scenarios need. */
function configOf(settings: OsdSettings): Config<typeof osdConfig> {
  const entries = Object.entries(osdConfig).map(([key, setting]) => [
    key,
    { ...setting, default: settings[key as keyof OsdSettings] },
  ]);
  return loadConfig<typeof osdConfig>(Object.fromEntries(entries), {});
}

/** An OSD survives an exception in a class method, but the simulation must report the bug. */
function exitOnClassErrors({ log, exit }: SimEnv<never>): Log {
  return {
    ...log,
    error(message, { error, ...fields } = {}) {
      log.error(message, { error, ...fields });
      if (message.startsWith("class method")) exit(error);
    },
  };
}

/** Returns the journal file offset encoded in a disk key, or undefined for other keys. */
export function journalOffsetOf(key: Uint8Array): number | undefined {
  return key[0] === JOURNAL[0] ? Buffer.from(key).readUInt32BE(JOURNAL.byteLength) : undefined;
}

export function openStore(env: SimEnv<never>, osdNode: OsdNode): Promise<ObjectStore> {
  return openObjectStore({
    // OSDs with odd IDs use synchronous reads, as on LevelDB. The others yield, for more
    // interleavings.
    meta: prefixedStore(env.store, META, { hasSyncReads: osdNode.osd % 2 === 1 }),
    guards: prefixedStore(env.store, GUARDS),
    blobs: new KvBlobStore(prefixedStore(env.store, EXTENTS)),
    journal: storedJournalFile(prefixedStore(env.store, JOURNAL)),
    name: `${env.name}'s store`,
    space: async () => ({
      totalBytes: DISK_BYTES,
      usedBytes: Math.floor(DISK_BYTES * osdNode.usedRatio),
    }),
  });
}

/** Opens the on-disk store, with its partitions and journal on the simulated file system. */
export async function openFileStore(env: SimEnv<never>, osdNode: OsdNode): Promise<ObjectStore> {
  const vfs = env.mountFiles();
  vfs.statfs = async () => {
    const free = Math.ceil(DISK_BYTES * (1 - osdNode.usedRatio));
    return { bsize: 1, blocks: DISK_BYTES, bfree: free, bavail: free };
  };
  const detectDeviceClass = async () => (osdNode.osd % 2 === 1 ? "ssd" : "hdd");
  try {
    return await openLevelObjectStore({
      directory: STORE_PATH,
      platform: simPlatform({ vfs, clock: env.clock, store: env.store }, { detectDeviceClass }),
      create: !hasJoined(osdNode),
      log: env.log,
      onRepair: (problem) => env.log.warn(`repairing the store: ${problem}`),
    });
  } catch (error) {
    throw isSystemError(error) ? fileError(error, "open the store in", STORE_PATH) : error;
  }
}

/** Destroys the OSD and gives its ID to the new disk, as an operator must after a replacement. */
async function reassignId(
  env: SimEnv<never>,
  coordinator: string,
  osdNode: OsdNode,
): Promise<void> {
  const { osd } = osdNode;
  const client = connectZooKeeper(env, coordinator);
  const send = (command: Command) => withRetry(env, () => sendCommand(env, client, command));
  for (;;) {
    const response = await send({ type: "osdNew", uuid: uuidOf(osdNode), osd });
    if (response.type === "commandDone") break;
    await send({ type: "osdDestroy", osd, confirm: true });
    await sleep(env, RETRY_MS);
  }
  void client.close();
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
  { streams, ...options }: DaemonOptions & Pick<ControllerOptions, "interceptor">,
  settings = CONTROLLER_SETTINGS,
): SimNode {
  const boot = async (env: SimEnv<never>) => {
    await runController(env, { ...options, settings });
  };
  return simulation.process<never>({ name: CONTROLLER, streams, boot });
}

/** Starts a controller and OSDs with a single monitor, whose address is SINGLE_MONITOR. */
export function startSingleMonitorCluster(
  simulation: Simulation,
  streams: SimStreamNetwork,
  options: Pick<OsdsOptions, "osdCount" | "openStore" | "wrapHandler"> & {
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
