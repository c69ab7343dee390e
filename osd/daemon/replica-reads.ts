/** Serves reads of immutable objects on a replica, without a lease or a lock (invariant O20). */
import { isClusterError } from "../../cluster/base/error.ts";
import { isSameVersion } from "../../cluster/message/object-version.ts";
import type { PgHost } from "../pg/backend/pg-host.ts";
import type { OsdMessageOf } from "../pg/message/peer-messages.ts";
import type { Pg } from "../pg/pg.ts";
import type { ObjectKey, ReadMode } from "../store/object-store.ts";

/**
 * While a read has waited this long for the disk, further reads are left to the primaries.
 * Otherwise a busy gateway would be limited to the disks of its own host.
 */
export const MAX_DISK_WAIT_MS = 50;

type Request = OsdMessageOf<"readReplica">;

export class ReplicaReads {
  readonly #host: PgHost;
  /** The start times of the reads in flight, oldest first. */
  readonly #startsMs: number[] = [];

  constructor(host: PgHost) {
    this.#host = host;
  }

  /** Returns undefined if the client must ask the primary. */
  async read(pg: Pg, key: ObjectKey, request: Request, mode: ReadMode) {
    const nowMs = this.#host.clock.nowMs();
    const isBusy = nowMs - (this.#startsMs[0] ?? nowMs) > MAX_DISK_WAIT_MS;
    if (isBusy || !pg.replica?.isReadable({ object: key.name, hash: key.hash })) return undefined;
    this.#startsMs.push(nowMs);
    try {
      const parts = await this.#readStored(pg, key, request, mode);
      if (parts !== "corrupt") return parts;
    } catch (error) {
      if (!isClusterError(error, "STORE_CORRUPT")) throw error;
    } finally {
      this.#startsMs.splice(this.#startsMs.indexOf(nowMs), 1);
    }
    this.#host.log.warn(`PG ${pg.local.name}: local copy of ${key.name} is corrupt; scrubbing`);
    pg.noteCorruptCopy();
    return undefined;
  }

  async #readStored(pg: Pg, key: ObjectKey, { offset, length, size }: Request, mode: ReadMode) {
    const { store } = this.#host;
    const object = store.openNow(key) ?? (await store.open(key));
    try {
      const { head } = object;
      if (head?.size !== size) return undefined;
      const logged = pg.local.log.expectedVersionOf(key.name);
      if (logged !== undefined && !isSameVersion(logged, head.version)) return undefined;
      const parts = await store.readParts(object, offset, length, mode);
      // The object may have been removed or replaced during the read.
      return object.head === head ? parts : undefined;
    } finally {
      object.close();
    }
  }
}
