/** The snapshots in a file system's history. Their names are `_KIND-TIME`, by the OSDs' clock. */
import { randomUUID } from "node:crypto";
import type { ConnectionOptions } from "../../client/service-connection.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type { FileSystems } from "../../fs/catalog/file-systems.ts";
import { type FileSystemRecord, formerNameOf } from "../../fs/catalog/record.ts";
import { FileSystemConnection } from "../../fs/connect/connect.ts";
import { listChangedShards, measureReleased } from "../../fs/core/snapshot-changes.ts";
import { type SnapshotRequest, sendSnapshotRequest } from "../../fs/daemon/admin-requests.ts";
import { isBackupSnapshot, isHistorySnapshot, type Snapshot } from "../../fs/store/schema.ts";
import type { HistoryAdapter } from "./scheduler.ts";
import { planHistory } from "./timeline.ts";
import { listUnfinishedRestores } from "./unfinished-restores.ts";

/** Older snapshots of restores are thinned, so that they leave room for scheduled ones. */
const MAX_UNDO_POINTS = 64;

export type FileTimeline = Awaited<ReturnType<typeof openTimeline>>;

export const nameSnapshot = (kind: "auto" | "undo" | "last", atMs: number) =>
  `_${kind}-${new Date(atMs).toISOString().replaceAll(":", ".")}`;

export function dateSnapshot({ name, createdMs }: Snapshot): number {
  const namedMs = Date.parse(name.slice("_auto-".length).replace(".", ":").replace(".", ":"));
  // A request can be delayed, but a removed file system no longer changes.
  return name.startsWith("_last") ? namedMs : Math.max(namedMs, createdMs);
}

export async function openTimeline(
  client: ZooKeeperClient,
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
  // A removal needs no server, so its snapshot is taken only when it is needed.
  if (removedAtMs && snapshots.at(-1)?.name !== nameSnapshot("last", removedAtMs))
    points.push({ atMs: removedAtMs, isScheduled: false, snapshot: undefined });
  const send = async (request: SnapshotRequest) => {
    const options = { client, group: settings.group, newId: randomUUID };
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
  const drop = async ({ snapshot }: (typeof points)[number]) =>
    snapshot && (await send({ type: "deleteSnapshot", fileSystem, id: snapshot.id }));
  return { record, source, all, periodMs, removedAtMs, points, send, take, drop };
}

export async function isUnchangedSince({ source }: FileTimeline, snapshot: Snapshot | undefined) {
  return snapshot !== undefined && (await listChangedShards(source, snapshot).next()).done === true;
}

/** Measures what a purge frees. That takes a scan if it keeps snapshots, such as the named ones. */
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
  const maintain: HistoryAdapter["maintain"] = async (subject, { signal, ...input }) => {
    const record = await fileSystems.catalog.find(subject);
    if (!record?.isInitialized || record.isCloning || record.isRemoving) return undefined;
    // The timeline must show every change up to this time.
    const time = await fileSystems.catalog.readTime();
    const timeline = await openTimeline(options.zookeeper, fileSystems, record);
    const { isDue, dropped: expired } = planHistory(timeline, { time, ...input });
    const restores = record.historyMs ? await listUnfinishedRestores(options.zookeeper) : [];
    const own = restores?.filter(({ subject }) => subject === `fs:${formerNameOf(record)}`);
    // The source of an unfinished restore is neither thinned nor expired (invariant H16).
    const dropped = expired.filter(({ atMs }) => !own?.some(({ usedMs }) => usedMs === atMs));
    if (record.removedAtMs && dropped.length === timeline.points.length) {
      await fileSystems.erase(record, signal);
      return undefined;
    }
    for (const point of dropped) {
      signal.throwIfAborted();
      await timeline.drop(point).catch((error: unknown) => {
        if (!isOperationError(error, "BUSY")) throw error;
      });
    }
    if (record.historyMs === 0 && dropped.length === 0)
      await fileSystems.catalog.update(record, (current) =>
        current.historyMs ? current : { ...current, historyMs: undefined },
      );
    if (record.removedAtMs || !record.historyMs) return undefined;
    if (await isUnchangedSince(timeline, timeline.points.at(-1)?.snapshot))
      return { points: timeline.points, untilMs: time.wallMs };
    if (isDue) await timeline.take(nameSnapshot("auto", time.wallMs));
    return undefined;
  };
  const measure: HistoryAdapter["measure"] = async (subject, signal) => {
    const record = await fileSystems.catalog.find(subject);
    if (record?.isRemoving !== false) return undefined;
    return await measureFileHistory(fileSystems, record, signal);
  };
  return { connection, maintain, measure };
}
