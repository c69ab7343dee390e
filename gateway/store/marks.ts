/** Finds the objects of the index pool that have work for a background job (invariant G25). */
import { indexClass, type SHARD_MARKS } from "../../client/class/bucket-index/index-class.ts";
import type { ListCursor } from "../../client/list-page.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { encodeMark, MARK_XATTRS, type Mark } from "../../cluster/message/object-mark.ts";
import type { ObjectStep } from "../../cluster/message/osd-op.ts";
import { callIndex, type IndexPool, type PoolListing } from "./operation.ts";

/** A job waits this long for a PG's listing, and then continues with the other PGs. */
const PG_TIMEOUT_MS = 5_000;

/** One gateway's part of a job: the PGs whose number, modulo `count`, is `index`. */
export interface Share {
  readonly index: number;
  readonly count: number;
}

export const WHOLE_POOL: Share = { index: 0, count: 1 };

export interface MarkListing extends PoolListing {
  /**
   * Periodic jobs have a share, and leave its unavailable PGs to their next run. Without a share,
   * the listing covers all PGs or fails.
   */
  readonly share?: Share;
  /** Called for each PG of the share that times out. The listing is then incomplete. */
  readonly onUnavailable?: () => void;
}

export interface ShardRef {
  readonly object: string;
  /** The bucket ID. */
  readonly bucket: string;
}

/** Returns undefined unless the object is a shard, or the tombstone of a deleted bucket. */
export function parseIndexObject(object: string) {
  const [, kind, bucket] = /^(index|gone)\.([^.]+\.[^.]+)/.exec(object) ?? [];
  return bucket === undefined ? undefined : { object, bucket, isShard: kind === "index" };
}

/** Yields the names of the objects that have the mark, with a value that `isDue` accepts. */
export async function* listMarked(...args: Parameters<typeof listMarks>): AsyncGenerator<string> {
  for await (const { name } of listMarks(...args)) yield name;
}

async function* listMarks(
  { client, pool, share, onUnavailable }: MarkListing,
  mark: Mark,
  isDue: (markMs: number) => boolean = () => true,
) {
  const options = share && {
    timeoutMs: PG_TIMEOUT_MS,
    async withPg<Page>({ seed }: PgId, request: () => Promise<Page>) {
      if (seed % share.count !== share.index) return undefined;
      const page = await request().catch(ignoreTimeout);
      if (page === undefined) onUnavailable?.();
      return page;
    },
  };
  let cursor: ListCursor | undefined;
  do {
    const page = await client.list(pool, { mark, ...options, ...(cursor && { cursor }) });
    for (const { name, markMs = 0 } of page.objects) if (isDue(markMs)) yield { name, markMs };
    cursor = page.cursor;
  } while (cursor !== undefined);
}

/** Like `listMarked`, for shards and tombstones. */
export async function* listMarkedShards(...args: Parameters<typeof listMarked>) {
  for await (const { name, markMs } of listMarks(...args)) {
    const shard = parseIndexObject(name);
    if (shard !== undefined) yield { markMs, ...shard };
  }
}

/** An unavailable PG raises its own health check. */
export function ignoreTimeout(error: unknown): undefined {
  if (!isClusterError(error, "TIMEOUT")) throw error;
  return undefined;
}

/** Ends a job's visit. The shard keeps the mark if it still has work. */
export async function refreshMark(
  { client, pool }: IndexPool,
  { object, bucket }: ShardRef,
  mark: (typeof SHARD_MARKS)[number],
): Promise<void> {
  await callIndex(client, { pool, object }, indexClass.refreshMark, { bucket, mark });
}

/** Returns the step that sets or clears a mark of an object other than a shard. */
export function markStep(mark: Mark, isSet = true, timeMs = 0): ObjectStep {
  const name = MARK_XATTRS[mark];
  if (!isSet) return { type: "removeAttributes", names: [name] };
  return { type: "setAttributes", attributes: new Map([[name, encodeMark(timeMs)]]) };
}
