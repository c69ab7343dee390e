/** A process that uses volumes. It records each request in the model, and checks each result. */

import { VolumeHistory } from "../../../admin/history/volumes.ts";
import type { Attachment } from "../../../block/volume/attachment.ts";
import type { VolumePaths } from "../../../block/volume/paths.ts";
import {
  checkComplete,
  formatSpec,
  isHidden,
  SECTOR_SIZE,
  type VolumeRecord,
  visibleNameOf,
} from "../../../block/volume/record.ts";
import type { ByteRange } from "../../../client/striping.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { Log } from "../../../cluster/base/log.ts";
import { isOperationError, OperationError } from "../../../cluster/base/operation-error.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import { joinParts } from "../../block/volume/memory-cluster.ts";
import type { SimEnv } from "../engine/process.ts";
import type { Simulation } from "../engine/simulation.ts";
import type { Backend, Connection } from "./backend.ts";
import { type Change, Model, SnapshotModel, type Source } from "./model.ts";

/** Four blocks, so that the forks of an object share some. */
export const OBJECT_SIZE = 16_384;
/** Long enough for sequential writes to use advance intents. It ends just before a hot object. */
export const STREAM_RANGE: ByteRange = { offset: 1_018 * OBJECT_SIZE, length: 5 * OBJECT_SIZE };
/** The only ranges that are written. They span three pages of the object map, and a boundary. */
export const HOT_RANGES: readonly ByteRange[] = [
  { offset: 0, length: 3 * OBJECT_SIZE },
  { offset: 1_023 * OBJECT_SIZE, length: 2 * OBJECT_SIZE },
  { offset: 2_049 * OBJECT_SIZE, length: OBJECT_SIZE },
  STREAM_RANGE,
];
export const MAX_SIZE = 2_050 * OBJECT_SIZE;
const HOT_SECTORS = HOT_RANGES.flatMap(({ offset, length }) =>
  Array.from({ length: length / SECTOR_SIZE }, (_, step) => offset / SECTOR_SIZE + step),
);

/** What the processes of one run share. */
export interface World {
  readonly backend: Backend;
  readonly model: Model;
  readonly disks: Set<Disk>;
  /** The unfinished changes of each process. */
  readonly running: Map<string, Set<Change>>;
  readonly reportViolation: (reason: string) => void;
}

export function createWorld({ reportViolation, scheduler }: Simulation, backend: Backend): World {
  const model = new Model(() => scheduler.nowMs);
  return { backend, model, disks: new Set(), running: new Map(), reportViolation };
}

/** Whether faults, or a race with another process, explain the error. */
export function isExpected(error: unknown): boolean {
  if (!isOperationError(error)) return isClusterError(error) || isZooKeeperError(error);
  if (error.code === "IO") return error.message.includes("unfound");
  return error.cause === undefined || error.message.endsWith("evicted") || isExpected(error.cause);
}

export class Actor {
  readonly env: SimEnv<never>;
  readonly world: World;
  readonly connection: Connection;
  /** Holds the snapshot that is being cloned, so that the model learns the origin of a new ID. */
  readonly #cloning: { origin: SnapshotModel | undefined };
  readonly #running = new Set<Change>();
  #paths: VolumePaths | undefined;

  static async start(env: SimEnv<never>, world: World): Promise<Actor> {
    const { model, backend, running, reportViolation } = world;
    for (const change of running.get(env.name) ?? []) model.end(change);
    const cloning: { origin: SnapshotModel | undefined } = { origin: undefined };
    const newId = (): string => {
      const id = `id${model.tick()}`;
      if (cloning.origin !== undefined) model.origins.set(id, cloning.origin);
      return id;
    };
    const warn: Log["warn"] = (message, fields = {}) => {
      env.log.warn(message, fields);
      const { error } = fields;
      if (message.startsWith("blocklisting")) model.count("evictions");
      if (message.startsWith("cannot finish") && !isExpected(error))
        reportViolation(`${message}: ${error}`);
    };
    const connection = await backend.open(env, { log: { ...env.log, warn }, newId });
    return new Actor(env, world, connection, cloning);
  }

  private constructor(
    env: SimEnv<never>,
    world: World,
    connection: Connection,
    cloning: { origin: SnapshotModel | undefined },
  ) {
    this.env = env;
    this.world = world;
    this.connection = connection;
    this.#cloning = cloning;
    world.running.set(env.name, this.#running);
  }

  get volumes(): Connection["volumes"] {
    return this.connection.volumes;
  }

  async listVolumes(): Promise<VolumeRecord[]> {
    return (await this.listRecords()).filter((volume) => !isHidden(volume));
  }

  /** Includes hidden volumes. */
  async listRecords(): Promise<VolumeRecord[]> {
    const all: VolumeRecord[] = [];
    for await (const volume of this.volumes.catalog.list()) all.push(volume);
    return all;
  }

  async attach(name: string, snapshot?: string): Promise<Disk> {
    return new Disk(
      this,
      await this.volumes.attach({ name, snapshot }, { onRecord: this.#onRecord }),
    );
  }

  /** Attaches the volume as an iSCSI server does. Close the path before the disk. */
  async openPath(volume: VolumeRecord) {
    this.#paths ??= this.volumes.createPaths(this.env.name);
    const path = await this.#paths.open(volume, { onRecord: this.#onRecord });
    this.world.model.count(path.isActive ? "active paths" : "standby paths");
    return { path, disk: new Disk(this, path.attachment) };
  }

  readonly #onRecord = (volume: VolumeRecord): void => {
    for (const disk of this.world.disks) disk.onRecord(volume);
  };

  create(name: string, size = MAX_SIZE): Promise<VolumeRecord> {
    const options = { size, objectSize: OBJECT_SIZE };
    return this.track("create", name, () => this.volumes.create(name, options));
  }

  /** Without `snapshot`, the clone must have the volume's data from one instant of the command. */
  clone(
    { name, id }: VolumeRecord,
    snapshot: string | undefined,
    clone: string,
    size?: number,
  ): Promise<VolumeRecord> {
    const { model } = this.world;
    const detail = `${formatSpec({ name, snapshot })} ${clone}`;
    return this.track(snapshot ? "clone" : "live clone", detail, async (change) => {
      this.#cloning.origin = snapshot
        ? model.snapshot(id, snapshot)
        : new SnapshotModel(model.volume(id), change);
      try {
        const created = await this.volumes.clone({ name, id }, snapshot, clone, { size });
        if (created.parent?.id !== id) model.count("shared parent");
        return created;
      } finally {
        this.#cloning.origin = undefined;
      }
    });
  }

  /** Returns the name of the new snapshot. */
  snapshot(name: string): Promise<string> {
    return this.track("snapshot", name, async (change) => {
      const snapshot = this.world.model.nameSnapshot(change);
      await this.volumes.snapshot(name, snapshot);
      return snapshot;
    });
  }

  removeSnapshot(name: string, snapshot: string): Promise<VolumeRecord> {
    const remove = () => this.volumes.removeSnapshot(name, snapshot);
    return this.track("snapshot removal", `${name}@${snapshot}`, remove);
  }

  rollback({ name, id }: VolumeRecord, snapshot: string): Promise<VolumeRecord> {
    const { model } = this.world;
    const source = model.snapshot(id, snapshot);
    return this.track("rollback", `${name}@${snapshot}`, (change) => {
      for (const sector of HOT_SECTORS) model.volume(id).assign(sector, source, change);
      return this.volumes.rollback(name, snapshot);
    });
  }

  /** Afterwards, the volume `name` must have the data of `source`. */
  restore(volume: VolumeRecord, atMs: number, name: string, source: SnapshotModel) {
    const from = { name: visibleNameOf(volume), path: "", atMs };
    const input = { ...from, to: { name, path: "" }, deletesNewer: false, isDryRun: false };
    const isInPlace = name === volume.name;
    const what = isInPlace ? "rewind" : isHidden(volume) ? "revival" : "restored copy";
    return this.track(what, `${volume.name} ${atMs} ${name}`, async (change) => {
      for (const sector of isInPlace ? HOT_SECTORS : [])
        this.world.model.volume(volume.id).assign(sector, source, change);
      this.#cloning.origin = source;
      await new VolumeHistory(this.volumes).restore(input).finally(() => {
        this.#cloning.origin = undefined;
      });
    });
  }

  /** In the model, a volume has zeros beyond its end. */
  resize({ name, id }: VolumeRecord, size: number): Promise<VolumeRecord> {
    return this.track("resize", `${name} ${size}`, (change) => {
      for (const sector of HOT_SECTORS)
        if (sector * SECTOR_SIZE >= size) this.world.model.volume(id).assign(sector, 0, change);
      return this.volumes.resize(name, size, (current) => {
        if (current.id !== id) throw new OperationError("NOT_FOUND", `${name} was replaced`);
        checkComplete(current);
      });
    });
  }

  flatten(name: string): Promise<VolumeRecord> {
    return this.track("flatten", name, () => this.volumes.flatten(name));
  }

  async remove(name: string): Promise<VolumeRecord> {
    const removed = await this.track("volume removal", name, () => this.volumes.remove(name));
    if (!removed.isRemoving) this.world.model.count("hidden volume");
    return removed;
  }

  finish(volume: VolumeRecord): Promise<void> {
    return this.track("finish", volume.name, () => this.volumes.finishPendingWork(volume));
  }

  /** Runs a request. One that fails must take effect before any later request, or never. */
  async track<T>(what: string, detail: string, body: (change: Change) => Promise<T>): Promise<T> {
    const { model } = this.world;
    const { log } = this.env;
    const change = model.begin();
    this.#running.add(change);
    log.debug(`#${change.start} ${what} ${detail}`);
    try {
      const result = await body(change);
      change.isCertain = true;
      model.count(what);
      log.debug(`#${change.start} done`);
      return result;
    } catch (error) {
      model.count(isOperationError(error) ? error.code : "cluster errors");
      log.debug(`#${change.start} failed: ${error}`);
      throw error;
    } finally {
      model.end(change);
      this.#running.delete(change);
    }
  }
}

/** An attachment. Its ranges must be aligned to sectors. */
export class Disk {
  readonly attachment: Attachment;
  readonly #actor: Actor;
  /** The record that added this attachment, as its last entry. */
  readonly #record: VolumeRecord;
  readonly #name: string;
  readonly #changes = new Set<Change>();
  #isEvicted = false;

  constructor(actor: Actor, attachment: Attachment) {
    this.#actor = actor;
    this.attachment = attachment;
    this.#record = attachment.volume;
    this.#name = `${formatSpec(attachment.spec)} (${this.#record.id})`;
    if (!attachment.isReadOnly) actor.world.disks.add(this);
  }

  /** The hot ranges within the current size. */
  listRanges(): ByteRange[] {
    const { size } = this.attachment;
    return HOT_RANGES.filter(({ offset }) => offset < size).map(({ offset, length }) => ({
      offset,
      length: Math.min(length, size - offset),
    }));
  }

  /** From its eviction on, an attachment's requests count as failed, even if it is paused. */
  onRecord({ id, revision, attachments, lock }: VolumeRecord): void {
    if (id !== this.#record.id || revision < this.#record.revision) return;
    const own = this.attachment.id;
    if (lock?.holder.attachment === own || attachments.some((each) => each.id === own)) return;
    const { model, disks } = this.#actor.world;
    this.#isEvicted = true;
    for (const change of this.#changes) model.end(change);
    disks.delete(this);
  }

  /** Returns the value of each sector. */
  read(range: ByteRange): Promise<number[]> {
    const { model, reportViolation } = this.#actor.world;
    const { snapshot } = this.attachment.spec;
    const { id } = this.#record;
    return this.#track(snapshot ? "frozen read" : "read", range, async ({ start }) => {
      const data = joinParts(await this.attachment.read(range));
      const read = { start, end: model.tick() };
      const view = snapshot ? model.snapshot(id, snapshot) : model.volume(id);
      return Array.from({ length: range.length / SECTOR_SIZE }, (_, step) => {
        const sector = range.offset / SECTOR_SIZE + step;
        const bytes = data.subarray(step * SECTOR_SIZE, (step + 1) * SECTOR_SIZE);
        const value = bytes.readUInt32BE();
        const where = `read #${start} of sector ${sector} of ${this.#name}`;
        if (!bytes.equals(encodeSector(value))) reportViolation(`${where} returned mixed data`);
        else if (!view.observe(sector, value, read))
          reportViolation(`${where} returned ${value}, expected ${view.describe(sector, read)}`);
        return value;
      });
    });
  }

  async readAll(): Promise<void> {
    for (const range of this.listRanges()) await this.read(range);
  }

  write(range: ByteRange): Promise<unknown> {
    return this.#track("write", range, (change) => {
      const sectors = listHotSectors(range).map((sector) => {
        const value = this.#actor.world.model.tick();
        this.#assign(sector, value, change);
        return encodeSector(value);
      });
      return this.attachment.write(range.offset, Buffer.concat(sectors));
    });
  }

  writeZeroes(range: ByteRange): Promise<unknown> {
    return this.#track("zero", range, (change) => {
      for (const sector of listHotSectors(range)) this.#assign(sector, 0, change);
      return this.attachment.writeZeroes(range);
    });
  }

  /** A discard that reaches the end of the volume may also clear a last, partial object. */
  discard(range: ByteRange): Promise<unknown> {
    const end = range.offset + range.length;
    return this.#track("discard", range, (change) => {
      const possibly: Change = Object.create(change, { isCertain: { value: false } });
      for (const sector of listHotSectors(range)) {
        const objectStart = Math.floor((sector * SECTOR_SIZE) / OBJECT_SIZE) * OBJECT_SIZE;
        if (objectStart < range.offset) continue;
        if (objectStart + OBJECT_SIZE <= end) this.#assign(sector, 0, change);
        else if (end === this.attachment.size) this.#assign(sector, 0, possibly);
      }
      return this.attachment.discard(range);
    });
  }

  async close(): Promise<void> {
    await this.attachment.close();
    this.#actor.world.disks.delete(this);
  }

  #assign(sector: number, source: Source, change: Change): void {
    if (!this.#isEvicted)
      this.#actor.world.model.volume(this.#record.id).assign(sector, source, change);
  }

  #track<T>(what: string, range: ByteRange, body: (change: Change) => Promise<T>): Promise<T> {
    const sectors = `${range.offset / SECTOR_SIZE}+${range.length / SECTOR_SIZE}`;
    return this.#actor.track(what, `${this.#name} ${sectors}`, async (change) => {
      const wasEvicted = this.#isEvicted;
      this.#changes.add(change);
      const result = await body(change).finally(() => this.#changes.delete(change));
      if (wasEvicted)
        this.#actor.world.reportViolation(`${what} #${change.start} succeeded after an eviction`);
      return result;
    });
  }
}

function listHotSectors({ offset, length }: ByteRange): number[] {
  const [first, end] = [offset / SECTOR_SIZE, (offset + length) / SECTOR_SIZE];
  return HOT_SECTORS.filter((sector) => sector >= first && sector < end);
}

function encodeSector(value: number): Buffer {
  const word = Buffer.alloc(4);
  word.writeUInt32BE(value);
  return Buffer.alloc(SECTOR_SIZE, word);
}
