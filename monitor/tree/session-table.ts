/**
 * The replicated session table.
 *
 * Each session records the connection allowed to write for it and that connection's last sequence
 * number, so that resent requests are applied once and in order (invariant M4). Deadlines are not
 * replicated: the leader tracks them and proposes expiry.
 */
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { addHash, type DigestSum, type Hasher, subtractHash } from "./digest.ts";
import { grownCapacityLog2, MIN_EPHEMERALS_LOG2 } from "./java-order.ts";
import type { ZnodeId } from "./znode.ts";

/** Maximum sessions. At the limit, createSession fails with SYSTEMERROR. */
export const MAX_SESSIONS = 1_000_000;

export type SessionId = number;

/** Identifies a client connection: the server's random process id and its connection counter. */
export interface ConnectionRef {
  readonly serverId: number;
  readonly connection: number;
}

export interface Session {
  readonly id: SessionId;
  readonly password: Uint8Array;
  /** The connection that created the session, which makes createSession idempotent. */
  readonly creator: ConnectionRef;
  timeoutMs: number;
  serverId: number;
  connection: number;
  lastSequence: number;
  /**
   * Log2 of the capacity of ZooKeeper's HashSet of the ephemeral paths (see java-order.ts), or 0 if
   * the session has never had one.
   */
  ephemeralsLog2: number;
  readonly ephemerals: Set<ZnodeId>;
}

export class SessionTable {
  readonly #sessions = new Map<SessionId, Session>();
  readonly #byCreator = new Map<string, Session>();
  /** Each session's contribution to the digest. */
  readonly #hashes = new Map<SessionId, DigestSum>();
  readonly #dirty = new Set<SessionId>();
  readonly #sum: DigestSum;
  readonly #hasher: Hasher;

  /** Maintains the sessions' share of the tree digest in `sum`. */
  constructor(sum: DigestSum, hasher: Hasher) {
    this.#sum = sum;
    this.#hasher = hasher;
  }

  get count(): number {
    return this.#sessions.size;
  }

  find(id: SessionId): Session | undefined {
    return this.#sessions.get(id);
  }

  findByCreator(creator: ConnectionRef): Session | undefined {
    return this.#byCreator.get(connectionKey(creator));
  }

  all(): IterableIterator<Session> {
    return this.#sessions.values();
  }

  add(session: Session): void {
    assert(!this.#sessions.has(session.id), "duplicate session id");
    this.#sessions.set(session.id, session);
    this.#byCreator.set(connectionKey(session.creator), session);
    this.#hashes.set(session.id, { a: 0, b: 0 });
    this.#rehash(session);
  }

  /** The session's ephemeral znodes must already be deleted. */
  remove(session: Session): void {
    assert(
      session.ephemerals.size === 0,
      "cannot remove a session that still owns ephemeral znodes",
    );
    subtractHash(this.#sum, this.#hashOf(session));
    this.#hashes.delete(session.id);
    this.#sessions.delete(session.id);
    const creatorKey = connectionKey(session.creator);
    if (this.#byCreator.get(creatorKey) === session) this.#byCreator.delete(creatorKey);
    this.#dirty.add(session.id);
  }

  move(session: Session, { serverId, connection }: ConnectionRef, timeoutMs: number): void {
    session.serverId = serverId;
    session.connection = connection;
    session.lastSequence = 0;
    session.timeoutMs = timeoutMs;
    this.#rehash(session);
  }

  setLastSequence(session: Session, sequence: number): void {
    session.lastSequence = sequence;
    this.#rehash(session);
  }

  addEphemeral(session: Session, id: ZnodeId): void {
    session.ephemerals.add(id);
    const { size } = session.ephemerals;
    this.setEphemeralsLog2(
      session,
      grownCapacityLog2(session.ephemeralsLog2, size, MIN_EPHEMERALS_LOG2),
    );
  }

  setEphemeralsLog2(session: Session, log2: number): void {
    if (log2 === session.ephemeralsLog2) return;
    session.ephemeralsLog2 = log2;
    this.#rehash(session);
  }

  /** Returns the ids of sessions changed or removed since the last call. */
  takeDirty(): SessionId[] {
    const dirtyIds = [...this.#dirty];
    this.#dirty.clear();
    return dirtyIds;
  }

  #rehash(session: Session): void {
    const hash = this.#hashOf(session);
    subtractHash(this.#sum, hash);
    const hasher = this.#hasher;
    hasher.reset();
    hasher.word(SESSION_HASH_TAG);
    hasher.number(session.id);
    hasher.bytes(session.password);
    hasher.number(session.creator.serverId);
    hasher.word(session.creator.connection);
    hasher.number(session.timeoutMs);
    hasher.number(session.serverId);
    hasher.word(session.connection);
    hasher.number(session.lastSequence);
    hasher.word(session.ephemeralsLog2);
    hasher.finish();
    hash.a = hasher.a;
    hash.b = hasher.b;
    addHash(this.#sum, hash);
    this.#dirty.add(session.id);
  }

  #hashOf({ id }: Session): DigestSum {
    return assertDefined(this.#hashes.get(id), "the session's hash");
  }
}

/** Distinguishes session hashes from znode hashes. */
const SESSION_HASH_TAG = 0x73;

function connectionKey({ serverId, connection }: ConnectionRef): string {
  return `${serverId}:${connection}`;
}
