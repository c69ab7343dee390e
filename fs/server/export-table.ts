/**
 * The file systems and the tenure of an active server.
 *
 * One read of the catalog per second renews the lease, delivers changed settings, and finds new
 * and removed file systems. A lookup reports a file system as missing only after a read of its own.
 */
import { equalBytes } from "../../cluster/base/bytes.ts";
import { ClusterError, messageOf } from "../../cluster/base/error.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Poller } from "../../cluster/base/poller.ts";
import { Semaphore, Waiters } from "../../cluster/base/waiters.ts";
import type { ScheduledJob } from "../../cluster/jobs/job-runner.ts";
import { CatalogFollower, type CatalogUpdate } from "../catalog/catalog-follower.ts";
import { FileSystems } from "../catalog/file-systems.ts";
import { type FileSystemRecord, hasSameSettings, LEASE_MS } from "../catalog/record.ts";
import { MAX_CONCURRENT_CONVERSIONS } from "../core/conversion.ts";
import { createWriteBudget } from "../core/write-buffer.ts";
import type { ExportTable } from "../nfs/exports.ts";
import { StateTable } from "../state/state-table.ts";
import { FileError } from "../store/errors.ts";
import { StoreBudget } from "../store/store-budget.ts";
import { Backoff } from "./backoff.ts";
import { VACANT_STORE } from "./client-store.ts";
import { type ExportContext, MAX_WAIT_MS, ServedExport } from "./served-export.ts";
import { type ServerContext, Tenure } from "./tenure.ts";

const RENEW_MS = 1_000;
const MAX_CONCURRENT_CLONES = 2;
/** The background pass opens one file system in this time. */
const VISIT_INTERVAL_MS = 1_000;
/** The failed file systems are listed in the server's registration znode. */
const MAX_REPORTED_FAILURES = 256;
/** The server resumes a removal after this time, in case the process that started it has crashed. */
export const RESUME_REMOVAL_MS = 60_000;

export class CatalogExports implements ExportTable {
  readonly #context: ExportContext;
  readonly #fileSystems: FileSystems;
  readonly #follower: CatalogFollower;
  /** All file systems in the catalog, including those of other groups. */
  readonly #byId = new Map<string, ServedExport>();
  readonly #byName = new Map<string, ServedExport>();
  readonly #corruptNames = new Set<string>();
  /** The file systems that may have garbage, damage or an outdated copy of their record. */
  readonly #unvisited = new Set<ServedExport>();
  /** When to resume each unfinished removal, earliest first. */
  readonly #removals = new Map<ServedExport, number>();
  readonly #closed = new AbortController();
  readonly #readEnded = new Waiters();
  readonly #tenureChanged = new Waiters();
  readonly #backoff = new Backoff();
  #poller: Poller | undefined;
  #removalJob: ScheduledJob | undefined;
  #tenure: Tenure | undefined;
  /** Stands in until there is a file system, so that mounts fail instead of waiting. */
  #vacantState: Promise<StateTable> | undefined;
  #list: readonly ServedExport[] | undefined;
  #startedReadCount = 0;
  #lastRead: { readonly number: number; readonly error?: unknown } = { number: 0 };
  #currentUntilMs = Number.NEGATIVE_INFINITY;
  #nextVisitAtMs = Number.NEGATIVE_INFINITY;
  #recordedServer: string | undefined;
  #hasLookups = false;
  #hasServed = false;
  #hasFailedToStart = false;
  #isReleasing = false;

  constructor(context: ServerContext) {
    this.#context = {
      ...context,
      budget: new StoreBudget(),
      writeBudget: createWriteBudget(),
      cloneSlots: new Semaphore(MAX_CONCURRENT_CLONES),
      conversionSlots: new Semaphore(MAX_CONCURRENT_CONVERSIONS),
      awaitsVisit: (served) => this.#unvisited.has(served),
      failures: new Map(),
      refresh: () => this.#refresh(),
      findTenure: () => (this.currentState && !this.#isReleasing ? this.#tenure : undefined),
    };
    this.#fileSystems = new FileSystems(context.environment);
    this.#follower = new CatalogFollower(this.#fileSystems.catalog, context.group);
  }

  /** The file systems of this server's group. The array is reused until they or their settings change. */
  list(): readonly ServedExport[] {
    this.#list ??= [...this.#byId.values()].filter(({ isExported }) => isExported);
    return this.#list;
  }

  /** All file systems count as failed while no tenure can start. */
  listFailedIds(): string[] {
    if (!this.#hasFailedToStart)
      return [...this.#context.failures.keys()].slice(0, MAX_REPORTED_FAILURES);
    return this.list()
      .slice(0, MAX_REPORTED_FAILURES)
      .map(({ id }) => id);
  }

  listDisconnectedOsds(): string[] {
    return this.#tenure?.client.current.client.listDisconnectedOsds() ?? [];
  }

  /** The memory that buffered writes take. */
  get bufferedBytes(): number {
    return this.#context.writeBudget.used;
  }

  /** Whether the catalog has been read within the duration of a lease. */
  get isCurrent(): boolean {
    return this.#context.environment.clock.nowMs() < this.#currentUntilMs;
  }

  /** Whether another server of the group has replaced this one. */
  get isTakenOver(): boolean {
    const { name } = this.#context;
    return this.#hasServed && !this.currentState && (this.#recordedServer ?? name) !== name;
  }

  /** Undefined during a takeover. Each tenure has its own table. */
  get currentState(): StateTable | undefined {
    return this.#tenure?.state;
  }

  state(): StateTable | Promise<StateTable> {
    return this.currentState ?? this.#waitForState();
  }

  /** Starts taking over the group. `onFailure` is called only for a bug. */
  start(onFailure: (error: unknown) => void): void {
    const { environment, jobs } = this.#context;
    const poll = () => this.#poll();
    this.#poller = new Poller(environment.clock, { intervalMs: RENEW_MS, poll, onFailure });
    this.#poller.wake();
    this.#removalJob = jobs.start({
      name: "file system removal",
      deletesData: true,
      isLongRunning: true,
      intervalMs: () => (this.#removals.size > 0 ? RESUME_REMOVAL_MS : Infinity),
      run: (signal) => this.#resumeRemovals(signal),
    });
  }

  async findByName(name: string): Promise<ServedExport | undefined> {
    await this.#refresh();
    if (this.#corruptNames.has(name)) throw corruptRecordError();
    return ifExported(this.#byName.get(name));
  }

  findById(id: string): ServedExport | Promise<ServedExport | undefined> {
    const known = this.#byId.get(id);
    if (known?.isExported && this.isCurrent) return known;
    return this.#refresh().then(() => {
      // An unknown ID may be that of a corrupt record, whose handles are not stale (invariant F16).
      if (!this.#byId.has(id) && this.#corruptNames.size > 0) throw corruptRecordError();
      return ifExported(this.#byId.get(id));
    });
  }

  /** Also finds a removed file system that is kept for its history. */
  async findManaged(id: string): Promise<ServedExport | undefined> {
    await this.#refresh();
    return this.#byId.get(id)?.isManaged ? this.#byId.get(id) : undefined;
  }

  /** Finishes the running calls, releases the tenure, and closes. New calls wait meanwhile. */
  async release(): Promise<void> {
    this.#isReleasing = true;
    for (const each of this.#byId.values()) each.reconcile();
    await this.#tenure?.release();
    this.close();
  }

  /** Stops at once. The next server has to fence this one. */
  close(): void {
    const reason = new ClusterError("INTERRUPTED", "the server is no longer active");
    this.#closed.abort(reason);
    this.#poller?.stop();
    void this.#removalJob?.stop();
    this.#tenure?.abandon();
    this.#closeVacantState();
    this.#readEnded.wakeAll();
    this.#tenureChanged.wakeAll();
    for (const each of this.#byId.values()) this.#forget(each, reason);
  }

  /** Waits for a read that starts after this call. Concurrent calls share it. */
  async #refresh(): Promise<void> {
    const { signal } = this.#closed;
    const wanted = this.#startedReadCount + 1;
    this.#hasLookups = true;
    this.#poller?.wake();
    while (this.#lastRead.number < wanted && !signal.aborted) await this.#readEnded.wait();
    signal.throwIfAborted();
    if (this.#lastRead.error !== undefined) throw this.#lastRead.error;
  }

  async #waitForState(): Promise<StateTable> {
    if (this.#tenure === undefined) await this.#refresh();
    if (this.#tenure === undefined && this.#byId.size === 0) {
      const { environment, leaseMs } = this.#context;
      this.#vacantState ??= StateTable.load({
        ...environment,
        store: VACANT_STORE,
        leaseMs,
        onReleased: () => {},
      });
      return await this.#vacantState;
    }
    if (this.currentState === undefined)
      await this.#tenureChanged.waitWithTimeout(this.#context.environment.clock, MAX_WAIT_MS);
    this.#closed.signal.throwIfAborted();
    if (this.currentState !== undefined) return this.currentState;
    throw new ClusterError("TIMEOUT", `the takeover did not finish in ${MAX_WAIT_MS} ms`);
  }

  #closeVacantState(): void {
    void this.#vacantState?.then((state) => state.close());
    this.#vacantState = undefined;
  }

  async #poll(): Promise<void> {
    const { clock, log } = this.#context.environment;
    const number = ++this.#startedReadCount;
    const sentAtMs = clock.nowMs();
    const renew = this.#tenure?.beginRenewal();
    const read = await this.#readCatalog().catch((error: unknown) => ({ error }));
    if (this.#closed.signal.aborted) return;
    const error = "error" in read ? read.error : undefined;
    if (!("error" in read)) {
      this.#currentUntilMs = sentAtMs + LEASE_MS;
      this.#recordedServer = read.group?.tenure?.server;
      renew?.(read.group);
      this.#apply(read);
      if (this.#byId.size > 0 && !this.#isReleasing && sentAtMs >= this.#backoff.retryAtMs)
        this.#tenure ??= this.#startTenure();
      this.#visitNext();
    } else if (this.#lastRead.error === undefined) log.warn("cannot read the catalog", { error });
    this.#lastRead = { number, error };
    this.#readEnded.wakeAll();
  }

  async #readCatalog(): Promise<CatalogUpdate> {
    const { findPool, syncMap } = this.#context.environment;
    const hasLookups = this.#hasLookups;
    this.#hasLookups = false;
    // Creating the first file system creates the pool, which this server's map may not show yet.
    if (hasLookups && findPool() === undefined) await syncMap();
    if (findPool() === undefined) return this.#follower.reset();
    return await this.#follower.read().catch(async (error: unknown) => {
      // Clients would retransmit forever. Their handles work again once the catalog is restored.
      if (error instanceof OperationError && (await this.#fileSystems.catalog.isMissing()))
        throw new FileError("IO", error.message);
      throw error;
    });
  }

  #apply({ names, records, corruptNames }: CatalogUpdate): void {
    for (const name of names ?? this.#corruptNames) this.#corruptNames.delete(name);
    for (const name of corruptNames) this.#corruptNames.add(name);
    const byName = new Map(records.map((record) => [record.name, record]));
    for (const name of names ?? this.#byName.keys()) {
      const [known, record] = [this.#byName.get(name), byName.get(name)];
      // A restored record can have another name or secret.
      if (known && !(record?.id === known.id && equalBytes(record.secret, known.secret)))
        this.#forget(known, new FileError(this.#corruptNames.has(name) ? "IO" : "STALE"));
    }
    for (const record of records) this.#applyRecord(record);
  }

  #applyRecord(record: FileSystemRecord): void {
    const { environment, group } = this.#context;
    const { id, name, settings, moveCount, isRemoving } = record;
    const known = this.#byName.get(name);
    const served = known ?? new ServedExport(this.#context, record);
    const hasLeft = known?.isExported && (isRemoving || moveCount !== known.record.moveCount);
    if (hasLeft) this.#tenure?.dropState(id);
    if (hasLeft || !known || !hasSameSettings(known.record, record)) this.#list = undefined;
    if (known?.record.isCloning !== record.isCloning) this.#list = undefined;
    if (known === undefined && record.isInitialized) this.#unvisited.add(served);
    this.#byId.set(id, served);
    this.#byName.set(name, served);
    served.update(record);
    served.reconcile();
    if (isRemoving && settings.group === group && !this.#removals.has(served)) {
      this.#removals.set(served, environment.clock.nowMs() + RESUME_REMOVAL_MS);
      this.#removalJob?.wake(RESUME_REMOVAL_MS);
    }
  }

  #forget(served: ServedExport, reason: Error): void {
    served.close(reason);
    this.#tenure?.dropState(served.id);
    this.#byId.delete(served.id);
    this.#byName.delete(served.name);
    this.#unvisited.delete(served);
    this.#removals.delete(served);
    this.#list = undefined;
  }

  #startTenure(): Tenure {
    const { environment, group, onTenureFailure } = this.#context;
    const { clock, log } = environment;
    let hasStarted = false;
    this.#closeVacantState();
    this.#backoff.onAttempt(clock.nowMs());
    return new Tenure({
      ...this.#context,
      hasHolds: () =>
        [...this.#byId.values()].some(
          ({ record, isManaged }) => isManaged && record.holder?.group === group,
        ),
      findMoveCount: (id) => {
        const served = ifExported(this.#byId.get(id));
        return served && (served.record.moveCount ?? 0);
      },
      onReleased: (id, ino) => {
        const served = this.#byId.get(id);
        if (served?.openFileSystem) served.openFileSystem.releaseOrphans(ino);
        else if (served !== undefined) this.#unvisited.add(served);
      },
      onServing: () => {
        log.info(`serving the file systems of group ${group}`);
        hasStarted = true;
        this.#hasServed = true;
        this.#hasFailedToStart = false;
        this.#backoff.onStarted(clock.nowMs());
        for (const each of this.#byId.values()) each.reconcile();
        for (const each of this.list()) this.#unvisited.add(each);
        this.#tenureChanged.wakeAll();
      },
      onEnd: (error) => {
        this.#tenure = undefined;
        this.#backoff.onEnd(clock.nowMs(), error);
        for (const each of this.#byId.values()) each.interrupt();
        if (error === undefined) return;
        this.#hasFailedToStart = !hasStarted;
        log.warn(`cannot serve the file systems of group ${group}`, { error });
        onTenureFailure?.();
      },
    });
  }

  /** Gives each file system a turn to collect its garbage, even if no client uses it again. */
  #visitNext(): void {
    const nowMs = this.#context.environment.clock.nowMs();
    if (this.currentState === undefined || nowMs < this.#nextVisitAtMs) return;
    for (const served of this.#unvisited) {
      this.#unvisited.delete(served);
      if (!served.isManaged || !served.record.isInitialized) continue;
      served.openFileSystem?.releaseOrphans();
      served.openInBackground();
      this.#nextVisitAtMs = nowMs + VISIT_INTERVAL_MS;
      return;
    }
  }

  /** Each removal lists the pools, so they run one at a time. */
  async #resumeRemovals(signal: AbortSignal): Promise<void> {
    const { clock, log } = this.#context.environment;
    const problems: string[] = [];
    for (const [served, dueAtMs] of this.#removals) {
      if (clock.nowMs() < dueAtMs) break;
      log.info(`resuming the removal of file system ${served.name}`);
      await this.#fileSystems
        .finishRemoval(served.record, { signal })
        .catch((error: unknown) => problems.push(`${served.name}: ${messageOf(error)}`));
    }
    if (problems.length > 0) throw new Error(problems.join("; "));
  }
}

function corruptRecordError(): FileError {
  return new FileError("IO", "a record of the catalog is corrupt; run kelp check --repair");
}

function ifExported(served: ServedExport | undefined): ServedExport | undefined {
  return served?.isExported ? served : undefined;
}
