/** Sessions and their slots (RFC 8881, section 2.10). They end with their client or state table. */
import { Waiters } from "../../cluster/base/waiters.ts";
import { isPrivileged } from "../nfs/access.ts";
import type { Export } from "../nfs/exports.ts";
import type { FileIdentity } from "../nfs/file-identity.ts";
import { MAX_RECORD_SIZE } from "../rpc/connection.ts";
import type { Peer } from "../rpc/service.ts";
import type { Client } from "../state/client.ts";
import { HostBudget } from "../state/collections.ts";
import type { ByteString } from "../store/schema.ts";
import { BackChannel } from "./back-channel.ts";
import {
  type ChannelLimits,
  type LockNotice,
  MAX_OPERATIONS,
  type Result,
  SESSION_ID_SIZE,
  type Stateid,
} from "./protocol.ts";
import { type Status, StatusError } from "./status.ts";

/** A further session replaces the client's oldest. */
export const MAX_SESSIONS_PER_CLIENT = 4;
export const MAX_SLOTS_PER_SESSION = 64;
/** A session gets this many slots even if MAX_SLOTS are in use. */
const MIN_SLOTS_PER_SESSION = 2;
export const MAX_CACHED_SIZE = 2_048;
const MAX_SLOTS = 32_768;
/** A new session gets at most this fraction of the slots that are available to its host. */
const SESSION_SHARE = 1 / 256;
const HOST_SHARE = 1 / 8;
/** Lock notifications stay queued for as long as a client does not answer them. */
export const NOTICE_LIMITS = { max: 16_384, maxPerHost: 1_024, reservePerHost: 64 };

/** The target of a verified handle. The root directory has no export. */
export interface FileReference extends FileIdentity {
  readonly exported: Export | undefined;
  /** The current stateid, which is saved and cleared together with the handle. */
  readonly stateid?: Stateid;
}

/** How far a COMPOUND has run. A retry continues from here (invariant F13). */
export interface Progress {
  readonly status: Status;
  readonly resultCount: number;
  /** The encoded results after that of SEQUENCE. Unlike a view, a string retains no other memory. */
  readonly results: ByteString;
  readonly current: FileReference | undefined;
  readonly saved: FileReference | undefined;
}

/** The latest request on a slot. */
export interface SlotRequest {
  readonly sequence: number;
  /** Tells a retry from a different request with the same sequence number. */
  readonly digest: bigint;
  phase: "new" | "running" | "interrupted" | "finished";
  /** Undefined if the request has changed nothing, so that a retry can start over. */
  progress: Progress | "uncached" | undefined;
  /** The signal of the connection on which the request has had to wait for a PG. */
  parkedOn?: AbortSignal;
}

export class Session {
  readonly id: string;
  readonly client: Client;
  readonly limits: ChannelLimits;
  readonly backChannel: BackChannel;
  /** Woken when a request stops running. */
  readonly stopped = new Waiters();
  readonly #slots: (SlotRequest | undefined)[] = [];

  constructor(id: string, client: Client, limits: ChannelLimits, backChannel: BackChannel) {
    this.id = id;
    this.client = client;
    this.limits = limits;
    this.backChannel = backChannel;
  }

  isRunning(slot: number): boolean {
    return this.#slots[slot]?.phase === "running";
  }

  countParked(): number {
    return this.#slots.filter(
      (each) => each?.phase !== "finished" && each?.parkedOn?.aborted === false,
    ).length;
  }

  /** Returns a new request, or the slot's latest one for a retry. The slot must not be running. */
  accept(slot: number, sequence: number, digest: bigint): SlotRequest {
    if (slot >= this.limits.slotCount) throw new StatusError("BADSLOT");
    const latest = this.#slots[slot];
    if (sequence === latest?.sequence) {
      if (digest !== latest.digest) throw new StatusError("SEQ_FALSE_RETRY");
      return latest;
    }
    if (sequence !== ((latest?.sequence ?? 0) + 1) >>> 0) throw new StatusError("SEQ_MISORDERED");
    const request: SlotRequest = { sequence, digest, phase: "new", progress: undefined };
    this.#slots[slot] = request;
    return request;
  }
}

interface ClientSessions {
  /** Oldest first. */
  readonly sessions: Set<Session>;
  /** The reply to the latest CREATE_SESSION, for a retry. */
  lastCreated?: Result<"createSession">;
}

export class SessionTable {
  readonly #randomBytes: (size: number) => Uint8Array;
  readonly #byId = new Map<string, Session>();
  readonly #byClient = new WeakMap<Client, ClientSessions>();
  readonly #slotCountByHost = new Map<string, number>();
  readonly #notices = new HostBudget(NOTICE_LIMITS);
  #slotCount = 0;

  constructor(randomBytes: (size: number) => Uint8Array) {
    this.#randomBytes = randomBytes;
  }

  /** Only the host that created a session can use it. */
  find(id: string, peer: Peer): Session {
    const session = this.#byId.get(id);
    if (session === undefined || !isSameOrigin(session.client, peer))
      throw new StatusError("BADSESSION");
    return session;
  }

  entryOf(client: Client): ClientSessions {
    let entry = this.#byClient.get(client);
    if (entry === undefined) {
      const sessions = new Set<Session>();
      entry = { sessions };
      this.#byClient.set(client, entry);
      client.ended.addEventListener("abort", () => {
        for (const session of sessions) this.destroy(session);
      });
    }
    return entry;
  }

  create(client: Client, requested: ChannelLimits, minorVersion: number): Session {
    if (client.ended.aborted) throw new StatusError("STALE_CLIENTID");
    const { sessions } = this.entryOf(client);
    for (const oldest of sessions)
      if (sessions.size >= MAX_SESSIONS_PER_CLIENT) this.destroy(oldest);
    const limits = {
      headerPadding: 0,
      maxRequestSize: Math.min(requested.maxRequestSize, MAX_RECORD_SIZE),
      maxResponseSize: Math.min(requested.maxResponseSize, MAX_RECORD_SIZE),
      maxCachedSize: Math.min(requested.maxCachedSize, requested.maxResponseSize, MAX_CACHED_SIZE),
      maxOperations: Math.min(requested.maxOperations, MAX_OPERATIONS),
      slotCount: Math.min(requested.slotCount, this.#offerSlots(client.identity.host)),
      rdmaDepth: [],
    };
    const id = String.fromCharCode(...this.#randomBytes(SESSION_ID_SIZE));
    const backChannel = new BackChannel(id, minorVersion, client.identity.host, this.#notices);
    const session = new Session(id, client, limits, backChannel);
    this.#byId.set(id, session);
    sessions.add(session);
    this.#adjustCounts(session, 1);
    return session;
  }

  destroy(session: Session): void {
    this.#byId.delete(session.id);
    session.backChannel.discardNotices();
    this.entryOf(session.client).sessions.delete(session);
    this.#adjustCounts(session, -1);
  }

  notifyLock(client: Client, notice: LockNotice): void {
    const channels = [...this.entryOf(client).sessions].map(({ backChannel }) => backChannel);
    channels.findLast(({ isBound }) => isBound)?.notify(notice);
  }

  #offerSlots(host: string): number {
    const own = this.#slotCountByHost.get(host) ?? 0;
    const available = MAX_SLOTS - (this.#slotCount - own) - own / HOST_SHARE;
    const share = Math.floor(available * SESSION_SHARE);
    return Math.max(MIN_SLOTS_PER_SESSION, Math.min(share, MAX_SLOTS_PER_SESSION));
  }

  #adjustCounts({ client, limits }: Session, sign: number): void {
    const { host } = client.identity;
    const count = (this.#slotCountByHost.get(host) ?? 0) + sign * limits.slotCount;
    if (count === 0) this.#slotCountByHost.delete(host);
    else this.#slotCountByHost.set(host, count);
    this.#slotCount += sign * limits.slotCount;
    client.sessionCount += sign;
  }
}

function isSameOrigin({ identity }: Client, peer: Peer): boolean {
  return identity.host === peer.host && identity.isPrivileged === isPrivileged(peer);
}
