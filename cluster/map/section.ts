/**
 * Key-value view of the OSD map. Each collection in the map is a section, and each entry of a
 * collection is stored as an encoded key and value. Incrementals, checkpoints, digests and undo
 * work only on entries, so a new collection needs just one declaration in osd-map-sections.ts.
 */

import { assert } from "../base/assert.ts";
import { equalBytes } from "../base/bytes.ts";
import { type Codec, decode, encode } from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";
import type { OsdMap } from "./osd-map.ts";
import type { PgId } from "./pg-id.ts";
import {
  dropSharedInnerMaps,
  type NestedMap,
  type PgTable,
  pgEntries,
  pgEntry,
  updateNestedMap,
  updatePgTable,
} from "./pg-table.ts";

/** A value of undefined deletes the key. */
export type KeyChanges<K, V> = readonly (readonly [K, V | undefined])[];

/** Adapts an immutable in-memory collection to key-value access. `with` returns a copy. */
export interface EntryTable<C, K, V> {
  /** If set, keys cannot be deleted. */
  readonly isRequired?: boolean;
  get(collection: C, key: K): V | undefined;
  entries(collection: C): Iterable<readonly [K, V]>;
  with(collection: C, changes: KeyChanges<K, V>): C;
  /** Drops the parts that both collections share by reference, to speed up diffing. */
  dropShared?(left: C, right: C): readonly [C, C];
}

export function mapTable<K, V>(): EntryTable<ReadonlyMap<K, V>, K, V> {
  return {
    get: (map, key) => map.get(key),
    entries: (map) => map,
    with(map, changes) {
      const result = new Map(map);
      for (const [key, value] of changes) {
        if (value === undefined) result.delete(key);
        else result.set(key, value);
      }
      return result;
    },
  };
}

export function setTable<K>(): EntryTable<ReadonlySet<K>, K, true> {
  return {
    get: (set, key) => (set.has(key) ? true : undefined),
    *entries(set) {
      for (const key of set) yield [key, true];
    },
    with(set, changes) {
      const result = new Set(set);
      for (const [key, value] of changes) {
        if (value === undefined) result.delete(key);
        else result.add(key);
      }
      return result;
    },
  };
}

export function byPgTable<V>(): EntryTable<PgTable<V>, PgId, V> {
  return {
    get: pgEntry,
    entries: pgEntries,
    with: (table, changes) => updatePgTable<V>(table, changes),
    dropShared: dropSharedInnerMaps,
  };
}

/** An array indexed by key. It grows as needed, so the key codec must bound the keys. */
export function slotTable<V>(): EntryTable<readonly (V | undefined)[], number, V> {
  return {
    get: (slots, slot) => slots[slot],
    *entries(slots) {
      for (const [slot, value] of slots.entries()) if (value !== undefined) yield [slot, value];
    },
    with(slots, changes) {
      const result = [...slots];
      for (const [slot, value] of changes) {
        while (result.length <= slot) result.push(undefined);
        result[slot] = value;
      }
      return result;
    },
  };
}

export interface NestedKey {
  readonly outer: number;
  readonly inner: number;
}

export function nestedTable<V>(): EntryTable<NestedMap<number, number, V>, NestedKey, V> {
  return {
    get: (map, { outer, inner }) => map.get(outer)?.get(inner),
    *entries(map) {
      for (const [outer, values] of map) {
        for (const [inner, value] of values) yield [{ outer, inner }, value];
      }
    },
    with(map, changes) {
      const entries = changes.map(([{ outer, inner }, value]) => [outer, inner, value] as const);
      return updateNestedMap(map, entries);
    },
    dropShared: dropSharedInnerMaps,
  };
}

/** A single required value, stored as one entry. */
export function singleTable<V>(): EntryTable<V, undefined, V> {
  return {
    isRequired: true,
    get: (value) => value,
    *entries(value) {
      yield [undefined, value];
    },
    with(value, changes) {
      const [, next] = changes[changes.length - 1] ?? [undefined, value];
      assert(next !== undefined, "a required value cannot be deleted");
      return next;
    },
  };
}

/** A single value, stored as one entry unless it is undefined. */
export function optionalTable<V>(): EntryTable<V | undefined, undefined, V> {
  return {
    get: (value) => value,
    *entries(value) {
      if (value !== undefined) yield [undefined, value];
    },
    with: (value, changes) => (changes.length === 0 ? value : changes.at(-1)?.[1]),
  };
}

export interface MapEntry {
  readonly section: number;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** A changed entry. `before` is undefined for an insertion, and `after` for a deletion. */
export interface EntryChange {
  readonly section: number;
  readonly key: Uint8Array;
  readonly before: Uint8Array | undefined;
  readonly after: Uint8Array | undefined;
}

export interface KeyAndValue {
  readonly key: Uint8Array;
  readonly value?: Uint8Array | undefined;
}

export interface Section {
  readonly id: number;
  readonly name: string;
  /** Whether the section holds configuration, which can be undone (invariant C8). */
  readonly isUndoable: boolean;
  entries(map: OsdMap): Iterable<MapEntry>;
  changes(before: OsdMap, after: OsdMap): Iterable<EntryChange>;
  valueOf(map: OsdMap, key: Uint8Array): Uint8Array | undefined;
  /** Throws CodecError if a key or value is invalid for this section. */
  apply(map: OsdMap, entries: readonly KeyAndValue[]): OsdMap;
  /** Formats a key for display. */
  describe(key: Uint8Array): string;
}

export interface SectionDeclaration<C, K, V> {
  readonly id: number;
  readonly name: string;
  readonly isUndoable: boolean;
  readonly table: EntryTable<C, K, V>;
  readonly key: Codec<K>;
  readonly value: Codec<V>;
  read(map: OsdMap): C;
  write(map: OsdMap, collection: C): OsdMap;
  format?(key: K): string;
}

export function section<C, K, V>(declaration: SectionDeclaration<C, K, V>): Section {
  const { id, table, key: keyCodec, value: valueCodec, read, write } = declaration;
  const { name, isUndoable, format = (key: K) => String(key) } = declaration;
  const valueBytes = (value: V | undefined): Uint8Array | undefined =>
    value === undefined ? undefined : encode(valueCodec, value);

  function* changes(before: OsdMap, after: OsdMap): Generator<EntryChange> {
    const [fullBefore, fullAfter] = [read(before), read(after)];
    if (fullBefore === fullAfter) return;
    const [old, current] = table.dropShared?.(fullBefore, fullAfter) ?? [fullBefore, fullAfter];
    for (const [key, value] of table.entries(current)) {
      const previous = table.get(old, key);
      if (previous === value) continue;
      const change = { before: valueBytes(previous), after: encode(valueCodec, value) };
      if (change.before !== undefined && equalBytes(change.before, change.after)) continue;
      yield { section: id, key: encode(keyCodec, key), ...change };
    }
    for (const [key, value] of table.entries(old)) {
      if (table.get(current, key) !== undefined) continue;
      const change = { before: encode(valueCodec, value), after: undefined };
      yield { section: id, key: encode(keyCodec, key), ...change };
    }
  }

  return {
    id,
    name,
    isUndoable,
    changes,
    *entries(map) {
      for (const [key, value] of table.entries(read(map))) {
        yield { section: id, key: encode(keyCodec, key), value: encode(valueCodec, value) };
      }
    },
    valueOf: (map, key) => valueBytes(table.get(read(map), decode(keyCodec, key))),
    apply(map, entries) {
      const decoded: KeyChanges<K, V> = entries.map(({ key, value }) => {
        if (value !== undefined) return [decode(keyCodec, key), decode(valueCodec, value)];
        if (table.isRequired) throw new CodecError("OUT_OF_RANGE", `${name} cannot be deleted`, 0);
        return [decode(keyCodec, key), undefined];
      });
      return write(map, table.with(read(map), decoded));
    },
    describe: (key) => format(decode(keyCodec, key)),
  };
}
