/**
 * The operations on open files: I/O, locks and stateids.
 *
 * Operations that only release state ignore the export's options, so that a host that has been
 * removed from the client list can still give up its locks.
 */

import { commitFile, MAX_TRANSFER_SIZE, writeFile } from "../nfs/procedures.ts";
import type { Client } from "../state/client.ts";
import type { Implementations } from "./context.ts";
import { accessOf, checkIsFile, open } from "./open.ts";
import { type Args, INVALID_STATEID } from "./protocol.ts";
import { handleOf } from "./root-directory.ts";
import type { FileReference, SessionTable } from "./sessions.ts";
import { StatusError } from "./status.ts";

/** The size of a READ's result without its data: EOF flag and length. */
const READ_OVERHEAD = 4 + 4;

export const FILE_OPERATIONS = {
  open,

  openDowngrade(context, { stateid, access, deny }) {
    const { server, client, fileId } = context;
    const resolved = context.resolveStateid(stateid);
    const share = { access: accessOf(access), deny };
    return context.setStateid(server.state.downgrade(client, fileId, resolved, share));
  },

  close(context, { stateid }) {
    context.server.state.closeFile(context.client, context.fileId, context.resolveStateid(stateid));
    return context.setStateid(INVALID_STATEID);
  },

  async read(context, { stateid, offset, count }) {
    // If no data fits, reading one byte produces the error for an oversized reply.
    const room = Math.max(1, (context.room - READ_OVERHEAD) & ~3);
    const range = { offset, length: Math.min(count, MAX_TRANSFER_SIZE, room) };
    const { isEnd, parts } = await context.readData(stateid, (files, caller, ino) =>
      files.read(caller, ino, range),
    );
    return { isEnd, data: parts };
  },

  async write(context, args) {
    const { result, file } = await context.changeData("write", args.stateid, (files, caller, ino) =>
      writeFile(files, caller, ino, args),
    );
    context.inode = file?.after;
    return result;
  },

  async commit(context) {
    checkIsFile(await context.readInode());
    const files = await context.authorize("read").fileSystem("read");
    const verifier = await context.query((tree, _, ino) => commitFile(files, tree, ino));
    context.inode = undefined;
    return { verifier };
  },

  async seek(context, { stateid, offset, content }) {
    const found = await context.readData(stateid, (files, caller, ino) =>
      files.seek(caller, ino, offset, content),
    );
    if (found === undefined) throw new StatusError("NXIO");
    return found;
  },

  async deallocate(context, { stateid, ...range }) {
    await context.changeData("deallocate", stateid, (files, caller, ino) =>
      files.deallocate(caller, ino, range),
    );
    return {};
  },

  async lock(context, { lockType, isReclaim, offset, length, locker }) {
    const { server, client, file, fileId } = context;
    context.authorize("read");
    const isBlocking = lockType === "blockingRead" || lockType === "blockingWrite";
    const stateid = await server.state.lock(client, fileId, {
      offset,
      length,
      isWrite: isWriteLock(lockType),
      isReclaim,
      stateid: context.resolveStateid(locker.stateid),
      newOwner: locker.type === "new" ? locker.owner : undefined,
      onAvailable:
        isBlocking && context.session.backChannel.isBound
          ? createNotifier(server.sessions, client, file)
          : undefined,
    });
    return context.setStateid(stateid);
  },

  async lockt(context, { lockType, offset, length, owner }) {
    checkIsFile(await context.readInode());
    const query = { offset, length, owner, isWrite: isWriteLock(lockType) };
    await context.server.state.testLock(context.client, context.fileId, query);
    return {};
  },

  locku(context, { stateid, offset, length }) {
    const { server, client, fileId } = context;
    const resolved = context.resolveStateid(stateid);
    return context.setStateid(server.state.unlock(client, fileId, resolved, { offset, length }));
  },

  testStateid: ({ server, client }, { stateids }) => ({
    statuses: stateids.map((stateid) => server.state.testStateid(client, stateid)),
  }),

  freeStateid(context, { stateid }) {
    context.server.state.freeStateid(context.client, context.resolveStateid(stateid));
    return {};
  },
} satisfies Implementations;

function isWriteLock(type: Args<"lock">["lockType"]): boolean {
  return type === "write" || type === "blockingWrite";
}

/** The state table keeps the returned function, so it must not retain the call and its buffer. */
function createNotifier(sessions: SessionTable, client: Client, file: FileReference) {
  return (owner: string) =>
    sessions.notifyLock(client, {
      handle: Uint8Array.from(handleOf(file)),
      clientId: client.id,
      owner,
    });
}
