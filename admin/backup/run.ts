/** One run of the off-site backups, by the scheduler or by `kelp backup run`. See run-order.ts. */
import { toHex } from "../../cluster/base/bytes.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { formatQuantity } from "../../cluster/base/format.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { pause, Semaphore } from "../../cluster/base/waiters.ts";
import { readLosses } from "../../cluster/coordination/loss-list.ts";
import { BACKUP_LOCK_PATH } from "../../cluster/coordination/paths.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { encode, tryDecode } from "../../cluster/wire/codec.ts";
import { tryWithLock } from "../../cluster/zookeeper/recipe/protected-node.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { guardBackupRetention } from "../core/safeguards.ts";
import { sourceFromBytes } from "../repository/image-writer.ts";
import { ageOf, readPlan, readResults } from "../repository/plan.ts";
import { backupInventory, type Repository } from "../repository/repository.ts";
import { Series, STATE } from "../repository/series.ts";
import { listUnusedShared } from "../repository/shared-series.ts";
import { optionalFlag } from "../view/json-schema.ts";
import { notEnabledError } from "./access.ts";
import { Coroutine } from "./coroutine.ts";
import { createRunEnvironment, type OpenRemote, type RunEnvironment } from "./run-environment.ts";
import { RunLedger, type RunOptions } from "./run-ledger.ts";
import { chooseNext, type QueuedTask } from "./run-order.ts";
import { type Job, SeriesUpdater } from "./series-updater.ts";
import { describeSeries, type ListedSubject, listKinds, NOUNS } from "./subjects.ts";

const LOCK_POLL_MS = 1_000;
const HOLD_RENEWAL_MS = 20 * 60_000;
const CONCURRENCY = 8;

export const runBackups = defineOperation({
  name: "backup.run",
  summary: "Back up everything that the schedule covers",
  allow: [],
  input: { onlyIfDue: optionalFlag, verify: optionalFlag, shortensRetention: optionalFlag },
  output: "internal",
  run: (context, options) => lockAndRun(context, createRunEnvironment(context), options),
  audit(_, { backups }) {
    const repaired = backups.reduce((sum, { repairedObjects }) => sum + repairedObjects, 0);
    const also =
      repaired > 0 ? `, and replaced ${formatQuantity(repaired, "missing or damaged object")}` : "";
    return backups.length > 0
      ? `stored ${formatQuantity(backups.length, "off-site backup")}${also}`
      : undefined;
  },
});

export async function lockAndRun(
  context: OperationContext,
  environment: RunEnvironment,
  options: Omit<RunOptions, "lockId">,
) {
  const { client, machine } = context.session;
  if (options.shortensRetention) guardBackupRetention(context);
  const lock = { directory: BACKUP_LOCK_PATH, id: toHex(machine.randomBytes(16)) };
  for (let attempt = 0; ; attempt++) {
    const report = await tryWithLock(client, lock, async () => {
      const plan = await readPlan(client);
      if (!plan || !(plan.isEnabled || options.onlyIfDue)) throw notEnabledError();
      if (options.shortensRetention) await context.audit("shortened the retention of backups");
      const ledger = new RunLedger(context, plan, { ...options, lockId: lock.id });
      return await new BackupRun(ledger, environment).run();
    });
    if (report !== undefined) return report;
    if (attempt === 0)
      context.caller.progress?.printLine("Waiting for the running backup; see kelp backup status.");
    await sleep(client.clock, LOCK_POLL_MS);
    context.caller.signal?.throwIfAborted();
  }
}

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

interface Task extends ListedSubject, QueuedTask {
  isOpen: boolean;
  readonly round: number;
  readonly coroutine: Coroutine;
}

function forEach<T>(items: Iterable<T>, task: (item: T) => Promise<void>): Promise<void> {
  return forEachConcurrently(items, new Semaphore(CONCURRENCY), task);
}

class BackupRun {
  readonly #ledger: RunLedger;
  readonly #environment: RunEnvironment;
  /** The subjects that are held until their backups end. The one that has waited longest is first. */
  readonly #queue = new Set<Task>();
  /** The IDs of the subjects whose backups have lasted into another round. */
  readonly #lateIds = new Set<string>();
  readonly #state = { turnsMs: 0, leadMs: 0, hasOverdue: false, needsReport: false };
  #round = 0;
  #remote!: OpenRemote;
  #updater!: SeriesUpdater;

  constructor(ledger: RunLedger, environment: RunEnvironment) {
    this.#ledger = ledger;
    this.#environment = environment;
  }

  async run() {
    const ledger = this.#ledger;
    const { context, plan } = ledger;
    await ledger.showActivity("starting");
    if (plan.isEnabled) ledger.results = await readResults(context.session.client, plan);
    await forEach((await this.#list()).all, (each) => this.#release(each));
    const ended = new AbortController();
    const renewal = this.#renewHolds(ended.signal);
    try {
      if (plan.isEnabled)
        await ledger.attempt(plan.target, () =>
          this.#environment.withRemote(plan, (remote) => this.#runOn(remote)),
        );
    } finally {
      ended.abort();
      await renewal;
    }
    await forEach(this.#queue, (task) => this.#release(task));
    const problems = await ledger.publish([], { planMs: plan.changedMs, activity: undefined });
    return { backups: [...ledger.backups.values()], problems };
  }

  async #runOn(remote: OpenRemote): Promise<void> {
    this.#remote = remote;
    this.#updater = new SeriesUpdater(this.#ledger, this.#environment, remote);
    const { intervalMs } = this.#ledger.plan;
    try {
      await this.#beginRound();
      for (;;) {
        const step = chooseNext({ queue: [...this.#queue], intervalMs, ...this.#state });
        if (step.type === "small") await this.#runSmall(step.tasks);
        else if (step.type === "turn") await this.#takeTurn(step.task);
        else if (step.type === "round") await this.#beginRound();
        else if (step.type === "report") await this.#report();
        else return await this.#finishRound();
      }
    } catch (error) {
      await forEach(this.#queue, ({ coroutine }) => coroutine.cancel(error));
      throw error;
    }
  }

  async #beginRound(): Promise<void> {
    const ledger = this.#ledger;
    this.#round += 1;
    this.#state.turnsMs = 0;
    // A run that needs only one round reports when it ends.
    this.#state.needsReport = this.#round > 1;
    await ledger.issueId(0);
    if (this.#needsBackup(STATE, STATE))
      await ledger.attempt("pinned backups", () => this.#lockPinned());
    const tasks = await this.#holdDue();
    this.#updater.expireTimeline();
    const isNew = ({ subject }: Task) => subject.createdMs > ledger.timeOf(STATE);
    await this.#backUpState(this.#needsBackup(STATE, STATE) || tasks.some(isNew));
  }

  async #runSmall(tasks: readonly Task[]): Promise<void> {
    await this.#ledger.showActivity("buckets and file systems");
    const total = this.#queue.size;
    await forEach(tasks.entries(), async ([index, task]) => {
      this.#ledger.context.caller.progress?.showFraction("Backing up", index / total);
      while (this.#queue.has(task)) await this.#resume(task);
    });
  }

  async #takeTurn(task: Task): Promise<void> {
    const [{ clock }, state] = [this.#ledger.context, this.#state];
    const startMs = clock.nowMs();
    await this.#resume(task);
    const durationMs = clock.nowMs() - startMs;
    state.turnsMs += durationMs;
    state.hasOverdue = this.#queue.has(task) && this.#hasOverdue();
    const leadMs = state.leadMs + (task.isFirst ? -durationMs : durationMs);
    state.leadMs = [...this.#queue].some(({ isFirst }) => isFirst) ? Math.max(0, leadMs) : 0;
  }

  async #resume(task: Task): Promise<void> {
    task.isOpen = true;
    const outcome = await task.coroutine.resume();
    this.#queue.delete(task);
    if (outcome === "paused") this.#queue.add(task);
    else await this.#release(task);
  }

  /** A failure here does not interrupt the open backups. */
  async #report(): Promise<void> {
    this.#state.needsReport = false;
    await this.#ledger.attempt(this.#ledger.plan.target, () => this.#finishRound());
    await this.#ledger.publish([...this.#queue].flatMap((task) => (task.isOpen ? task.name : [])));
  }

  async #finishRound(): Promise<void> {
    await this.#backUpState(false);
    await this.#takeInventory();
  }

  /** Also covers the series whose new backups fail, as those of a damaged volume do (invariant B26). */
  async #lockPinned(): Promise<void> {
    const [{ context, results }, { repository, locks }] = [this.#ledger, this.#remote];
    const [map, losses] = [await context.map(), await readLosses(context.session.client)];
    const hasFailures = [...results.values()].some((result) => result?.error);
    if (!locks || (map.lostPgs.size + losses.length === 0 && !hasFailures)) return;
    await forEach(await Series.list(repository), (series) =>
      this.#updater.lockPinned(series, map, losses),
    );
  }

  /** Holds the subjects that are due and queues them, smallest first. Returns the new tasks. */
  async #holdDue(): Promise<Task[]> {
    const [ledger, queued] = [this.#ledger, [...this.#queue]];
    const stateMs = ledger.timeOf(STATE);
    // A new subject needs a new backup of the state, which a mere retry does not make.
    const isRetry = !this.#needsBackup(STATE, STATE) && ledger.plan.changedMs <= stateMs;
    // A new subject may have the name, and so the series, of a queued one (invariant B29).
    const busyNames = new Set(queued.map(({ name }) => name));
    for (const { id } of queued) this.#lateIds.add(id);
    // Backups that each outlast a round could otherwise keep the run from ending (invariant B30).
    const isEnding = !queued.some(({ round, isFirst }) => round === 1 || isFirst);
    const skippedIds = isEnding ? this.#lateIds : new Set(queued.map(({ id }) => id));
    const tasks: Task[] = [];
    const losses = await readLosses(ledger.context.session.client);
    await forEach((await this.#list(this.#remote.repository)).all, async (listed) => {
      const { id, name, exclusion, subject } = listed;
      if (exclusion || subject.isUnfinished || (isRetry && subject.createdMs > stateMs)) return;
      if (busyNames.has(name) || skippedIds.has(id) || !this.#needsBackup(id, name)) return;
      const error = await ledger.catch(async () => {
        if (listed.error !== undefined) throw new OperationError("IO", listed.error);
        // The size only affects the order and the progress, so an unknown one counts as large.
        const bytes = await subject.measure().catch(() => Number.MAX_VALUE);
        await subject.hold?.();
        const job = { ...listed, bytes, losses };
        const coroutine = new Coroutine((pause) => this.#updater.backUp({ ...job, pause }));
        const isFirst = ledger.timeOf(id) === 0;
        tasks.push({ ...job, isFirst, isOpen: false, round: this.#round, coroutine });
      });
      if (error !== undefined) await ledger.record(id, { error, retriedMs: undefined });
    }).finally(() => {
      // After a failure, the queue tells which holds to release.
      tasks.sort((left, right) => left.bytes - right.bytes);
      for (const task of tasks) this.#queue.add(task);
    });
    return tasks;
  }

  /** The state is also due if the master keys have changed, because objects stay encrypted. */
  async #backUpState(isDue: boolean): Promise<void> {
    const ledger = this.#ledger;
    // Unreadable keys count as changed, so that the export saves them or reports the error.
    const keys = await this.#environment
      .describeMasterKeys()
      .catch(() => toHex(ledger.context.session.machine.randomBytes(16)));
    const keyDigest = ledger.plan.coversAll ? this.#remote.repository.digest(keys) : undefined;
    const last = ledger.results.get(STATE);
    if (!isDue && (last?.error || keyDigest === last?.keyDigest)) return;
    const withSource: Job["subject"]["withSource"] = async (_, body) => {
      const createdMs = ledger.wallMs();
      const { data, omissions } = await this.#environment.exportState();
      const kind = omissions.length === 0 ? "complete" : "partial";
      const result = await body(sourceFromBytes({ name: STATE, kind, createdMs }, data));
      if (kind === "complete") return result;
      throw new OperationError("IO", `the backup is partial: ${omissions.join("; ")}`);
    };
    const subject = { withSource };
    await this.#updater.backUp({ name: STATE, id: STATE, bytes: 0, subject, keyDigest });
  }

  /** Records what a restore must find, and forgets the subjects that were removed or excluded. */
  async #takeInventory(): Promise<void> {
    const [ledger, { repository }] = [this.#ledger, this.#remote];
    const { all, isComplete } = await this.#list();
    const covered = all.filter(({ exclusion }) => !exclusion);
    const old = isComplete ? undefined : await repository.read(repository.inventoryPath);
    const inventory = new Map(old && tryDecode(backupInventory, old));
    inventory.set(STATE, ledger.timeOf(STATE));
    for (const { name, id, subject } of covered)
      if (!subject.isUnfinished) inventory.set(name, ledger.timeOf(id));
    await ledger.checkLock();
    await repository.write(repository.inventoryPath, encode(backupInventory, inventory));
    if (!isComplete) return;
    const names = new Map(covered.map(({ id, name }) => [id, name])).set(STATE, STATE);
    for (const id of ledger.results.keys()) if (!names.has(id)) await ledger.forget(id);
    // A retirement would be a second writer in the series of an open backup (invariant B29).
    const present = [...names.values(), ...[...this.#queue].map(({ name }) => name)];
    for (const series of await listRetiredSeries(repository, present, await ledger.context.map()))
      await this.#updater.retire(series);
    const wanted = [...covered, ...this.#queue].flatMap(({ subject }) => subject.shared ?? []);
    for (const series of await listUnusedShared(repository, wanted))
      await this.#updater.retire(series);
  }

  async #list(repository?: Repository) {
    const ledger = this.#ledger;
    let all: ListedSubject[] = [];
    let isComplete = true;
    const scope = { ...ledger.plan, results: ledger.results };
    for (const kind of listKinds(ledger.plan)) {
      const error = await ledger.attempt(`the list of ${NOUNS[kind]}s`, async () => {
        all = all.concat(await this.#environment.listSubjects(kind, scope, repository));
      });
      isComplete &&= error === undefined;
    }
    for (const { id, name } of all) ledger.names.set(id, name);
    return { all, isComplete };
  }

  async #release({ name, subject }: ListedSubject): Promise<void> {
    await this.#ledger.attempt(`cleanup of ${describeSeries(name)}`, () => subject.release());
  }

  /** A hold outlasts several failed renewals. If it does lapse, reading the source fails. */
  async #renewHolds(signal: AbortSignal): Promise<void> {
    const { client, log } = this.#ledger.context.session;
    const warn = (error: unknown) => log.warn("cannot renew a hold for the backup", { error });
    while (!signal.aborted) {
      for (const task of [...this.#queue])
        if (this.#queue.has(task)) await task.subject.hold?.().catch(warn);
      await pause(client.clock, HOLD_RENEWAL_MS, signal);
    }
  }

  #needsBackup(id: string, name: string): boolean {
    const { newestMs, retriedMs, error } = this.#ledger.results.get(id) ?? {};
    const isForced = !this.#ledger.options.onlyIfDue && !this.#ledger.backups.has(name);
    return isForced || this.#ledger.isDue(error === undefined ? newestMs : retriedMs);
  }

  #hasOverdue(): boolean {
    const [{ results, plan }, wallMs] = [this.#ledger, this.#ledger.wallMs()];
    const queuedIds = new Set([...this.#queue].map(({ id }) => id));
    return [...results].some(
      ([id, result]) =>
        !queuedIds.has(id) && !result?.error && ageOf(result?.newestMs, wallMs) >= plan.intervalMs,
    );
  }
}
