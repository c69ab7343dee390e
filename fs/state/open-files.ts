/** Stores opens and locks, and accounts for them. The state table decides what may be granted. */
import type { Client, Usage } from "./client.ts";
import { MultiMap } from "./collections.ts";
import { type Range, RangeSet } from "./range-set.ts";
import { type FileId, SHARE, type Share, StateError, type Stateid } from "./types.ts";

/** A stateid's `other` field is a prefix that is unique to the table, followed by a serial number. */
export const STATEID_PREFIX_SIZE = 6;
const SERIAL_SIZE = 6;
const MAX_SEQID = 2 ** 32 - 1;
const OWNER_BYTES_PER_ENTRY = 256;

interface OwnedState {
  readonly serial: number;
  readonly client: Client;
  readonly file: FileId;
  readonly fileKey: string;
  readonly owner: string;
  seqid: number;
}

/** All opens of one file by one open owner. */
export interface Open extends OwnedState {
  readonly kind: "open";
  readonly usage: Usage;
  access: number;
  deny: number;
  /** Keyed by lock owner. */
  locks: Map<string, LockState> | undefined;
}

/** The locks that one lock owner has acquired through one open. */
export interface LockState extends OwnedState {
  readonly kind: "lock";
  readonly open: Open;
  readonly read: RangeSet;
  readonly write: RangeSet;
}

/** A lock that is held or requested. */
export interface Lock {
  readonly client: Client;
  readonly owner: string;
  readonly range: Range;
  readonly isWrite: boolean;
}

export function fileKeyOf({ fileSystem, ino }: FileId): string {
  return `${fileSystem}/${ino}`;
}

/** Returns the number of entries that the state of this owner counts as. */
export function entriesOf(owner: string): number {
  return 1 + Math.floor(owner.length / OWNER_BYTES_PER_ENTRY);
}

export function countRanges({ read, write }: LockState): number {
  return read.ranges.length + write.ranges.length;
}

export function isSameOwner(left: Lock | LockState, right: Lock): boolean {
  return left.client === right.client && left.owner === right.owner;
}

export class OpenFiles {
  readonly counts = { opens: 0, locks: 0 };
  /** The number of opens and lock states that all conflict searches have examined. */
  comparisons = 0;
  readonly #prefix: Uint8Array;
  readonly #bySerial = new Map<number, Open | LockState>();
  /** Keyed by file, then by client and open owner. */
  readonly #byFile = new Map<string, Map<string, Open>>();
  readonly #byClient = new MultiMap<Client, Open>();
  readonly #denying = new MultiMap<string, Open>();
  /** The lock states of each file that have at least one range. */
  readonly #locking = new MultiMap<string, LockState>();
  #lastSerial = 0;

  constructor(stateidPrefix: Uint8Array) {
    this.#prefix = stateidPrefix;
  }

  isOpen(file: FileId): boolean {
    return this.#byFile.has(fileKeyOf(file));
  }

  listOpens(client: Client): ReadonlySet<Open> {
    return this.#byClient.get(client);
  }

  findOpen(client: Client, file: FileId, owner: string): Open | undefined {
    return this.#byFile.get(fileKeyOf(file))?.get(client.key + owner);
  }

  resolve(client: Client, stateid: Stateid, file?: FileId): Open | LockState {
    client.checkAlive();
    const found = this.validate(client, stateid, file);
    if (typeof found === "string") throw new StateError(found);
    return found;
  }

  /** Returns the state or an error code (RFC 8881, section 8.2.4). A seqid of 0 means the current one. */
  validate(client: Client, { seqid, other }: Stateid, file?: FileId) {
    const serial = other.subarray(STATEID_PREFIX_SIZE).reduce((sum, byte) => sum * 256 + byte, 0);
    const isOurs = this.#prefix.every((byte, index) => other[index] === byte);
    const state = isOurs ? this.#bySerial.get(serial) : undefined;
    if (state?.client !== client) return "BAD_STATEID";
    if (file && (file.ino !== state.file.ino || file.fileSystem !== state.file.fileSystem))
      return "BAD_STATEID";
    if (seqid === 0 || seqid === state.seqid) return state;
    // The signed 32-bit difference allows for wraparound.
    return ((seqid - state.seqid) | 0) < 0 ? "OLD_STATEID" : "BAD_STATEID";
  }

  /** Increments the seqid and returns the new stateid. */
  advance(state: Open | LockState): Stateid {
    state.seqid = (state.seqid % MAX_SEQID) + 1;
    const other = Buffer.alloc(STATEID_PREFIX_SIZE + SERIAL_SIZE);
    other.set(this.#prefix);
    other.writeUIntBE(state.serial, STATEID_PREFIX_SIZE, SERIAL_SIZE);
    return { seqid: state.seqid, other };
  }

  *findShareConflicts(file: FileId, { access, deny }: Share, own?: Open): Iterable<Open> {
    const key = fileKeyOf(file);
    const opens = deny === SHARE.none ? this.#denying.get(key) : this.#byFile.get(key)?.values();
    for (const open of opens ?? []) {
      this.comparisons += 1;
      if (open !== own && (open.deny & access || open.access & deny)) yield open;
    }
  }

  /** Yields one conflicting lock for each lock state that has any. */
  *findLockConflicts(fileKey: string, wanted: Lock): Iterable<Lock> {
    for (const state of this.#locking.get(fileKey)) {
      this.comparisons += 1;
      if (isSameOwner(state, wanted)) continue;
      const { client, owner } = state;
      const written = state.write.findOverlap(wanted.range);
      const range = written ?? (wanted.isWrite ? state.read.findOverlap(wanted.range) : undefined);
      if (range !== undefined) yield { client, owner, range, isWrite: written !== undefined };
    }
  }

  addOpen(client: Client, usage: Usage, { fileSystem, ino }: FileId, owner: string): Open {
    const file = { fileSystem, ino };
    const fileKey = fileKeyOf(file);
    const open: Open = {
      kind: "open",
      serial: ++this.#lastSerial,
      seqid: 0,
      client,
      usage,
      file,
      fileKey,
      owner,
      access: SHARE.none,
      deny: SHARE.none,
      locks: undefined,
    };
    const opens = this.#byFile.get(fileKey) ?? new Map<string, Open>();
    this.#byFile.set(fileKey, opens.set(client.key + owner, open));
    this.#bySerial.set(open.serial, open);
    this.#byClient.add(client, open);
    this.counts.opens += 1;
    usage.opens += 1;
    client.charge(entriesOf(owner));
    return open;
  }

  setShare(open: Open, { access, deny }: Share): void {
    open.usage.denyingOpens += Math.sign(deny) - Math.sign(open.deny);
    open.access = access;
    open.deny = deny;
    if (deny === SHARE.none) this.#denying.delete(open.fileKey, open);
    else this.#denying.add(open.fileKey, open);
  }

  /** Also removes the locks that were acquired through the open. */
  removeOpen(open: Open): void {
    const { client, fileKey, owner } = open;
    for (const state of open.locks?.values() ?? []) this.removeLockState(state);
    this.setShare(open, { access: SHARE.none, deny: SHARE.none });
    const opens = this.#byFile.get(fileKey);
    if (opens?.delete(client.key + owner) && opens.size === 0) this.#byFile.delete(fileKey);
    this.#bySerial.delete(open.serial);
    this.#byClient.delete(client, open);
    this.counts.opens -= 1;
    open.usage.opens -= 1;
    client.charge(-entriesOf(owner));
  }

  addLockState(open: Open, owner: string): LockState {
    const { client, file, fileKey } = open;
    const state: LockState = {
      kind: "lock",
      serial: ++this.#lastSerial,
      seqid: 0,
      client,
      file,
      fileKey,
      owner,
      open,
      read: new RangeSet(),
      write: new RangeSet(),
    };
    open.locks ??= new Map();
    open.locks.set(owner, state);
    this.#bySerial.set(state.serial, state);
    open.usage.lockOwners += 1;
    client.charge(entriesOf(owner));
    return state;
  }

  /** Replaces the owner's locks within the range, as in POSIX. */
  setLock(state: LockState, range: Range, mode: "read" | "write" | "unlocked"): void {
    const before = countRanges(state);
    state.read.remove(range);
    state.write.remove(range);
    if (mode !== "unlocked") state[mode].add(range);
    this.#chargeRanges(state, countRanges(state) - before);
    if (countRanges(state) === 0) this.#locking.delete(state.fileKey, state);
    else this.#locking.add(state.fileKey, state);
  }

  removeLockState(state: LockState): void {
    this.#chargeRanges(state, -countRanges(state));
    this.#locking.delete(state.fileKey, state);
    this.#bySerial.delete(state.serial);
    state.open.locks?.delete(state.owner);
    state.open.usage.lockOwners -= 1;
    state.client.charge(-entriesOf(state.owner));
  }

  #chargeRanges({ client, open }: LockState, count: number): void {
    this.counts.locks += count;
    open.usage.ranges += count;
    client.charge(count);
  }
}
