/**
 * One run of the off-site backups, by the scheduler or by `kelp backup run`.
 *
 * This file performs the steps. run-order.ts chooses the next step, run-queue.ts keeps the state for
 * that choice, and run-plan.ts decides which subjects are backed up and which series are retired.
 * Steps never overlap: an open backup is a coroutine that runs only during its turn.
 *
 * A *subject* is a bucket, volume or file system, and its *series* is its backups on the remote. The
 * *state* is the cluster's configuration, which has a series too. A *hold* keeps a bucket's history
 * from expiring, so that its backup can read one instant.
 */
import { unreachable } from "../../cluster/base/assert.ts";
import { toHex } from "../../cluster/base/bytes.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { formatQuantity } from "../../cluster/base/format.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { pause, Semaphore } from "../../cluster/base/waiters.ts";
import { type Loss, readLosses } from "../../cluster/coordination/loss-list.ts";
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
import { kindOfSeries, Series, STATE } from "../repository/series.ts";
import { listUnusedShared } from "../repository/shared-series.ts";
import { optionalFlag } from "../view/json-schema.ts";
import { notEnabledError } from "./access.ts";
import { Coroutine } from "./coroutine.ts";
import { createRunEnvironment, type OpenRemote, type RunEnvironment } from "./run-environment.ts";
import { RunLedger, type RunOptions } from "./run-ledger.ts";
import {
  type Cleanup,
  mayQueue,
  needsBackup,
  planInventory,
  planStateBackup,
  type RoundStart,
} from "./run-plan.ts";
import { type Round, type RoundTask, RunQueue } from "./run-queue.ts";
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
    if (backups.length === 0) return undefined;
    const stored = `stored ${formatQuantity(backups.length, "off-site backup")}`;
    const repaired = backups.reduce((sum, { repairedObjects }) => sum + repairedObjects, 0);
    if (repaired === 0) return stored;
    return `${stored}, and replaced ${formatQuantity(repaired, "missing or damaged object")}`;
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
      if (plan === undefined) throw notEnabledError();
      // The scheduler also runs a disabled plan, to release its snapshots and holds.
      if (!plan.isEnabled && !options.onlyIfDue) throw notEnabledError();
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
 * (invariant L15). Read the map after the catalog.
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

interface Task extends ListedSubject, RoundTask {
  isOpen: boolean;
  readonly coroutine: Coroutine;
  /** The latest renewal of the subject's hold, which may be in flight. It never rejects. */
  renewal: Promise<void> | undefined;
}

function forEach<T>(items: Iterable<T>, task: (item: T) => Promise<void>): Promise<void> {
  return forEachConcurrently(items, new Semaphore(CONCURRENCY), task);
}

class BackupRun {
  readonly #ledger: RunLedger;
  readonly #environment: RunEnvironment;
  /** The subjects that are held until their backups end. */
  readonly #queue: RunQueue<Task>;
  /** `#runOn` sets the remote and the updater before the first step. */
  #remote!: OpenRemote;
  #updater!: SeriesUpdater;

  constructor(ledger: RunLedger, environment: RunEnvironment) {
    this.#ledger = ledger;
    this.#environment = environment;
    this.#queue = new RunQueue(ledger.plan.intervalMs);
  }

  async run() {
    const ledger = this.#ledger;
    const { context, plan } = ledger;
    await ledger.showActivity("starting");
    if (plan.isEnabled) ledger.results = await readResults(context.session.client, plan);
    // An abandoned run may have left snapshots and holds.
    const { all } = await this.#list();
    await forEach(all, (each) => this.#release(each));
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
    // A failure leaves tasks in the queue. This release is not reached if `checkLock` has ended the
    // run: without the lock, it could remove the holds of a successor. The activity then stays set,
    // so the scheduler starts another run, which begins by releasing all holds.
    await forEach(this.#queue.list(), (task) => this.#release(task));
    const problems = await ledger.publish([], { planMs: plan.changedMs, activity: undefined });
    return { backups: [...ledger.backups.values()], problems };
  }

  async #runOn(remote: OpenRemote): Promise<void> {
    this.#remote = remote;
    this.#updater = new SeriesUpdater(this.#ledger, this.#environment, remote);
    try {
      await this.#beginRound();
      for (;;) {
        const step = this.#queue.chooseNext();
        switch (step.type) {
          case "small":
            await this.#runSmall(step.tasks);
            break;
          case "turn":
            await this.#takeTurn(step.task);
            break;
          case "round":
            await this.#beginRound();
            break;
          case "report":
            await this.#report();
            break;
          case "end":
            return await this.#finishRound();
          default:
            unreachable(step, "step of a backup run");
        }
      }
    } catch (error) {
      await forEach(this.#queue.list(), ({ coroutine }) => coroutine.cancel(error));
      throw error;
    }
  }

  async #beginRound(): Promise<void> {
    const ledger = this.#ledger;
    const round = this.#queue.beginRound();
    await ledger.issueRoundId();
    if (this.#isStateDue()) await ledger.attempt("pinned backups", () => this.#lockPinned());
    const tasks = await this.#queueDue(round);
    this.#updater.expireTimeline();
    await this.#backUpStateIfNeeded({ isStateDue: this.#isStateDue(), queued: tasks });
  }

  async #runSmall(tasks: readonly Task[]): Promise<void> {
    await this.#ledger.showActivity("buckets and file systems");
    const total = this.#queue.list().length;
    await forEach(tasks.entries(), async ([index, task]) => {
      this.#ledger.context.caller.progress?.showFraction("Backing up", index / total);
      while (this.#queue.has(task)) await this.#resume(task);
    });
  }

  async #takeTurn(task: Task): Promise<void> {
    const { clock } = this.#ledger.context;
    const startMs = clock.nowMs();
    await this.#resume(task);
    const durationMs = clock.nowMs() - startMs;
    const isPaused = this.#queue.has(task);
    this.#queue.recordTurn(task, durationMs, isPaused && this.#hasOverdue());
  }

  /** Runs a task until it pauses or ends. */
  async #resume(task: Task): Promise<void> {
    task.isOpen = true;
    const outcome = await task.coroutine.resume();
    if (outcome === "paused") {
      this.#queue.moveToBack(task);
      return;
    }
    this.#queue.remove(task);
    // Wait for a renewal in flight: if it ended after the release, it would hold the subject again.
    await task.renewal;
    await this.#release(task);
  }

  /** Publishes the outcome of a round. A failure does not interrupt the open backups. */
  async #report(): Promise<void> {
    this.#queue.recordReport();
    await this.#ledger.attempt(this.#ledger.plan.target, () => this.#finishRound());
    const open = this.#queue.list().filter(({ isOpen }) => isOpen);
    await this.#ledger.publish(open.map(({ name }) => name));
  }

  async #finishRound(): Promise<void> {
    await this.#backUpStateIfNeeded();
    await this.#takeInventory();
  }

  /** Also covers the series whose new backups fail, as those of a damaged volume do (invariant P26). */
  async #lockPinned(): Promise<void> {
    const { context, results } = this.#ledger;
    const { repository, locks } = this.#remote;
    const map = await context.map();
    const losses = await readLosses(context.session.client);
    if (locks === undefined) return;
    const hasLosses = map.lostPgs.size > 0 || losses.length > 0;
    const hasFailures = [...results.values()].some((result) => result?.error);
    if (!hasLosses && !hasFailures) return;
    await forEach(await Series.list(repository), (series) =>
      this.#updater.lockPinned(series, map, losses),
    );
  }

  /** Holds and queues the subjects that are due. Returns the new tasks. */
  async #queueDue(round: Round): Promise<Task[]> {
    const ledger = this.#ledger;
    const stateMs = ledger.timeOf(STATE);
    const isCatchUp = !this.#isStateDue() && ledger.plan.changedMs <= stateMs;
    const facts = { ...round, stateMs, isCatchUp };
    const losses = await readLosses(ledger.context.session.client);
    const { all } = await this.#list(this.#remote.repository);
    const tasks: Task[] = [];
    try {
      await forEach(all, async (listed) => {
        const { id, name } = listed;
        if (!this.#needsBackup(id, name) || !mayQueue(facts, listed)) return;
        const error = await ledger.catch(async () => {
          tasks.push(await this.#hold(listed, round, losses));
        });
        if (error !== undefined) await ledger.record(id, { error, retryBackupMs: undefined });
      });
    } finally {
      // Queue the tasks even after a failure, because `run` releases the holds of queued tasks.
      this.#queue.add(tasks);
    }
    return tasks;
  }

  async #hold(listed: ListedSubject, round: Round, losses: readonly Loss[]): Promise<Task> {
    const { id, name, error, subject } = listed;
    if (error !== undefined) throw new OperationError("IO", error);
    // The size only affects the order and the progress, so an unknown one counts as large.
    const bytes = await subject.measure().catch(() => Number.MAX_VALUE);
    await subject.hold?.();
    const job = { id, name, subject, bytes, losses };
    return {
      ...listed,
      kind: kindOfSeries(name),
      bytes,
      isFirst: this.#ledger.timeOf(id) === 0,
      isOpen: false,
      round: round.number,
      coroutine: new Coroutine((pause) => this.#updater.backUp({ ...job, pause })),
      renewal: undefined,
    };
  }

  async #backUpStateIfNeeded(roundStart?: RoundStart): Promise<void> {
    const keyDigest = await this.#readKeyDigest();
    const last = this.#ledger.results.get(STATE);
    const plan = planStateBackup({ roundStart, last, keyDigest });
    if (plan === "backUp") await this.#backUpState(keyDigest);
  }

  /** Returns a digest of the master keys, or undefined if the plan does not cover buckets. */
  async #readKeyDigest(): Promise<string | undefined> {
    const { context, plan } = this.#ledger;
    // Unreadable keys count as changed, so that the export saves them or reports the error.
    const keys = await this.#environment
      .describeMasterKeys()
      .catch(() => toHex(context.session.machine.randomBytes(16)));
    return plan.coversAll ? this.#remote.repository.digest(keys) : undefined;
  }

  async #backUpState(keyDigest: string | undefined): Promise<void> {
    const ledger = this.#ledger;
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
    const ledger = this.#ledger;
    const { repository } = this.#remote;
    const { all, isComplete } = await this.#list();
    const stored = isComplete ? undefined : await repository.read(repository.inventoryPath);
    const { inventory, cleanup } = planInventory({
      listed: all,
      isComplete,
      previous: stored && tryDecode(backupInventory, stored),
      queued: this.#queue.list(),
      newestMs: new Map([...ledger.results.keys()].map((id) => [id, ledger.timeOf(id)])),
    });
    await ledger.checkLock();
    await repository.write(repository.inventoryPath, encode(backupInventory, inventory));
    if (cleanup !== undefined) await this.#cleanUp(cleanup);
  }

  async #cleanUp({ forgottenIds, keptNames, keptShared }: Cleanup): Promise<void> {
    const { repository } = this.#remote;
    for (const id of forgottenIds) await this.#ledger.forget(id);
    const map = await this.#ledger.context.map();
    for (const series of await listRetiredSeries(repository, keptNames, map))
      await this.#updater.retire(series);
    for (const series of await listUnusedShared(repository, keptShared))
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
      if (error !== undefined) isComplete = false;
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
      for (const task of this.#queue.list()) {
        // The task may have ended, and released its hold, during an earlier renewal.
        if (!this.#queue.has(task)) continue;
        task.renewal = task.subject.hold?.().catch(warn);
        await task.renewal;
      }
      await pause(client.clock, HOLD_RENEWAL_MS, signal);
    }
  }

  #isStateDue(): boolean {
    return this.#needsBackup(STATE, STATE);
  }

  #needsBackup(id: string, name: string): boolean {
    const ledger = this.#ledger;
    return needsBackup({
      isManualRun: !ledger.options.onlyIfDue,
      hasBackupFromThisRun: ledger.backups.has(name),
      last: ledger.results.get(id),
      isDue: (backupMs) => ledger.isDue(backupMs),
    });
  }

  /** Whether a subject that has not failed and is not queued is a whole interval behind. */
  #hasOverdue(): boolean {
    const { results, plan } = this.#ledger;
    const wallMs = this.#ledger.wallMs();
    const queuedIds = new Set(this.#queue.list().map(({ id }) => id));
    return [...results].some(([id, result]) => {
      if (queuedIds.has(id) || result?.error) return false;
      return ageOf(result?.newestMs, wallMs) >= plan.intervalMs;
    });
  }
}
