/**
 * Incrementals: the changes from one epoch to the next (Ceph's OSDMap::Incremental), as a list of
 * rows. A row is one key-value entry of the map (see section.ts).
 *
 * An incremental holds new values rather than operations, so a chain of incrementals reproduces the
 * map byte for byte. The digest verifies this. It is the sum of all row hashes modulo 2^64, so it
 * can be updated from the changed rows alone.
 */
import { assert } from "../base/assert.ts";
import { type Epoch, epoch } from "../base/ids.ts";
import { xxh64 } from "../wire/checksum.ts";
import { bytes, encode, list, optional, record, type TypeOf, u8 } from "../wire/codec.ts";
import { CodecError } from "../wire/codec-error.ts";
import { BLANK_MAP, type OsdMap } from "./osd-map.ts";
import { SECTIONS } from "./osd-map-sections.ts";
import type { Row, RowChange, Section } from "./section.ts";

/** Maximum rows in a map: enough for five per PG at MAX_PG_COUNT, plus the per-OSD rows. */
export const MAX_ROW_COUNT = 1 << 21;

const sectionsById = new Map(SECTIONS.map((section) => [section.id, section]));

export const incrementalRow = record({ section: u8, key: bytes, value: optional(bytes) });
export type IncrementalRow = TypeOf<typeof incrementalRow>;
export const incrementalRows = list(incrementalRow, { max: MAX_ROW_COUNT });

/** The map of epoch 0. The first published map is an edit of it. */
export const EMPTY_MAP: OsdMap = { ...BLANK_MAP, digest: computeDigest(BLANK_MAP) };

export interface MapDiff {
  /** The edited map, with the next epoch number and the updated digest. */
  readonly map: OsdMap;
  readonly changes: readonly RowChange[];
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

export function toIncremental(changes: readonly RowChange[]): IncrementalRow[] {
  return changes.map(({ section, key, after }) => ({ section, key, value: after }));
}

/** Throws CodecError on rows that this version cannot decode. */
export function applyIncremental(map: OsdMap, rows: readonly IncrementalRow[]): OsdMap {
  let { digest } = map;
  for (const { section, key, value } of rows) {
    const before = sectionOf(section).valueOf(map, key);
    digest = updateDigest(digest, { section, key, before, after: value });
  }
  return { ...withRows(map, rows), epoch: nextEpoch(map), digest };
}

/** Applies rows without updating the epoch or the digest. */
export function withRows(map: OsdMap, rows: readonly IncrementalRow[]): OsdMap {
  const bySection = new Map<Section, IncrementalRow[]>();
  for (const row of rows) {
    const section = sectionOf(row.section);
    const group = bySection.get(section);
    if (group === undefined) bySection.set(section, [row]);
    else group.push(row);
  }
  return SECTIONS.reduce((result, section) => {
    const changed = bySection.get(section);
    return changed === undefined ? result : section.apply(result, changed);
  }, map);
}

export function* mapRows(map: OsdMap): Generator<Row> {
  for (const section of SECTIONS) yield* section.rows(map);
}

export function mapFromRows(mapEpoch: Epoch, rows: readonly Row[]): OsdMap {
  return { ...applyIncremental(EMPTY_MAP, rows), epoch: mapEpoch };
}

/** Computes the digest from all rows. */
export function computeDigest(map: OsdMap): bigint {
  let digest = 0n;
  for (const row of mapRows(map)) digest += hashRow(row);
  return BigInt.asUintN(64, digest);
}

export function sectionOf(id: number): Section {
  const section = sectionsById.get(id);
  if (section !== undefined) return section;
  throw new CodecError("UNKNOWN_TYPE", `unknown OSD map section ${id}`, 0);
}

function updateDigest(digest: bigint, { section, key, before, after }: RowChange): bigint {
  const removed = before === undefined ? 0n : hashRow({ section, key, value: before });
  const added = after === undefined ? 0n : hashRow({ section, key, value: after });
  return BigInt.asUintN(64, digest - removed + added);
}

function hashRow(row: Row): bigint {
  return xxh64(encode(incrementalRow, row));
}

/** Whether two maps have the same content. Stops at the first difference. */
export function hasSameContent(before: OsdMap, after: OsdMap): boolean {
  if (before === after) return true;
  return SECTIONS.every((section) => {
    for (const _ of section.changes(before, after)) return false;
    return true;
  });
}
