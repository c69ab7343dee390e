/** A file system on an in-memory cluster that runs the real OSD operation planner. */

import { randomBytes } from "node:crypto";
import type { PoolId } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Semaphore } from "../../../cluster/base/waiters.ts";
import { MAX_CONCURRENT_CONVERSIONS } from "../../../fs/core/conversion.ts";
import { FileSystem } from "../../../fs/core/file-system.ts";
import { ReadAheadBudget } from "../../../fs/core/read-ahead.ts";
import type { Caller, FileSystemOptions, PoolState } from "../../../fs/core/types.ts";
import { createWriteBudget } from "../../../fs/core/write-buffer.ts";
import { commitRepair, readHead, readShardList } from "../../../fs/store/journal.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import { INODES_PER_SHARD, type Layout } from "../../../fs/store/schema.ts";
import { StoreBudget } from "../../../fs/store/store-budget.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import {
  DATA_POOL,
  FakeClient,
  FakeClock,
  FakeCluster,
  INDEX_POOL,
} from "../../gateway/store/fake-cluster.ts";

export const ROOT: Caller = { uid: 0, gid: 0, groups: [] };
export const LAYOUT: Layout = { id: "test", metadataPool: INDEX_POOL, dataPool: DATA_POOL };

/** Pools have three replicas, or the profile 4+2. */
export function describePool({ erasurePools }: FakeCluster, pool: PoolId): PoolState {
  return { rawFactor: erasurePools.has(pool) ? 1.5 : 3, nearlyFullOsds: [] };
}

export class MemoryStorage {
  /** Checkpoints and garbage collection start only when a test advances this clock. */
  readonly clock = new FakeClock();
  readonly cluster = new FakeCluster(this.clock);
  readonly damage: string[] = [];

  /** Close or abort the previous instance first. */
  async open(options: Partial<FileSystemOptions> = {}): Promise<FileSystem> {
    const fileSystem = await FileSystem.open({
      name: "home",
      jobs: createJobRunner(options.clock ?? this.clock),
      client: new FakeClient(this.cluster),
      layout: LAYOUT,
      clock: this.clock,
      log: SILENT_LOG,
      cache: new PageCache(),
      readAhead: new ReadAheadBudget(),
      writeBudget: createWriteBudget(),
      randomBytes,
      isRetained: () => false,
      inodeGeneration: 7,
      budget: new StoreBudget(),
      root: { uid: 0, gid: 0, mode: 0o777 },
      quota: () => ({ maxBytes: 0, maxFiles: 0 }),
      isFull: () => this.cluster.isFull,
      isDataPoolFull: () => false,
      chosenPool: () => undefined,
      describePool: (pool) => describePool(this.cluster, pool),
      readFreeBytes: async () => undefined,
      isRecovering: async () => false,
      conversionSlots: new Semaphore(MAX_CONCURRENT_CONVERSIONS),
      waitForLease: () => undefined,
      onFailure: () => {},
      onDamage: (message) => this.damage.push(message),
      ...options,
    });
    fileSystem.releaseOrphans();
    return fileSystem;
  }
}

/** Makes a closed file system put its next inode in a new shard. */
export async function skipToNextShard(client: FakeClient, layout: Layout): Promise<void> {
  const head = await readHead(client, layout);
  const nextIno = Math.ceil(head.counters.nextIno / INODES_PER_SHARD) * INODES_PER_SHARD;
  await commitRepair(client, layout, {
    after: head.sequence,
    isReset: false,
    changes: [],
    counters: { ...head.counters, nextIno },
    shards: await readShardList(client, layout, head),
  });
}
