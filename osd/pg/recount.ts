/**
 * Replaces a PG's estimated object and byte counts with exact ones.
 *
 * A split divides the parent's counts by hash range instead of reading its objects. The primary
 * counts them later, one page at a time. The log supplies the changes to pages that it has already
 * counted. Replicas adopt the result when they are next activated.
 */
import { successorOf } from "../../cluster/base/bytes.ts";
import type { Position } from "../store/object-store.ts";
import { positionOf, positionsOfPg } from "../store/position.ts";
import { findCorruptHeads } from "./backend/chunk.ts";
import { runInTurn } from "./backend/pg-context.ts";
import type { ActiveContext } from "./recovery/recovery.ts";

const PAGE_SIZE = 512;

/** Leaves the estimate in place if objects are missing or the log is trimmed too fast. */
export async function recountPg(context: ActiveContext): Promise<void> {
  const { host, local, writer, interval, recovery, writeBlocker } = context;
  const { from: start, until } = positionsOfPg(local.pg, interval.mapping.pgNum);
  let [objects, bytes] = [0, 0];
  /** The totals cover the objects before this position, as of log entry `number`. */
  let from: Position = start;
  let { number } = local.log.head;

  /** Writes to uncounted objects must be blocked. Returns false when no page is left to count. */
  const countPage = async (): Promise<boolean> => {
    // The listing would omit an object whose recovery has not reached the store yet.
    if (local.missing.size > 0) return false;
    await writer.flush();
    const listed = await host.store.list({ pool: local.pg.pool, from, until, limit: PAGE_SIZE });
    interval.throwIfEnded();
    const corrupt = findCorruptHeads(listed);
    for (const object of corrupt) await recovery.markCorrupt(object);
    if (corrupt.length > 0 || local.log.tail.number > number) return false;
    for (const { object: name, hash, objectCountDelta, sizeDelta } of local.log.after({ number })) {
      if (Buffer.compare(positionOf({ hash, name }), from) >= 0) continue;
      objects += objectCountDelta;
      bytes += sizeDelta;
    }
    ({ number } = local.log.head);
    objects += listed.length;
    for (const { size, omapBytes } of listed) bytes += size + omapBytes;
    const last = listed[PAGE_SIZE - 1];
    if (last !== undefined) {
      from = successorOf(last.position);
      return true;
    }
    local.updateInfo({ counts: { objects, bytes } });
    await writer.updateInfo({});
    return false;
  };

  const step = () => writeBlocker.withWritesBlocked({ from, until }, countPage);
  let hasMore = true;
  while (hasMore) hasMore = await runInTurn(context, "scrub", step);
}
