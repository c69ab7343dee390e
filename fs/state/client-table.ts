/**
 * Registers, confirms and expires clients (RFC 8881, sections 8.3, 8.4 and 18.35).
 *
 * An owner ID identifies a client only together with its host, because cloned machines share their
 * owner IDs. A client keeps its state after its lease has run out, until a request conflicts with it.
 */
import { equalBytes, toHex } from "../../cluster/base/bytes.ts";
import { ClusterError, messageOf } from "../../cluster/base/error.ts";
import { pause, Waiters } from "../../cluster/base/waiters.ts";
import { tryDecode } from "../../cluster/wire/codec.ts";
import { Client, type ClientContext } from "./client.ts";
import { clientRecord, MAX_CLIENTS, type StoredRecords } from "./client-records.ts";
import { HostBudget, MultiMap, toKey } from "./collections.ts";
import { Grace } from "./grace.ts";
import { ServiceClock } from "./service-clock.ts";
import { type ClientIdentity, type Origin, StateError, type StateOptions } from "./types.ts";

export const CLIENT_LIMITS = { max: MAX_CLIENTS, maxPerHost: 1_024, reservePerHost: 4 };
/** An entry is an open, a lock owner, a locked range, a queued lock or a recorded file system. */
const ENTRY_LIMITS = { max: 262_144, maxPerHost: 65_536, reservePerHost: 1_024 };
export const MAX_ENTRIES_PER_CLIENT = 49_152;
/** A silent client is expired after this time even if no request conflicts with its state. */
export const MAX_IDLE_MS = 15 * 60_000;

export const MAX_HOLD_MS = 5_000;
/** Each held call occupies one of the client's session slots. */
const MAX_HELD_CALLS_PER_CLIENT = 8;
const HOLD_POLL_MS = 200;
const DELETE_RETRY_MS = 1_000;

export interface ClientEvents {
  /** A lease has run out, so the client's locks are available to others. */
  readonly onLapse: (client: Client) => void;
  /** The client's record is deleted. Its opens and locks must be released. */
  readonly onRemove: (client: Client) => void;
  readonly onTick: () => void;
}

export class ClientTable {
  readonly grace: Grace;
  /** The number of clients that have lost state by expiry, eviction or reboot. */
  expiredCount = 0;
  readonly #options: StateOptions;
  readonly #events: ClientEvents;
  readonly #context: ClientContext;
  readonly #closed = new AbortController();
  readonly #changed = new Waiters();
  readonly #budget = new HostBudget(CLIENT_LIMITS);
  readonly #byId = new Map<bigint, Client>();
  readonly #byOwner = new MultiMap<string, Client>();
  readonly #byIncarnation = new MultiMap<string, Client>();
  readonly #removals = new Map<Client, Promise<void>>();
  /** The clients whose leases had run out at the last tick. */
  readonly #lapsed = new Set<Client>();
  readonly #corruptKeys: string[] = [];

  constructor(options: StateOptions, stored: StoredRecords, events: ClientEvents) {
    const time = new ServiceClock(options);
    const entries = new HostBudget(ENTRY_LIMITS);
    this.#options = options;
    this.#events = events;
    this.#context = { store: options.store, time, entries, closed: this.closed };
    this.grace = new Grace(options.onReleased);
    for (const [key, value] of stored) this.#restore(key, value);
    this.grace.hasUnknownClients = this.#corruptKeys.length > 0;
    if (this.grace.hasUnknownClients)
      options.log.warn("NFS client records are missing or corrupt; some clients may lose locks");
    void time.run(() => this.#tick(), this.closed);
  }

  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Returns the clients that are confirmed or recorded. */
  list(): Client[] {
    return [...this.#byId.values()].filter(isEstablished);
  }

  exchangeId(identity: ClientIdentity, isUpdate: boolean): Client {
    this.closed.throwIfAborted();
    const known = [...this.#byOwner.get(ownerKeyOf(identity))];
    const current = known.find((client) => isEstablished(client) && !client.ended.aborted);
    const isSamePrincipal = current?.identity.principal === identity.principal;
    const isSameBoot = current && equalBytes(current.identity.verifier, identity.verifier);
    if (isUpdate) {
      if (!current?.isConfirmed) throw new StateError("NOENT");
      if (!isSameBoot) throw new StateError("NOT_SAME");
      if (!isSamePrincipal) throw new StateError("PERM");
    }
    if (isSameBoot && isSamePrincipal) return current;
    if (current !== undefined && !isSamePrincipal) {
      if (current.isBusy && !current.hasLapsed) throw new StateError("CLID_INUSE");
      this.expire(current, "another user has taken over its owner ID");
    }
    for (const client of known) if (!isEstablished(client)) this.expire(client, "it was replaced");
    const moved = known.some(isEstablished) ? undefined : this.#followMove(identity);
    if (moved !== undefined) return moved;
    if (!this.#makeRoom(identity.host, () => this.#budget.findShortage(identity.host, 1)))
      throw new StateError("DELAY");
    return this.#create(identity, this.#options.leaseMs());
  }

  /** Treats the clients of other hosts as unknown, because LOCK results reveal their IDs. */
  find(id: bigint, origin: Origin): Client {
    const client = this.#byId.get(id);
    if (client === undefined || client.ended.aborted) throw new StateError("STALE_CLIENTID");
    const { host, isPrivileged } = client.identity;
    if (host !== origin.host || isPrivileged !== origin.isPrivileged)
      throw new StateError("STALE_CLIENTID");
    return client;
  }

  /** Called for each CREATE_SESSION. The first one expires the client's previous incarnation. */
  async confirm(client: Client, origin: Origin): Promise<void> {
    if (!client.isConfirmed && client.identity.principal !== origin.principal)
      throw new StateError("CLID_INUSE");
    client.renew();
    await this.hold(client, () => {
      if (this.find(client.id, origin).isConfirmed) return;
      const incarnations = this.#byOwner.get(ownerKeyOf(client.identity));
      for (const other of incarnations) if (other !== client) this.expire(other, "it has rebooted");
      if (incarnations.size > 1) throw new StateError("DELAY");
      client.isConfirmed = true;
      client.leaseMs = this.#options.leaseMs();
    });
    const clones = [...this.#byIncarnation.get(incarnationKeyOf(client.identity))];
    if (clones.length > 1) for (const clone of clones) clone.isPinned = true;
    await Promise.all(clones.map((clone) => clone.syncRecord()));
    this.find(client.id, origin).renew();
  }

  async destroy(client: Client): Promise<void> {
    if (client.isBusy) throw new StateError("CLIENTID_BUSY");
    this.expire(client, "it has unmounted");
    await this.#removals.get(client);
  }

  completeReclaim(client: Client): void {
    client.checkAlive();
    if (client.hasCompletedReclaim) throw new StateError("COMPLETE_ALREADY");
    client.hasCompletedReclaim = true;
    this.#endGrace(client);
  }

  /** Resolves once the client's locks are released. Returns false if the key is unknown. */
  async evict(key: string): Promise<boolean> {
    const client = this.list().find((candidate) => candidate.key === key);
    if (client === undefined) return false;
    this.expire(client, "an administrator has evicted it");
    await this.#removals.get(client);
    this.closed.throwIfAborted();
    return true;
  }

  /** Refuses the client's calls at once, and releases its state when that is safe. */
  expire(client: Client, reason: string): void {
    if (client.ended.aborted) return;
    if (client.graceMs > 0 || client.entries > client.usages.size) {
      this.expiredCount += 1;
      const name = `NFS client ${client.key} at ${client.identity.host}`;
      this.#options.log.warn(`releasing the opens and locks of ${name}: ${reason}`);
    }
    client.end();
    if (isEstablished(client)) this.#removals.set(client, this.#remove(client));
    else this.#unindex(client);
  }

  /** Throws GRACE if a client may reclaim state of at least this level. */
  checkGrace(fileSystem: string, level: number): void {
    if (this.grace.isRunning(fileSystem, level)) throw new StateError("GRACE");
    const late = this.grace.findReclaimers(fileSystem, level);
    for (const client of late) this.expire(client, "it has not reclaimed them in time");
    if (late.size > 0) throw new StateError("GRACE");
  }

  /** Throws unless the client may use `count` more entries. */
  checkRoom(client: Client, count: number): void {
    const { host } = client.identity;
    if (client.entries + count > MAX_ENTRIES_PER_CLIENT) throw new StateError("NOSPC");
    const findShortage = () => this.#context.entries.findShortage(host, count, client.isInGrace);
    if (!this.#makeRoom(host, findShortage))
      throw new StateError(this.#removals.size > 0 ? "DELAY" : "NOSPC");
  }

  /**
   * Repeats `attempt` for a few seconds while it throws GRACE or DELAY. Linux backs off exponentially
   * on these errors, so it would retry long after the obstacle has gone.
   */
  async hold<T>(client: Client, attempt: () => T | Promise<T>): Promise<T> {
    const { clock } = this.#options;
    const deadlineMs = clock.nowMs() + MAX_HOLD_MS;
    for (;;) {
      try {
        return attempt();
      } catch (error) {
        const mayHold = client.heldCalls < MAX_HELD_CALLS_PER_CLIENT && clock.nowMs() < deadlineMs;
        if (!mayHold || !isTemporary(error)) throw error;
      }
      client.heldCalls += 1;
      await this.#changed.waitWithTimeout(clock, HOLD_POLL_MS);
      client.heldCalls -= 1;
    }
  }

  /** Ends all clients and keeps their records. */
  close(): void {
    this.#closed.abort(new ClusterError("INTERRUPTED", "this NFS server is no longer active"));
    for (const client of this.#byId.values()) client.end();
    this.#changed.wakeAll();
  }

  #restore(key: string, value: Uint8Array): void {
    const record = tryDecode(clientRecord, value);
    if (record === undefined || record.leaseMs === 0) {
      this.#corruptKeys.push(key);
      return;
    }
    const client = this.#create(record, record.leaseMs);
    client.restore(key, record);
    this.grace.add(client);
  }

  #create(identity: ClientIdentity, leaseMs: number): Client {
    const id = BigInt(`0x${toHex(this.#options.randomBytes(8))}`);
    const client = new Client(this.#context, id, identity, leaseMs);
    this.#index(client);
    return client;
  }

  /**
   * Finds a recorded client that has returned from another address, as happens when the route to the
   * new server differs. The verifier proves its identity, because the server never reveals it.
   */
  #followMove(identity: ClientIdentity): Client | undefined {
    const { host } = identity;
    const [client] = this.#byIncarnation.get(incarnationKeyOf(identity));
    if (!client?.isInGrace || client.isConfirmed || client.isPinned) return undefined;
    if (this.#budget.findShortage(host, 1) === "host") return undefined;
    this.#unindex(client);
    client.identity = { ...client.identity, host };
    this.#index(client);
    return client;
  }

  #index(client: Client): void {
    const { identity } = client;
    this.#byId.set(client.id, client);
    this.#byOwner.add(ownerKeyOf(identity), client);
    this.#byIncarnation.add(incarnationKeyOf(identity), client);
    this.#budget.charge(identity.host, 1);
    this.#context.entries.charge(identity.host, client.entries);
  }

  #unindex(client: Client): void {
    const { identity } = client;
    this.#byId.delete(client.id);
    this.#byOwner.delete(ownerKeyOf(identity), client);
    this.#byIncarnation.delete(incarnationKeyOf(identity), client);
    this.#lapsed.delete(client);
    this.#budget.charge(identity.host, -1);
    this.#context.entries.charge(identity.host, -client.entries);
  }

  /** Returns true if there is no shortage. Otherwise expires the lapsed clients that contribute. */
  #makeRoom(host: string, findShortage: () => "host" | "server" | undefined): boolean {
    const shortage = findShortage();
    if (shortage === undefined) return true;
    for (const client of this.#lapsed) {
      if (client.hasLapsed && (shortage === "server" || client.identity.host === host))
        this.expire(client, "its lease has expired, and the server is at a limit");
    }
    return false;
  }

  /** The state is released last, so that the client can neither use nor reclaim it afterwards. */
  async #remove(client: Client): Promise<void> {
    await client.drain();
    await this.#retryDeletion(client.syncRecord);
    if (this.closed.aborted) return;
    this.#events.onRemove(client);
    this.#endGrace(client);
    this.#unindex(client);
    this.#removals.delete(client);
  }

  async #retryDeletion(deleteRecord: () => Promise<void>): Promise<void> {
    const { clock, log } = this.#options;
    for (let attempt = 0; !this.closed.aborted; attempt++) {
      try {
        return await deleteRecord();
      } catch (error) {
        if (attempt === 0) log.warn(`cannot delete an NFS client record: ${messageOf(error)}`);
        await pause(clock, DELETE_RETRY_MS, this.closed);
      }
    }
  }

  #endGrace(client: Client): void {
    client.graceMs = 0;
    for (const fileSystem of client.usages.keys()) this.grace.remove(client, fileSystem);
    this.grace.releaseFiles();
    this.#changed.wakeAll();
  }

  #tick(): void {
    this.#events.onTick();
    for (const client of this.#byId.values()) {
      if (client.ended.aborted) continue;
      client.extendGraceIfStalled();
      client.trimRecord();
      if (!client.hasLapsed) this.#lapsed.delete(client);
      else if (!isEstablished(client) || client.idleMs > MAX_IDLE_MS)
        this.expire(client, "its lease has expired");
      else if (!this.#lapsed.has(client)) {
        this.#lapsed.add(client);
        this.#events.onLapse(client);
      }
    }
    const { store, leaseMs } = this.#options;
    if (this.grace.hasUnknownClients && this.#context.time.nowMs() >= leaseMs()) {
      this.grace.hasUnknownClients = false;
      for (const key of this.#corruptKeys) void this.#retryDeletion(() => store.delete(key));
    }
    this.grace.releaseFiles();
  }
}

function isEstablished(client: Client): boolean {
  return client.isConfirmed || client.graceMs > 0;
}

function isTemporary(error: unknown): boolean {
  return error instanceof StateError && (error.code === "GRACE" || error.code === "DELAY");
}

function ownerKeyOf({ host, isPrivileged, ownerId }: ClientIdentity): string {
  return `${host}/${isPrivileged}/${toKey(ownerId)}`;
}

function incarnationKeyOf({ isPrivileged, principal, verifier, ownerId }: ClientIdentity): string {
  return `${isPrivileged}/${principal}/${toHex(verifier)}/${toKey(ownerId)}`;
}
