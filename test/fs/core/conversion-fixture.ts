/** A file system with erasure-coded pools, and a model of its files and snapshots. */
import { expect } from "vitest";
import type { ObjectAddress } from "../../../client/cluster-client.ts";
import { type PoolId, poolId } from "../../../cluster/base/ids.ts";
import { FORK_BLOCK_SIZE } from "../../../cluster/message/fork-index.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import type { FileReader } from "../../../fs/core/file-reader.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import type { FileSystemOptions } from "../../../fs/core/types.ts";
import { listDirectory } from "../../../fs/snapshots/files.ts";
import { OBJECT_SIZE, ROOT_INO, type Snapshot } from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { emptyDirectory, runRestore } from "../snapshots/restore-fixture.ts";
import { describePool, LAYOUT, MemoryStorage, ROOT } from "./fixture.ts";
import { at, type Send } from "./fork-fixture.ts";
import { findDamage, listStoredKinds, readFile } from "./snapshot-fixture.ts";

export const BLOCK = FORK_BLOCK_SIZE;
export const MIB = OBJECT_SIZE;
export const REPLICAS = LAYOUT.dataPool;
export const [CODED, OTHER_CODED] = [poolId(3), poolId(4)] as [PoolId, PoolId];
const POOLS = [REPLICAS, CODED, OTHER_CODED];
/** Longer than the cooling of an extent, and than the first retries of a postponed one. */
const SETTLE_MS = 10 * 60_000;

export type Files = Map<string, Buffer>;
type Interceptor = (
  address: ObjectAddress,
  steps: readonly ObjectStep[],
  send: Send,
) => ReturnType<Send>;

export const hasStep = (steps: readonly ObjectStep[], type: ObjectStep["type"]) =>
  steps.some((step) => step.type === type);

export class ConversionFixture extends MemoryStorage {
  readonly client = new FakeClient(this.cluster);
  /** The expected contents. A change replaces a buffer, so snapshots can share them. */
  readonly files: Files = new Map();
  readonly snapshots = new Map<Snapshot, Files>();
  /** Sees every operation of the server. */
  intercept: Interceptor = (_address, _steps, send) => send();
  options: Partial<FileSystemOptions> = {};
  chosenPool: PoolId | undefined;
  isNearlyFull = false;
  poolOnOtherDisks: PoolId | undefined;
  freeBytes: number | undefined;
  isRecovering = false;
  fs!: FileSystem;

  static async create(pool?: PoolId): Promise<ConversionFixture> {
    const f = new ConversionFixture();
    f.cluster.erasurePools.add(CODED).add(OTHER_CODED);
    f.chosenPool = pool;
    await f.start();
    return f;
  }

  async start(): Promise<void> {
    const operate: FakeClient["operate"] = (address, steps, options) =>
      this.intercept(address, steps, () => this.client.operate(address, steps, options));
    this.fs = await this.open({
      client: { operate },
      chosenPool: () => this.chosenPool,
      describePool: (pool) => ({
        ...describePool(this.cluster, pool),
        nearlyFullOsds: this.isNearlyFull ? [pool === this.poolOnOtherDisks ? 1 : 0] : [],
      }),
      readFreeBytes: async () => this.freeBytes,
      isRecovering: async () => this.isRecovering,
      ...this.options,
    });
  }

  async crash(): Promise<void> {
    this.fs.abort(undefined);
    await new Promise(setImmediate);
    await this.start();
  }

  async choose(pool: PoolId): Promise<void> {
    this.chosenPool = pool;
    await this.fs.conversion.followChoice();
  }

  /** Advances the clock by `stepMs` at a time, for `durationMs` or until `isDone`. */
  async run(durationMs: number, isDone = () => false, stepMs = 100): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < durationMs && !isDone(); elapsedMs += stepMs) {
      this.clock.advance(stepMs);
      await new Promise(setImmediate);
    }
  }

  /** Postponed extents keep the file system from becoming idle. */
  settle(): Promise<void> {
    return this.run(SETTLE_MS, () => this.fs.isIdle, 250);
  }

  bytesIn(pool: PoolId): number {
    const sizes = this.cluster.namesIn(pool).map((name) => this.cluster.sizeOf(pool, name));
    return sizes.reduce((sum, size) => sum + size, 0);
  }

  /** The stored bytes in REPLICAS, CODED and OTHER_CODED. */
  get bytes(): number[] {
    return POOLS.map((pool) => this.bytesIn(pool));
  }

  get rawBytes(): number {
    const factorOf = (pool: PoolId) => describePool(this.cluster, pool).rawFactor;
    return POOLS.reduce((sum, pool) => sum + factorOf(pool) * this.bytesIn(pool), 0);
  }

  async inoOf(name: string): Promise<number> {
    const file = { type: "file", attributes: {}, isUnchecked: true } as const;
    return (
      (await this.fs.lookup(ROOT, at(name))).inode?.ino ??
      (await this.fs.create(ROOT, at(name), file)).value
    );
  }

  async write(name: string, offset: number, data: Buffer): Promise<void> {
    const { value } = await this.fs.write(ROOT, await this.inoOf(name), offset, Buffer.from(data));
    expect(value).toBe(data.length);
    this.#resize(name, Math.max(this.files.get(name)?.length ?? 0, offset + data.length)).set(
      data,
      offset,
    );
  }

  async truncate(name: string, size: number): Promise<void> {
    await this.fs.setAttributes(ROOT, await this.inoOf(name), { size });
    this.#resize(name, size);
  }

  async deallocate(name: string, offset: number, length: number): Promise<void> {
    await this.fs.deallocate(ROOT, await this.inoOf(name), { offset, length });
    this.#resize(name, this.files.get(name)?.length ?? 0)
      .subarray(offset, offset + length)
      .fill(0);
  }

  async remove(name: string): Promise<void> {
    if (this.files.delete(name)) await this.fs.remove(ROOT, at(name));
  }

  async take(): Promise<Snapshot> {
    const snapshot = await this.fs.snapshots.create(`_${this.fs.usage.nextObject}`);
    this.snapshots.set(snapshot, new Map(this.files));
    return snapshot;
  }

  async drop(snapshot: Snapshot): Promise<void> {
    this.snapshots.delete(snapshot);
    await this.fs.snapshots.delete(snapshot.id);
  }

  async restore(snapshot: Snapshot, name: string, toName = name): Promise<void> {
    const origin = { ...LAYOUT, name: snapshot.name, snapshotId: snapshot.id };
    const outcomes = await runRestore(this.fs, { origin, path: `/${name}`, toPath: `/${toName}` });
    expect(["restored", "unchanged"]).toContain(outcomes[`/${toName}`]);
    this.files.set(toName, this.snapshots.get(snapshot)?.get(name) as Buffer);
  }

  async expectFiles(reader: FileReader = this.fs, expected = this.files): Promise<void> {
    const differing: string[] = [];
    const names: string[] = [];
    for await (const { name, ino } of listDirectory(reader, ROOT_INO)) {
      names.push(name);
      if (!expected.get(name)?.equals(await readFile(reader, ino))) differing.push(name);
    }
    expect([names.sort(), differing]).toEqual([[...expected.keys()].sort(), []]);
  }

  /** Compares the files and all snapshots with the model, and runs a check. */
  async verify(): Promise<void> {
    await this.expectFiles();
    for (const [{ id }, files] of this.snapshots)
      await this.expectFiles(await this.fs.snapshots.open(id), files);
    expect([await findDamage(this.client), this.damage]).toEqual([[], []]);
  }

  /** Verifies everything and deletes it, which must leave no object and no metadata. */
  async audit(): Promise<void> {
    await this.verify();
    for (const snapshot of this.snapshots.keys()) await this.drop(snapshot);
    await emptyDirectory(this.fs);
    await this.run(10 * SETTLE_MS, () => this.fs.isIdle, 1_000);
    await this.fs.close();
    expect(POOLS.flatMap((pool) => this.cluster.namesIn(pool))).toEqual([]);
    expect(this.fs.usage.baseBytes).toBeUndefined();
    expect([this.fs.usage.usedBytes, this.fs.usage.snapshotBytes ?? 0]).toEqual([0, 0]);
    expect(await listStoredKinds(this)).toEqual(["inodes"]);
  }

  #resize(name: string, size: number): Buffer {
    const data = Buffer.alloc(size);
    this.files.get(name)?.copy(data);
    this.files.set(name, data);
    return data;
  }
}
