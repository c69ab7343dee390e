/**
 * Volumes as the source of a backup, and as the destination of a restore.
 *
 * A backup reads a temporary snapshot. No snapshot stays as the base for the next backup: objects of
 * frozen layers never change, so their names, which the index records, tell which chunks are new.
 * A cluster that is restored from an image reuses names, so the index also records the timeline.
 */
import { createHash, type Hash } from "node:crypto";
import { ImportRun, identifySource } from "../../../block/transfer/import-run.ts";
import type { TransferOptions } from "../../../block/transfer/transfer.ts";
import { addPoint } from "../../../block/volume/history.ts";
import { RESTORED_LAYER_GAP } from "../../../block/volume/layers.ts";
import { checkUnused } from "../../../block/volume/liveness.ts";
import {
  checkComplete,
  checkSize,
  isBackupSnapshot,
  requireSnapshot,
  type Snapshot,
  type VolumeRecord,
} from "../../../block/volume/record.ts";
import { addSnapshot } from "../../../block/volume/snapshots.ts";
import type { Volumes } from "../../../block/volume/volumes.ts";
import { findNonZero } from "../../../block/volume/writer.ts";
import { formatFork } from "../../../client/forks.ts";
import { splitRange } from "../../../client/striping.ts";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { isOperationError, OperationError } from "../../../cluster/base/operation-error.ts";
import { checkHistoryPeriod } from "../../../cluster/coordination/history-clock.ts";
import type { Repository } from "../../repository/repository.ts";
import { advanceTimeline } from "../../repository/rollback-marker.ts";
import { CHUNK_SIZE, type Manifest, PAGE_SIZE, type Series } from "../../repository/series.ts";
import type { Source } from "../../repository/writer.ts";

/** The snapshot is not attached, so users can still remove it or its volume, which fails `body`. */
export async function withVolumeSource<T>(
  volumes: Volumes,
  repository: Repository,
  {
    name,
    id,
    volumeId,
    signal,
  }: { name: string; id: number; volumeId?: string; signal?: AbortSignal | undefined },
  body: (source: Source) => Promise<T>,
): Promise<T> {
  const snapshot = `kelp-backup-${id}.tmp`;
  const volume = await volumes.snapshot(name, snapshot, signal);
  try {
    if (volume.id !== (volumeId ?? volume.id))
      throw new OperationError("NOT_FOUND", `volume ${name} was replaced during the run`);
    return await body(openSource(volumes, repository, volume, snapshot));
  } finally {
    await removeBackupSnapshots(volumes, volume, signal);
  }
}

/** Removes the temporary snapshots in the record, unless a user has attached them. */
export async function removeBackupSnapshots(
  volumes: Volumes,
  volume: VolumeRecord,
  signal?: AbortSignal,
): Promise<void> {
  for (const { name } of volume.snapshots) {
    if (!isBackupSnapshot(name)) continue;
    try {
      await volumes.removeSnapshot(volume.name, name);
      await volumes.finishPendingWork(volume, { signal, skipsFlatten: true });
    } catch (error) {
      if (!isOperationError(error, "NOT_FOUND") && !isOperationError(error, "BUSY")) throw error;
    }
  }
}

function openSource(
  volumes: Volumes,
  repository: Repository,
  volume: VolumeRecord,
  snapshot: string,
): Source {
  const { name, objectSize, grants, branches } = volume;
  const { size, createdMs } = requireSnapshot(volume, snapshot);
  const reader = volumes.readSnapshot(volume, snapshot);
  // Before its repair, a reverted catalog may have allowed writes to a layer that had been frozen.
  const repair = branches.findLast(({ layer, base }) => layer - base > RESTORED_LAYER_GAP);
  const rangeOf = (index: number, unit: number) => ({
    offset: index * unit,
    length: Math.min(unit, size - index * unit),
  });
  const read = async (position: number) => {
    const parts = await reader.read(rangeOf(position, CHUNK_SIZE));
    return Buffer.concat(
      parts.map((part) => (typeof part === "number" ? Buffer.alloc(part) : part)),
    );
  };
  let timeline: string | undefined;
  const listChunks = async (page: number) => {
    // This upload is deferred until the writer has made room on a full remote.
    timeline ??= await advanceTimeline(volumes.catalog, repository);
    const origins = new Map<number, Hash>();
    for await (const { address, index, length } of reader.listAllocated(rangeOf(page, PAGE_SIZE))) {
      for (const part of splitRange({ offset: index * objectSize, length }, CHUNK_SIZE)) {
        const origin =
          origins.get(part.index) ??
          createHash("sha256").update(
            JSON.stringify([repair?.layer, rangeOf(part.index, CHUNK_SIZE)]),
          );
        origins.set(part.index, origin.update(`${formatFork(address)}\n`));
      }
    }
    return [...origins].map(([position, hash]) => {
      const legacyOrigin = hash.digest().toString("base64", 0, 18);
      return {
        position,
        origin: legacyOrigin + timeline,
        legacyOrigin,
        read: () => read(position),
      };
    });
  };
  return { name, size, createdMs, kind: "complete", volume: { objectSize, grants }, listChunks };
}

export interface RestoreOptions extends TransferOptions {
  readonly name: string;
  readonly pool?: PoolId | undefined;
  readonly owner?: string | undefined;
  readonly historyMs?: number | undefined;
  readonly restoresGrants?: boolean | undefined;
  /** Overwrites the existing volume, after taking a snapshot of it. */
  readonly replaces?: boolean;
  /** If given, damaged ranges are reported and left as zeros. */
  readonly onDamage?: ((problem: string) => void) | undefined;
}

/** Returns the ID of the backup from which the volume is being restored, if it is in this series. */
export function findResumableId(series: Series, volume: VolumeRecord | undefined) {
  const id = volume?.transfer?.source.split(series.directory)[1];
  return id === undefined ? undefined : Number(id);
}

/** Like any import, this resumes. Returns the snapshot that it has taken of a replaced volume. */
export async function restoreVolume(
  volumes: Volumes,
  series: Series,
  manifest: Manifest,
  options: RestoreOptions,
): Promise<Snapshot | undefined> {
  const { name, pool, owner, historyMs, signal, onDamage } = options;
  checkHistoryPeriod(historyMs ?? 0);
  const { id, size } = manifest.backup;
  const input = { size, fingerprint: async () => series.directory + id };
  const context = { ...options, volumes, input, format: "backup" } as const;
  const source = await identifySource(context);
  const layout = {
    size,
    pool,
    historyMs,
    objectSize: manifest.volume?.objectSize,
    transfer: { source, offset: 0 },
  };
  const mark = (volume: VolumeRecord, atMs: number) => {
    checkComplete(volume);
    checkUnused(volume);
    checkSize(size, volume.objectSize);
    const saved = volume.historyMs
      ? addPoint(volume, "saved", atMs)
      : addSnapshot(volume, `before-restore-${volume.layer}`, atMs);
    return { ...saved, transfer: layout.transfer };
  };
  const replaced = options.replaces ? await volumes.changeDated({ name, signal }, mark) : undefined;
  const creator = owner === undefined ? volumes : volumes.restrictTo(owner);
  const run =
    (await ImportRun.resume(context, name, source)) ??
    new ImportRun(context, await creator.create(name, layout));
  await run.resize(size);
  const hasOldData = run.position === 0 && (await volumes.catalog.read(name))?.snapshots.length;
  async function* readSteps() {
    if (hasOldData) yield { extents: [{ offset: 0, length: size }], position: 0 };
    for await (const { offset: start, data } of series.readChunks(
      manifest,
      run.position,
      onDamage,
    )) {
      const extents = findNonZero(data).map(({ offset, length }) => {
        return { offset: start + offset, length, data: data.subarray(offset, offset + length) };
      });
      yield { extents, position: start + data.byteLength };
    }
  }
  await run.store(readSteps());
  const grants = options.restoresGrants ? manifest.volume?.grants : undefined;
  for (const [client, access] of grants ?? []) await volumes.setGrant(name, client, access);
  await run.complete();
  return replaced?.snapshots.at(-1);
}
