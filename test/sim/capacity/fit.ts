/**
 * Decides whether the model's data fits below the backfillfull ratio. It uses none of the sizes
 * that the daemons measure or estimate.
 */
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { membersOf, type PgMapping, pgMappingOf } from "../../../cluster/map/pg-interval.ts";
import { pgsOf } from "../controller/daemons.ts";
import { type Disk, JOURNAL_BYTES } from "./hardware.ts";
import { type Kind, type ModelObject, measureObject } from "./model.ts";

/** The journal, and the maps and PG logs. */
const DISK_OVERHEAD_BYTES = JOURNAL_BYTES + (56 << 10);
/** The object's metadata, and the padding of its append to a table. */
const OBJECT_OVERHEAD_BYTES = 2 << 10;
/**
 * Stored bytes per byte of data. Each partition has an index and some garbage, and each omap value
 * has its own records. Forks also have free slots and partly overwritten extents (invariant O19).
 */
const AMPLIFICATION: Readonly<Record<Kind, number>> = {
  plain: 1.03,
  sparse: 1.03,
  erasure: 1.03,
  omap: 1.12,
  forked: 1.15,
};

interface PgLoad {
  readonly id: PgId;
  readonly mapping: PgMapping;
  /** The size of one replica, or of one fragment of each object. */
  bytes: number;
}

export interface Layout {
  readonly map: OsdMap;
  readonly objects: readonly ModelObject[];
  /** The disks that run. All must be in. */
  readonly disks: readonly Disk[];
}

/**
 * The data fits if a placement by weight has room for it, or if the map's own placement has. The
 * first catches a bad placement, and the second needs no margin for the size of a PG.
 */
export function isFitting(layout: Layout): boolean {
  const utilization = Math.min(estimateByWeight(layout), estimateAsPlaced(layout));
  return utilization < layout.map.ratios.backfillfull;
}

/**
 * Whether disks wait for each other in a ring. Each has an old copy that invariant O26 keeps until
 * the next disk has that PG, and lacks the margin of one PG that invariant O25 requires.
 */
export function hasRingWithoutMargin(layout: Layout): boolean {
  const { disks, map } = layout;
  const pgs = measurePgs(layout);
  const listAwaited = (disk: Disk): Disk[] =>
    pgs.flatMap(({ id, mapping, bytes }) => {
      const up = disks.filter(({ osd }) => mapping.up.osds.includes(osd));
      if (up.includes(disk) || !hasCopy(disk, id)) return [];
      const isReplaced = up.some((other) => other.host === disk.host && hasCopy(other, id));
      const utilization = estimateAsPlaced({ ...layout, disks: [disk] }) + bytes / disk.bytes;
      if (isReplaced || utilization < map.ratios.backfillfull) return [];
      return up.filter((other) => !hasCopy(other, id));
    });
  const awaited = new Map(disks.map((disk) => [disk, listAwaited(disk)]));
  // Removing the disks that wait for no remaining disk leaves only those that a ring blocks.
  let waiting = disks;
  for (const _ of disks)
    waiting = waiting.filter((disk) => awaited.get(disk)?.some((other) => waiting.includes(other)));
  return waiting.length > 0;
}

/** A new member looks complete until it is activated, but has no writes yet. */
export function hasCopy({ running }: Disk, pg: PgId): boolean {
  const info = running?.osd.pgs.get(pg)?.local.info;
  return info !== undefined && info.lastBackfill === undefined && info.lastUpdate.number > 0;
}

/** Returns the utilization of the fullest disk once each PG is on its up set and nowhere else. */
export function estimateAsPlaced(layout: Layout): number {
  const pgs = measurePgs(layout);
  return findFullest(layout.disks, ({ osd }) =>
    pgs.filter(({ mapping }) => membersOf(mapping.up).includes(osd)),
  );
}

/**
 * Returns the utilization of the fullest disk if each disk gets its share of each pool, rounded up
 * to whole PGs, and one PG more. Each disk is assumed to get the largest PGs.
 */
export function estimateByWeight(layout: Layout): number {
  const { disks, map } = layout;
  const pgs = measurePgs(layout).sort((left, right) => right.bytes - left.bytes);
  return findFullest(disks, (disk) =>
    [...map.poolSettings].flatMap(([id, { size }]) => {
      const ofPool = pgs.filter((pg) => pg.id.pool === id);
      return ofPool.slice(0, Math.ceil(computeShare(disk, disks, size) * ofPool.length) + 1);
    }),
  );
}

/** Returns the share of a pool's PGs that a disk gets, if a host has one copy of a PG at most. */
function computeShare(disk: Disk, disks: readonly Disk[], size: number): number {
  const hostBytes = (host: string) => sumBytes(disks.filter((each) => each.host === host));
  const hosts = [...new Set(disks.map(({ host }) => host))];
  let [copiesLeft, bytesLeft] = [size, sumBytes(disks)];
  for (const host of hosts.sort((left, right) => hostBytes(right) - hostBytes(left))) {
    const share = Math.min(1, (copiesLeft * hostBytes(host)) / bytesLeft);
    if (host === disk.host) return (share * disk.bytes) / hostBytes(host);
    copiesLeft -= share;
    bytesLeft -= hostBytes(host);
  }
  return 0;
}

/** Returns the size of one copy of a PG's data. The store always needs more than this. */
export function measureData({ map, objects }: Layout, pg: PgId): number {
  const { erasure } = assertDefined(pgMappingOf(map, pg), "a mapping");
  const settled = objects.filter((each) => !each.pending && formatPgId(each.pg) === formatPgId(pg));
  return settled.reduce((sum, object) => sum + measureObject(object), 0) / (erasure?.k ?? 1);
}

function measurePgs({ map, objects }: Layout): PgLoad[] {
  const pgs = new Map<string, PgLoad>();
  for (const pg of pgsOf(map)) {
    const mapping = assertDefined(pgMappingOf(map, pg), "a mapping");
    pgs.set(formatPgId(pg), { id: pg, mapping, bytes: 0 });
  }
  for (const object of objects) {
    const pg = assertDefined(pgs.get(formatPgId(object.pg)), "the object's PG");
    const bytes = measureObject(object) / (pg.mapping.erasure?.k ?? 1);
    if (bytes > 0) pg.bytes += bytes * AMPLIFICATION[object.kind] + OBJECT_OVERHEAD_BYTES;
  }
  return [...pgs.values()];
}

function findFullest(disks: readonly Disk[], pgsOn: (disk: Disk) => readonly PgLoad[]): number {
  return Math.max(
    ...disks.map((disk) => (DISK_OVERHEAD_BYTES + sumBytes(pgsOn(disk))) / disk.bytes),
  );
}

function sumBytes(items: readonly { readonly bytes: number }[]): number {
  return items.reduce((sum, { bytes }) => sum + bytes, 0);
}
