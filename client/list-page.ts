/**
 * Lists a pool's objects PG by PG, in the order of their bit-reversed hashes. The cursor stays valid
 * if a PG splits or its primary changes. Objects that are created or removed during the listing may
 * or may not appear.
 */
import type { PoolId } from "../cluster/base/ids.ts";
import type { PgId } from "../cluster/map/pg-id.ts";
import { HASH_COUNT, hashRangeOf, reverseBits, stableMod } from "../cluster/map/pool.ts";
import { MAX_LIST_PAGE_SIZE } from "../cluster/message/osd-op.ts";

/** Maximum PGs queried concurrently. */
const MAX_CONCURRENT_PGS = 16;

/** The position of a listing. Callers may store it, but do not interpret it. */
export interface ListCursor {
  /** The bit-reversed hash at which the next PG to query starts. */
  readonly start: number;
  /** The last cursor from an OSD. It is a position in the pool, so later PGs accept it too. */
  readonly pgCursor: Uint8Array | undefined;
}

export interface ListedObject {
  readonly name: string;
  /** Zero in a listing by mark. */
  readonly size: number;
  /** The value of the mark, in a listing by mark. */
  readonly markMs?: number | undefined;
}

export interface ListedPage<Cursor> {
  readonly objects: readonly ListedObject[];
  /** Undefined on the last page. */
  readonly cursor: Cursor | undefined;
}

export interface ListPageOptions {
  readonly pool: PoolId;
  /** Returns the pool's current PG count. */
  readonly pgNum: () => number;
  readonly listPg: (
    pg: PgId,
    page: { readonly cursor: Uint8Array | undefined; readonly limit: number },
  ) => Promise<ListedPage<Uint8Array>>;
  readonly cursor?: ListCursor | undefined;
  readonly limit?: number | undefined;
}

export async function listPage(options: ListPageOptions): Promise<ListedPage<ListCursor>> {
  const { pool, pgNum, listPg, limit = MAX_LIST_PAGE_SIZE } = options;
  const maxCount = Math.min(limit, MAX_LIST_PAGE_SIZE);
  const objects: ListedObject[] = [];
  let { start, pgCursor }: ListCursor = options.cursor ?? { start: 0, pgCursor: undefined };
  // Start with one PG, which may fill the page on its own, and double the concurrency until the
  // page is full. After an empty PG, use the maximum, because most listings by mark are empty.
  for (
    let concurrency = 1;
    start < HASH_COUNT && objects.length < maxCount;
    concurrency = Math.min(objects.length > 0 ? concurrency * 2 : Infinity, MAX_CONCURRENT_PGS)
  ) {
    const queriedPgNum = pgNum();
    const request = { cursor: pgCursor, limit: maxCount - objects.length };
    const pages = await Promise.all(
      listNextPgs(start, queriedPgNum, concurrency).map(async ({ seed, end }) => ({
        end,
        page: await listPg({ pool, seed }, request),
      })),
    );
    // After a split, a page may cover only part of the expected range.
    if (pgNum() !== queriedPgNum) continue;
    for (const { end, page } of pages) {
      // A PG's page cannot be truncated here, because only the PG can produce a cursor.
      if (objects.length + page.objects.length > maxCount)
        return { objects, cursor: { start, pgCursor } };
      objects.push(...page.objects);
      if (page.cursor !== undefined) return { objects, cursor: { start, pgCursor: page.cursor } };
      start = end;
    }
  }
  return { objects, cursor: start < HASH_COUNT ? { start, pgCursor } : undefined };
}

function listNextPgs(start: number, pgNum: number, maxCount: number) {
  const pgs: { readonly seed: number; readonly end: number }[] = [];
  for (let next = start; next < HASH_COUNT && pgs.length < maxCount;) {
    const seed = stableMod(reverseBits(next), pgNum);
    next = hashRangeOf(seed, pgNum).end;
    pgs.push({ seed, end: next });
  }
  return pgs;
}

/** Returns the part of the pool that precedes the cursor of a page, from 0 to 1. */
export function listedFraction(cursor: ListCursor | undefined): number {
  return cursor === undefined ? 1 : cursor.start / HASH_COUNT;
}
