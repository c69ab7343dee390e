/**
 * The record of an extraction's progress, in the destination. A file is recorded after it has its
 * final name, so a lost record only makes the next run compare that file with the backup.
 */
import type { Stats } from "node:fs";
import { dirname } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import type { ByteString } from "../../../fs/store/schema.ts";
import type { Entry } from "./entry.ts";
import { isPlainName } from "./names.ts";

/** Files are recorded in batches of this many. A new directory or checkpoint is committed at once. */
const MAX_UNCOMMITTED_FILES = 256;
const SQLITE_BUSY = 5;
/** SQLITE_CORRUPT and SQLITE_NOTADB. */
const DAMAGE_CODES = [11, 26];

export type Attributes = Pick<Entry, "mode" | "uid" | "gid" | "modifiedMs">;

/** Paths are relative to the destination. They are checked when read, as the file may be forged. */
export class Journal {
  readonly #file: string;
  readonly #database: DatabaseSync;
  readonly #sql: ReturnType<DatabaseSync["createTagStore"]>;
  #uncommittedCount = 0;

  /** Locks the file until `close`, or until the process ends. */
  constructor(file: string) {
    this.#file = file;
    this.#database = new DatabaseSync(file);
    this.#sql = this.#database.createTagStore();
    try {
      this.#database.exec(`
        PRAGMA locking_mode = EXCLUSIVE;
        PRAGMA journal_mode = WAL;
        PRAGMA synchronous = NORMAL;
        BEGIN EXCLUSIVE;
        CREATE TABLE IF NOT EXISTS backups (name TEXT PRIMARY KEY, series TEXT, id INTEGER);
        CREATE TABLE IF NOT EXISTS files (path TEXT PRIMARY KEY, stamp TEXT) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS links (id TEXT PRIMARY KEY, path TEXT) WITHOUT ROWID;
        CREATE TABLE IF NOT EXISTS directories (path TEXT PRIMARY KEY, attributes TEXT);
        CREATE TABLE IF NOT EXISTS checkpoints (name TEXT PRIMARY KEY, size INTEGER);
        COMMIT;
        BEGIN`);
      const { quick_check: result } = this.#sql.get`PRAGMA quick_check(1)` ?? {};
      if (result !== "ok") throw damagedJournal(file);
    } catch (error) {
      this.#database.close();
      if (!isDatabaseError(error)) throw error;
      if (DAMAGE_CODES.includes(error.errcode & 0xff)) throw damagedJournal(file);
      if ((error.errcode & 0xff) !== SQLITE_BUSY) throw error;
      throw errorWithHint("BUSY", `${file} is locked`, "Wait for the other extraction to end.");
    }
  }

  close(): void {
    using _ = this.#database;
    this.#commit();
  }

  readBackup(name: string) {
    const row = this.#sql.get`SELECT series, id FROM backups WHERE name = ${name}`;
    return row as { series: string; id: number } | undefined;
  }

  addBackup(name: string, series: string, id: number): void {
    this.#sql.run`INSERT OR IGNORE INTO backups VALUES (${name}, ${series}, ${id})`;
    this.#commit();
  }

  /** Whether the file was complete when it last had this size and modification time. */
  hasFile(path: ByteString, stats: Stats): boolean {
    const { stamp } = this.#sql.get`SELECT stamp FROM files WHERE path = ${path}` ?? {};
    return stats.isFile() && stamp === stampOf(stats);
  }

  addFile(path: ByteString, stats: Stats, linkId: string | undefined): void {
    this.#sql.run`INSERT OR REPLACE INTO files VALUES (${path}, ${stampOf(stats)})`;
    if (linkId) this.#sql.run`INSERT OR REPLACE INTO links VALUES (${linkId}, ${path})`;
    this.#uncommittedCount += 1;
    if (this.#uncommittedCount >= MAX_UNCOMMITTED_FILES) this.#commit();
  }

  findLink(linkId: string): ByteString | undefined {
    const { path } = this.#sql.get`SELECT path FROM links WHERE id = ${linkId}` ?? {};
    return path === undefined ? undefined : this.#checkPath(`${path}`);
  }

  /** Records a directory that the extraction creates, perhaps only as the parent of an entry. */
  addDirectory(path: ByteString): void {
    this.#sql.run`INSERT OR IGNORE INTO directories VALUES (${path}, NULL)`;
    this.#commit();
  }

  /** Does nothing unless the directory has been added, so that those of the user stay unchanged. */
  setAttributes(path: ByteString, { mode, uid, gid, modifiedMs }: Attributes): void {
    const attributes = JSON.stringify({ mode, uid, gid, modifiedMs });
    this.#sql.run`UPDATE directories SET attributes = ${attributes} WHERE path = ${path}`;
  }

  /** Yields the directories that have attributes, each after its contents, and then forgets them. */
  *takeDirectories(): Generator<[ByteString, Attributes]> {
    const rows = this.#sql.iterate`
      SELECT * FROM directories WHERE json_valid(attributes) ORDER BY path DESC`;
    for (const { path, attributes } of rows)
      yield [this.#checkPath(`${path}`), JSON.parse(`${attributes}`)];
    this.#sql.run`DELETE FROM directories WHERE attributes IS NOT NULL`;
  }

  /** Returns how many bytes of a temporary file are verified and durable. */
  readCheckpoint(name: string): number {
    const { size = 0 } = this.#sql.get`SELECT size FROM checkpoints WHERE name = ${name}` ?? {};
    return Number(size);
  }

  setCheckpoint(name: string, size: number): void {
    if (size === 0) this.#sql.run`DELETE FROM checkpoints WHERE name = ${name}`;
    else this.#sql.run`INSERT OR REPLACE INTO checkpoints VALUES (${name}, ${size})`;
    this.#commit();
  }

  #checkPath(path: string): ByteString {
    if (!path.split("/").every(isPlainName)) throw damagedJournal(this.#file);
    return path;
  }

  #commit(): void {
    // SQLite ends the transaction by itself after an error such as a full disk.
    if (this.#database.isTransaction) this.#database.exec("COMMIT; BEGIN");
    this.#uncommittedCount = 0;
  }
}

export function isDatabaseError(error: unknown): error is Error & { errcode: number } {
  return error instanceof Error && "errcode" in error;
}

function damagedJournal(file: string): Error {
  const hint = `Delete ${dirname(file)}, and repeat the command. The extracted files are kept.`;
  return errorWithHint("IO", `${file} is damaged`, hint);
}

const stampOf = ({ size, mtimeMs }: Stats) => `${size} ${mtimeMs}`;
