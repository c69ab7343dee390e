/** Records the syncs that this process performs through file handles. The syncs still happen. */
import { type FileHandle, open, stat } from "node:fs/promises";
import { vi } from "vitest";

export interface Sync {
  readonly inode: number;
  /** The result of `observe` just before the sync. */
  readonly observed: unknown;
}

export interface SyncRecord {
  readonly syncs: readonly Sync[];
  stop(): void;
}

export async function recordSyncs(observe?: () => Promise<unknown>): Promise<SyncRecord> {
  const handle = await open(".", "r");
  const prototype = Object.getPrototypeOf(handle) as FileHandle;
  await handle.close();
  const syncs: Sync[] = [];
  const original = prototype.sync;
  const spy = vi.spyOn(prototype, "sync").mockImplementation(async function (this: FileHandle) {
    const { ino: inode } = await this.stat();
    const observed = await observe?.();
    await original.call(this);
    syncs.push({ inode, observed });
  });
  return { syncs, stop: () => spy.mockRestore() };
}

/** Returns the syncs that complete during `action` while the process reports `platform`. */
export async function syncsOnPlatform(
  platform: NodeJS.Platform,
  action: () => Promise<void>,
  observe: () => Promise<unknown>,
): Promise<readonly Sync[]> {
  const record = await recordSyncs(observe);
  const actual = process.platform;
  Object.defineProperty(process, "platform", { value: platform });
  try {
    await action();
    return [...record.syncs];
  } finally {
    Object.defineProperty(process, "platform", { value: actual });
    record.stop();
  }
}

export async function inodeOf(path: string): Promise<number> {
  return (await stat(path)).ino;
}
