/**
 * Lists a pool's objects PG by PG. The cursor stays valid if a PG's primary changes. Objects that
 * are created or removed during the listing may or may not appear, and a PG split can make an
 * object appear twice.
 */
import type { PoolId } from "../base/ids.ts";
import type { PgId } from "../map/pg-id.ts";
import { MAX_LIST_PAGE_SIZE } from "../message/osd-op.ts";

/** Maximum PGs queried concurrently. */
const MAX_CONCURRENT_PGS = 16;

/** The position of a listing. Opaque outside this file. */
export interface ListCursor {
  readonly seed: number;
  /** The cursor within the PG, or undefined at its start. */
  readonly pgCursor: Uint8Array | undefined;
}

export interface ListedObject {
  readonly name: string;
  readonly size: number;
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
  let { seed, pgCursor }: ListCursor = options.cursor ?? { seed: 0, pgCursor: undefined };
  // Start with one PG, which may fill the page on its own, and double the concurrency until the
  // page is full.
  for (
    let concurrency = 1;
    seed < pgNum();
    concurrency = Math.min(concurrency * 2, MAX_CONCURRENT_PGS)
  ) {
    const seeds = Array.from(
      { length: Math.min(concurrency, pgNum() - seed) },
      (_, index) => seed + index,
    );
    const remaining = maxCount - objects.length;
    const pages = await Promise.all(
      seeds.map((each) =>
        listPg(
          { pool, seed: each },
          { cursor: each === seed ? pgCursor : undefined, limit: remaining },
        ),
      ),
    );
    for (const page of pages) {
      // A PG's page cannot be truncated here, because only the PG can produce a cursor.
      if (objects.length + page.objects.length > maxCount)
        return { objects, cursor: { seed, pgCursor } };
      objects.push(...page.objects);
      pgCursor = page.cursor;
      if (pgCursor !== undefined) return { objects, cursor: { seed, pgCursor } };
      seed += 1;
    }
    if (objects.length === maxCount) break;
  }
  return { objects, cursor: seed < pgNum() ? { seed, pgCursor } : undefined };
}
