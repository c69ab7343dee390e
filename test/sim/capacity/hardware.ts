/** Hosts with disks of a few MiB, whose OSDs run the on-disk store. */

import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import type { MessageInterceptor } from "../../../cluster/net/transport.ts";
import type { OsdSettings } from "../../../osd/config/osd-config.ts";
import { openLevelObjectStore } from "../../../osd/store/level-object-store.ts";
import { STORE_PATH, simPlatform } from "../../osd/store/sim-platform.ts";
import { hasJoined, type OsdNode, runOsd, SINGLE_MONITOR } from "../cluster/daemons.ts";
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

  /** Scales the size in each boot request to the controller. All tiny disks would weigh the same. */
  readonly weightScaler: MessageInterceptor<ControllerMessage> = {
    wrapHandler: (handler) => ({
      ...handler,
      handleRequest: (received, context) => {
        const { message } = received;
        if (message.type !== "boot") return handler.handleRequest(received, context);
        const bytes = assertDefined(this.disks[message.osd], "the disk").bytes * WEIGHT_SCALE;
        return handler.handleRequest({ ...received, message: { ...message, bytes } }, context);
      },
    }),
  };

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
        openStore,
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
async function openStore(env: SimEnv<never>, osdNode: OsdNode) {
  const parts = { vfs: env.mountFiles(), clock: env.clock, store: env.store };
  return await openLevelObjectStore({
    directory: STORE_PATH,
    platform: simPlatform(parts, {
      journalBytes: JOURNAL_BYTES,
      maxPartitionBytes: MAX_PARTITION_BYTES,
      identifyDisk: async () => env.name,
    }),
    create: !hasJoined(osdNode),
    log: env.log,
  }).catch((cause: unknown) => {
    throw new Error(`${env.name} cannot open its store: ${cause}`, { cause });
  });
}
