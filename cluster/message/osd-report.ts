/**
 * Requests from OSDs to the controller. A controller that is not the leader responds with
 * `notController`; the sender then looks up the leader and retries.
 */

import { epochCodec, osdIdCodec } from "../map/osd-info.ts";
import type { PgId } from "../map/pg-id.ts";
import { poolIdCodec } from "../map/pool-info.ts";
import {
  bool,
  type Codec,
  f64,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
} from "../wire/codec.ts";
import { messageBody } from "../wire/registry.ts";
import { extendedRecord } from "../wire/versioned.ts";
import { osdPort } from "./probe.ts";

export const MAX_PGS_PER_REPORT = 4_096;
export const MAX_OSDS_PER_PG = 64;

export const pgIdCodec: Codec<PgId> = record({ pool: poolIdCodec, seed: u32 });
const osdList = list(osdIdCodec, { max: MAX_OSDS_PER_PG });

/** An OSD that has yet to receive objects of a PG, and the OSD that it gets them from. */
const transfer = record({ from: osdIdCodec, to: osdIdCodec });
export type Transfer = TypeOf<typeof transfer>;

/** PG statistics, reported by the primary. */
const pgStat = record({
  pg: pgIdCodec,
  /** Bits of PG_STATES. */
  state: u32,
  /** Increases with every change to the PG. Orders reports within an epoch. */
  sequence: u53,
  up: osdList,
  acting: osdList,
  /** Ceph's last_epoch_clean. The PG needs no maps from before this epoch (invariant O29). */
  lastClean: epochCodec,
  objects: u53,
  /** The size of the objects' data and omaps. */
  bytes: u53,
  /** `degraded` and `misplaced` count replicas; `unfound` counts objects. */
  degraded: u53,
  misplaced: u53,
  unfound: u53,
  scrubErrors: u32,
  /** Outstanding recovery and backfill. Each member of the up and acting sets can be a target. */
  transfers: list(transfer, { max: 2 * MAX_OSDS_PER_PG }),
  /** The current and past members of a PG that may need a down OSD. Absent if there are too many. */
  holders: optional(osdList),
  /** In an unverified PG, the members of the acting set whose copies need a deep scrub. */
  unverified: optional(osdList),
});
export type PgStat = TypeOf<typeof pgStat>;

const osdStat = record({
  totalBytes: u53,
  usedBytes: u53,
  /** The device of the journal and metadata, if it is a separate one. */
  metadata: optional(record({ totalBytes: u53, usedBytes: u53 })),
  /** Identifies the file system. In-memory OSDs omit this field and the next two. */
  diskId: optional(str),
  /**
   * The part of `usedBytes` that this OSD's store occupies, and an upper estimate of how much of
   * the store is deleted data that has not been reclaimed yet.
   */
  storeBytes: optional(u53),
  garbageBytes: optional(u53),
  /** The number of slow operations, and the age of the oldest. */
  slowOps: u32,
  oldestSlowMs: u53,
  /** Counters since the previous report. */
  readOps: u53,
  writeOps: u53,
  readBytes: u53,
  writtenBytes: u53,
  recoveredObjects: u53,
  recoveredBytes: u53,
  /** The total duration of the client operations in `readOps` and `writeOps`. */
  readMs: f64,
  writeMs: f64,
  commitMs: f64,
  /** The OSD's wall clock when it sent the report. */
  wallMs: f64,
  /** The number of recent repairs. */
  repairs: optional(u53),
  /** The machine, path and drives of the store. Without an agent, nothing else identifies them. */
  diskName: optional(str),
});
export type OsdStat = TypeOf<typeof osdStat>;

/** Maximum number of peers that a booting OSD checks its connectivity with. */
export const MAX_CHECKED_PEERS = 64;

/** A connection between a booting OSD and a peer that could not be established. */
const failedCheck = record({
  peer: osdIdCodec,
  /** The direction of the connection, as seen from the booting OSD. */
  direction: oneOf("inbound", "outbound"),
  port: osdPort,
});
export type FailedCheck = TypeOf<typeof failedCheck>;

/**
 * - `silent`, `refused`: the peer's heartbeat port does not respond, or refuses connections.
 * - `data`: the peer responds to heartbeats, but its data port is unreachable.
 * - `reverse`: the peer is reachable, but says that it cannot reach the reporter.
 */
const failureKind = oneOf("silent", "refused", "data", "reverse");
export type FailureKind = TypeOf<typeof failureKind>;

export const OSD_REPORTS = {
  /** Allocates an ID for a new store. Idempotent for a given `uuid`. */
  osdCreate: {
    id: 0x0301,
    body: messageBody({ uuid: str, host: str, deviceClass: str, bytes: u53 }),
  },
  boot: {
    id: 0x0302,
    body: messageBody({
      osd: osdIdCodec,
      uuid: str,
      nonce: u53,
      address: str,
      heartbeatAddress: str,
      host: str,
      /** Empty if the OSD has no device class. */
      deviceClass: str,
      bytes: u53,
      version: str,
      /** The epoch of the OSD's newest map. */
      epoch: epochCodec,
      /** The last interval that ended with a clean shutdown (Ceph's last_clean_interval). */
      cleanFrom: epochCodec,
      cleanTo: epochCodec,
      /** The OSD was marked down while running, and boots again with the same nonce. */
      wasWronglyDown: bool,
      failedChecks: list(failedCheck, { max: MAX_CHECKED_PEERS }),
    }),
  },
  /** A failure report about a peer (Ceph's MOSDFailure). */
  failure: {
    id: 0x0303,
    body: messageBody({
      reporter: osdIdCodec,
      osd: osdIdCodec,
      /** Identifies the incarnation of the reported OSD. */
      upFrom: epochCodec,
      kind: failureKind,
      silentMs: u53,
    }),
  },
  /** Cancels a failure report. */
  alive: {
    id: 0x0304,
    body: messageBody({ reporter: osdIdCodec, osd: osdIdCodec, upFrom: epochCodec }),
  },
  upThru: { id: 0x0305, body: messageBody({ osd: osdIdCodec, nonce: u53, epoch: epochCodec }) },
  /** An empty OSD list removes the pg_temp entry. */
  pgTemp: {
    id: 0x0306,
    body: messageBody({
      osd: osdIdCodec,
      nonce: u53,
      entries: list(record({ pg: pgIdCodec, osds: osdList }), { max: MAX_PGS_PER_REPORT }),
    }),
  },
  /** Reports PGs that now exist on all of their OSDs. */
  pgsCreated: {
    id: 0x0307,
    body: messageBody({
      osd: osdIdCodec,
      nonce: u53,
      pgs: list(pgIdCodec, { max: MAX_PGS_PER_REPORT }),
    }),
  },
  stats: {
    id: 0x0308,
    body: extendedRecord(
      {
        osd: osdIdCodec,
        nonce: u53,
        epoch: epochCodec,
        stat: osdStat,
        pgs: list(pgStat, { max: MAX_PGS_PER_REPORT }),
      },
      // A new sample of the disk's service time.
      { diskServiceUs: optional(u53) },
    ),
  },
  /** Announces a clean shutdown, so the OSD is marked down at once (Ceph's MOSDMarkMeDown). */
  stopping: { id: 0x0309, body: messageBody({ osd: osdIdCodec, nonce: u53 }) },
} as const;

export const CONTROLLER_RESPONSES = {
  /** Acknowledges a report. Any change that the report requested is in the map of this epoch. */
  ack: { id: 0x0320, body: messageBody({ epoch: epochCodec }) },
  osdCreated: { id: 0x0321, body: messageBody({ osd: osdIdCodec, epoch: epochCodec }) },
  rejected: { id: 0x0322, body: messageBody({ code: str, message: str }) },
  notController: { id: 0x0323, body: messageBody({}) },
} as const;

export type BootMessage = TypeOf<typeof OSD_REPORTS.boot.body>;

export type OsdSpace = Pick<OsdStat, "totalBytes" | "usedBytes" | "metadata">;

/** The utilization of an OSD's data device or its metadata device, whichever is fuller. */
export function peakUtilization({ totalBytes, usedBytes, metadata }: OsdSpace): number {
  const utilization = totalBytes === 0 ? 0 : usedBytes / totalBytes;
  return metadata === undefined ? utilization : Math.max(utilization, peakUtilization(metadata));
}
