/**
 * The operations on volumes, the counterpart of librbd.
 *
 * An operation that changes a volume's layers or size takes its lock, which makes an attached
 * server finish its requests first, and then commits one change to the catalog. It is therefore
 * atomic, and a snapshot is crash-consistent. Operations that leave data to copy or delete return
 * before that work is done; see `finishPendingWork`.
 */

import { withFailFast } from "../../client/fencing.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { ClusterError, PgUnavailableError } from "../../cluster/base/error.ts";
import { formatQuantity } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import {
  isOperationError,
  OperationError,
  usageError,
} from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import { Attachment, type AttachOptions } from "./attachment.ts";
import { Catalog, type VolumeTransaction } from "./catalog.ts";
import { type BlockEnvironment, MissingObjectError, reportIfMissing } from "./environment.ts";
import { addInitiator, type GrantRequest, removeInitiator } from "./initiators.ts";
import { AttachedError, checkDetached, expireAttachments } from "./liveness.ts";
import { VolumeLock } from "./lock.ts";
import { shareLockClients } from "./lock-clients.ts";
import { countClones, type Progress, progressOf, runMaintenance } from "./maintenance.ts";
import {
  CONCURRENCY,
  ignoreDeletedPool,
  listPageNumbers,
  ObjectMap,
  PAGE_OBJECTS,
} from "./object-map.ts";
import { VolumePaths } from "./paths.ts";
import { VolumeReader } from "./reader.ts";
import {
  checkComplete,
  checkName,
  checkNotRemoving,
  checkSize,
  createRecord,
  DEFAULT_OBJECT_SIZE,
  isBackupSnapshot,
  MAX_BRANCHES,
  MAX_GRANTS,
  MAX_LINEAGE,
  MAX_SNAPSHOTS,
  MAX_STORED_SNAPSHOTS,
  requireSnapshot,
  type Snapshot,
  type VolumeRecord,
  type VolumeRef,
  type VolumeSpec,
} from "./record.ts";
import { PageCache } from "./resolver.ts";
import { measureUsage, type Usage } from "./usage.ts";
import { VolumeWriter, type WriteContext } from "./writer.ts";

const WATCH_POLL_MS = 200;
/** Pending work is taken over from a lock holder that saves no progress for this long. */
const STALL_MS = 5_000;
/** Pending work that needs an unavailable PG releases the lock, and is retried this often. */
const MAX_WORK_RETRIES = 24;
const MAX_LISTED_CLONES = 3;
const MAX_COPY_UPS = 16;

export interface CreateOptions {
  readonly size: number;
  /** Defaults to the catalog's pool. */
  readonly pool?: PoolId | undefined;
  readonly objectSize?: number | undefined;
  readonly transfer?: VolumeRecord["transfer"];
}

export interface WorkOptions {
  readonly onProgress?: (progress: Progress) => void;
  /** Stops the work after the current step, and releases the lock. */
  readonly signal?: AbortSignal;
}

/** Runs after all other checks of a destructive operation have passed, and may throw to refuse it. */
type Confirm = (volume: VolumeRecord) => void;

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
      cache: new PageCache(),
      copySlots: new Semaphore(MAX_COPY_UPS),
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
  readSnapshot(volume: VolumeRecord, snapshot: string): VolumeReader {
    const { name, id, objectSize } = volume;
    const ref = { name, id, layer: requireSnapshot(volume, snapshot).layer };
    return new VolumeReader(this.#context, ref, objectSize);
  }

  /** Removes the attachments of crashed processes. It takes several seconds. */
  expireAttachments(volume: VolumeRecord, signal?: AbortSignal): Promise<void> {
    return expireAttachments(this.#environment, volume, volume.attachments, { signal });
  }

  create(name: string, options: CreateOptions): Promise<VolumeRecord> {
    return this.catalog.transact(async (transaction) =>
      transaction.put(await this.#newRecord(transaction, name, options)),
    );
  }

  /** Creates a volume that shares the data of a snapshot until it is overwritten. */
  async clone(
    source: string,
    snapshot: string,
    name: string,
    pool?: PoolId,
  ): Promise<VolumeRecord> {
    let ancestor = await this.catalog.read(source);
    for (let length = 1; ancestor !== undefined; length++) {
      if (length === MAX_LINEAGE)
        throw usageError(
          `a chain of clones is limited to ${MAX_LINEAGE} volumes; flatten ${source} first`,
        );
      ancestor = ancestor.parent && (await this.catalog.read(ancestor.parent.name));
    }
    return await this.catalog.transact(async (transaction) => {
      const origin = await transaction.require({ name: source });
      checkComplete(origin);
      const { layer, size } = requireSnapshot(origin, snapshot);
      const options = { size, objectSize: origin.objectSize, pool: pool ?? origin.pool };
      const volume = await this.#newRecord(transaction, name, options);
      transaction.put(countClones(origin, layer, 1));
      return transaction.put({
        ...volume,
        parent: { name: source, id: origin.id, snapshot, layer },
      });
    });
  }

  snapshot(name: string, snapshot: string, signal?: AbortSignal): Promise<VolumeRecord> {
    return this.changeLocked({ name, signal }, (volume) => {
      checkComplete(volume);
      return addSnapshot(volume, snapshot, this.#environment.clock.wallMs());
    });
  }

  async removeSnapshot(
    name: string,
    snapshot: string,
    confirm?: Confirm,
    signal?: AbortSignal,
  ): Promise<VolumeRecord> {
    await this.#explainClones(name, snapshot);
    return await this.changeLocked({ name, signal }, (volume) => {
      checkComplete(volume);
      const removed = requireSnapshot(volume, snapshot);
      checkNoClones(name, removed);
      checkDetached(volume, { matches: (entry) => entry.snapshot === snapshot });
      confirm?.(volume);
      const snapshots = volume.snapshots.filter((each) => each !== removed);
      return { ...volume, snapshots, collectFrom: 0 };
    });
  }

  /** Returns the volume to a snapshot's data and size. All snapshots remain. */
  rollback(
    name: string,
    snapshot: string,
    confirm?: Confirm,
    signal?: AbortSignal,
  ): Promise<VolumeRecord> {
    return this.changeLocked({ name, signal }, (volume) => {
      // A rollback is also how the user undoes an interrupted import.
      checkNotRemoving(volume);
      const { layer: base, size } = requireSnapshot(volume, snapshot);
      checkDetached(volume);
      if (volume.branches.length >= MAX_BRANCHES)
        throw usageError(
          `volume ${name} depends on ${MAX_BRANCHES} rollbacks; remove some of its snapshots`,
        );
      confirm?.(volume);
      const layer = volume.layer + 1;
      const branches = [...volume.branches, { layer, base }];
      return { ...volume, size, layer, branches, collectFrom: 0, transfer: undefined };
    });
  }

  /** `check` replaces the default check, which refuses a volume that is being imported. */
  resize(
    name: string,
    size: number,
    check = checkComplete,
    signal?: AbortSignal,
  ): Promise<VolumeRecord> {
    const change = (volume: VolumeRecord): VolumeRecord => {
      checkSize(size, volume.objectSize);
      check(volume);
      const objectSpan = Math.max(volume.objectSpan, Math.ceil(size / volume.objectSize));
      if (size >= volume.size) return { ...volume, size, objectSpan };
      checkDetached(volume);
      return { ...volume, size, collectFrom: 0 };
    };
    // After a shrink, a snapshot or the parent may still have data where the volume now grows.
    return this.changeLocked({ name, signal }, change, async (lock, volume) => {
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
      if (volume.parent === undefined) throw usageError(`volume ${name} is not a clone`);
      return { ...volume, flattenFrom: volume.flattenFrom ?? 0 };
    });
  }

  /** Starts removing a volume with its snapshots. The name is free once that work is finished. */
  async remove(name: string, confirm?: Confirm, signal?: AbortSignal): Promise<VolumeRecord> {
    await this.#explainClones(name);
    const change = (volume: VolumeRecord): VolumeRecord => {
      if (volume.isRemoving) return volume;
      for (const snapshot of volume.snapshots) checkNoClones(name, snapshot);
      checkDetached(volume, { matches: () => true });
      confirm?.(volume);
      return { ...volume, isRemoving: true, collectFrom: 0, flattenFrom: undefined };
    };
    return await this.changeLocked({ name, signal }, change, (lock, volume) =>
      this.#requirePages(lock, volume),
    );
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

  /** Changing an existing grant fences its sessions, like a revocation. */
  async grantInitiator(
    name: string,
    initiator: string,
    request: GrantRequest,
    signal?: AbortSignal,
  ): Promise<VolumeRecord> {
    const grant = (volume: VolumeRecord) => addInitiator(volume, initiator, request);
    const granted = await this.catalog.update({ name }, (volume) =>
      volume.initiators?.has(initiator) ? volume : grant(volume),
    );
    return grant(granted) === granted ? granted : await this.#fence(name, grant, signal);
  }

  revokeInitiator(name: string, initiator: string, signal?: AbortSignal): Promise<VolumeRecord> {
    return this.#fence(name, (volume) => removeInitiator(volume, initiator), signal);
  }

  /**
   * Reduces access while holding the lock (invariant B17). The server has then finished its running
   * writes or is blocklisted, and it sees the change before it starts another.
   */
  async #fence(
    name: string,
    change: (volume: VolumeRecord) => VolumeRecord,
    signal: AbortSignal | undefined,
  ): Promise<VolumeRecord> {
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
      const latest = await this.catalog.read(volume.name);
      if (latest?.id !== volume.id || latest.pages?.byteLength === 0)
        return { totalBytes: 0, views: [] };
      reportIfMissing(this.#environment, volume.name, error);
      throw error;
    }
  }

  /**
   * Resolves when the volume has no pending work, or no longer exists. If a server holds the lock,
   * that server does the work, so its client is not interrupted.
   */
  async finishPendingWork(ref: VolumeRef, options: WorkOptions = {}): Promise<void> {
    const { onProgress, signal } = options;
    let retryCount = 0;
    let stall = { fraction: -1, durationMs: 0 };
    for (;;) {
      signal?.throwIfAborted();
      const volume = await this.catalog.read(ref.name);
      const progress = volume?.id === ref.id ? progressOf(volume) : undefined;
      if (volume === undefined || progress === undefined) return;
      onProgress?.(progress);
      if (progress.fraction !== stall.fraction)
        stall = { fraction: progress.fraction, durationMs: 0 };
      if (volume.lock === undefined || stall.durationMs >= STALL_MS) {
        await this.#work(ref, options).catch((error: unknown) => {
          if (!(error instanceof PgUnavailableError)) throw error;
          if (retryCount++ < MAX_WORK_RETRIES) return sleep(this.#environment.clock, STALL_MS);
          throw new ClusterError(
            "TIMEOUT",
            `cannot finish the work on volume ${ref.name}: ${error.message}`,
          );
        });
        stall.durationMs = 0;
      } else {
        await sleep(this.#environment.clock, WATCH_POLL_MS);
        stall.durationMs += WATCH_POLL_MS;
      }
    }
  }

  /**
   * Applies `change` to the record while holding the lock. `change` is tried on the current record
   * first, so that an invalid request does not interrupt an attached server. `signal` cancels the
   * change at any time before it is sent to the catalog.
   */
  async changeLocked(
    { name, signal }: { readonly name: string; readonly signal?: AbortSignal | undefined },
    change: (volume: VolumeRecord) => VolumeRecord,
    before?: (lock: VolumeLock, volume: VolumeRecord) => Promise<void>,
  ): Promise<VolumeRecord> {
    const { current, isChanged } = await this.#retryAfterProbe(async () => {
      const record = await this.catalog.require({ name });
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
        return change(latest);
      });
    } finally {
      await lock.release();
    }
    // The change is committed. Its copy only helps a restore from an older backup of the catalog.
    const { client, log } = this.#environment;
    await new ObjectMap(client, changed).saveRecord(changed).catch((error: unknown) => {
      log.debug("cannot copy the record to the object map", { volume: name, error });
    });
    return changed;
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

  async #work(ref: VolumeRef, { onProgress, signal }: WorkOptions): Promise<void> {
    const acquired = await VolumeLock.acquire(this.#environment, ref, {
      signal,
      failFast: true,
    }).catch((error: unknown) => {
      if (!isOperationError(error, "NOT_FOUND")) throw error;
    });
    if (acquired === undefined) return;
    const { lock, volume } = acquired;
    try {
      await runMaintenance({
        clock: this.#environment.clock,
        cache: this.#context.cache,
        lock,
        writer: new VolumeWriter(this.#context, lock, volume),
        shouldStop: () => lock.requested.isReleased || signal?.aborted === true,
        onProgress,
      });
    } catch (error) {
      reportIfMissing(this.#environment, ref.name, error);
      throw error;
    } finally {
      await lock.release();
    }
  }

  async #newRecord(
    transaction: VolumeTransaction,
    name: string,
    options: CreateOptions,
  ): Promise<VolumeRecord> {
    const {
      size,
      objectSize = DEFAULT_OBJECT_SIZE,
      pool = this.catalog.requirePool(),
      transfer,
    } = options;
    checkName("volume", name);
    checkSize(size, objectSize);
    const existing = await transaction.read(name);
    if (existing !== undefined) checkNotRemoving(existing);
    if (existing !== undefined) throw new OperationError("EXISTS", `volume ${name} already exists`);
    const { clock, newId } = this.#environment;
    return createRecord({ name, id: newId(), pool, objectSize, size, transfer }, clock.wallMs());
  }

  /** Throws an error that names the clones of one or all snapshots, if there are any. */
  async #explainClones(name: string, snapshotName?: string): Promise<void> {
    const { id, snapshots } = await this.catalog.require({ name });
    const snapshot = snapshots.find(
      (each) => each.cloneCount > 0 && each.name === (snapshotName ?? each.name),
    );
    if (snapshot === undefined) return;
    const clones: string[] = [];
    for await (const { name: clone, parent } of this.catalog.list()) {
      if (parent?.id === id && parent.layer === snapshot.layer) clones.push(clone);
      if (clones.length === Math.min(snapshot.cloneCount, MAX_LISTED_CLONES)) break;
    }
    checkNoClones(name, snapshot, clones);
  }
}

/** Freezes the top layer. The caller must hold the lock, and must not have a writer open. */
export function addSnapshot(volume: VolumeRecord, name: string, wallMs: number): VolumeRecord {
  const { layer, size, snapshots } = volume;
  checkName("snapshot", name);
  if (snapshots.some((each) => each.name === name))
    throw new OperationError("EXISTS", `snapshot ${volume.name}@${name} already exists`);
  const counted = [...snapshots, { name }].filter((each) => !isBackupSnapshot(each.name));
  if (counted.length > MAX_SNAPSHOTS || snapshots.length >= MAX_STORED_SNAPSHOTS)
    throw usageError(
      `volume ${volume.name} already has ${snapshots.length} snapshots; remove one first`,
    );
  const snapshot = { name, layer, size, createdMs: Math.floor(wallMs), cloneCount: 0 };
  return { ...volume, layer: layer + 1, snapshots: [...snapshots, snapshot] };
}

function checkNoClones(
  volume: string,
  { name, cloneCount }: Snapshot,
  known: readonly string[] = [],
): void {
  if (cloneCount === 0) return;
  const names =
    known.length === 0 ? "" : ` (${known.join(", ")}${cloneCount > known.length ? ", ..." : ""})`;
  const advice = `flatten or remove ${cloneCount === 1 ? "it" : "them"} first`;
  throw new OperationError(
    "BUSY",
    `snapshot ${volume}@${name} has ${formatQuantity(cloneCount, "clone")}${names}; ${advice}`,
  );
}
