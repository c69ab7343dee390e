/**
 * Injects OSD faults that the generic nemesis rarely or never produces.
 *
 * Bit rot and disk replacement always hit the same OSD. Every acknowledged write is then on at
 * least one other disk, so the checkers never have to excuse data loss.
 */

import { assertDefined } from "../../../cluster/base/assert.ts";
import { concatBytes, utf8 } from "../../../cluster/base/bytes.ts";
import type { PeerName } from "../../../cluster/base/ids.ts";
import {
  randomBetween,
  randomChance,
  randomPick,
  randomShuffle,
} from "../../../cluster/base/prng.ts";
import { BLOCK_BYTES } from "../../../osd/store/journal-block.ts";
import { randomExponential } from "../../harness/exponential.ts";
import { listDurableTables, META } from "../../osd/store/sim-platform.ts";
import type { CallKind } from "../engine/file-system.ts";
import type { SimNode } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimStreamNetwork } from "../engine/stream-network.ts";
import { EXTENTS, journalOffsetOf, type OsdNode } from "./daemons.ts";
import { drawGrayFault } from "./gray-faults.ts";

/** Mean interval between faults of each kind. */
const INTERVALS_MS = {
  osdPartition: 5_000,
  gray: 15_000,
  isolation: 9_000,
  outage: 9_000,
  flapping: 20_000,
  staggeredCrash: 9_000,
  tornWrite: 3_000,
  full: 8_000,
  rot: 700,
  lostRecord: 700,
  replacement: 10_000,
};
export type OsdFault = keyof typeof INTERVALS_MS;
/**
 * Duration of an isolation: long enough for the OSD's PGs to get new primaries and serve requests.
 */
const ISOLATION_MS = 7_000;
/** Mean duration of a gray failure. Detecting one takes up to 9 s. */
const GRAY_MS = 12_000;
/** Mean fault duration. It is enough to be marked down, and sometimes marked out. */
const FAULT_MS = 3_500;
/** Number of consecutive crashes of a flapping OSD. */
const FLAPS = 4;
const REBOOT_MS = 300;
const FILE_CHANGES: readonly CallKind[] = ["create", "write", "rename", "unlink"];
export const FULL_RATIO = 0.97;
/** Key prefixes of object heads and omap entries. */
const OBJECT_PREFIXES = [concatBytes(META, utf8("o")), concatBytes(META, utf8("r"))];
const SCRUBBED_PREFIXES = [...OBJECT_PREFIXES, EXTENTS];

export interface OsdNemesisOptions {
  readonly simulation: Simulation;
  readonly streams: SimStreamNetwork;
  readonly kinds: readonly OsdFault[];
  readonly processes: ReadonlyMap<OsdNode, SimNode>;
  /** Clients may be isolated together with an OSD. Coordinators always stay with the majority. */
  readonly clients: readonly PeerName[];
  readonly coordinators: readonly PeerName[];
}

export class OsdNemesis {
  /** The only OSD whose disk is corrupted or replaced. */
  readonly faultyOsd: OsdNode;
  readonly #options: OsdNemesisOptions;
  hasReplaced = false;
  rotCount = 0;
  tornWriteCount = 0;
  interruptedStartCount = 0;

  constructor(options: OsdNemesisOptions) {
    this.#options = options;
    this.faultyOsd = assertDefined([...options.processes.keys()][0], "the first OSD");
  }

  start(): void {
    const { simulation, kinds } = this.#options;
    for (const kind of kinds) {
      if (kind === "replacement")
        simulation.scheduleFault(INTERVALS_MS[kind], this.#injectors[kind]);
      else simulation.repeatFault(INTERVALS_MS[kind], this.#injectors[kind]);
    }
  }

  /** Replaces the faulty OSD's disk with an empty one. */
  replaceDisk(): void {
    const { faultyOsd } = this;
    const process = this.#processOf(faultyOsd);
    this.hasReplaced = true;
    process.crash("silence");
    faultyOsd.running = undefined;
    faultyOsd.identity = undefined;
    faultyOsd.diskCount += 1;
    process.disk.wipe();
    this.#start(faultyOsd, 1_000);
  }

  readonly #injectors: Readonly<Record<OsdFault, () => void>> = {
    // Splits the OSDs, while monitors and clients can still reach all of them.
    osdPartition: () => {
      const { streams, simulation } = this.#options;
      const { prng } = simulation;
      const names = randomShuffle(prng, this.#names());
      const splitIndex = randomBetween(prng, 1, names.length - 1);
      const mode = randomChance(prng, 0.5) ? "symmetric" : "one-way";
      streams.partition([names.slice(0, splitIndex), names.slice(splitIndex)], mode);
      simulation.scheduleFault(FAULT_MS, () => streams.heal());
    },
    // Cuts off one OSD with some clients, which keep sending it requests as a stale primary.
    isolation: () => {
      const { streams, simulation, clients, coordinators } = this.#options;
      const [isolated, ...others] = randomShuffle(simulation.prng, this.#names());
      if (isolated === undefined) return;
      const [minority, majority]: [PeerName[], PeerName[]] = [
        [isolated],
        [...others, ...coordinators],
      ];
      for (const client of clients)
        (randomChance(simulation.prng, 0.5) ? minority : majority).push(client);
      streams.partition([minority, majority], "symmetric");
      simulation.scheduleFault(ISOLATION_MS, () => streams.heal());
    },
    gray: () => {
      const { streams, simulation, processes } = this.#options;
      const removeRule = streams.addRule(drawGrayFault(simulation.prng, [...processes.keys()]));
      simulation.scheduleFault(GRAY_MS, removeRule);
    },
    outage: () => {
      const osdNode = this.#randomOsd();
      this.#processOf(osdNode).crash("silence");
      this.#start(osdNode, FAULT_MS);
    },
    flapping: () => this.#flap(this.#randomOsd(), FLAPS),
    // An OSD restarts just as another OSD, which may have newer data, goes down.
    staggeredCrash: () => {
      const [first, second] = this.#shuffledOsds();
      if (first === undefined || second === undefined) return;
      this.#processOf(first).crash("silence");
      this.#options.simulation.scheduleFault(FAULT_MS, () => {
        this.#processOf(second).crash("silence");
        this.#processOf(first).start();
        this.#start(second, FAULT_MS);
      });
    },
    tornWrite: () => {
      const osdNode = this.#randomOsd();
      if (this.#processOf(osdNode).disk.hasFiles) this.#crashDuringFileChange(osdNode);
      else this.#crashDuringJournalWrite(osdNode);
    },
    full: () => {
      const osdNode = this.#randomOsd();
      osdNode.usedRatio = FULL_RATIO;
      this.#options.simulation.scheduler.after(FAULT_MS, () => {
        osdNode.usedRatio = 0;
      });
    },
    rot: () => {
      const prefix = randomPick(this.#options.simulation.prng, SCRUBBED_PREFIXES);
      const { disk } = this.#processOf(this.faultyOsd);
      const isDamaged =
        prefix === EXTENTS && disk.hasFiles
          ? disk.files.rot(listDurableTables(disk.files).map(({ table }) => table))
          : disk.rotValueWithPrefix(prefix);
      if (isDamaged) this.rotCount += 1;
    },
    lostRecord: () => {
      const prefix = randomPick(this.#options.simulation.prng, OBJECT_PREFIXES);
      if (this.#processOf(this.faultyOsd).disk.undoWriteWithPrefix(prefix)) this.rotCount += 1;
    },
    replacement: () => this.replaceDisk(),
  };

  /**
   * A crash at a random time rarely interrupts a write, so this fault waits for a journal write to
   * tear.
   */
  #crashDuringJournalWrite(osdNode: OsdNode): void {
    const { simulation } = this.#options;
    const process = this.#processOf(osdNode);
    const { image } = process.disk;
    image.onAppend = (writes) => {
      const spansSectors = writes.some(({ key }) => (journalOffsetOf(key) ?? 0) % BLOCK_BYTES > 0);
      if (!spansSectors || simulation.isHealed()) return;
      image.onAppend = undefined;
      simulation.scheduler.after(0, () => {
        this.tornWriteCount += 1;
        process.crash("silence");
        this.#start(osdNode, REBOOT_MS);
      });
    };
  }

  /** Crashes at one of the next changes to a file, and sometimes again during the recovery. */
  #crashDuringFileChange(osdNode: OsdNode): void {
    const { simulation } = this.#options;
    const { prng } = simulation;
    const process = this.#processOf(osdNode);
    const { observers } = process.disk.files;
    const observe = (kind: CallKind): void => {
      if (!FILE_CHANGES.includes(kind) || simulation.isHealed() || !randomChance(prng, 0.2)) return;
      observers.delete(observe);
      simulation.scheduler.after(0, () => {
        this.tornWriteCount += 1;
        if (osdNode.running === undefined) this.interruptedStartCount += 1;
        process.crash(randomPick(prng, ["reset", "silence"]));
        this.#start(osdNode, REBOOT_MS);
        if (randomChance(prng, 0.5)) this.#crashDuringFileChange(osdNode);
      });
    };
    observers.add(observe);
  }

  #flap(osdNode: OsdNode, remainingFlaps: number): void {
    if (remainingFlaps === 0) return;
    this.#processOf(osdNode).crash("silence");
    this.#start(osdNode, FAULT_MS);
    this.#options.simulation.scheduleFault(2 * FAULT_MS, () =>
      this.#flap(osdNode, remainingFlaps - 1),
    );
  }

  #start(osdNode: OsdNode, afterMs: number): void {
    const { simulation } = this.#options;
    const delayMs = randomExponential(simulation.prng, afterMs);
    simulation.scheduler.after(delayMs, () => this.#processOf(osdNode).start());
  }

  #randomOsd(): OsdNode {
    return this.#shuffledOsds()[0] ?? this.faultyOsd;
  }

  #shuffledOsds(): OsdNode[] {
    return randomShuffle(this.#options.simulation.prng, [...this.#options.processes.keys()]);
  }

  #names(): PeerName[] {
    return [...this.#options.processes.values()].map(({ name }) => name);
  }

  #processOf(osdNode: OsdNode): SimNode {
    return assertDefined(this.#options.processes.get(osdNode), `the process of osd.${osdNode.osd}`);
  }
}
