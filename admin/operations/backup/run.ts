/** One run of the off-site backups, by the scheduler or by `kelp backup run`. */
import { randomUUID } from "node:crypto";
import type { Catalog } from "../../../block/volume/catalog.ts";
import type { VolumeRecord } from "../../../block/volume/record.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { sleep } from "../../../cluster/base/clock.ts";
import { messageOf } from "../../../cluster/base/error.ts";
import { formatPercent, formatQuantity, truncate } from "../../../cluster/base/format.ts";
import { flattenMessage, OperationError } from "../../../cluster/base/operation-error.ts";
import { BACKUP_LOCK_PATH, BACKUP_RESULTS_PATH } from "../../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { MAX_HEALTH_DETAILS } from "../../../cluster/message/query.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { childPath } from "../../../cluster/zookeeper/protocol/path.ts";
import { currentLeader } from "../../../cluster/zookeeper/recipe/leader-election.ts";
import { deleteIfExists, tryWithLock } from "../../../cluster/zookeeper/recipe/protected-node.ts";
import { updateNode } from "../../../cluster/zookeeper/recipe/update-node.ts";
import {
  ageOf,
  backupResult,
  DEFAULT_VERIFY_MS,
  needsBackup,
  openBackupKey,
  type Plan,
  type Result,
  readPlan,
  readResults,
  updateProgress,
} from "../../backup/plan.ts";
import { backupInventory, Repository } from "../../backup/repository.ts";
import { listKept, type Manifest, Series, STATE } from "../../backup/series.ts";
import { exportState } from "../../backup/state/export.ts";
import { removeBackupSnapshots, withVolumeSource } from "../../backup/volumes.ts";
import { BackupWriter, sourceFromBytes } from "../../backup/writer.ts";
import { optionalFlag, type Shape } from "../../view/json-schema.ts";
import { checkUnshared, describeSeries, notEnabledError, withStore } from "../backups.ts";
import type { OperationContext } from "../context.ts";
import { defineOperation } from "../operation.ts";
import { guardBackupRetention } from "../safeguards.ts";
import { openVolumes } from "../volumes.ts";

const LOCK_POLL_MS = 1_000;
/** A backup is due slightly early, so that those of one run stay together in the next. */
const DUE_FRACTION = 0.9;
/** Maximum long backups that are paused at once to let the others keep their schedule. */
const MAX_PAUSED = 3;
const MAX_PROBLEM_LENGTH = 500;

const input = { onlyIfDue: optionalFlag, verify: optionalFlag, shortensRetention: optionalFlag };

export const runBackups = defineOperation({
  name: "backup.run",
  summary: "Back up the cluster state and the volumes",
  allow: [],
  input,
  output: "internal",
  async run(context, options) {
    const { client } = context.session;
    if (options.shortensRetention) guardBackupRetention(context);
    const lock = { directory: BACKUP_LOCK_PATH, id: randomUUID() };
    for (let attempt = 0; ; attempt++) {
      const report = await tryWithLock(client, lock, async () => {
        const plan = await readPlan(client);
        if (!plan?.isEnabled) throw notEnabledError();
        if (options.shortensRetention) await context.audit("shortened the retention of backups");
        return await new BackupRun(context, plan, { ...options, lockId: lock.id }).run();
      });
      if (report !== undefined) return report;
      if (attempt === 0)
        context.caller.progress?.printLine(
          "Waiting for the running backup; see kelp backup status.",
        );
      await sleep(client.clock, LOCK_POLL_MS);
      context.caller.signal?.throwIfAborted();
    }
  },
  audit(_, { backups }) {
    const repaired = backups.reduce((sum, { repairedObjects }) => sum + repairedObjects, 0);
    const also =
      repaired > 0 ? `, and replaced ${formatQuantity(repaired, "missing or damaged object")}` : "";
    return backups.length > 0
      ? `stored ${formatQuantity(backups.length, "off-site backup")}${also}`
      : undefined;
  },
});

/**
 * Lists the series other than `names`, or none while a lost PG may have reverted the volume catalog
 * (invariant C15). Read the map after the catalog.
 */
export async function listRetiredSeries(
  repository: Repository,
  names: readonly string[],
  { lostPgs, checkedLostPgs }: Pick<OsdMap, "lostPgs" | "checkedLostPgs">,
): Promise<Series[]> {
  if (lostPgs.size + checkedLostPgs.size > 0) return [];
  const present = new Set(names.map((name) => Series.named(repository, name).directory));
  return (await Series.list(repository)).filter(({ directory }) => !present.has(directory));
}

/** A volume that is being imported for the first time has nothing to protect yet. */
function isFirstImport({ transfer, snapshots }: VolumeRecord): boolean {
  return transfer !== undefined && snapshots.length === 0;
}

type RunOptions = Shape<typeof input> & { readonly lockId: string };
type Subject = Pick<VolumeRecord, "name" | "id">;

class BackupRun {
  readonly #context: OperationContext;
  readonly #plan: Plan;
  readonly #options: RunOptions;
  readonly #backups = new Map<
    string,
    { name: string; id: number; size: number } & BackupWriter["counts"]
  >();
  /** The last failure of each step, by its title. */
  readonly #problems = new Map<string, string>();
  /** The series whose backups are paused while another pass runs. */
  readonly #paused = new Set<string>();
  #results = new Map<string, Result | undefined>();
  #passEndMs = 0;
  #id = 0;

  constructor(context: OperationContext, plan: Plan, options: RunOptions) {
    this.#context = context;
    this.#plan = plan;
    this.#options = options;
  }

  async run() {
    const { client, keyring } = this.#context.session;
    const { target, changedMs: planMs } = this.#plan;
    let oldestMs: number | undefined;
    await this.#attempt(target, () =>
      withStore(this.#context, target, async (store) => {
        await store.ensureBucket();
        const repository = new Repository(store, openBackupKey(keyring, this.#plan));
        this.#results = await readResults(client, this.#plan);
        this.#passEndMs = client.clock.nowMs();
        await this.#pass(repository);
        oldestMs = await this.#retireAbsent(repository);
        await checkUnshared(this.#context, target);
      }),
    );
    const problems = [...this.#problems].map(([title, error]) => `${title}: ${error}`);
    await this.#checkLock();
    await updateProgress(client, () => ({
      planMs,
      activity: undefined,
      problems: problems.slice(0, MAX_HEALTH_DETAILS),
      ...(problems.length === 0 && { protectedMs: oldestMs }),
    }));
    return { backups: [...this.#backups.values()], problems };
  }

  /** Backs up the state and each volume, if due. A failure of one does not stop the others. */
  async #pass(repository: Repository): Promise<void> {
    const { signal } = this.#context.caller;
    await this.#issueId(0);
    await this.#backUp(repository, { name: STATE, id: STATE }, async (writer) => {
      const createdMs = this.#wallMs();
      const { data, omissions } = await exportState(this.#context);
      const kind = omissions.length === 0 ? "complete" : "partial";
      const manifest = await writer.write(sourceFromBytes({ name: STATE, kind, createdMs }, data));
      if (kind === "complete") return manifest;
      throw new OperationError("IO", `the backup is partial: ${omissions.join("; ")}`);
    });
    const { volumes } = await openVolumes(this.#context);
    for await (const volume of volumes.catalog.listVisible()) {
      const { name } = volume;
      if (this.#paused.has(name)) continue;
      await this.#attempt(`snapshots of ${name}`, () =>
        removeBackupSnapshots(volumes, volume, signal),
      );
      if (!(await this.#covers(volumes.catalog, volume)) || isFirstImport(volume)) continue;
      const pool = (await this.#context.map()).poolSettings.get(volume.pool)?.name;
      await this.#backUp(repository, volume, (writer, id) =>
        withVolumeSource(volumes, repository, { name, id, signal }, (source) =>
          writer.write({ ...source, pool }),
        ),
      );
      if (!this.#problems.has(describeSeries(name))) continue;
      const current = await volumes.catalog.read(name);
      if (current?.id !== volume.id || current.isRemoving)
        this.#problems.delete(describeSeries(name));
    }
    const timeOf = (id: string) => this.#results.get(id)?.newestMs ?? 0;
    const inventory = new Map([[STATE, timeOf(STATE)]]);
    for await (const volume of volumes.catalog.listVisible())
      if ((await this.#covers(volumes.catalog, volume)) && !isFirstImport(volume))
        inventory.set(volume.name, timeOf(volume.id));
    await this.#checkLock();
    await repository.write(repository.inventoryPath, encode(backupInventory, inventory));
  }

  async #backUp(
    repository: Repository,
    subject: Subject,
    write: (writer: BackupWriter, id: number) => Promise<Manifest>,
  ): Promise<void> {
    const { name } = subject;
    const series = Series.named(repository, name);
    const last = this.#results.get(subject.id);
    let { newestMs, error } = last ?? {};
    const isForced = !this.#options.onlyIfDue && !this.#backups.has(name);
    if (!isForced && error === undefined && !this.#isDue(newestMs)) return;
    error = await this.#attempt(describeSeries(name), async () => {
      const writer = await this.#openWriter(series, name, last);
      const manifest = await write(writer, this.#id);
      const { id, size, createdMs } = manifest.backup;
      newestMs = createdMs;
      this.#backups.set(name, { name, id, size, ...writer.counts });
      await writer.prune(manifest);
    });
    const result = { repositoryId: this.#plan.repositoryId, newestMs, error };
    this.#results.set(subject.id, result);
    const path = childPath(BACKUP_RESULTS_PATH, subject.id);
    await updateNode(this.#context.session.client, path, () => encode(backupResult, result));
    // If the remote is down, this ends the run before every other volume waits for its timeouts.
    if (error !== undefined) await repository.store.list(repository.inventoryPath);
  }

  /**
   * Adds an empty backup to the series of each removed or excluded volume, so that its backups
   * expire like all others. Returns the time since which all other series have a backup.
   */
  async #retireAbsent(repository: Repository): Promise<number> {
    const names = new Map([[STATE, STATE]]);
    const { catalog } = (await openVolumes(this.#context)).volumes;
    for await (const volume of catalog.listVisible())
      if (await this.#covers(catalog, volume)) names.set(volume.id, volume.name);
    const map = await this.#context.map();
    for (const series of await listRetiredSeries(repository, [...names.values()], map)) {
      const { newest, damaged } = await series.readNewest();
      if (
        newest === undefined
          ? damaged.length > 0 || (await series.isEmpty())
          : newest.backup.kind === "absent" && !this.#isDue(newest.backup.createdMs)
      )
        continue;
      // A series without a manifest holds the remains of an interrupted first backup.
      const name = newest?.name ?? "";
      const writer = await this.#openWriter(series, name);
      await writer.prune(
        await writer.write(
          sourceFromBytes({ name, kind: "absent", createdMs: this.#wallMs() }, EMPTY_BYTES),
        ),
      );
    }
    let oldestMs = this.#wallMs();
    for (const [id, result] of this.#results) {
      if (names.has(id)) oldestMs = Math.min(oldestMs, result?.newestMs ?? oldestMs);
      else await deleteIfExists(this.#context.session.client, childPath(BACKUP_RESULTS_PATH, id));
    }
    return oldestMs;
  }

  async #openWriter(series: Series, name: string, last?: Result): Promise<BackupWriter> {
    const { client } = this.#context.session;
    const { intervalMs, verifyMs = DEFAULT_VERIFY_MS } = this.#plan;
    const [title, expectedMs] = [describeSeries(name), last?.newestMs];
    const { newest: base } = await series.readNewest();
    // The counter is behind after a restore of the monitors from an older snapshot or image.
    if (base !== undefined && base.backup.id >= this.#id) await this.#issueId(base.backup.id);
    const { lostPgs, features } = await this.#context.map();
    await updateProgress(client, () => ({ activity: title }));
    // After the loss of a PG, an object's name may no longer identify its data.
    const hasLoss = lostPgs.size > 0;
    const writer = new BackupWriter(series, {
      id: this.#id,
      base,
      isBaseConfirmed: base?.backup.createdMs === expectedMs,
      retention: this.#plan,
      shortensRetention: this.#options.shortensRetention,
      isLegacyFormat: !features.has("safeguards"),
      // Retries are frequent, and would all download the same share.
      scrubCycle: last?.error === undefined ? Math.ceil(verifyMs / intervalMs) : 0,
      verify: this.#options.verify ? "all" : hasLoss ? "source" : undefined,
      checkLock: () => this.#checkLock(),
      onProgress: (fraction) =>
        this.#context.caller.progress?.showFraction(`Backing up ${title}`, fraction),
      onPage: async (fraction) => {
        await this.#checkLock();
        await this.#interleave(series.repository, name);
        await updateProgress(client, () => ({ activity: `${title}, ${formatPercent(fraction)}` }));
      },
    });
    if (expectedMs !== undefined && !listKept(base).some((each) => each.createdMs === expectedMs)) {
      writer.counts.repairedObjects++;
      await this.#context.audit(`found the last off-site backup of ${title} missing or damaged`);
    }
    return writer;
  }

  /** The first backup of a large volume can take weeks, so it pauses for those that become due. */
  async #interleave(repository: Repository, name: string): Promise<void> {
    const { clock } = this.#context.session.client;
    const isDue = clock.nowMs() - this.#passEndMs >= this.#plan.intervalMs;
    if (!isDue || this.#paused.size === MAX_PAUSED) return;
    this.#paused.add(name);
    this.#passEndMs = clock.nowMs();
    await this.#pass(repository).finally(() => this.#paused.delete(name));
    this.#passEndMs = clock.nowMs();
  }

  /** Records and returns the error of a step. Throws only if the whole run must end. */
  async #attempt(title: string, step: () => Promise<void>): Promise<string | undefined> {
    try {
      await step();
      this.#problems.delete(title);
    } catch (error) {
      await this.#checkLock();
      this.#problems.set(title, truncate(flattenMessage(messageOf(error)), MAX_PROBLEM_LENGTH));
    }
    return this.#problems.get(title);
  }

  async #issueId(after: number): Promise<void> {
    await updateProgress(this.#context.session.client, ({ lastId }) => {
      this.#id = Math.max(lastId, after) + 1;
      return { lastId: this.#id };
    });
    await this.#checkLock();
  }

  async #checkLock(): Promise<void> {
    const { client } = this.#context.session;
    this.#context.caller.signal?.throwIfAborted();
    // Reading the plan syncs with the quorum, so the lock is not read from a lagging monitor.
    if ((await readPlan(client))?.changedMs !== this.#plan.changedMs)
      throw new OperationError("BUSY", "the backup settings changed during the run; run it again");
    if ((await currentLeader(client, BACKUP_LOCK_PATH))?.path.includes(this.#options.lockId))
      return;
    throw new OperationError("BUSY", "the backup lost its lock; run it again");
  }

  async #covers(catalog: Catalog, volume: VolumeRecord): Promise<boolean> {
    return !this.#plan.excluded.includes(volume.name) && (await needsBackup(catalog, volume));
  }

  #isDue(newestMs: number | undefined): boolean {
    if (this.#options.shortensRetention) return true;
    return ageOf(newestMs, this.#wallMs()) >= DUE_FRACTION * this.#plan.intervalMs;
  }

  #wallMs(): number {
    return Math.floor(this.#context.session.client.clock.wallMs());
  }
}
