/** A file system on an in-memory cluster that runs the real OSD operation planner. */
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { FileSystem } from "../../../fs/core/file-system.ts";
import type { Caller, FileSystemOptions } from "../../../fs/core/types.ts";
import { PageCache } from "../../../fs/store/page-cache.ts";
import type { Layout } from "../../../fs/store/schema.ts";
import {
  DATA_POOL,
  FakeClient,
  FakeClock,
  FakeCluster,
  INDEX_POOL,
} from "../../gateway/store/fake-cluster.ts";

export const ROOT: Caller = { uid: 0, gid: 0, groups: [] };
export const LAYOUT: Layout = { id: "test", metadataPool: INDEX_POOL, dataPool: DATA_POOL };

export class MemoryStorage {
  /** Checkpoints and garbage collection start only when a test advances this clock. */
  readonly clock = new FakeClock();
  readonly cluster = new FakeCluster(this.clock);

  /** Close or abort the previous instance first. */
  open(options: Partial<FileSystemOptions> = {}): Promise<FileSystem> {
    return FileSystem.open({
      client: new FakeClient(this.cluster),
      layout: LAYOUT,
      clock: this.clock,
      log: SILENT_LOG,
      cache: new PageCache(),
      maxReplies: () => 100_000,
      root: { uid: 0, gid: 0, mode: 0o777 },
      quota: () => ({ maxBytes: 0, maxFiles: 0 }),
      isFull: () => this.cluster.isFull,
      waitForLease: () => undefined,
      onFailure: () => {},
      ...options,
    });
  }
}
