/** Where a cluster of the testing library keeps its data: in memory, or in a directory as `kelp up` has one. */
import { randomBytes, randomUUID } from "node:crypto";
import { join, resolve } from "node:path";
import { readClusterKey } from "../../cluster/coordination/key-file.ts";
import { MemoryStore } from "../../cluster/kv/memory-store.ts";
import type { KvStore } from "../../cluster/kv/store.ts";
import { CLUSTER_KEY_SIZE } from "../../cluster/wire/handshake.ts";
import { memberOf, parseZooCfg } from "../../monitor/config/zoo-cfg.ts";
import { type MonitorConfig, readMonitorConfig } from "../../monitor/daemon/monitor-process.ts";
import { memoryDisk } from "../../osd/daemon/memory-disk.ts";
import { directoryDisk, type OsdDisk } from "../../osd/daemon/osd-disk.ts";
import { claim } from "../local-cluster/claim.ts";
import { zooCfg } from "../local-cluster/daemons.ts";
import { freePorts } from "../local-cluster/free-ports.ts";
import {
  addressOf,
  HOST,
  keyPath,
  type Layout,
  monitorIds,
  newLayout,
} from "../local-cluster/layout.ts";

const NOWHERE = "/nowhere";

const OSDS = 3;

interface Counts {
  readonly osds?: number;
  readonly monitors?: 1 | 3;
}

interface MonitorPlace {
  readonly config: MonitorConfig;
  readonly store?: KvStore;
}

export interface Place {
  readonly layout: Layout;
  readonly key: Uint8Array;
  readonly monitors: readonly MonitorPlace[];
  /** Where S3 is served. */
  readonly listen: string;
  readonly diskOf: (osd: string) => OsdDisk;
  /** Lets others have its directory. */
  readonly release?: () => void;
}

export async function memoryPlace({ osds = OSDS, monitors = 1 }: Counts): Promise<Place> {
  const layout = newLayout(randomUUID(), { monitors, osds, port: 0 });
  const configs = monitors === 1 ? [loneMonitor()] : await ensemble(layout);
  return {
    layout,
    key: randomBytes(CLUSTER_KEY_SIZE),
    monitors: configs.map((config) => ({ config, store: new MemoryStore() })),
    listen: `${HOST}:0`,
    diskOf: memoryDisk,
  };
}

/** It needs no other to agree with, and takes any port that is free. */
function loneMonitor(): MonitorConfig {
  const text = `dataDir=${NOWHERE}\nclientPort=2181\n`;
  const cfg = parseZooCfg({ path: NOWHERE, text });
  return { cfg, member: { id: 1, client: { host: HOST, port: 0 } } };
}

/** Each has to know the ports of all before any has them. */
async function ensemble(layout: Layout): Promise<MonitorConfig[]> {
  const { ports } = await freePorts(layout.ports);
  return monitorIds(layout).map((id) => {
    const text = zooCfg(id, { ...layout, ports }, NOWHERE);
    const cfg = parseZooCfg({ path: NOWHERE, text });
    return { cfg, member: memberOf(cfg, { path: NOWHERE, text: `${id}` }) };
  });
}

/** What is there goes on, with as many of each as it has. */
export async function directoryPlace(path: string, counts: Counts): Promise<Place> {
  const claimed = new AbortController();
  const release = (): void => claimed.abort();
  try {
    return { ...(await claimedPlace(resolve(path), counts, claimed.signal)), release };
  } catch (error) {
    release();
    throw error;
  }
}

async function claimedPlace(directory: string, counts: Counts, until: AbortSignal): Promise<Place> {
  // Reads more code than clusters in memory need.
  const { settle } = await import("../local-cluster/settle.ts");
  const { hasCluster } = await import("../local-cluster/data-directory.ts");
  const usual = hasCluster(directory) ? {} : { osds: OSDS, monitors: 1 };
  const { osds = usual.osds, monitors = usual.monitors } = counts;
  const layout = await settle(
    directory,
    { osds, monitors, port: 0 },
    () => {},
    () => claim(directory, until),
  );
  const configs = monitorIds(layout).map((id) =>
    readMonitorConfig(join(directory, `mon.${id}`, "zoo.cfg")),
  );
  return {
    layout,
    key: await readClusterKey(keyPath(directory)),
    monitors: (await Promise.all(configs)).map((config) => ({ config })),
    listen: addressOf(layout, "gateway.1"),
    diskOf: (osd) => directoryDisk(join(directory, osd)),
  };
}
