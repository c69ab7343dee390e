/**
 * Incrementals: the changes from one epoch to the next (Ceph's OSDMap::Incremental), as a list of
 * entries (see section.ts).
 *
 * An incremental holds new values rather than operations, so a chain of incrementals reproduces the
 * map byte for byte. The digest verifies this. It is the sum of all entry hashes modulo 2^64, so it
 * can be updated from the changed entries alone.
 */
import { assert } from "../base/assert.ts";
import { type Epoch, epoch } from "../base/ids.ts";
import { xxh64 } from "../wire/checksum.ts";
import { bytes, encode, list, optional, record, type TypeOf, u8 } from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";
import { BLANK_MAP, type OsdMap } from "./osd-map.ts";
import { SECTIONS } from "./osd-map-sections.ts";
import type { EntryChange, MapEntry, Section } from "./section.ts";

/** Maximum entries in a map: enough for five per PG at MAX_PG_COUNT, plus the per-OSD entries. */
export const MAX_ENTRY_COUNT = 1 << 21;

const sectionsById = new Map(SECTIONS.map((section) => [section.id, section]));

export const incrementalEntry = record({ section: u8, key: bytes, value: optional(bytes) });
export type IncrementalEntry = TypeOf<typeof incrementalEntry>;
export const incrementalEntries = list(incrementalEntry, { max: MAX_ENTRY_COUNT });

/** The map of epoch 0. The first published map is an edit of it. */
export const EMPTY_MAP: OsdMap = { ...BLANK_MAP, digest: computeDigest(BLANK_MAP) };

interface MapDiff {
  /** The edited map, with the next epoch number and the updated digest. */
  readonly map: OsdMap;
  readonly changes: readonly EntryChange[];
}

export function nextEpoch(map: OsdMap): Epoch {
  return epoch(map.epoch + 1);
}

/** Compares an edited map with its original. Returns undefined if nothing changed. */
export function diffMaps(before: OsdMap, edited: OsdMap): MapDiff | undefined {
  if (before === edited) return undefined;
  assert(before.epoch === edited.epoch, "cannot diff maps of different epochs");
  const changes = SECTIONS.flatMap((section) => [...section.changes(before, edited)]);
  if (changes.length === 0) return undefined;
  const digest = changes.reduce(updateDigest, before.digest);
  return { map: { ...edited, epoch: nextEpoch(before), digest }, changes };
}

export function toIncremental(changes: readonly EntryChange[]): IncrementalEntry[] {
  return changes.map(({ section, key, after }) => ({ section, key, value: after }));
}

/** Throws CodecError on entries that this version cannot decode. */
export function applyIncremental(map: OsdMap, entries: readonly IncrementalEntry[]): OsdMap {
  let { digest } = map;
  for (const { section, key, value } of entries) {
    const before = sectionOf(section).valueOf(map, key);
    digest = updateDigest(digest, { section, key, before, after: value });
  }
  return { ...withEntries(map, entries), epoch: nextEpoch(map), digest };
}

/** Applies entries without updating the epoch or the digest. */
export function withEntries(map: OsdMap, entries: readonly IncrementalEntry[]): OsdMap {
  const bySection = new Map<Section, IncrementalEntry[]>();
  for (const entry of entries) {
    const section = sectionOf(entry.section);
    const group = bySection.get(section);
    if (group === undefined) bySection.set(section, [entry]);
    else group.push(entry);
  }
  return SECTIONS.reduce((result, section) => {
    const changed = bySection.get(section);
    return changed === undefined ? result : section.apply(result, changed);
  }, map);
}

export function* mapEntries(map: OsdMap): Generator<MapEntry> {
  for (const section of SECTIONS) yield* section.entries(map);
}

export function mapFromEntries(mapEpoch: Epoch, entries: readonly MapEntry[]): OsdMap {
  return { ...applyIncremental(EMPTY_MAP, entries), epoch: mapEpoch };
}

/** Computes the digest from all entries. */
export function computeDigest(map: OsdMap): bigint {
  let digest = 0n;
  for (const entry of mapEntries(map)) digest += hashEntry(entry);
  return BigInt.asUintN(64, digest);
}

export function sectionOf(id: number): Section {
  const section = sectionsById.get(id);
  if (section !== undefined) return section;
  throw new CodecError("UNKNOWN_TYPE", `unknown OSD map section ${id}`, 0);
}

function updateDigest(digest: bigint, { section, key, before, after }: EntryChange): bigint {
  const removed = before === undefined ? 0n : hashEntry({ section, key, value: before });
  const added = after === undefined ? 0n : hashEntry({ section, key, value: after });
  return BigInt.asUintN(64, digest - removed + added);
}

function hashEntry(entry: MapEntry): bigint {
  return xxh64(encode(incrementalEntry, entry));
}

/** Whether two maps have the same content. Stops at the first difference. */
export function hasSameContent(before: OsdMap, after: OsdMap): boolean {
  if (before === after) return true;
  return SECTIONS.every((section) => {
    for (const _ of section.changes(before, after)) return false;
    return true;
  });
}
