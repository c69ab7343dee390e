/**
 * Operations on the key and status of off-site backups, and the functions that open their storage.
 *
 * The *plan* is the znode with the backup settings and the encrypted backup key. Its *target* is
 * REMOTE/BUCKET[/PREFIX], where a *remote* is a named S3 server with its credentials. A *store*
 * reads and writes the target's raw objects, and a *repository* adds the encryption.
 */
import { equalBytes, trimTrailing } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { errorWithHint, refusalError, usageError } from "../../cluster/base/operation-error.ts";
import { BACKUP_LOCK_PATH, BACKUP_PLAN_PATH } from "../../cluster/coordination/paths.ts";
import { currentLeader } from "../../cluster/zookeeper/recipe/leader-election.ts";
import { deleteIfExists } from "../../cluster/zookeeper/recipe/protected-node.ts";
import { coversBucket, parseRemotePath } from "../../gateway/remotes/remote.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { remoteIoOf } from "../core/remote-io.ts";
import { guardBackupLocks, requireCli } from "../core/safeguards.ts";
import { AsOfStore } from "../repository/as-of.ts";
import {
  DEFAULT_VERIFY_MS,
  listProblems,
  needsBackup,
  openBackupKey,
  type Plan,
  readPlan,
  readProgress,
  readResults,
  updatePlan,
} from "../repository/plan.ts";
import { formatBackupKey, parseBackupKey, Repository } from "../repository/repository.ts";
import { S3Store } from "../repository/s3-store.ts";
import { STATE } from "../repository/series.ts";
import { requireRemote } from "../s3/remotes.ts";
import { backupStatusView } from "../view/backup-schemas.ts";
import { text } from "../view/json-schema.ts";
import { openVolumes } from "../volumes/volumes.ts";

export const disableBackups = defineOperation({
  name: "backup.disable",
  summary: "Stop off-site backups, but keep the key and the stored backups",
  allow: ["apiAdmin"],
  input: {},
  output: "internal",
  async run(context) {
    const { client, keyring } = context.session;
    try {
      await updatePlan(client, (plan) => {
        if (plan === undefined) throw notEnabledError();
        guardBackupLocks(context, plan);
        // Throws CONFIG_INVALID if the key cannot be decrypted, so that the plan is discarded.
        openBackupKey(keyring, plan);
        return { ...plan, isEnabled: false, changedMs: Math.floor(client.clock.wallMs()) };
      });
    } catch (error) {
      if (!isClusterError(error, "CONFIG_INVALID")) throw error;
      // The plan is damaged. Deleting it also deletes the cluster's copy of the backup key.
      requireCli(context, "discard a damaged backup schedule");
      await deleteIfExists(client, BACKUP_PLAN_PATH);
    }
  },
  announce: () => "protection",
  audit: () => "disabled off-site backups",
});

/** Not for API admins: the key opens the data of volumes, and the users' and master keys. */
export const exportBackupKey = defineOperation({
  name: "backup.key.export",
  summary: "Reveal the backup key",
  allow: [],
  input: {},
  output: "internal",
  run: async (context) => ({
    key: formatBackupKey(openBackupKey(context.session.keyring, await requirePlan(context))),
  }),
  audit: () => "exported the backup key",
});

export const checkBackupKey = defineOperation({
  name: "backup.key.check",
  summary: "Check a saved copy of the backup key",
  allow: [],
  input: { key: text },
  output: "internal",
  run: ({ session: { client, keyring } }, { key }) =>
    updatePlan(client, (plan) => {
      if (plan === undefined) throw notEnabledError();
      if (equalBytes(parseBackupKey(key), openBackupKey(keyring, plan)))
        return { ...plan, isKeySaved: true };
      throw usageError("this is not the cluster's backup key; save the output of kelp backup key");
    }),
  audit: () => "confirmed that the backup key is saved",
});

export const getBackupStatus = defineOperation({
  name: "backup.status.get",
  summary: "Show the schedule and the newest backups, without contacting the remote",
  allow: ["apiAdmin"],
  input: {},
  output: backupStatusView,
  async run(context) {
    const { client } = context.session;
    const [plan, progress] = await Promise.all([readPlan(client), readProgress(client)]);
    const results = await readResults(client, plan);
    const outcomeOf = (id: string) => ({
      newestMs: results.get(id)?.newestMs,
      provenMs: results.get(id)?.provenMs,
      error: results.get(id)?.error,
    });
    const volumes = [];
    const { catalog } = (await openVolumes(context)).volumes;
    for await (const volume of catalog.listVisible()) {
      if (!(await needsBackup(catalog, volume))) continue;
      const { id, name, size } = volume;
      const isExcluded = plan?.excluded.includes(name) ?? false;
      volumes.push({ name, size, isExcluded, ...outcomeOf(id) });
    }
    const runner = await currentLeader(client, BACKUP_LOCK_PATH);
    return {
      schedule: plan?.isEnabled ? toScheduleView(plan) : undefined,
      running: runner && progress.activity,
      problems: plan?.isEnabled ? listProblems(plan, progress, client.clock.wallMs()) : [],
      risks: plan?.isEnabled ? progress.risks : undefined,
      state: outcomeOf(STATE),
      volumes,
    };
  },
  audit: "read-only",
});

export function toScheduleView(plan: Plan) {
  const { target, intervalMs, keepMs, verifyMs = DEFAULT_VERIFY_MS, isLocked, isKeySaved } = plan;
  const scope = { excluded: plan.excluded, included: plan.included, coversAll: plan.coversAll };
  return { target, intervalMs, keepMs, verifyMs, ...scope, isLocked, isKeySaved };
}

export function notEnabledError(): Error {
  return errorWithHint(
    "NOT_FOUND",
    "backups are not enabled",
    "Run kelp backup enable REMOTE/BUCKET.",
  );
}

export async function requirePlan({ session }: OperationContext): Promise<Plan> {
  const plan = await readPlan(session.client);
  if (plan === undefined) throw notEnabledError();
  return plan;
}

/** Returns the target without trailing slashes. Throws unless it names a bucket. */
export function checkTarget(target: string): string {
  if (target !== "" && parseRemotePath(target).bucket !== "") return trimTrailing(target, "/");
  throw usageError("give the location of the backups as REMOTE/BUCKET; see kelp remote ls");
}

/**
 * Throws if a grant of the remote lets a user or group replicate to the target's bucket. That user
 * could overwrite the backups.
 */
export async function checkUnshared(context: OperationContext, target: string): Promise<void> {
  const { remote, bucket } = parseRemotePath(target);
  const grant = (await requireRemote(context, remote)).grants.find((each) =>
    coversBucket(each, bucket),
  );
  if (grant === undefined) return;
  const problem = `${grant.type} ${grant.name} may write to ${remote}/${bucket}`;
  throw refusalError(
    problem,
    "Use another bucket for backups, or change the grant with kelp remote set.",
  );
}

/**
 * Throws if the backups are locked and the remote's URL is not the one in the plan. Gateways can
 * replace a remote's record, and so could divert the backups (invariant P22).
 */
export function checkLockedUrl({ lockedUrl, target }: Plan, { client }: S3Store): void {
  if (lockedUrl === undefined || lockedUrl === client.url.href) return;
  const problem = `${target} has moved from ${lockedUrl} to ${client.url.href}`;
  throw refusalError(problem, "If you have moved it, confirm that with kelp backup enable.");
}

/**
 * Opens a repository for listings and restores. `from` and `key` default to this cluster's. With
 * `atMs`, the repository ignores later changes on the remote, but the `store` that `body` receives
 * still shows them. Unlike a backup run, this does not call `checkLockedUrl`.
 */
export async function withRepository<T>(
  context: OperationContext,
  input: {
    from?: string | undefined;
    key?: string | undefined;
    atMs?: number | undefined;
    allowDamage?: boolean | undefined;
  },
  body: (repository: Repository, store: S3Store) => Promise<T>,
): Promise<T> {
  const { client, keyring } = context.session;
  // With both given, do not read the plan, so that a damaged one cannot prevent a restore.
  const plan = input.from && input.key ? undefined : await readPlan(client);
  const { from = plan?.target, atMs } = input;
  let key: Uint8Array | undefined;
  if (input.key !== undefined) key = parseBackupKey(input.key);
  else if (plan !== undefined) key = openBackupKey(keyring, plan);
  if (from === undefined || key === undefined)
    throw usageError("this cluster has no backups; add --from REMOTE/BUCKET and --backup-key FILE");
  return await withStore(context, checkTarget(from), (store) => {
    const view = atMs === undefined ? store : new AsOfStore(store, atMs, input.allowDamage);
    return body(new Repository(view, key, remoteIoOf(context.session)), store);
  });
}

/** Connects to the target for the duration of `body`. The caller's signal aborts its requests. */
export async function withStore<T>(
  context: OperationContext,
  target: string,
  body: (store: S3Store) => Promise<T>,
): Promise<T> {
  const { signal } = context.caller;
  const remote = await requireRemote(context, parseRemotePath(target).remote);
  const store = new S3Store(remote, target, remoteIoOf(context.session));
  const close = () => store.client.close();
  signal?.addEventListener("abort", close);
  try {
    return await body(store);
  } catch (error) {
    throw signal?.aborted ? signal.reason : error;
  } finally {
    signal?.removeEventListener("abort", close);
    close();
  }
}
