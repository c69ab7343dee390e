/** One file system as an active server sees it. Starts a new tenure whenever one is needed. */
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import {
  type FileSystemRecord,
  isExportedBy,
  REPAIR_SERVER,
  REPAIR_TIMEOUT_MS,
} from "../catalog/record.ts";
import type { FileSystem } from "../core/file-system.ts";
import type { Capacity, Export, ExportOptions } from "../nfs/exports.ts";
import { FileError } from "../store/errors.ts";
import { type ServerContext, Tenure } from "./tenure.ts";

const MIN_RETRY_MS = 1_000;
/** Each attempt adds a blocklist entry for an hour. At this rate, failed opens cannot fill the list. */
const MAX_RETRY_MS = 30_000;
/** How long a call may wait for a tenure, during which it holds a part of the server's memory. */
const MAX_WAIT_MS = 30_000;
/** The free space that `df` shows if there is no quota and the pool's free space is unknown. */
const UNLIMITED_BYTES = 2 ** 50;
const UNLIMITED_FILES = 2 ** 31;

export interface ExportContext extends ServerContext {
  readonly onTenureFailure?: (() => void) | undefined;
}

export class ServedExport implements Export {
  readonly name: string;
  readonly id: string;
  readonly secret: Uint8Array;
  readonly writeVerifier: bigint;
  readonly #context: ExportContext;
  readonly #changed = new Waiters();
  #record: FileSystemRecord;
  #tenure: Tenure | undefined;
  #retryAtMs = Number.NEGATIVE_INFINITY;
  #repairTimeoutAtMs = Number.NEGATIVE_INFINITY;
  #retryDelayMs = MIN_RETRY_MS;
  #hasServed = false;
  /** The error that ended the last tenure, until a later one opens the file system. */
  #failure: unknown;
  #isReleasing = false;
  #closeReason: Error | undefined;

  constructor(context: ExportContext, record: FileSystemRecord) {
    this.name = record.name;
    this.id = record.id;
    this.secret = Uint8Array.from(record.secret);
    this.writeVerifier = BigInt(record.createdMs);
    this.#context = context;
    this.#record = record;
    this.#yieldToRepair();
  }

  get options(): ExportOptions {
    return this.#record.settings;
  }

  get isExported(): boolean {
    return isExportedBy(this.#context.group, this.#record);
  }

  /** Whether another server of the group has taken the file system from this one. */
  get isTakenOver(): boolean {
    const { name } = this.#context;
    const isLost = this.#hasServed && this.openFileSystem === undefined;
    const server = this.#record.owner?.server ?? name;
    return isLost && server !== name && server !== REPAIR_SERVER;
  }

  get openFileSystem(): FileSystem | undefined {
    return this.#tenure?.fileSystem;
  }

  get hasFailed(): boolean {
    return this.#failure !== undefined;
  }

  listDisconnectedOsds(): string[] {
    return this.#tenure?.listDisconnectedOsds() ?? [];
  }

  fileSystem(access: "read" | "modify" = "read"): FileSystem | Promise<FileSystem> {
    // A call cannot be parked once it waits for the journal, so check before it starts.
    if (access === "modify" || this.openFileSystem === undefined)
      this.#tenure?.checkJournalAvailable();
    return this.openFileSystem ?? this.#waitForTenure();
  }

  async capacity(): Promise<Capacity> {
    const { dataPool, settings } = this.#record;
    const poolBytes = (await this.#context.environment.readFreeBytes(dataPool)) ?? UNLIMITED_BYTES;
    const { usedBytes, inodeCount } = (await this.fileSystem()).usage;
    const totalBytes = Math.min(
      settings.maxBytes || Number.MAX_SAFE_INTEGER,
      usedBytes + poolBytes,
    );
    const totalFiles = settings.maxFiles || inodeCount + UNLIMITED_FILES;
    return {
      totalBytes,
      freeBytes: Math.max(0, totalBytes - usedBytes),
      totalFiles,
      freeFiles: Math.max(0, totalFiles - inodeCount),
    };
  }

  /** Applies the result of a read of the catalog that began at `sentAtMs`. */
  update(record: FileSystemRecord, sentAtMs: number): void {
    // The NFS server caches the parsed client list for as long as the array stays the same.
    const previous = this.#record;
    if (record.revision !== previous.revision) this.#record = record;
    this.#hasServed &&= this.isExported;
    if (!this.isExported) this.#failure = undefined;
    this.#tenure?.observe(this.#record, sentAtMs);
    if (this.#record !== previous) this.#yieldToRepair();
    if (this.#isReleasing || this.#findRefusal() !== undefined) {
      this.#tenure?.release();
      this.#changed.wakeAll();
    } else if (sentAtMs >= Math.max(this.#retryAtMs, this.#repairTimeoutAtMs))
      this.#tenure ??= this.#startTenure();
  }

  /** Finishes the running calls and releases the file system. New calls wait until `close`. */
  async release(): Promise<void> {
    this.#isReleasing = true;
    this.#tenure?.release();
    while (this.#tenure !== undefined) await this.#changed.wait();
  }

  /** Stops at once. Calls that wait for the file system fail with `reason`. */
  close(reason: Error): void {
    this.#closeReason = reason;
    this.#tenure?.abandon();
    this.#changed.wakeAll();
  }

  /** Called for each new revision. Calls wait during a repair, and a tenure starts right after it. */
  #yieldToRepair(): void {
    this.#repairTimeoutAtMs = Number.NEGATIVE_INFINITY;
    if (this.#record.owner?.server !== REPAIR_SERVER) return;
    this.#repairTimeoutAtMs = this.#context.environment.clock.nowMs() + REPAIR_TIMEOUT_MS;
    this.#retryAtMs = Number.NEGATIVE_INFINITY;
    this.#retryDelayMs = MIN_RETRY_MS;
    this.#failure = undefined;
  }

  #startTenure(): Tenure {
    const { clock, log, reportDamage } = this.#context.environment;
    const onDamage = (message: string) =>
      reportDamage?.({ kind: "file-system", name: this.name }, message);
    this.#retryAtMs = clock.nowMs() + this.#retryDelayMs;
    this.#retryDelayMs = Math.min(this.#retryDelayMs * 2, MAX_RETRY_MS);
    let openedAtMs = Number.POSITIVE_INFINITY;
    return new Tenure(this.#context, this.#record, {
      onDamage,
      onOpen: () => {
        log.info(`serving file system ${this.name}`);
        this.#hasServed = true;
        this.#failure = undefined;
        openedAtMs = clock.nowMs();
        this.#changed.wakeAll();
      },
      onEnd: (error) => {
        this.#tenure = undefined;
        this.#failure = error;
        // Opening is not enough to end the backoff, because every checkpoint may fail afterwards.
        if (error === undefined || clock.nowMs() - openedAtMs >= MAX_RETRY_MS) {
          this.#retryAtMs = clock.nowMs();
          this.#retryDelayMs = MIN_RETRY_MS;
        }
        this.#changed.wakeAll();
        if (error === undefined) return log.info(`stopped serving file system ${this.name}`);
        log.warn(`cannot serve file system ${this.name}`, { error });
        if (isClusterError(error, "STORE_CORRUPT")) onDamage(error.message);
        this.#context.onTenureFailure?.();
      },
    });
  }

  async #waitForTenure(): Promise<FileSystem> {
    const { clock } = this.#context.environment;
    const deadlineMs = clock.nowMs() + MAX_WAIT_MS;
    for (let leftMs = MAX_WAIT_MS; leftMs > 0; leftMs = deadlineMs - clock.nowMs()) {
      const refusal = this.#findRefusal();
      if (refusal !== undefined) throw refusal;
      // Corruption is permanent, and waiting calls would hold memory that other file systems need.
      if (isClusterError(this.#failure, "STORE_CORRUPT"))
        throw new FileError(
          "IO",
          `the journal of file system ${this.name} is missing or incomplete`,
        );
      await this.#changed.waitWithTimeout(clock, leftMs);
      if (this.openFileSystem !== undefined) return this.openFileSystem;
    }
    throw new ClusterError("TIMEOUT", `file system ${this.name} did not open in ${MAX_WAIT_MS} ms`);
  }

  /** Returns the error for calls, if this server should not own the file system. */
  #findRefusal(): Error | undefined {
    if (this.#closeReason !== undefined) return this.#closeReason;
    if (!this.isExported) return new FileError("STALE");
    if (!this.#context.environment.isPoolDeleted(this.#record.dataPool)) return undefined;
    return new FileError("IO", `the data pool of file system ${this.name} was deleted`);
  }
}
