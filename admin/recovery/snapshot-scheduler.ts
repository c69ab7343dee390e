/**
 * Stores snapshots of the znode tree in a pool, for as long as its controller is the active one.
 *
 * The schedule is derived from the newest stored snapshot, so it survives a controller failover.
 */

import type { ClusterClient } from "../../client/cluster-client.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { formatTime } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import {
  ALERT_DESTINATIONS_PATH,
  BACKUP_PLAN_PATH,
  CREDENTIALS_PATH,
  ENDPOINT_PATH,
  HOSTS_PATH,
  LOSSES_PATH,
  PATHS,
} from "../../cluster/coordination/paths.ts";
import { DEFAULT_GRACE_MS, type Job } from "../../cluster/jobs/job-runner.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { ignoreError } from "../../cluster/zookeeper/recipe/retry.ts";
import type { LeaderJobContext } from "../../controller/daemon/start-controller.ts";
import { BackupDownload } from "../../monitor/backup/backup-service.ts";
import { findSnapshotPool, SnapshotPool, type StoredSnapshot } from "./snapshot-pool.ts";

const CHECK_INTERVAL_MS = 2_000;
const MIN_PAUSE_MS = 5_000;
/**
 * The pause after a snapshot is its size divided by this rate. It does not depend on the snapshot's
 * duration, because that includes any wait for an inactive PG.
 */
const BYTES_PER_MS = 1_000;
/**
 * A snapshot is due after this many map epochs. OSDs keep twice as many, so the snapshot and the
 * OSDs together have the whole map history (invariant L10).
 */
const MAX_EPOCHS_BEHIND = 250;

export class SnapshotScheduler implements Job {
  readonly name = "znode snapshot";
  readonly deletesData = false;
  readonly failureCode = "SNAPSHOT_STALE";
  readonly graceMs = () => Math.min(this.#context.settings().snapshotInterval, DEFAULT_GRACE_MS);
  /** The job runner reads this after each run. A run that stores a snapshot lengthens it. */
  intervalMs = CHECK_INTERVAL_MS;
  readonly #context: LeaderJobContext;
  /** The newest snapshot in `pool`, once that pool has been listed. */
  #known: { readonly pool: PoolId; readonly newest: StoredSnapshot | undefined } | undefined;
  /**
   * The zxid of the last change that calls for an immediate snapshot, such as one to hosts, users,
   * credentials or settings. It is cached until a watch fires.
   */
  #changedZxid: Promise<number> | undefined;
  readonly #openOsds: () => Promise<ClusterClient>;

  constructor(context: LeaderJobContext, openOsds: () => Promise<ClusterClient>) {
    this.#openOsds = openOsds;
    this.#context = context;
  }

  async run(): Promise<void> {
    this.intervalMs = CHECK_INTERVAL_MS;
    try {
      await this.#snapshotIfDue();
    } catch (cause) {
      // The cached promise may be the one that was rejected.
      this.#changedZxid = undefined;
      if (this.#known?.newest === undefined) throw cause;
      const time = formatTime(this.#known.newest.createdMs);
      throw new Error(`${messageOf(cause)}; the newest snapshot is from ${time} UTC`, { cause });
    }
  }

  async #snapshotIfDue(): Promise<void> {
    const { client, log, machine } = this.#context;
    const { snapshotPool, snapshotsKept } = this.#context.settings();
    const map = this.#context.map();
    if (snapshotPool === undefined || map === undefined) return;
    const pool = findSnapshotPool(map, snapshotPool);
    if (this.#known?.pool !== pool) {
      const [newest] = await (await this.#openPool(pool)).list();
      this.#known = { pool, newest };
    }
    if (!(await this.#isDue(this.#known.newest, map))) return;
    const details = { createdMs: Math.floor(client.clock.wallMs()), mapEpoch: map.epoch };
    const snapshots = await this.#openPool(pool);
    const download = new BackupDownload(this.#context);
    const newest = await snapshots.add(download, details, snapshotsKept, machine);
    this.#known = { pool, newest };
    log.info(`stored a snapshot of the znode tree in pool ${snapshotPool}`, { ...newest });
    this.intervalMs = Math.max(MIN_PAUSE_MS, newest.size / BYTES_PER_MS);
  }

  /** Whether a new snapshot is needed. It also sets the watches for `#changedZxid`. */
  async #isDue(newest: StoredSnapshot | undefined, map: OsdMap): Promise<boolean> {
    if (newest === undefined || map.epoch - newest.mapEpoch >= MAX_EPOCHS_BEHIND) return true;
    // Use the absolute value, because the clock may have been ahead when the snapshot was taken.
    const ageMs = Math.abs(this.#context.client.clock.wallMs() - newest.createdMs);
    if (ageMs >= this.#context.settings().snapshotInterval) return true;
    this.#changedZxid ??= Promise.all([
      this.#watchChanges(HOSTS_PATH, 0),
      this.#watchChanges(ENDPOINT_PATH, 0),
      this.#watchChanges(BACKUP_PLAN_PATH, 0),
      this.#watchChanges(LOSSES_PATH, 0),
      this.#watchChanges(ALERT_DESTINATIONS_PATH, 0),
      this.#watchChanges(PATHS.user, 0),
      this.#watchChanges(PATHS.config, 2),
      this.#watchChanges(CREDENTIALS_PATH, 0),
    ]).then((zxids) => Math.max(...zxids));
    return (await this.#changedZxid) > newest.zxid;
  }

  /**
   * Watches a znode and `depth` levels of its descendants, and returns the zxid of their last
   * change. With depth 0, only a write to the znode's own data counts, and no change of its
   * children.
   */
  async #watchChanges(path: string, depth: number): Promise<number> {
    const { client } = this.#context;
    const watch = this.#onChange;
    let zxid = (await client.exists(path, { watch }))?.mzxid ?? 0;
    if (depth === 0) return zxid;
    const listing = await ignoreError("NONODE", client.getChildren(path, { watch }));
    for (const name of listing?.children ?? []) {
      zxid = Math.max(zxid, await this.#watchChanges(childPath(path, name), depth - 1));
    }
    return Math.max(zxid, listing?.stat.pzxid ?? 0);
  }

  readonly #onChange = (): void => {
    this.#changedZxid = undefined;
  };

  async #openPool(pool: PoolId): Promise<SnapshotPool> {
    return new SnapshotPool(await this.#openOsds(), pool);
  }
}
