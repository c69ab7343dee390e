/**
 * The saved sizes and budgets of history, which the active controller writes (invariant H19).
 * Each volume or file system has one znode, and their parent has the total.
 */
import { DAY_MS } from "../../cluster/base/units.ts";
import { historySizePath } from "../../cluster/coordination/paths.ts";
import { GATEWAY_APPLICATION } from "../../cluster/map/pool-info.ts";
import type { PoolDfRow } from "../../cluster/message/query.ts";
import { bool, encode, optional, record, tryDecode, u53 } from "../../cluster/wire/codec.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { ensurePath } from "../../cluster/zookeeper/recipe/ensure-path.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import { readNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import type { OperationContext } from "../core/context.ts";

/** The application of the pools that hold each kind of storage. */
export const APPLICATIONS = { bucket: GATEWAY_APPLICATION, volume: "block", fs: "fs" } as const;

const usageFields = record({
  /** The size of the history and of the current data, and when they were measured. */
  measured: optional(record({ bytes: u53, liveBytes: u53, atMs: u53 })),
  /** The budget that applies unless the operator has set one (see budgets.ts). */
  defaultBytes: optional(u53),
  /** Since when the computed default has been below `defaultBytes`, and its highest value since. */
  hold: optional(record({ sinceMs: u53, maxBytes: u53 })),
  /** The budget in effect. */
  budgetBytes: optional(u53),
  /** How many times the snapshot interval is doubled because history exceeds the budget. */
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

/**
 * Returns undefined for a missing or damaged record. A measurement that is a day old is omitted,
 * and no longer slows the snapshots.
 */
export async function readSavedUsage(client: ZooKeeperClient, kind: string, id: string) {
  const node = await readNode(client, `${historySizePath(kind)}/${id}`);
  const saved = node && tryDecode(savedHistoryUsage, node.data);
  if (saved === undefined || isFresh(saved.measured, client.clock.wallMs())) return saved;
  return { ...saved, measured: undefined, doublings: 0 };
}

/** Returns the history of all volumes and file systems, without contacting an OSD. */
export async function readTotalUsage(context: OperationContext) {
  const { rows } = await context.request({ type: "queryPoolDf" }, "poolDf");
  const volumes = await readServiceUsage(context, rows, "volume");
  const files = await readServiceUsage(context, rows, "fs");
  const bytes = volumes.historyBytes + files.historyBytes;
  return { bytes, isComplete: volumes.isComplete && files.isComplete };
}

/** Returns the size of the pools of volumes or of file systems, and the history within it. */
export async function readServiceUsage(
  context: OperationContext,
  rows: readonly PoolDfRow[],
  kind: "volume" | "fs",
) {
  const { poolSettings } = await context.map();
  const { client } = context.session;
  const application = APPLICATIONS[kind];
  const pools = rows.filter(({ pool }) => poolSettings.get(pool)?.application === application);
  const storedBytes = pools.reduce((sum, row) => sum + row.storedBytes, 0);
  // A credential that may not read the total gets a result without it.
  const node = await ignoreError("NOAUTH", readNode(client, historySizePath(kind)));
  const saved = node && tryDecode(savedHistoryTotal, node.data);
  // The live size of volumes counts whole objects, and can exceed what is stored. Do not subtract
  // it.
  const liveBytes = saved && kind === "fs" ? saved.liveBytes : 0;
  // Limit the result to what the pools store beyond the live data. A measurement can predate a
  // purge, or include blocks that live files share (invariant F24).
  const historyBytes = Math.min(saved?.bytes ?? 0, Math.max(0, storedBytes - liveBytes));
  return { storedBytes, historyBytes, isComplete: storedBytes === 0 || saved?.isComplete === true };
}
