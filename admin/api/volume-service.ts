/** The admin API's connection to the volumes, and the bounds on what its requests can start. */
import { hostname } from "node:os";
import { BlockConnection } from "../../block/connect/connect.ts";
import {
  checkComplete,
  checkName,
  checkSize,
  DEFAULT_OBJECT_SIZE,
  hasPendingWork,
  type VolumeRecord,
} from "../../block/volume/record.ts";
import type { Volumes } from "../../block/volume/volumes.ts";
import { processIo } from "../../client/service-connection.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import type { Log } from "../../cluster/base/log.ts";
import { OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { Latch, Semaphore } from "../../cluster/base/waiters.ts";
import { RegistrationWatch } from "../../cluster/coordination/registration.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import type {
  VolumeDetail,
  VolumeEntry,
  VolumePage,
  VolumeResize,
  VolumeUsage,
} from "../view/volume-schemas.ts";
import { describeVolume, summarizeVolume, type VolumeContext } from "../view/volumes.ts";
import { MAX_JOBS, VolumeWorkQueue } from "./volume-work.ts";

const PAGE_SIZE = 50;
/** Maximum changes, and maximum measurements, in progress. Each change opens a cluster client. */
const MAX_REQUESTS = 16;
const MAX_RUNNING_MEASUREMENTS = 2;

interface ServiceOptions {
  readonly zookeeper: ZooKeeperClient;
  readonly keyring: Keyring;
  readonly log: Log;
  readonly fail: (error: unknown) => void;
}

export class VolumeService {
  /** The running NBD servers. */
  readonly servers: RegistrationWatch;
  /** Resolves when the cluster map and the list of servers have been read. */
  readonly loaded: Promise<unknown>;
  readonly #connection: BlockConnection;
  readonly #volumes: Volumes;
  readonly #work: VolumeWorkQueue;
  readonly #changes = new Set<Promise<unknown>>();
  /** Running and waiting measurements, by volume ID and revision. */
  readonly #measurements = new Map<string, Promise<VolumeUsage>>();
  readonly #measurementSlots = new Semaphore(MAX_RUNNING_MEASUREMENTS);
  #isDraining = false;

  constructor({ zookeeper, keyring, log, fail }: ServiceOptions) {
    const io = processIo({ keyring, log, fail });
    const label = `admin API on ${hostname()}`;
    this.#connection = new BlockConnection({ zookeeper, io, log, label, fail });
    const { client, volumes } = this.#connection;
    this.#volumes = volumes;
    this.#work = new VolumeWorkQueue(volumes, log);
    const { release: onChange, released } = new Latch();
    this.servers = new RegistrationWatch({
      client: zookeeper,
      kind: "nbd",
      log,
      onChange,
      onFailure: fail,
    });
    this.loaded = Promise.all([client.ready(), released]);
  }

  async list({ prefix = "", after = "" }): Promise<VolumePage> {
    const { catalog } = this.#volumes;
    const context = await this.#readContext();
    const isFirstPage = after < prefix;
    // `list` starts after a name, so it would miss a volume whose name is the prefix itself.
    const exact = isFirstPage ? await catalog.read(prefix) : undefined;
    const volumes = exact === undefined ? [] : [this.#toEntry(exact, context)];
    for await (const volume of catalog.list(isFirstPage ? prefix : after)) {
      if (!volume.name.startsWith(prefix)) break;
      if (volumes.length === PAGE_SIZE) return { volumes, next: volumes.at(-1)?.name };
      volumes.push(this.#toEntry(volume, context));
    }
    return { volumes };
  }

  async describe(name: string): Promise<Omit<VolumeDetail, "urls">> {
    const { catalog } = this.#volumes;
    const volume = await catalog.require({ name });
    const context = await this.#readContext();
    return {
      ...this.#toEntry(volume, context),
      ...(await describeVolume(catalog, volume, context)),
    };
  }

  /** Concurrent requests for the same revision of a volume share one measurement. */
  async measure(name: string): Promise<VolumeUsage> {
    const volume = await this.#volumes.catalog.require({ name });
    const key = `${volume.id} ${volume.revision}`;
    let measurement = this.#measurements.get(key);
    if (measurement === undefined) {
      if (this.#measurements.size >= MAX_REQUESTS) throw tooMany(MAX_REQUESTS, "measurements");
      measurement = this.#measurementSlots
        .acquire()
        .then(() => this.#volumes.measure(volume))
        .finally(() => {
          this.#measurements.delete(key);
          this.#measurementSlots.release();
        });
      this.#measurements.set(key, measurement);
    }
    return await measurement;
  }

  /** Runs `operation`, and queues its pending work. If the queue is full, the work stays paused. */
  async change(operation: (volumes: Volumes) => Promise<VolumeRecord>): Promise<VolumeEntry> {
    if (this.#isDraining) throw new OperationError("INTERRUPTED", "The daemon is shutting down.");
    if (this.#changes.size >= MAX_REQUESTS) throw tooMany(MAX_REQUESTS, "changes");
    const running = operation(this.#volumes);
    this.#changes.add(running);
    const volume = await running.finally(() => this.#changes.delete(running));
    if (hasPendingWork(volume)) this.#work.add(volume);
    return this.#toEntry(volume, await this.#readContext());
  }

  /** `author` appears in the map history if the pool has to be created. */
  create(name: string, size: number, author: string): Promise<VolumeEntry> {
    return this.change(async (volumes) => {
      // An invalid request must not create the pool.
      checkName("volume", name);
      checkSize(size, DEFAULT_OBJECT_SIZE);
      await this.#connection.ensurePools(author);
      return await volumes.create(name, { size });
    });
  }

  resize(name: string, { size, allowShrink = false }: VolumeResize): Promise<VolumeEntry> {
    const check = (volume: VolumeRecord): void => {
      checkComplete(volume);
      if (allowShrink || size >= volume.size) return;
      throw usageError(
        `volume ${name} has ${volume.size} bytes; to discard its data beyond ${size}, set allowShrink`,
      );
    };
    return this.change((volumes) => volumes.resize(name, size, check));
  }

  async resume(name: string): Promise<VolumeEntry> {
    const volume = await this.#volumes.catalog.require({ name });
    if (hasPendingWork(volume) && !this.#work.add(volume)) throw tooMany(MAX_JOBS, "jobs");
    return this.#toEntry(volume, await this.#readContext());
  }

  /** Refuses further changes, and resolves once this process holds no volume lock. */
  async drain(): Promise<void> {
    this.#isDraining = true;
    await Promise.allSettled([this.#work.stop(), ...this.#changes]);
  }

  async #readContext(): Promise<VolumeContext> {
    return { map: await this.#connection.client.ready() };
  }

  #toEntry(volume: VolumeRecord, context: VolumeContext): VolumeEntry {
    const labels = volume.attachments.map(({ label }) => label);
    const isPaused = hasPendingWork(volume) && volume.lock === undefined && !this.#work.has(volume);
    return {
      ...summarizeVolume(volume, context),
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
