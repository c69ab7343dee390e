/** Executes admin requests on the active server's state table. */
import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import type { FileSystem } from "../core/file-system.ts";
import type { Export, ExportTable } from "../nfs/exports.ts";
import { listDirectory } from "../snapshots/files.ts";
import { MAX_CLIENTS } from "../state/client-records.ts";
import type { StateTable } from "../state/state-table.ts";
import type { ClientSummary, FileId } from "../state/types.ts";
import { FileError } from "../store/errors.ts";
import { type ByteString, ROOT_INO } from "../store/schema.ts";
import {
  type AdminRequest,
  type AdminResponse,
  type AdminResult,
  type ListedClient,
  MAX_LISTED_CLIENTS,
  MAX_LISTED_LOCKS,
  MAX_LISTED_PATH_SIZE,
  REFUSAL_CODES,
  type SnapshotRequest,
} from "./admin-requests.ts";
import type { RestoreTasks } from "./restore-tasks.ts";

/** The search for the paths of locked files ends at either limit. */
const MAX_SEARCH_MS = 2_000;
const MAX_SEARCHED_ENTRIES = 50_000;

export interface AdminTarget {
  readonly clock: Clock;
  readonly exports: Pick<ExportTable, "findById">;
  readonly table: StateTable;
}

/** Paths by file system ID and inode number. A path is undefined until it has been found. */
type Paths = Map<string, Map<number, string | undefined>>;

export async function handleAdminRequest(
  target: AdminTarget,
  request: Exclude<AdminRequest, SnapshotRequest>,
): Promise<AdminResult> {
  const { table } = target;
  // The table of a deposed server is outdated.
  await table.waitForLease();
  if (request.type === "evict") {
    const { clients } = table.list({ maxClients: MAX_CLIENTS, maxLocks: 0 });
    const client = clients.find(({ id }) => id === request.id);
    if (client === undefined || !(await table.evict(client.id))) return { clients: [], total: 0 };
    return { clients: [toListedClient(client)], total: 1 };
  }
  const { fileSystem, withPaths } = request;
  const { clients, total } = table.list({
    fileSystem,
    maxClients: MAX_LISTED_CLIENTS,
    maxLocks: MAX_LISTED_LOCKS,
  });
  const paths = await findPaths(target, withPaths ? clients.flatMap(({ locks }) => locks) : []);
  return { clients: clients.map((client) => toListedClient(client, paths)), total };
}

export async function handleSnapshotRequest(
  served: Pick<Export, "fileSystem"> | undefined,
  restores: RestoreTasks,
  request: SnapshotRequest,
): Promise<AdminResult | AdminResponse> {
  try {
    const files = await served?.fileSystem("modify");
    if (files === undefined)
      return { type: "refused", code: "REJECTED", message: "the file system was moved or removed" };
    const checksData = request.type === "restoreCheckedSnapshot";
    if ("origin" in request)
      return { type: "restoring", ...(await restores.poll(files, { ...request, checksData })) };
    if (request.type === "ensureSnapshot") await files.snapshots.create(request.name);
    else if (restores.isReading(request.fileSystem, request.id))
      return { type: "refused", code: "BUSY", message: "a restore is running; retry later" };
    else await files.snapshots.delete(request.id);
  } catch (error) {
    if ("origin" in request && isClusterError(error, "STORE_CORRUPT"))
      return { type: "refused", code: "IO", message: error.message };
    if (!(isOperationError(error) || error instanceof FileError)) throw error;
    if (error.code === "NOSPC" || error.code === "DQUOT")
      return { type: "refused", code: "FULL", message: "the cluster or the file system is full" };
    const code = REFUSAL_CODES.find((each) => each === error.code) ?? "REJECTED";
    if (error.code !== "EXISTS") return { type: "refused", code, message: error.message };
  }
  return { clients: [], total: 0 };
}

function toListedClient(client: ClientSummary, paths?: Paths): ListedClient {
  return {
    ...client,
    locks: client.locks.map((lock) => ({
      ...lock,
      path: paths?.get(lock.fileSystem)?.get(lock.ino),
    })),
  };
}

/** Clients open and reclaim files by handle, and an inode has no name, so paths need a search. */
async function findPaths(
  { clock, exports }: AdminTarget,
  files: readonly FileId[],
): Promise<Paths> {
  const paths: Paths = new Map();
  for (const { fileSystem, ino } of files)
    paths.set(fileSystem, (paths.get(fileSystem) ?? new Map()).set(ino, undefined));
  const deadline = new Latch();
  const timer = clock.after(MAX_SEARCH_MS, deadline.release);
  const searches = Array.from(paths, async ([id, wanted]) => {
    const fileSystem = await (await exports.findById(id))?.fileSystem();
    if (fileSystem === undefined) return;
    const missing = new Set(wanted.keys());
    let budget = MAX_SEARCHED_ENTRIES / paths.size;
    for await (const { ino, path } of walkTree(fileSystem)) {
      if (missing.delete(ino)) wanted.set(ino, decodeUtf8Lossy(Buffer.from(path, "latin1")));
      if (missing.size === 0 || --budget <= 0 || deadline.isReleased) return;
    }
  });
  // The locks of a damaged or unavailable file system are listed without paths.
  await Promise.race([Promise.allSettled(searches), deadline.released]);
  timer.cancel();
  return paths;
}

/** Yields the entries in breadth-first order, without "." and "..". */
async function* walkTree(fileSystem: FileSystem) {
  const directories = [{ ino: ROOT_INO, path: "", hasSubdirectories: true }];
  for (const directory of directories) {
    const entries = listDirectory(fileSystem, directory.ino, directory.hasSubdirectories);
    for await (const { name, ino, inode } of entries) {
      const path = abbreviate(`${directory.path}/${name}`);
      yield { ino, path };
      if (inode?.type === "directory" && inode.size > 0)
        directories.push({ ino, path, hasSubdirectories: inode.nlink > 2 });
    }
  }
}

function abbreviate(path: ByteString): ByteString {
  return path.length <= MAX_LISTED_PATH_SIZE ? path : `/...${path.slice(4 - MAX_LISTED_PATH_SIZE)}`;
}
