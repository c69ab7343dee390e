/** The operations that select the current file, and those that look up, add and remove names. */
import { equalBytes } from "../../cluster/base/bytes.ts";
import { changeOf } from "../core/inodes.ts";
import type { InodeChange } from "../core/types.ts";
import { checkNewName, lookupName } from "../nfs/file-tree.ts";
import { fileSystemIdOf, signerOf } from "../nfs/handles.ts";
import { AUTH_NONE, AUTH_SYS } from "../rpc/message.ts";
import { FileError } from "../store/errors.ts";
import { type Inode, type InodeId, ROOT_INO } from "../store/schema.ts";
import { decodeChanges } from "./attribute-operations.ts";
import { type CompoundContext, type Implementations, requireHandle } from "./context.ts";
import type { ChangeInfo } from "./protocol.ts";
import { handleOf, ROOT, ROOT_HANDLE } from "./root-directory.ts";
import { StatusError } from "./status.ts";

export const NAMESPACE_OPERATIONS = {
  /** Verifies the handle. Each operation that uses it applies the export's options. */
  async putfh(context, { handle }) {
    if (equalBytes(handle, ROOT_HANDLE)) return selectRoot(context);
    const id = fileSystemIdOf(handle);
    if (id === undefined) throw new StatusError("BADHANDLE");
    const exported = await context.server.exports.findById(id);
    if (exported === undefined) throw new StatusError("STALE");
    const file = signerOf(exported).verify(handle);
    if (file === undefined) throw new StatusError("BADHANDLE");
    context.select({ exported, ...file });
    return {};
  },

  putrootfh: selectRoot,
  putpubfh: selectRoot,
  getfh: ({ file }) => ({ handle: handleOf(file) }),

  savefh(context) {
    context.saved = context.file;
    return {};
  },

  restorefh(context) {
    context.select(requireHandle(context.saved));
    return {};
  },

  async lookup(context, { name }) {
    await selectChild(context, checkName(name));
    return {};
  },

  lookupp: selectParent,

  async secinfo(context, { name }) {
    await selectChild(context, checkName(name));
    return listFlavors(context);
  },

  async secinfoNoName(context, { isParent }) {
    if (isParent) await selectParent(context);
    return listFlavors(context);
  },

  async readlink(context) {
    const { target } = await context.readInode();
    if (target === undefined) throw new StatusError("WRONG_TYPE");
    return { target };
  },

  async create(context, { file, name, attributes }) {
    if (
      file.type === "file" ||
      file.type === "attributeDirectory" ||
      file.type === "namedAttribute"
    )
      throw new StatusError("BADTYPE");
    const newFile = { attributes: decodeChanges(attributes), ...file };
    const outcome = await context.create("create", checkName(name), newFile);
    return { changeInfo: changeInfoOf(outcome.directory), appliedMask: attributes.mask };
  },

  async link(context, { name }) {
    const saved = savedFileOf(context);
    const outcome = await context.modify("link", async (files, caller, directory) => {
      await files.checkGeneration(saved);
      await checkNewName(files, caller, { directory, name });
      return await files.link(caller, saved.ino, { directory, name: checkName(name) });
    });
    return { changeInfo: changeInfoOf(outcome.directory) };
  },

  async remove(context, { name }) {
    const outcome = await context.modify("remove", (files, caller, directory) =>
      files.removeAny(caller, { directory, name: checkName(name) }),
    );
    return { changeInfo: changeInfoOf(outcome.directory) };
  },

  async rename(context, { name, newName }) {
    const saved = savedFileOf(context);
    const from = { directory: saved.ino, name: checkName(name) };
    const outcome = await context.modify("rename", async (files, caller, directory) => {
      await files.checkGeneration(saved);
      await checkNewName(files, caller, { directory, name: newName });
      return await files.rename(caller, from, { directory, name: checkName(newName) });
    });
    return {
      changeInfo: changeInfoOf(outcome.directory),
      targetChangeInfo: changeInfoOf(outcome.targetDirectory),
    };
  },
} satisfies Implementations;

export function checkName(name: string): string {
  if (name === "") throw new StatusError("INVAL");
  if (name === "." || name === ".." || /[/\0]/.test(name)) throw new StatusError("BADNAME");
  return name;
}

/** A replayed change has no inodes. The client then discards what it has cached of the directory. */
export function changeInfoOf(change: InodeChange | undefined): ChangeInfo {
  if (change === undefined) return { isAtomic: false, before: 0n, after: 0n };
  return { isAtomic: true, before: changeOf(change.before), after: changeOf(change.after) };
}

/** Makes an entry of the current directory the current file, and returns the directory. */
export async function selectChild(context: CompoundContext, name: string): Promise<Inode> {
  const { exported } = context.file;
  if (exported === undefined) return await selectFileSystem(context, name);
  try {
    const { directory, inode } = await context.query((files, caller, ino) =>
      lookupName(files, caller, { directory: ino, name }),
    );
    if (inode === undefined) throw new StatusError("NOENT");
    const { ino, generation, scope } = inode;
    context.select({ exported, ino, generation, scope }, inode);
    return directory;
  } catch (error) {
    if (!(error instanceof FileError && error.code === "NOTDIR")) throw error;
    throw (await context.readInode()).type === "symlink" ? new StatusError("SYMLINK") : error;
  }
}

async function selectFileSystem(context: CompoundContext, name: string): Promise<Inode> {
  const root = await context.readInode();
  const exported = await context.server.exports.findByName(name);
  if (exported === undefined) throw new StatusError("NOENT");
  context.select({ exported, ino: ROOT_INO });
  context.authorize("read");
  return root;
}

function selectRoot(context: CompoundContext) {
  context.select(ROOT);
  return {};
}

async function selectParent(context: CompoundContext) {
  const { exported, ino, scope } = context.file;
  if (exported === undefined) throw new StatusError("NOENT");
  if (ino === ROOT_INO && scope === undefined) return selectRoot(context);
  await selectChild(context, "..");
  return {};
}

/** SECINFO consumes the current handle (RFC 8881, section 2.6.3.1.1.8). */
function listFlavors(context: CompoundContext) {
  requireHandle(context.current);
  context.select(undefined);
  return { flavors: [AUTH_SYS, AUTH_NONE] };
}

/** The saved handle must belong to the current file's export, whose options then cover both. */
function savedFileOf({ saved, file }: CompoundContext): InodeId {
  const { exported, ino, generation, scope } = requireHandle(saved);
  if (exported?.id !== file.exported?.id || scope || file.scope) throw new StatusError("XDEV");
  return { ino, generation };
}
