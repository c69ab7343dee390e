/**
 * The file systems of an active server.
 *
 * One read of the catalog per second renews all leases, delivers changed settings, and finds new
 * and removed file systems. A lookup reports a file system as missing only after a read of its own.
 */
import { randomBytes } from "node:crypto";
import { ClusterError } from "../../cluster/base/error.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Poller } from "../../cluster/base/poller.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { FileSystems } from "../catalog/file-systems.ts";
import { type FileSystemRecord, LEASE_MS } from "../catalog/record.ts";
import type { ExportTable } from "../nfs/exports.ts";
import { StateTable } from "../state/state-table.ts";
import { FileError } from "../store/errors.ts";
import { type ExportContext, ServedExport } from "./served-export.ts";

const RENEW_MS = 1_000;
/** The file systems of a server share this many cached replies equally. */
const MAX_REPLIES = 150_000;
const MAX_REPLIES_PER_FILE_SYSTEM = 100_000;
/** The server resumes a removal after this time, in case the process that started it has crashed. */
export const RESUME_REMOVAL_MS = 60_000;

export class CatalogExports implements ExportTable {
  readonly #context: ExportContext;
  readonly #fileSystems: FileSystems;
  /** All file systems in the catalog by ID, including those of other groups. */
  readonly #exports = new Map<string, ServedExport>();
  /** When to resume each unfinished removal, by ID. */
  readonly #removals = new Map<string, number>();
  readonly #closed = new AbortController();
  readonly #readEnded = new Waiters();
  #poller: Poller | undefined;
  #startedReadCount = 0;
  #lastRead: { readonly number: number; readonly error?: unknown } = { number: 0 };
  #currentUntilMs = Number.NEGATIVE_INFINITY;
  #hasLookups = false;

  constructor(context: Omit<ExportContext, "maxReplies">) {
    const maxReplies = () =>
      Math.min(MAX_REPLIES_PER_FILE_SYSTEM, MAX_REPLIES / this.list().length);
    this.#context = { ...context, maxReplies };
    this.#fileSystems = new FileSystems(context.environment);
  }

  /** The file systems of this server's group, as last read. */
  list(): ServedExport[] {
    return [...this.#exports.values()].filter(({ isExported }) => isExported);
  }

  #state: Promise<StateTable> | undefined;

  /** TODO: load the client records from the tenure. They are not durable yet. */
  state(): Promise<StateTable> {
    const { clock, log } = this.#context.environment;
    const store = {
      load: async () => ({ records: new Map(), isComplete: true }),
      save: async () => {},
      delete: async () => {},
      waitForLease: () => undefined,
    };
    this.#state ??= StateTable.load({
      clock,
      log,
      store,
      randomBytes,
      leaseMs: () => 20_000,
      onReleased: () => {},
    });
    return this.#state;
  }

  /** Whether the catalog has been read within the duration of a lease. */
  get isCurrent(): boolean {
    return this.#context.environment.clock.nowMs() < this.#currentUntilMs;
  }

  /** Starts taking over the group's file systems. `onFailure` is called only for a bug. */
  start(onFailure: (error: unknown) => void): void {
    const options = { intervalMs: RENEW_MS, poll: () => this.#poll(), onFailure };
    this.#poller = new Poller(this.#context.environment.clock, options);
    this.#poller.wake();
  }

  async findByName(name: string): Promise<ServedExport | undefined> {
    return (await this.#refresh()).find((each) => each.name === name);
  }

  findById(id: string): ServedExport | Promise<ServedExport | undefined> {
    const known = this.#exports.get(id);
    if (known?.isExported && this.isCurrent) return known;
    return this.#refresh().then((exports) => exports.find((each) => each.id === id));
  }

  /** Waits for a read that starts after this call. Concurrent calls share it. */
  async #refresh(): Promise<ServedExport[]> {
    const { signal } = this.#closed;
    const wanted = this.#startedReadCount + 1;
    this.#hasLookups = true;
    this.#poller?.wake();
    while (this.#lastRead.number < wanted && !signal.aborted) await this.#readEnded.wait();
    signal.throwIfAborted();
    if (this.#lastRead.error !== undefined) throw this.#lastRead.error;
    return this.list();
  }

  /** Finishes the running calls, releases the file systems, and closes. */
  async release(): Promise<void> {
    await Promise.all([...this.#exports.values()].map((each) => each.release()));
    this.close();
  }

  /** Stops at once. The next owner of each file system has to fence this server. */
  close(): void {
    const reason = new ClusterError("INTERRUPTED", "the server is no longer active");
    this.#closed.abort(reason);
    this.#poller?.stop();
    void this.#state?.then((state) => state.close());
    this.#readEnded.wakeAll();
    for (const each of this.#exports.values()) each.close(reason);
    this.#exports.clear();
  }

  async #poll(): Promise<void> {
    const { clock, log } = this.#context.environment;
    const number = ++this.#startedReadCount;
    const sentAtMs = clock.nowMs();
    const read = await this.#readCatalog().catch((error: unknown) => ({ error }));
    if (this.#closed.signal.aborted) return;
    const error = "error" in read ? read.error : undefined;
    if (!("error" in read)) this.#apply(read, sentAtMs);
    else if (this.#lastRead.error === undefined) log.warn("cannot read the catalog", { error });
    this.#lastRead = { number, error };
    this.#readEnded.wakeAll();
  }

  async #readCatalog(): Promise<FileSystemRecord[]> {
    const { findPool, syncMap } = this.#context.environment;
    const hasLookups = this.#hasLookups;
    this.#hasLookups = false;
    // Creating the first file system creates the pool, which this server's map may not show yet.
    if (hasLookups && findPool() === undefined) await syncMap();
    return await this.#fileSystems.list().catch(async (error: unknown) => {
      // Clients would retransmit forever. Their handles work again once the catalog is restored.
      if (error instanceof OperationError && (await this.#fileSystems.catalog.isMissing()))
        throw new FileError("IO", error.message);
      throw error;
    });
  }

  #apply(records: readonly FileSystemRecord[], sentAtMs: number): void {
    this.#currentUntilMs = sentAtMs + LEASE_MS;
    const byId = new Map(records.map((record) => [record.id, record]));
    for (const [id, removed] of this.#exports) {
      // A restored record can have another name or secret.
      const record = byId.get(id);
      if (record?.name === removed.name && Buffer.compare(record.secret, removed.secret) === 0)
        continue;
      removed.close(new FileError("STALE"));
      this.#exports.delete(id);
      this.#removals.delete(id);
    }
    for (const record of records) {
      const served = this.#exports.get(record.id) ?? new ServedExport(this.#context, record);
      this.#exports.set(record.id, served);
      served.update(record, sentAtMs);
      if (record.isRemoving && record.settings.group === this.#context.group)
        this.#resumeRemovalIfDue(record);
    }
  }

  #resumeRemovalIfDue(record: FileSystemRecord): void {
    const { clock, log } = this.#context.environment;
    const { signal } = this.#closed;
    const dueAtMs = this.#removals.get(record.id) ?? clock.nowMs() + RESUME_REMOVAL_MS;
    const isDue = clock.nowMs() >= dueAtMs;
    this.#removals.set(record.id, isDue ? Number.POSITIVE_INFINITY : dueAtMs);
    if (!isDue) return;
    log.info(`resuming the removal of file system ${record.name}`);
    this.#fileSystems.finishRemoval(record, { signal }).catch((error: unknown) => {
      this.#removals.delete(record.id);
      if (!signal.aborted) log.warn(`cannot remove file system ${record.name}`, { error });
    });
  }
}
