/**
 * Lists and restores off-site backups.
 *
 * `kelp backup restore` *rebuilds* a cluster: it adds the state and the data that are missing.
 * restore-plan.ts has its decisions. `kelp restore` uses `restorePath` instead, which can also
 * overwrite live data.
 *
 * - The *state* is the users, keys and settings of the cluster (see state/).
 * - A *subject* is a bucket, volume or file system. A *series* is all backups of one subject or of
 *   the state, and a `History` lists the backups that a series keeps.
 * - The *inventory* is an object on the remote with the time of each series' newest backup. It
 *   reveals a backup that has disappeared (invariant P11).
 * - A *pin* in a manifest shows that the cluster had lost data before the backup was made, and
 *   names the last backup before that loss (invariant P26).
 */
import { readAhead } from "../../block/transfer/changes.ts";
import { checkName } from "../../block/volume/record.ts";
import { unreachable } from "../../cluster/base/assert.ts";
import { withDeadline } from "../../cluster/base/clock.ts";
import { messageOf } from "../../cluster/base/error.ts";
import {
  errorWithHint,
  flattenMessage,
  isOperationError,
  OperationError,
  usageError,
} from "../../cluster/base/operation-error.ts";
import { concerns, readLosses } from "../../cluster/coordination/loss-list.ts";
import { Demand, requireSpace } from "../cluster/restore-space.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { findTampering, isMinio } from "../repository/as-of.ts";
import {
  findFinished,
  findLoss,
  type History,
  readHistories,
  selectBackup,
} from "../repository/listing.ts";
import { findLossPin } from "../repository/pins.ts";
import type { Repository } from "../repository/repository.ts";
import type { S3Store } from "../repository/s3-store.ts";
import {
  type KeptBackup,
  kindOfSeries,
  type Manifest,
  PAGE_SIZE,
  type Pin,
  Series,
  STATE,
} from "../repository/series.ts";
import { formatInstant, type HistoryKind } from "../view/history.ts";
import { count, json, optionalFlag, optionalText, type Shape } from "../view/json-schema.ts";
import { seriesToTarget } from "../view/protection.ts";
import { openVolumes } from "../volumes/volumes.ts";
import { withRepository } from "./access.ts";
import {
  chooseStateId,
  chooseStateMode,
  planClones,
  planSubject,
  type SelectedSubject,
  type Selection,
  type StateMode,
} from "./restore-plan.ts";
import type { RestoreReport } from "./state/archive.ts";
import { EMPTY_BUCKET_NOTE } from "./state/bucket-plan.ts";
import { restoreState } from "./state/restore.ts";
import type { BackupRestoreInput } from "./subjects/provider.ts";
import { findResumableId } from "./subjects/volume-images.ts";
import { describeSeries, formatSeriesName, PROVIDERS, parseSeriesName } from "./subjects.ts";

/** `from` and `key` default to this cluster's. Without `state` and `name`, everything is selected. */
const selection = {
  from: optionalText,
  key: optionalText,
  state: optionalFlag,
  name: optionalText,
  atMs: json.optional(count),
};
const restoreInput = {
  ...selection,
  id: json.optional(count),
  as: optionalText,
  pool: optionalText,
  allowDamage: optionalFlag,
};
type RestoreInput = Shape<typeof restoreInput>;
/** `advice` suggests a value of --at for use after a break-in, or is empty. */
type FoundHistories = { histories: History[]; lacksInventory: boolean; advice: string };
type NamedBackup = KeptBackup & { readonly name: string };

/** How long a restore from history waits for the remote to show a newer backup. */
const LOOKUP_TIMEOUT_MS = 10_000;
const AFTER_LOSS = "the backup was made after a loss, and may lack data";
export const NO_INVENTORY = "the inventory is missing or damaged; check that nothing is left out";
const DAMAGE_HINT = "; try an earlier --id, or for a volume --allow-damage";
const CLONE_HINT = "Repeat the restore, or add this name to get a full copy.";
export const MINIO_WARNING =
  "MinIO lets clients backdate backups, so --at cannot rule out a forged one.";

export const listBackups = defineOperation({
  name: "backup.list",
  summary: "List the backups on the remote",
  allow: [],
  input: selection,
  output: "internal",
  run: (context, input) =>
    withHistories(context, input, async ({ histories }) => summarizeHistories(histories)),
  audit: "read-only",
});

export function summarizeHistories(histories: readonly History[]) {
  return {
    backups: histories.flatMap(({ name, backups }) =>
      backups.flatMap((backup) => (backup.kind === "absent" ? [] : { name, ...backup })),
    ),
    problems: histories.flatMap((history) => [
      ...history.damaged.map((id) => `${describeSeries(history.name)}: backup ${id} is damaged`),
      ...(history.expectedMs ? describeMissingBackup(history) : []),
    ]),
  };
}

export const restoreBackup = defineOperation({
  name: "backup.restore",
  summary: "Merge the cluster state and the data from backups",
  allow: [],
  input: restoreInput,
  output: "internal",
  run: (context, input) => restore(context, input, false),
  dryRun: (context, input) => restore(context, input, true),
  audit: (_, { restored }) => `finished restoring ${restored.length} off-site backups`,
});

/**
 * Returns the time of the backup that `restorePath` would use, or 0 if there is none from `atMs` or
 * earlier. Throws if that backup is damaged, suspect or incomplete, or if the remote is slow.
 */
export function findBackupTime(
  context: OperationContext,
  kind: HistoryKind,
  { name, atMs }: BackupRestoreInput,
): Promise<number> {
  const find = async (repository: Repository) => {
    const history = await readHistory(repository, kind, name);
    const hasComplete = history.backups.some((each) => each.kind === "complete");
    if (!hasComplete && history.damaged.length === 0) return 0;
    const manifest = (await selectBackup(history, { isNamed: true })) as Manifest;
    const { id, doubt, createdMs } = describeBackup(history, manifest);
    if (doubt === "suspect" || manifest.tree?.missingCount)
      throw new OperationError("IO", `backup ${id} is suspect or incomplete`);
    return createdMs <= atMs ? createdMs : 0;
  };
  return withRepository(context, { atMs }, async (repository) => {
    const timeMs = await withDeadline(find(repository), LOOKUP_TIMEOUT_MS, context.clock);
    if (timeMs !== undefined) return timeMs;
    throw new OperationError("TIMEOUT", `no response within ${LOOKUP_TIMEOUT_MS / 1_000} s`);
  });
}

/**
 * Serves `kelp restore` from a backup. Returns undefined if no backup is that old. The user confirms
 * `callerWarnings` together with the warnings that the backup is suspect or was made after a loss.
 */
export async function restorePath(
  context: OperationContext,
  kind: HistoryKind,
  input: BackupRestoreInput,
  callerWarnings: readonly string[] = [],
) {
  return await withRepository(context, { atMs: input.atMs }, async (repository) => {
    const history = await readHistory(repository, kind, input.name);
    if (history.backups.length === 0 && history.damaged.length === 0) return undefined;
    const manifest = (await selectBackup(history, { isNamed: true })) as Manifest;
    const { id, doubt } = describeBackup(history, manifest);
    const pin = findLossPin(manifest);
    const warnings = [...callerWarnings];
    if (doubt === "suspect") warnings.push(`backup ${id} is suspect, and may contain wrong data`);
    if (pin) warnings.push(describeLossPin(pin));
    if (warnings.length > 0) input.confirm?.(...warnings);
    const provider = await PROVIDERS[kind](context);
    const report = await provider.restore(history.series, manifest, input);
    const source = `The source is off-site backup ${id}${doubt ? `, which is ${doubt}` : ""}.`;
    const notes = [source, ...describeMissingBackup(history), ...report.notes];
    return { ...report, notes, precedesLosses: pin === undefined };
  });
}

function describeLossPin({ id, supersededMs }: Pin): string {
  if (!id) return AFTER_LOSS;
  return `${AFTER_LOSS}\n  For an earlier one, use --at ${formatInstant(supersededMs)}`;
}

async function readHistory(repository: Repository, kind: HistoryKind, name: string) {
  const { histories } = await readHistories(repository, [formatSeriesName(kind, name)]);
  return histories[0] as History;
}

async function restore(context: OperationContext, input: RestoreInput, isDryRun: boolean) {
  if (input.as !== undefined) {
    const namesVolume = input.name && parseSeriesName(input.name).kind === "volume";
    if (!namesVolume) throw usageError("--as needs the name of a volume");
    checkName("volume", input.as);
  }
  return await new RestoreRun(context, input, isDryRun).run();
}

/** One run of `kelp backup restore`. The failure of one series does not stop the others. */
class RestoreRun {
  readonly #context: OperationContext;
  readonly #input: RestoreInput;
  readonly #isDryRun: boolean;
  readonly #stateMode: StateMode;
  readonly #report = {
    restored: [] as NamedBackup[],
    /** The subjects that are left alone, because the cluster has them. */
    existing: [] as string[],
    /** The last backups of the subjects that had been deleted at the selected time. */
    deleted: [] as NamedBackup[],
    notes: [] as string[],
    problems: [] as string[],
  };
  readonly #failedNames = new Set<string>();
  /** The outcome for the cluster state. Undefined if the state is ignored, or has failed. */
  #merge: Awaited<ReturnType<typeof restoreState>> | undefined;

  constructor(context: OperationContext, input: RestoreInput, isDryRun: boolean) {
    this.#context = context;
    this.#input = input;
    this.#isDryRun = isDryRun;
    this.#stateMode = chooseStateMode(input);
  }

  async run() {
    const input = this.#input;
    const { restored, existing, problems } = this.#report;
    const selected = this.#stateMode === "mapUsers" ? { ...input, state: true } : input;
    await withHistories(this.#context, selected, (found) => this.#restoreAll(found));
    problems.push(...(await describeSkippedLosses(this.#context, existing)));
    const merge = this.#stateMode === "merge" ? this.#merge : undefined;
    const state = merge && {
      isDryRun: this.#isDryRun,
      items: omitEmptyNotes(merge.items, restored),
      omissions: merge.omissions,
    };
    return { state, ...this.#report };
  }

  async #restoreAll({ histories, lacksInventory, advice }: FoundHistories): Promise<void> {
    const context = this.#context;
    const { notes, problems } = this.#report;
    if (lacksInventory) problems.push(NO_INVENTORY);
    const states = histories.filter(({ name }) => name === STATE);
    const subjects = histories.filter(({ name }) => name !== STATE);
    const selections = planClones(await selectBackups(context, this.#input, subjects));
    if (this.#stateMode === "merge") await requireTotalSpace(context, this.#input, selections);
    if (!this.#isDryRun) await context.audit("started restoring off-site backups");

    // The state goes first, because the subjects need `#merge` for their owners.
    for (const history of states) {
      this.#reportMissingBackup(history);
      await this.#restoreState(history, subjects).catch((error) => this.#fail(history, error));
    }
    for (const subject of selections) {
      const { history } = subject;
      this.#reportMissingBackup(history);
      if (subject.type === "failed") this.#fail(history, subject.error);
      else await this.#restoreSubject(subject).catch((error) => this.#fail(history, error));
    }
    if (problems.length > 0 && advice) notes.push(advice);
  }

  /** Sets `#merge`. */
  async #restoreState(history: History, subjects: readonly History[]): Promise<void> {
    const { id } = this.#input;
    const stateId = chooseStateId(this.#stateMode, id, history);
    const manifest = (await selectBackup(history, { id: stateId })) as Manifest;
    const data = await readArchive(history.series, manifest);
    // A file system with a complete backup is created when its files are restored, not here.
    const deferred = subjects
      .filter(({ name }) => kindOfSeries(name) === "fs")
      .filter(({ backups }) => findFinished(backups, id)?.kind === "complete")
      .map(({ name }) => parseSeriesName(name).name);
    if (this.#stateMode === "mapUsers") {
      this.#merge = await restoreState(this.#context, data, { isDryRun: true, deferred });
      return;
    }
    this.#merge = await restoreState(this.#context, data, { isDryRun: this.#isDryRun, deferred });
    this.#report.restored.push(describeBackup(history, manifest));
  }

  async #restoreSubject(subject: SelectedSubject): Promise<void> {
    const { history } = subject;
    const plan = planSubject({
      subject,
      // The earlier subjects may have taken hours, so the volume is read only now.
      volume: await readLocalVolume(this.#context, this.#input, history),
      skipsExisting: this.#input.name === undefined,
      survivingBuckets: this.#merge?.survivors,
      isMergePending: this.#isDryRun && this.#stateMode === "merge",
      failedNames: this.#failedNames,
    });
    switch (plan.type) {
      case "deleted":
        this.#reportDeleted(history);
        break;
      case "existing":
        this.#report.existing.push(history.name);
        break;
      case "lacksState":
        this.#addProblem(history.name, "its owner and keys need the cluster state");
        break;
      case "lacksParent":
        throw errorWithHint("FAILED", `it needs volume ${plan.parentName} first`, CLONE_HINT);
      case "list":
      case "restore": {
        const { manifest } = plan;
        const name = this.#input.as ?? history.name;
        const backup = { ...describeBackup(history, manifest), name };
        for (const doubt of listDoubts(backup, manifest)) this.#addProblem(history.name, doubt);
        if (plan.type === "restore") await this.#restoreData(subject, manifest);
        this.#report.restored.push(backup);
        break;
      }
      default:
        unreachable(plan, "plan of a subject");
    }
  }

  async #restoreData({ history, parent }: SelectedSubject, manifest: Manifest): Promise<void> {
    const { as, pool, allowDamage } = this.#input;
    const { notes } = this.#report;
    const isDryRun = this.#isDryRun;
    const addProblem = (problem: string) => this.#addProblem(history.name, problem);
    const { kind, name } = parseSeriesName(history.name);
    const provider = await PROVIDERS[kind](this.#context);
    const report = await provider.restore(history.series, manifest, {
      name,
      path: "",
      to: as === undefined ? undefined : { name: as, path: "" },
      atMs: manifest.backup.createdMs,
      deletesNewer: false,
      isDryRun,
      parent,
      pool,
      confirm: (...warnings) => {
        if (!isDryRun && warnings.length > 0) this.#context.caller.confirm?.(warnings.join("\n  "));
        notes.push(...warnings);
      },
      onDamage: allowDamage ? addProblem : undefined,
      rebuild: { mapUserId: (id) => this.#merge?.mapUserId(id) },
    });
    notes.push(...report.notes.map((note) => `${history.name}: ${note}`));
    const failed = report.items.filter(({ outcome }) => outcome === "failed");
    for (const { path, problem } of failed) addProblem(`${path}: ${problem}`);
    const unlistedCount = report.failed - failed.length;
    if (unlistedCount > 0) addProblem(`${unlistedCount} more are missing`);
  }

  /** Reports the last backup, if any, of a subject that did not exist at the selected time. */
  #reportDeleted({ name, backups }: History): void {
    const maxId = this.#input.id ?? Infinity;
    const last = backups.findLast(({ kind, id }) => kind === "complete" && id <= maxId);
    if (last) this.#report.deleted.push({ name, ...last });
  }

  #reportMissingBackup(history: History): void {
    this.#problemsOf(history.name).push(...describeMissingBackup(history));
  }

  /** Records the failure of one series. Throws if the whole restore must end. */
  #fail({ name }: History, error: unknown): void {
    this.#failedNames.add(name);
    this.#addProblem(name, describeOrRethrow(this.#context, error));
  }

  #addProblem(name: string, problem: string): void {
    this.#problemsOf(name).push(`${describeSeries(name)}: ${problem}`);
  }

  /**
   * Returns the list to which the problems of a series are added. If the state is only read, its
   * problems are notes, and so do not fail the restore.
   */
  #problemsOf(name: string): string[] {
    const isOptional = name === STATE && this.#stateMode === "mapUsers";
    return isOptional ? this.#report.notes : this.#report.problems;
  }
}

/**
 * Returns the message for one failed series. Throws if the whole restore must end, because it was
 * cancelled or the user has not confirmed a warning.
 */
function describeOrRethrow({ caller }: OperationContext, error: unknown): string {
  caller.signal?.throwIfAborted();
  if (isOperationError(error, "UNCONFIRMED")) throw error;
  const isDamage = isOperationError(error) && error.reason === "DamagedBackup";
  return flattenMessage(messageOf(error)) + (isDamage ? DAMAGE_HINT : "");
}

/** Selects the backup to restore for each subject. An error affects only its own subject. */
function selectBackups(
  context: OperationContext,
  input: RestoreInput,
  subjects: readonly History[],
): Promise<Selection[]> {
  const select = async (history: History): Promise<Selection> => {
    context.caller.signal?.throwIfAborted();
    try {
      const volume = await readLocalVolume(context, input, history);
      const resumedId = findResumableId(history.series, volume);
      const isNamed = input.name !== undefined;
      const manifest = await selectBackup(history, { id: input.id, resumedId, isNamed });
      return { type: "selected", history, manifest };
    } catch (error) {
      return { type: "failed", history, error };
    }
  };
  return Array.fromAsync(readAhead(subjects, select));
}

/** Returns the volume with the destination's name. Undefined if the subject is not a volume. */
async function readLocalVolume(context: OperationContext, input: RestoreInput, { name }: History) {
  if (kindOfSeries(name) !== "volume") return undefined;
  const { volumes } = await openVolumes(context);
  return await volumes.catalog.read(input.as ?? name);
}

/** Returns the space that a subject needs, or undefined if it will not be restored. */
async function estimateSubject(
  context: OperationContext,
  input: RestoreInput,
  subject: SelectedSubject,
): Promise<Demand | undefined> {
  const { history, parent } = subject;
  const plan = planSubject({
    subject,
    volume: await readLocalVolume(context, input, history),
    // An existing volume is never replaced, even if it was selected by name.
    skipsExisting: true,
    // Nothing has been restored yet, so assume that the state and the parents will succeed. The
    // provider's estimate allows for a surviving bucket.
    survivingBuckets: [],
    isMergePending: false,
    failedNames: new Set(),
  });
  if (plan.type !== "restore") return undefined;
  const { kind, name } = parseSeriesName(history.name);
  const options = { name: input.as ?? name, pool: input.pool, parent };
  const provider = await PROVIDERS[kind](context);
  return await provider.estimate(history.series, plan.manifest, options);
}

/** Throws unless all subjects fit into the cluster. The error suggests the largest that fits. */
async function requireTotalSpace(
  context: OperationContext,
  input: RestoreInput,
  selections: readonly Selection[],
) {
  const total = new Demand();
  const parts: { target: string; demand: Demand }[] = [];
  for (const subject of selections.filter((each) => each.type === "selected")) {
    context.caller.signal?.throwIfAborted();
    // Ignore an error, because one damaged backup must not stop the others. The restore of that
    // subject checks the space again, or reports the damage.
    const demand = await estimateSubject(context, input, subject).catch(() => undefined);
    for (const [pool, bytes] of demand?.pools ?? []) total.add(pool, bytes);
    // Do not suggest a clone: restored alone, it would also need room for its parent's data.
    if (demand?.bytes && !subject.parent)
      parts.push({ target: seriesToTarget(subject.history.name), demand });
  }
  parts.sort((left, right) => right.demand.bytes - left.demand.bytes);
  await requireSpace(context, total, async (fits) => parts.find(({ demand }) => fits(demand)));
}

/** Removes the note "created without objects" from the buckets whose objects have been restored. */
function omitEmptyNotes(items: RestoreReport["items"], restored: readonly NamedBackup[]) {
  const filled = new Set(restored.map(({ name }) => name));
  return items.map((item) => {
    if (!filled.has(formatSeriesName("bucket", item.name))) return item;
    return { ...item, notes: item.notes.filter((note) => note !== EMPTY_BUCKET_NOTE) };
  });
}

export function* listDoubts({ id, doubt }: KeptBackup, manifest: Manifest): Generator<string> {
  if (doubt === "suspect") yield `backup ${id} is suspect; check the data before you use it`;
  const pin = findLossPin(manifest);
  if (pin) yield AFTER_LOSS + (pin.id ? `; --id ${pin.id} selects an earlier one` : "");
}

/** Returns a problem for each subject that was skipped because it exists, but has lost data. */
async function describeSkippedLosses({ session }: OperationContext, skipped: readonly string[]) {
  const losses = await readLosses(session.client);
  return skipped
    .filter((name) => losses.some((loss) => concerns(loss, seriesToTarget(name))))
    .map((name) => `${describeSeries(name)}: it has lost data; see kelp check --refill`);
}

export async function readArchive(series: Series, manifest: Manifest): Promise<Uint8Array> {
  if (manifest.backup.size > PAGE_SIZE) throw new OperationError("IO", "the backup is too large");
  const data = new Uint8Array(manifest.backup.size);
  for await (const chunk of series.readChunks(manifest)) data.set(chunk.data, chunk.offset);
  return data;
}

export function describeBackup({ name, backups }: History, { backup }: Manifest): NamedBackup {
  return { name, ...backup, doubt: backups.find(({ id }) => id === backup.id)?.doubt };
}

/** Returns a message if the remote lacks a backup that it should have, and otherwise none. */
function describeMissingBackup(history: History): string[] {
  const loss = findLoss(history);
  return loss === undefined ? [] : [`${describeSeries(history.name)}: ${loss}`];
}

/**
 * Throws if the remote shows signs of tampering (invariant P23). Otherwise returns advice on --at
 * for use after a break-in, which is empty if there is no time to suggest.
 */
export async function checkUntampered(store: S3Store, repository: Repository): Promise<string> {
  const { isTampered, suggestedMs } = await findTampering(store, repository);
  const time = suggestedMs && formatInstant(suggestedMs);
  const advice = time ? `After a break-in, add --at ${time} or an earlier time.` : "";
  if (!isTampered) return advice;
  const hint = advice || "After a break-in, add --at with a time before it.";
  throw errorWithHint("IO", "backups were overwritten or deleted on the remote", hint);
}

/**
 * Opens the repository, and calls `body` with the selected series, sorted by name. Without `atMs`,
 * it throws if the remote shows signs of tampering (invariant P23).
 */
function withHistories<T>(
  context: OperationContext,
  input: Shape<typeof selection>,
  body: (found: FoundHistories) => Promise<T>,
): Promise<T> {
  const names = input.name === undefined ? [] : [parseSeriesName(input.name).series];
  if (input.state || names.length === 0) names.unshift(STATE);
  return withRepository(context, input, async (repository, store) => {
    const isLatest = input.atMs === undefined;
    if (!isLatest && (await isMinio(store))) context.caller.progress?.printLine(MINIO_WARNING);
    const advice = isLatest ? await checkUntampered(store, repository) : "";
    const all = await Series.list(repository);
    if (all.length === 0) {
      const hint = "Check the bucket and prefix. Another cluster's backups need its --backup-key.";
      throw errorWithHint("NOT_FOUND", "the remote has no backups for this key", advice || hint);
    }
    const isAll = !input.state && !input.name;
    const { histories, hasInventory } = await readHistories(
      repository,
      names,
      isAll ? all : undefined,
    );
    // A remote without versioning has only the last run's inventory, so it is normal to find none
    // for an earlier time.
    const lacksInventory = isAll && !hasInventory && (isLatest || (await store.isVersioned()));
    return await body({ histories, lacksInventory, advice });
  });
}
