/** Storage for a test cluster: in memory, or in a data directory compatible with `kelp up`. */
import { randomBytes, randomUUID } from "node:crypto";
import { totalmem } from "node:os";
import { join, resolve } from "node:path";
import { readKeyring } from "../../cluster/auth/key-file.ts";
import { Keyring } from "../../cluster/auth/keyring.ts";
import { configError } from "../../cluster/base/error.ts";
import { CLUSTER_KEY_SIZE } from "../../cluster/wire/handshake.ts";
import { identifyMember, parseZooCfg } from "../../monitor/config/zoo-cfg.ts";
import { readMonitorConfig, runMonitor } from "../../monitor/daemon/monitor-process.ts";
import type { MonitorConfig, StartedMonitor } from "../../monitor/daemon/start-monitor.ts";
import { directoryDisk } from "../../osd/daemon/directory-disk.ts";
import { memoryDisk, type OsdDisk } from "../../osd/daemon/osd-disk.ts";
import { addressOf, formatZooCfg } from "../layout/daemons.ts";
import { readLocalLayout } from "../layout/data-directory.ts";
import { daemonsOf, idOf, keyPath, type Layout, LOOPBACK } from "../layout/layout.ts";
import { lockDirectory } from "../layout/lock.ts";
import { assignPorts } from "../layout/preflight.ts";
import { newLayout } from "../local/local-layout.ts";
import { prepareDirectory } from "../local/prepare-directory.ts";
import {
  memoryMonitor,
  type Starter,
  standaloneMonitorConfig,
  UNUSED_PATH,
} from "./in-process-cluster.ts";

const DEFAULT_OSDS = 3;

interface Counts {
  readonly osds?: number;
  readonly monitors?: 1 | 3;
}

interface MonitorStorage {
  readonly config: MonitorConfig;
  readonly starter: Starter<StartedMonitor>;
}

export interface ClusterStorage {
  readonly layout: Layout;
  readonly keyring: Keyring;
  readonly monitors: readonly MonitorStorage[];
  /** Listen address of the gateway. */
  readonly listen: string;
  readonly diskOf: (osd: string) => OsdDisk;
  /** True if the directory already held a cluster. */
  readonly isReused?: boolean;
  /** Releases the directory lock. */
  readonly release?: () => void;
}

export async function createMemoryStorage({
  osds = DEFAULT_OSDS,
  monitors = 1,
}: Counts): Promise<ClusterStorage> {
  const layout = newLayout(randomUUID(), { monitors, osds, port: 0 });
  const configs =
    monitors === 1
      ? [standaloneMonitorConfig(LOOPBACK)]
      : embeddedMonitorConfigs({ ...layout, ports: (await assignPorts(layout.ports)).ports });
  return {
    layout,
    keyring: new Keyring(randomBytes(CLUSTER_KEY_SIZE)),
    monitors: configs.map((config) => ({ config, starter: memoryMonitor(config) })),
    listen: `${LOOPBACK}:0`,
    diskOf: createMemoryDisk,
  };
}

export function createMemoryDisk(name: string): OsdDisk {
  return memoryDisk(name, { uuid: randomUUID(), totalBytes: totalmem() });
}

/**
 * Returns the configurations of monitors without files. The layout's ports must already be
 * assigned, because each configuration lists the monitor's peers.
 */
export function embeddedMonitorConfigs(layout: Layout): MonitorConfig[] {
  return daemonsOf(layout, "mon").map(({ name }) => {
    const text = formatZooCfg(name, layout, UNUSED_PATH);
    // Disable the HTTP port: it starts the collection of process metrics, which would outlive the
    // cluster.
    const cfg = { ...parseZooCfg({ path: UNUSED_PATH, text }), http: undefined };
    return { cfg, member: identifyMember(cfg, { path: UNUSED_PATH, text: idOf(name) }) };
  });
}

/** Creates a cluster in the directory or reuses the existing one. */
export async function openDirectoryStorage(path: string, counts: Counts): Promise<ClusterStorage> {
  const lock = new AbortController();
  const release = (): void => lock.abort();
  try {
    return { ...(await lockAndOpen(resolve(path), counts, lock.signal)), release };
  } catch (error) {
    release();
    throw error;
  }
}

async function lockAndOpen(
  directory: string,
  counts: Counts,
  signal: AbortSignal,
): Promise<ClusterStorage> {
  const existing = readLocalLayout(directory);
  if (existing?.tls) {
    throw configError(`the cluster in ${directory} uses TLS; run kelp up --no-tls on it first`);
  }
  // For an existing cluster, an undefined count keeps the current number.
  const defaults = existing ? {} : { osds: DEFAULT_OSDS, monitors: 1 };
  const { osds = defaults.osds, monitors = defaults.monitors } = counts;
  const ignoreNotice = () => {};
  const lock = () => lockDirectory(directory, signal);
  const layout = await prepareDirectory(directory, { osds, monitors, port: 0 }, ignoreNotice, lock);
  const configs = daemonsOf(layout, "mon").map(({ name }) =>
    readMonitorConfig(join(directory, name, "zoo.cfg")),
  );
  return {
    layout,
    keyring: await readKeyring(keyPath(directory), { mode: "auto", coordinator: "verified" }),
    monitors: (await Promise.all(configs)).map((config) => ({
      config,
      starter: (context) => runMonitor({ ...context, config }),
    })),
    listen: addressOf(layout, "gateway.1"),
    diskOf: (osd) => directoryDisk(join(directory, osd)),
    isReused: existing !== undefined,
  };
}
