/** Finds what limits the space of a layout, and the changes of hardware that would gain the most. */
import {
  computeCapacity,
  computeIdealCapacity,
  computeIdealShares,
  type Shares,
} from "./capacity.ts";
import {
  type Disk,
  findFreeName,
  type Host,
  type Inventory,
  listDisks,
  measureHost,
  sumBy,
  withDisks,
  withoutItem,
} from "./inventory.ts";
import { adaptLayout, assessSurvival, canPlace, type Layout, survivesAtLeast } from "./layout.ts";

export interface Limit {
  /** The hosts and disks that fill first. */
  readonly fullest: readonly string[];
  /** The raw space that is still empty by then, and the host that has the most of it. */
  readonly strandedBytes: number;
  readonly emptiest: string;
}

export interface Upgrade {
  readonly diskBytes: number;
  /** Undefined for a disk to buy. */
  readonly from?: { readonly host: string; readonly disk: string };
  /** Undefined for a new host. */
  readonly toHost: string | undefined;
  /** The ratio of the new capacity to the present one. */
  readonly gain: number;
}

/** A smaller loss or gain is not worth the owner's attention. */
const MIN_SIGNIFICANT_SHARE = 0.05;
/** Disks of one nominal size differ slightly, and their CRUSH weights are rounded. */
const FULL = 0.98;
/** The number of hosts that are tried as the source, and as the destination, of a disk. */
const MAX_CANDIDATE_HOSTS = 4;
/** The number of hosts for which the failure of a disk is tried, among the largest and the smallest. */
const MAX_FAILED_HOSTS = 8;

const findLargest = ({ disks }: Host) => disks.reduce((a, b) => (b.bytes > a.bytes ? b : a));
const findSmallest = ({ disks }: Host) => disks.reduce((a, b) => (b.bytes < a.bytes ? b : a));
const sortBySize = (hosts: Inventory) => hosts.toSorted((a, b) => measureHost(a) - measureHost(b));

/** Returns undefined if all disks fill at about the same time. */
export function findLimit(inventory: Inventory, layout: Layout): Limit | undefined {
  return findLimitOfShares(inventory, computeIdealShares(inventory, layout));
}

export function findLimitOfShares(inventory: Inventory, shares: Shares): Limit | undefined {
  const capacity = computeCapacity(inventory, shares);
  const held = new Map(
    listDisks(inventory).map((disk, at) => [disk, capacity * (shares[at] ?? 0)]),
  );
  const isFull = (disk: Disk) => (held.get(disk) ?? 0) >= FULL * disk.bytes;
  const measureEmpty = ({ disks }: Host) =>
    sumBy(disks, (disk) => disk.bytes - (held.get(disk) ?? 0));
  const strandedBytes = sumBy(inventory, measureEmpty);
  if (strandedBytes < MIN_SIGNIFICANT_SHARE * sumBy(inventory, measureHost)) return undefined;
  const fullest = inventory.flatMap(({ name, disks }) =>
    disks.every(isFull) ? name : disks.filter(isFull).map((disk) => disk.name),
  );
  const emptiest = inventory.reduce((a, b) => (measureEmpty(b) > measureEmpty(a) ? b : a));
  return { fullest, strandedBytes, emptiest: emptiest.name };
}

/** Whether any failed disk can be rebuilt on the others. */
export function hasSpareDisks(inventory: Inventory, layout: Layout): boolean {
  const [smallest] = inventory.toSorted((left, right) => left.disks.length - right.disks.length);
  return (
    smallest !== undefined && canPlace(withoutItem(inventory, findLargest(smallest).name), layout)
  );
}

/**
 * Returns the capacity that leaves room to rebuild the worst failed disk. Disks that have no
 * substitute do not count, and if none has one, the result is undefined.
 */
export function computeRebuildCapacity(inventory: Inventory, layout: Layout): number | undefined {
  const sorted = sortBySize(inventory);
  const hosts = new Set([...sorted.slice(0, MAX_FAILED_HOSTS), ...sorted.slice(-MAX_FAILED_HOSTS)]);
  const capacities = [...hosts]
    .map((host) => withoutItem(inventory, findLargest(host).name))
    .filter((rest) => canPlace(rest, layout))
    .map((rest) => computeIdealCapacity(rest, layout));
  // With one piece of each PG, a disk has nothing to rebuild from.
  return capacities.length === 0 || layout.m === 0 ? undefined : Math.min(...capacities);
}

/** Returns the best disk to move and the best one to buy, if they gain enough and weaken nothing. */
export function findUpgrades(inventory: Inventory, layout: Layout, isPinned: boolean): Upgrade[] {
  const capacity = computeIdealCapacity(inventory, layout);
  const required = assessSurvival(inventory, layout);
  const measureGain = ({ diskBytes, from, toHost }: Omit<Upgrade, "gain">): number => {
    const rest = from ? withoutItem(inventory, from.disk) : inventory;
    const changed = withDisks(rest, toHost ?? findFreeName(rest), [diskBytes]);
    const adapted = isPinned ? layout : adaptLayout(changed, layout);
    if (adapted === undefined || !canPlace(changed, adapted)) return 0;
    const survival = assessSurvival(changed, adapted);
    if (!survivesAtLeast(survival, required)) return 0;
    return computeIdealCapacity(changed, adapted) / capacity;
  };
  const chooseBest = (candidates: readonly Omit<Upgrade, "gain">[]): Upgrade[] =>
    candidates
      .map((candidate) => ({ ...candidate, gain: measureGain(candidate) }))
      .filter(({ gain }) => gain >= 1 + MIN_SIGNIFICANT_SHARE)
      .sort((left, right) => right.gain - left.gain)
      .slice(0, 1);

  const sorted = sortBySize(inventory);
  const targets = sorted.slice(0, MAX_CANDIDATE_HOSTS).map(({ name }) => name);
  const sources = sorted.filter(({ disks }) => disks.length > 1).slice(-MAX_CANDIDATE_HOSTS);
  const moves = sources.flatMap((host) =>
    [...new Set([findSmallest(host), findLargest(host)])].flatMap(({ name, bytes }) =>
      targets
        .filter((toHost) => toHost !== host.name)
        .map((toHost) => ({ diskBytes: bytes, from: { host: host.name, disk: name }, toHost })),
    ),
  );
  const diskBytes = inventory.reduce((most, host) => Math.max(most, findLargest(host).bytes), 0);
  const purchases = chooseBest(targets.map((toHost) => ({ diskBytes, toHost })));
  // A host costs more than a disk, so it is suggested only if no disk alone helps.
  if (purchases.length === 0) purchases.push(...chooseBest([{ diskBytes, toHost: undefined }]));
  return [...chooseBest(moves), ...purchases];
}
