/** A partition index that moves between two directories of a simulated disk (invariant D22). */
import { dirname } from "node:path";
import { expect } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { createDirectory, exists } from "../../../cluster/kv/durable-directory.ts";
import type { OpenDatabase } from "../../../cluster/kv/level-store.ts";
import type { Write } from "../../../cluster/kv/store.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { MovableIndex } from "../../../osd/store/movable-index.ts";
import type { CrashCase } from "../../sim/engine/crash-points.ts";
import { DiskFixture } from "../../sim/engine/disk-fixture.ts";
import { prefixedStore } from "../../sim/engine/prefixed-store.ts";
import { simPlatform } from "./sim-platform.ts";

export const put = (key: string): Write => ({ type: "put", key: utf8(key), value: utf8(key) });

export class TwoDevices extends DiskFixture {
  readonly usedShares: Record<string, number> = { "/hdd": 0.5, "/ssd": 0.5 };
  /** A database that is created in a new directory gets a new key range. */
  readonly #prefixes = new Map<string, string>();

  /** Kills the previous process. */
  async start(): Promise<MovableIndex> {
    this.disk.crashProcess();
    const [vfs, store] = [this.disk.files.mount(), await this.disk.open()];
    vfs.statfs = async (path) => {
      const free = 1000 * (1 - (this.usedShares[path] ?? 0));
      return { bsize: 2 ** 30, blocks: 1000, bfree: free, bavail: free };
    };
    const openDatabase: OpenDatabase = async (options) => {
      const device = dirname(options.directory);
      if (!(await exists(options.directory, vfs)))
        this.#prefixes.set(device, `${this.scheduler.eventCount}/`);
      const range = prefixedStore(store, utf8(this.#prefixes.get(device) ?? ""));
      return await simPlatform({ vfs, clock: realClock, store: range }).openDatabase(options);
    };
    const create = this.#prefixes.size === 0;
    if (create) await createDirectory("/ssd", vfs);
    const options = { vfs, openDatabase, create, partitionBytes: 0 };
    const beforeRepair = async (problem: string) => expect.unreachable(problem);
    return await MovableIndex.open(
      { ...options, clock: realClock, directory: "/hdd", beforeRepair },
      "/ssd",
    );
  }

  listCopies(): string[] {
    return ["/hdd", "/ssd"].filter((device) => this.disk.files.find(`${device}/index`));
  }
}

export async function listKeys(index: MovableIndex): Promise<string[]> {
  return (await index.getRange({})).map(([key]) => Buffer.from(key).toString());
}

/** Throughout the move, each batch replaces one record with the next. */
export async function prepareMove(host: TwoDevices, target: string): Promise<CrashCase> {
  const index = await host.start();
  await index.batch([put("0"), put("old")]);
  if (target === "/hdd") {
    await index.relocate();
    host.usedShares["/ssd"] = 0.82;
  }
  let acknowledged = 0;
  return {
    async work() {
      let isMoving = true;
      const move = index.relocate().finally(() => {
        isMoving = false;
      });
      for (; isMoving; acknowledged++)
        await index.batch([
          { type: "delete", key: utf8(`${acknowledged}`) },
          put(`${acknowledged + 1}`),
        ]);
      await move;
    },
    async check() {
      const restarted = await host.start();
      const keys = await listKeys(restarted);
      expect([`${acknowledged},old`, `${acknowledged + 1},old`]).toContain(keys.join());
      await restarted.relocate();
      expect([host.listCopies(), await listKeys(restarted)]).toEqual([[target], keys]);
    },
  };
}
