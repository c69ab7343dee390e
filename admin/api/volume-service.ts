/**
 * Lists and measures volumes for the admin API, and tracks its changes to them, so that the process
 * can release its volume locks before it exits.
 *
 * A change can leave *pending work*, such as flattening a clone, which continues in the background
 * (see volume-work.ts). A method's `context` is that of the caller, and limits a provisioner to its
 * own volumes (invariant A8).
 */
import { hasPendingWork, type VolumeRecord } from "../../block/volume/record.ts";
import type { Volumes } from "../../block/volume/volumes.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { Semaphore } from "../../cluster/base/waiters.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import type { OperationContext } from "../core/context.ts";
import type { VolumeDetail, VolumeEntry, VolumePage, VolumeUsage } from "../view/volume-schemas.ts";
import { describeUsage, describeVolume, summarizeVolume } from "../view/volumes.ts";
import { openVolumes } from "../volumes/volumes.ts";
import { MAX_JOBS, VolumeWorkQueue } from "./volume-work.ts";

const PAGE_SIZE = 50;
const MAX_MEASUREMENTS = 16;
const MAX_RUNNING_MEASUREMENTS = 2;

export class VolumeService {
  readonly #context: OperationContext;
  readonly #work: VolumeWorkQueue;
  /** The admitted operations in progress, for which `drain` waits. */
  readonly #changes = new Set<Promise<unknown>>();
  /** Running and waiting measurements, by volume ID and revision. */
  readonly #measurements = new Map<string, Promise<VolumeUsage>>();
  readonly #measurementSlots = new Semaphore(MAX_RUNNING_MEASUREMENTS);
  #isDraining = false;

  constructor(context: OperationContext) {
    this.#context = context;
    const finishPendingWork: Volumes["finishPendingWork"] = async (...job) =>
      await (await this.#open()).finishPendingWork(...job);
    this.#work = new VolumeWorkQueue({ finishPendingWork }, context.session.log);
  }

  async list(context: OperationContext, { prefix = "", after = "" }): Promise<VolumePage> {
    const { catalog } = await this.#open(context);
    const map = await this.#readMap();
    const { records, next } = await catalog.listPage(prefix, after, PAGE_SIZE);
    return { volumes: records.map((volume) => this.#toEntry(volume, map)), next };
  }

  async describe(context: OperationContext, name: string): Promise<Omit<VolumeDetail, "urls">> {
    const { catalog } = await this.#open(context);
    const volume = await catalog.require({ name });
    const map = await this.#readMap();
    return {
      ...this.#toEntry(volume, map),
      ...(await describeVolume(catalog, volume, map)),
    };
  }

  /** Concurrent requests for the same revision of a volume share one measurement. */
  async measure(context: OperationContext, name: string): Promise<VolumeUsage> {
    const { catalog } = await this.#open(context);
    const volume = await catalog.require({ name });
    // The lookup above has checked that the caller may see the volume, so sharing leaks nothing.
    const key = `${volume.id} ${volume.revision}`;
    let measurement = this.#measurements.get(key);
    if (measurement === undefined) {
      if (this.#measurements.size >= MAX_MEASUREMENTS)
        throw tooMany(MAX_MEASUREMENTS, "measurements");
      measurement = this.#measurementSlots
        .acquire()
        .then(async () => describeUsage(await this.#open(), volume))
        .finally(() => {
          this.#measurements.delete(key);
          this.#measurementSlots.release();
        });
      this.#measurements.set(key, measurement);
    }
    return await measurement;
  }

  /**
   * Runs an operation that may take a volume's lock, and makes `drain` wait for it. Throws
   * INTERRUPTED once `drain` has been called. It does not limit concurrency.
   */
  async admit<T>(operation: () => Promise<T>): Promise<T> {
    if (this.#isDraining) throw new OperationError("INTERRUPTED", "The daemon is shutting down.");
    const running = this.#open().then((volumes) => {
      volumes.setWorkQueue((volume) => this.#work.add(volume));
      return operation();
    });
    this.#changes.add(running);
    return await running.finally(() => this.#changes.delete(running));
  }

  /** Runs `operation`, and queues its pending work. If the queue is full, the work stays paused. */
  async change(operation: () => Promise<VolumeRecord>): Promise<VolumeEntry> {
    const volume = await this.admit(operation);
    if (hasPendingWork(volume)) this.#work.add(volume);
    return this.#toEntry(volume, await this.#readMap());
  }

  /** Queues the volume's pending work, if it has any. Throws OVERLOADED if the queue is full. */
  async resume(context: OperationContext, name: string): Promise<VolumeEntry> {
    const { catalog } = await this.#open(context);
    const volume = await catalog.require({ name });
    if (hasPendingWork(volume)) {
      const isQueued = this.#work.add(volume);
      if (!isQueued) throw tooMany(MAX_JOBS, "jobs");
    }
    return this.#toEntry(volume, await this.#readMap());
  }

  /** Refuses further changes, and resolves once this process holds no volume lock. */
  async drain(): Promise<void> {
    this.#isDraining = true;
    await Promise.allSettled([this.#work.stop(), ...this.#changes]);
  }

  /** Without `context`, the result includes the volumes of all owners. */
  async #open(context = this.#context): Promise<Volumes> {
    return (await openVolumes(context)).volumes;
  }

  async #readMap(): Promise<OsdMap> {
    return await (await openVolumes(this.#context)).client.ready();
  }

  #toEntry(volume: VolumeRecord, map: OsdMap): VolumeEntry {
    const labels = volume.attachments.map(({ label }) => label);
    const isPaused = hasPendingWork(volume) && volume.lock === undefined && !this.#work.has(volume);
    return {
      ...summarizeVolume(volume, map),
      attachedBy: [...new Set(labels)],
      isPaused,
      workError: isPaused ? this.#work.findFailure(volume) : undefined,
    };
  }
}

function tooMany(limit: number, what: string): OperationError {
  return new OperationError(
    "OVERLOADED",
    `${limit} volume ${what} are in progress. Try again later.`,
  );
}
