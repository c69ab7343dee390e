/**
 * What OSDs say to each other about PGs. Every message names the process that it comes from and the epoch of its map (O5), and
 * the first epoch of the interval that it belongs to: one of an interval that is over changes nothing.
 */
import { epochCodec } from "../../cluster/map/osd-info.ts";
import { objectVersion } from "../../cluster/message/object-version.ts";
import { CLIENT_MESSAGES } from "../../cluster/message/osd-op.ts";
import { pgIdCodec } from "../../cluster/message/osd-report.ts";
import {
  bool,
  bytes,
  f64,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
  u64,
} from "../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../cluster/wire/registry.ts";
import { versioned } from "../../cluster/wire/versioned.ts";
import { DUPLICATES_MAX, duplicate } from "../pg/state/duplicates.ts";
import { logEntry } from "../pg/state/log-entry.ts";
import { missingObject } from "../pg/state/missing-set.ts";
import { pgCounts, pgHistory, pgInfo } from "../pg/state/pg-info.ts";
import { objectChange } from "./object-change.ts";

export const ENTRIES_PER_PAGE_MAX = 4_096;
export const SCAN_MAX = 4_096;

/** Where to go on with an object that comes in pieces: its data first, then its rows. */
export const pieceCursor = record({ offset: u53, row: optional(bytes) });
export type PieceCursor = TypeOf<typeof pieceCursor>;

export const piece = record({
  object: str,
  hash: u32,
  /** What to make of the object by this piece; the first one makes it anew unless only rows are sent. */
  change: objectChange,
  /** Undefined: this was the last one. */
  next: optional(pieceCursor),
  /** Only rows that differ, and all attributes, for who has the version before (O7). */
  isPartial: bool,
});
export type Piece = TypeOf<typeof piece>;

export const scannedObject = record({ name: str, hash: u32, version: objectVersion });
export type ScannedObject = TypeOf<typeof scannedObject>;

export const scrubbedObject = record({
  name: str,
  hash: u32,
  version: objectVersion,
  size: u53,
  /** Of its attributes and rows; with `data`, of its data. */
  digest: u64,
  data: optional(u64),
  isDamaged: bool,
});
export type ScrubbedObject = TypeOf<typeof scrubbedObject>;

const sender = record({ nonce: u53, epoch: epochCodec });
export type Sender = TypeOf<typeof sender>;

/** Of a PG, in the interval that began in that epoch. */
const about = { sender, pg: pgIdCodec, since: epochCodec };

const message = <const F extends Parameters<typeof record>[0]>(fields: F) =>
  versioned(1, record(fields));

export const PEER_MESSAGES = {
  // Peering.
  askInfo: { id: 0x0500, body: message(about) },
  /** Undefined: it has no copy. */
  info: { id: 0x0501, body: message({ info: optional(pgInfo), leaseLeftMs: f64 }) },
  /** What the log has after an entry that the asker has, too, as far as `after` tells. */
  askLog: { id: 0x0502, body: message({ ...about, after: objectVersion }) },
  log: {
    id: 0x0503,
    body: message({
      base: objectVersion,
      entries: list(logEntry, { max: ENTRIES_PER_PAGE_MAX }),
      /** Undefined: more entries come. */
      end: optional(
        record({ counts: pgCounts, duplicates: list(duplicate, { max: DUPLICATES_MAX }) }),
      ),
    }),
  },
  /** The primary says which log counts, and who is in. */
  activate: {
    id: 0x0504,
    body: message({
      ...about,
      info: pgInfo,
      /** The copy is to be filled object by object, from this position on. */
      fillsFrom: optional(bytes),
    }),
  },
  activated: { id: 0x0505, body: message({ missingCount: u32 }) },
  askMissing: { id: 0x0506, body: message({ ...about, after: str }) },
  missing: {
    id: 0x0507,
    body: message({ objects: list(missingObject, { max: ENTRIES_PER_PAGE_MAX }), isLast: bool }),
  },
  /** Every member has what the interval begins with, or every copy is whole. */
  history: { id: 0x0508, body: message({ ...about, history: pgHistory }) },
  /** Who has a copy tells the primary, which may not know of the PG. */
  notify: { id: 0x0509, body: message({ ...about, info: pgInfo }) },
  noted: { id: 0x050a, body: message({ isToRemove: bool }) },
  /** The question is of another interval than the one that is known here, or of another process. */
  over: { id: 0x050b, body: message({ epoch: epochCodec }) },

  // Writes.
  replicate: {
    id: 0x0510,
    body: message({
      ...about,
      entry: logEntry,
      /** Undefined: only the entry is for this member. */
      change: optional(objectChange),
      trimTo: u53,
    }),
  },
  /**
   * Everything up to `number` is on its disk. Its log goes on to `logged`: what is between waits for objects that turned out to
   * be damaged.
   */
  replicated: {
    id: 0x0511,
    body: message({
      ...about,
      number: u53,
      logged: u53,
      isBehind: bool,
      lost: list(record({ object: str, hash: u32 }), { max: SCAN_MAX }),
    }),
  },

  // Recovery, backfill, scrub.
  pull: {
    id: 0x0520,
    body: message({
      ...about,
      object: str,
      hash: u32,
      need: objectVersion,
      have: optional(objectVersion),
      rows: list(bytes, { max: 64 }),
      cursor: optional(pieceCursor),
    }),
  },
  pulled: { id: 0x0521, body: message({ piece: optional(piece) }) },
  /** Of an object as it is after the write of the number `at`. */
  push: { id: 0x0522, body: message({ ...about, at: u53, piece }) },
  /** `unexpected`: it does not continue what came before, or is for a version that is not there: the whole object is sent anew. */
  pushed: { id: 0x052b, body: message({ arrival: oneOf("arrived", "more", "unexpected") }) },
  scan: {
    id: 0x0523,
    body: message({ ...about, from: bytes, until: optional(bytes) }),
  },
  /** Those before `until`, which may be nearer than what was asked for. */
  scanned: {
    id: 0x0524,
    body: message({
      objects: list(scannedObject, { max: SCAN_MAX }),
      until: optional(bytes),
    }),
  },
  /** The target has everything before that position but what is missed, as the primary misses it. Undefined: all. */
  filled: {
    id: 0x0525,
    body: message({
      ...about,
      to: optional(bytes),
      removed: list(record({ object: str, hash: u32 }), { max: SCAN_MAX }),
      missed: list(record({ object: str, hash: u32, need: objectVersion }), { max: SCAN_MAX }),
    }),
  },
  done: { id: 0x0526, body: message({}) },
  scrub: {
    id: 0x0527,
    body: message({ ...about, from: bytes, until: optional(bytes), isDeep: bool }),
  },
  scrubbed: { id: 0x0528, body: message({ objects: list(scrubbedObject, { max: SCAN_MAX }) }) },
  /** A place among the PGs that do such work at once; it lasts until it is given back or the interval is over. */
  reserve: {
    id: 0x0529,
    body: message({ ...about, kind: oneOf("backfill", "scrub"), isUrgent: bool }),
  },
  reserved: { id: 0x052c, body: message({ isGranted: bool }) },
  release: { id: 0x052a, body: message({ ...about, kind: oneOf("backfill", "scrub") }) },

  // For all PGs that two OSDs share (O2).
  lease: { id: 0x0530, body: message({ sender }) },
  /** With the map that it has, and the newest that its disk has: it starts from there if it ends now. */
  leased: { id: 0x0531, body: message({ epoch: epochCodec, saved: epochCodec }) },
} as const;

/** What an OSD understands at its address: clients and peers. */
export const osdRegistry = createRegistry({ ...CLIENT_MESSAGES, ...PEER_MESSAGES });
export type OsdMessage = MessageOf<typeof osdRegistry>;
export type OsdMessageOf<Type extends OsdMessage["type"]> = Extract<
  OsdMessage,
  { readonly type: Type }
>;
