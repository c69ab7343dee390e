/**
 * Faults of the `erasure-memory` scenario. It also acts as the controller that marks OSDs down.
 *
 * An acknowledged object has at least k + 1 fragments, and k + m once its PG is clean. A run
 * therefore damages either one disk at any time, or m disks while all PGs are clean.
 */

import { utf8 } from "../../../cluster/base/bytes.ts";
import { type OsdId, osdId } from "../../../cluster/base/ids.ts";
import {
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
  randomShuffle,
} from "../../../cluster/base/prng.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import type { MapFlag } from "../../../cluster/map/osd-map.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { SimPgCluster } from "./sim-pg-cluster.ts";

const FAULTY_OSD = osdId(0);
const MAX_PGS = 4;
const HEAD_RECORDS = { gte: utf8("o"), lt: utf8("p") };
const FLAGS: readonly MapFlag[][] = [[], [], ["norecover"], ["nobackfill"]];
const HARMLESS_FAULTS = [
  "crash",
  "reboot",
  "powerLoss",
  "partition",
  "loss",
  "reweight",
  "upmap",
  "split",
  "flags",
] as const;
const DISK_FAULTS = [[], [], ["wipe"], ["rot", "rot"], ["wipe", "rot"], ["wipeMany"]] as const;
type FaultKind = "rejoin" | (typeof HARMLESS_FAULTS)[number] | (typeof DISK_FAULTS)[number][number];

export class Faults {
  wipeCount = 0;
  rotCount = 0;
  readonly #cluster: SimPgCluster;
  readonly #profile: ErasureProfile;
  readonly #prng: Prng;
  readonly #osds: readonly OsdId[];
  readonly #kinds: readonly FaultKind[];

  constructor({ prng }: Simulation, cluster: SimPgCluster, profile: ErasureProfile) {
    this.#cluster = cluster;
    this.#profile = profile;
    this.#prng = prng;
    this.#osds = [...cluster.map.osds.keys()];
    this.#kinds = [
      "upmap",
      ...HARMLESS_FAULTS.filter(() => randomChance(prng, 0.6)),
      ...randomPick(prng, DISK_FAULTS),
    ];
  }

  async injectOne(): Promise<void> {
    // The more OSDs are down, the more likely one is to return.
    const isRejoin = randomChance(this.#prng, this.#listDown().length / (this.#profile.m + 2));
    const kind = isRejoin ? "rejoin" : randomPick(this.#prng, this.#kinds);
    this.#cluster.record("nemesis", kind);
    await this.#injectors[kind](randomPick(this.#prng, isRejoin ? this.#listDown() : this.#osds));
  }

  async heal(): Promise<void> {
    const cluster = this.#cluster;
    cluster.shouldDrop = () => false;
    cluster.publish((map) => ({ ...map, flags: new Set() }));
    cluster.setWeight(this.#osds, WEIGHT_ONE);
    for (const osd of this.#listDown()) await this.#rejoin(osd);
  }

  readonly #injectors: Readonly<Record<FaultKind, (osd: OsdId) => unknown>> = {
    rejoin: (osd) => this.#rejoin(osd),
    crash: () => this.#stop(this.#pick(randomBetween(this.#prng, 1, this.#profile.m + 1))),
    reboot: async (osd) => {
      this.#cluster.kill(osd);
      await this.#rejoin(osd);
    },
    powerLoss: async () => {
      await this.#stop(this.#osds);
      for (const osd of this.#pick(this.#osds.length - randomInt(this.#prng, 2))) {
        await this.#rejoin(osd);
        await this.#cluster.sleep(randomPick(this.#prng, [0, 0, 60]));
      }
    },
    partition: async (osd) => {
      this.#cluster.isolate(osd);
      await this.#markDown([osd]);
    },
    // Writes remain on some members only, until they are resent or the next fault interrupts them.
    loss: () => {
      const deaf = this.#pick(randomInt(this.#prng, this.#osds.length));
      const endMs = this.#cluster.scheduler.nowMs + 300;
      this.#cluster.shouldDrop = ({ type }, _, to) =>
        type === "replicate" && deaf.includes(to) && this.#cluster.scheduler.nowMs < endMs;
    },
    reweight: (osd) => {
      if (randomChance(this.#prng, 0.4)) this.#cluster.setWeight(this.#osds, WEIGHT_ONE);
      else this.#cluster.setWeight(osd, randomPick(this.#prng, [0, 0, WEIGHT_ONE / 2]));
    },
    upmap: () => {
      const osds = this.#pick(this.#profile.k + this.#profile.m);
      const pg = randomPick(this.#prng, this.#cluster.pgs);
      this.#cluster.remap(randomChance(this.#prng, 0.8) ? osds : undefined, pg);
    },
    split: () => {
      const pgNum = this.#cluster.pgs.length;
      if (pgNum < MAX_PGS && randomChance(this.#prng, 0.5)) this.#cluster.split(pgNum + 1);
      else this.#cluster.moveChildren();
    },
    flags: () =>
      this.#cluster.publish((map) => ({ ...map, flags: new Set(randomPick(this.#prng, FLAGS)) })),
    wipe: () => this.#wipe([FAULTY_OSD]),
    wipeMany: () => this.#cluster.isClean && this.#wipe(this.#pick(this.#profile.m)),
    rot: () => this.#rot(),
  };

  #pick(count: number): OsdId[] {
    return randomShuffle(this.#prng, [...this.#osds]).slice(0, count);
  }

  #listDown(): OsdId[] {
    return this.#osds.filter((osd) => !this.#cluster.map.osds.get(osd)?.up);
  }

  async #stop(osds: readonly OsdId[]): Promise<void> {
    for (const osd of osds) this.#cluster.kill(osd);
    await this.#markDown(osds);
  }

  async #markDown(osds: readonly OsdId[]): Promise<void> {
    await this.#cluster.sleep(randomPick(this.#prng, [0, 3, 100]));
    this.#cluster.record("nemesis", `down: ${osds}`);
    for (const osd of osds) if (!this.#listDown().includes(osd)) this.#cluster.markDown(osd);
  }

  async #rejoin(osd: OsdId): Promise<void> {
    const cluster = this.#cluster;
    // Like a real OSD, one that was wrongly marked down returns as a new incarnation.
    cluster.kill(osd);
    cluster.reconnect(osd);
    await cluster.sleep(1);
    cluster.record("nemesis", `up: ${osd}`);
    await cluster.restart(osd, { isEmpty: !cluster.disks.has(osd) });
  }

  async #wipe(osds: readonly OsdId[]): Promise<void> {
    await this.#stop(osds);
    for (const osd of osds) {
      this.wipeCount += 1;
      this.#cluster.disks.delete(osd);
      this.#cluster.markLost(osd);
    }
  }

  /** Corrupts or hides some of the faulty OSD's object heads or extents. */
  async #rot(): Promise<void> {
    const disk = this.#cluster.disks.get(FAULTY_OSD);
    if (disk === undefined) return;
    if (this.#cluster.osds.has(FAULTY_OSD)) await this.#cluster.flushJournal(FAULTY_OSD);
    const store = randomPick(this.#prng, [disk.meta, disk.meta, disk.extents]);
    for await (const [key, value] of store.iterate(store === disk.meta ? HEAD_RECORDS : {})) {
      if (randomChance(this.#prng, 0.7)) continue;
      this.rotCount += 1;
      const flipped = value.with(0, (value[0] ?? 0) ^ 1);
      await store.damage(
        randomChance(this.#prng, 0.7)
          ? { type: "put", key, value: flipped }
          : { type: "delete", key },
      );
    }
  }
}
