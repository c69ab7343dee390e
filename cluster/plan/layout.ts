/** The ways to spread data over an inventory, and the failures that each survives. */
import { formatQuantity } from "../base/format.ts";
import { usageError } from "../base/operation-error.ts";
import { formatProfile, PROFILE_SYNTAX, parseProfile } from "../erasure/profile.ts";
import {
  countPlaces,
  DEFAULT_SIZE,
  findMinPerDomain,
  minSizeOf,
  spreadReplicas,
} from "../map/pool-layout.ts";
import { countSpareHosts, type Tolerance } from "../map/tolerance.ts";
import { countDisks, type Inventory } from "./inventory.ts";

/** Each object is stored as k + m pieces, any k of which suffice. For replicas, k is 1. */
export interface Layout {
  readonly k: number;
  readonly m: number;
  /** The maximum number of pieces on one host. */
  readonly perHost: number;
  /** The number of pieces that a write needs. */
  readonly minSize: number;
}

export type Coding = Pick<Layout, "k" | "m">;
export type Survival = Readonly<Record<"data" | "writes", Tolerance>>;

/** Each read costs k seeks, and a rebuild reads k bytes for each that it restores. */
const MAX_K = 8;
/** With one parity fragment, any failure stops writes. */
const MIN_M = 2;
const MAX_M = 4;

export const sizeOf = ({ k, m }: Coding): number => k + m;
export const hasSameCoding = (left: Coding, right: Coding): boolean =>
  left.k === right.k && (left.k === 1 || left.m === right.m);

/** The inverse of `parseCoding`. The number of replicas is not a choice, but follows the hardware. */
export const formatCoding = (coding: Coding): string =>
  coding.k === 1 ? "replicas" : formatProfile(coding);

/** Parses "replicas" or a profile. Throws a usage error. */
export function parseCoding(text: string): Coding {
  const coding = text === "replicas" ? { k: 1, m: 0 } : parseProfile(text);
  if (coding !== undefined) return coding;
  throw usageError(`invalid layout "${text}": use replicas, or ${PROFILE_SYNTAX}`);
}

export function formatLayout(layout: Layout): string {
  return layout.k === 1 ? formatQuantity(sizeOf(layout), "replica") : formatProfile(layout);
}

/** Returns the replicas that the controller chooses for this hardware (invariant C21). */
export function chooseReplicas(inventory: Inventory): Layout {
  const { size, perDomain } = spreadReplicas(countDisks(inventory), DEFAULT_SIZE);
  // On a single host, the failure domain is the disk.
  const minSize = minSizeOf({ size, perDomain: inventory.length === 1 ? 1 : perDomain });
  return { k: 1, m: size - 1, perHost: perDomain, minSize };
}

/** Spreads a layout as the controller would (invariant C19). Returns undefined if disks are lacking. */
export function adaptLayout(inventory: Inventory, { k, m }: Coding) {
  if (k === 1) return chooseReplicas(inventory);
  const layout = { k, m, perHost: findMinPerDomain(countDisks(inventory), k + m), minSize: k + 1 };
  return canPlace(inventory, layout) ? layout : undefined;
}

export function canPlace(inventory: Inventory, layout: Layout): boolean {
  return countPlaces(countDisks(inventory), layout.perHost) >= sizeOf(layout);
}

/** Lists the erasure-coded layouts that fit. */
export function listCodedLayouts(inventory: Inventory): Layout[] {
  const layouts: (Layout | undefined)[] = [];
  for (let m = MIN_M; m <= MAX_M; m++)
    for (let k = 2; k <= MAX_K; k++) layouts.push(adaptLayout(inventory, { k, m }));
  return layouts.filter((each) => each !== undefined);
}

/** The worst case over all PGs. Metadata and small files stay replicated, so their layouts count too. */
export function assessSurvival(
  inventory: Inventory,
  layout: Layout,
  others: readonly Layout[] = [chooseReplicas(inventory)],
): Survival {
  const assess = (countNeeded: (each: Layout) => number): Tolerance => {
    const tolerances = [layout, ...others].map((each) => {
      const loads = countDisks(inventory).map((count) => Math.min(count, each.perHost));
      const placedCount = Math.min(sizeOf(each), countPlaces(loads));
      const disks = Math.max(0, placedCount - countNeeded(each));
      return { hosts: countSpareHosts(loads, disks), disks };
    });
    return tolerances.reduce(minTolerance);
  };
  return { data: assess(({ k }) => k), writes: assess(({ minSize }) => minSize) };
}

export function minTolerance(left: Tolerance, right: Tolerance): Tolerance {
  return { hosts: Math.min(left.hosts, right.hosts), disks: Math.min(left.disks, right.disks) };
}

export function survivesAtLeast(survival: Survival, required: Survival): boolean {
  return (["data", "writes"] as const).every(
    (kind) =>
      survival[kind].hosts >= required[kind].hosts && survival[kind].disks >= required[kind].disks,
  );
}
