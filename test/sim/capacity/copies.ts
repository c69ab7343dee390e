/**
 * Checks that Kelp releases a complete copy of a PG only after its replacement is complete.
 *
 * When a copy is discarded, the copies that are at least as new must still cover as many hosts, up
 * to the pool's size. In an erasure-coded pool, they must cover as many fragment positions. A copy
 * that is outdated because the scenario has stopped its OSD may be discarded.
 *
 * A copy also ends when it no longer receives writes, so the same applies to the complete members of
 * an active PG.
 */
import type { OsdId } from "../../../cluster/base/ids.ts";
import { compareVersions, type ObjectVersion } from "../../../cluster/message/object-version.ts";
import type { Pg } from "../../../osd/pg/pg.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { Disk } from "./hardware.ts";

const POLL_MS = 20;
/** A release can have been decided this long before a replacement's OSD was stopped. */
const DECISION_MS = 1_000;

/** A copy that needed neither backfill nor recovery when it was last seen. */
interface Copy {
  readonly pg: string;
  readonly disk: Disk;
  readonly process: Disk["running"];
  /** The host, or the fragment position. */
  readonly place: string | number | undefined;
  readonly size: number;
  readonly lastUpdate: ObjectVersion;
  readonly logTail: ObjectVersion;
  /** Whether this process has served the copy as a member of the PG. */
  readonly wasMember: boolean;
  readonly seenAtMs: number;
}

/** An OSD that receives the writes of a PG and needs no backfill. */
type Member = Pick<Copy, "disk" | "process" | "place">;

export class CopyChecker {
  releaseCount = 0;
  readonly #simulation: Simulation;
  readonly #disks: readonly Disk[];
  readonly #copies = new Map<Disk, Map<string, Copy>>();
  readonly #members = new Map<string, readonly Member[]>();

  constructor(simulation: Simulation, disks: readonly Disk[]) {
    this.#simulation = simulation;
    this.#disks = disks;
    this.#poll();
  }

  /** Returns the ways in which the copies of a stopped disk will have to catch up. */
  listCatchUps(disk: Disk): Set<"log" | "backfill"> {
    const ways = new Set<"log" | "backfill">();
    for (const { pg, lastUpdate } of this.#copies.get(disk)?.values() ?? []) {
      const newer = this.#copiesOf(pg).find((each) => isAfter(each.lastUpdate, lastUpdate));
      if (newer !== undefined) ways.add(isAfter(newer.logTail, lastUpdate) ? "backfill" : "log");
    }
    return ways;
  }

  #poll(): void {
    const released = this.#disks.flatMap((disk) => this.#observe(disk));
    for (const copy of released) this.#checkRelease(copy);
    for (const disk of this.#disks)
      for (const pg of processOf(disk)?.osd.pgs ?? []) this.#checkMembers(disk, pg);
    this.#simulation.scheduler.after(POLL_MS, () => this.#poll());
  }

  /** Records the disk's complete copies, and returns those that its OSD has discarded. */
  #observe(disk: Disk): Copy[] {
    const running = processOf(disk);
    if (running === undefined) return [];
    const before = this.#copies.get(disk) ?? new Map<string, Copy>();
    const served = (pg: string) => {
      const copy = before.get(pg);
      return copy?.process === running && copy.wasMember;
    };
    const copies = new Map<string, Copy>();
    const kept = new Set<string>();
    for (const pg of running.osd.pgs) {
      const { name, info, missing } = pg.local;
      if (info.lastBackfill !== undefined) continue;
      kept.add(name);
      if (missing.size > 0 || pg.mapping === undefined) continue;
      copies.set(name, {
        pg: name,
        disk,
        process: running,
        place: pg.mapping.erasure ? info.fragmentPosition : disk.host,
        size: pg.mapping.size,
        lastUpdate: info.lastUpdate,
        logTail: info.logTail,
        wasMember: served(name) || isActiveMember(pg, disk.osd),
        seenAtMs: this.#simulation.scheduler.nowMs,
      });
    }
    this.#copies.set(disk, copies);
    return [...before.values()].filter(({ pg }) => served(pg) && !kept.has(pg));
  }

  #checkRelease(released: Copy): void {
    const { pg, lastUpdate, size } = released;
    // A copy without any write is also what a new member has before its backfill starts.
    if (lastUpdate.number === 0) return;
    this.releaseCount += 1;
    const sinceMs = this.#simulation.scheduler.nowMs - DECISION_MS;
    // A newer copy has already replaced this one, even if its OSD has been stopped since.
    const remaining = this.#copiesOf(pg).filter((each) => {
      const order = compareVersions(each.lastUpdate, lastUpdate);
      return order > 0 || (order === 0 && each.seenAtMs >= sinceMs);
    });
    if (countPlaces(remaining) >= Math.min(size, countPlaces([released, ...remaining]))) return;
    this.#simulation.reportViolation(
      `${formatMembers([released])} released PG ${pg}, which leaves ${formatMembers(remaining)}`,
    );
  }

  #checkMembers(primaryDisk: Disk, { local, primary }: Pg): void {
    if (primary?.phase !== "active") return;
    const { size, erasure } = primary.interval.mapping;
    const peers = primary.peers.filter(({ isComplete }) => isComplete).map(({ osd }) => osd);
    const members = this.#disks
      .filter((disk) => disk === primaryDisk || peers.includes(disk.osd))
      .map((disk) => {
        const place = erasure ? primary.fragmentPositions.get(disk.osd) : disk.host;
        return { disk, process: disk.running, place };
      });
    const before = (this.#members.get(local.name) ?? []).filter(
      ({ disk, process }) => process === processOf(disk),
    );
    // A primary keeps a restarted OSD as a member until it has the next map.
    const remaining = members.filter(({ disk }) => processOf(disk)?.osd.isUp);
    this.#members.set(local.name, remaining);
    if (countPlaces(members) >= Math.min(size, countPlaces(before))) return;
    this.#simulation.reportViolation(
      `PG ${local.name} went from ${formatMembers(before)} to ${formatMembers(members)}`,
    );
  }

  #copiesOf(pg: string): Copy[] {
    return [...this.#copies.values()].flatMap((copies) => copies.get(pg) ?? []);
  }
}

function isActiveMember({ primary, replica, mapping }: Pg, osd: OsdId): boolean {
  if (primary !== undefined) return primary.phase === "active" || primary.phase === "peered";
  return replica?.hasReceivedActivate === true && mapping?.acting.osds.includes(osd) === true;
}

/** An OSD that has exited by itself is still recorded as running. */
function processOf({ node, running }: Disk): Disk["running"] {
  return node.isRunning ? running : undefined;
}

function countPlaces(members: readonly Member[]): number {
  return new Set(members.map(({ place }) => place)).size;
}

function formatMembers(members: readonly Member[]): string {
  return members.map(({ disk, place }) => `osd.${disk.osd} (${place})`).join(", ") || "nothing";
}

function isAfter(left: ObjectVersion, right: ObjectVersion): boolean {
  return compareVersions(left, right) > 0;
}
