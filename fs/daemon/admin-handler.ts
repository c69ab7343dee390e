/** Executes admin requests on the active server's state table. */
import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { Latch } from "../../cluster/base/waiters.ts";
import { FIRST_COOKIE } from "../core/directories.ts";
import type { FileSystem } from "../core/file-system.ts";
import { SUPERUSER } from "../core/types.ts";
import type { ExportTable } from "../nfs/exports.ts";
import { MAX_CLIENTS } from "../state/client-records.ts";
import type { StateTable } from "../state/state-table.ts";
import type { ClientSummary, FileId } from "../state/types.ts";
import { FileError } from "../store/errors.ts";
import { type ByteString, ROOT_INO } from "../store/schema.ts";
import {
  type AdminRequest,
  type AdminResult,
  type ListedClient,
  MAX_LISTED_CLIENTS,
  MAX_LISTED_LOCKS,
  MAX_LISTED_PATH_SIZE,
  type Refusal,
  type SnapshotRequest,
} from "./admin-requests.ts";

/** The search for the paths of locked files ends at either limit. */
const MAX_SEARCH_MS = 2_000;
const MAX_SEARCHED_ENTRIES = 50_000;
const PAGE_SIZE = 256;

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
  exports: AdminTarget["exports"],
  request: SnapshotRequest,
): Promise<AdminResult | Refusal> {
  try {
    const files = await (await exports.findById(request.fileSystem))?.fileSystem("modify");
    if (files === undefined)
      return { type: "refused", code: "REJECTED", message: "the file system was moved or removed" };
    if (request.type === "deleteSnapshot") await files.snapshots.delete(request.id);
    else await files.snapshots.create(request.name);
  } catch (error) {
    if (!(isOperationError(error) || error instanceof FileError)) throw error;
    const { code, message } = error;
    if (code === "REJECTED" || code === "FULL" || code === "IO")
      return { type: "refused", code, message };
    if (code !== "EXISTS") throw error;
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
    for (let cookie = FIRST_COOKIE - 1, isEnd = false; !isEnd; ) {
      const options = { cookie, limit: PAGE_SIZE, withInodes: directory.hasSubdirectories };
      const page = await fileSystem.list(SUPERUSER, directory.ino, options);
      for (const { name, ino, inode } of page.entries) {
        const path = abbreviate(`${directory.path}/${name}`);
        yield { ino, path };
        if (inode?.type === "directory" && inode.size > 0)
          directories.push({ ino, path, hasSubdirectories: inode.nlink > 2 });
      }
      cookie = page.entries.at(-1)?.cookie ?? cookie;
      isEnd = page.isEnd;
    }
  }
}

function abbreviate(path: ByteString): ByteString {
  return path.length <= MAX_LISTED_PATH_SIZE ? path : `/...${path.slice(4 - MAX_LISTED_PATH_SIZE)}`;
}
