/**
 * Finds the damaged tables of an OSD's LevelDB database, and repairs them before LevelDB opens it
 * (invariant D9). A repair may drop records, so the layers above must be able to detect their loss.
 *
 * A bad table makes LevelDB fail reads, refuse all writes after a failed compaction, or kill the
 * process with an assertion or SIGBUS. Reading every table would take hours, so a start reads only:
 *
 * - the tables that the previous process found damaged after a failed read;
 * - the inputs of a compaction that failed or did not finish, according to LevelDB's LOG;
 * - after a crash, a bounded slice of all tables. Each further crash selects the next slice;
 * - after repeated crashes, the tables of the last reads, because a bad sector causes SIGBUS.
 */
import { writeSync } from "node:fs";
import {
  type FileHandle,
  link,
  open,
  readdir,
  readFile,
  rm,
  stat,
  writeFile,
} from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { ClusterError, messageOf } from "../base/error.ts";
import { ignoreMissing } from "./durable-directory.ts";
import { writeDurableFile } from "./durable-file.ts";
import { checkLogs, readDamagedFile, type VerifyDepth, verifyTableFile } from "./level-check.ts";
import {
  corruptFileError,
  type DatabaseFiles,
  type KeySpan,
  keyToString,
  type Manifest,
  readDatabaseFiles,
  type TableFile,
} from "./level-manifest.ts";
import { salvageTable } from "./level-salvage.ts";
import type { KeyRange } from "./store.ts";

const HINTS_FILE = "REPAIR-HINTS";
/** Damaged originals kept per database, because they may hold the last copy of a record. */
export const MAX_DAMAGED_TABLES = 8;
const DAMAGED_SUFFIX = ".damaged";
/** Bytes verified after the first, second and third crash in a row, and after each later one. */
const SLICE_BYTES = [32 << 20, 128 << 20, 512 << 20];
const MAX_SLICE_BYTES = 1 << 30;
/** Without `verifyFiles`, a start checks the indexes of only this many of the newest tables. */
const MAX_INDEX_CHECKS = 128;
/** Pause before each index check that runs in the background. */
const DEFERRED_CHECK_PAUSE_MS = 200;
/** The read trace is a ring of slots, each with a length byte and the start of a key. */
const TRACE_FILE = "READ-TRACE";
const TRACE_SLOTS = 32;
const TRACE_SLOT_SIZE = 256;
/** Tracing costs a system call per read, so it starts only after this many crashes in a row. */
const TRACE_AFTER_CRASHES = 2;
const LOG_TAIL_BYTES = 256 << 10;
/** Sorts after every latin1 key. */
const MAX_KEY = "\u0100";

/** Tells the next start where to look. Losing these hints only delays a repair. */
interface RepairHints {
  /** Consecutive processes that did not close the database, including the running one. */
  crashCount: number;
  damagedTables: string[];
  /** The range of the latest manual compaction. */
  compacted?: KeySpan;
}

interface LastRun {
  readonly hints: RepairHints;
  readonly infoLog: string;
}

interface FileDamage {
  /** Undefined for a log, whose bad records LevelDB drops by itself. */
  readonly table?: TableFile;
  readonly problem: string;
}

export class TableRepairer {
  /** Set once a table of the open database is known to be damaged. Reopening repairs it. */
  failure: ClusterError | undefined;
  hasDeferredChecks = false;
  readonly #directory: string;
  readonly #hints: RepairHints = { crashCount: 1, damagedTables: [] };
  readonly #maxStartupChecks: number;
  readonly #deferredTables: TableFile[] = [];
  readonly #closed = new AbortController();
  #checkingDeferred: Promise<void> | undefined;
  #shouldTrace = false;
  #trace: FileHandle | undefined;
  #traceSlot = 0;
  #saving: Promise<void> = Promise.resolve();
  #investigating: Promise<void> | undefined;

  constructor(directory: string, maxStartupChecks = Number.POSITIVE_INFINITY) {
    this.#maxStartupChecks = maxStartupChecks;
    this.#directory = directory;
  }

  /** Inspects the closed database. Throws STORE_CORRUPT for damage that cannot be repaired. */
  async findDamage(
    files: DatabaseFiles,
    { hints, infoLog }: LastRun,
    depth: VerifyDepth | undefined,
  ): Promise<FileDamage[]> {
    const directory = this.#directory;
    const tables = [...files.tables.values()];
    const slice = selectSlice(tables, hints.crashCount);
    if (slice.length < tables.length) this.#hints.crashCount += hints.crashCount;
    this.#shouldTrace = hints.crashCount >= TRACE_AFTER_CRASHES;
    const suspects = new Set([
      ...findMissingTables(directory, files, infoLog),
      ...tables.filter(({ name }) => hints.damagedTables.includes(name)),
      ...findCompactionInputs(files, infoLog, hints.compacted),
      ...slice,
      ...(await readTrace(directory)).flatMap((span) => findOverlapping(tables, [span])),
    ]);
    const damage: FileDamage[] = (await checkLogs(directory, files)).map((problem) => ({
      problem,
    }));
    for (const [age, table] of tables.reverse().entries()) {
      const usualDepth = depth ?? (age < MAX_INDEX_CHECKS ? "indexes" : undefined);
      const tableDepth = suspects.has(table) ? "all" : usualDepth;
      if (tableDepth === "indexes" && age >= this.#maxStartupChecks) {
        this.#deferredTables.push(table);
        this.hasDeferredChecks = true;
        continue;
      }
      const problem = tableDepth && (await verifyTableFile(directory, table, tableDepth));
      if (problem !== undefined) damage.push({ table, problem });
    }
    return damage;
  }

  /** Atomically replaces a table of the closed database with its intact blocks. */
  async repair({ name, size }: TableFile): Promise<void> {
    const path = join(this.#directory, name);
    const salvaged = salvageTable(await readDamagedFile(path, size));
    await keepOriginal(this.#directory, name);
    await writeDurableFile(path, salvaged);
  }

  /** Call this once LevelDB has opened the database. */
  async start(): Promise<void> {
    await this.#saveHints();
    const path = join(this.#directory, TRACE_FILE);
    if (this.#shouldTrace) this.#trace = await open(path, "w");
    else await rm(path, { force: true });
    this.#checkingDeferred = this.#checkDeferredTables().catch((error: unknown) => {
      if (!this.#closed.signal.aborted) this.#fail(`cannot verify its tables: ${messageOf(error)}`);
    });
  }

  /** Fails only after the last table, so that one restart repairs all of them. */
  async #checkDeferredTables(): Promise<void> {
    let firstProblem: string | undefined;
    for (const table of this.#deferredTables.splice(0)) {
      await delay(DEFERRED_CHECK_PAUSE_MS, undefined, { signal: this.#closed.signal, ref: false });
      const problem = await verifyTableFile(this.#directory, table, "indexes").catch(
        (error: unknown) => `cannot read table ${table.name}: ${messageOf(error)}`,
      );
      // A compaction may have deleted the table.
      if (!problem || !(await ignoreMissing(stat(join(this.#directory, table.name))))) continue;
      firstProblem ??= problem;
      this.#hints.damagedTables.push(table.name);
      await this.#saveHints();
    }
    if (firstProblem !== undefined) this.#fail(firstProblem);
  }

  #fail(problem: string): void {
    const message = `the store in ${this.#directory}: ${problem}; start the OSD again to repair it`;
    this.failure = new ClusterError("STORE_FAILED", message);
  }

  /** Records a key before LevelDB reads it. */
  traceRead(key: Uint8Array | undefined): void {
    if (this.#trace === undefined || key === undefined) return;
    const prefix = key.subarray(0, TRACE_SLOT_SIZE - 1);
    const slot = Uint8Array.of(prefix.byteLength, ...prefix);
    try {
      writeSync(this.#trace.fd, slot, 0, slot.byteLength, this.#traceSlot * TRACE_SLOT_SIZE);
    } catch {
      // Reads must keep working on a full disk.
    }
    this.#traceSlot = (this.#traceSlot + 1) % TRACE_SLOTS;
  }

  /** Verifies the tables behind a failed read, in the background and for one read at a time. */
  investigate(ranges: readonly KeyRange[]): void {
    if (this.failure !== undefined) return;
    this.#investigating ??= this.#verifySpans(ranges.map(toSpan))
      // A compaction may have changed the files. The next failed read tries again.
      .catch(() => undefined)
      .finally(() => {
        this.#investigating = undefined;
      });
  }

  recordCompaction(range: KeyRange): Promise<void> {
    this.#hints.compacted = toSpan(range);
    return this.#saveHints();
  }

  /** The hints have to survive only a crash of the process, so they are not synced. */
  #saveHints(): Promise<void> {
    this.#saving = this.#saving
      .then(() => writeFile(join(this.#directory, HINTS_FILE), JSON.stringify(this.#hints)))
      .catch(() => undefined);
    return this.#saving;
  }

  async close(): Promise<void> {
    this.#closed.abort();
    await this.#checkingDeferred;
    await this.#investigating;
    await this.#trace?.close();
    if (this.failure === undefined) this.#hints.crashCount = 0;
    await this.#saveHints();
  }

  async #verifySpans(spans: readonly KeySpan[]): Promise<void> {
    const directory = this.#directory;
    for (const table of findTablesNear(await readDatabaseFiles(directory), spans)) {
      const problem = await verifyTableFile(directory, table, "all");
      if (problem === undefined) continue;
      if (!(await readDatabaseFiles(directory)).tables.has(table.name)) continue;
      this.#hints.damagedTables.push(table.name);
      await this.#saveHints();
      this.#fail(problem);
      return;
    }
  }
}

/**
 * A manifest that has lost the record of a compaction lists the deleted inputs and omits the
 * outputs. Replacing the inputs would let LevelDB delete the outputs, so this throws instead.
 */
function findMissingTables(directory: string, files: DatabaseFiles, infoLog: string): TableFile[] {
  const { tables, names, manifestName } = files;
  const missing = [...tables.values()].filter(({ name }) => !names.has(name));
  const [first] = missing;
  if (first === undefined) return missing;
  const hasUnlisted = [...names].some((name) => name.endsWith(".ldb") && !tables.has(name));
  // A compaction that fails on a missing input also leaves unlisted outputs.
  const isExplained =
    findFailedCompaction(infoLog) !== undefined &&
    !infoLog.includes(`Delete type=2 #${Number.parseInt(first.name, 10)}\n`);
  if (!hasUnlisted || isExplained) return missing;
  const problem = `table ${first.name} is missing, or ${manifestName} is truncated`;
  throw corruptFileError(directory, problem);
}

/** Returns the input level of the last compaction if it failed or was interrupted. */
function findFailedCompaction(infoLog: string): number | undefined {
  const last = [...infoLog.matchAll(/ Compacting \d{1,9}@(\d)/g)].at(-1);
  if (last === undefined) return undefined;
  const rest = infoLog.slice(last.index);
  const hasSucceeded = rest.includes(" compacted to:") && !rest.includes(" Compaction error:");
  return hasSucceeded ? undefined : Number(last[1]);
}

/** LOG does not name the inputs, so this repeats LevelDB's choice (VersionSet::PickCompaction). */
function findCompactionInputs(manifest: Manifest, infoLog: string, manual?: KeySpan): TableFile[] {
  const level = findFailedCompaction(infoLog);
  if (level === undefined) return [];
  const [upper, lower] = [listLevel(manifest, level), listLevel(manifest, level + 1)];
  const pointer = manifest.compactionPointers.get(level) ?? "";
  const next = upper.find(({ largest }) => largest > pointer) ?? upper[0];
  return (level === 0 ? [upper] : [next ? [next] : [], manual ? [manual] : []]).flatMap((spans) => {
    const inputs = findOverlapping(upper, spans);
    const below = findOverlapping(lower, inputs);
    return [...below, ...findOverlapping(upper, [...inputs, ...below])];
  });
}

/** Includes the adjacent tables of each level, because a scan reads past its bounds. */
function findTablesNear(manifest: Manifest, spans: readonly KeySpan[]): TableFile[] {
  const levels = new Set(Array.from(manifest.tables.values(), ({ level }) => level));
  return [...levels].flatMap((level) =>
    listLevel(manifest, level).filter((_, at, tables) => {
      const [from, to] = [tables[at - 1]?.largest ?? "", tables[at + 1]?.smallest ?? MAX_KEY];
      return level === 0 || spans.some((span) => from <= span.largest && to >= span.smallest);
    }),
  );
}

function listLevel({ tables }: Manifest, level: number): TableFile[] {
  const found = [...tables.values()].filter((table) => table.level === level);
  return found.sort((left, right) => (left.smallest < right.smallest ? -1 : 1));
}

/** Returns the tables that overlap the smallest range that contains all of `spans`. */
function findOverlapping(tables: readonly TableFile[], spans: readonly KeySpan[]): TableFile[] {
  return tables.filter(
    ({ smallest, largest }) =>
      spans.some((span) => span.smallest <= largest) &&
      spans.some((span) => span.largest >= smallest),
  );
}

/** Slices start at the top level, which is read and compacted most, and wrap around. */
export function selectSlice(tables: readonly TableFile[], crashCount: number): TableFile[] {
  let [start, length] = [0, 0];
  for (let crash = 0; crash < crashCount; crash++) {
    start += length;
    length = SLICE_BYTES[crash] ?? MAX_SLICE_BYTES;
  }
  const totalBytes = tables.reduce((sum, { size }) => sum + size, 0);
  let offset = totalBytes - (start % totalBytes);
  return tables
    .toSorted((left, right) => left.level - right.level)
    .filter(({ size }) => {
      offset += size;
      return (offset - size) % totalBytes < length;
    });
}

function toSpan({ gte, gt = gte, lte, lt = lte }: KeyRange): KeySpan {
  return { smallest: gt ? keyToString(gt) : "", largest: lt ? keyToString(lt) : MAX_KEY };
}

export async function readLastRun(directory: string): Promise<LastRun> {
  return { hints: await readHints(directory), infoLog: await readInfoLog(directory) };
}

async function readHints(directory: string): Promise<RepairHints> {
  try {
    const hints: RepairHints = JSON.parse(await readFile(join(directory, HINTS_FILE), "utf8"));
    if (Number.isSafeInteger(hints.crashCount) && Array.isArray(hints.damagedTables)) return hints;
  } catch {
    // Missing or torn hints count as one crash.
  }
  return { crashCount: 1, damagedTables: [] };
}

async function readTrace(directory: string): Promise<KeySpan[]> {
  const trace = await readFile(join(directory, TRACE_FILE), "latin1").catch(() => "");
  const spans: KeySpan[] = [];
  for (let at = 0; at < trace.length; at += TRACE_SLOT_SIZE) {
    const key = trace.slice(at + 1, at + 1 + trace.charCodeAt(at));
    spans.push({ smallest: key, largest: key });
  }
  return spans;
}

/** Returns the end of the previous process's LOG, or nothing if it is unreadable. */
async function readInfoLog(directory: string): Promise<string> {
  const file = await open(join(directory, "LOG")).catch(() => undefined);
  if (file === undefined) return "";
  try {
    const { size } = await file.stat();
    const tail = Buffer.alloc(Math.min(size, LOG_TAIL_BYTES));
    await file.read(tail, 0, tail.byteLength, size - tail.byteLength).catch(() => undefined);
    return tail.toString("latin1");
  } finally {
    await file.close();
  }
}

async function keepOriginal(directory: string, name: string): Promise<void> {
  const kept = (await readdir(directory)).filter((each) => each.endsWith(DAMAGED_SUFFIX));
  if (kept.includes(name + DAMAGED_SUFFIX)) return;
  const path = join(directory, name);
  if ((await ignoreMissing(stat(path))) === undefined) return;
  for (const old of kept.sort().slice(0, 1 - MAX_DAMAGED_TABLES)) await rm(join(directory, old));
  await link(path, path + DAMAGED_SUFFIX);
}
