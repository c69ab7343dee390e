/** What a simulated cluster with data runs below its clients: a controller, and OSDs on their hosts. */
import { osdId, peerName } from "../../../cluster/base/ids.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import type { ControllerSettings } from "../../../monitor/controller/core/controller-settings.ts";
import { controllerConfig } from "../../../monitor/controller/daemon/controller-config.ts";
import { type OsdSettings, osdConfig } from "../../../osd/daemon/osd-config.ts";
import { runController } from "../controller/coordination.ts";
import { treeOf } from "../controller/daemon.ts";
import type { SimEnv, Victim } from "../process.ts";
import type { Simulation } from "../simulation.ts";
import type { SimStreamNetwork } from "../stream-network.ts";
import { osdName, runOsd, type Seat, type SeatOptions } from "./seat.ts";

export const CONTROLLER = peerName("controller.1");

const CONTROLLER_SETTINGS: ControllerSettings = {
  ...loadConfig(controllerConfig, {}).values,
  heartbeatGrace: 2_000,
  heartbeatGraceMax: 4_000,
  absenceInterval: 10_000,
  downOutInterval: 4_000,
  minInRatio: 0.5,
  // So that nobody has to wait when all is healed.
  markdownCountMax: 1_000,
  readmissionDelayMax: 1_000,
  balancerInterval: 5_000,
};

const OSD_SETTINGS: OsdSettings = {
  ...loadConfig(osdConfig, {}).values,
  heartbeatGrace: 2_000,
  // So few that OSDs often come back behind the end of a log.
  pgLogEntries: 5,
  scrubInterval: 0,
  deepScrubInterval: 0,
};

export interface DaemonsPlace {
  readonly streams: SimStreamNetwork;
  readonly coordinator: string;
}

export function startController(
  simulation: Simulation,
  { streams, coordinator }: DaemonsPlace,
  settings = CONTROLLER_SETTINGS,
): Victim {
  const boot = (env: SimEnv<never>) =>
    runController(env, {
      client: treeOf(env, coordinator),
      settings,
    });
  return simulation.process<never>({ name: CONTROLLER, streams, boot });
}

export interface OsdsOptions
  extends DaemonsPlace,
    Pick<SeatOptions, "heard" | "onSend" | "refused"> {
  /** 0: never. */
  readonly scrubInterval: number;
}

export function startOsds(
  simulation: Simulation,
  { streams, scrubInterval, ...options }: OsdsOptions,
  baseSettings = OSD_SETTINGS,
): Map<Seat, Victim> {
  const seats = new Map<Seat, Victim>();
  const osdCount = simulation.choose("OSDs", 5, 9);
  const hostCount = simulation.choose("hosts", 4, osdCount);
  const settings = { ...baseSettings, scrubInterval, deepScrubInterval: scrubInterval };
  for (let id = 0; id < osdCount; id++) {
    const host = `h${id % hostCount}`;
    const seat: Seat = { osd: osdId(id), host, diskCount: 0, usedRatio: 0, running: undefined };
    const boot = (env: SimEnv<never>): Promise<void> => runOsd(env, { seat, settings, ...options });
    seats.set(seat, simulation.process<never>({ name: osdName(seat.osd), streams, boot }));
  }
  return seats;
}
