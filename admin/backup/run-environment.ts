/**
 * What a backup run needs from the OSDs and from the remote, which is the S3 server that stores the
 * backups. The simulator replaces this environment with models of both.
 */
import type { Catalog } from "../../block/volume/catalog.ts";
import { requireConfirmedMove } from "../../cluster/coordination/host-moves.ts";
import { LoadMeter } from "../../cluster/coordination/load-meter.ts";
import { LoadReporter } from "../../cluster/coordination/load-reporter.ts";
import { decode } from "../../cluster/wire/codec.ts";
import { type OperationContext, openController } from "../core/context.ts";
import { remoteIoOf } from "../core/remote-io.ts";
import { LockingStore, removeSuperseded } from "../repository/locks.ts";
import { openBackupKey, type Plan } from "../repository/plan.ts";
import { Repository } from "../repository/repository.ts";
import { advanceTimeline } from "../repository/rollback-marker.ts";
import type { S3Store } from "../repository/s3-store.ts";
import { openIndex, openMasterKeys } from "../s3/gateway.ts";
import type { HistoryKind } from "../view/history.ts";
import { checkLockedUrl, checkUnshared, withStore } from "./access.ts";
import { assessRemote } from "./enable.ts";
import { clusterState } from "./state/archive.ts";
import { exportState } from "./state/export.ts";
import { listSubjects, type Scope } from "./subjects.ts";

/**
 * The name of the timeline marker of buckets and file systems, in the index pool and on the remote.
 * The marker detects a rollback of the cluster; see repository/rollback-marker.ts.
 */
const TREE_TIMELINE = "timeline-trees";

export interface OpenRemote {
  readonly repository: Repository;
  /** Undefined unless the plan uses S3 object lock. */
  readonly locks: LockingStore | undefined;
}

export type RunEnvironment = ReturnType<typeof createRunEnvironment>;

export function createRunEnvironment(context: OperationContext) {
  return {
    listSubjects: (kind: HistoryKind, scope: Scope, repository?: Repository) =>
      listSubjects(context, kind, scope, repository),

    /**
     * Opens the remote, creates its bucket if that is missing, and runs `body`. It can also throw
     * after `body` has succeeded: if the remote fails its probe, or a user may write to its bucket.
     */
    withRemote: (plan: Plan, body: (remote: OpenRemote) => Promise<void>) =>
      withStore(context, plan.target, async (store) => {
        // Keep this check after `withStore`, which reads the remote's record from the OSDs. A move
        // of the cluster stores its pause before the OSDs start, so the check cannot miss the pause
        // (invariant N27).
        await requireConfirmedMove(context.session.client);
        checkLockedUrl(plan, store);
        await store.ensureBucket({ hasObjectLock: plan.isLocked ?? false });
        const locks = plan.isLocked ? new LockingStore(store, plan.keepMs) : undefined;
        const key = openBackupKey(context.session.keyring, plan);
        const repository = new Repository(locks ?? store, key, remoteIoOf(context.session));
        const assess = () => assessRemote(context, store, plan);
        // A full remote fails the probe until the run has pruned it, so only a second failure counts.
        const isAssessed = await assess().then(
          () => true,
          () => false,
        );
        await reportLoad(context, store, () => body({ repository, locks }));
        await removeSuperseded(store, repository, plan.keepMs);
        if (!isAssessed) await assess();
        await checkUnshared(context, plan.target);
      }),

    /** Writes a new marker to the index pool and the remote, and returns the timeline's ID. */
    async advanceTreeTimeline(repository: Repository) {
      const { client, pool } = (await openIndex(context)).index;
      const operate: Catalog["operate"] = (steps) =>
        client.operate({ pool, object: TREE_TIMELINE }, steps);
      return await advanceTimeline({ operate }, repository, TREE_TIMELINE);
    },

    /**
     * Returns the cached OSD map of the client that takes the holds on buckets. That client has
     * used the OSDs of the held bucket, so its map shows any lost PG that affects the bucket
     * (invariant L24).
     */
    readHolderMap: async () => (await openIndex(context)).client.map ?? (await context.map()),

    /** Returns a text that changes when the master keys do. */
    async describeMasterKeys() {
      const keys = await openMasterKeys(context);
      return JSON.stringify(await keys.list());
    },

    async exportState() {
      const { data } = await exportState(context);
      // Decoding also proves that a restore can read the archive.
      return { data, omissions: decode(clusterState, data).omissions };
    },
  };
}

/** Shows the transfers of `body` as background work in `kelp top`. */
async function reportLoad(context: OperationContext, store: S3Store, body: () => Promise<void>) {
  const controller = await openController(context);
  const { clock, session } = context;
  const meter = new LoadMeter();
  store.onTransfer = (bytes) => meter.recordBackground("backup", 1, bytes);
  const reporter = new LoadReporter({ meter, controller, clock, log: session.log });
  await body().finally(() => reporter.finish());
}
