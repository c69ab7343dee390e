/**
 * The record of an extraction's progress, in the destination. A file is recorded after it has its
 * final name, so a lost record only makes the next run compare that file with the backup.
 */
import type { Stats } from "node:fs";
import { DatabaseSync } from "node:sqlite";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import type { ByteString } from "../../../fs/store/schema.ts";
import type { Entry } from "./entry.ts";

/** Files are recorded in batches of this many. Any other change is committed at once. */
const MAX_UNCOMMITTED_FILES = 256;

export type Attributes = Pick<Entry, "mode" | "uid" | "gid" | "modifiedMs">;

/** Paths are relative to the destination. */
export class Journal {
  readonly #database: DatabaseSync;
  readonly #sql: ReturnType<DatabaseSync["createTagStore"]>;
  #uncommittedCount = 0;

  /** Locks the file until `close`, or until the process ends. */
  constructor(file: string) {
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
    } catch (error) {
      this.#database.close();
      throw errorWithHint(
        "BUSY",
        `cannot open ${file}: ${(error as Error).message}`,
        "Wait for the other extraction. If there is none, delete this file.",
      );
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
    return path as string | undefined;
  }

  addDirectory(path: ByteString, { mode, uid, gid, modifiedMs }: Attributes): void {
    const attributes = JSON.stringify({ mode, uid, gid, modifiedMs });
    this.#sql.run`INSERT OR REPLACE INTO directories VALUES (${path}, ${attributes})`;
    this.#commit();
  }

  /** Yields the added directories, each after its contents, and then forgets them. */
  *takeDirectories(): Generator<[ByteString, Attributes]> {
    const rows = this.#sql.iterate`SELECT * FROM directories ORDER BY path DESC`;
    for (const { path, attributes } of rows) yield [`${path}`, JSON.parse(`${attributes}`)];
    this.#sql.run`DELETE FROM directories`;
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

  #commit(): void {
    // SQLite ends the transaction by itself after an error such as a full disk.
    if (this.#database.isTransaction) this.#database.exec("COMMIT; BEGIN");
    this.#uncommittedCount = 0;
  }
}

const stampOf = ({ size, mtimeMs }: Stats) => `${size} ${mtimeMs}`;
