/** One incarnation of an NFSv4.1 client: its lease, its running operations and its durable record. */
import { equalBytes } from "../../cluster/base/bytes.ts";
import { coalesce } from "../../cluster/base/concurrency.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { encode } from "../../cluster/wire/codec.ts";
import {
  type ClientRecord,
  type ClientRecordStore,
  clientRecord,
  LEVEL,
} from "./client-records.ts";
import type { HostBudget } from "./collections.ts";
import { type ServiceClock, TICK_MS } from "./service-clock.ts";
import { type ClientIdentity, StateError } from "./types.ts";

/** A level stays in the record until it has been unused for one to two of these intervals. */
const TRIM_INTERVAL_MS = 30_000;
const MAX_GRACE_EXTENSION_MS = 15 * 60_000;

export interface ClientContext {
  readonly store: ClientRecordStore;
  readonly time: ServiceClock;
  readonly entries: HostBudget;
  readonly closed: AbortSignal;
}

/** A client's state in one file system. */
export class Usage {
  opens = 0;
  denyingOpens = 0;
  lockOwners = 0;
  ranges = 0;
  /** The level that the record should have. */
  level: number = LEVEL.none;
  /** The stored record has at least this level, whatever the outcome of a write in flight. */
  savedLevel: number = LEVEL.none;
  /** The highest level that was needed since the last trim. */
  recentLevel: number = LEVEL.none;
  /** The level that the previous server recorded, until the client has finished reclaiming. */
  reclaimLevel: number = LEVEL.none;

  get heldLevel(): number {
    if (this.denyingOpens > 0) return LEVEL.deny;
    if (this.lockOwners > 0) return LEVEL.lock;
    return this.opens > 0 ? LEVEL.open : LEVEL.none;
  }
}

export class Client {
  readonly id: bigint;
  /** Keyed by file system ID. */
  readonly usages = new Map<string, Usage>();
  /** The file systems that left the group while the client had locks or denying opens in them. */
  readonly revokedFileSystems = new Set<string>();
  /** The key of the record. Unlike `id`, it survives a failover. */
  key: string;
  identity: ClientIdentity;
  leaseMs: number;
  isConfirmed = false;
  isPinned = false;
  hasCompletedReclaim = false;
  /** The length of the client's grace period, or 0 if it has nothing to reclaim. */
  graceMs = 0;
  /** Maintained by the session layer. */
  sessionCount = 0;
  heldCalls = 0;
  /** The client's share of `ClientContext.entries`. */
  entries = 0;

  readonly #context: ClientContext;
  readonly #ended = new AbortController();
  readonly #drained = new Waiters();
  /** The running calls that began in the grace period, oldest first. */
  readonly #callsInGrace = new Set<{ readonly startMs: number }>();
  #graceExtensionMs = 0;
  #calls = 0;
  #operations = 0;
  #renewedAtMs: number;
  #trimmedAtMs: number;
  /** "unknown" while a write is in flight, and after one has failed. */
  #stored: ClientRecord | "absent" | "unknown" = "absent";

  constructor(context: ClientContext, id: bigint, identity: ClientIdentity, leaseMs: number) {
    const { host, isPrivileged, principal } = identity;
    // Copy the bytes, so that they do not retain the request's buffer.
    const ownerId = new Uint8Array(identity.ownerId);
    const verifier = new Uint8Array(identity.verifier);
    this.#context = context;
    this.id = id;
    this.key = id.toString(16).padStart(16, "0");
    this.identity = { ownerId, verifier, host, isPrivileged, principal };
    this.leaseMs = leaseMs;
    this.#renewedAtMs = context.time.nowMs();
    this.#trimmedAtMs = this.#renewedAtMs;
  }

  /** Aborts when the client expires or the table is closed. Its sessions must then be dropped. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** A lease does not run while the server is processing a call (RFC 8881, section 8.3). */
  get idleMs(): number {
    return this.#calls > 0 ? 0 : this.#context.time.nowMs() - this.#renewedAtMs;
  }

  /** Whether the client's state must yield to a conflicting request. */
  get hasLapsed(): boolean {
    return this.ended.aborted || this.idleMs > this.leaseMs;
  }

  get isInGrace(): boolean {
    if (this.graceMs === 0 || this.ended.aborted) return false;
    return this.#context.time.nowMs() < this.graceMs + this.#graceExtensionMs;
  }

  /** Whether the client has a session or an open file, or may reclaim one. */
  get isBusy(): boolean {
    if (this.sessionCount > 0 || this.graceMs > 0) return true;
    return [...this.usages.values()].some(({ opens }) => opens > 0);
  }

  renew(): void {
    this.#renewedAtMs = this.#context.time.nowMs();
  }

  /** Renews the lease until the returned function is called, which must happen exactly once. */
  beginCall(): () => void {
    const call = this.isInGrace ? { startMs: this.#context.time.nowMs() } : undefined;
    if (call !== undefined) this.#callsInGrace.add(call);
    this.#calls += 1;
    return () => {
      if (call !== undefined) this.#callsInGrace.delete(call);
      this.#calls -= 1;
      this.renew();
    };
  }

  /** Called at each tick. Linux reclaims one file at a time, so a stalled call blocks all others. */
  extendGraceIfStalled(): void {
    const [oldest] = this.#callsInGrace;
    if (oldest === undefined || this.heldCalls > 0) return;
    const stalledMs = Math.min(this.#context.time.nowMs() - oldest.startMs, TICK_MS);
    this.#graceExtensionMs = Math.min(this.#graceExtensionMs + stalledMs, MAX_GRACE_EXTENSION_MS);
  }

  /** BADSESSION makes the client register again, and so find out whether it may reclaim. */
  checkAlive(): void {
    if (this.ended.aborted) throw new StateError("BADSESSION");
  }

  /** Runs a file operation. An expiry keeps the client's locks until it ends (invariant F10). */
  async run<T>(operation: () => Promise<T>): Promise<T> {
    this.checkAlive();
    this.#operations += 1;
    try {
      return await operation();
    } finally {
      this.#operations -= 1;
      if (this.#drained.count > 0) this.#drained.wakeAll();
    }
  }

  end(): void {
    this.#ended.abort();
  }

  async drain(): Promise<void> {
    while (this.#operations > 0) await this.#drained.wait();
  }

  charge(entries: number): void {
    this.entries += entries;
    this.#context.entries.charge(this.identity.host, entries);
  }

  /** Raises the level for a file system. It is durable after the next `syncRecord`. */
  use(fileSystem: string, level: number): Usage {
    let usage = this.usages.get(fileSystem);
    if (usage === undefined) {
      usage = new Usage();
      this.usages.set(fileSystem, usage);
      this.charge(1);
    }
    usage.level = Math.max(usage.level, level);
    usage.recentLevel = Math.max(usage.recentLevel, level);
    return usage;
  }

  dropUsage(fileSystem: string): void {
    if (this.usages.delete(fileSystem)) this.charge(-1);
  }

  mayBeRecordedIn(fileSystem: string): boolean {
    const stored = this.#stored;
    return stored === "unknown" || (stored !== "absent" && stored.levels.has(fileSystem));
  }

  restore(key: string, record: ClientRecord): void {
    this.key = key;
    this.isPinned = record.isPinned;
    this.graceMs = record.leaseMs;
    this.#stored = record;
    for (const [fileSystem, level] of record.levels) {
      const usage = this.use(fileSystem, level);
      usage.savedLevel = level;
      usage.reclaimLevel = level;
    }
  }

  /** Periodically lowers unused levels, so that they do not delay others after a failover. */
  trimRecord(): void {
    const nowMs = this.#context.time.nowMs();
    if (nowMs - this.#trimmedAtMs < TRIM_INTERVAL_MS) return;
    this.#trimmedAtMs = nowMs;
    for (const [fileSystem, usage] of this.usages) {
      usage.level = Math.max(usage.heldLevel, usage.recentLevel, usage.reclaimLevel);
      usage.recentLevel = usage.heldLevel;
      if (usage.level === LEVEL.none) this.dropUsage(fileSystem);
    }
    // A record that covers too much is safe, and the next trim retries.
    this.syncRecord().catch(() => {});
  }

  /** Saves the record if it has changed. Deletes it if the client has ended or has no state. */
  readonly syncRecord = coalesce(async (): Promise<void> => {
    const { store, closed } = this.#context;
    closed.throwIfAborted();
    const usages = this.ended.aborted ? [] : [...this.usages];
    const levels = new Map(usages.map(([fileSystem, { level }]) => [fileSystem, level]));
    const previous = this.#stored;
    this.#stored = "unknown";
    if (levels.size === 0) {
      if (previous !== "absent") await store.delete(this.key);
      this.#stored = "absent";
      return;
    }
    // A reclaiming client may not have read the new lease time yet.
    const leaseMs = Math.max(this.leaseMs, this.graceMs);
    const { isPinned, identity } = this;
    const record = { isPinned, leaseMs, levels, ...identity };
    const value = encode(clientRecord, record);
    for (const [, usage] of usages) usage.savedLevel = Math.min(usage.savedLevel, usage.level);
    if (typeof previous === "string" || !equalBytes(encode(clientRecord, previous), value))
      await store.save(this.key, value);
    this.#stored = record;
    for (const [fileSystem, usage] of usages)
      usage.savedLevel = levels.get(fileSystem) ?? LEVEL.none;
  });
}
