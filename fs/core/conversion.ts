/**
 * The job that finds the extents of a file system that need converting, and paces the work.
 *
 * It has two sources. After the owner has chosen another pool, a *pass* visits every inode, and
 * records its position in the counters. From then on, each transaction names the extents that it may
 * have made worth converting. The job holds those in memory until they have cooled down. Their files
 * also get a durable mark, so that the next server, or one that has run out of memory, can search them.
 */
import { forEachConcurrently } from "../../cluster/base/concurrency.ts";
import { HOUR_MS, MINUTE_MS } from "../../cluster/base/units.ts";
import { pause, Semaphore } from "../../cluster/base/waiters.ts";
import type { ScheduledJob } from "../../cluster/jobs/job-runner.ts";
import { MIN_CODED_BYTES, mayNeedConversion } from "../store/conversion-marks.ts";
import { FileError } from "../store/errors.ts";
import type { MetadataStore } from "../store/metadata-store.ts";
import { isStall } from "../store/objects.ts";
import {
  CONVERSION_TABLE,
  END_KEY,
  extentTable,
  INODES_PER_SHARD,
  INODES_PER_TABLE,
  inodeTable,
  MARKER,
  type Table,
  versionTable,
} from "../store/schema.ts";
import type { ExtentKey, MetadataTransaction } from "../store/transaction.ts";
import { FAILURE_PAUSE_MS } from "./bulk-pool.ts";
import {
  type ConversionResult,
  type ConverterOptions,
  ExtentConverter,
} from "./extent-converter.ts";
import { ExtentSet } from "./extent-set.ts";

export const MAX_CONCURRENT_CONVERSIONS = 8;
/** An extent is converted between one and two of these periods after its last change. */
export const COOLING_MS = MINUTE_MS;
/** The period while conversion is urgent, and the interval of the job while extents are cooling. */
const URGENT_COOLING_MS = 1_000;
/** The period and the interval while writes are waiting. */
const BLOCKED_COOLING_MS = 50;
const MAX_RETRY_MS = HOUR_MS;
/** During client calls or a rebuild, each step is followed by a pause of this many times its duration. */
const PAUSE_FACTOR = 15;
const MAX_PAUSE_MS = 10_000;
/** How often a paused pass checks whether it may continue. */
const PAUSED_POLL_MS = 5_000;
const FILES_PER_BATCH = 512;
const EXTENTS_PER_SCAN = 256;

export interface ConversionOptions extends ConverterOptions {
  /** Returns the number of client calls so far. */
  readonly countCalls: () => number;
  readonly report: (error: unknown) => void;
}

export class Conversion {
  readonly #options: ConversionOptions;
  readonly #store: MetadataStore;
  readonly #converter: ExtentConverter;
  readonly #job: ScheduledJob;
  /** The extents that have changed in this period, and in the one before. */
  #recent = new ExtentSet();
  #cooling = new ExtentSet();
  #periodStartMs = Number.NEGATIVE_INFINITY;
  #postponed = new ExtentSet();
  #retryAtMs = Number.POSITIVE_INFINITY;
  #retryDelayMs = COOLING_MS;
  #hasReadMarks = false;
  #isPassPaused = false;

  constructor(options: ConversionOptions) {
    const { store, jobs, name, bulkPool } = options;
    this.#options = options;
    this.#store = store;
    this.#converter = new ExtentConverter(options);
    const job = {
      name: `conversion of file system ${name}`,
      deletesData: true,
      isLongRunning: true,
      intervalMs: () => this.#computeIntervalMs(),
      run: (signal: AbortSignal) => this.#run(signal),
    };
    this.#job = jobs.start(job, store.counters.conversion === undefined ? Infinity : 0);
    store.onCommit = ({ convertibleExtents }) => {
      for (const extent of convertibleExtents) {
        this.#recent.add(extent);
        this.#recent.addedBytes += extent.addedBytes;
        bulkPool.countWaiting(extent.addedBytes);
      }
      if (convertibleExtents.length > 0) this.#job.wake(this.#computeIntervalMs());
    };
  }

  get isIdle(): boolean {
    return this.#job.isIdle;
  }

  /** Whether the counters have the pool that the owner has chosen. */
  get followsChoice(): boolean {
    const pool = this.#options.chosenPool();
    return pool === undefined || pool === this.#store.counters.conversion?.pool;
  }

  /** Starts a pass if the owner has chosen another pool. Writes use only the pool in the counters. */
  async followChoice(): Promise<void> {
    const { chosenPool, layout } = this.#options;
    const pool = chosenPool();
    if (pool === undefined || this.followsChoice) return;
    await this.#store.transact(({ counters }) => {
      counters.conversion = { pool, isErasureCoded: pool !== layout.dataPool, nextIno: 0 };
    });
    this.#job.wake();
  }

  /** Resolves when the running conversions have ended. */
  stop(): Promise<void> {
    return this.#job.stop();
  }

  #computeIntervalMs(): number {
    if (!this.#recent.isEmpty || !this.#cooling.isEmpty)
      return Math.min(this.#computePeriodMs(), URGENT_COOLING_MS);
    const retryInMs = Math.max(0, this.#retryAtMs - this.#options.clock.nowMs());
    return this.#isPassPaused ? Math.min(retryInMs, PAUSED_POLL_MS) : retryInMs;
  }

  #computePeriodMs(): number {
    const { isOverLimit, isUrgent } = this.#options.bulkPool;
    if (isOverLimit) return BLOCKED_COOLING_MS;
    return isUrgent ? URGENT_COOLING_MS : COOLING_MS;
  }

  async #run(signal: AbortSignal): Promise<void> {
    if (!this.#hasReadMarks) await this.#readMarks();
    try {
      do {
        signal.throwIfAborted();
        await this.#convertCooled(signal);
        await this.#retryPostponed(signal);
      } while (await this.#continuePass(signal));
    } catch (error) {
      // The extents of the interrupted step are in no set any more, but their files have marks.
      this.#postponed.isComplete = false;
      this.#scheduleRetry();
      throw error;
    }
  }

  /** The marks of an earlier server get a full period too, so that busy extents show themselves. */
  async #readMarks(): Promise<void> {
    const marks = await this.#store.transact((each) => each.scan(CONVERSION_TABLE, { limit: 1 }));
    this.#hasReadMarks = true;
    if (marks.length > 0) this.#recent.isComplete = false;
  }

  async #convertCooled(signal: AbortSignal): Promise<void> {
    const { clock, bulkPool } = this.#options;
    if (clock.nowMs() < this.#periodStartMs + this.#computePeriodMs()) return;
    const cooled = this.#cooling;
    this.#cooling = this.#recent;
    this.#recent = new ExtentSet();
    this.#periodStartMs = clock.nowMs();
    try {
      await this.#convertSet(cooled, signal);
    } finally {
      // Some of the cooled data has been deleted, or has to stay replicated.
      bulkPool.limitWaiting(this.#recent.addedBytes + this.#cooling.addedBytes);
    }
  }

  /** The delay grows while extents stay postponed, and with the time that an attempt takes. */
  async #retryPostponed(signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    const startMs = clock.nowMs();
    if (startMs < this.#retryAtMs) return;
    const postponed = this.#postponed;
    this.#postponed = new ExtentSet();
    await this.#convertSet(postponed, signal);
    const isDone = this.#postponed.isEmpty;
    this.#retryDelayMs = isDone ? COOLING_MS : Math.min(2 * this.#retryDelayMs, MAX_RETRY_MS);
    const delayMs = Math.max(this.#retryDelayMs, PAUSE_FACTOR * (clock.nowMs() - startMs));
    this.#retryAtMs = isDone ? Number.POSITIVE_INFINITY : clock.nowMs() + delayMs;
  }

  #scheduleRetry(): void {
    this.#retryAtMs = Math.min(this.#retryAtMs, this.#options.clock.nowMs() + this.#retryDelayMs);
  }

  /** Converts the extents of a set, and removes the marks of the files that have no others. */
  async #convertSet(set: ExtentSet, signal: AbortSignal): Promise<void> {
    const listExtents = (ino: number) =>
      set.isComplete ? set.listIndexes(ino) : this.#searchFile(ino, signal);
    for await (const inos of set.isComplete ? splitFiles(set) : this.#listMarkedFiles()) {
      await this.#convertFiles(inos, listExtents, signal);
      await this.#store.transact((transaction) => {
        const sets = [this.#recent, this.#cooling, this.#postponed];
        for (const ino of inos)
          if (!sets.some((each) => each.mayHaveFile(ino)))
            transaction.delete(CONVERSION_TABLE, ino);
      });
    }
  }

  async *#listMarkedFiles(): AsyncGenerator<number[]> {
    for (let from = 0; ;) {
      const range = { from, limit: FILES_PER_BATCH };
      const marks = await this.#store.transact((each) => each.scan(CONVERSION_TABLE, range));
      const inos = marks.map(({ key }) => key);
      if (inos.length === 0) return;
      yield inos;
      from = Math.max(...inos) + 1;
    }
  }

  /** Converts the next batch of files. Returns false if the pass has ended or is paused. */
  async #continuePass(signal: AbortSignal): Promise<boolean> {
    const { conversion } = this.#store.counters;
    const hasPass = conversion !== undefined && conversion.nextIno !== END_KEY;
    this.#isPassPaused = hasPass && this.#options.bulkPool.isPaused;
    if (!hasPass || this.#isPassPaused) return false;
    const from = findNextIno(this.#store.listShards(), conversion.nextIno);
    const inos =
      from === END_KEY ? [] : await this.#store.transact((each) => listLargeFiles(each, from));
    const postponed = await this.#convertFiles(
      inos,
      (ino) => this.#searchUntilPause(ino, signal),
      signal,
    );
    // The pass repeats an interrupted batch when it is resumed.
    if (this.#isPassPaused) return false;
    await this.#store.transact((transaction) => {
      for (const ino of postponed) transaction.put(CONVERSION_TABLE, ino, MARKER);
      // The owner may have chosen another pool meanwhile, which has restarted the pass.
      if (transaction.counters.conversion !== conversion) return;
      const nextIno = Math.min(from + FILES_PER_BATCH, END_KEY);
      transaction.counters.conversion = { ...conversion, nextIno };
    });
    return true;
  }

  async *#searchUntilPause(ino: number, signal: AbortSignal): AsyncGenerator<number> {
    for await (const index of this.#searchFile(ino, signal)) {
      this.#isPassPaused ||= this.#options.bulkPool.isPaused;
      if (this.#isPassPaused) return;
      yield index;
    }
  }

  /** Yields the indexes at which a file or its snapshots may have an extent to convert. */
  async *#searchFile(ino: number, signal: AbortSignal): AsyncGenerator<number> {
    for (let from = 0; from < END_KEY;) {
      signal.throwIfAborted();
      const page = await this.#store.transact((each) => searchExtents(each, ino, from));
      yield* page.indexes;
      from = page.until;
    }
  }

  /** Returns the files that have postponed extents. */
  async #convertFiles(
    inos: readonly number[],
    listExtents: (ino: number) => Iterable<number> | AsyncIterable<number>,
    signal: AbortSignal,
  ): Promise<Set<number>> {
    async function* listKeys() {
      for (const ino of inos) for await (const index of listExtents(ino)) yield { ino, index };
    }
    const postponed = new Set<number>();
    await forEachConcurrently(
      listKeys(),
      new Semaphore(MAX_CONCURRENT_CONVERSIONS),
      async (key) => {
        let result = await this.#convertExtent(key, signal);
        while (result === "refused") {
          await pause(this.#options.clock, FAILURE_PAUSE_MS, signal);
          // The pool may have been deleted.
          await this.followChoice();
          result = await this.#convertExtent(key, signal);
        }
        if (result === "settled") return;
        postponed.add(key.ino);
        this.#postponed.add(key);
        this.#scheduleRetry();
      },
    );
    return postponed;
  }

  /** An unreadable extent is postponed, so that it does not hold up the others. */
  async #convertExtent(key: ExtentKey, signal: AbortSignal): Promise<ConversionResult> {
    const { clock, allocator, bulkPool, countCalls, isRecovering, report } = this.#options;
    // With enough space, data must be able to leave a read-only pool, which deletes nothing.
    if (bulkPool.isNearlyFull) await allocator.waitForReplaced(signal);
    signal.throwIfAborted();
    const [startMs, callCount] = [clock.nowMs(), countCalls()];
    const isHot = this.#recent.has(key) || this.#cooling.has(key);
    const result = await this.#converter.convert(key, isHot).catch((error: unknown) => {
      if (!(error instanceof FileError) && !isStall(error)) throw error;
      report(error);
      return "postponed" as const;
    });
    const pauseMs = Math.min(PAUSE_FACTOR * (clock.nowMs() - startMs), MAX_PAUSE_MS);
    const mustYield = countCalls() > callCount || (await isRecovering());
    if (mustYield && pauseMs > 0 && !bulkPool.isUrgent) await pause(clock, pauseMs, signal);
    return result;
  }
}

function* splitFiles(set: ExtentSet): Generator<number[]> {
  for (const inos = set.listFiles(); inos.length > 0;) yield inos.splice(0, FILES_PER_BATCH);
}

/** Skips the inode numbers that have no shard. Returns END_KEY after the last shard. */
function findNextIno(shards: readonly number[], ino: number): number {
  const shard = shards.find((each) => (each + 1) * INODES_PER_SHARD > ino);
  return shard === undefined ? END_KEY : Math.max(ino, shard * INODES_PER_SHARD);
}

/** Lists the files of one batch that have enough data to convert, now or in a snapshot. */
function listLargeFiles(transaction: MetadataTransaction, from: number): number[] {
  const hasSnapshots = transaction.counters.snapshotRevision !== undefined;
  const inos = new Set<number>();
  for (let first = from; first < from + FILES_PER_BATCH; first += INODES_PER_TABLE) {
    const table = inodeTable(first);
    const range = { limit: INODES_PER_TABLE };
    const old = hasSnapshots ? transaction.scan(versionTable(table), range) : [];
    const versions = [
      ...transaction.scan(table, range),
      ...old.flatMap(({ item }) => item.versions),
    ];
    for (const { item } of versions) if (item.usedBytes >= MIN_CODED_BYTES) inos.add(item.ino);
  }
  return [...inos];
}

/** Searches the indexes in [from, until) of a file and its snapshots. */
function searchExtents(transaction: MetadataTransaction, ino: number, from: number) {
  const { counters } = transaction;
  const table = extentTable(ino);
  let until = END_KEY;
  const scan = <Item extends object>(each: Table<Item>) => {
    const found = transaction.scan(each, { from, until, limit: EXTENTS_PER_SCAN });
    until = (found[EXTENTS_PER_SCAN - 1]?.key ?? until - 1) + 1;
    return found;
  };
  const current = scan(table);
  const old = counters.snapshotRevision === undefined ? [] : scan(versionTable(table));
  const versions = old.flatMap(({ key, item }) => item.versions.map(({ item }) => ({ key, item })));
  const indexes = [...current, ...versions]
    .filter(({ key, item }) => key < until && mayNeedConversion(counters, item))
    .map(({ key }) => key);
  return { indexes: new Set(indexes), until };
}
