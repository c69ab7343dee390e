/** Applies a diff to a volume that is in the state of the diff's start snapshot. */

import { splitRange } from "../../client/striping.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { checkUnused } from "../volume/liveness.ts";
import type { VolumeLock } from "../volume/lock.ts";
import { checkComplete, checkSize, requireSnapshot, type VolumeRecord } from "../volume/record.ts";
import { PageCache, Resolver } from "../volume/resolver.ts";
import { addSnapshot } from "../volume/snapshots.ts";
import type { Volumes } from "../volume/volumes.ts";
import { findNonZero } from "../volume/writer.ts";
import { listChanges, type PagedView } from "./changes.ts";
import { type DiffHeader, DiffReader } from "./diff-format.ts";
import { type ImportContext, ImportRun, type ImportStep, identifySource } from "./import-run.ts";
import { type Input, roundUpToSector, type TransferOptions } from "./transfer.ts";

/** Resumes the import if the volume has an unfinished one from the same file. */
export async function importDiff(
  volumes: Volumes,
  name: string,
  input: Input,
  options: TransferOptions,
): Promise<{ readonly volume: VolumeRecord; readonly header: DiffHeader }> {
  const context: ImportContext = { ...options, volumes, input, format: "diff" };
  const source = await identifySource(context);
  const reader = new DiffReader(input);
  const header = await reader.readHeader();
  const current = await volumes.catalog.require({ name });
  const size = header.size ?? current.size;
  checkSize(roundUpToSector(size), current.objectSize);
  if (input.size !== undefined) {
    const validator = new DiffReader(input);
    await validator.readHeader();
    for await (const _ of validator.readRecords(size)) options.signal?.throwIfAborted();
  }
  const run =
    (await ImportRun.resume(context, name, source)) ??
    new ImportRun(context, await start(context, name, header, source));
  await run.resize(roundUpToSector(size));
  await run.store(readSteps(reader, size, run));
  return { volume: await run.complete(header.to), header };
}

/** Checks the volume and marks it, without releasing the lock in between. */
function start(
  { volumes, signal }: ImportContext,
  name: string,
  { from, to }: DiffHeader,
  source: string,
): Promise<VolumeRecord> {
  const mark = (volume: VolumeRecord): VolumeRecord => {
    checkComplete(volume);
    // The result is discarded: this only checks that the snapshot can be added at the end.
    if (to !== undefined) addSnapshot(volume, to, 0);
    if (from !== undefined && !volume.snapshots.some((each) => each.name === from))
      throw new OperationError(
        "NOT_FOUND",
        `the diff starts at snapshot ${from}, which volume ${name} does not have; ` +
          "import the earlier diffs first",
      );
    checkUnused(volume);
    return { ...volume, transfer: { source, offset: 0, owner: volume.revision } };
  };
  return volumes.changeLocked({ name, signal }, mark, async (lock, volume) => {
    if (await isUnchanged(lock, volume, from)) return;
    const problem =
      from === undefined
        ? `the diff has no start snapshot, but volume ${name} has data; use a new volume`
        : `volume ${name} has changed since snapshot ${from}; roll it back to that snapshot first`;
    throw new OperationError("BUSY", problem);
  });
}

async function isUnchanged(
  { client, catalog, mayHaveReverted }: VolumeLock,
  volume: VolumeRecord,
  from: string | undefined,
): Promise<boolean> {
  const { name, id, size, objectSize } = volume;
  const context = { client, catalog, mayHaveReverted, cache: new PageCache() };
  const openView = (layer: number | undefined): PagedView => {
    const resolver = new Resolver(context, { name, id, layer });
    return { size, page: (number) => resolver.page(number) };
  };
  const snapshot = from === undefined ? undefined : requireSnapshot(volume, from);
  if (snapshot !== undefined && snapshot.size !== size) return false;
  const base = snapshot && openView(snapshot.layer);
  for await (const _ of listChanges(base, openView(undefined), objectSize)) return false;
  return true;
}

/** Yields the records that are not stored yet, with their data split at object boundaries. */
async function* readSteps(
  reader: DiffReader,
  size: number,
  { position: stored, objectSize }: ImportRun,
): AsyncGenerator<ImportStep> {
  for await (const record of reader.readRecords(size)) {
    let { position } = record;
    if (!record.hasData) {
      if (position > stored) yield { extents: [record], position };
      continue;
    }
    for (const { index, offset, length } of splitRange(record, objectSize)) {
      position += length;
      if (position <= stored) continue;
      const bytes = await reader.readData(position - length, length);
      const data = findNonZero(bytes).length > 0 ? bytes : undefined;
      yield { extents: [{ offset: index * objectSize + offset, length, data }], position };
    }
  }
}
