/** The schedule, key and status of off-site backups. */
import { randomBytes, randomUUID } from "node:crypto";
import { checkName } from "../../block/volume/record.ts";
import { EMPTY_BYTES, equalBytes, trimTrailing } from "../../cluster/base/bytes.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { formatDuration } from "../../cluster/base/format.ts";
import { errorWithHint, refusalError, usageError } from "../../cluster/base/operation-error.ts";
import { DAY_MS } from "../../cluster/base/units.ts";
import { BACKUP_LOCK_PATH, BACKUP_PLAN_PATH } from "../../cluster/coordination/paths.ts";
import { currentLeader } from "../../cluster/zookeeper/recipe/leader-election.ts";
import { deleteIfExists } from "../../cluster/zookeeper/recipe/protected-node.ts";
import { coversBucket, parseRemotePath } from "../../gateway/remotes/remote.ts";
import {
  DEFAULT_VERIFY_MS,
  listProblems,
  MAX_EXCLUDED,
  needsBackup,
  openBackupKey,
  type Plan,
  readPlan,
  readProgress,
  readResults,
  sealBackupKey,
  updatePlan,
  updateProgress,
} from "../backup/plan.ts";
import { BACKUP_KEY_SIZE, formatBackupKey, parseBackupKey } from "../backup/repository.ts";
import { S3Store } from "../backup/s3-store.ts";
import { MAX_BACKUPS, STATE } from "../backup/series.ts";
import { backupScheduleView, backupStatusView } from "../view/backup-schemas.ts";
import { count, json, text } from "../view/json-schema.ts";
import type { OperationContext } from "./context.ts";
import { defineOperation } from "./operation.ts";
import { requireRemote } from "./remotes.ts";
import { guardBackupRetention } from "./safeguards.ts";
import { openVolumes } from "./volumes.ts";

const DEFAULTS = {
  isEnabled: false,
  target: "",
  intervalMs: DAY_MS,
  keepMs: 30 * DAY_MS,
  excluded: [],
};
const MIN_INTERVAL_MS = 1_000;

export const enableBackups = defineOperation({
  name: "backup.enable",
  summary: "Schedule off-site backups, or change the given settings",
  allow: ["apiAdmin"],
  input: json.partial({
    target: json.string({ maxLength: 512, description: "REMOTE/BUCKET[/PREFIX]" }),
    intervalMs: count,
    keepMs: count,
    verifyMs: count,
    isNewKey: json.boolean({ description: "Only in the CLI, which can reveal the new key." }),
    excluded: json.array(text, { maxItems: MAX_EXCLUDED, description: "Names of volumes." }),
  }),
  output: backupScheduleView,
  async run(context, { isNewKey, ...input }) {
    const { client, keyring } = context.session;
    const old = (await readPlan(client)) ?? DEFAULTS;
    const { intervalMs = old.intervalMs, keepMs = old.keepMs, excluded = old.excluded } = input;
    const target = checkTarget(input.target ?? old.target);
    for (const name of excluded) checkName("volume", name);
    if (intervalMs < MIN_INTERVAL_MS) throw usageError("the interval must be at least 1s");
    if (keepMs < intervalMs || keepMs / intervalMs >= MAX_BACKUPS) {
      const problem = `cannot keep a backup of every ${formatDuration(intervalMs)} for ${formatDuration(keepMs)}`;
      throw usageError(`${problem}: keep them for 1 to ${MAX_BACKUPS - 1} intervals`);
    }
    if (isNewKey) {
      const { confirm } = context.caller;
      if (confirm === undefined) throw usageError("only kelp backup enable can replace the key");
      confirm(
        "a new key uploads everything again, and only your copy of the old key opens the earlier backups",
      );
    }
    await checkUnshared(context, target);
    // A full remote would fail the probe, and so prevent the shorter retention that frees it.
    if (!old.isEnabled || target !== old.target)
      await withStore(context, target, async (store) => {
        const probe = `kelp-probe-${randomUUID()}`;
        await store.ensureBucket();
        await store.put(probe, EMPTY_BYTES);
        await store.get(probe).finally(() => store.remove([probe]));
      });
    const settings = { isEnabled: true, target, intervalMs, keepMs, excluded };
    const sealedKey = sealBackupKey(keyring, randomBytes(BACKUP_KEY_SIZE));
    const recordsRetention = (await context.map()).features.has("safeguards");
    await updatePlan(client, (plan) => {
      const isShorter = keepMs < (plan?.keepMs ?? 0);
      if (isShorter && !recordsRetention) guardBackupRetention(context);
      const kept = isNewKey ? undefined : plan;
      return {
        ...(kept ?? { sealedKey, isKeySaved: false }),
        ...settings,
        verifyMs: input.verifyMs ?? plan?.verifyMs,
        legacyKeepMs:
          kept?.legacyKeepMs ?? (isShorter && recordsRetention ? kept?.keepMs : undefined),
        repositoryId: kept?.target === target ? kept.repositoryId : randomUUID(),
        changedMs: Math.floor(client.clock.wallMs()),
      };
    });
    if (isNewKey || target !== old.target)
      await updateProgress(client, () => ({ protectedMs: undefined, problems: [] }));
    return toScheduleView(await requirePlan(context));
  },
  audit: ({ isNewKey }, { target, intervalMs, keepMs }) =>
    `scheduled backups to ${target} every ${formatDuration(intervalMs)}, kept for ${formatDuration(keepMs)}${isNewKey ? ", with a new key" : ""}`,
});

export const disableBackups = defineOperation({
  name: "backup.disable",
  summary: "Stop off-site backups, but keep the key and the stored backups",
  allow: ["apiAdmin"],
  input: {},
  output: "internal",
  async run({ session: { client, keyring } }) {
    try {
      await updatePlan(client, (plan) => {
        if (plan === undefined) throw notEnabledError();
        openBackupKey(keyring, plan);
        return { ...plan, isEnabled: false, changedMs: Math.floor(client.clock.wallMs()) };
      });
    } catch (error) {
      if (!isClusterError(error, "CONFIG_INVALID")) throw error;
      await deleteIfExists(client, BACKUP_PLAN_PATH);
    }
  },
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
    return {
      schedule: plan?.isEnabled ? toScheduleView(plan) : undefined,
      running: (await currentLeader(client, BACKUP_LOCK_PATH)) && progress.activity,
      problems: plan?.isEnabled ? listProblems(plan, progress, client.clock.wallMs()) : [],
      state: outcomeOf(STATE),
      volumes,
    };
  },
  audit: "read-only",
});

function toScheduleView(plan: Plan) {
  const { target, intervalMs, keepMs, verifyMs = DEFAULT_VERIFY_MS, excluded, isKeySaved } = plan;
  return { target, intervalMs, keepMs, verifyMs, excluded, isKeySaved };
}

export function describeSeries(name: string): string {
  return name === STATE ? "cluster state" : `volume ${name}`;
}

export function notEnabledError(): Error {
  return errorWithHint(
    "NOT_FOUND",
    "backups are not enabled",
    "Run kelp backup enable REMOTE/BUCKET.",
  );
}

async function requirePlan({ session }: OperationContext): Promise<Plan> {
  const plan = await readPlan(session.client);
  if (plan === undefined) throw notEnabledError();
  return plan;
}

/** Returns the target without trailing slashes. */
export function checkTarget(target: string): string {
  if (target !== "" && parseRemotePath(target).bucket !== "") return trimTrailing(target, "/");
  throw usageError("give the location of the backups as REMOTE/BUCKET; see kelp remote ls");
}

/** A user who may replicate to the bucket could overwrite the backups. */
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

export async function withStore<T>(
  context: OperationContext,
  target: string,
  body: (store: S3Store) => Promise<T>,
): Promise<T> {
  const { signal } = context.caller;
  const store = new S3Store(await requireRemote(context, parseRemotePath(target).remote), target);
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
