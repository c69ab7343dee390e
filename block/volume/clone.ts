/**
 * Creates clones, and keeps their chains short (invariant B15).
 *
 * The parent of a clone is always a snapshot. To clone a volume itself, one transaction under its
 * lock adds a hidden snapshot and the clone. A volume that is unchanged since its last hidden
 * snapshot, or since it was cloned from its own parent, needs no new snapshot.
 */
import type { Target } from "../../client/record-catalog.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { type Catalog, claimName, type VolumeTransaction } from "./catalog.ts";
import type { BlockEnvironment } from "./environment.ts";
import { requirePoint } from "./history.ts";
import { findVisible, type View, viewOf } from "./layers.ts";
import { VolumeLock } from "./lock.ts";
import { batchPages, ObjectMap, saveRecordCopy } from "./object-map.ts";
import { PendingWork } from "./pending-work.ts";
import {
  checkComplete,
  checkName,
  checkSize,
  createRecord,
  formatSpec,
  hiddenSnapshotName,
  isHidden,
  MAX_LINEAGE,
  type Parent,
  requireSnapshot,
  type Snapshot,
  sizeOf,
  type VolumeRecord,
  type VolumeSpec,
} from "./record.ts";
import { countClones, freezeLayer } from "./snapshots.ts";
import type { WriteContext } from "./writer.ts";

/** A longer chain is split by flattening. It can grow to MAX_LINEAGE while that work is running. */
export const FLATTEN_LINEAGE = 8;
/** A clone is flattened if this many hidden snapshots precede its parent snapshot. */
export const FLATTEN_HIDDEN_SNAPSHOTS = 256;
const EMPTY_VIEW: View = { ranges: [], objectCount: 0, size: 0 };

/** The size and the pool default to those of the source. */
export interface CloneOptions {
  readonly size?: number | undefined;
  readonly pool?: VolumeRecord["pool"] | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly historyMs?: number | undefined;
  readonly rateLimit?: VolumeRecord["rateLimit"];
  /** The source is a history point, whose volume may have been removed. */
  readonly isRestore?: boolean;
  /** Replaces fields of the new record, for a clone into which a backup is imported. */
  readonly restored?: Pick<VolumeRecord, "transfer" | "owner" | "origin">;
}

export interface CloneRequest extends CloneOptions {
  readonly source: VolumeSpec & Target;
  readonly name: string;
}

/** The snapshot that a new clone reads, and the record that has it. */
interface Base {
  readonly volume: VolumeRecord;
  readonly parent: Parent;
}

/** Throws unless `volume`, the record of the source, can be cloned. Returns the clone's size. */
export function checkClone(volume: VolumeRecord, request: CloneRequest): number {
  const { source, name, size } = request;
  checkName("volume", name);
  if (request.isRestore) return requirePoint(volume, source.snapshot).size;
  checkComplete(volume);
  const minSize = sizeOf(volume, source.snapshot);
  if (size === undefined) return minSize;
  checkSize(size, volume.objectSize);
  if (size >= minSize) return size;
  throw usageError(
    `invalid size ${size}: a clone of ${formatSpec(source)} needs at least ${minSize} bytes`,
  );
}

export class Cloner {
  readonly #environment: BlockEnvironment;
  readonly #context: WriteContext;
  /** Unlike the context's catalog, it may be restricted to one owner. */
  readonly #catalog: Catalog;

  constructor(environment: BlockEnvironment, context: WriteContext, catalog: Catalog) {
    this.#environment = environment;
    this.#context = context;
    this.#catalog = catalog;
  }

  async clone(request: CloneRequest): Promise<VolumeRecord> {
    const { snapshot } = request.source;
    // An invalid request must not interrupt the source's server.
    const source = await this.#catalog.require(request.source);
    checkClone(source, request);
    await this.#catalog.transact((transaction) => claimName(transaction, request.name));
    await this.#makeRoomInChain(source, request.signal);
    const { clone, base } = await (snapshot === undefined
      ? this.#cloneVolume(source, request)
      : this.#commit(source, request, (volume) =>
          baseAt(volume, (request.isRestore ? requirePoint : requireSnapshot)(volume, snapshot)),
        ));
    if (isFlattening(base)) this.#context.queueWork?.(base);
    if (isFlattening(base) || (base.id === source.id && base.layer > source.layer))
      await saveRecordCopy(this.#environment, base);
    return clone;
  }

  async #cloneVolume(source: VolumeRecord, request: CloneRequest) {
    const { signal } = request;
    const { lock, volume } = await VolumeLock.acquire(this.#environment, source, { signal });
    try {
      const parent = await findEqualSnapshot(lock, volume);
      return await this.#commit(source, request, async (latest, transaction) => {
        lock.checkHeld(latest);
        if (parent?.id === latest.id) return { volume: latest, parent };
        if (parent !== undefined) return { volume: await transaction.require(parent), parent };
        const snapshot = { name: hiddenSnapshotName(latest.layer), layer: latest.layer };
        return baseAt(
          freezeLayer(latest, snapshot.name, this.#environment.clock.wallMs()),
          snapshot,
        );
      });
    } finally {
      await lock.release();
    }
  }

  #commit(
    source: VolumeRecord,
    request: CloneRequest,
    chooseBase: (source: VolumeRecord, transaction: VolumeTransaction) => Base | Promise<Base>,
  ) {
    const { clock, newId } = this.#environment;
    const { name, pool = source.pool, signal, historyMs, rateLimit } = request;
    return this.#catalog.transact(async (transaction) => {
      const latest = await transaction.require(source);
      const size = checkClone(latest, request);
      const { volume, parent } = await chooseBase(latest, transaction);
      await claimName(transaction, name);
      const clone = {
        ...createRecord(
          { name, id: newId(), pool, objectSize: source.objectSize, size, historyMs, rateLimit },
          clock.wallMs(),
        ),
        parent,
        origin: request.isRestore ? undefined : formatSpec(request.source),
        ...request.restored,
      };
      const older = volume.snapshots.filter((each) => isHidden(each) && each.layer < parent.layer);
      const base = countClones(volume, parent.layer, 1);
      // Flattening the parent, rather than the clone, serves all of the parent's clones with one copy.
      const nearest = (await this.#catalog.readChain(base)).slice(0, FLATTEN_LINEAGE);
      const isDeep = nearest.length === FLATTEN_LINEAGE && !nearest.slice(0, -1).some(isFlattening);
      signal?.throwIfAborted();
      return {
        base: transaction.put(isDeep ? startFlatten(base) : base),
        clone: transaction.put(
          older.length >= FLATTEN_HIDDEN_SNAPSHOTS ? startFlatten(clone) : clone,
          { allowsFull: request.isRestore },
        ),
      };
    });
  }

  /** A chain is full if clones were made faster than it was flattened, or by an earlier build. */
  async #makeRoomInChain(source: VolumeRecord, signal: AbortSignal | undefined): Promise<void> {
    const chain = await this.#catalog.readChain(source);
    if (chain.length < MAX_LINEAGE) return;
    const volume =
      chain.findLast(isFlattening) ?? (await this.#catalog.update(source, startFlatten));
    const { queueWork } = this.#context;
    if (queueWork === undefined) {
      this.#environment.log.info(`flattening the ancestors of volume ${source.name} first`);
      return await new PendingWork(this.#environment, this.#context).finish(volume, { signal });
    }
    queueWork(volume);
    throw new OperationError(
      "OVERLOADED",
      `the ancestors of volume ${source.name} are still being flattened; try again later`,
    );
  }
}

/** Needs no lock: a holder changes `flattenFrom` only after it has been set. */
export function startFlatten(volume: VolumeRecord): VolumeRecord {
  if (volume.parent === undefined || volume.isRemoving || isFlattening(volume)) return volume;
  return { ...volume, flattenFrom: 0 };
}

function isFlattening({ flattenFrom }: VolumeRecord): boolean {
  return flattenFrom !== undefined;
}

function baseAt(volume: VolumeRecord, { name, layer }: Pick<Snapshot, "name" | "layer">): Base {
  return { volume, parent: { name: volume.name, id: volume.id, snapshot: name, layer } };
}

/** Returns the volume's last hidden snapshot or its parent, if that has the same data. */
async function findEqualSnapshot(
  lock: VolumeLock,
  volume: VolumeRecord,
): Promise<Parent | undefined> {
  const { snapshots, parent, size, attachments } = volume;
  // A client's requests must not wait for a scan of the whole object map.
  if (attachments.some(({ snapshot }) => snapshot === undefined)) return undefined;
  const last = snapshots.findLast(isHidden);
  if (last?.size === size && (await seesSameVersions(lock, volume, viewOf(volume, last))))
    return baseAt(volume, last).parent;
  if (parent === undefined || isFlattening(volume)) return undefined;
  const { snapshots: inherited = [] } = (await lock.catalog.find(parent)) ?? {};
  const seesAll = inherited.some((each) => each.layer === parent.layer && each.size <= size);
  return seesAll && (await seesSameVersions(lock, volume, EMPTY_VIEW)) ? parent : undefined;
}

async function seesSameVersions(
  lock: VolumeLock,
  volume: VolumeRecord,
  view: View,
): Promise<boolean> {
  if (lock.mayHaveReverted(lock.catalog.address)) return false;
  const map = new ObjectMap(lock.client, volume);
  const top = viewOf(volume);
  for (const numbers of batchPages(0, volume.objectSpan))
    for (const page of await Promise.all(numbers.map((number) => map.readPage(number)))) {
      // A repair may add versions that the page lacks (invariant L15).
      if (lock.mayHaveReverted(map.pageAddress(page.number))) return false;
      for (const versions of page.versions.values())
        if (findVisible(top, versions) !== findVisible(view, versions)) return false;
    }
  return true;
}
