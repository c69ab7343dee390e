/**
 * One period in which a server serves all file systems of its group (invariant F2).
 *
 * A tenure blocklists its predecessor, replaces it in the group's record, waits for its lease to
 * expire, and loads the client records. It does nothing for a file system until that is used.
 */
import { PromiseCache } from "../../cluster/base/cache.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { ClusterError } from "../../cluster/base/error.ts";
import type { Epoch, PeerName } from "../../cluster/base/ids.ts";
import { Semaphore, SerialQueue, Waiters } from "../../cluster/base/waiters.ts";
import type { JobRunner } from "../../cluster/jobs/job-runner.ts";
import { MAX_FILE_SYSTEMS } from "../../cluster/map/pool-info.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import type { FileSystemEnvironment } from "../catalog/environment.ts";
import { Catalog, type FileSystemRecord, LEASE_MS, LEASE_WAIT_MS } from "../catalog/record.ts";
import { type GroupRecord, ServerGroup, type TenureRecord } from "../catalog/server-group.ts";
import type { ReadAheadBudget } from "../core/read-ahead.ts";
import { StateTable } from "../state/state-table.ts";
import type { StateOptions } from "../state/types.ts";
import { succeedsWithin } from "../store/objects.ts";
import type { PageCache } from "../store/page-cache.ts";
import { ClientStore, type ClientStoreOptions } from "./client-store.ts";
import { TenureClient } from "./tenure-client.ts";

/** A release that takes longer is abandoned. Less than the deadline of a process's shutdown. */
export const RELEASE_TIMEOUT_MS = 5_000;
const MAX_CONCURRENT_OPENS = 64;
/** A slower open continues without its slot, so that a stuck PG cannot occupy all of them. */
const MAX_SLOT_MS = 1_000;
const BLOCKLIST_CACHE = { ttlMs: 600_000, maxSize: MAX_FILE_SYSTEMS };

export interface ServerContext {
  readonly environment: FileSystemEnvironment;
  readonly jobs: JobRunner;
  /** Unique to this process. */
  readonly name: string;
  readonly group: string;
  readonly cache: PageCache;
  readonly readAhead: ReadAheadBudget;
  /** The lease of NFSv4 clients. */
  readonly leaseMs: () => number;
  /**
   * Resolves once the coordinator has confirmed that this server leads its group. This keeps two
   * servers from evicting each other in turn. Safety does not depend on it.
   */
  readonly confirmLeadership: (signal: AbortSignal) => Promise<void>;
  /** Called when the tenure or a file system fails. */
  readonly onTenureFailure?: (() => void) | undefined;
}

export interface TenureOptions
  extends ServerContext,
    Pick<StateOptions, "onReleased">,
    Pick<ClientStoreOptions, "findMoveCount"> {
  /** Whether the catalog shows that the group has served a file system before. */
  readonly hasHolds: () => boolean;
  /** Waits for a new read of the catalog. */
  readonly refresh: () => Promise<void>;
  readonly onServing: () => void;
  /** `error` is undefined if the tenure ended on request. */
  readonly onEnd: (error: unknown) => void;
}

export class Tenure {
  readonly client: TenureClient;
  /** Changes through this catalog are fenced with the tenure. */
  readonly catalog: Catalog;
  readonly #options: TenureOptions;
  readonly #group: ServerGroup;
  readonly #identity: TenureRecord;
  readonly #ended = new AbortController();
  readonly #leaseChanged = new Waiters();
  readonly #writes = new SerialQueue();
  readonly #openSlots = new Semaphore(MAX_CONCURRENT_OPENS);
  readonly #blocklisted: PromiseCache<Epoch>;
  /** The last task of each file system that has one running, by ID. */
  readonly #tasks = new Map<string, Promise<unknown>>();
  /** The file systems that left the group while the client records were being loaded. */
  readonly #dropped = new Set<string>();
  /** The record as this tenure last wrote it. */
  #record: GroupRecord | undefined;
  #leaseUntilMs = Number.NEGATIVE_INFINITY;
  #state: StateTable | undefined;

  constructor(options: TenureOptions) {
    const { environment, name: server, group } = options;
    const { clock, label, findPool, newId } = environment;
    this.#options = options;
    this.#group = new ServerGroup(environment, group);
    this.#blocklisted = new PromiseCache(clock, BLOCKLIST_CACHE);
    this.client = new TenureClient({
      environment,
      signal: this.#ended.signal,
      recordClients: (clients, fenceEpoch) =>
        this.#write({ fenceEpoch, tenure: { ...this.#identity, clients } }),
      onFenced: this.abandon,
    });
    this.catalog = new Catalog({ client: this.client, findPool });
    this.#identity = { id: newId(), server, label, clients: [this.client.current.name] };
    this.#start().catch(this.abandon);
  }

  /** Undefined unless the tenure is serving. */
  get state(): StateTable | undefined {
    return this.#ended.signal.aborted ? undefined : this.#state;
  }

  /** The value of a file system's `holder` that lets this tenure open it. */
  get holder(): FileSystemRecord["holder"] {
    return this.#record && { group: this.#options.group, lineage: this.#record.lineage };
  }

  holds({ holder }: FileSystemRecord): boolean {
    return holder !== undefined && holder.lineage === this.#record?.lineage;
  }

  /** Call this before a read of the catalog, and call its result when applying that read. */
  beginRenewal(): (seen: GroupRecord | undefined) => void {
    const written = this.#record;
    const sentAtMs = this.#options.environment.clock.nowMs();
    return (seen) => {
      if (written === undefined || !this.#verify(seen, written)) return;
      this.#leaseUntilMs = sentAtMs + LEASE_MS;
      this.#leaseChanged.wakeAll();
      // The record has not reverted. The next renewal repeats a failed attempt.
      if (seen.isSuspect) this.#write({}).catch(() => {});
    };
  }

  readonly waitForLease = (): Promise<void> | undefined => {
    const { signal } = this.#ended;
    if (signal.aborted) return Promise.reject(signal.reason);
    if (this.#options.environment.clock.nowMs() < this.#leaseUntilMs) return undefined;
    return this.#leaseChanged.wait().then(this.waitForLease);
  };

  /** Sends one command for a client that many file systems name. */
  readonly blocklist = (name: PeerName): Promise<Epoch> =>
    this.#blocklisted.get(name, () => this.#options.environment.blocklist(name));

  /** Runs the tasks of one file system in turn. A task must leave no unfenced write behind. */
  async runTask(id: string, task: () => Promise<void>): Promise<void> {
    const running = Promise.allSettled([this.#tasks.get(id)]).then(task);
    this.#tasks.set(id, running);
    await running.finally(() => this.#tasks.get(id) === running && this.#tasks.delete(id));
  }

  async withOpenSlot<T>(open: () => Promise<T>): Promise<T> {
    await this.#openSlots.acquire();
    const opening = open();
    await succeedsWithin(this.#options.environment.clock, MAX_SLOT_MS, opening);
    this.#openSlots.release();
    return await opening;
  }

  /** Revokes the opens and locks in a file system that has been removed or moved. */
  dropState(id: string): void {
    if (this.#state === undefined) this.#dropped.add(id);
    // A failed write is harmless, because the next load ignores the file system's entries.
    this.state?.dropFileSystem(id).catch(() => {});
  }

  /** Ends the tenure after its tasks, so that the successor can start at once. */
  async release(): Promise<void> {
    const { clock, log } = this.#options.environment;
    if (
      this.state !== undefined &&
      !(await succeedsWithin(clock, RELEASE_TIMEOUT_MS, this.#release()))
    )
      log.warn("cannot release the file systems; the next server will fence this one");
    this.abandon();
  }

  /** Ends the tenure at once, without changing the record. */
  readonly abandon = (error?: unknown): void => {
    if (this.#ended.signal.aborted) return;
    const message = `this server no longer serves group ${this.#options.group}`;
    this.#ended.abort(new ClusterError("INTERRUPTED", message, { cause: error }));
    this.#leaseChanged.wakeAll();
    this.#state?.close();
    this.#options.onEnd(error);
  };

  async #release(): Promise<void> {
    while (this.#tasks.size > 0) await Promise.allSettled(this.#tasks.values());
    this.#ended.signal.throwIfAborted();
    this.abandon();
    await this.#group.release(this.#identity.id);
  }

  async #start(): Promise<void> {
    const { environment, leaseMs, findMoveCount, refresh, onReleased } = this.#options;
    const { clock, log, randomBytes } = environment;
    const { previous, record } = await this.#claim();
    this.#record = record;
    if (previous?.tenure !== undefined) await sleep(clock, LEASE_WAIT_MS);
    await this.client.waitForEpoch(record.fenceEpoch);
    // If this read fails, a later one grants the lease.
    await refresh().catch(() => {});
    await this.waitForLease();
    const store = new ClientStore({
      group: this.#group,
      log,
      findMoveCount,
      write: (steps) => this.#write({}, steps),
      waitForLease: this.waitForLease,
    });
    this.#state = await StateTable.load({ clock, log, store, randomBytes, leaseMs, onReleased });
    if (this.#ended.signal.aborted) return this.#state.close();
    for (const id of this.#dropped) this.dropState(id);
    this.#options.onServing();
  }

  async #claim() {
    const { signal } = this.#ended;
    const { pool, object } = this.catalog.address;
    for (;;) {
      const previous = await this.#group.read();
      // Confirm after the read, so that the predecessor cannot be a later leader of this group.
      await this.#options.confirmLeadership(signal);
      await this.client.waitForEpoch(await this.#options.environment.syncMap());
      signal.throwIfAborted();
      const mayHaveReverted = this.client.current.client.mayHaveReverted(pool, object);
      const record = await this.#group.takeOver(
        previous,
        this.#identity,
        mayHaveReverted,
        this.#options.hasHolds(),
      );
      if (record !== undefined) return { previous, record };
    }
  }

  #write(changes: Partial<GroupRecord>, steps: readonly ObjectStep[] = []): Promise<void> {
    const { signal } = this.#ended;
    const change = (seen: GroupRecord | undefined) => {
      if (signal.aborted || !this.#verify(seen, this.#record)) throw signal.reason;
      return { ...seen, ...changes, revision: seen.revision + 1, isSuspect: false };
    };
    return this.#writes.run(async () => {
      this.#record = await this.#group.update(change, steps);
    });
  }

  /** Ends the tenure unless the record names it, and has not reverted to before `written`. */
  #verify(seen: GroupRecord | undefined, written: GroupRecord | undefined): seen is GroupRecord {
    const isLost = seen === undefined || seen.revision < (written?.revision ?? 0);
    if (!isLost && seen.tenure?.id === this.#identity.id) return true;
    const reason = isLost
      ? "the group's record is missing or outdated"
      : `${seen.tenure?.label ?? "another server"} has taken over`;
    this.abandon(new ClusterError("FENCED", reason));
    return false;
  }
}
