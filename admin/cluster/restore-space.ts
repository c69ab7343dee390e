/** Refuses a restore whose new data does not fit, and finds a part that does (invariant H16). */
import { formatBytes } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { osdFractions } from "../../controller/stats/pool-df.ts";
import type { OperationContext } from "../core/context.ts";
import { formatTarget, type HistoryKind } from "../view/history.ts";
import { estimateFreeBytes } from "./capacity.ts";

/** The rest of the free space is left for metadata, uneven placement and other clients. */
const USABLE_FRACTION = 0.95;
const MAX_SAMPLES = 100;
/** Each level of folders costs the search for a part another dry run. */
const MAX_PART_DEPTH = 8;

/** A pool's ID, or the name of a pool that may not exist yet. */
type Pool = PoolId | string;
type Target = Readonly<{ name: string; path: string }>;
export type Selection = Target & { readonly to?: Target | undefined };
type Part = Readonly<{ target: string; to?: string | undefined }>;
type Bound = Readonly<{ bytes: number; pools: readonly Pool[] }>;
type Fits = (demand: Demand) => boolean;

/** The bytes that a restore adds to each pool, before replication. */
export class Demand {
  readonly pools = new Map<Pool, number>();
  /** Some of the objects or files, with their paths below the restored one. */
  readonly samples: { pool: Pool; bytes: number; path: string }[] = [];

  get bytes(): number {
    return [...this.pools.values()].reduce((sum, bytes) => sum + bytes, 0);
  }

  add(pool: Pool, bytes: number, path?: string): this {
    if (bytes <= 0) return this;
    this.pools.set(pool, (this.pools.get(pool) ?? 0) + bytes);
    if (path && this.samples.length < MAX_SAMPLES) this.samples.push({ pool, bytes, path });
    return this;
  }
}

export class NoSpaceError extends OperationError {
  readonly part: Part | undefined;

  constructor(message: string, part: Part | undefined) {
    super("FULL", message, { reason: "DOES_NOT_FIT" });
    this.part = part;
  }
}

/** A restore without new bytes needs neither free space nor a controller. */
export async function requireSpace(
  context: OperationContext,
  demand: Demand,
  findPart?: (fits: Fits) => Promise<Part | undefined>,
): Promise<void> {
  if (demand.bytes === 0) return;
  const findShortage = await readSpace(context);
  const shortage = findShortage(demand);
  if (shortage === undefined) return;
  const part = await findPart?.((each) => findShortage(each) === undefined);
  throw new NoSpaceError(part ? `${shortage}\n  This part fits: ${part.target}` : shortage, part);
}

export interface PathRestore {
  readonly kind: HistoryKind;
  readonly input: Selection & { readonly isDryRun: boolean };
  /** An upper bound of the demand. If it fits in each of these pools, nothing is measured. */
  readonly bound?: Bound | undefined;
  measure(part: Selection): Promise<Demand>;
}

/** Returns false if the free space is unknown, because the restore may turn out to need none. */
export function fitsBound(context: OperationContext, { bytes, pools }: Bound): Promise<boolean> {
  return readSpace(context)
    .then((findShortage) => !pools.some((pool) => findShortage(new Demand().add(pool, bytes))))
    .catch(() => false);
}

/** Like `requireSpace`, for a restore whose parts are folders, files or objects. */
export async function requirePathSpace(context: OperationContext, restore: PathRestore) {
  const { bound, input, measure } = restore;
  if (bound && (await fitsBound(context, bound))) return;
  const demand = await measure(input);
  await requireSpace(context, demand, (fits) => findPath(restore, demand, fits));
}

/** Appends a slash, unless the path is empty or ends with one. */
export const toFolder = (path: string) => path.replace(/[^/]$/, "$&/");

/** Starts at the largest sample that fits, and ascends its folders for as long as they fit. */
async function findPath({ kind, input, measure }: PathRestore, { samples }: Demand, fits: Fits) {
  for (const { pool, bytes, path } of samples.sort((left, right) => right.bytes - left.bytes)) {
    if (!fits(new Demand().add(pool, bytes))) continue;
    const folders = [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index + 1));
    let part: Part | undefined;
    for (const below of [path, ...folders.slice(0, MAX_PART_DEPTH).reverse()]) {
      const descend = ({ name, path }: Target) => ({ kind, name, path: toFolder(path) + below });
      const [source, to] = [descend(input), input.to && descend(input.to)];
      // A part that cannot be measured is not offered, and must not hide the refusal.
      if (!(await measure({ ...source, to }).then(fits, () => false))) break;
      part = { target: formatTarget(source), to: to && formatTarget(to) };
    }
    if (part !== undefined) return part;
  }
  return undefined;
}

/** Returns a function that explains why a demand does not fit, or throws if that is unknown. */
async function readSpace(context: OperationContext) {
  const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const [map, newPoolBytes] = await Promise.all([context.map(), estimateFreeBytes(context)]);
  return (demand: Demand): string | undefined => {
    const pools = [...demand.pools].map(([pool, bytes]) => {
      const row = rows.find((each) => each.pool === pool || each.name === pool);
      const freeBytes = row ? row.maxAvailBytes : newPoolBytes;
      if (freeBytes === undefined)
        throw new OperationError("TIMEOUT", "no OSD has reported its free space; try again later");
      const osds = row ? osdFractions(map, row.pool) : map.osds;
      return { row, bytes, osds, load: bytes / (freeBytes * USABLE_FRACTION) };
    });
    const describe = (bytes: number, free: number) =>
      `the restore needs ${formatBytes(bytes)}, but only ${formatBytes(Math.max(0, free))} fit`;
    for (const { row, bytes } of pools)
      if (row?.quotaBytes && row.storedBytes + bytes > row.quotaBytes)
        return `${describe(bytes, row.quotaBytes - row.storedBytes)}\n  Raise the quota of pool ${row.name}, and repeat it.`;
    // Pools that share an OSD share its space, so the fractions that they would use add up.
    for (const osd of map.osds.keys()) {
      const sharing = pools.filter(({ osds }) => osds.has(osd));
      const load = sharing.reduce((sum, each) => sum + each.load, 0);
      const bytes = sharing.reduce((sum, each) => sum + each.bytes, 0);
      if (load > 1)
        return `${describe(bytes, Math.floor(bytes / load))}\n  Add disks or free other space, and repeat it.`;
    }
    return undefined;
  };
}
