/**
 * Restores files from a backup. NFS servers never get the backup key, so this process downloads the
 * files and writes them into a new file system itself. There are two cases:
 *
 * - If a whole file system is restored to a free name, the new file system is the result.
 * - Otherwise it is a temporary *staging* file system with only the requested path. The NFS server
 *   copies from it into the destination (invariant H9), and then it is removed.
 *
 * A *rebuild* (`kelp backup restore`) only does the first, and leaves a file system in use alone.
 */
import { sleep } from "../../../cluster/base/clock.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { isPlanPool } from "../../../cluster/map/applied-plan.ts";
import { FS_SERVICE } from "../../../fs/catalog/environment.ts";
import type { CreateOptions } from "../../../fs/catalog/file-systems.ts";
import {
  BACKUP_ORIGIN_PREFIX,
  bulkPoolOf,
  checkComplete,
  type FileSystemRecord,
} from "../../../fs/catalog/record.ts";
import { splitPath } from "../../../fs/snapshots/files.ts";
import type { Snapshot } from "../../../fs/store/schema.ts";
import { Demand, requirePathSpace, type Selection } from "../../cluster/restore-space.ts";
import type { OperationContext } from "../../core/context.ts";
import { ProgressEstimate } from "../../core/progress-estimate.ts";
import { openFileSystems } from "../../files/file-systems.ts";
import { readDefaultPool } from "../../files/fs-pools.ts";
import { confirmDestination, FileHistory, parsePath } from "../../history/file-systems.ts";
import { openTimeline } from "../../history/file-timeline.ts";
import type { RestoreReport } from "../../history/provider.ts";
import type { Manifest, Series } from "../../repository/series.ts";
import { TreeReader } from "../../repository/tree.ts";
import type { BackupRestoreInput } from "../subjects/provider.ts";
import { fillFileSystem } from "./fill.ts";
import { FileTreeReader, type SavedInode } from "./format.ts";
import type { LoadOptions } from "./loader.ts";
import { openLocalCopies } from "./local-copies.ts";
import { listSavedFiles } from "./saved-files.ts";
import { STAGING_SUFFIX, tryWithStagingLock } from "./staging.ts";

const LOCK_POLL_MS = 1_000;
/** For the progress, an inode counts like this much data. */
const INODE_COST_BYTES = 32 << 10;
const NOTHING = { restored: 0, unchanged: 0, deleted: 0, failed: 0, bytes: 0, items: [] };
type Restore = Awaited<ReturnType<typeof openRestore>>;

export async function restoreFiles(
  context: OperationContext,
  series: Series,
  manifest: Manifest,
  input: BackupRestoreInput,
): Promise<RestoreReport> {
  const restore = await openRestore(context, series, manifest);
  const { fileSystems, saved, origin, usedMs } = restore;
  const { to = input, rebuild } = input;
  const existing = await fileSystems.catalog.read(to.name);
  // A related file system is the one that was backed up, or was restored from one of its backups.
  // An unfinished one is an interrupted restore of this very backup, and is resumed.
  const isRelated = existing?.id === saved.id || existing?.origin?.id === origin.id;
  const isUnfinished = isRelated && existing?.isCloning && existing.origin?.name === origin.name;
  const isVacant = !existing || isUnfinished || (rebuild && isUnused(existing));
  if (isVacant && isRootToRoot(input))
    return await restoreWhole(restore, input, isUnfinished ? existing : undefined);
  if (existing) checkComplete(existing);
  if (existing && !isRelated && !input.to) {
    const hint = "Remove it, or run kelp restore with --to.";
    throw errorWithHint("EXISTS", `another file system has the name ${to.name}`, hint);
  }
  if (rebuild) return { ...NOTHING, usedMs, notes: ["it exists, and was left as it is"] };
  if (existing) confirmDestination(input, saved, existing);
  const path = parsePath(input.path);
  // Identical restores get the same name, so that they share a lock and resume each other. A dry
  // run gets a random name: its staging file system lacks data, and must never be resumed.
  const key = input.isDryRun ? restore.newId() : `${origin.id} ${origin.name} ${to.name}${path}`;
  const name = `restore-${series.repository.digest(key).slice(0, 16)}`;
  const { client } = context.session;
  const copy = () => stageAndCopy(restore, name, existing, input);
  for (let attempt = 0; ; attempt++) {
    const outcome = await tryWithStagingLock(client, name, copy);
    if (outcome.type === "done") return outcome.result;
    if (attempt === 0) context.caller.progress?.printLine("Waiting for an identical restore.");
    await sleep(client.clock, LOCK_POLL_MS);
    context.caller.signal?.throwIfAborted();
  }
}

function isRootToRoot(selection: Selection): boolean {
  const path = parsePath(selection.path);
  const toPath = parsePath((selection.to ?? selection).path);
  return path === "" && toPath === "";
}

/** Returns the space that a rebuild still needs, which is none if the file system is in use. */
export async function estimateFiles(
  context: OperationContext,
  series: Series,
  manifest: Manifest,
  name: string,
) {
  const restore = await openRestore(context, series, manifest);
  const existing = await restore.fileSystems.catalog.read(name);
  if (existing && !existing.isCloning && !isUnused(existing)) return new Demand();
  const loadedBytes = await measureLoaded(restore, existing);
  return new Demand().add(restore.pool, restore.totals.bytes - loadedBytes);
}

/** Returns the bytes that an interrupted restore has already written to the file system. */
async function measureLoaded({ fileSystems }: Restore, record: FileSystemRecord | undefined) {
  return record?.isInitialized ? (await fileSystems.measure(record)).usedBytes : 0;
}

/**
 * Throws unless the restore fits. `resumed` is the file system that an interrupted restore was
 * filling, and `existing` is the destination of a copy.
 *
 * Every file needs space once for its download, unless `resumed` has it already. A staged file
 * needs space again for the server's copy, unless `existing` has the same data.
 */
async function requireFileSpace(
  restore: Restore,
  input: BackupRestoreInput,
  { existing, resumed }: Partial<Record<"existing" | "resumed", FileSystemRecord | undefined>>,
) {
  const { context, series, reader, fileSystems, pool, totals } = restore;
  const existingPool = existing && (await context.map()).poolSettings.get(bulkPoolOf(existing));
  const copyPool = existingPool?.name ?? pool;
  const measure = async (part: Selection) => {
    const path = parsePath(part.path);
    const toPath = parsePath((part.to ?? part).path);
    const isCopied = existing !== undefined || !isRootToRoot(part);
    const readLocal = existing && (await openLocalCopies(fileSystems, existing, toPath, series));
    const hasData = async (saved: SavedInode, keys: number[]) => {
      for await (const extent of reader.listExtents(saved)) {
        const digest = extent?.digest ?? series.repository.digest(saved.contents, series.directory);
        const local = await readLocal?.(keys, extent?.index ?? 0, digest).catch(() => undefined);
        if (local === undefined) return false;
      }
      return true;
    };
    const demand = new Demand();
    // If the restore does not fit, the error suggests a path that does. Suggest none for a rebuild,
    // which takes no path, or for a resumed restore, whose file system is incomplete.
    const hasParts = !input.rebuild && !resumed;
    let loadedBytes = await measureLoaded(restore, resumed);
    for await (const file of listSavedFiles(reader, splitPath(path))) {
      context.caller.signal?.throwIfAborted();
      const { usedBytes } = file.saved.inode;
      const isNew = !(await hasData(file.saved, file.keys));
      demand.add(pool, usedBytes - loadedBytes, hasParts && isNew ? file.path : undefined);
      loadedBytes = Math.max(0, loadedBytes - usedBytes);
      if (isNew && isCopied) demand.add(copyPool, usedBytes);
    }
    return demand;
  };
  const isStaged = existing || input.path || input.to?.path;
  const bound = { bytes: (isStaged ? 2 : 1) * totals.bytes, pools: [pool, copyPool] };
  return requirePathSpace(context, { kind: "fs", input, bound, measure });
}

/** The caller must hold the staging lock for `name`, which is the prefix of the staging name. */
async function stageAndCopy(
  restore: Restore,
  name: string,
  existing: FileSystemRecord | undefined,
  input: BackupRestoreInput,
) {
  const { context, series, fileSystems, saved, usedMs } = restore;
  const { to = input, isDryRun } = input;
  const origin = { ...restore.origin, name: restore.origin.name + STAGING_SUFFIX };
  const settings = { ...saved.settings, group: (existing ?? saved).settings.group, clients: [] };
  const readLocal =
    existing && (await openLocalCopies(fileSystems, existing, parsePath(to.path), series));
  // The staging file system of a killed restore is resumed.
  const isOwn = (each: FileSystemRecord) =>
    each.name.startsWith(name) && each.origin?.id === origin.id && !each.isRemoving;
  const resumed = (await fileSystems.list()).find(isOwn);
  await requireFileSpace(restore, input, { existing, resumed });
  const staging =
    resumed ?? (await restore.create(`${name}-${restore.newId()}`, { settings, origin }));
  try {
    const stagedPath = splitPath(parsePath(input.path));
    await restore.fill(staging, { stagedPath, isDryRun, readLocal });
    const timeline = await openTimeline(context.session, fileSystems, staging);
    // The copy takes the provisioner and the history period from its source. Give it those of the
    // saved file system, because the staging one has neither.
    const record = { ...timeline.record, provisioner: saved.provisioner };
    const source = { ...timeline, record, periodMs: saved.historyMs ?? 0 };
    const history = new FileHistory(context, fileSystems);
    return await history.copy(source, timeline.all[0] as Snapshot, usedMs, { ...input, to });
  } finally {
    // Only start the removal. It has to list the pools, so the server finishes it.
    await fileSystems.startRemoval(staging.name);
  }
}

/**
 * Whether no server has opened the file system, and it is neither a clone nor a provisioner's. A
 * restore of the cluster state creates such file systems, which a rebuild may replace.
 */
function isUnused({ isInitialized, holder, origin, provisioner }: FileSystemRecord): boolean {
  return !(isInitialized || holder || origin || provisioner);
}

/** Creates the destination itself from the backup, or continues to fill `unfinished`. */
async function restoreWhole(
  restore: Restore,
  input: BackupRestoreInput,
  unfinished: FileSystemRecord | undefined,
) {
  const { fileSystems, saved, usedMs, totals } = restore;
  const { rebuild } = input;
  const { name } = input.to ?? input;
  const note = `${name} starts without clients. Run kelp fs set ${name} --clients LIST.`;
  const notes = rebuild ? [] : [note];
  await requireFileSpace(restore, input, { resumed: unfinished });
  if (input.isDryRun) return { ...NOTHING, ...totals, usedMs, notes };
  const settings = rebuild ? saved.settings : { ...saved.settings, clients: [] };
  const provisioner = saved.provisioner && rebuild?.mapUserId(saved.provisioner);
  if (saved.provisioner && !provisioner) notes.push(`${name} no longer belongs to a provisioner.`);
  // The restore of the cluster state may have created an empty file system with this name.
  if (rebuild && (await fileSystems.catalog.read(name)))
    await fileSystems.catalog.transact(async (transaction) => {
      if (isUnused(await transaction.require({ name }))) transaction.delete(name);
    });
  const options = { settings, provisioner, historyMs: saved.historyMs };
  const record = unfinished ?? (await restore.create(name, options));
  const result = await restore.fill(record);
  if (result?.failed)
    notes.push("Run kelp check --repair to recover the files that lost their names.");
  return { ...NOTHING, ...result, usedMs, notes };
}

/** Reads the backup's header, and returns what the steps of a restore share. Changes nothing. */
async function openRestore(context: OperationContext, series: Series, manifest: Manifest) {
  const { fileSystems, environment } = await openFileSystems(context);
  const { id, createdMs: usedMs, size } = manifest.backup;
  const reader = new FileTreeReader(new TreeReader(series, manifest));
  const header = reader.readHeader();
  const { record: saved, nextIno } = header;
  // The new file system is recorded as a clone of the backup, so that a later attempt finds it.
  const origin = {
    name: `backup ${id}`,
    id: BACKUP_ORIGIN_PREFIX + saved.id,
    dataPool: saved.dataPool,
    snapshotId: id,
  };
  const map = await context.map();
  const { author, signal, progress } = context.caller;
  const [savedPool] = [...map.poolSettings].find(([, { name }]) => name === header.pool) ?? [];
  const isReplacedByPlan = (id: PoolId) =>
    map.plan !== undefined && (header.pool === FS_SERVICE.poolName || isPlanPool(map, id));
  const pool =
    savedPool !== undefined && !isReplacedByPlan(savedPool)
      ? header.pool
      : ((await readDefaultPool(context)) ?? FS_SERVICE.poolName);
  const totalCost = size + header.inodeCount * INODE_COST_BYTES;
  const trackProgress = (isWhole: boolean): LoadOptions["onProgress"] => {
    const { clock } = environment;
    const estimate = new ProgressEstimate(clock.nowMs());
    return ({ usedBytes, inodeCount }) => {
      signal?.throwIfAborted();
      estimate.update((usedBytes + inodeCount * INODE_COST_BYTES) / totalCost, clock.nowMs());
      // Show the remaining time only for a whole file system: the size of a path is not recorded.
      const timeLeft = isWhole && estimate.label ? `, ${estimate.label}` : "";
      progress?.showFraction("Downloading", estimate.fraction, formatBytes(usedBytes) + timeLeft);
    };
  };
  const create = (name: string, options: CreateOptions) =>
    fileSystems.create(name, { origin, author, root: saved.root, pool, ...options });
  const fill = (record: FileSystemRecord, options?: Partial<LoadOptions>) => {
    const onProgress = trackProgress(!options?.stagedPath?.length);
    return fillFileSystem(environment, record, { reader, nextIno, onProgress, ...options });
  };
  const totals = { restored: header.inodeCount, bytes: size };
  const { newId } = environment;
  const source = { series, reader, saved, origin, usedMs, totals };
  return { ...source, context, fileSystems, pool, create, fill, newId };
}
