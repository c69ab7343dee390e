/**
 * The NFSv4.1 state of one server: clients, opens, share reservations and byte-range locks
 * (RFC 8881, sections 8 and 9; invariants F10 and F11).
 *
 * A request first waits until the client's durable record covers it. It is then checked and granted
 * in one synchronous step, which is repeated if it has to wait for an expiry or a grace period.
 * Byte-range locks are advisory, and share reservations are mandatory.
 */
import type { Client, Usage } from "./client.ts";
import { LEVEL, MAX_FILE_SYSTEMS_PER_CLIENT, type StoredRecords } from "./client-records.ts";
import { ClientTable } from "./client-table.ts";
import { HostBudget } from "./collections.ts";
import { listClients } from "./listing.ts";
import { LockQueue } from "./lock-queue.ts";
import {
  countRanges,
  entriesOf,
  fileKeyOf,
  type Lock,
  type Open,
  OpenFiles,
  STATEID_PREFIX_SIZE,
} from "./open-files.ts";
import { parseRange, toByteRange } from "./range-set.ts";
import {
  type ByteRange,
  type ClientFilter,
  type ClientListing,
  type FileId,
  type LockQuery,
  type LockRequest,
  type OpenGrant,
  type OpenRequest,
  SHARE,
  type Share,
  StateError,
  type StateErrorCode,
  type Stateid,
  type StateOptions,
} from "./types.ts";

/** A lock adds its own range, and may split a range of the other type. */
const MAX_RANGES_ADDED = 2;
/** A conflict search is linear in the file's owners, so a flood of them could block the event loop. */
const COMPARISONS_PER_TICK = { max: 12_000_000, maxPerHost: 4_000_000, reservePerHost: 100_000 };

export class StateTable {
  readonly clients: ClientTable;
  readonly #options: StateOptions;
  readonly #files: OpenFiles;
  readonly #queue: LockQueue;
  #comparisons = new HostBudget(COMPARISONS_PER_TICK);

  /** Starts the grace period. The previous server must be fenced, and its lease must have ended. */
  static async load(options: StateOptions): Promise<StateTable> {
    return new StateTable(options, await options.store.load());
  }

  private constructor(options: StateOptions, stored: StoredRecords) {
    this.#options = options;
    this.#files = new OpenFiles(options.randomBytes(STATEID_PREFIX_SIZE));
    this.#queue = new LockQueue(options.clock, this.#files);
    this.clients = new ClientTable(options, stored, {
      onLapse: (client) => {
        for (const { fileKey } of this.#files.listOpens(client)) this.#queue.notify(fileKey);
      },
      onRemove: (client) => {
        for (const open of this.#files.listOpens(client)) this.#release(open);
      },
      onTick: () => {
        this.#comparisons = new HostBudget(COMPARISONS_PER_TICK);
        this.#queue.tick();
      },
    });
  }

  get counts() {
    const clients = this.clients.list();
    return {
      clients: clients.length,
      reclaiming: clients.filter(({ isInGrace }) => isInGrace).length,
      expired: this.clients.expiredCount,
      ...this.#files.counts,
    };
  }

  /** Await this before every reply, so that a deposed server grants and renews nothing. */
  waitForLease(): Promise<void> | undefined {
    const { closed } = this.clients;
    if (closed.aborted) return Promise.reject(closed.reason);
    return this.#options.store.waitForLease()?.then(() => closed.throwIfAborted());
  }

  /** Makes the checks of `open` that need no file, so that a refused OPEN does not create one. */
  async prepareOpen(client: Client, fileSystem: string, request: OpenRequest): Promise<void> {
    await this.#admitOpen(client, fileSystem, request, () =>
      this.clients.checkRoom(client, entriesOf(request.owner)),
    );
  }

  /** The caller must confirm afterwards that the file still exists (invariant F12). */
  open(client: Client, file: FileId, request: OpenRequest): Promise<OpenGrant> {
    const { owner } = request;
    return this.#admitOpen(client, file.fileSystem, request, (usage) => {
      const existing = this.#files.findOpen(client, file, owner);
      if (existing === undefined) this.clients.checkRoom(client, entriesOf(owner));
      const conflicts = this.#files.findShareConflicts(file, request, existing);
      if (this.#findLiveConflict(client, conflicts, request.isReclaim))
        throw new StateError("SHARE_DENIED");
      const open = existing ?? this.#files.addOpen(client, usage, file, owner);
      const { access, deny, seqid } = open;
      this.#files.setShare(open, { access: access | request.access, deny: deny | request.deny });
      const stateid = this.#files.advance(open);
      const undo = (): void => {
        // A concurrent OPEN by the same owner may rely on this grant.
        if (open.seqid !== stateid.seqid || !this.#files.listOpens(client).has(open)) return;
        open.seqid = seqid;
        if (existing === undefined) this.#release(open);
        else this.#files.setShare(open, { access, deny });
      };
      return { stateid, undo };
    });
  }

  downgrade(client: Client, file: FileId, stateid: Stateid, share: Share): Stateid {
    const open = this.#files.resolve(client, stateid, file);
    if (open.kind !== "open") throw new StateError("BAD_STATEID");
    if (share.access === SHARE.none || share.access & ~open.access || share.deny & ~open.deny)
      throw new StateError("INVAL");
    this.#files.setShare(open, share);
    return this.#files.advance(open);
  }

  /** Also releases the locks that were acquired through the open. */
  closeFile(client: Client, file: FileId, stateid: Stateid): void {
    const open = this.#files.resolve(client, stateid, file);
    if (open.kind !== "open") throw new StateError("BAD_STATEID");
    this.#release(open);
  }

  async lock(client: Client, file: FileId, request: LockRequest): Promise<Stateid> {
    const { isWrite, isReclaim, onAvailable } = request;
    const range = parseRange(request);
    // Refuse an invalid request before it changes the record.
    this.#findLockOwner(client, file, request);
    return await this.#admit(client, file.fileSystem, LEVEL.lock, isReclaim, () => {
      const { open, owner } = this.#findLockOwner(client, file, request);
      if (!isReclaim) this.clients.checkGrace(file.fileSystem, LEVEL.lock);
      this.clients.checkRoom(client, entriesOf(owner) + MAX_RANGES_ADDED);
      const lock = { client, owner, range, isWrite };
      const conflicts = this.#files.findLockConflicts(open.fileKey, lock);
      const conflict =
        this.#findLiveConflict(client, conflicts, isReclaim) ??
        (onAvailable && this.#queue.findReservation(open.fileKey, lock));
      if (conflict !== undefined) {
        if (onAvailable !== undefined) this.#queue.add(open, lock, onAvailable);
        throw deniedBy(conflict);
      }
      const state = open.locks?.get(owner) ?? this.#files.addLockState(open, owner);
      this.#files.setLock(state, range, isWrite ? "write" : "read");
      this.#queue.remove(open, owner);
      return this.#files.advance(state);
    });
  }

  /** Throws DENIED if the lock would conflict. */
  async testLock(client: Client, file: FileId, query: LockQuery): Promise<void> {
    const { owner, isWrite } = query;
    const lock = { client, owner, range: parseRange(query), isWrite };
    if (!client.hasCompletedReclaim) throw new StateError("GRACE");
    await this.clients.hold(client, () => {
      client.checkAlive();
      this.clients.checkGrace(file.fileSystem, LEVEL.lock);
      const conflicts = this.#files.findLockConflicts(fileKeyOf(file), lock);
      const conflict = this.#findLiveConflict(client, conflicts);
      if (conflict !== undefined) throw deniedBy(conflict);
    });
  }

  unlock(client: Client, file: FileId, stateid: Stateid, bytes: ByteRange): Stateid {
    const state = this.#files.resolve(client, stateid, file);
    if (state.kind !== "lock") throw new StateError("BAD_STATEID");
    const range = parseRange(bytes);
    if (state.read.isSplitBy(range) || state.write.isSplitBy(range))
      this.clients.checkRoom(client, 1);
    this.#files.setLock(state, range, "unlocked");
    this.#queue.notify(state.fileKey);
    return this.#files.advance(state);
  }

  /** One COMPOUND can test thousands of stateids, and an exception for each would be too slow. */
  testStateid(client: Client, stateid: Stateid): "OK" | StateErrorCode {
    client.checkAlive();
    const found = this.#files.validate(client, stateid);
    return typeof found === "string" ? found : "OK";
  }

  freeStateid(client: Client, stateid: Stateid): void {
    const state = this.#files.resolve(client, stateid);
    if (state.kind === "open" || countRanges(state) > 0) throw new StateError("LOCKS_HELD");
    this.#files.removeLockState(state);
  }

  /**
   * Runs a read or write if the stateid permits it. `isOpen` tells the operation that the caller's
   * permission for this access was checked at OPEN.
   */
  runIo<T>(
    client: Client,
    file: FileId,
    stateid: Stateid,
    access: number,
    operation: (isOpen: boolean) => Promise<T>,
  ): Promise<T> {
    return this.clients.hold(client, () => {
      client.checkAlive();
      const state = isAnonymous(stateid) ? undefined : this.#files.resolve(client, stateid, file);
      const open = state?.kind === "lock" ? state.open : state;
      const isOpen = open !== undefined && (open.access & access) !== 0;
      if (!isOpen) {
        // A write-only open may read, because clients fill partial pages before they write them.
        if (open !== undefined && access !== SHARE.read) throw new StateError("OPENMODE");
        this.clients.checkGrace(file.fileSystem, LEVEL.deny);
        const conflicts = this.#files.findShareConflicts(file, { access, deny: SHARE.none }, open);
        if (this.#findLiveConflict(client, conflicts)) throw new StateError("LOCKED");
      }
      return client.run(() => operation(isOpen));
    });
  }

  /** Whether a file must outlive its last link. After `close`, the next server decides. */
  isRetained(fileSystem: string, ino: number): boolean {
    const { closed, grace } = this.clients;
    return closed.aborted || this.#files.isOpen({ fileSystem, ino }) || grace.retains(fileSystem);
  }

  /** Discards all state in a file system. Once this resolves, no client can reclaim any of it. */
  async dropFileSystem(fileSystem: string): Promise<void> {
    const clients = this.clients.list();
    for (const client of clients) {
      const usage = client.usages.get(fileSystem);
      if (usage === undefined) continue;
      if (usage.ranges > 0 || usage.denyingOpens > 0) client.revokedFileSystems.add(fileSystem);
      for (const open of this.#files.listOpens(client)) {
        if (open.file.fileSystem !== fileSystem) continue;
        this.#files.removeOpen(open);
        this.#queue.remove(open);
      }
      this.clients.grace.remove(client, fileSystem);
      client.dropUsage(fileSystem);
    }
    const recorded = clients.filter((client) => client.mayBeRecordedIn(fileSystem));
    await Promise.all(recorded.map((client) => client.syncRecord()));
  }

  list(filter: ClientFilter): ClientListing {
    return listClients(this.clients.list(), this.#files, filter);
  }

  /** Takes the `id` of a listed client. Returns false if there is no such client. */
  evict(id: string): Promise<boolean> {
    return this.clients.evict(id);
  }

  /** Refuses all further requests. The records remain, so clients can reclaim from a successor. */
  close(): void {
    this.clients.close();
  }

  async #admitOpen<T>(
    client: Client,
    fileSystem: string,
    { access, deny, isReclaim }: OpenRequest,
    grant: (usage: Usage) => T,
  ): Promise<T> {
    if (access === SHARE.none || (access | deny) & ~SHARE.both) throw new StateError("INVAL");
    const [level, conflictingLevel] =
      deny === SHARE.none ? [LEVEL.open, LEVEL.deny] : [LEVEL.deny, LEVEL.open];
    return await this.#admit(client, fileSystem, level, isReclaim, (usage) => {
      if (!isReclaim) this.clients.checkGrace(fileSystem, conflictingLevel);
      return grant(usage);
    });
  }

  /** Calls `grant` at a time when the client's stored record covers `level` (invariant F11). */
  async #admit<T>(
    client: Client,
    fileSystem: string,
    level: number,
    isReclaim: boolean,
    grant: (usage: Usage) => T,
  ): Promise<T> {
    const raiseLevel = (): Usage => {
      // A new record would let the client reclaim the revoked locks after a failover.
      if (client.revokedFileSystems.has(fileSystem))
        this.clients.expire(client, "it lost locks when a file system moved to another group");
      client.checkAlive();
      const usage = client.usages.get(fileSystem);
      if (isReclaim && (usage?.reclaimLevel ?? LEVEL.none) < level)
        throw new StateError("NO_GRACE");
      // A client gets no new record until it has given up the state that it could not reclaim.
      if (!isReclaim && !client.hasCompletedReclaim) throw new StateError("GRACE");
      if (usage === undefined) {
        if (client.usages.size >= MAX_FILE_SYSTEMS_PER_CLIENT) throw new StateError("NOSPC");
        this.clients.checkRoom(client, 1);
      }
      return client.use(fileSystem, level);
    };
    while (raiseLevel().savedLevel < level) await client.syncRecord();
    return await this.clients.hold(client, () => {
      const usage = raiseLevel();
      // The file system was dropped while the call was held.
      if (usage.savedLevel < level) throw new StateError("DELAY");
      return grant(usage);
    });
  }

  #findLockOwner(client: Client, file: FileId, { stateid, newOwner, isWrite }: LockRequest) {
    const state = this.#files.resolve(client, stateid, file);
    if (state.kind !== (newOwner === undefined ? "lock" : "open"))
      throw new StateError("BAD_STATEID");
    const open = state.kind === "lock" ? state.open : state;
    if ((open.access & (isWrite ? SHARE.write : SHARE.read)) === 0)
      throw new StateError("OPENMODE");
    return { open, owner: newOwner ?? state.owner };
  }

  /**
   * Returns a conflict with a client whose lease is valid. If only lapsed clients conflict, this
   * expires them and throws DELAY, because their state stands until the expiry is durable.
   */
  #findLiveConflict<C extends Open | Lock>(
    { identity: { host } }: Client,
    conflicts: Iterable<C>,
    isReclaim = false,
  ) {
    if (this.#comparisons.findShortage(host, 1)) throw new StateError("DELAY");
    const { comparisons } = this.#files;
    const lapsed: Client[] = [];
    try {
      for (const conflict of conflicts) {
        if (isReclaim) throw new StateError("RECLAIM_CONFLICT");
        if (!conflict.client.hasLapsed) return conflict;
        lapsed.push(conflict.client);
      }
    } finally {
      this.#comparisons.charge(host, this.#files.comparisons - comparisons);
    }
    for (const client of lapsed)
      this.clients.expire(client, "its lease has expired, and another client needs a file");
    if (lapsed.length > 0) throw new StateError("DELAY");
    return undefined;
  }

  #release(open: Open): void {
    const { fileSystem, ino } = open.file;
    this.#files.removeOpen(open);
    this.#queue.remove(open);
    if (!this.isRetained(fileSystem, ino)) this.#options.onReleased(fileSystem, ino);
  }
}

/** The READ bypass stateid, which has all bits set, is treated like the anonymous one. */
function isAnonymous({ seqid, other }: Stateid): boolean {
  if (seqid === 0) return other.every((byte) => byte === 0);
  return seqid === 0xffff_ffff && other.every((byte) => byte === 0xff);
}

function deniedBy({ client, owner, range, isWrite }: Lock): StateError {
  return new StateError("DENIED", { clientId: client.id, owner, isWrite, ...toByteRange(range) });
}
