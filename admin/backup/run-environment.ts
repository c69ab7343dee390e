/** What a backup run needs from the OSDs and the remote. The simulator supplies models of both. */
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

/** The marker of buckets and file systems, in the index pool and on the remote. */
const TREE_TIMELINE = "timeline-trees";

export interface OpenRemote {
  readonly repository: Repository;
  readonly locks: LockingStore | undefined;
}

export type RunEnvironment = ReturnType<typeof createRunEnvironment>;

export function createRunEnvironment(context: OperationContext) {
  return {
    listSubjects: (kind: HistoryKind, scope: Scope, repository?: Repository) =>
      listSubjects(context, kind, scope, repository),

    withRemote: (plan: Plan, body: (remote: OpenRemote) => Promise<void>) =>
      withStore(context, plan.target, async (store) => {
        // The remote was read from the OSDs, which start only after a pause is stored (invariant N27).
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

    async advanceTreeTimeline(repository: Repository) {
      const { client, pool } = (await openIndex(context)).index;
      const operate: Catalog["operate"] = (steps) =>
        client.operate({ pool, object: TREE_TIMELINE }, steps);
      return await advanceTimeline({ operate }, repository, TREE_TIMELINE);
    },

    /** This client has used the OSDs of a held subject, so its map has any loss (invariant L24). */
    readHolderMap: async () => (await openIndex(context)).client.map ?? (await context.map()),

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
