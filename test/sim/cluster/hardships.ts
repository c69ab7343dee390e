/**
 * What OSDs have to bear beyond the swarm: that they cannot hear each other while everybody else hears them, that one is cut off
 * together with clients that still believe in it, long outages, one that comes and goes, one that comes back just when another goes
 * that knows more, disks that fill up; and one disk, always the same, loses what it has: bit by bit, or all at once. What was
 * acknowledged is then on another disk, too, so nothing that is lost is ever excused.
 */
import { concatBytes, utf8 } from "../../../cluster/base/bytes.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import {
  randomBetween,
  randomChance,
  randomExponential,
  randomPick,
  randomShuffle,
} from "../../../cluster/base/prng.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-file.ts";
import type { Victim } from "../process.ts";
import type { Simulation } from "../simulation.ts";
import type { SimStreamNetwork } from "../stream-network.ts";
import { drawGrayFault } from "./gray-faults.ts";
import { EXTENTS, journalOffsetOf, META, type Seat } from "./seat.ts";

/** Mean times between two of a kind. */
const INTERVALS_MS = {
  rift: 5_000,
  gray: 15_000,
  island: 9_000,
  outage: 9_000,
  flapping: 20_000,
  relay: 9_000,
  tornWrite: 3_000,
  full: 8_000,
  rot: 700,
  replacement: 10_000,
};
export type Hardship = keyof typeof INTERVALS_MS;
/** Until others have been told to lead what the one that is cut off led, and have served it. */
const ISLAND_MS = 7_000;
/** Mean duration of a gray failure. Detecting one takes up to 9 s. */
const GRAY_MS = 12_000;
/** Longer than it takes to be marked down; the longest ones also until it is marked out. */
const LASTS_MS = 3_500;
/** So often it is marked down and up again, one after the other. */
const FLAPS = 4;
const REBOOT_MS = 300;
const FULL_RATIO = 0.97;
/** Heads of objects, rows of their omaps, extents: what scrubs look at. */
const ROTTING = [concatBytes(META, utf8("o")), concatBytes(META, utf8("r")), EXTENTS];

export interface HardshipsOptions {
  readonly simulation: Simulation;
  readonly streams: SimStreamNetwork;
  readonly kinds: readonly Hardship[];
  readonly victims: ReadonlyMap<Seat, Victim>;
  /** Everybody else: who may be cut off together with an OSD, and who may not. */
  readonly clients: readonly PeerName[];
  readonly coordinators: readonly PeerName[];
  /** Whose disk loses what it has. */
  readonly loser: Seat;
  readonly isOver: () => boolean;
}

export class Hardships {
  readonly #options: HardshipsOptions;
  hasReplaced = false;
  rotCount = 0;
  tornWriteCount = 0;

  constructor(options: HardshipsOptions) {
    this.#options = options;
  }

  start(): void {
    for (const kind of this.#options.kinds) this.#plan(kind);
  }

  /** An empty disk in the place of the loser's. */
  replace(): void {
    const { loser } = this.#options;
    const victim = this.#victimOf(loser);
    this.hasReplaced = true;
    victim.crash("silence");
    loser.running = undefined;
    loser.diskCount += 1;
    victim.disk.wipe();
    this.#start(loser, 1_000);
  }

  #plan(kind: Hardship): void {
    this.#later(INTERVALS_MS[kind], () => {
      this.#strikes[kind]();
      if (kind !== "replacement") this.#plan(kind);
    });
  }

  readonly #strikes: Readonly<Record<Hardship, () => void>> = {
    rift: () => {
      const { streams, simulation } = this.#options;
      const { prng } = simulation;
      const names = randomShuffle(prng, this.#names());
      const cut = randomBetween(prng, 1, names.length - 1);
      const mode = randomChance(prng, 0.5) ? "symmetric" : "one-way";
      streams.partition([names.slice(0, cut), names.slice(cut)], mode);
      this.#later(LASTS_MS, () => streams.heal());
    },
    island: () => {
      const { streams, simulation, clients, coordinators } = this.#options;
      const [lonely, ...others] = randomShuffle(simulation.prng, this.#names());
      if (lonely === undefined) return;
      const [near, far]: [PeerName[], PeerName[]] = [[lonely], [...others, ...coordinators]];
      for (const client of clients) (randomChance(simulation.prng, 0.5) ? near : far).push(client);
      streams.partition([near, far], "symmetric");
      this.#later(ISLAND_MS, () => streams.heal());
    },
    gray: () => {
      const { streams, simulation, victims } = this.#options;
      this.#later(GRAY_MS, streams.addRule(drawGrayFault(simulation.prng, [...victims.keys()])));
    },
    outage: () => {
      const seat = this.#anySeat();
      this.#victimOf(seat).crash("silence");
      this.#start(seat, LASTS_MS);
    },
    flapping: () => this.#flap(this.#anySeat(), FLAPS),
    relay: () => {
      const [first, second] = this.#shuffledSeats();
      if (first === undefined || second === undefined) return;
      this.#victimOf(first).crash("silence");
      this.#later(LASTS_MS, () => {
        this.#victimOf(second).crash("silence");
        this.#victimOf(first).start();
        this.#start(second, LASTS_MS);
      });
    },
    tornWrite: () => this.#crashDuringJournalWrite(this.#anySeat()),
    full: () => {
      const seat = this.#anySeat();
      seat.usedRatio = FULL_RATIO;
      this.#options.simulation.scheduler.after(LASTS_MS, () => {
        seat.usedRatio = 0;
      });
    },
    rot: () => {
      const { loser, simulation } = this.#options;
      const isDone = this.#victimOf(loser).disk.rotBelow(randomPick(simulation.prng, ROTTING));
      this.rotCount += Number(isDone);
    },
    replacement: () => this.replace(),
  };

  /** A crash at a random time rarely hits a write, so this one waits for a record it can tear. */
  #crashDuringJournalWrite(seat: Seat): void {
    const { simulation, isOver } = this.#options;
    const victim = this.#victimOf(seat);
    const { platter } = victim.disk;
    platter.onAppend = (writes) => {
      const spansSectors = writes.some(({ key }) => (journalOffsetOf(key) ?? 0) % BLOCK_BYTES > 0);
      if (!spansSectors || isOver()) return;
      platter.onAppend = undefined;
      simulation.scheduler.after(0, () => {
        this.tornWriteCount += 1;
        victim.crash("silence");
        this.#start(seat, REBOOT_MS);
      });
    };
  }

  #flap(seat: Seat, timesLeft: number): void {
    if (timesLeft === 0) return;
    this.#victimOf(seat).crash("silence");
    this.#start(seat, LASTS_MS);
    this.#later(2 * LASTS_MS, () => this.#flap(seat, timesLeft - 1));
  }

  #start(seat: Seat, afterMs: number): void {
    const { simulation } = this.#options;
    const delayMs = randomExponential(simulation.prng, afterMs);
    simulation.scheduler.after(delayMs, () => this.#victimOf(seat).start());
  }

  #anySeat(): Seat {
    return this.#shuffledSeats()[0] ?? this.#options.loser;
  }

  #shuffledSeats(): Seat[] {
    return randomShuffle(this.#options.simulation.prng, [...this.#options.victims.keys()]);
  }

  #names(): PeerName[] {
    return [...this.#options.victims.values()].map(({ name }) => name);
  }

  #victimOf(seat: Seat): Victim {
    const victim = this.#options.victims.get(seat);
    if (victim === undefined) throw new Error(`no process has the seat of osd.${seat.osd}`);
    return victim;
  }

  #later(meanMs: number, callback: () => void): void {
    const { simulation, isOver } = this.#options;
    simulation.scheduler.after(randomExponential(simulation.prng, meanMs), () => {
      if (!isOver()) callback();
    });
  }
}
