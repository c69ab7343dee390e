/**
 * The saved sizes and budgets of history, which the active controller writes (invariant H19).
 * Each volume or file system has one znode, and their parent has the total.
 */
import { DAY_MS } from "../../cluster/base/units.ts";
import { historySizePath } from "../../cluster/coordination/paths.ts";
import { bool, encode, optional, record, tryDecode, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { readNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import type { OperationContext } from "../core/context.ts";

const usageFields = record({
  measured: optional(record({ bytes: u53, liveBytes: u53, atMs: u53 })),
  defaultBytes: optional(u53),
  /** Since when the computed default has been below `defaultBytes`, and its highest value since. */
  hold: optional(record({ sinceMs: u53, maxBytes: u53 })),
  budgetBytes: optional(u53),
  /** How many times the budget doubles the interval. */
  doublings: u53,
  isNearlyFull: bool,
});
const savedHistoryUsage = versioned(1, usageFields);
const savedHistoryTotal = versioned(1, record({ bytes: u53, liveBytes: u53, isComplete: bool }));
export type TotalUsage = Readonly<{ bytes: number; liveBytes: number; isComplete: boolean }>;
export type SavedUsage = NonNullable<Awaited<ReturnType<typeof readSavedUsage>>>;

export const saveUsage = (client: ZooKeeperClient, kind: string, id: string, usage: SavedUsage) =>
  writeNode(client, `${historySizePath(kind)}/${id}`, encode(savedHistoryUsage, usage));

export const saveTotal = (client: ZooKeeperClient, kind: string, total: TotalUsage) =>
  writeNode(client, historySizePath(kind), encode(savedHistoryTotal, total));

async function writeNode(client: ZooKeeperClient, path: string, data: Uint8Array): Promise<void> {
  await ensurePath(client, path);
  await client.setData(path, data);
}

export function isFresh(measured: { atMs: number } | undefined, wallMs: number): boolean {
  return measured !== undefined && Math.abs(wallMs - measured.atMs) < DAY_MS;
}

/** Returns undefined for a missing or damaged record, and omits a stale measurement. */
export async function readSavedUsage(client: ZooKeeperClient, kind: string, id: string) {
  const node = await readNode(client, `${historySizePath(kind)}/${id}`);
  const saved = node && tryDecode(savedHistoryUsage, node.data);
  if (saved === undefined || isFresh(saved.measured, client.clock.wallMs())) return saved;
  return { ...saved, measured: undefined, doublings: 0 };
}

/** Returns the history of all volumes and file systems, without contacting an OSD. */
export async function readTotalUsage(context: OperationContext) {
  const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const [{ poolSettings }, { client }] = [await context.map(), context.session];
  const total = { bytes: 0, isComplete: true };
  for (const [kind, application] of Object.entries({ volume: "block", fs: "fs" })) {
    const pools = rows.filter(({ pool }) => poolSettings.get(pool)?.application === application);
    const storedBytes = pools.reduce((sum, row) => sum + row.storedBytes, 0);
    const node = await ignoreError("NOAUTH", readNode(client, historySizePath(kind)));
    const saved = node && tryDecode(savedHistoryTotal, node.data);
    // The live data of volumes counts whole objects, so it is no lower bound.
    const liveBytes = saved && kind === "fs" ? saved.liveBytes : 0;
    // A measurement can predate a purge, or include blocks that live files share (invariant F24).
    if (saved) total.bytes += Math.min(saved.bytes, Math.max(0, storedBytes - liveBytes));
    if (storedBytes > 0 && !saved?.isComplete) total.isComplete = false;
  }
  return total;
}
