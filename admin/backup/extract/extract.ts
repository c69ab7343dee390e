/**
 * Lists, verifies or extracts backups without a cluster. Items are reported as they are found, and
 * are not collected, so memory does not grow with the number of files or of losses.
 */
import { forEachConcurrently } from "../../../cluster/base/concurrency.ts";
import {
  errorWithHint,
  flattenMessage,
  isOperationError,
  OperationError,
} from "../../../cluster/base/operation-error.ts";
import { Semaphore, Waiters } from "../../../cluster/base/waiters.ts";
import { decode } from "../../../cluster/wire/codec.ts";
import { escapePath, toByteString } from "../../../fs/snapshots/files.ts";
import { findLoss, type History, readHistories, selectBackup } from "../../repository/listing.ts";
import type { Repository } from "../../repository/repository.ts";
import { type KeptBackup, type Manifest, Series, STATE } from "../../repository/series.ts";
import { damagedBackup, TreeReader } from "../../repository/tree.ts";
import { formatInstant, formatTarget, type parseTarget } from "../../view/history.ts";
import { seriesToTarget } from "../../view/protection.ts";
import { FileTreeReader } from "../files/format.ts";
import { describeBackup, listDoubts, NO_INVENTORY, readArchive } from "../restore.ts";
import { clusterState } from "../state/archive.ts";
import { formatSeriesName, parseSeriesName, parseSubjectPath } from "../subjects.ts";
import { listObjects } from "./bucket-entries.ts";
import type { Destination, Placement } from "./destination.ts";
import { describeDamage, type Entry, type Loss, type Piece } from "./entry.ts";
import { listFiles } from "./file-entries.ts";
import { MasterKeys } from "./master-keys.ts";
import { mapName } from "./names.ts";

/** Most files in progress only wait for their sync, which is cheaper in large batches. */
const MAX_OPEN_FILES = 256;
/** Maximum files whose data is being read from the backup. */
const MAX_READING_FILES = 32;
/** No further file starts while the sizes of those in progress add up to this. */
const MAX_OPEN_BYTES = 24 << 20;

export interface Selection {
  /** s3://BUCKET[/PATH], volume:NAME or fs:NAME[/PATH]. Undefined selects all subjects. */
  readonly target?: string | undefined;
  /** Backups with a higher ID, or that began later, are ignored. */
  readonly id?: number | undefined;
  readonly atMs?: number | undefined;
  readonly includesVersions?: boolean | undefined;
}

export interface Item
  extends Partial<Pick<Entry, "type" | "size" | "modifiedMs" | "version" | "metadata">> {
  /** The subject and the path in it. */
  readonly name: string;
  readonly outcome: Placement["outcome"] | "listed";
  readonly file?: string | undefined;
  readonly note?: string | undefined;
}

export interface ExtractOptions extends Selection {
  readonly action: "list" | "verify" | Destination;
  /** Receives each listed item, and otherwise those that are renamed, skipped or failed. */
  onItem(item: Item): Promise<void>;
  onProgress?(done: { readonly files: number; readonly bytes: number }): void;
}

/**
 * Returns the backups of the target's subject, or of all subjects. Throws if there are none, or if
 * all are later than the selection allows.
 */
export async function findBackups(repository: Repository, selection: Selection) {
  const { target } = selection;
  const subject = target === undefined ? undefined : parseSubjectPath(target);
  const names = subject ? [formatSeriesName(subject.kind, subject.name)] : [STATE];
  const listed = subject ? undefined : await Series.list(repository);
  const { histories, hasInventory } = await readHistories(repository, names, listed);
  const isFound = ({ backups, damaged, expectedMs }: History) =>
    backups.length + damaged.length > 0 || expectedMs;
  if (!histories.some(isFound)) {
    const problem = hasInventory
      ? `there is no backup of ${target ?? "anything"}; omit the name to list the backups`
      : `found no backups in ${repository.directory}; check the location, the key and --at`;
    throw new OperationError("NOT_FOUND", problem);
  }
  checkNotTooEarly(histories, selection);
  // Only the inventory reveals that the newest backups are missing, even for a single subject.
  return { repository, histories, lacksInventory: !hasInventory };
}

export type FoundBackups = Awaited<ReturnType<typeof findBackups>>;

function checkNotTooEarly(histories: readonly History[], selection: Selection): void {
  const complete = histories
    .flatMap(({ name, backups }) => (name === STATE ? [] : backups))
    .filter(({ kind }) => kind === "complete");
  if (complete.length === 0 || complete.some((each) => isSelected(each, selection))) return;
  const first = complete.reduce((left, right) => (right.createdMs < left.createdMs ? right : left));
  const problem = `no backup is that old; the first has the ID ${first.id}, and is from ${formatInstant(first.createdMs)}`;
  throw errorWithHint("NOT_FOUND", problem, "Choose a later --at or --id.");
}

export function isSelected(backup: KeptBackup, { id = Infinity, atMs = Infinity }: Selection) {
  return backup.id <= id && backup.createdMs <= atMs;
}

/** A series without a readable manifest may be known only by its directory. */
function formatSubject({ name, series }: History): string {
  if (name === STATE) return "cluster state";
  return name === series.directory ? name : seriesToTarget(name);
}

/** Returns the highest ID that the selection allows, or undefined if it allows all. */
function chooseMaxId({ backups }: Pick<History, "backups">, { id, atMs }: Selection) {
  const later = backups.find(({ createdMs }) => createdMs > (atMs ?? Infinity));
  return later === undefined ? id : Math.min(later.id - 1, id ?? Infinity);
}

/** One run. The failure of one subject or file does not stop the others. */
export class Extraction {
  readonly #found: FoundBackups;
  readonly #options: ExtractOptions;
  readonly #masterKeys: MasterKeys;
  readonly #readSlots = new Semaphore(MAX_READING_FILES);
  readonly #report = {
    backups: [] as ReturnType<typeof describeBackup>[],
    /** The complete files, including the `existing` ones that the destination already had. */
    files: 0,
    existing: 0,
    skipped: 0,
    /** The number of failed items. One file can have several. */
    problems: 0,
    /** The data that was read from the backup. */
    bytes: 0,
  };

  constructor(found: FoundBackups, options: ExtractOptions) {
    this.#found = found;
    this.#options = options;
    this.#masterKeys = new MasterKeys(found.repository);
  }

  async run() {
    const { histories, lacksInventory } = this.#found;
    const { action } = this.#options;
    if (lacksInventory) await this.#fail("inventory", NO_INVENTORY);
    for (const history of histories) {
      if (history.name === STATE && action !== "verify") continue;
      await this.#processSubject(history).catch(async (error: unknown) => {
        if (isOperationError(error, "TIMEOUT")) throw error;
        const problem = isOperationError(error) ? error.message : describeDamage(error);
        await this.#fail(formatSubject(history), flattenMessage(problem));
      });
    }
    if (typeof action === "object") action.finishDirectories();
    return this.#report;
  }

  async #processSubject(history: History): Promise<void> {
    const name = formatSubject(history);
    const loss = findLoss(history);
    if (loss !== undefined) await this.#fail(name, loss);
    const manifest = await this.#selectBackup(history);
    if (manifest === undefined) {
      if (loss !== undefined) return;
      const note =
        "it was deleted, or had no backup yet; list the backups, then give its name and an --id";
      return await this.#addItem({ name, outcome: "skipped", note });
    }
    const backup = describeBackup(history, manifest);
    for (const doubt of listDoubts(backup, manifest)) await this.#fail(name, doubt);
    if (history.name === STATE) decode(clusterState, await readArchive(history.series, manifest));
    else await this.#processEntries(history, manifest);
    this.#report.backups.push(backup);
  }

  /** A destination keeps the backup that it began with, so that it never mixes two. */
  async #selectBackup(history: History): Promise<Manifest | undefined> {
    const { action, target, id: requestedId, atMs } = this.#options;
    const journal = typeof action === "object" ? action.journal : undefined;
    const begun = journal?.readBackup(history.name);
    const id =
      (requestedId ?? atMs) === undefined ? begun?.id : chooseMaxId(history, this.#options);
    const manifest = await selectBackup(history, { id, isNamed: target !== undefined });
    const { directory } = history.series;
    if (begun && (begun.series !== directory || begun.id !== manifest?.backup.id)) {
      const problem = `the destination was started with another backup (ID ${begun.id}); give --to a new directory, or repeat the first command`;
      throw new OperationError("EXISTS", problem);
    }
    if (manifest) journal?.addBackup(history.name, directory, manifest.backup.id);
    return manifest;
  }

  async #processEntries(history: History, manifest: Manifest): Promise<void> {
    const { target, action } = this.#options;
    const subject = parseSeriesName(history.name);
    const path = target === undefined ? "" : parseSubjectPath(target).path;
    const entries = this.#listEntries(history.series, manifest, { ...subject, path });
    const finished = new Waiters();
    let openBytes = 0;
    let isEmpty = true;
    async function* admitEntries() {
      for await (const entry of entries) {
        isEmpty = false;
        while (openBytes >= MAX_OPEN_BYTES) await finished.wait();
        openBytes += sizeOf(entry);
        yield entry;
      }
    }
    // A listing keeps the order of the entries.
    const slots = new Semaphore(action === "list" ? 1 : MAX_OPEN_FILES);
    await forEachConcurrently(admitEntries(), slots, async (entry) => {
      try {
        await this.#processEntry(formatTarget({ ...subject, path: entry.path }), entry);
      } finally {
        openBytes -= sizeOf(entry);
        finished.wakeAll();
      }
    });
    if (!isEmpty || path === "") return;
    const hint = subject.kind === "bucket" ? "end a folder with a slash" : "check the path";
    throw new OperationError("NOT_FOUND", `backup ${manifest.backup.id} has no ${path}; ${hint}`);
  }

  #listEntries(
    series: Series,
    manifest: Manifest,
    { kind, name, path }: ReturnType<typeof parseTarget>,
  ): AsyncIterable<Entry | Loss> | Iterable<Entry> {
    const directory = mapName(toByteString(name));
    if (kind === "volume") return [toImageEntry(series, manifest, name)];
    const reader = new TreeReader(series, manifest);
    if (kind === "fs") return listFiles(new FileTreeReader(reader), directory, path);
    const includesVersions = this.#options.includesVersions || this.#options.action === "verify";
    const findMasterKey = this.#masterKeys.find;
    return listObjects(reader, { directory, path, includesVersions, findMasterKey });
  }

  async #processEntry(name: string, entry: Entry | Loss): Promise<void> {
    if ("loss" in entry) return await this.#fail(name, entry.loss);
    const { action } = this.#options;
    const { type, size, modifiedMs, version, metadata, segmentsNote } = entry;
    const item = { name, type, size, modifiedMs, version };
    if (action === "list") {
      const note = entry.needsCustomerKey ? "SSE-C" : segmentsNote;
      return await this.#addItem({ ...item, metadata, note, outcome: "listed" });
    }
    const onLoss = (note: string) => this.#addItem({ ...item, note, outcome: "failed" });
    const read = (from: number) => this.#readPieces(entry, from);
    if (action === "verify") {
      if (await verify(read(0), onLoss)) this.#countFile(entry);
      return;
    }
    const placement = await action.add({ ...entry, read }, onLoss);
    const { outcome, note } = placement;
    const isComplete = outcome === "written" || outcome === "existing";
    const isMoved = isComplete && entry.isRenamed;
    const file = isMoved ? escapePath(entry.names.join("/")) : placement.file;
    if (isComplete && segmentsNote !== undefined)
      return await this.#addItem({ ...item, outcome: "skipped", file, note: segmentsNote });
    if (isComplete) this.#countFile(entry, outcome === "existing");
    if (file ?? note) await this.#addItem({ ...item, outcome, file, note });
  }

  /** Counts the bytes, and turns damage that ends the read into a loss. */
  async *#readPieces(entry: Entry, from: number): AsyncGenerator<Piece> {
    await this.#readSlots.acquire();
    try {
      for await (const piece of entry.read(from)) {
        if ("data" in piece) this.#report.bytes += piece.data.byteLength;
        this.#options.onProgress?.(this.#report);
        yield piece;
      }
    } catch (error) {
      yield { loss: describeDamage(error) };
    } finally {
      this.#readSlots.release();
    }
  }

  #countFile({ type }: Entry, isExisting = false): void {
    if (type === "directory") return;
    this.#report.files += 1;
    if (isExisting) this.#report.existing += 1;
    this.#options.onProgress?.(this.#report);
  }

  #fail(name: string, note: string): Promise<void> {
    return this.#addItem({ name, outcome: "failed", note });
  }

  #addItem(item: Item): Promise<void> {
    if (item.outcome === "failed") this.#report.problems += 1;
    if (item.outcome === "skipped") this.#report.skipped += 1;
    return this.#options.onItem(item);
  }
}

/** The limit keeps a sum of sizes exact, which that of huge sparse files would not be. */
function sizeOf(entry: Entry | Loss): number {
  return "loss" in entry ? 0 : Math.min(entry.size, MAX_OPEN_BYTES);
}

/** Returns whether all pieces are intact. */
async function verify(pieces: AsyncIterable<Piece>, onLoss: (loss: string) => Promise<void>) {
  let isIntact = true;
  for await (const piece of pieces) {
    if (!("loss" in piece)) continue;
    isIntact = false;
    await onLoss(piece.loss);
  }
  return isIntact;
}

function toImageEntry(series: Series, manifest: Manifest, name: string): Entry {
  const { size, createdMs } = manifest.backup;
  return {
    path: "",
    names: ["volumes", mapName(toByteString(`${name}.img`))],
    type: "file",
    size,
    modifiedMs: createdMs,
    async *read(from) {
      // Chunks are read ahead, so a loss is yielded before the data that follows it, or earlier.
      const losses: Piece[] = [];
      for await (const chunk of series.readChunks(manifest, from, (loss) =>
        losses.push({ loss }),
      )) {
        yield* losses.splice(0);
        if (chunk.offset + chunk.data.byteLength > size) throw damagedBackup("the volume's size");
        yield chunk;
      }
      yield* losses;
    },
  };
}
