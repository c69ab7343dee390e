/** One run of the off-site backups, by the scheduler or by `kelp backup run`. */
import { randomUUID } from "node:crypto";
import type { Catalog } from "../../block/volume/catalog.ts";
import { EMPTY_BYTES } from "../../cluster/base/bytes.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { coalesce, forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { messageOf } from "../../cluster/base/error.ts";
import { formatPercent, formatQuantity, sanitize, truncate } from "../../cluster/base/format.ts";
import {
  flattenMessage,
  isOperationError,
  OperationError,
} from "../../cluster/base/operation-error.ts";
import { pause, Semaphore } from "../../cluster/base/waiters.ts";
import { type Loss, readLosses } from "../../cluster/coordination/loss-list.ts";
import { BACKUP_LOCK_PATH, BACKUP_RESULTS_PATH } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { MAX_HEALTH_DETAILS } from "../../cluster/message/query.ts";
import { decode, encode, tryDecode } from "../../cluster/wire/codec.ts";
import { childPath } from "../../cluster/zookeeper/protocol/path.ts";
import { currentLeader } from "../../cluster/zookeeper/recipe/leader-election.ts";
import { deleteIfExists, tryWithLock } from "../../cluster/zookeeper/recipe/protected-node.ts";
import { updateNode } from "../../cluster/zookeeper/recipe/update-node.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { guardBackupRetention } from "../core/safeguards.ts";
import { LockingStore, removeSuperseded } from "../repository/locks.ts";
import {
  listPinCauses,
  listPinnedIds,
  reopenForgottenLosses,
  updatePins,
} from "../repository/pins.ts";
import {
  ageOf,
  backupResult,
  DEFAULT_VERIFY_MS,
  openBackupKey,
  type Plan,
  type Progress,
  type Result,
  readPlan,
  readResults,
  updateProgress,
} from "../repository/plan.ts";
import { backupInventory, Repository } from "../repository/repository.ts";
import { advanceTimeline } from "../repository/rollback-marker.ts";
import type { S3Store } from "../repository/s3-store.ts";
import { listKept, Series, STATE } from "../repository/series.ts";
import { listUnusedShared, measureSpace } from "../repository/shared-series.ts";
import { damagedBackup, TreeReader } from "../repository/tree.ts";
import {
  BackupWriter,
  type Source,
  sourceFromBytes,
  type WriteOptions,
} from "../repository/writer.ts";
import { openIndex, openMasterKeys } from "../s3/gateway.ts";
import { optionalFlag, type Shape } from "../view/json-schema.ts";
import { checkLockedUrl, checkUnshared, notEnabledError, withStore } from "./access.ts";
import { assessRemote } from "./enable.ts";
import { clusterState } from "./state/archive.ts";
import { exportState } from "./state/export.ts";
import { nameFlaws, proveBackup } from "./subjects/proof.ts";
import type { BackupSubject, OpenTree } from "./subjects/provider.ts";
import { describeSeries, type ListedSubject, listKinds, listSubjects, NOUNS } from "./subjects.ts";

const LOCK_POLL_MS = 1_000;
/** A backup is due slightly early, so that those of one run stay together in the next. */
const DUE_FRACTION = 0.9;
/** Maximum long backups that are paused at once to let the others keep their schedule. */
const MAX_PAUSED = 3;
const MAX_PROBLEM_LENGTH = 500;
const SLICE_MS = 15 * 60_000;
const HOLD_RENEWAL_MS = 20 * 60_000;
/** Smaller trees mostly wait for round trips, so several are backed up at once. */
const SMALL_BYTES = 16 << 20;
const CONCURRENCY = 8;
/** The marker of buckets and file systems, in the index pool and on the remote. */
const TREE_TIMELINE = "timeline-trees";

const input = { onlyIfDue: optionalFlag, verify: optionalFlag, shortensRetention: optionalFlag };

export const runBackups = defineOperation({
  name: "backup.run",
  summary: "Back up everything that the schedule covers",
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
        if (!plan || !(plan.isEnabled || options.onlyIfDue)) throw notEnabledError();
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

type RunOptions = Shape<typeof input> & { readonly lockId: string };
/** `losses` were open before the subject was held, so they count even if they end meanwhile. */
type Task = ListedSubject & { readonly bytes: number; readonly losses?: readonly Loss[] };
type WriterOptions = Partial<WriteOptions> & Pick<Task, "losses">;
type Job = Omit<Task, "subject"> & { readonly subject: Pick<BackupSubject, "withSource" | "hold"> };

const isSmall = ({ name, bytes }: Job) => name.includes(":") && bytes < SMALL_BYTES;

function forEach<T>(items: Iterable<T>, task: (item: T) => Promise<void>): Promise<void> {
  return forEachConcurrently(items, new Semaphore(CONCURRENCY), task);
}

class BackupRun {
  readonly #context: OperationContext;
  readonly #plan: Plan;
  readonly #options: RunOptions;
  readonly #backups = new Map<
    string,
    { name: string; id: number; size: number } & BackupWriter["counts"]
  >();
  /** The last failure of each step other than a backup, by its title. */
  readonly #problems = new Map<string, string>();
  /** The series whose backups are paused while another pass runs. */
  readonly #paused = new Set<string>();
  /** The subjects that are held until their backups end, by ID. */
  readonly #tasks = new Map<string, Task>();
  readonly #names = new Map<string, string>();
  #locks: LockingStore | undefined;
  #getTimeline!: (subject: Job["subject"]) => Promise<string>;
  #results = new Map<string, Result | undefined>();
  #passEndMs = 0;
  #id = 0;

  constructor(context: OperationContext, plan: Plan, options: RunOptions) {
    this.#context = context;
    this.#plan = plan;
    this.#options = options;
  }

  async run() {
    const { client } = this.#context.session;
    const { target, isEnabled, changedMs: planMs } = this.#plan;
    await updateProgress(client, () => ({ activity: "starting" }));
    if (isEnabled) this.#results = await readResults(client, this.#plan);
    await forEach((await this.#list()).all, (each) => this.#release(each));
    const ended = new AbortController();
    const renewal = this.#renewHolds(ended.signal);
    try {
      if (isEnabled)
        await this.#attempt(target, () =>
          withStore(this.#context, target, (store) => this.#runOn(store)),
        );
    } finally {
      ended.abort();
      await renewal;
    }
    await forEach(this.#tasks.values(), (task) => this.#release(task));
    const problems = await this.#publish({ planMs, activity: undefined });
    return { backups: [...this.#backups.values()], problems };
  }

  async #runOn(store: S3Store): Promise<void> {
    const { client, keyring } = this.#context.session;
    const { target, isLocked, keepMs } = this.#plan;
    checkLockedUrl(this.#plan, store);
    await store.ensureBucket({ hasObjectLock: isLocked ?? false });
    this.#locks = isLocked ? new LockingStore(store, keepMs) : undefined;
    const repository = new Repository(this.#locks ?? store, openBackupKey(keyring, this.#plan));
    const assess = () => assessRemote(this.#context, store, this.#plan);
    // A full remote fails the probe until the pass has pruned it, so only a second failure counts.
    const isAssessed = (await this.#catch(assess)) === undefined;
    this.#passEndMs = client.clock.nowMs();
    await this.#pass(repository);
    await removeSuperseded(store, repository, keepMs);
    if (!isAssessed) await assess();
    await checkUnshared(this.#context, target);
  }

  /** Backs up the state and each subject, if due. A failure of one does not stop the others. */
  async #pass(repository: Repository): Promise<void> {
    await this.#issueId(0);
    if (this.#needsBackup(STATE, STATE))
      await this.#attempt("pinned backups", () => this.#lockPinned(repository));
    const tasks = await this.#holdDue(repository);
    const advance = coalesce(async () => {
      const { client, pool } = (await openIndex(this.#context)).index;
      const operate: Catalog["operate"] = (steps) =>
        client.operate({ pool, object: TREE_TIMELINE }, steps);
      return await advanceTimeline({ operate }, repository, TREE_TIMELINE);
    });
    // One marker follows all holds, but each snapshot needs its own.
    let timeline: string | undefined;
    this.#getTimeline = async ({ hold }) => {
      if (hold === undefined || timeline === undefined) timeline = await advance();
      return timeline;
    };
    const backUp = async (task: Task) => {
      if (this.#tasks.get(task.id) !== task) return;
      await this.#backUp(repository, task);
      await this.#release(task);
    };
    const isNew = ({ subject }: Task) => subject.createdMs > this.#timeOf(STATE);
    await this.#backUpState(repository, this.#needsBackup(STATE, STATE) || tasks.some(isNew));
    const activity = "buckets and file systems";
    await updateProgress(this.#context.session.client, () => ({ activity }));
    await forEach(tasks.filter(isSmall).entries(), ([index, task]) => {
      this.#context.caller.progress?.showFraction("Backing up", index / tasks.length);
      return backUp(task);
    });
    for (const task of tasks) await backUp(task);
    await this.#backUpState(repository, false);
    await this.#takeInventory(repository);
  }

  /** Also covers the series whose new backups fail, as those of a damaged volume do (invariant B26). */
  async #lockPinned(repository: Repository): Promise<void> {
    const [locks, map] = [this.#locks, await this.#context.map()];
    const losses = await readLosses(this.#context.session.client);
    const hasFailures = [...this.#results.values()].some((result) => result?.error);
    if (!locks || (map.lostPgs.size + losses.length === 0 && !hasFailures)) return;
    await forEach(await Series.list(repository), async (series) => {
      const { newest } = await series.readNewest();
      if (newest === undefined) return;
      const causes = listPinCauses(newest, map, losses);
      for (const id of listPinnedIds(updatePins(newest, listKept(newest), causes, newest.backup))) {
        await this.#attempt(`pinned backup ${id} of ${describeSeries(newest.name)}`, async () => {
          const manifest = await series.readManifest(id);
          if (manifest === undefined) throw damagedBackup("its manifest");
          await locks.lockBackup(series, manifest, true);
        });
      }
    });
  }

  /** Returns the subjects to back up: first backups last, and otherwise the smallest first. */
  async #holdDue(repository: Repository): Promise<Task[]> {
    const stateMs = this.#timeOf(STATE);
    // A new subject needs a new backup of the state, which a mere retry does not make.
    const isRetry = !this.#needsBackup(STATE, STATE) && this.#plan.changedMs <= stateMs;
    const tasks: Task[] = [];
    const losses = await readLosses(this.#context.session.client);
    await forEach((await this.#list(repository)).all, async (listed) => {
      const { id, name, exclusion, subject } = listed;
      const queued = this.#tasks.get(id);
      if (exclusion || subject.isUnfinished || (isRetry && subject.createdMs > stateMs)) return;
      if (this.#paused.has(name) || (queued && !this.#timeOf(id)) || !this.#needsBackup(id, name))
        return;
      if (queued) await this.#release(queued);
      const error = await this.#catch(async () => {
        if (listed.error !== undefined) throw new OperationError("IO", listed.error);
        // The size only affects the order and the progress, so an unknown one counts as large.
        const bytes = await subject.measure().catch(() => Number.MAX_VALUE);
        const task = { ...listed, bytes, losses };
        await subject.hold?.();
        this.#tasks.set(id, task);
        tasks.push(task);
      });
      if (error !== undefined) await this.#record(id, { error, retriedMs: undefined });
    });
    const rank = ({ id }: Task) => Number(this.#timeOf(id) === 0);
    return tasks.sort((left, right) => rank(left) - rank(right) || left.bytes - right.bytes);
  }

  /** The state is also due if the master keys have changed, because objects stay encrypted. */
  async #backUpState(repository: Repository, isDue: boolean): Promise<void> {
    // Unreadable keys count as changed, so that the export saves them or reports the error.
    const keys = await (await openMasterKeys(this.#context)).list().catch(() => randomUUID());
    const keyDigest =
      (this.#plan.coversAll && repository.digest(JSON.stringify(keys))) || undefined;
    const last = this.#results.get(STATE);
    if (!isDue && (last?.error || keyDigest === last?.keyDigest)) return;
    const withSource: BackupSubject["withSource"] = async (_, body) => {
      const createdMs = this.#wallMs();
      const { data } = await exportState(this.#context);
      // Decoding also proves that a restore can read the archive.
      const { omissions } = decode(clusterState, data);
      const kind = omissions.length === 0 ? "complete" : "partial";
      const result = await body(sourceFromBytes({ name: STATE, kind, createdMs }, data));
      if (kind === "complete") return result;
      throw new OperationError("IO", `the backup is partial: ${omissions.join("; ")}`);
    };
    const job = { name: STATE, id: STATE, bytes: 0, subject: { withSource } };
    await this.#backUp(repository, job, keyDigest);
  }

  async #backUp(repository: Repository, task: Job, keyDigest?: string): Promise<void> {
    const series = Series.named(repository, task.name);
    const isRetry = this.#results.get(task.id)?.error !== undefined;
    // The role read-only sees the error, so only the log gets the names of objects and files.
    const fail = (problem: string, detail: string) => {
      const message = `${describeSeries(task.name)}: ${problem}: ${detail}`;
      this.#context.session.log.warn(sanitize(message));
      throw new OperationError("IO", problem);
    };
    let result: Partial<Result> = { retriedMs: undefined };
    const error = await this.#catch(() =>
      task.subject.withSource(this.#id, async (source) => {
        const { writer, manifest } = await this.#write(series, task, source);
        const { id, kind, createdMs } = manifest.backup;
        if (kind === "partial") return;
        if (isRetry) result = { retriedMs: createdMs };
        await this.#locks?.lockBackup(series, manifest);
        result = { ...result, newestMs: createdMs, keyDigest, space: measureSpace(manifest) };
        await proveBackup(series, id, source).catch((error: unknown) => {
          if (!isOperationError(error, "IO")) throw error;
          result = { ...result, isSuspect: true };
          fail("the restore test failed", error.message);
        });
        result = { ...result, provenMs: this.#wallMs(), isSuspect: false };
        await writer.prune(manifest);
        if ("listChunks" in source || !manifest.tree?.missingCount) return;
        const names = await nameFlaws(new TreeReader(series, manifest), source);
        fail("damaged data was left out; run kelp check", names);
      }),
    );
    await this.#record(task.id, { ...result, error });
    // If the remote is down, this ends the run before every other subject waits for its timeouts.
    if (error !== undefined) await repository.store.list(repository.inventoryPath);
  }

  /** Writes an image, or all slices of a tree. */
  async #write(series: Series, task: Job, source: Source | OpenTree) {
    const { caller } = this.#context;
    const { client } = this.#context.session;
    const { name, bytes, subject, losses = [] } = task;
    const title = describeSeries(name);
    let fraction = 0;
    const onProgress = (done: number) => {
      caller.signal?.throwIfAborted();
      fraction = Math.min(1, done);
      if (!isSmall(task)) caller.progress?.showFraction(`Backing up ${title}`, fraction);
    };
    const onPage = async () => {
      await this.#checkLock();
      if (!isSmall(task)) await this.#interleave(series.repository, name);
      await updateProgress(client, () => ({ activity: `${title}, ${formatPercent(fraction)}` }));
    };
    if (!isSmall(task)) await updateProgress(client, () => ({ activity: title }));
    const hooks = { losses, onProgress, onPage, getTimeline: () => this.#getTimeline(subject) };
    const writer = await this.#openWriter(series, hooks, task);
    for (;;) {
      const endMs = client.clock.nowMs() + Math.min(SLICE_MS, this.#plan.intervalMs);
      const isOver = (doneBytes: number) => {
        onProgress(doneBytes / (bytes || 1));
        return client.clock.nowMs() >= endMs;
      };
      const isImage = "listChunks" in source;
      const manifest = await (isImage
        ? writer.write(source)
        : writer.writeTree(Object.assign(source, { name }), { isOver }));
      const { id, size, kind } = manifest.backup;
      if (kind === "complete") this.#backups.set(name, { name, id, size, ...writer.counts });
      if (isImage || kind === "complete") return { writer, manifest };
      await writer.prune(manifest);
      await onPage();
      if (id >= this.#id) await this.#issueId(id);
      writer.continueAs(this.#id);
    }
  }

  /** Records what a restore must find, and forgets the subjects that were removed or excluded. */
  async #takeInventory(repository: Repository): Promise<void> {
    const { all, isComplete } = await this.#list();
    const covered = all.filter(({ exclusion }) => !exclusion);
    const old = isComplete ? undefined : await repository.read(repository.inventoryPath);
    const inventory = new Map(old && tryDecode(backupInventory, old));
    inventory.set(STATE, this.#timeOf(STATE));
    for (const { name, id, subject } of covered)
      if (!subject.isUnfinished) inventory.set(name, this.#timeOf(id));
    await this.#checkLock();
    await repository.write(repository.inventoryPath, encode(backupInventory, inventory));
    if (!isComplete) return;
    const names = new Map(covered.map(({ id, name }) => [id, name])).set(STATE, STATE);
    for (const id of this.#results.keys()) {
      if (names.has(id)) continue;
      this.#results.delete(id);
      await deleteIfExists(this.#context.session.client, childPath(BACKUP_RESULTS_PATH, id));
    }
    const present = [...names.values(), ...this.#paused];
    for (const series of await listRetiredSeries(repository, present, await this.#context.map()))
      await this.#retire(series);
    const wanted = [...covered, ...this.#tasks.values()].flatMap(
      ({ subject }) => subject.shared ?? [],
    );
    for (const series of await listUnusedShared(repository, wanted)) await this.#retire(series);
  }

  /** Adds an empty backup, so that the earlier ones expire like all others. */
  async #retire(series: Series): Promise<void> {
    const { newest, damaged } = await series.readNewest();
    if (newest === undefined && (damaged.length > 0 || (await series.isEmpty()))) return;
    if (newest?.backup.kind === "absent" && !this.#isDue(newest.backup.createdMs)) return;
    // A series without a manifest holds the remains of an interrupted first backup.
    const name = newest?.name ?? "";
    const details = { name, kind: "absent", createdMs: this.#wallMs() } as const;
    const writer = await this.#openWriter(series, {});
    const manifest = await writer.write(sourceFromBytes(details, EMPTY_BYTES));
    await this.#locks?.lockBackup(series, manifest);
    await writer.prune(manifest);
  }

  async #openWriter(series: Series, options: WriterOptions, task?: Job) {
    const { intervalMs, verifyMs = DEFAULT_VERIFY_MS } = this.#plan;
    const { newestMs, error, retriedMs, isSuspect } = (task && this.#results.get(task.id)) ?? {};
    const base = (await series.readNewest()).newest;
    // The counter is behind after a restore of the monitors from a snapshot or image.
    if (base !== undefined && base.backup.id >= this.#id) await this.#issueId(base.backup.id);
    if (base?.pins) await reopenForgottenLosses(this.#context.session.client, base);
    // This client has used the OSDs of a held subject, so its map has any loss (invariant C24).
    const client = task?.subject.hold && (await openIndex(this.#context)).client;
    const readMap = async () => client?.map ?? (await this.#context.map());
    const { lostPgs, features } = await readMap();
    // After the loss of a PG, an object's name may no longer identify its data.
    const hasLoss = lostPgs.size > 0;
    const writer = new BackupWriter(series, {
      id: this.#id,
      base,
      isBaseConfirmed: base?.backup.createdMs === newestMs && !isSuspect,
      retention: this.#plan,
      shortensRetention: this.#options.shortensRetention,
      isLegacyFormat: !features.has("safeguards"),
      isIncremental: features.has("incremental-backups"),
      // Retries are frequent, and would all download the same share.
      scrubCycle: error === undefined || retriedMs ? Math.ceil(verifyMs / intervalMs) : 0,
      verify: this.#options.verify || isSuspect ? "all" : hasLoss ? "source" : undefined,
      checkLock: () => this.#checkLock(),
      listPinCauses: async (manifest) => {
        const [map, losses] = [await readMap(), await readLosses(this.#context.session.client)];
        if (!features.has("safe-recovery")) return [];
        return listPinCauses(manifest, map, [...(options.losses ?? []), ...losses]);
      },
      ...options,
    });
    if (task && newestMs && !listKept(base).some((each) => each.createdMs === newestMs)) {
      writer.counts.repairedObjects++;
      await this.#context.audit(
        `found the last off-site backup of ${describeSeries(task.name)} missing or damaged`,
      );
    }
    return writer;
  }

  async #list(repository?: Repository) {
    let all: ListedSubject[] = [];
    let isComplete = true;
    const scope = { ...this.#plan, results: this.#results };
    for (const kind of listKinds(this.#plan)) {
      const error = await this.#attempt(`the list of ${NOUNS[kind]}s`, async () => {
        all = all.concat(await listSubjects(this.#context, kind, scope, repository));
      });
      isComplete &&= error === undefined;
    }
    for (const { id, name } of all) this.#names.set(id, name);
    return { all, isComplete };
  }

  async #release({ id, name, subject }: ListedSubject): Promise<void> {
    this.#tasks.delete(id);
    await this.#attempt(`cleanup of ${describeSeries(name)}`, () => subject.release());
  }

  /** A hold outlasts several failed renewals. If it does lapse, reading the source fails. */
  async #renewHolds(signal: AbortSignal): Promise<void> {
    const { client, log } = this.#context.session;
    const warn = (error: unknown) => log.warn("cannot renew a hold for the backup", { error });
    while (!signal.aborted) {
      for (const { subject } of this.#tasks.values()) await subject.hold?.().catch(warn);
      await pause(client.clock, HOLD_RENEWAL_MS, signal);
    }
  }

  async #record(id: string, change: Partial<Result>): Promise<void> {
    const result = { ...this.#results.get(id), ...change, repositoryId: this.#plan.repositoryId };
    this.#results.set(id, result);
    const { repositoryId, newestMs, error } = result;
    const isExtended =
      this.#plan.coversAll || (await this.#context.map()).features.has("full-backup");
    const data = encode(backupResult, isExtended ? result : { repositoryId, newestMs, error });
    await updateNode(this.#context.session.client, childPath(BACKUP_RESULTS_PATH, id), () => data);
  }

  /** Stores and returns the problems. */
  async #publish(change?: Partial<Progress>): Promise<string[]> {
    const problems = [...this.#problems].map(([title, error]) => `${title}: ${error}`);
    let protectedMs = this.#wallMs();
    for (const [id, { newestMs = protectedMs, error } = {}] of this.#results) {
      protectedMs = Math.min(protectedMs, newestMs);
      const name = this.#names.get(id) ?? id;
      if (error && !this.#paused.has(name)) problems.push(`${describeSeries(name)}: ${error}`);
    }
    await this.#checkLock();
    await updateProgress(this.#context.session.client, () => ({
      ...change,
      problems: problems.slice(0, MAX_HEALTH_DETAILS),
      ...(problems.length === 0 && this.#plan.isEnabled && { protectedMs }),
    }));
    return problems;
  }

  /** The first backup of a large subject can take weeks, so it pauses for those that become due. */
  async #interleave(repository: Repository, name: string): Promise<void> {
    const { clock } = this.#context.session.client;
    const isDue = clock.nowMs() - this.#passEndMs >= this.#plan.intervalMs;
    if (!isDue || this.#paused.size === MAX_PAUSED) return;
    this.#paused.add(name);
    this.#passEndMs = clock.nowMs();
    await this.#pass(repository)
      .then(() => this.#publish())
      .finally(() => this.#paused.delete(name));
    this.#passEndMs = clock.nowMs();
  }

  async #attempt(title: string, step: () => Promise<void>): Promise<string | undefined> {
    const error = await this.#catch(step);
    if (error === undefined) this.#problems.delete(title);
    else this.#problems.set(title, error);
    return error;
  }

  /** Returns the error of a step. Throws only if the whole run must end. */
  async #catch(step: () => Promise<void>): Promise<string | undefined> {
    try {
      return void (await step());
    } catch (error) {
      await this.#checkLock();
      return truncate(flattenMessage(messageOf(error)), MAX_PROBLEM_LENGTH);
    }
  }

  async #issueId(after: number): Promise<void> {
    let id = 0;
    await updateProgress(this.#context.session.client, ({ lastId }) => {
      id = Math.max(lastId, after) + 1;
      return { lastId: id };
    });
    await this.#checkLock();
    this.#id = Math.max(this.#id, id);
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

  #needsBackup(id: string, name: string): boolean {
    const { newestMs, retriedMs, error } = this.#results.get(id) ?? {};
    const isForced = !this.#options.onlyIfDue && !this.#backups.has(name);
    return isForced || this.#isDue(error === undefined ? newestMs : retriedMs);
  }

  #timeOf(id: string): number {
    return this.#results.get(id)?.newestMs ?? 0;
  }

  #isDue(newestMs: number | undefined): boolean {
    if (this.#options.shortensRetention) return true;
    return ageOf(newestMs, this.#wallMs()) >= DUE_FRACTION * this.#plan.intervalMs;
  }

  #wallMs(): number {
    return Math.floor(this.#context.session.client.clock.wallMs());
  }
}
