/**
 * The operations on volumes, the counterpart of librbd.
 *
 * An operation that changes a volume's layers or size takes its lock, which makes an attached
 * server finish its requests first, and then commits one change to the catalog. It is therefore
 * atomic, and a snapshot is crash-consistent. Operations that leave data to copy or delete return
 * before that work is done; see `finishPendingWork`.
 */
import { withFailFast } from "../../client/fencing.ts";
import type { Target } from "../../client/record-catalog.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { PgUnavailableError } from "../../cluster/base/error.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { Attachment, type AttachOptions } from "./attachment.ts";
import { Catalog, claimName } from "./catalog.ts";
import { type CloneOptions, Cloner, startFlatten } from "./clone.ts";
import { type BlockEnvironment, MissingObjectError, reportIfMissing } from "./environment.ts";
import { addPoint, keepUnchanged, retainChanges } from "./history.ts";
import { addInitiator, type GrantRequest, removeInitiator } from "./initiators.ts";
import { AttachedError, checkDetached, checkUnused, expireAttachments } from "./liveness.ts";
import { VolumeLock } from "./lock.ts";
import { shareLockClients } from "./lock-clients.ts";
import {
  CONCURRENCY,
  ignoreDeletedPool,
  listPageNumbers,
  ObjectMap,
  PAGE_OBJECTS,
  saveRecordCopy,
} from "./object-map.ts";
import { VolumePaths } from "./paths.ts";
import { PendingWork, type WorkOptions } from "./pending-work.ts";
import { VolumeReader } from "./reader.ts";
import {
  checkComplete,
  checkName,
  checkNotRemoving,
  checkSize,
  createRecord,
  DEFAULT_OBJECT_SIZE,
  isBackupSnapshot,
  isRemoved,
  MAX_BRANCHES,
  MAX_GRANTS,
  type RateLimit,
  requireSnapshot,
  type Snapshot,
  type VolumeRecord,
  type VolumeRef,
  type VolumeSpec,
} from "./record.ts";
import { markSnapshotRemoved, markVolumeRemoved } from "./removal.ts";
import { PageCache } from "./resolver.ts";
import { addSnapshot } from "./snapshots.ts";
import { Throttles } from "./throttle.ts";
import { measureUsage, type Usage } from "./usage.ts";
import { VolumeWriter, type WriteContext } from "./writer.ts";

const MAX_COPY_UPS = 16;

export interface CreateOptions {
  readonly size: number;
  /** Defaults to the catalog's pool. */
  readonly pool?: PoolId | undefined;
  readonly objectSize?: number | undefined;
  readonly transfer?: VolumeRecord["transfer"];
  readonly historyMs?: number | undefined;
  readonly rateLimit?: RateLimit | undefined;
}

/** Runs after all other checks of a destructive operation have passed, and may throw to refuse it. */
type Confirm = (volume: VolumeRecord) => void;

type Change = (volume: VolumeRecord, lock?: VolumeLock) => VolumeRecord;

export class Volumes {
  readonly catalog: Catalog;
  readonly #environment: BlockEnvironment;
  readonly #context: WriteContext;

  constructor(environment: BlockEnvironment, scope?: { owner: string; context: WriteContext }) {
    this.catalog = new Catalog(environment, scope?.owner);
    this.#environment = environment;
    this.#context = scope?.context ?? {
      client: environment.client,
      catalog: this.catalog,
      mayHaveReverted: environment.mayHaveReverted,
      cache: new PageCache(),
      copySlots: new Semaphore(MAX_COPY_UPS),
      throttles: new Throttles(environment.clock),
    };
  }

  /** Returns a view that has only the volumes of one provisioner (invariant A8). */
  restrictTo(owner: string): Volumes {
    return new Volumes(this.#environment, { owner, context: this.#context });
  }

  attach(spec: VolumeSpec, options: AttachOptions = {}): Promise<Attachment> {
    const open = () => Attachment.open(this.#environment, this.#context, spec, options);
    return this.#retryAfterProbe(open, options.signal);
  }

  /** Returns the multipath attachments of the server at `portal`. Call it once per server. */
  createPaths(portal: string): VolumePaths {
    const environment = shareLockClients({ ...this.#environment, label: `iSCSI at ${portal}` });
    const attach = ({ name, id }: VolumeRef, options: AttachOptions) =>
      this.#retryAfterProbe(
        () => Attachment.open(environment, this.#context, { name, id }, options),
        undefined,
      );
    return new VolumePaths(environment, attach, portal);
  }

  /**
   * Reads a snapshot without attaching it. A read fails if the snapshot's data has been deleted
   * (invariant B3).
   */
  readSnapshot(volume: VolumeRecord, snapshot: string, find = requireSnapshot): VolumeReader {
    const { name, id, objectSize } = volume;
    const ref = { name, id, layer: find(volume, snapshot).layer };
    return new VolumeReader(this.#context, ref, objectSize);
  }

  /** Removes the attachments of crashed processes. It takes several seconds. */
  expireAttachments(volume: VolumeRecord, signal?: AbortSignal): Promise<void> {
    return expireAttachments(this.#environment, volume, volume.attachments, { signal });
  }

  async create(name: string, options: CreateOptions): Promise<VolumeRecord> {
    const { size, objectSize = DEFAULT_OBJECT_SIZE, transfer, historyMs, rateLimit } = options;
    const { clock, newId } = this.#environment;
    const pool = options.pool ?? this.catalog.requirePool();
    checkName("volume", name);
    checkSize(size, objectSize);
    return await this.catalog.transact(async (transaction) => {
      await claimName(transaction, name);
      const fields = { name, id: newId(), pool, objectSize, size, transfer, historyMs, rateLimit };
      return transaction.put(createRecord(fields, clock.wallMs()));
    });
  }

  /**
   * Creates a volume that shares the data of a snapshot until it is overwritten. If `snapshot` is
   * undefined, the clone has the source's current data, and is crash-consistent.
   */
  clone(
    source: string | VolumeRef,
    snapshot: string | undefined,
    name: string,
    options?: CloneOptions,
  ): Promise<VolumeRecord> {
    const cloner = new Cloner(this.#environment, this.#context, this.catalog);
    const target = typeof source === "string" ? { name: source } : source;
    return cloner.clone({ source: { snapshot, ...target }, name, ...options });
  }

  snapshot(name: string, snapshot: string, signal?: AbortSignal): Promise<VolumeRecord> {
    return this.changeLocked({ name, signal }, (volume) => {
      checkComplete(volume);
      const changed = addSnapshot(volume, snapshot, this.#environment.clock.wallMs());
      return isBackupSnapshot(snapshot) ? keepUnchanged(volume, changed) : changed;
    });
  }

  removeSnapshot(
    name: string,
    snapshot: string,
    confirm?: Confirm,
    signal?: AbortSignal,
  ): Promise<VolumeRecord> {
    return this.changeLocked({ name, signal }, (volume, lock) => {
      checkComplete(volume);
      const removed = requireSnapshot(volume, snapshot);
      checkDetached(volume, { matches: (entry) => entry.snapshot === snapshot });
      confirm?.(volume);
      return markSnapshotRemoved(volume, removed, lock);
    });
  }

  /** Returns the volume to a snapshot's data and size. All snapshots remain. */
  rollback(
    name: string,
    snapshot: string,
    confirm?: Confirm,
    signal?: AbortSignal,
  ): Promise<VolumeRecord> {
    let atMs = 0;
    const change: Change = (volume) => {
      // A rollback is also how the user undoes an interrupted import.
      checkNotRemoving(volume);
      const changed = rollBack(retainChanges(volume, atMs), requireSnapshot(volume, snapshot));
      confirm?.(volume);
      return changed;
    };
    return this.changeLocked({ name, signal }, change, async (_, volume) => {
      if (volume.historyMs) atMs = (await this.catalog.readTime()).wallMs;
    });
  }

  /** `check` replaces the default check, which refuses a volume that is being imported. */
  resize(
    name: string,
    size: number,
    check = checkComplete,
    signal?: AbortSignal,
  ): Promise<VolumeRecord> {
    let atMs = 0;
    const change = (volume: VolumeRecord): VolumeRecord => {
      checkSize(size, volume.objectSize);
      check(volume);
      if (size === volume.size) return volume;
      const objectSpan = Math.max(volume.objectSpan, Math.ceil(size / volume.objectSize));
      if (size > volume.size) return { ...volume, size, objectSpan };
      checkUnused(volume);
      return { ...retainChanges(volume, atMs), size, collectFrom: 0 };
    };
    // After a shrink, a snapshot or the parent may still have data where the volume now grows.
    return this.changeLocked({ name, signal }, change, async (lock, volume) => {
      if (volume.historyMs) atMs = (await this.catalog.readTime()).wallMs;
      const { objectSize, objectSpan, size: offset } = volume;
      const end = Math.min(objectSpan, Math.ceil(size / objectSize)) * objectSize;
      if (size <= offset || end <= offset) return;
      await new VolumeWriter(this.#context, lock, volume, end).clear(
        { offset, length: end - offset },
        "zero",
      );
    });
  }

  /** Starts copying the parent's data, so that the clone and its snapshots no longer need it. */
  flatten(name: string, signal?: AbortSignal): Promise<VolumeRecord> {
    return this.changeLocked({ name, signal }, (volume) => {
      checkComplete(volume);
      return startFlatten(volume);
    });
  }

  /** Starts removing a volume with its snapshots. Its name is free; its clones and history stay. */
  async remove(name: string, confirm?: Confirm, signal?: AbortSignal): Promise<VolumeRecord> {
    let removedAtMs: number | undefined;
    const change: Change = (volume, lock) => {
      if (isRemoved(volume)) return volume;
      checkDetached(volume, { matches: () => true });
      confirm?.(volume);
      return markVolumeRemoved(
        addPoint({ ...volume, removedAtMs }, "saved", removedAtMs ?? 0),
        lock,
      );
    };
    return await this.changeLocked({ name, signal }, change, async (lock, volume) => {
      await this.#requirePages(lock, volume);
      if (volume.historyMs) removedAtMs = (await this.catalog.readTime()).wallMs;
    });
  }

  /** Throws if a page of the map is damaged. An unavailable page only delays a removal. */
  async #requirePages({ client }: VolumeLock, volume: VolumeRecord): Promise<void> {
    const map = new ObjectMap(withFailFast(client), volume);
    await forEachConcurrently(
      listPageNumbers(volume),
      new Semaphore(CONCURRENCY),
      async (number) => {
        await map.readVersions(number * PAGE_OBJECTS).catch((error: unknown) => {
          reportIfMissing(this.#environment, volume.name, error);
          if (!(error instanceof PgUnavailableError)) ignoreDeletedPool(error);
        });
      },
    );
  }

  /** Grants a client access to a volume and its snapshots, or revokes it if `access` is undefined. */
  async setGrant(
    name: string,
    client: string,
    access: "read" | "write" | undefined,
  ): Promise<VolumeRecord> {
    checkName("client", client);
    const changed = await this.catalog.update({ name }, (volume) => {
      const grants = new Map(volume.grants);
      if (access === undefined) grants.delete(client);
      else grants.set(client, access);
      if (grants.size <= MAX_GRANTS) return { ...volume, grants };
      throw usageError(`volume ${name} already has ${MAX_GRANTS} grants; revoke one first`);
    });
    this.#environment.wakeups.send(name);
    return changed;
  }

  /** In `change`, 0 removes a limit and an omitted limit is unchanged. */
  async setRateLimit(name: string, change: RateLimit): Promise<VolumeRecord> {
    const changed = await this.catalog.update({ name }, (volume) => {
      checkNotRemoving(volume);
      const merge = (key: keyof RateLimit) => (change[key] ?? volume.rateLimit?.[key]) || undefined;
      const rates = {
        requestsPerSecond: merge("requestsPerSecond"),
        bytesPerSecond: merge("bytesPerSecond"),
      };
      const isLimited = rates.requestsPerSecond || rates.bytesPerSecond;
      return { ...volume, rateLimit: isLimited ? rates : undefined };
    });
    this.#environment.wakeups.send(name);
    return changed;
  }

  /** Changing an existing grant fences its sessions, like a revocation. */
  async grantInitiator(
    name: string,
    initiator: string,
    request: GrantRequest,
    signal?: AbortSignal,
  ): Promise<VolumeRecord> {
    const grant = (volume: VolumeRecord) => addInitiator(volume, initiator, request);
    const granted = await this.catalog.update({ name }, (volume) => {
      signal?.throwIfAborted();
      return volume.initiators?.has(initiator) ? volume : grant(volume);
    });
    return grant(granted) === granted ? granted : await this.#fence(name, grant, signal);
  }

  revokeInitiator(name: string, initiator: string, signal?: AbortSignal): Promise<VolumeRecord> {
    return this.#fence(name, (volume) => removeInitiator(volume, initiator), signal);
  }

  /**
   * Reduces access while holding the lock (invariant B17). The server has then finished its running
   * writes or is blocklisted, and it sees the change before it starts another.
   */
  async #fence(name: string, change: Change, signal?: AbortSignal): Promise<VolumeRecord> {
    const changed = await this.changeLocked({ name, signal }, change);
    this.#environment.wakeups.send(name);
    return changed;
  }

  async measure(volume: VolumeRecord, onProgress?: (fraction: number) => void): Promise<Usage> {
    try {
      return await measureUsage(this.#environment.client, volume, onProgress);
    } catch (error) {
      if (!(error instanceof MissingObjectError)) throw error;
      // A concurrent removal deletes the pages.
      const latest = await this.catalog.find(volume);
      if (latest === undefined || latest.pages?.byteLength === 0)
        return { totalBytes: 0, retainedBytes: 0, historyBytes: 0, views: [] };
      reportIfMissing(this.#environment, volume.name, error);
      throw error;
    }
  }

  /**
   * Resolves when the volume has no pending work, or no longer exists. If a server holds the lock,
   * that server does the work, so its client is not interrupted.
   */
  finishPendingWork(ref: VolumeRef, options: WorkOptions = {}): Promise<void> {
    return new PendingWork(this.#environment, this.#context).finish(ref, options);
  }

  /**
   * Sets the queue for work that no caller waits for, such as flattening the parent of a new clone.
   * Without a queue, that work is left to the sweep of a block server.
   */
  setWorkQueue(add: (volume: VolumeRef) => void): void {
    this.#context.queueWork = add;
  }

  /**
   * Applies `change` to the record while holding the lock. `change` is tried on the current record
   * first, so that an invalid request does not interrupt an attached server. `signal` cancels the
   * change at any time before it is sent to the catalog.
   */
  async changeLocked(
    { signal, ...target }: Target & { readonly signal?: AbortSignal | undefined },
    change: Change,
    before?: (lock: VolumeLock, volume: VolumeRecord) => Promise<void>,
  ): Promise<VolumeRecord> {
    const { current, isChanged } = await this.#retryAfterProbe(async () => {
      const record = await this.catalog.require(target);
      return { current: record, isChanged: change(record) !== record };
    }, signal);
    if (!isChanged) return current;
    const { lock, volume } = await VolumeLock.acquire(this.#environment, current, { signal });
    let changed: VolumeRecord;
    try {
      change(volume);
      await before?.(lock, volume);
      changed = await lock.update((latest) => {
        signal?.throwIfAborted();
        // The lock's catalog is not restricted to the caller's volumes (invariant A8).
        if (latest.owner !== current.owner)
          throw new OperationError(
            "BUSY",
            `volume ${target.name} was assigned to another provisioner meanwhile`,
          );
        return change(latest, lock);
      });
    } finally {
      await lock.release();
    }
    await saveRecordCopy(this.#environment, changed);
    return changed;
  }

  /** Like `changeLocked`, with the OSDs' time at a moment when no write is in flight. */
  changeDated(
    target: Parameters<Volumes["changeLocked"]>[0],
    change: (volume: VolumeRecord, atMs: number) => VolumeRecord,
  ): Promise<VolumeRecord> {
    let atMs = 0;
    const readTime = async () => {
      atMs = (await this.catalog.readTime()).wallMs;
    };
    return this.changeLocked(target, (volume) => change(volume, atMs), readTime);
  }

  /** If attachments prevent `attempt`, removes those of crashed processes and tries once more. */
  async #retryAfterProbe<T>(
    attempt: () => Promise<T>,
    signal: AbortSignal | undefined,
  ): Promise<T> {
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof AttachedError)) throw error;
      const options = { signal, isUrgent: true };
      await expireAttachments(this.#environment, error.volume, error.entries, options);
      return await attempt();
    }
  }
}

export function rollBack(volume: VolumeRecord, { layer: base, size }: Snapshot): VolumeRecord {
  checkUnused(volume);
  if (volume.branches.length >= MAX_BRANCHES)
    throw usageError(
      `volume ${volume.name} depends on ${MAX_BRANCHES} rollbacks; remove some of its snapshots`,
    );
  const layer = volume.layer + 1;
  const branches = [...volume.branches, { layer, base }];
  return { ...volume, size, layer, branches, collectFrom: 0, transfer: undefined };
}
