/** The MOUNT protocol, which turns a path into a file handle. The server keeps no list of mounts. */
import { AUTH_NONE, AUTH_SYS, type ResultOf } from "../rpc/message.ts";
import { type Call, createService, type Service } from "../rpc/service.ts";
import { ROOT_INO } from "../store/schema.ts";
import { allowsHost, allowsPeer, callerOf } from "./access.ts";
import { toFailure } from "./context.ts";
import type { ExportTable } from "./exports.ts";
import type { FileIdentity } from "./file-identity.ts";
import { lookupName, openTree } from "./file-tree.ts";
import { signerOf } from "./handles.ts";
import { type Failure, MOUNT } from "./protocol.ts";

/** The memory reserved for a list of exports. */
const EXPORT_LIST_COST = 1 << 20;
const LIST_ITEM_OVERHEAD = 16;

export function createMountService(exports: ExportTable): Service {
  const ignore = { run: async () => ({}) };
  return createService(MOUNT, {
    null: ignore,
    mnt: { run: ({ path }, call) => mount(exports, path, call).catch(toMountFailure) },
    dump: { run: async () => ({ mounts: [] }) },
    umnt: ignore,
    umntall: ignore,
    export: {
      run: async (_, { peer }) => ({
        exports: [...listExports(exports, peer.host)],
      }),
      resultCost: () => EXPORT_LIST_COST,
    },
  });
}

/** The protocol has no paging, so a list that exceeds its reserved memory is cut off. */
function* listExports(exports: ExportTable, host: string) {
  let size = 0;
  for (const { name, options } of exports.list()) {
    if (!allowsHost(options, host)) continue;
    for (const text of [name, ...options.clients]) size += text.length + LIST_ITEM_OVERHEAD;
    if (size > EXPORT_LIST_COST) return;
    yield { path: `/${name}`, clients: options.clients };
  }
}

/** Resolves `/NAME/DIRECTORY/...` with the caller's permissions, without following symlinks. */
async function mount(
  exports: ExportTable,
  path: string,
  call: Call,
): Promise<ResultOf<typeof MOUNT, "mnt">> {
  const [exportName, ...names] = path.split("/").filter((name) => name !== "");
  const exported = exportName === undefined ? undefined : await exports.findByName(exportName);
  if (exported === undefined) return { status: "NOENT" };
  if (!allowsPeer(exported.options, call.peer)) return { status: "ACCES" };
  let directory: FileIdentity = { ino: ROOT_INO };
  for (const name of names) {
    const files = await exported.fileSystem();
    const tree = await openTree(files, callerOf(call, exported.options), directory);
    const location = { directory: directory.ino, name };
    const { inode } = await lookupName(tree, callerOf(call, exported.options), location);
    if (inode === undefined) return { status: "NOENT" };
    if (inode.type !== "directory") return { status: "NOTDIR" };
    directory = inode;
  }
  const handle = signerOf(exported).sign(directory);
  return { status: "OK", handle, flavors: [AUTH_SYS, AUTH_NONE] };
}

/** MOUNT has no STALE status. */
function toMountFailure(error: unknown): Failure {
  const failure = toFailure(error);
  return failure.status === "STALE" ? { status: "NOENT" } : failure;
}
