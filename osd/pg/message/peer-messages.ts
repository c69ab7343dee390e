/**
 * Messages between OSDs.
 *
 * PG requests carry the sender's incarnation and map epoch, and the first epoch of their interval.
 * Receivers reject messages from an old incarnation or interval (invariant O5).
 */
import { fragmentHeader } from "../../../cluster/erasure/fragment.ts";
import { epochCodec } from "../../../cluster/map/osd-info.ts";
import { SNAPSHOT_OBJECT_PREFIX } from "../../../cluster/map/pool-info.ts";
import { objectVersion } from "../../../cluster/message/object-version.ts";
import { CLIENT_MESSAGES, MAX_ATTRIBUTES } from "../../../cluster/message/osd-op.ts";
import { pgIdCodec } from "../../../cluster/message/osd-report.ts";
import {
  bool,
  bytes,
  f64,
  list,
  map,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u8,
  u32,
  u53,
} from "../../../cluster/wire/codec.ts";
import { createRegistry, type MessageOf } from "../../../cluster/wire/registry.ts";
import { extendedRecord, versioned } from "../../../cluster/wire/versioned.ts";
import { logEntry } from "../../types/log-entry.ts";
import { objectChange } from "../../types/object-change.ts";
import { duplicate, MAX_DUPLICATES } from "../state/duplicates.ts";
import { missingObject } from "../state/missing-set.ts";
import {
  lostLog,
  pgDamage,
  scrubbedObject,
  scrubErrors,
  scrubProgress,
} from "../state/pg-damage.ts";
import { pgCounts, pgHistory, pgInfo, scrubTimes } from "../state/pg-info.ts";

export const MAX_ENTRIES_PER_PAGE = 4_096;
export const MAX_BATCH_WRITES = 64;
export const MAX_OMAP_PUSH_CHUNKS = 1_024;
export const MAX_SCAN_OBJECTS = 4_096;
export const MAX_DISCARDED_OBJECTS = 64;

/** Where the next chunk of a pushed or pulled object starts. Data is sent before omap entries. */
const recoveryCursor = record({ offset: u53, omapKey: optional(bytes) });
export type RecoveryCursor = TypeOf<typeof recoveryCursor>;

const recoveryChunk = record({
  object: str,
  hash: u32,
  /** The first chunk of a full copy resets the object. */
  change: objectChange,
  /** Undefined for the last chunk. */
  next: optional(recoveryCursor),
  /** The chunk is a delta: only the changed omap entries, plus all attributes (invariant O7). */
  isPartial: bool,
});
export type RecoveryChunk = TypeOf<typeof recoveryChunk>;

const scannedObject = record({ name: str, hash: u32, version: objectVersion });
export type ScannedObject = TypeOf<typeof scannedObject>;

export type ScrubbedObject = TypeOf<typeof scrubbedObject>;
export type ScrubQuery = Omit<OsdMessageOf<"scrub">, keyof typeof pgHeader | "type" | "sequence">;

const sender = record({ nonce: u53, epoch: epochCodec });
export type Sender = TypeOf<typeof sender>;

/** Fields common to all PG requests. `since` is the sender's same_interval_since. */
const pgHeader = { sender, pg: pgIdCodec, since: epochCodec };

const message = <const F extends Parameters<typeof record>[0]>(fields: F) =>
  versioned(1, record(fields));

const replicatedWrite = record({
  entry: logEntry,
  /** Undefined if the receiver should only log the entry. */
  change: optional(objectChange),
});

const PEER_MESSAGES = {
  // Peering.
  queryInfo: { id: 0x0500, body: message(pgHeader) },
  /** Response to `queryInfo`. `info` is undefined if the OSD does not have the PG. */
  info: {
    id: 0x0501,
    body: message({
      info: optional(pgInfo),
      leaseRemainingMs: f64,
      lostLog: optional(lostLog),
    }),
  },
  /** Requests the log entries that follow the newest version at or before `after`. */
  queryLog: { id: 0x0502, body: message({ ...pgHeader, after: objectVersion }) },
  log: {
    id: 0x0503,
    body: message({
      base: objectVersion,
      entries: list(logEntry, { max: MAX_ENTRIES_PER_PAGE }),
      /** Set only on the last page. */
      end: optional(
        record({ counts: pgCounts, duplicates: list(duplicate, { max: MAX_DUPLICATES }) }),
      ),
    }),
  },
  /** Tells a replica or backfill target to merge the primary's log and start accepting writes. */
  activate: {
    id: 0x0504,
    body: message({
      ...pgHeader,
      info: pgInfo,
      /** Set for a backfill target: the position at which backfill starts. */
      backfillFrom: optional(bytes),
      fragmentPosition: optional(u8),
    }),
  },
  activated: { id: 0x0505, body: message({ missingCount: u32, damage: pgDamage }) },
  queryMissing: { id: 0x0506, body: message({ ...pgHeader, after: str }) },
  missing: {
    id: 0x0507,
    body: message({ objects: list(missingObject, { max: MAX_ENTRIES_PER_PAGE }), isLast: bool }),
  },
  /** Sent by the primary when the PG goes active and when it becomes clean. */
  history: { id: 0x0508, body: message({ ...pgHeader, history: pgHistory }) },
  /**
   * Tells the primary, which may not know of the PG, that the sender has it. The response is
   * `notifyAck`.
   */
  notify: { id: 0x0509, body: message({ ...pgHeader, info: pgInfo }) },
  notifyAck: { id: 0x050a, body: message({ shouldRemove: bool }) },
  /**
   * Rejects a request from another interval or incarnation. `epoch` is that of the responder's map.
   */
  staleInterval: { id: 0x050b, body: message({ epoch: epochCodec }) },

  // Replication.
  /**
   * Consecutive writes of a PG. A message with several writes has no payload and changes only the
   * xattrs and omap entries of one object, so that the replica can apply it as one transaction.
   */
  replicate: {
    id: 0x0510,
    body: message({
      ...pgHeader,
      writes: list(replicatedWrite, { max: MAX_BATCH_WRITES }),
      trimTo: u53,
    }),
  },
  /** Cumulative ack of replicated writes. */
  replicated: {
    id: 0x0511,
    body: message({
      ...pgHeader,
      /** Log entries up to this number are durably applied to their objects. */
      appliedUpTo: u53,
      /** Entries up to this number are durably logged, but may await the repair of an object. */
      loggedUpTo: u53,
      /** A write was lost or arrived out of sequence, so the primary must resend. */
      hasGap: bool,
      corrupt: list(record({ object: str, hash: u32 }), { max: MAX_SCAN_OBJECTS }),
    }),
  },
  /** Asks for an ack, which reports a gap unless the writes up to `sentUpTo` have arrived. */
  requestAck: { id: 0x0512, body: message({ ...pgHeader, sentUpTo: u53 }) },

  // Recovery, backfill, scrub.
  pull: {
    id: 0x0520,
    body: message({
      ...pgHeader,
      object: str,
      hash: u32,
      need: objectVersion,
      have: optional(objectVersion),
      omapKeys: list(bytes, { max: 64 }),
      cursor: optional(recoveryCursor),
    }),
  },
  pulled: { id: 0x0521, body: message({ chunk: optional(recoveryChunk) }) },
  pullFragment: {
    id: 0x052d,
    body: message({ ...pgHeader, object: str, hash: u32, need: objectVersion }),
  },
  pulledFragment: {
    id: 0x052e,
    body: message({
      found: optional(
        record({ header: fragmentHeader, attributes: map(str, bytes, { max: MAX_ATTRIBUTES }) }),
      ),
      /** The sender has never stored a fragment of this version (invariant E4). */
      isUnwritten: bool,
    }),
  },
  /** Carries a chunk of the object. `logPosition` is the number of the primary's log head. */
  push: { id: 0x0522, body: message({ ...pgHeader, logPosition: u53, chunk: recoveryChunk }) },
  /** Carries several whole objects. */
  pushBatch: {
    id: 0x052f,
    body: message({
      ...pgHeader,
      logPosition: u53,
      chunks: list(recoveryChunk, { max: MAX_BATCH_WRITES }),
    }),
  },
  /**
   * Carries changes to one omap that clients are still writing to (invariant O24). `sequence` counts
   * these requests within an interval.
   */
  pushOmap: {
    id: 0x053f,
    body: message({
      ...pgHeader,
      logPosition: u53,
      sequence: u53,
      chunks: list(recoveryChunk, { max: MAX_OMAP_PUSH_CHUNKS }),
    }),
  },
  /**
   * "unexpected": the chunk is out of sequence or for the wrong version; resend the full object.
   * "full": a backfill target has no space.
   */
  pushed: {
    id: 0x052b,
    body: message({ result: oneOf("complete", "more", "unexpected", "full") }),
  },
  scan: { id: 0x0523, body: message({ ...pgHeader, from: bytes, until: optional(bytes) }) },
  /** Lists the objects before `until`, which may be earlier than requested. */
  scanned: {
    id: 0x0524,
    body: message({
      objects: list(scannedObject, { max: MAX_SCAN_OBJECTS }),
      until: optional(bytes),
    }),
  },
  /**
   * Advances the target's `lastBackfill` to `to`; undefined completes the backfill. The target
   * deletes the objects in `removed` and adds those in `missing` to its missing set.
   */
  backfillProgress: {
    id: 0x0525,
    body: message({
      ...pgHeader,
      to: optional(bytes),
      removed: list(record({ object: str, hash: u32 }), { max: MAX_SCAN_OBJECTS }),
      missing: list(record({ object: str, hash: u32, need: objectVersion }), {
        max: MAX_SCAN_OBJECTS,
      }),
    }),
  },
  /**
   * Has a full OSD delete stale objects (invariant O25). `sequence` counts these requests within an
   * interval. Needs the feature "release-0-4".
   */
  discard: {
    id: 0x053b,
    body: message({
      ...pgHeader,
      sequence: u53,
      objects: list(record({ object: str, hash: u32 }), { max: MAX_DISCARDED_OBJECTS }),
    }),
  },
  done: { id: 0x0526, body: message({}) },
  scrub: {
    id: 0x0527,
    body: extendedRecord(
      // `sequence` identifies the retries of a request within an interval.
      { ...pgHeader, from: bytes, until: optional(bytes), isDeep: bool, sequence: u53 },
      {
        /** Digests the stored checksums instead of the data. */
        usesChecksums: optional(bool),
        /** If set, also reads the extents that no disk verification within this age has covered. */
        maxAgeMs: optional(u53),
        omapPage: optional(record({ object: str, from: bytes, until: optional(bytes) })),
      },
    ),
  },
  /** Calls the receiver's `PgHost.requestVerification`. */
  requestVerification: { id: 0x0551, body: message({ ...pgHeader, maxAgeMs: u53 }) },
  verification: { id: 0x0552, body: message({ percent: optional(u8) }) },
  scrubbed: {
    id: 0x0528,
    body: message({ objects: list(scrubbedObject, { max: MAX_SCAN_OBJECTS }) }),
  },
  /** Requests a reservation, which is held until it is released or the interval ends. */
  reserve: {
    id: 0x0529,
    body: message({ ...pgHeader, kind: oneOf("backfill", "scrub"), priority: u8 }),
  },
  reserved: { id: 0x052c, body: message({ isGranted: bool }) },
  release: { id: 0x052a, body: message({ ...pgHeader, kind: oneOf("backfill", "scrub") }) },
  /** Asks a backfill target whether the PG fits. */
  querySpace: {
    id: 0x0539,
    body: extendedRecord(pgHeader, {
      /** The share of the PG's bytes that are not holes. Needs the feature "release-0-4". */
      allocatedShare: optional(f64),
    }),
  },
  space: { id: 0x053a, body: message({ isTooFull: bool }) },

  // Damage.
  queryVersion: { id: 0x0540, body: message({ ...pgHeader, object: str, hash: u32 }) },
  /** `version` is VERSION_ZERO if the object does not exist, and undefined if it is corrupt. */
  storedVersion: { id: 0x0541, body: message({ version: optional(objectVersion) }) },
  /** Tells a replica that the primary is repairing one of its objects. One-way, best effort. */
  repairing: { id: 0x0542, body: message({ ...pgHeader, needsScrub: bool }) },
  /** Asks the primary for a deep scrub. One-way, and repeated until `scrubStatus` reports it. */
  scrubWanted: { id: 0x0543, body: message({ ...pgHeader, faults: u53 }) },
  /** Updates a replica's damage record and scrub times. `sequence` orders the updates of an interval. */
  scrubStatus: {
    id: 0x0544,
    body: message({
      ...pgHeader,
      sequence: u53,
      scrubErrors,
      scrubbedFaults: u53,
      scrubProgress: optional(scrubProgress),
      lastScrub: scrubTimes,
    }),
  },
  /** Relays an operator's decision to continue without the receiver's lost log. */
  acceptLostLog: { id: 0x0545, body: message(pgHeader) },

  // Read leases. One lease covers all PGs that two OSDs share (invariant O2).
  lease: { id: 0x0530, body: message({ sender }) },
  /** Carries the granter's map epoch, the newest epoch that it has persisted, and its wall clock. */
  leased: {
    id: 0x0531,
    body: message({ epoch: epochCodec, persistedEpoch: epochCodec, wallMs: u53 }),
  },

  /** Repeated while the sender is at its failsafe full limit (invariant D10). */
  failsafeFull: { id: 0x0538, body: message({ sender }) },
} as const;

/** All messages accepted on an OSD's data port. */
export const osdRegistry = createRegistry(
  { ...CLIENT_MESSAGES, ...PEER_MESSAGES },
  // The dispatcher also checks the pool of an object operation, which needs the map.
  ({ role }, request) => {
    const { type } = request;
    // Only the role monitor, which skips these checks, may override object lock (invariant G12).
    const steps = type === "operate" ? request.steps : [];
    if (steps.some((step) => "method" in step && step.method === "destroyVersion")) return false;
    if (role === "osd") return Object.hasOwn(PEER_MESSAGES, type);
    if (role === "admin") return Object.hasOwn(CLIENT_MESSAGES, type);
    if (type === "operate" || type === "readFragment" || type === "readReplica")
      return !request.object.startsWith(SNAPSHOT_OBJECT_PREFIX);
    return type === "listObjects" || type === "waitForPg";
  },
);
export type OsdMessage = MessageOf<typeof osdRegistry>;
export type OsdMessageOf<Type extends OsdMessage["type"]> = Extract<
  OsdMessage,
  { readonly type: Type }
>;
