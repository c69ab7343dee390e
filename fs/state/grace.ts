/**
 * The grace period after a takeover (invariant F11).
 *
 * There is no global period. A recorded client conflicts with every request that could conflict
 * with the state that it may reclaim, until it sends RECLAIM_COMPLETE or is expired.
 */
import type { Client } from "./client.ts";
import { LEVEL } from "./client-records.ts";
import { MultiMap } from "./collections.ts";
import type { StateOptions } from "./types.ts";

export class Grace {
  /** True for one lease after records were lost. Unknown clients may believe that they hold locks. */
  hasUnknownClients = false;
  readonly #onReleased: StateOptions["onReleased"];
  /** A client is listed under its recorded level and all lower ones. */
  readonly #reclaimers = new MultiMap<string, Client>();
  /** The file systems that have kept a removed file because of the grace period. */
  readonly #retaining = new Set<string>();

  constructor(onReleased: StateOptions["onReleased"]) {
    this.#onReleased = onReleased;
  }

  add(client: Client): void {
    for (const [fileSystem, { reclaimLevel }] of client.usages)
      for (let level: number = LEVEL.open; level <= reclaimLevel; level++)
        this.#reclaimers.add(`${level}/${fileSystem}`, client);
  }

  /** Ends the client's right to reclaim in one file system. */
  remove(client: Client, fileSystem: string): void {
    const usage = client.usages.get(fileSystem);
    if (usage === undefined) return;
    for (; usage.reclaimLevel > LEVEL.none; usage.reclaimLevel--)
      this.#reclaimers.delete(`${usage.reclaimLevel}/${fileSystem}`, client);
  }

  /** Returns the clients that may reclaim state of at least this level. */
  findReclaimers(fileSystem: string, level: number): ReadonlySet<Client> {
    return this.#reclaimers.get(`${level}/${fileSystem}`);
  }

  /** Whether a client still has time to reclaim state of at least this level. */
  isRunning(fileSystem: string, level: number): boolean {
    if (this.hasUnknownClients && level <= LEVEL.lock) return true;
    for (const client of this.findReclaimers(fileSystem, level)) if (client.isInGrace) return true;
    return false;
  }

  /** Whether every removed file must be kept, because a client may reclaim an open of it. */
  retains(fileSystem: string): boolean {
    if (!this.isRunning(fileSystem, LEVEL.open)) return false;
    this.#retaining.add(fileSystem);
    return true;
  }

  /** Reports the file systems for which `retains` has become false. */
  releaseFiles(): void {
    for (const fileSystem of this.#retaining) {
      if (this.isRunning(fileSystem, LEVEL.open)) continue;
      this.#retaining.delete(fileSystem);
      this.#onReleased(fileSystem);
    }
  }
}
