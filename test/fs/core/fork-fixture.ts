/** A file system with one file, `/a`, that is large enough to be forked. */
import { randomBytes } from "node:crypto";
import { expect } from "vitest";
import { FORK_BLOCK_SIZE } from "../../../cluster/message/fork-index.ts";
import type { ObjectStep, OperationFailure } from "../../../cluster/message/osd-op.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import { resolvePath } from "../../../fs/snapshots/files.ts";
import type { RestoreOptions } from "../../../fs/snapshots/restore.ts";
import { dataAddress, ROOT_INO, type Snapshot } from "../../../fs/store/schema.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { emptyDirectory, runRestore } from "../snapshots/restore-fixture.ts";
import { LAYOUT, MemoryStorage, ROOT } from "./fixture.ts";
import { findDamage, readFile, waitUntilIdle } from "./snapshot-fixture.ts";

export const BLOCK = FORK_BLOCK_SIZE;
export const SIZE = 16 * BLOCK;
/** The inode of `/a`, and its first stored object. */
export const A = 2;
export const HOME = dataAddress(LAYOUT, 0);

export type Send = () => ReturnType<FakeClient["operate"]>;
type Interceptor = (send: Send) => ReturnType<Send>;

export const at = (name: string, directory = ROOT_INO) => ({ directory, name });

export function failWith(code: OperationFailure): Send {
  return async () => ({ type: "failed", failure: { code, step: 0, detail: code } });
}

export class ForkFixture extends MemoryStorage {
  readonly client = new FakeClient(this.cluster);
  /** The server's operations on data objects. */
  readonly operations: ObjectStep["type"][][] = [];
  /** Each function replaces the next operation on a data object that has its step. */
  readonly intercepts = new Map<ObjectStep["type"], Interceptor>();
  /** The expected contents of `/a`. */
  data = randomBytes(SIZE);
  fs!: FileSystem;
  readonly #snapshots = new Map<Snapshot, Buffer>();

  static async create(): Promise<ForkFixture> {
    const f = new ForkFixture();
    await f.start();
    await f.fs.create(ROOT, at("a"), { type: "file", attributes: {} });
    await f.fs.write(ROOT, A, 0, Buffer.from(f.data));
    return f;
  }

  get storedBytes(): number {
    const names = this.cluster.namesIn(HOME.pool);
    return names.reduce((sum, name) => sum + this.cluster.sizeOf(HOME.pool, name), 0);
  }

  get forks(): number[] {
    return this.cluster.forksOf(HOME.pool, HOME.object);
  }

  async start(): Promise<void> {
    const operate: FakeClient["operate"] = (address, steps, options) => {
      const send = () => this.client.operate(address, steps, options);
      if (address.pool !== HOME.pool) return send();
      this.operations.push(steps.map(({ type }) => type));
      for (const { type } of steps) {
        const intercept = this.intercepts.get(type);
        if (intercept && this.intercepts.delete(type)) return intercept(send);
      }
      return send();
    };
    this.fs = await this.open({ client: { operate } });
  }

  async write(block: number, length = BLOCK): Promise<void> {
    const bytes = randomBytes(length);
    await this.fs.write(ROOT, A, block * BLOCK, bytes);
    this.data.set(bytes, block * BLOCK);
  }

  async take(): Promise<Snapshot> {
    const snapshot = await this.fs.snapshots.create(`_${this.fs.usage.nextObject}`);
    this.#snapshots.set(snapshot, Buffer.from(this.data));
    return snapshot;
  }

  async drop(snapshot: Snapshot): Promise<void> {
    this.#snapshots.delete(snapshot);
    await this.fs.snapshots.delete(snapshot.id);
    await waitUntilIdle(this, this.fs);
  }

  restore(snapshot: Snapshot, options: Partial<RestoreOptions> = {}) {
    this.data = Buffer.from(this.#snapshots.get(snapshot) as Buffer);
    const origin = { ...LAYOUT, name: snapshot.name, snapshotId: snapshot.id };
    return runRestore(this.fs, { origin, path: "/a", ...options });
  }

  async expectFile(path: string, expected: Buffer, snapshot?: Snapshot): Promise<void> {
    const files = snapshot ? await this.fs.snapshots.open(snapshot.id) : this.fs;
    const { ino } = await resolvePath(files, path, "file");
    expect((await readFile(files, ino)).equals(expected), snapshot?.name ?? path).toBe(true);
  }

  /** Compares the counter with the stored objects, and with what a check computes. */
  async expectRetained(bytes: number): Promise<void> {
    await waitUntilIdle(this, this.fs);
    const { snapshotBytes = 0, usedBytes } = this.fs.usage;
    expect([snapshotBytes, this.storedBytes - usedBytes]).toEqual([bytes, bytes]);
    expect(await findDamage(this.client)).toEqual([]);
  }

  /** Reads each version of `/a`, and then deletes everything, which must leave no object. */
  async audit(): Promise<void> {
    for (const [snapshot, data] of this.#snapshots) {
      await this.expectFile("/a", data, snapshot);
      await this.drop(snapshot);
    }
    await this.expectFile("/a", this.data);
    await emptyDirectory(this.fs);
    await this.expectRetained(0);
    expect(this.cluster.namesIn(HOME.pool)).toEqual([]);
  }
}
