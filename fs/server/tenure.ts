/**
 * One period in which a server owns a file system, under one client name (invariant F2).
 *
 * A tenure blocklists the recorded owner, replaces it in the catalog, and waits for its lease to
 * expire. A record without an owner means that no lease is running and no operation is in flight.
 * A tenure that cannot promise both leaves its name in the record, for its successor to fence.
 */

import { guardClient, type LockClient, type ObjectClient } from "../../client/fencing.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { ClusterError, PgUnavailableError } from "../../cluster/base/error.ts";
import { Latch, Waiters } from "../../cluster/base/waiters.ts";
import type { FileSystemEnvironment } from "../catalog/environment.ts";
import {
  Catalog,
  type FileSystemRecord,
  isExportedBy,
  LEASE_MS,
  LEASE_WAIT_MS,
  laterEpoch,
  REPAIR_SERVER,
} from "../catalog/record.ts";
import { writeRecordCopy } from "../catalog/record-copy.ts";
import { FileSystem } from "../core/file-system.ts";
import type { ReadAheadBudget } from "../core/read-ahead.ts";
import { readHead } from "../store/journal.ts";
import { isStall } from "../store/objects.ts";
import type { PageCache } from "../store/page-cache.ts";
import { journalAddress } from "../store/schema.ts";

/** A release that takes longer is abandoned. Less than the deadline of a process's shutdown. */
const RELEASE_TIMEOUT_MS = 5_000;
const SUSPECT_JOURNAL = "the journal's PG was declared lost; run kelp check";
const SUSPECT_POLL_MS = 500;

export interface ServerContext {
  readonly environment: FileSystemEnvironment;
  /** Unique to this process. */
  readonly name: string;
  readonly group: string;
  readonly cache: PageCache;
  readonly readAhead: ReadAheadBudget;
  /** The current size limit of one file system's reply cache. */
  readonly maxReplies: () => number;
  /**
   * Resolves once the coordinator has confirmed that this server leads its group. This keeps two
   * servers from evicting each other in turn. Safety does not depend on it.
   */
  readonly confirmLeadership: (signal: AbortSignal) => Promise<void>;
}

export interface TenureEvents {
  readonly onOpen: () => void;
  readonly onDamage: (message: string) => void;
  /** `error` is undefined if the tenure ended on request. */
  readonly onEnd: (error: unknown) => void;
}

export class Tenure {
  readonly #context: ServerContext;
  readonly #events: TenureEvents;
  readonly #session: LockClient;
  readonly #client: ObjectClient;
  readonly #catalog: Catalog;
  readonly #stopping = new Latch();
  readonly #ended = new AbortController();
  readonly #leaseChanged = new Waiters();
  #record: FileSystemRecord;
  /** "waiting" means that the record names this tenure, but the predecessor may have a lease. */
  #phase: "claiming" | "waiting" | "owning" | "releasing" = "claiming";
  #leaseUntilMs = Number.NEGATIVE_INFINITY;
  #fileSystem: FileSystem | undefined;
  /** Parks calls while the tenure waits for a check. */
  #outage: PgUnavailableError | undefined;

  constructor(context: ServerContext, record: FileSystemRecord, events: TenureEvents) {
    const { openLockClient, findPool } = context.environment;
    this.#context = context;
    this.#record = record;
    this.#events = events;
    this.#session = openLockClient();
    this.#client = guardClient(this.#session.client, (error) => {
      // The caller decides. A timeout of the journal or the catalog still ends the tenure.
      if (isStall(error)) throw error;
      this.abandon(error);
      throw this.#ended.signal.reason;
    });
    this.#catalog = new Catalog({ client: this.#client, findPool });
    this.#run().then(() => this.abandon(), this.abandon);
  }

  /** Undefined unless the file system accepts calls. */
  get fileSystem(): FileSystem | undefined {
    return this.#stopping.isReleased ? undefined : this.#fileSystem;
  }

  listDisconnectedOsds(): string[] {
    return this.#session.client.listDisconnectedOsds();
  }

  /** Throws a PgUnavailableError if the journal's PG is known to be unavailable. */
  checkJournalAvailable(): void {
    const outage = this.#outage ?? this.#session.client.findOutage(journalAddress(this.#record));
    if (outage !== undefined) throw outage;
  }

  /** Renews the lease or ends the tenure, given the result of a read that began at `sentAtMs`. */
  observe(record: FileSystemRecord, sentAtMs: number): void {
    if (record.revision < this.#record.revision) return;
    this.#record = record;
    if (this.#phase === "claiming" || this.#phase === "releasing") return;
    if (!this.#isOwner(record)) {
      this.abandon(
        new ClusterError("FENCED", `${record.owner?.label ?? "another server"} has taken over`),
      );
      return;
    }
    this.#leaseUntilMs = Math.max(this.#leaseUntilMs, sentAtMs + LEASE_MS);
    this.#leaseChanged.wakeAll();
  }

  /** Ends the tenure after the running calls, so that the successor can start at once. */
  release(): void {
    if (this.#stopping.isReleased) return;
    this.#stopping.release();
    this.#leaseChanged.wakeAll();
    const timer = this.#context.environment.clock.after(RELEASE_TIMEOUT_MS, () =>
      this.abandon(new ClusterError("TIMEOUT", `the release took over ${RELEASE_TIMEOUT_MS} ms`)),
    );
    this.#ended.signal.addEventListener("abort", () => timer.cancel());
    if (this.#phase !== "owning") this.abandon();
  }

  /** Ends the tenure at once, without changing the record. */
  readonly abandon = (error?: unknown): void => {
    if (this.#ended.signal.aborted) return;
    const message = `this server no longer owns file system ${this.#record.name}`;
    this.#ended.abort(new ClusterError("INTERRUPTED", message, { cause: error }));
    this.#stopping.release();
    this.#leaseChanged.wakeAll();
    this.#fileSystem?.abort(error);
    void this.#session.client.close();
    this.#events.onEnd(error);
  };

  async #run(): Promise<void> {
    const { cache, maxReplies, environment } = this.#context;
    const { clock, log, isPoolFull } = environment;
    const predecessor = await this.#claim();
    if (predecessor !== undefined) await sleep(clock, LEASE_WAIT_MS);
    await this.#client.waitForEpoch(this.#record.fenceEpoch);
    if (this.#isJournalSuspect) await this.#waitForCheck();
    this.#ended.signal.throwIfAborted();
    this.#phase = "owning";
    const { id, metadataPool, dataPool, isInitialized, root } = this.#record;
    const fileSystem = await FileSystem.open({
      client: this.#client,
      layout: { id, metadataPool, dataPool, isInitialized },
      clock,
      log,
      cache,
      readAhead: this.#context.readAhead,
      isRetained: () => false,
      maxReplies,
      root,
      quota: () => this.#record.settings,
      isFull: () => isPoolFull(metadataPool),
      mayHaveReverted: () => this.#session.client.mayHaveReverted(metadataPool),
      waitForLease: this.#waitForLease,
      onFailure: this.abandon,
      onDamage: this.#events.onDamage,
    });
    await this.#serve(fileSystem).catch((error: unknown) => {
      fileSystem.abort(error);
      throw error;
    });
    await fileSystem.close();
    this.#phase = "releasing";
    await this.#catalog.update(this.#record, (record) =>
      this.#isOwner(record) ? { ...record, owner: undefined } : record,
    );
  }

  get #isJournalSuspect(): boolean {
    const { pool, object } = journalAddress(this.#record);
    return (
      Boolean(this.#record.isInitialized) && this.#session.client.mayHaveReverted(pool, object)
    );
  }

  /** A reverted journal would reissue the numbers of surviving inodes and objects (invariant C15). */
  async #waitForCheck(): Promise<void> {
    const { clock, log } = this.#context.environment;
    // A missing journal fails calls instead of delaying them.
    await readHead(this.#client, this.#record);
    log.warn(`cannot serve file system ${this.#record.name} yet: ${SUSPECT_JOURNAL}`);
    this.#outage = new PgUnavailableError(SUSPECT_JOURNAL, () => sleep(clock, SUSPECT_POLL_MS));
    while (this.#isJournalSuspect && !this.#stopping.isReleased)
      await sleep(clock, SUSPECT_POLL_MS);
    this.#outage = undefined;
  }

  /** Accepts calls until the release, and keeps the journal's copy of the record up to date. */
  async #serve(fileSystem: FileSystem): Promise<void> {
    // The replay may have waited for a PG that has been declared lost since.
    if (this.#isJournalSuspect) throw new ClusterError("INTERRUPTED", SUSPECT_JOURNAL);
    if (!this.#record.isInitialized)
      await this.#catalog.update(this.#record, (record) => ({ ...record, isInitialized: true }));
    let copied = this.#record;
    await writeRecordCopy(this.#client, copied);
    this.#fileSystem = fileSystem;
    if (!this.#stopping.isReleased) this.#events.onOpen();
    for (;;) {
      this.#ended.signal.throwIfAborted();
      if (copied.revision !== this.#record.revision) {
        copied = this.#record;
        await writeRecordCopy(this.#client, copied);
      } else if (this.#stopping.isReleased) return;
      else await this.#leaseChanged.wait();
    }
  }

  /** Makes this tenure the recorded owner. Returns the owner that it has evicted, if any. */
  async #claim(): Promise<FileSystemRecord["owner"]> {
    const { environment, name: server, group, confirmLeadership } = this.#context;
    const { clock, log, label, blocklist } = environment;
    const owner = { client: this.#session.name, server, label };
    const { revision } = this.#record;
    await this.#client.waitForEpoch(this.#record.fenceEpoch);
    for (let record = await this.#catalog.require(this.#record); isExportedBy(group, record); ) {
      const { name, owner: predecessor } = record;
      if (predecessor?.server === REPAIR_SERVER && record.revision !== revision)
        throw new ClusterError("INTERRUPTED", `file system ${name} is being repaired`);
      // Confirm after the read, so that the predecessor cannot be a later leader of this group.
      await confirmLeadership(this.#ended.signal);
      this.#ended.signal.throwIfAborted();
      if (predecessor !== undefined)
        log.info(`blocklisting ${predecessor.label}, which has not released file system ${name}`);
      const epoch = predecessor ? await blocklist(predecessor.client) : record.fenceEpoch;
      const sentAtMs = clock.nowMs();
      record = await this.#catalog.update(record, (current) => {
        if (current.owner?.client !== predecessor?.client) return current;
        if (!isExportedBy(group, current)) return current;
        return { ...current, owner, fenceEpoch: laterEpoch(current.fenceEpoch, epoch) };
      });
      if (!this.#isOwner(record)) continue;
      this.#phase = "waiting";
      this.observe(record.revision < this.#record.revision ? this.#record : record, sentAtMs);
      return predecessor;
    }
    throw new ClusterError("INTERRUPTED", `group ${group} no longer exports the file system`);
  }

  readonly #waitForLease = (): Promise<void> | undefined => {
    const { signal } = this.#ended;
    if (signal.aborted) return Promise.reject(signal.reason);
    if (this.#context.environment.clock.nowMs() < this.#leaseUntilMs) return undefined;
    return this.#leaseChanged.wait().then(this.#waitForLease);
  };

  #isOwner({ owner }: FileSystemRecord): boolean {
    return owner?.client === this.#session.name;
  }
}
