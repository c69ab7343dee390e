/**
 * The fault schedule, determined by the seed and the current set of OSDs. Faults are drawn without
 * replacement in rounds, so that even a short run covers many kinds.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import {
  createPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
  randomShuffle,
} from "../../../cluster/base/prng.ts";
import {
  CONTROLLER,
  type Fault,
  FIREWALL_FAULTS,
  isGrayKind,
  kindOfFault,
  NFS_SERVER,
} from "./fault.ts";

const DURATION_RANGES_MS = [
  // Around the session timeout.
  { min: 1_000, max: 8_000 },
  // Longer than the wait target, so failover is required. An OSD may also be marked out.
  { min: 15_000, max: 35_000 },
] as const;
/** Duration of faults selected with `--faults`: longer than every wait target. */
const SELECTED_MS = 25_000;
const PAUSE_MS = { min: 500, max: 5_000 } as const;
const NON_OVERLAPPING_SHARE = 0.75;
/** With three replicas, four OSDs can tolerate the loss of one. */
const MIN_OSDS = 4;

/** The parts of the cluster that faults can target. */
export interface Topology {
  readonly osds: readonly number[];
  readonly monitors: number;
  readonly gateways: number;
  readonly blockServers: number;
  readonly hosts: number;
  /** Whether each OSD has its own disk that can be filled. */
  readonly hasDisks: boolean;
  /** Whether each host has its own network namespace. */
  readonly hasNetworks: boolean;
}

export interface Step {
  readonly fault: Fault;
  /** Delay after the previous fault. */
  readonly pauseMs: number;
  /** If true, wait for a healthy cluster first. Otherwise the fault may overlap with recovery. */
  readonly isAlone: boolean;
}

type Draw = (prng: Prng, topology: Topology) => Fault;

function drawDurationMs(prng: Prng): number {
  const { min, max } = randomPick(prng, DURATION_RANGES_MS);
  return randomBetween(prng, min, max);
}

const randomDaemon = (prng: Prng, name: string, count: number): string =>
  `${name}.${randomBetween(prng, 1, count)}`;
const randomOsd = (prng: Prng, { osds }: Topology): string => `osd.${randomPick(prng, osds)}`;

const BASIC_FAULTS: readonly Draw[] = [
  (prng, topology) => ({ type: "kill", daemon: randomOsd(prng, topology) }),
  (prng, { monitors }) => ({ type: "kill", daemon: randomDaemon(prng, "mon", monitors) }),
  () => ({ type: "kill", daemon: CONTROLLER }),
  (prng, { gateways }) => ({ type: "kill", daemon: randomDaemon(prng, "gateway", gateways) }),
  (prng, { blockServers }) => ({ type: "kill", daemon: randomDaemon(prng, "nbd", blockServers) }),
  () => ({ type: "kill", daemon: NFS_SERVER }),
  () => ({ type: "killAll" }),
  (prng, topology) => ({
    type: "stop",
    daemon: randomOsd(prng, topology),
    forMs: drawDurationMs(prng),
  }),
  (prng, { monitors }) => {
    const daemon = randomChance(prng, 0.5) ? CONTROLLER : randomDaemon(prng, "mon", monitors);
    return { type: "stop", daemon, forMs: drawDurationMs(prng) };
  },
  (prng, { gateways }) => ({
    type: "stop",
    daemon: randomDaemon(prng, "gateway", gateways),
    forMs: drawDurationMs(prng),
  }),
  (prng, { blockServers }) => ({
    type: "stop",
    daemon: randomDaemon(prng, "nbd", blockServers),
    forMs: drawDurationMs(prng),
  }),
  (prng) => ({ type: "stop", daemon: NFS_SERVER, forMs: drawDurationMs(prng) }),
  (prng, { osds }) => ({ type: "corruptStore", osd: randomPick(prng, osds) }),
  () => ({ type: "restartAll" }),
  // Twice per round, so that one OSD is added and one removed.
  ...Array.from(
    { length: 2 },
    (): Draw =>
      (prng, { osds }) => {
        if (osds.length <= MIN_OSDS) return { type: "addOsd" };
        return { type: "removeOsd", osd: randomPick(prng, osds) };
      },
  ),
];

const DISK_FAULTS: readonly Draw[] = [
  (prng, { osds }) => ({
    type: "fillDisk",
    osd: randomPick(prng, osds),
    forMs: drawDurationMs(prng),
  }),
];

const NETWORK_FAULTS: readonly Draw[] = [
  (prng, { hosts }) => ({
    type: "cutOff",
    host: randomInt(prng, hosts),
    forMs: drawDurationMs(prng),
  }),
  (prng, { hosts }) => {
    const from = randomInt(prng, hosts);
    const to = (from + randomBetween(prng, 1, hosts - 1)) % hosts;
    return { type: "loseOneWay", from, to, forMs: drawDurationMs(prng) };
  },
  ...FIREWALL_FAULTS.map(
    (kind): Draw =>
      (prng, { osds }) => ({
        type: "firewall",
        kind,
        osd: randomPick(prng, osds),
        forMs: drawDurationMs(prng),
      }),
  ),
];

/**
 * If none of this many random faults matches the selection, no possible fault is assumed to match.
 */
const MAX_DRAWS = 1_000;

export class Schedule {
  readonly #prng: Prng;
  readonly #selection: readonly string[];
  #remaining: Draw[] = [];
  #previous: Fault | undefined;

  /**
   * `selection` keeps only the fault kinds that contain one of its strings. "gray" selects gray
   * failures.
   */
  constructor(seed: number, selection: readonly string[] = []) {
    this.#prng = createPrng(seed);
    this.#selection = selection;
  }

  /**
   * Returns undefined if no selected fault is possible. Selected faults never overlap and last
   * SELECTED_MS.
   */
  next(topology: Topology): Step | undefined {
    if (this.#selection.length === 0) return this.#draw(topology);
    for (let draws = 0; draws < MAX_DRAWS; draws++) {
      const { fault, pauseMs } = this.#draw(topology);
      const kind = kindOfFault(fault);
      if (
        this.#selection.some((text) => (text === "gray" ? isGrayKind(kind) : kind.includes(text)))
      ) {
        const long = "forMs" in fault ? { ...fault, forMs: SELECTED_MS } : fault;
        return { fault: long, pauseMs, isAlone: true };
      }
    }
    return undefined;
  }

  #draw(topology: Topology): Step {
    if (this.#remaining.length === 0) {
      const { hasDisks, hasNetworks } = topology;
      const all = [
        ...BASIC_FAULTS,
        ...(hasDisks ? DISK_FAULTS : []),
        ...(hasNetworks ? NETWORK_FAULTS : []),
      ];
      // The last element is drawn first, so that even the shortest run has a split.
      this.#remaining = [...randomShuffle(this.#prng, all), () => ({ type: "splitPgs" })];
    }
    const draw = assertDefined(this.#remaining.pop(), "the next fault");
    const fault = draw(this.#prng, topology);
    const followsSplit = this.#previous?.type === "splitPgs";
    this.#previous = fault;
    return {
      fault,
      pauseMs: randomBetween(this.#prng, PAUSE_MS.min, PAUSE_MS.max),
      isAlone: !followsSplit && randomChance(this.#prng, NON_OVERLAPPING_SHARE),
    };
  }
}
