/** Lists and restores off-site backups. Neither writes to the remote. */
import { checkName } from "../../../block/volume/record.ts";
import {
  errorWithHint,
  isOperationError,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import { findLoss, type History, readHistories, selectBackup } from "../../backup/history.ts";
import { openBackupKey, readPlan } from "../../backup/plan.ts";
import { parseBackupKey, Repository } from "../../backup/repository.ts";
import { type KeptBackup, type Manifest, Series, STATE } from "../../backup/series.ts";
import type { RestoreReport } from "../../backup/state/archive.ts";
import { restoreState } from "../../backup/state/restore.ts";
import { findResumableId, restoreVolume } from "../../backup/volumes.ts";
import { count, json, optionalFlag, optionalText, type Shape } from "../../view/json-schema.ts";
import { checkTarget, describeSeries, withStore } from "../backups.ts";
import { isExpected, type OperationContext } from "../context.ts";
import { defineOperation } from "../operation.ts";
import { openVolumes } from "../volumes.ts";

/** `from` and `key` default to this cluster's. Without `state` and `volume`, everything is selected. */
const selection = {
  from: optionalText,
  key: optionalText,
  state: optionalFlag,
  volume: optionalText,
};
const restoreInput = {
  ...selection,
  id: json.optional(count),
  as: optionalText,
  pool: optionalText,
  allowDamage: optionalFlag,
};
type RestoreInput = Shape<typeof restoreInput>;

export const listBackups = defineOperation({
  name: "backup.list",
  summary: "List the backups on the remote",
  allow: [],
  input: selection,
  output: "internal",
  run: (context, input) =>
    withHistories(context, input, async (histories) => ({
      backups: histories.flatMap(({ name, backups }) =>
        backups.flatMap((backup) => (backup.kind === "absent" ? [] : { name, ...backup })),
      ),
      problems: histories.flatMap((history) => [
        ...history.damaged.map((id) => `${describeSeries(history.name)}: backup ${id} is damaged`),
        ...(history.expectedMs ? describeLoss(history) : []),
      ]),
    })),
  audit: "read-only",
});

export const restoreBackup = defineOperation({
  name: "backup.restore",
  summary: "Merge the cluster state and create volumes from backups",
  allow: [],
  input: restoreInput,
  output: "internal",
  run: (context, input) => restore(context, input, false),
  dryRun: (context, input) => restore(context, input, true),
  audit: (_, { restored }) => `finished restoring ${restored.length} off-site backups`,
});

async function restore(context: OperationContext, input: RestoreInput, isDryRun: boolean) {
  if (input.as !== undefined && input.volume === undefined) throw usageError("--as needs --volume");
  if (input.as !== undefined) checkName("volume", input.as);
  const restored: (KeptBackup & { name: string })[] = [];
  const [existing, problems]: [string[], string[]] = [[], []];
  let state: RestoreReport | undefined;

  const restoreOne = async (history: History): Promise<void> => {
    const { series } = history;
    const name = history.name === STATE ? STATE : (input.as ?? history.name);
    const current =
      name === STATE ? undefined : await (await openVolumes(context)).volumes.catalog.read(name);
    const resumedId = findResumableId(series, current);
    const manifest = await selectBackup(history, { ...input, resumedId });
    if (manifest === undefined) return;
    if (name === STATE) {
      const data = new Uint8Array(manifest.backup.size);
      for await (const chunk of series.readChunks(manifest)) data.set(chunk.data, chunk.offset);
      state = await restoreState(context, data, { isDryRun });
    } else {
      if (current !== undefined && current.transfer === undefined) {
        if (input.volume === undefined) return void existing.push(name);
        throw new OperationError("EXISTS", `${name} already exists; choose a new name with --as`);
      }
      if (!isDryRun) await createVolume(context, series, manifest, { ...input, name });
    }
    const { id } = manifest.backup;
    const doubt = history.backups.find((each) => each.id === id)?.doubt;
    restored.push({ name, ...manifest.backup, doubt });
    if (doubt === "suspect")
      problems.push(`volume ${name}: backup ${id} is suspect; check the data before you use it`);
  };

  await withHistories(context, input, async (histories, hasInventory) => {
    if (!hasInventory && !input.state && input.volume === undefined)
      problems.push("the list of volumes is missing or damaged; check that none is left out");
    if (!isDryRun) await context.audit("started restoring off-site backups");
    for (const history of histories) {
      problems.push(...describeLoss(history));
      await restoreOne(history).catch((error: unknown) => {
        if (context.caller.signal?.aborted || !isExpected(error)) throw error;
        problems.push(`${describeSeries(history.name)}: ${error.message}`);
      });
    }
  });
  return { state, restored, existing, problems };
}

function describeLoss(history: History): string[] {
  const loss = findLoss(history);
  return loss === undefined ? [] : [`${describeSeries(history.name)}: ${loss}`];
}

async function createVolume(
  context: OperationContext,
  series: Series,
  manifest: Manifest,
  { name, pool, allowDamage }: RestoreInput & { name: string },
): Promise<void> {
  const { author, progress, signal } = context.caller;
  const { client, log } = context.session;
  const connection = await openVolumes(context);
  const pools = [...(await context.map()).poolSettings.values()];
  const original = pools.find((each) => each.name === manifest.pool)?.name;
  await restoreVolume(connection.volumes, series, manifest, {
    name,
    signal,
    clock: client.clock,
    pool: await connection.ensurePools(author, pool ?? original),
    onProgress: (done) => progress?.showFraction(`Restoring ${name}`, done / manifest.backup.size),
    onDamage: allowDamage ? (problem) => log.warn(`volume ${name}: ${problem}`) : undefined,
  }).catch((error: unknown) => {
    if (!isOperationError(error) || error.reason !== "DamagedBackup") throw error;
    const hint =
      "Add --allow-damage to fill them with zeros, or remove the volume and try an earlier --id.";
    throw errorWithHint("IO", error.message, hint);
  });
}

async function withHistories<T>(
  context: OperationContext,
  input: Shape<typeof selection>,
  body: (histories: readonly History[], hasInventory: boolean) => Promise<T>,
): Promise<T> {
  const { client, keyring } = context.session;
  const plan = input.from && input.key ? undefined : await readPlan(client);
  const from = input.from ?? plan?.target;
  const key =
    input.key === undefined ? plan && openBackupKey(keyring, plan) : parseBackupKey(input.key);
  if (from === undefined || key === undefined)
    throw usageError("this cluster has no backups; add --from REMOTE/BUCKET and --backup-key FILE");
  const names = input.volume === undefined ? [] : [checkName("volume", input.volume)];
  if (input.state || names.length === 0) names.unshift(STATE);
  return await withStore(context, checkTarget(from), async (store) => {
    const repository = new Repository(store, key);
    const all = await Series.list(repository);
    if (all.length === 0) {
      const hint = "Check the bucket and prefix. Another cluster's backups need its --backup-key.";
      throw errorWithHint("NOT_FOUND", `${from} has no backups for this key`, hint);
    }
    const isAll = !input.state && !input.volume;
    const { histories, hasInventory } = await readHistories(
      repository,
      names,
      isAll ? all : undefined,
    );
    return await body(histories, hasInventory);
  });
}
