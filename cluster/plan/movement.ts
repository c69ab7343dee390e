/** Estimates the data that a change of hardware or layout would write. */
import { computeIdealShares } from "./capacity.ts";
import { type Inventory, listDisks } from "./inventory.ts";
import { adaptLayout, canPlace, hasSameCoding, type Layout } from "./layout.ts";

/** The contents of a pool. */
export interface StoredData {
  readonly bytes: number;
  readonly layout: Layout;
  /** Whether the pool has objects or files, which can change their layout. */
  readonly isConvertible: boolean;
  /** Whether it has the bucket indexes or the metadata of file systems. */
  readonly hasMetadata: boolean;
  /** Whether an operator has chosen the layout, so that it does not follow the hardware. */
  readonly isPinned: boolean;
}

/** Returns the layout of a pool after a change of hardware, or undefined if disks are lacking. */
export function followHardware(data: StoredData, before: Inventory, after: Inventory) {
  // Without a change, `changeHardware` returns the same object, and the pool's real layout counts.
  const layout = data.isPinned || before === after ? data.layout : adaptLayout(after, data.layout);
  return layout && canPlace(after, layout) ? layout : undefined;
}

export interface Change {
  readonly before: Inventory;
  readonly after: Inventory;
  readonly stored: readonly StoredData[];
  /** The layout of objects and files afterwards. */
  readonly layout: Layout;
  /** Whether objects and files with another layout are converted. */
  readonly converts: boolean;
}

export interface Movement {
  /** The bytes that all disks receive, including redundancy. */
  readonly writtenBytes: number;
  readonly durationMs: number;
  /** The used share of the fullest disk afterwards. Undefined if a pool has too few disks. */
  readonly peakUtilization: number | undefined;
}

/** About half of what a hard disk or a 1 Gbit/s link delivers. */
export const DISK_BYTES_PER_SECOND = 50 << 20;
/** One server converts all the data. This is its rate on six modelled hard disks. */
const CONVERTED_BYTES_PER_SECOND = 35 << 20;

export function estimateMovement({ before, after, stored, layout, converts }: Change): Movement {
  const disks = listDisks(after);
  const [held, received] = [disks.map(() => 0), disks.map(() => 0)];
  let convertedBytes = 0;
  let isPlaced = true;
  for (const data of stored) {
    const isConverted = converts && data.isConvertible && !hasSameCoding(data.layout, layout);
    // A pool with a fixed number of replicas keeps working with fewer, whatever the layout of the others.
    const fewer = data.layout.k === 1 ? adaptLayout(after, data.layout) : undefined;
    const kept = followHardware(data, before, after) ?? fewer;
    const target = isConverted ? layout : kept;
    isPlaced &&= target !== undefined || data.bytes === 0;
    if (target === undefined || data.bytes === 0) continue;
    const oldShares = isConverted ? [] : computeIdealShares(before, data.layout);
    const oldShareOf = new Map(listDisks(before).map(({ name }, at) => [name, oldShares[at]]));
    const shares = computeIdealShares(after, target);
    for (const [at, { name }] of disks.entries()) {
      const share = shares[at] ?? 0;
      held[at] = (held[at] ?? 0) + data.bytes * share;
      received[at] =
        (received[at] ?? 0) + data.bytes * Math.max(0, share - (oldShareOf.get(name) ?? 0));
    }
    if (isConverted) convertedBytes += data.bytes;
  }
  const maxOf = (values: readonly number[]) =>
    values.reduce((most, each) => Math.max(most, each), 0);
  const seconds = Math.max(
    maxOf(received) / DISK_BYTES_PER_SECOND,
    convertedBytes / CONVERTED_BYTES_PER_SECOND,
  );
  const utilizations = disks.map(({ bytes }, at) => (held[at] ?? 0) / bytes);
  return {
    writtenBytes: Math.round(received.reduce((sum, bytes) => sum + bytes, 0)),
    durationMs: Math.ceil(1_000 * seconds),
    peakUtilization: isPlaced ? maxOf(utilizations) : undefined,
  };
}
