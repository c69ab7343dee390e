/** One file system as an active server sees it. It is opened on demand, and closed when idle. */
import type { Timer } from "../../cluster/base/clock.ts";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { Waiters } from "../../cluster/base/waiters.ts";
import { clearHolder } from "../catalog/holds.ts";
import {
  bulkPoolOf,
  effectiveSettingsOf,
  type FileSystemRecord,
  hasSameSettings,
  isExportedBy,
  isReleaseRequested,
  isSameRecord,
  REPAIR_SERVER,
  REPAIR_TIMEOUT_MS,
} from "../catalog/record.ts";
import type { FileSystem } from "../core/file-system.ts";
import type { Capacity, Export, ExportOptions } from "../nfs/exports.ts";
import { FileError } from "../store/errors.ts";
import { RETENTION_MS } from "../store/reply-cache.ts";
import { type Counters, INITIAL_COUNTERS, journalAddress } from "../store/schema.ts";
import { Activation, type ActivationContext } from "./activation.ts";
import { Backoff } from "./backoff.ts";
import type { Tenure } from "./tenure.ts";

/** A file system closes after this long without a call. Its saved replies have expired by then. */
export const IDLE_MS = RETENTION_MS + 60_000;
/** How long a call may wait for a takeover, during which it holds a part of the server's memory. */
export const MAX_WAIT_MS = 30_000;
const OUTAGE_POLL_MS = 1_000;
const RELEASE_RETRY_MS = 1_000;
/** The free space that `df` shows if there is no quota and the pool's free space is unknown. */
const UNLIMITED_BYTES = 2 ** 50;
const UNLIMITED_FILES = 2 ** 31;

export interface ExportContext extends ActivationContext {
  /** Returns the tenure, unless it is still starting or is being released. */
  readonly findTenure: () => Tenure | undefined;
  /** Whether the background pass has yet to reach the file system. */
  readonly awaitsVisit: (served: ServedExport) => boolean;
  /** The error that ended each file system's last activation, until a later one opens it. */
  readonly failures: Map<string, unknown>;
}

export class ServedExport implements Export {
  readonly name: string;
  readonly id: string;
  readonly secret: Uint8Array;
  recoveredAtMs = Number.NEGATIVE_INFINITY;
  readonly #context: ExportContext;
  readonly #changed = new Waiters();
  readonly #backoff = new Backoff();
  #record: FileSystemRecord;
  #options: ExportOptions;
  #activation: Activation | undefined;
  /** The tenure of the last activation, if that ended only because the file system was unused. */
  #idleTenure: Tenure | undefined;
  #timer: Timer | undefined;
  #lastUsage: Counters | undefined;
  #usedAtMs = Number.NEGATIVE_INFINITY;
  #repairTimeoutAtMs = Number.NEGATIVE_INFINITY;
  #shouldOpen = false;
  #isReleasingHold = false;
  #closeReason: Error | undefined;

  constructor(context: ExportContext, record: FileSystemRecord) {
    this.name = record.name;
    this.id = record.id;
    this.secret = Uint8Array.from(record.secret);
    this.#context = context;
    this.#record = record;
    this.#options = effectiveSettingsOf(record);
    this.#yieldToRepair();
  }

  get options(): ExportOptions {
    return this.#options;
  }

  get isExported(): boolean {
    return this.isManaged && this.#record.removedAtMs === undefined;
  }

  /** Whether this server accepts admin requests for the file system. */
  get isManaged(): boolean {
    return isExportedBy(this.#context.group, this.#record) && !this.#record.isCloning;
  }

  get record(): FileSystemRecord {
    return this.#record;
  }

  get openFileSystem(): FileSystem | undefined {
    return this.#activation?.fileSystem;
  }

  /** The last known counters. Undefined if only other servers have opened the file system. */
  get usage(): Counters | undefined {
    if (!this.#record.isInitialized) return INITIAL_COUNTERS;
    return this.#activation?.usage ?? this.#lastUsage;
  }

  get hasFailed(): boolean {
    return this.#context.failures.has(this.id);
  }

  fileSystem(access: "read" | "modify" = "read"): FileSystem | Promise<FileSystem> {
    const refusal = this.#findRefusal();
    if (refusal !== undefined) return Promise.reject(refusal);
    this.#usedAtMs = this.#context.environment.clock.nowMs();
    // A call cannot be parked once it waits for the journal, so check before it starts.
    if (access === "modify") this.#checkJournalAvailable();
    return this.openFileSystem ?? this.#waitUntilOpen();
  }

  async capacity(): Promise<Capacity> {
    const { settings } = this.#record;
    const pool = bulkPoolOf(this.#record, this.#context.environment.isPoolDeleted);
    const poolBytes = (await this.#context.environment.readFreeBytes(pool)) ?? UNLIMITED_BYTES;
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

  /** Opens the file system without counting as a use, so it closes once it has no more garbage. */
  openInBackground(): void {
    if (this.openFileSystem !== undefined) return;
    this.#shouldOpen = true;
    this.reconcile();
  }

  /** Applies a record that has been read from the catalog. */
  update(record: FileSystemRecord): void {
    const previous = this.#record;
    // The NFS server caches the parsed client list for as long as the array stays the same.
    if (isSameRecord(record, previous)) return;
    this.#record = record;
    this.#options = effectiveSettingsOf(record);
    this.#yieldToRepair();
    this.#activation?.onRecordChange();
    this.#changed.wakeAll();
    // Opening updates the journal's copy of the access rules, and starts a conversion.
    const hasChanged = !hasSameSettings(record, previous) || record.bulkPool !== previous.bulkPool;
    if (record.isInitialized && hasChanged) this.#shouldOpen ||= this.openFileSystem === undefined;
  }

  /** Opens, closes or releases the file system, as its record and the tenure require. */
  readonly reconcile = (): void => {
    const { environment, findTenure, failures } = this.#context;
    const tenure = findTenure();
    const nowMs = environment.clock.nowMs();
    const isRefused = this.#findRefusal() !== undefined;
    this.#timer?.cancel();
    if (isRefused) failures.delete(this.id);
    if (!tenure || isRefused || nowMs < this.#repairTimeoutAtMs) this.#activation?.close();
    if (!tenure || this.#closeReason || this.#activation || this.#isReleasingHold) return;
    if (tenure.holds(this.#record) && isReleaseRequested(this.#record))
      void this.#releaseHold(tenure);
    else if (!isRefused && (this.#shouldOpen || this.hasFailed || this.#record.isCloning)) {
      const delayMs = Math.max(this.#backoff.retryAtMs, this.#repairTimeoutAtMs) - nowMs;
      if (delayMs > 0) this.#reconcileAfter(delayMs);
      else this.#activation = this.#activate(tenure);
    }
  };

  /** Closes the file system at once, because the tenure has ended. */
  interrupt(): void {
    this.#timer?.cancel();
    this.#activation?.abort();
  }

  /** Closes the file system permanently. Calls that wait for the file system fail with `reason`. */
  close(reason: Error): void {
    this.#closeReason = reason;
    this.#context.failures.delete(this.id);
    this.interrupt();
    this.#changed.wakeAll();
  }

  #reconcileAfter(delayMs: number): void {
    this.#timer?.cancel();
    this.#timer = this.#context.environment.clock.after(Math.ceil(delayMs), this.reconcile);
  }

  /** Called for each new revision. Calls wait during a repair, and continue right after it. */
  #yieldToRepair(): void {
    this.#repairTimeoutAtMs = Number.NEGATIVE_INFINITY;
    if (this.#record.owner?.server !== REPAIR_SERVER) return;
    this.#repairTimeoutAtMs = this.#context.environment.clock.nowMs() + REPAIR_TIMEOUT_MS;
    this.#backoff.reset();
    this.#shouldOpen = true;
  }

  async #releaseHold(tenure: Tenure): Promise<void> {
    const { environment, refresh, failures } = this.#context;
    const record = this.#record;
    const release = () => clearHolder(tenure.catalog, record, tenure.client.fenceEpoch);
    let delayMs = 0;
    this.#isReleasingHold = true;
    failures.delete(this.id);
    try {
      await tenure.runTask(this.id, release);
      environment.log.info(`stopped serving file system ${this.name}`);
      await refresh();
    } catch (error) {
      if (tenure.state) environment.log.warn(`cannot release file system ${this.name}`, { error });
      delayMs = RELEASE_RETRY_MS;
    }
    this.#isReleasingHold = false;
    this.#reconcileAfter(delayMs);
  }

  #activate(tenure: Tenure): Activation {
    const { environment, failures, onTenureFailure } = this.#context;
    const { clock, log, reportDamage } = environment;
    const onDamage = (message: string) =>
      reportDamage?.({ kind: "file-system", name: this.name }, message);
    const isInUse = () => clock.nowMs() - this.#usedAtMs < IDLE_MS;
    // Only a new file system, or one that this tenure closed while idle, cannot have lost buffered
    // writes (invariant F27).
    const mayFollowLoss = this.#record.isInitialized && this.#idleTenure !== tenure;
    let hasOpened = false;
    this.#backoff.onAttempt(clock.nowMs());
    return new Activation(this.#context, {
      tenure,
      record: () => this.#record,
      isInUse,
      onDamage,
      onOpen: () => {
        if (failures.delete(this.id)) log.info(`serving file system ${this.name} again`);
        hasOpened = true;
        if (mayFollowLoss) this.recoveredAtMs = clock.nowMs();
        this.#shouldOpen = false;
        // Collecting in all file systems at once would double the I/O of a takeover.
        if (!this.#context.awaitsVisit(this)) this.openFileSystem?.releaseOrphans();
        this.#backoff.onStarted(clock.nowMs());
        this.#changed.wakeAll();
      },
      onEnd: (error) => {
        this.#lastUsage = this.usage;
        this.#activation = undefined;
        const isIdleClose = hasOpened && error === undefined && !isInUse();
        this.#idleTenure = isIdleClose ? tenure : undefined;
        this.#backoff.onEnd(clock.nowMs(), error);
        this.#changed.wakeAll();
        this.#reconcileAfter(0);
        if (error === undefined) return;
        failures.set(this.id, error);
        log.warn(`cannot serve file system ${this.name}`, { error });
        if (isClusterError(error, "STORE_CORRUPT")) onDamage(error.message);
        onTenureFailure?.();
      },
    });
  }

  /** Throws a PgUnavailableError if the journal's PG is known to be unavailable. */
  #checkJournalAvailable(): void {
    const client = this.#context.findTenure()?.client.current.client;
    const outage = this.#activation?.outage ?? client?.findOutage(journalAddress(this.#record));
    if (outage !== undefined) throw outage;
  }

  async #waitUntilOpen(): Promise<FileSystem> {
    const { clock } = this.#context.environment;
    const deadlineMs = clock.nowMs() + MAX_WAIT_MS;
    while (clock.nowMs() < deadlineMs) {
      const refusal = this.#findRefusal();
      if (refusal !== undefined) throw refusal;
      // Corruption is permanent, and waiting calls would hold memory that other file systems need.
      if (isClusterError(this.#context.failures.get(this.id), "STORE_CORRUPT"))
        throw new FileError(
          "IO",
          `the journal of file system ${this.name} is missing or incomplete`,
        );
      this.openInBackground();
      this.#checkJournalAvailable();
      await this.#changed.waitWithTimeout(clock, OUTAGE_POLL_MS);
      if (this.openFileSystem !== undefined) return this.openFileSystem;
    }
    throw new ClusterError("TIMEOUT", `file system ${this.name} did not open in ${MAX_WAIT_MS} ms`);
  }

  /** Returns the error for calls, if this server should not open the file system. */
  #findRefusal(): Error | undefined {
    if (this.#closeReason !== undefined) return this.#closeReason;
    if (!isExportedBy(this.#context.group, this.#record)) return new FileError("STALE");
    if (!this.#context.environment.isPoolDeleted(this.#record.dataPool)) return undefined;
    return new FileError("IO", `the data pool of file system ${this.name} was deleted`);
  }
}
