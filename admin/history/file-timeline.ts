/**
 * The snapshots in a file system's history, called "points", and the job that takes and drops them.
 *
 * Their names are `_KIND-TIME`, by the OSDs' clock. KIND is "auto" for a scheduled snapshot, "undo"
 * for the state before a restore, and "last" for the state at the file system's removal.
 */
import type { ConnectionOptions } from "../../client/service-connection.ts";
import { assert } from "../../cluster/base/assert.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import { type RandomSource, randomUuid } from "../../cluster/runtime/machine.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { FileSystems } from "../../fs/catalog/file-systems.ts";
import { type FileSystemRecord, formerNameOf } from "../../fs/catalog/record.ts";
import { FileSystemConnection } from "../../fs/connect/connect.ts";
import { listChangedShards, measureReleased } from "../../fs/core/snapshot-changes.ts";
import { FLUSH_DELAY_MS } from "../../fs/core/write-buffer.ts";
import { type SnapshotRequest, sendSnapshotRequest } from "../../fs/daemon/admin-requests.ts";
import { isBackupSnapshot, isHistorySnapshot, type Snapshot } from "../../fs/store/schema.ts";
import type { IdleSpan } from "./idle-spans.ts";
import type { HistoryAdapter, RunInput, ScheduledSubject } from "./scheduler.ts";
import { planHistory } from "./timeline.ts";
import { readNeededStates } from "./unfinished-restores.ts";

/**
 * Only the newest "undo" and "last" snapshots are exempt from thinning (see timeline.ts), so that
 * they leave room for scheduled ones.
 */
const MAX_UNDO_POINTS = 64;

export type FileTimeline = Awaited<ReturnType<typeof openTimeline>>;

export const nameSnapshot = (kind: "auto" | "undo" | "last", atMs: number) =>
  `_${kind}-${new Date(atMs).toISOString().replaceAll(":", ".")}`;

/** Returns the time whose state a history snapshot shows. */
export function dateSnapshot({ name, createdMs }: Snapshot): number {
  // Every kind has four letters. The first two dots stand for the colons of the time.
  const isoTime = name.slice("_auto-".length).replace(".", ":").replace(".", ":");
  const namedMs = Date.parse(isoTime);
  // A delayed request takes its snapshot after the time in the name. That does not matter for a
  // removed file system, which no longer changes.
  return name.startsWith("_last") ? namedMs : Math.max(namedMs, createdMs);
}

interface TimelineSession {
  readonly client: ZooKeeperClient;
  readonly machine: RandomSource;
}

/**
 * Reads a file system's snapshots. `points` has those of the history, and `all` also the users' and
 * the backups'. `take` and `drop` go through the active NFS server, and update neither list.
 */
export async function openTimeline(
  { client, machine }: TimelineSession,
  fileSystems: FileSystems,
  record: FileSystemRecord,
) {
  const { id: fileSystem, historyMs: periodMs = 0, removedAtMs, settings } = record;
  const source = await fileSystems.openSnapshots(record);
  const all = await source.listSnapshots();
  const snapshots = all.filter((each) => isHistorySnapshot(each) && !isBackupSnapshot(each));
  const exempt = snapshots.filter(({ name }) => !name.startsWith("_auto")).slice(-MAX_UNDO_POINTS);
  const points = snapshots.map((each) => ({
    atMs: dateSnapshot(each),
    isScheduled: !exempt.includes(each),
    snapshot: each as Snapshot | undefined,
  }));
  // A removal needs no server, and so takes no snapshot. Add its point without one;
  // `ensureSnapshot` in file-systems.ts takes it when it is needed.
  if (removedAtMs && snapshots.at(-1)?.name !== nameSnapshot("last", removedAtMs))
    points.push({ atMs: removedAtMs, isScheduled: false, snapshot: undefined });
  const send = async (request: SnapshotRequest) => {
    const options = { client, group: settings.group, newId: () => randomUuid(machine) };
    const result = await sendSnapshotRequest(request, options);
    if (typeof result !== "string") return result;
    throw new OperationError("TIMEOUT", `the NFS server did not confirm the request: ${result}`);
  };
  const take = async (name: string): Promise<Snapshot> => {
    await send({ type: "ensureSnapshot", fileSystem, name });
    const snapshot = (await source.listSnapshots()).find((each) => each.name === name);
    if (snapshot !== undefined) return snapshot;
    throw new OperationError("FAILED", `snapshot ${name} was purged meanwhile`);
  };
  const drop = async ({ snapshot }: (typeof points)[number]): Promise<void> => {
    if (snapshot === undefined) return;
    assert(isHistorySnapshot(snapshot), "history must not delete a user's snapshot");
    await send({ type: "deleteSnapshot", fileSystem, id: snapshot.id });
  };
  return { record, source, all, periodMs, removedAtMs, points, send, take, drop };
}

/** Whether the file system has had no change since the snapshot. False without a snapshot. */
export async function isUnchangedSince({ source }: FileTimeline, snapshot: Snapshot | undefined) {
  if (snapshot === undefined) return false;
  const firstChange = await listChangedShards(source, snapshot).next();
  return firstChange.done === true;
}

/**
 * Measures what a purge frees. `isKept` selects the snapshots that stay, by default those of users.
 * If any stay, this takes a scan. Without `isKept`, a removed file system counts in full.
 */
export async function measureFileHistory(
  fileSystems: FileSystems,
  record: FileSystemRecord,
  signal: AbortSignal | undefined,
  isKept?: (snapshot: Snapshot) => boolean,
) {
  const { usedBytes, snapshotBytes = 0 } = await fileSystems.measure(record);
  if (record.removedAtMs && !isKept) return { bytes: usedBytes + snapshotBytes, liveBytes: 0 };
  if (snapshotBytes === 0) return { bytes: 0, liveBytes: usedBytes };
  const source = await fileSystems.openSnapshots(record);
  const all = await source.listSnapshots();
  const kept = all.filter((each) => isKept?.(each) ?? !isHistorySnapshot(each));
  const bytes = await measureReleased(source, kept, snapshotBytes, signal);
  return { bytes, liveBytes: usedBytes };
}

export function openFileAdapter(options: ConnectionOptions): HistoryAdapter {
  const connection = new FileSystemConnection(options);
  const { fileSystems } = connection;
  const maintain: HistoryAdapter["maintain"] = (subject, input) =>
    maintainFileSystem(
      { client: options.zookeeper, machine: options.io },
      fileSystems,
      subject,
      input,
    );
  const measure: HistoryAdapter["measure"] = async (subject, signal) => {
    const record = await fileSystems.catalog.find(subject);
    if (record === undefined || record.isRemoving) return undefined;
    return await measureFileHistory(fileSystems, record, signal);
  };
  return { connection, maintain, measure };
}

/**
 * Drops expired snapshots, erases a removed file system whose history has expired, and takes a
 * snapshot if one is due. Returns a span only if the data is unchanged since the last snapshot.
 */
async function maintainFileSystem(
  session: TimelineSession,
  fileSystems: FileSystems,
  subject: ScheduledSubject,
  { signal, ...input }: RunInput,
): Promise<IdleSpan | undefined> {
  const record = await fileSystems.catalog.find(subject);
  if (!record?.isInitialized || record.isCloning || record.isRemoving) return undefined;
  // Read the time before the timeline, which must show every change up to that time.
  const time = await fileSystems.catalog.readTime();
  const timeline = await openTimeline(session, fileSystems, record);
  const { isDue, dropped: expired } = planHistory(timeline, { time, ...input });
  // The source of an unfinished restore is neither thinned nor expired, unless history has been
  // turned off (invariant H16).
  const isNeeded = await readNeededStates(session.client, `fs:${formerNameOf(record)}`);
  const dropped = record.historyMs ? expired.filter(({ atMs }) => !isNeeded(atMs)) : expired;

  if (record.removedAtMs && dropped.length === timeline.points.length) {
    await fileSystems.erase(record, signal);
    return undefined;
  }
  for (const point of dropped) {
    signal.throwIfAborted();
    await timeline.drop(point).catch((error: unknown) => {
      // A later run drops a snapshot that is busy now.
      if (!isOperationError(error, "BUSY")) throw error;
    });
  }
  // A period of 0 keeps this job running until all snapshots are gone. Clearing it ends the job.
  if (record.historyMs === 0 && dropped.length === 0)
    await fileSystems.catalog.update(record, (current) =>
      current.historyMs ? current : { ...current, historyMs: undefined },
    );
  if (record.removedAtMs || !record.historyMs) return undefined;

  const isIdle = await isUnchangedSince(timeline, timeline.points.at(-1)?.snapshot);
  // The OSDs do not have the writes that the server still buffers (invariant F26).
  if (isIdle) return { points: timeline.points, untilMs: time.wallMs - 2 * FLUSH_DELAY_MS };
  if (isDue) await timeline.take(nameSnapshot("auto", time.wallMs));
  return undefined;
}
