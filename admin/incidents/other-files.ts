/**
 * Finds the disks that are short of space because of files that are not Kelp's. Adding disks does
 * not help there: a new disk takes only its share of the PGs, and the others still reject writes.
 */
import { formatBytes } from "../../cluster/base/format.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { toLogText } from "../../controller/core/log-text.ts";
import { FULL_CODES } from "../../controller/health/health-osd.ts";
import { findFullOsds, formatOsdWithHost } from "../../controller/health/health-space.ts";
import { type Disk, groupByDisk, type OsdStatsTable } from "../../controller/stats/osd-stats.ts";
import { estimateBallast } from "../../osd/store/disk-space.ts";
import { advise } from "../view/advice.ts";
import { type Cause, codesOf, FULL_CONSEQUENCES, MAX_FULL_DISKS } from "../view/incidents.ts";

export const OTHER_FILES_ID = "other-files";
/** A smaller share of a disk may be the overhead of the store and of the file system. */
const MIN_OTHER_SHARE = 0.25;
const MAX_NAME_LENGTH = 256;

export interface SpaceFacts {
  readonly map: OsdMap;
  readonly stats: OsdStatsTable;
  /** Whether `kelp up` runs the cluster, whose hosts are all the same machine. */
  readonly isLocal: boolean;
}

export interface OtherFiles {
  readonly cause?: Cause;
  /** Describes the disks that `cause` omits, because their check also lists disks that Kelp filled. */
  readonly notes: readonly string[];
}

interface FilledDisk extends Disk {
  readonly kelpBytes: number;
}

/** Returns a cause if other files explain at least one of the checks for full disks. */
export function findOtherFiles(facts: SpaceFacts): OtherFiles {
  // The levels of fullness, worst first.
  const levels = FULL_CODES.map(([level, code]) => ({
    code,
    osds: findFullOsds(facts.map, level),
  }));
  if (levels.every(({ osds }) => osds.length === 0)) return { notes: [] };
  const filled = findFilledDisks(facts);
  const describe = (osds: readonly OsdId[]) => describeDisks(facts.map, filled, osds);

  // The cause explains a level only if other files have filled all of its disks. That is also true
  // of a level without OSDs.
  const explained = levels.filter(({ osds }) => osds.every((osd) => filled.has(osd)));
  const unexplained = levels.filter((level) => !explained.includes(level));
  const notes = describe(unexplained.flatMap(({ osds }) => osds));
  const worst = explained.find(({ osds }) => osds.length > 0);
  if (worst === undefined) return { notes };

  const isFull = worst.code === "OSD_FULL";
  const cause = {
    id: OTHER_FILES_ID,
    headline: isFull
      ? "Other programs have filled a disk, and writes are rejected"
      : "Other programs have nearly filled a disk",
    details: describe(explained.flatMap(({ osds }) => osds)),
    // Under `kelp up`, do not advise a new OSD: it would be on the same file system as the others.
    ...advise(facts.isLocal ? "localOtherFiles" : "otherFiles", worst.osds[0] as OsdId),
    codes: explained.map(({ code }) => code),
    consequences: [
      ...(unexplained.length === 0 ? codesOf("capacity") : []),
      ...(FULL_CONSEQUENCES.get(worst.code) ?? []),
    ],
    isExpected: false,
    isRepaired: false,
  };
  return { cause, notes };
}

/** Returns the disks, by OSD, that would be below the nearfull ratio without the other files. */
function findFilledDisks({ map, stats, isLocal }: SpaceFacts): Map<OsdId, FilledDisk> {
  const machineOf = (osd: OsdId) => (isLocal ? "" : map.osds.get(osd)?.host);
  // The store of an OSD that has not reported may be on any disk of its machine.
  const unknown = new Set<string | undefined>();
  for (const [osd, { destroyed, isNew }] of map.osds)
    if (!destroyed && !isNew && !stats.entries.has(osd)) unknown.add(machineOf(osd));

  const filled = new Map<OsdId, FilledDisk>();
  for (const disk of groupByDisk(stats, map.osds.keys())) {
    const kelpBytes = measureStores(stats, disk);
    if (kelpBytes === undefined || disk.osds.some((osd) => unknown.has(machineOf(osd)))) continue;
    const { totalBytes, usedBytes, metadata } = disk.newest.stat;
    const { nearfull } = map.ratios;
    // The OSD may be short of space because of its separate metadata disk.
    if (metadata && metadata.usedBytes >= nearfull * metadata.totalBytes) continue;
    if (kelpBytes >= nearfull * totalBytes) continue;
    if (usedBytes - kelpBytes < MIN_OTHER_SHARE * totalBytes) continue;
    for (const osd of disk.osds) filled.set(osd, { ...disk, kelpBytes });
  }
  return filled;
}

/** Returns Kelp's part of the disk's `usedBytes`, or undefined if an OSD does not report its size. */
function measureStores({ entries }: OsdStatsTable, { osds, newest }: Disk): number | undefined {
  const { totalBytes, usedBytes } = newest.stat;
  let bytes = 0;
  for (const osd of osds) {
    const entry = entries.get(osd);
    const storeBytes = entry?.stat.storeBytes;
    if (storeBytes === undefined) return undefined;
    bytes += storeBytes;
    // Ballast is a file that an OSD releases when its disk is full. `usedBytes` comes from the
    // newest report, whose OSD has subtracted only its own ballast. That of the others is still
    // included.
    if (entry !== newest) bytes += estimateBallast(totalBytes, usedBytes, storeBytes);
  }
  return bytes;
}

/** Returns one line for each filled disk of `osds`, up to a limit. */
function describeDisks(
  map: OsdMap,
  filled: ReadonlyMap<OsdId, FilledDisk>,
  osds: readonly OsdId[],
): string[] {
  const firstOsds = [...new Set(osds.flatMap((osd) => filled.get(osd)?.osds[0] ?? []))];
  const lines = firstOsds.slice(0, MAX_FULL_DISKS).map((osd) => {
    const { osds: sharing, newest, kelpBytes } = filled.get(osd) as FilledDisk;
    const { usedBytes, totalBytes, diskName = "its directory" } = newest.stat;
    const more = sharing.length > 1 ? ` and ${sharing.length - 1} more` : "";
    const owner = toLogText(formatOsdWithHost(map, osd), MAX_NAME_LENGTH);
    const place = toLogText(diskName, MAX_NAME_LENGTH);
    const percent = Math.floor((100 * usedBytes) / totalBytes);
    // The reported usage is capped at the capacity, which excludes the reserve.
    const otherBytes = `${percent === 100 ? "at least" : "about"} ${formatBytes(usedBytes - kelpBytes)}`;
    return `The disk of ${owner}${more} is ${percent}% full. Kelp uses ${formatBytes(kelpBytes)}, and other files ${otherBytes}, of the file system that holds ${place}.`;
  });
  const omittedCount = firstOsds.length - lines.length;
  return omittedCount > 0 ? [...lines, `The same applies to ${omittedCount} more.`] : lines;
}
