/**
 * Checks how far a rebuild fills its targets (invariant O27). Create it after a disk has stopped and
 * before it is marked out. Clients must not write until the checks are done.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf, pgMappingOf } from "../../../cluster/map/pg-interval.ts";
import { pgsOf } from "../controller/daemons.ts";
import { estimateAsPlaced, hasCopy, type Layout, measureData } from "./fit.ts";
import type { Disk } from "./hardware.ts";

export class RebuildChecker {
  readonly #getLayout: () => Layout;
  /** The PGs of which each disk had a complete copy before the rebuild. */
  readonly #oldCopies = new Map<Disk, readonly PgId[]>();
  /** The PGs that were urgent before the rebuild. */
  readonly #urgent: readonly PgId[];
  readonly #pgs: readonly PgId[];

  constructor(getLayout: () => Layout) {
    const { map, disks } = getLayout();
    this.#getLayout = getLayout;
    this.#pgs = [...pgsOf(map)];
    for (const disk of disks)
      this.#oldCopies.set(
        disk,
        this.#pgs.filter((pg) => hasCopy(disk, pg)),
      );
    this.#urgent = this.#pgs.filter((pg) => this.#isUrgent(pg));
  }

  /**
   * The disks whose PGs cannot fit below the backfillfull ratio. The sizes omit the journal, because
   * an OSD does not measure the data that is still in there, which can be as large.
   */
  get overloadedDisks(): Disk[] {
    const { disks, map } = this.#getLayout();
    return disks.filter(
      (disk) => this.#shareOf(disk, this.#placedOn(disk)) > map.ratios.backfillfull,
    );
  }

  /** Describes an overloaded disk that has passed the nearfull ratio for a PG that could wait. */
  findExcess(): string | undefined {
    for (const disk of this.overloadedDisks) {
      const isOld = (pg: PgId) => this.#oldCopies.get(disk)?.includes(pg);
      const stored = this.#placedOn(disk).filter((pg) => hasCopy(disk, pg));
      const optional = stored.filter((pg) => !isOld(pg) && !this.#urgent.includes(pg));
      const share = this.#shareOf(disk, [...stored.filter(isOld), ...optional]);
      const { nearfull } = this.#getLayout().map.ratios;
      if (optional.length > 0 && share > nearfull)
        return `osd.${disk.osd} cannot finish its rebuild, but has taken PGs ${optional.map(formatPgId)} and is ${Math.round(share * 100)} % full, above the nearfull ratio ${nearfull}`;
    }
    return undefined;
  }

  /** Describes a PG without redundancy that waits for a disk with room for all such PGs. */
  findWaitingPg(): string | undefined {
    const layout = this.#getLayout();
    for (const disk of layout.disks) {
      const urgent = this.#placedOn(disk).filter((pg) => this.#isUrgent(pg));
      const waiting = urgent.find((pg) => !hasCopy(disk, pg) && measureData(layout, pg) > 0);
      // The estimate would omit the PGs that have yet to leave the disk.
      const isPlaced = (pg: PgId) => this.#placedOn(disk).includes(pg);
      const stored = this.#pgs.filter((pg) => findPg(disk, pg) !== undefined);
      if (waiting === undefined || !stored.every(isPlaced)) continue;
      const names = [...urgent, ...stored.filter((pg) => hasCopy(disk, pg))].map(formatPgId);
      const objects = layout.objects.filter(({ pg }) => names.includes(formatPgId(pg)));
      const share = estimateAsPlaced({ ...layout, objects, disks: [disk] });
      if (share < layout.map.ratios.backfillfull)
        return `PG ${formatPgId(waiting)} has no redundancy left, and fits on osd.${disk.osd}`;
    }
    return undefined;
  }

  /** Whether the PG would not survive another failure, or accepts no writes. */
  #isUrgent(pg: PgId): boolean {
    const { map, disks } = this.#getLayout();
    const { erasure, minSize } = assertDefined(pgMappingOf(map, pg), "a mapping");
    const count = disks.filter((disk) => hasCopy(disk, pg)).length;
    return count <= (erasure?.k ?? 1) || count < minSize;
  }

  #placedOn({ osd }: Disk): PgId[] {
    const { map } = this.#getLayout();
    return this.#pgs.filter((pg) =>
      membersOf(assertDefined(pgMappingOf(map, pg), "a mapping").up).includes(osd),
    );
  }

  #shareOf(disk: Disk, pgs: readonly PgId[]): number {
    const layout = this.#getLayout();
    return pgs.reduce((sum, pg) => sum + measureData(layout, pg), 0) / disk.bytes;
  }
}

function findPg({ running }: Disk, pg: PgId) {
  return running?.osd.pgs.get(pg);
}
