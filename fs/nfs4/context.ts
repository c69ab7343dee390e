/** The state that the operations of one COMPOUND share, and their authorization (invariant F5). */

import { hash } from "node:crypto";
import { assertDefined } from "../../cluster/base/assert.ts";
import { equalBytes } from "../../cluster/base/bytes.ts";
import type { Clock } from "../../cluster/base/clock.ts";
import type { FileSystem } from "../core/file-system.ts";
import type { Caller, NewFile, Outcome } from "../core/types.ts";
import { callerOf, identifyClient } from "../nfs/access.ts";
import { type AccessKind, checkOptions } from "../nfs/context.ts";
import type { Export, ExportTable } from "../nfs/exports.ts";
import { fileidOf } from "../nfs/file-identity.ts";
import { checkNewName, type FileTree, openTree } from "../nfs/file-tree.ts";
import type { Call } from "../rpc/service.ts";
import type { Client } from "../state/client.ts";
import type { StateTable } from "../state/state-table.ts";
import { type FileId, SHARE } from "../state/types.ts";
import type { Inode } from "../store/schema.ts";
import {
  type Args,
  type CompoundArgs,
  CURRENT_STATEID,
  type OperationName,
  type Result,
  type Stateid,
} from "./protocol.ts";
import { rootInode } from "./root-directory.ts";
import type { FileReference, Session, SessionTable, SlotRequest } from "./sessions.ts";
import { StatusError } from "./status.ts";

const CALL_DIGEST_SIZE = 13;

export interface Server {
  readonly exports: ExportTable;
  readonly clock: Clock;
  readonly serverOwner: string;
  readonly state: StateTable;
  readonly sessions: SessionTable;
}

export type Implementations = {
  readonly [N in OperationName]?: (
    context: CompoundContext,
    args: Args<N>,
  ) => Result<N> | Promise<Result<N>>;
};

export type FileAction<T, Files = FileSystem> = (
  files: Files,
  caller: Caller,
  ino: number,
) => Promise<T>;

export class CompoundContext {
  readonly server: Server;
  readonly call: Call;
  readonly args: CompoundArgs;
  /** Set by SEQUENCE. */
  slot: { readonly session: Session; readonly request: SlotRequest } | undefined;
  /** Set by SEQUENCE. Every server derives the same value for a retransmission. */
  requestId = "";
  /** The index of the running operation. */
  position = 0;
  /** The bytes that the reply can still hold after the opcode and status of the next result. */
  room = Number.POSITIVE_INFINITY;
  /** Whether the request may have had an effect, in this attempt or an earlier one. */
  hasChanged = false;
  current: FileReference | undefined;
  saved: FileReference | undefined;
  /** The current file, if this COMPOUND has read or written it. It saves GETATTR a transaction. */
  inode: Inode | undefined;

  constructor(server: Server, call: Call, args: CompoundArgs) {
    this.server = server;
    this.call = call;
    this.args = args;
  }

  get session(): Session {
    return assertDefined(this.slot, "the slot of a COMPOUND").session;
  }

  get client(): Client {
    return this.session.client;
  }

  get file(): FileReference {
    return requireHandle(this.current);
  }

  /** Opens and locks in a snapshot neither conflict with the live file nor retain it. */
  get fileId(): FileId {
    const { exported } = this.file;
    if (exported === undefined) throw new StatusError("ISDIR");
    return { fileSystem: exported.id, ino: fileidOf(this.file) };
  }

  select(file: FileReference | undefined, inode?: Inode): void {
    this.current = file;
    this.inode = inode;
  }

  setStateid(stateid: Stateid): { readonly stateid: Stateid } {
    const { exported, ino, generation, scope } = this.file;
    this.current = { exported, ino, generation, scope, stateid };
    return { stateid };
  }

  /** Replaces the special value that means the current stateid. */
  resolveStateid(stateid: Stateid): Stateid {
    if (
      stateid.seqid !== CURRENT_STATEID.seqid ||
      !equalBytes(stateid.other, CURRENT_STATEID.other)
    )
      return stateid;
    if (this.current?.stateid === undefined) throw new StatusError("BAD_STATEID");
    return this.current.stateid;
  }

  /** Applies the options of the current file's export. Call this again after every long wait. */
  authorize(kind: AccessKind): Export {
    const { exported } = this.file;
    if (exported === undefined) throw new StatusError(kind === "read" ? "ISDIR" : "ROFS");
    const refusal = checkOptions(exported, this.call, kind);
    if (refusal !== undefined) throw new StatusError(refusal.status === "ROFS" ? "ROFS" : "ACCESS");
    if (kind === "modify" && this.file.scope) throw new StatusError("ROFS");
    return exported;
  }

  async readInode(): Promise<Inode> {
    if (this.file.exported === undefined) return rootInode(this.server.clock);
    this.authorize("read");
    this.inode ??= await this.query((files, _, ino) => files.getAttributes(ino));
    return this.inode;
  }

  async query<T>(action: FileAction<T, FileTree>): Promise<T> {
    return await action(await this.#openTree(), this.admit("read"), this.file.ino);
  }

  /** Makes a change, which the expiry of the client waits for. */
  async modify<T>(name: OperationName, action: FileAction<T>): Promise<T> {
    const files = await this.#openForChange();
    return await this.client.run(() => action(files, this.admit(name), this.file.ino));
  }

  /** Reads the data of the current file under a stateid. */
  async readData<T>(stateid: Stateid, action: FileAction<T, FileTree>): Promise<T> {
    return await this.#runIo("read", stateid, await this.#openTree(), action);
  }

  /** Changes the data of the current file under a stateid. */
  async changeData<T>(name: OperationName, stateid: Stateid, action: FileAction<T>): Promise<T> {
    return await this.#runIo(name, stateid, await this.#openForChange(), action);
  }

  /** Creates a file in the current directory, and makes it the current file. */
  create(operation: OperationName, name: string, newFile: NewFile): Promise<Outcome> {
    return this.modify(operation, async (files, caller, directory) => {
      await checkNewName(files, caller, { directory, name });
      const outcome = await files.create(caller, { directory, name }, newFile);
      const created = await files.identifyCreated(outcome);
      this.select({ exported: this.file.exported, ...created }, outcome.file?.after);
      return outcome;
    });
  }

  #runIo<T, Files>(
    name: OperationName,
    stateid: Stateid,
    files: Files,
    action: FileAction<T, Files>,
  ) {
    const access = name === "read" ? SHARE.read : SHARE.write;
    const resolved = this.resolveStateid(stateid);
    return this.server.state.runIo(this.client, this.fileId, resolved, access, (hasOpenAccess) =>
      action(files, { hasOpenAccess, ...this.admit(name) }, this.file.ino),
    );
  }

  async #openTree(): Promise<FileTree> {
    const files = await this.authorize("read").fileSystem("read");
    return await openTree(files, this.admit("read"), this.file);
  }

  async #openForChange(): Promise<FileSystem> {
    const files = await this.authorize("modify").fileSystem("modify");
    await files.checkGeneration(this.file);
    return files;
  }

  /** While a file system was opening, the client may have given up or the options may have changed. */
  protected admit(name: OperationName): Caller {
    const { call, position } = this;
    call.peer.signal.throwIfAborted();
    const { options } = this.authorize(name === "read" ? "read" : "modify");
    if (name === "read") return callerOf(call, options);
    this.inode = undefined;
    // The name and user keep a forged retry from turning another result into a handle.
    const change = `${this.requestId} ${position} ${name} ${call.peer.host} ${call.credential?.uid}`;
    // A retried OPEN can find another file under its name, and must then truncate that file.
    const target = name === "setattr" ? ` ${this.file.ino}` : "";
    const digest = hash("sha256", change + target, "binary").slice(0, CALL_DIGEST_SIZE);
    return callerOf(call, options, identifyClient(call.peer.host) + digest);
  }
}

export function requireHandle(file: FileReference | undefined): FileReference {
  if (file === undefined) throw new StatusError("NOFILEHANDLE");
  return file;
}
