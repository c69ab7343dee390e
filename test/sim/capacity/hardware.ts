/** Hosts with disks of a few MiB, whose OSDs run the on-disk store. */
import { osdId } from "../../../cluster/base/ids.ts";
import type { OsdSettings } from "../../../osd/config/osd-config.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import { STORE_PATH, simPlatform } from "../../osd/store/sim-platform.ts";
import { type OsdNode, type OsdNodeOptions, runOsd, SINGLE_MONITOR } from "../cluster/daemons.ts";
import { osdName } from "../controller/daemons.ts";
import { NO_DISK_FAULTS } from "../engine/disk.ts";
import type { SimEnv, SimNode } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";

export const JOURNAL_BYTES = 128 << 10;
const MAX_PARTITION_BYTES = 128 << 10;
/** A small store withholds a quarter of its file system from the capacity that it reports. */
const REPORTED_SHARE = 0.75;
/** A disk of 1 MiB gets the CRUSH weight of 1 TiB. */
const WEIGHT_SCALE = 2 ** 20;

export interface Disk extends OsdNode {
  /** The capacity that the OSD reports, to which the full ratios apply. */
  readonly bytes: number;
  readonly node: SimNode;
  isStopped: boolean;
}

export interface HardwareOptions {
  readonly simulation: Simulation;
  readonly streams: SimStreamNetwork;
  readonly settings: OsdSettings;
  readonly syncMsMean: number;
}

export class Hardware {
  readonly disks: Disk[] = [];
  readonly #options: HardwareOptions;

  constructor(options: HardwareOptions) {
    this.#options = options;
  }

  get running(): Disk[] {
    return this.disks.filter(({ isStopped }) => !isStopped);
  }

  get stopped(): Disk[] {
    return this.disks.filter(({ isStopped }) => isStopped);
  }

  addDisk(host: string, bytes: number): void {
    const { simulation, streams, settings, syncMsMean } = this.#options;
    const osd = osdId(this.disks.length);
    const boot = (env: SimEnv<never>): Promise<void> =>
      runOsd(env, {
        osdNode: disk,
        coordinator: SINGLE_MONITOR,
        settings,
        weightBytes: bytes * WEIGHT_SCALE,
        openStore,
        wrapHandler: (_, handler) => handler,
        onCorruptStore: (_, error) => simulation.reportCrash(error),
      });
    const node = simulation.process<never>({ name: osdName(osd), streams, boot });
    node.disk.capacityBytes = Math.ceil(bytes / REPORTED_SHARE);
    node.disk.setFaults({ ...NO_DISK_FAULTS, syncMsMean });
    const state = { diskCount: 0, usedRatio: 0, running: undefined, isStopped: false };
    const disk: Disk = { osd, host, bytes, node, ...state };
    this.disks.push(disk);
  }

  stop(disk: Disk, mode: Parameters<SimNode["crash"]>[0]): void {
    disk.node.crash(mode);
    disk.running = undefined;
    disk.isStopped = true;
  }

  start(disk: Disk): void {
    disk.isStopped = false;
    disk.node.start();
  }
}

/** Any error fails the run, because an OSD must be able to start however full it is (invariant D10). */
async function openStore(env: SimEnv<never>, { osdNode }: OsdNodeOptions) {
  const parts = { vfs: env.mountFiles(), clock: env.clock, store: env.store };
  const store = await openLevelObjectStore({
    directory: STORE_PATH,
    platform: simPlatform(parts, {
      journalBytes: JOURNAL_BYTES,
      maxPartitionBytes: MAX_PARTITION_BYTES,
      identifyDisk: async () => env.name,
    }),
    create: osdNode.initializedDisk === undefined,
    log: env.log,
  }).catch((cause: unknown) => {
    throw new Error(`${env.name} cannot open its store: ${cause}`, { cause });
  });
  osdNode.initializedDisk = 0;
  return store;
}
