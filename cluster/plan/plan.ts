/** Answers how much an inventory can store and what may fail, for each sensible layout. */
import { usageError } from "../base/operation-error.ts";
import { formatProfile } from "../erasure/profile.ts";
import { BLANK_MAP } from "../map/osd-map.ts";
import type { Tolerance } from "../map/tolerance.ts";
import { computeCapacity, computeIdealCapacity, computeMappedShares } from "./capacity.ts";
import { changeHardware, type HardwareChange, type Inventory } from "./inventory.ts";
import {
  adaptLayout,
  assessSurvival,
  type Coding,
  chooseReplicas,
  hasSameCoding,
  type Layout,
  listCodedLayouts,
  minTolerance,
  type Survival,
  sizeOf,
  survivesAtLeast,
} from "./layout.ts";
import {
  computeRebuildCapacity,
  findLimit,
  findUpgrades,
  hasSpareDisks,
  type Limit,
  type Upgrade,
} from "./limits.ts";
import { estimateMovement, followHardware, type Movement, type StoredData } from "./movement.ts";

/** What a plan needs to know about an existing cluster. */
export interface Survey {
  readonly inventory: Inventory;
  /** The first entry that is convertible counts as the present layout. */
  readonly stored: readonly StoredData[];
  /** The hosts and OSDs that the inventory omits because they are out. Removing them changes nothing. */
  readonly outNames?: readonly string[];
  readonly monitorCount: number;
  readonly nearfullRatio: number;
}

export interface Space {
  /** The data that fits before a disk is nearly full. */
  readonly usableBytes: number;
  /** The part of it that leaves room to rebuild a failed disk. Undefined if none can be rebuilt. */
  readonly rebuildableBytes: number | undefined;
}

/** A layout for objects and files. */
export interface Option extends Space {
  readonly layout: Layout;
  readonly isCurrent: boolean;
  /** No option is recommended if the best one cannot hold the present data. */
  readonly isRecommended: boolean;
  readonly hasSpareDisks: boolean;
  readonly survival: Survival;
  readonly limit: Limit | undefined;
  readonly upgrades: readonly Upgrade[];
  /** Undefined without a cluster. */
  readonly movement: Movement | undefined;
}

export interface Plan {
  readonly inventory: Inventory;
  readonly nearfullRatio: number;
  /** Volumes are always replicated. */
  readonly volumes: Space;
  readonly options: readonly Option[];
  /** The layouts of existing pools for which the inventory has too few disks or hosts. */
  readonly unplaced: readonly Layout[];
  /** Whether writes would survive the loss of a host if there were three monitors. */
  readonly lacksMonitors: boolean;
}

/** A layout that is slower or survives less must hold this much more. */
const MIN_GAIN = 1.15;
/** Each further fragment makes reads and rebuilds slower, so it must add this much capacity. */
const FRAGMENT_COST = 1.04;
/** The monitors with which a quorum survives the loss of a host. */
const QUORUM_HOSTS = 3;
const NEW_CLUSTER: Survey = {
  inventory: [],
  stored: [],
  monitorCount: 0,
  nearfullRatio: BLANK_MAP.ratios.nearfull,
};
const TWO_DISKS: Tolerance = { hosts: 0, disks: 2 };
const ONE_DISK: Tolerance = { hosts: 0, disks: 1 };

/**
 * Without a survey, the plan is for a new cluster. `requested` becomes one of the options. Throws a
 * usage error if the change is invalid, or leaves too few disks for that option.
 */
export function createPlan(
  survey: Survey | undefined,
  change: HardwareChange,
  requested?: Coding,
): Plan {
  const cluster = survey ?? NEW_CLUSTER;
  const { inventory: before, stored, nearfullRatio, outNames = [] } = cluster;
  const remove = change.remove.filter((name) => !outNames.includes(name));
  const inventory = changeHardware(before, { ...change, remove });
  const hasQuorum = countMonitors(cluster, inventory) >= QUORUM_HOSTS;
  const replicas = chooseReplicas(inventory);
  const pools = stored.map((data) => ({ ...data, next: followHardware(data, before, inventory) }));
  const main = pools.find(({ isConvertible }) => isConvertible);
  const { recommended, largest } = chooseLayouts(inventory, hasQuorum, main?.next);
  const volumes = measureSpace(inventory, replicas, nearfullRatio);

  const describe = (layout: Layout): Option => {
    const isCurrent = layout === main?.next;
    // Without a conversion, the objects and files in other pools keep their layouts.
    const others = pools
      .filter((pool) => pool.hasMetadata || (isCurrent && pool.isConvertible && pool.bytes > 0))
      .map((pool) => pool.next ?? pool.layout);
    const { data, writes } = assessSurvival(inventory, layout, [replicas, ...others]);
    // Applying the current layout converts what other pools still have, such as after a pause.
    const converts = !isCurrent || (requested !== undefined && hasSameCoding(layout, requested));
    const movement = estimateMovement({ before, after: inventory, stored, layout, converts });
    const fits = (movement.peakUtilization ?? 1) < nearfullRatio;
    return {
      layout,
      isCurrent,
      isRecommended: isSame(layout, recommended) && fits,
      ...(isSame(layout, replicas) ? volumes : measureSpace(inventory, layout, nearfullRatio)),
      hasSpareDisks: hasSpareDisks(inventory, layout),
      survival: { data, writes: hasQuorum ? writes : { ...writes, hosts: 0 } },
      limit: findLimit(inventory, layout),
      upgrades: findUpgrades(inventory, layout, isCurrent && main.isPinned),
      movement: survey && movement,
    };
  };
  const layouts = [main?.next ?? replicas, replicas, recommended, largest];
  if (requested && !layouts.some((layout) => hasSameCoding(layout, requested)))
    layouts.push(requireLayout(inventory, requested));
  const options = layouts
    .filter((layout, at, all) => all.findIndex((other) => isSame(layout, other)) === at)
    .map(describe)
    .sort((left, right) => left.usableBytes - right.usableBytes);
  const unplaced = pools.filter(({ next }) => next === undefined).map(({ layout }) => layout);
  const lacksMonitors = !hasQuorum && assessSurvival(inventory, replicas).writes.hosts > 0;
  return { inventory, nearfullRatio, volumes, options, unplaced, lacksMonitors };
}

function requireLayout(inventory: Inventory, coding: Coding): Layout {
  const layout = adaptLayout(inventory, coding);
  if (layout !== undefined) return layout;
  throw usageError(
    `${formatProfile(coding)} needs ${sizeOf(coding)} disks; choose a narrower layout`,
  );
}

/** The first three hosts get a monitor by default, and a removed host passes its monitor on if it can. */
function countMonitors({ inventory: before, monitorCount }: Survey, after: Inventory): number {
  const addedCount = Math.max(0, after.length - before.length);
  const witnessCount = Math.max(0, monitorCount - before.length);
  return Math.min(monitorCount + addedCount, after.length + witnessCount);
}

function measureSpace(inventory: Inventory, layout: Layout, nearfullRatio: number): Space {
  const capacity = computeCapacity(inventory, computeMappedShares(inventory, layout));
  const usableBytes = Math.floor(nearfullRatio * capacity);
  const rebuildCapacity = computeRebuildCapacity(inventory, layout);
  if (rebuildCapacity === undefined) return { usableBytes, rebuildableBytes: undefined };
  // The rounding to whole PGs costs a rebuilt cluster about as much as the present one.
  const share = Math.min(1, rebuildCapacity / computeIdealCapacity(inventory, layout));
  return { usableBytes, rebuildableBytes: Math.floor(share * usableBytes) };
}

/**
 * Recommends a layout whose data survives two disks or a host, and whose writes survive a disk or a
 * host, as far as replicas do. A conversion is
 * recommended only for a clear gain over an adequate `current` layout. `largest` may give up the hosts.
 */
function chooseLayouts(inventory: Inventory, hasQuorum: boolean, current: Layout | undefined) {
  const replicas = chooseReplicas(inventory);
  const { data, writes } = assessSurvival(inventory, replicas);
  // Two hosts stop with either of them, unless they have a witness. More hosts can add monitors.
  const hosts = hasQuorum || inventory.length >= QUORUM_HOSTS ? 1 : 0;
  const candidates = listCodedLayouts(inventory).map((layout) => {
    const capacity = computeIdealCapacity(inventory, layout);
    const score = capacity / FRAGMENT_COST ** sizeOf(layout);
    return { layout, capacity, score, survival: assessSurvival(inventory, layout) };
  });
  candidates.sort((left, right) => right.score - left.score);
  const choose = (fallback: Layout, required: Survival): Layout => {
    const minCapacity = MIN_GAIN * computeIdealCapacity(inventory, fallback);
    const best = candidates.find(
      ({ capacity, survival }) => capacity >= minCapacity && survivesAtLeast(survival, required),
    );
    return best?.layout ?? fallback;
  };
  const required = {
    data: minTolerance(data, { ...TWO_DISKS, hosts: 1 }),
    writes: minTolerance(writes, { ...ONE_DISK, hosts }),
  };
  const isAdequate =
    current !== undefined &&
    current.k > 1 &&
    survivesAtLeast(assessSurvival(inventory, current), required) &&
    MIN_GAIN * computeIdealCapacity(inventory, current) > computeIdealCapacity(inventory, replicas);
  const recommended = choose(isAdequate ? current : replicas, required);
  const disksOnly = { data: minTolerance(data, TWO_DISKS), writes: minTolerance(writes, ONE_DISK) };
  return { recommended, largest: choose(recommended, disksOnly) };
}

function isSame(left: Layout, right: Layout): boolean {
  return (["k", "m", "perHost", "minSize"] as const).every((key) => left[key] === right[key]);
}
