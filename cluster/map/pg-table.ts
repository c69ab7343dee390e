/**
 * Sparse per-PG data, such as upmaps and pg_temp. Entries are keyed by pool and then by seed, so
 * mapping a whole pool finds its few entries without building a key for every PG.
 */
import type { PoolId } from "../base/ids.ts";
import type { PgId } from "./pg-id.ts";

/** A two-level map. Empty inner maps are omitted. */
export type NestedMap<Outer, Inner, V> = ReadonlyMap<Outer, ReadonlyMap<Inner, V>>;

/** Drops the inner maps that both sides share, to make diffing large maps cheap. */
export function dropSharedInnerMaps<Outer, Inner, V>(
  left: NestedMap<Outer, Inner, V>,
  right: NestedMap<Outer, Inner, V>,
): readonly [NestedMap<Outer, Inner, V>, NestedMap<Outer, Inner, V>] {
  const without = (one: typeof left, other: typeof left): typeof left =>
    new Map([...one].filter(([outer, values]) => other.get(outer) !== values));
  return [without(left, right), without(right, left)];
}

/** Returns a copy with the changes applied; undefined deletes. Untouched inner maps are shared. */
export function updateNestedMap<Outer, Inner, V>(
  map: NestedMap<Outer, Inner, V>,
  changes: Iterable<readonly [Outer, Inner, V | undefined]>,
): NestedMap<Outer, Inner, V> {
  const changed = new Map<Outer, Map<Inner, V>>();
  for (const [outer, inner, value] of changes) {
    const values = changed.get(outer) ?? new Map(map.get(outer));
    changed.set(outer, values);
    if (value === undefined) values.delete(inner);
    else values.set(inner, value);
  }
  const result = new Map([...map, ...changed]);
  for (const [outer, values] of changed) if (values.size === 0) result.delete(outer);
  return result;
}

export type PgTable<T> = ReadonlyMap<PoolId, ReadonlyMap<number, T>>;

export function pgEntry<T>(table: PgTable<T>, { pool, seed }: PgId): T | undefined {
  return table.get(pool)?.get(seed);
}

export function pgTable<T>(entries: Iterable<readonly [PgId, T]> = []): PgTable<T> {
  return updatePgTable(new Map(), entries);
}

/** Returns a copy with the changes applied; undefined deletes an entry. */
export function updatePgTable<T>(
  table: PgTable<T>,
  changes: Iterable<readonly [PgId, T | undefined]>,
): PgTable<T> {
  const nestedChanges = [...changes].map(([{ pool, seed }, value]) => [pool, seed, value] as const);
  return updateNestedMap(table, nestedChanges);
}

/** Returns a copy without the matching entries, or the same table if no entry matches. */
export function withoutPgEntries<T>(
  table: PgTable<T>,
  matches: (value: T, pg: PgId) => boolean,
): PgTable<T> {
  const removals = [...pgEntries(table)]
    .filter(([pg, value]) => matches(value, pg))
    .map(([pg]) => [pg, undefined] as const);
  return removals.length === 0 ? table : updatePgTable(table, removals);
}

export function* pgEntries<T>(table: PgTable<T>): Generator<readonly [PgId, T]> {
  for (const [pool, entries] of table) {
    for (const [seed, value] of entries) yield [{ pool, seed }, value];
  }
}
