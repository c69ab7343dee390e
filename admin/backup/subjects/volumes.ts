/** Lists and restores volumes for the backup operations. */
import { BLOCK_SERVICE } from "../../../block/volume/environment.ts";
import { assert } from "../../../cluster/base/assert.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import type { OperationContext } from "../../operations/context.ts";
import { Demand, requireSpace } from "../../operations/restore-space.ts";
import { openVolumes } from "../../operations/volumes.ts";
import { needsBackup } from "../plan.ts";
import type { Repository } from "../repository.ts";
import type { Manifest } from "../series.ts";
import {
  findResumableId,
  removeBackupSnapshots,
  restoreVolume,
  withVolumeSource,
} from "../volumes.ts";
import type { BackupProvider } from "./provider.ts";

export async function openVolumeBackups(
  context: OperationContext,
  repository?: Repository,
): Promise<BackupProvider> {
  const { author, progress, signal } = context.caller;
  const { volumes, ensurePools } = await openVolumes(context);
  const { poolSettings, features } = await context.map();
  const choosePool = ({ pool }: Manifest) =>
    [...poolSettings.values()].find(({ name }) => name === pool)?.name;
  const estimate: BackupProvider["estimate"] = async (series, manifest, input) => {
    const current = await volumes.catalog.read(input.name);
    const isResumed = findResumableId(series, current) === manifest.backup.id;
    const bytes = await series.measureChunks(manifest, isResumed ? current?.transfer?.offset : 0);
    const pool = current ? poolSettings.get(current.pool)?.name : input.pool;
    return new Demand().add(pool ?? choosePool(manifest) ?? BLOCK_SERVICE.poolName, bytes);
  };
  return {
    async *listSubjects() {
      for await (const volume of volumes.catalog.listVisible()) {
        if (!(await needsBackup(volumes.catalog, volume))) continue;
        const { name, owner, historyMs } = volume;
        const pool = poolSettings.get(volume.pool)?.name;
        const settings = features.has("full-backup") ? { pool, owner, historyMs } : { pool };
        yield {
          ...volume,
          isUnfinished: volume.transfer !== undefined && volume.snapshots.length === 0,
          measure: async () =>
            volume.parent
              ? volume.size
              : ((await volumes.measure(volume)).views.at(-1)?.referencedBytes ?? 0),
          release: () => removeBackupSnapshots(volumes, volume, signal),
          withSource(id, body) {
            assert(repository !== undefined, "a backup needs the repository");
            const options = { name, id, volumeId: volume.id, signal };
            return withVolumeSource(volumes, repository, options, (source) =>
              body({ ...source, ...settings }),
            );
          },
        };
      }
    },

    estimate,

    async restore(series, manifest, { rebuild, onDamage, ...input }) {
      const [{ name }, { size, createdMs }] = [input.to ?? input, manifest.backup];
      const current = await volumes.catalog.read(name);
      const isCopy = name !== manifest.name;
      const replaces = current?.isRemoving === false && current.transfer === undefined;
      if (replaces && (isCopy || rebuild))
        throw new OperationError("EXISTS", `volume ${name} already exists; restore to a new name`);
      const counts = { restored: 1, unchanged: 0, deleted: 0, failed: 0, bytes: size };
      const report = { ...counts, usedMs: createdMs, items: [], notes: [] };
      await requireSpace(context, await estimate(series, manifest, { ...input, name }));
      if (input.isDryRun) return report;
      const owner = isCopy ? undefined : manifest.owner && rebuild?.mapUserId(manifest.owner);
      const undo = await restoreVolume(volumes, series, manifest, {
        ...{ name, owner, signal, replaces, onDamage },
        restoresGrants: rebuild && !isCopy,
        historyMs: features.has("history") ? manifest.historyMs : undefined,
        clock: context.session.client.clock,
        pool: await ensurePools(author, input.pool ?? choosePool(manifest)),
        onProgress: (done) => progress?.showFraction(`Restoring ${name}`, done / size),
      });
      if (undo === undefined || current?.historyMs) return { ...report, undoMs: undo?.createdMs };
      return { ...report, notes: [`The replaced data is in the snapshot ${name}@${undo.name}.`] };
    },
  };
}
