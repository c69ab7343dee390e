/**
 * Refuses a restore whose new data does not fit, and finds a part that does (invariant H16).
 *
 * A restore's *demand* is the bytes that it adds to each pool. A *part* is a folder, file or object
 * within the restore, which the error suggests restoring instead. Nothing is reserved, so other
 * writers can still use up the space.
 */
import { formatBytes } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { PoolDfRow } from "../../cluster/message/query.ts";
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
/** A smaller restore that would fit, as the targets that `kelp restore` accepts. */
type Part = Readonly<{ target: string; to?: string | undefined }>;
/** An upper bound of a demand: at most `bytes`, in any one of the `pools`. */
type Bound = Readonly<{ bytes: number; pools: readonly Pool[] }>;
type Fits = (demand: Demand) => boolean;

interface Space {
  readonly map: OsdMap;
  readonly rows: readonly PoolDfRow[];
  /** The estimated free space of a pool that does not exist yet. */
  readonly newPoolBytes: number | undefined;
}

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

/**
 * Throws NoSpaceError if the demand does not fit, with the part that `findPart` suggests. A demand
 * of 0 bytes passes without contacting the controller.
 */
export async function requireSpace(
  context: OperationContext,
  demand: Demand,
  findPart?: (fits: Fits) => Promise<Part | undefined>,
): Promise<void> {
  if (demand.bytes === 0) return;
  const space = await readSpace(context);
  const shortage = findShortage(space, demand);
  if (shortage === undefined) return;
  const fits: Fits = (each) => findShortage(space, each) === undefined;
  const part = await findPart?.(fits);
  throw new NoSpaceError(part ? `${shortage}\n  This part fits: ${part.target}` : shortage, part);
}

export interface PathRestore {
  readonly kind: HistoryKind;
  readonly input: Selection & { readonly isDryRun: boolean };
  /** An upper bound of the demand. If it fits in each of these pools, nothing is measured. */
  readonly bound?: Bound | undefined;
  /** Returns the demand of restoring `part`, without changing anything. */
  measure(part: Selection): Promise<Demand>;
}

/**
 * Whether the bound fits in each of its pools. Returns false after any error, such as unknown free
 * space. The caller should then measure the restore, which may turn out to need no space.
 */
export async function fitsBound(
  context: OperationContext,
  { bytes, pools }: Bound,
): Promise<boolean> {
  try {
    const space = await readSpace(context);
    return pools.every((pool) => findShortage(space, new Demand().add(pool, bytes)) === undefined);
  } catch {
    return false;
  }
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
async function findPath(restore: PathRestore, { samples }: Demand, fits: Fits) {
  const largestFirst = samples.toSorted((left, right) => right.bytes - left.bytes);
  for (const { pool, bytes, path } of largestFirst) {
    if (!fits(new Demand().add(pool, bytes))) continue;
    const part = await findLargestPartAround(restore, path, fits);
    if (part !== undefined) return part;
  }
  return undefined;
}

/** Returns the outermost folder of `path` that fits, or else `path` itself if that fits. */
async function findLargestPartAround(
  { kind, input, measure }: PathRestore,
  path: string,
  fits: Fits,
): Promise<Part | undefined> {
  const folders = [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index + 1));
  const innermostFirst = [path, ...folders.slice(0, MAX_PART_DEPTH).reverse()];
  let part: Part | undefined;
  for (const below of innermostFirst) {
    const descend = (top: Target) => ({ kind, name: top.name, path: toFolder(top.path) + below });
    const source = descend(input);
    const to = input.to && descend(input.to);
    // A part that cannot be measured is not offered, and must not hide the refusal.
    const demand = await measure({ ...source, to }).catch(() => undefined);
    if (demand === undefined || !fits(demand)) break;
    part = { target: formatTarget(source), to: to && formatTarget(to) };
  }
  return part;
}

async function readSpace(context: OperationContext): Promise<Space> {
  const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const [map, newPoolBytes] = await Promise.all([context.map(), estimateFreeBytes(context)]);
  return { map, rows, newPoolBytes };
}

/** Explains why a demand does not fit, or returns undefined. Throws if the free space is unknown. */
function findShortage({ map, rows, newPoolBytes }: Space, demand: Demand): string | undefined {
  const pools = [...demand.pools].map(([pool, bytes]) => {
    const row = rows.find((each) => each.pool === pool || each.name === pool);
    const freeBytes = row ? row.maxAvailBytes : newPoolBytes;
    if (freeBytes === undefined)
      throw new OperationError("TIMEOUT", "no OSD has reported its free space; try again later");
    const osds = row ? osdFractions(map, row.pool) : map.osds;
    // The load is the fraction of the pool's usable free space that the demand takes.
    return { row, bytes, osds, load: bytes / (freeBytes * USABLE_FRACTION) };
  });
  for (const { row, bytes } of pools) {
    if (!row?.quotaBytes) continue;
    const roomBytes = row.quotaBytes - row.storedBytes;
    if (bytes > roomBytes)
      return describeShortage(bytes, roomBytes, `Raise the quota of pool ${row.name}`);
  }
  // Pools that share an OSD share its space, so their loads add up.
  for (const osd of map.osds.keys()) {
    const sharing = pools.filter(({ osds }) => osds.has(osd));
    const load = sharing.reduce((sum, each) => sum + each.load, 0);
    const bytes = sharing.reduce((sum, each) => sum + each.bytes, 0);
    // `bytes / load` is the amount of data at which the load would be exactly 1.
    if (load > 1)
      return describeShortage(bytes, Math.floor(bytes / load), "Add disks or free other space");
  }
  return undefined;
}

function describeShortage(neededBytes: number, roomBytes: number, remedy: string): string {
  const room = formatBytes(Math.max(0, roomBytes));
  return `the restore needs ${formatBytes(neededBytes)}, but only ${room} fit\n  ${remedy}, and repeat it.`;
}
