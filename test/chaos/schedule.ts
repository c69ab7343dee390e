/**
 * Which fault comes next. All follows from the seed and from which OSDs there are. Kinds are dealt like cards: none comes again before
 * all have come, so that also a short run has many of them.
 */
import { present } from "../../cluster/base/assert.ts";
import {
  createPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
  randomShuffle,
} from "../../cluster/base/prng.ts";
import { CONTROLLER, type Fault, FIREWALL_FAULTS, isGrayKind, kindOfFault } from "./fault.ts";

const AWAY_MS = [
  // Longer than a session lasts, or not.
  { min: 1_000, max: 8_000 },
  // Longer than anybody may wait, so others have to take over; long enough for an OSD to be marked out, or not.
  { min: 15_000, max: 35_000 },
] as const;
/** Duration of selected faults: longer than every target. */
const SELECTED_MS = 25_000;
const PAUSE_MS = { min: 500, max: 5_000 } as const;
const ALONE_SHARE = 0.75;
/** With three copies, so many OSDs let one go. */
const OSDS_MIN = 4;

/** What can be hit. */
export interface Ground {
  readonly osds: readonly number[];
  readonly monitors: number;
  readonly gateways: number;
  readonly hosts: number;
  /** Whether OSDs have disks of their own that can be full. */
  readonly hasDisks: boolean;
  /** Whether hosts have networks of their own that can fail. */
  readonly hasNetworks: boolean;
}

export interface Step {
  readonly fault: Fault;
  /** After the fault before. */
  readonly pauseMs: number;
  /** It waits until all is well, so what it does is its own doing. Others come on top of what is still going on. */
  readonly isAlone: boolean;
}

type Draw = (prng: Prng, ground: Ground) => Fault;

function awayMs(prng: Prng): number {
  const { min, max } = randomPick(prng, AWAY_MS);
  return randomBetween(prng, min, max);
}

const anyOf = (prng: Prng, name: string, count: number): string =>
  `${name}.${randomBetween(prng, 1, count)}`;
const anyOsd = (prng: Prng, { osds }: Ground): string => `osd.${randomPick(prng, osds)}`;

const ALWAYS: readonly Draw[] = [
  (prng, ground) => ({ type: "kill", daemon: anyOsd(prng, ground) }),
  (prng, { monitors }) => ({ type: "kill", daemon: anyOf(prng, "mon", monitors) }),
  () => ({ type: "kill", daemon: CONTROLLER }),
  (prng, { gateways }) => ({ type: "kill", daemon: anyOf(prng, "gateway", gateways) }),
  () => ({ type: "killAll" }),
  (prng, ground) => ({ type: "stop", daemon: anyOsd(prng, ground), forMs: awayMs(prng) }),
  (prng, { monitors }) => {
    const daemon = randomChance(prng, 0.5) ? CONTROLLER : anyOf(prng, "mon", monitors);
    return { type: "stop", daemon, forMs: awayMs(prng) };
  },
  (prng, { gateways }) => {
    return { type: "stop", daemon: anyOf(prng, "gateway", gateways), forMs: awayMs(prng) };
  },
  (prng, { osds }) => ({ type: "damageCopies", osd: randomPick(prng, osds) }),
  () => ({ type: "restartAll" }),
  // Twice in each deal: one comes and one goes.
  ...Array.from(
    { length: 2 },
    (): Draw =>
      (prng, { osds }) => {
        if (osds.length <= OSDS_MIN) return { type: "addOsd" };
        return { type: "removeOsd", osd: randomPick(prng, osds) };
      },
  ),
];

const WITH_DISKS: readonly Draw[] = [
  (prng, { osds }) => ({ type: "fillDisk", osd: randomPick(prng, osds), forMs: awayMs(prng) }),
];

const WITH_NETWORKS: readonly Draw[] = [
  (prng, { hosts }) => ({ type: "cutOff", host: randomInt(prng, hosts), forMs: awayMs(prng) }),
  (prng, { hosts }) => {
    const from = randomInt(prng, hosts);
    const to = (from + randomBetween(prng, 1, hosts - 1)) % hosts;
    return { type: "loseOneWay", from, to, forMs: awayMs(prng) };
  },
  ...FIREWALL_FAULTS.map(
    (kind): Draw =>
      (prng, { osds }) => ({
        type: "firewall",
        kind,
        osd: randomPick(prng, osds),
        forMs: awayMs(prng),
      }),
  ),
];

/** A selection that matches none of this many draws matches no possible fault. */
const DRAWS_MAX = 1_000;

export class Schedule {
  readonly #prng: Prng;
  readonly #selection: readonly string[];
  #deal: Draw[] = [];

  /** `selection` limits the faults to kinds that contain one of these texts, or are "gray". */
  constructor(seed: number, selection: readonly string[] = []) {
    this.#prng = createPrng(seed);
    this.#selection = selection;
  }

  /** Undefined if no selected fault is possible. Selected faults come alone and last long. */
  next(ground: Ground): Step | undefined {
    if (this.#selection.length === 0) return this.#draw(ground);
    for (let draws = 0; draws < DRAWS_MAX; draws++) {
      const { fault, pauseMs } = this.#draw(ground);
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

  #draw(ground: Ground): Step {
    if (this.#deal.length === 0) {
      const { hasDisks, hasNetworks } = ground;
      const all = [
        ...ALWAYS,
        ...(hasDisks ? WITH_DISKS : []),
        ...(hasNetworks ? WITH_NETWORKS : []),
      ];
      this.#deal = randomShuffle(this.#prng, all);
    }
    const draw = present(this.#deal.pop(), "a card");
    return {
      fault: draw(this.#prng, ground),
      pauseMs: randomBetween(this.#prng, PAUSE_MS.min, PAUSE_MS.max),
      isAlone: randomChance(this.#prng, ALONE_SHARE),
    };
  }
}
