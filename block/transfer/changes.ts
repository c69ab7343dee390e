/**
 * Finds the objects that differ between two views of a volume, from the object map alone. Only the
 * top layer is written in place, so two views that refer to the same version have the same data.
 */

import type { ForkAddress } from "../../client/forks.ts";
import type { ByteRange } from "../../client/striping.ts";
import { PAGE_OBJECTS } from "../volume/object-map.ts";
import type { ResolvedPage } from "../volume/resolver.ts";
import { MAX_IN_FLIGHT } from "./transfer.ts";

/** A volume or snapshot. */
export interface PagedView {
  readonly size: number;
  page(number: number): Promise<ResolvedPage>;
}

/** One object, cut off at the size of the end view. */
export interface Change extends ByteRange {
  readonly hadData: boolean;
  readonly hasData: boolean;
  /** The old and the new version, if the change is limited to the blocks in which they differ. */
  readonly versions: readonly [ForkAddress, ForkAddress] | undefined;
}

/** Yields the changed objects that end after offset `from`. Without `start`, all data is new. */
export async function* listChanges(
  start: PagedView | undefined,
  end: PagedView,
  objectSize: number,
  from = 0,
): AsyncGenerator<Change> {
  const pageSize = PAGE_OBJECTS * objectSize;
  const startSize = start?.size ?? 0;
  const firstPage = Math.floor(from / pageSize);
  const pageCount = Math.ceil(end.size / pageSize) - firstPage;
  const numbers = Array.from({ length: pageCount }, (_, step) => firstPage + step);
  const pages = readAhead(numbers, (number) =>
    Promise.all([
      number * pageSize,
      number * pageSize < startSize ? start?.page(number) : undefined,
      end.page(number),
    ]),
  );
  for await (const [pageOffset, before, after] of pages) {
    const limit = Math.min(end.size, pageOffset + pageSize);
    for (let offset = pageOffset; offset < limit; offset += objectSize) {
      const index = offset / objectSize;
      const length = Math.min(objectSize, limit - offset);
      const old = offset < startSize ? before?.addressOf(index) : undefined;
      const current = after.addressOf(index);
      // An object can have data beyond the end of a view, which a larger view reveals.
      const isExtended = current !== undefined && offset + length > startSize;
      const isSame = old?.object === current?.object && old?.fork === current?.fork;
      if (offset + length <= from || (isSame && !isExtended)) continue;
      const versions = old && current && !isExtended ? ([old, current] as const) : undefined;
      yield {
        offset,
        length,
        hadData: old !== undefined,
        hasData: current !== undefined,
        versions,
      };
    }
  }
}

/** Yields the results of `read` in order, with several calls in flight. Leaves none running. */
export async function* readAhead<T, R>(
  items: AsyncIterable<T> | Iterable<T>,
  read: (item: T) => Promise<R>,
  maxInFlight = MAX_IN_FLIGHT,
): AsyncGenerator<R> {
  const running: Promise<R>[] = [];
  try {
    for await (const item of items) {
      const result = read(item);
      result.catch(() => {}); // Rethrown when the result is awaited below.
      running.push(result);
      if (running.length === maxInFlight) yield await (running.shift() as Promise<R>);
    }
    for (const result of running) yield await result;
  } finally {
    await Promise.allSettled(running);
  }
}
