/**
 * Operator commands to the controller, implemented in controller/commands/.
 *
 * All commands share one message type, so the code that sends and records them is generic. The
 * request ID makes a command idempotent (invariant C2). Arguments are sent unvalidated; the
 * controller validates them and returns a descriptive error.
 */

import { epochCodec, osdIdCodec } from "../map/osd-info.ts";
import { MAP_FLAGS } from "../map/osd-map.ts";
import { erasureProfileCodec, poolIdCodec } from "../map/pool-info.ts";
import {
  bool,
  bytes,
  type Codec,
  checked,
  f64,
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u32,
  u53,
  union,
} from "../wire/codec.ts";
import { messageBody } from "../wire/registry.ts";
import { extendedRecord } from "../wire/versioned.ts";
import { pgIdCodec } from "./osd-report.ts";

export const MAX_OSDS_PER_COMMAND = 1_024;
/** Maximum length of request IDs and author names, which are stored in the map history. */
export const MAX_COMMAND_NAME_LENGTH = 256;
const MAX_UPMAP_LENGTH = 64;
const MAX_PLAN_SOURCES = 1_024;

const shortText: Codec<string> = checked(str, (text) =>
  text.length <= MAX_COMMAND_NAME_LENGTH ? text : undefined,
);
const osds = list(osdIdCodec, { max: MAX_OSDS_PER_COMMAND });
const flags = list(oneOf(...MAP_FLAGS), { max: 256 });
const upmapPair = record({ from: osdIdCodec, to: osdIdCodec });
const ruleType = oneOf("replicated", "erasure");
/** The placement of an erasure-coded pool. */
const layoutFields = {
  /** A CRUSH type, such as "host" or "osd". Defaults to that of the default rule. */
  failureDomain: optional(str),
  /** By default, the controller keeps this as low as the cluster allows. */
  fragmentsPerDomain: optional(u32),
};

/**
 * All commands with their wire IDs, which must never be reused. `confirm` corresponds to
 * --yes.
 */
const COMMANDS = {
  /** `osd` defaults to the lowest free ID. */
  osdNew: { id: 1, body: record({ uuid: str, osd: optional(osdIdCodec) }) },
  osdIn: { id: 2, body: record({ osds }) },
  /** `reduceRedundancy` also fits the automatic pools to the OSDs that remain in. */
  osdOut: { id: 3, body: record({ osds, reduceRedundancy: optional(bool) }) },
  osdDown: { id: 4, body: record({ osds }) },
  osdReweight: { id: 5, body: record({ osd: osdIdCodec, weight: f64 }) },
  osdPrimaryAffinity: { id: 6, body: record({ osd: osdIdCodec, affinity: f64 }) },
  osdDestroy: { id: 7, body: record({ osd: osdIdCodec, confirm: bool }) },
  osdPurge: { id: 8, body: record({ osd: osdIdCodec, confirm: bool }) },
  osdLost: { id: 9, body: record({ osd: osdIdCodec, confirm: bool }) },
  osdSafeToDestroy: { id: 10, body: record({ osds }) },
  osdOkToStop: { id: 11, body: record({ osds }) },
  /** Gives a down OSD that no PG needs a new store. Without `store`, only checks that. */
  osdReplace: {
    id: 12,
    body: record({
      osd: osdIdCodec,
      store: optional(record({ uuid: str, bytes: optional(u53), deviceClass: optional(str) })),
    }),
  },
  /** Drains `osd`, and gives `successor` the CRUSH weight for a disk of `bytes`. */
  osdHandOver: { id: 13, body: record({ osd: osdIdCodec, successor: osdIdCodec, bytes: u53 }) },
  /** Performs the pending automatic mark-outs now. */
  osdRebuild: { id: 14, body: record({}) },
  /** Marks the OSDs out if their data has another place. Needs the feature "release-0-4". */
  osdDrain: {
    id: 15,
    body: record({ osds, reduceRedundancy: optional(bool), confirm: optional(bool) }),
  },

  poolCreate: {
    id: 20,
    body: record({
      name: str,
      pgNum: optional(u32),
      size: optional(u32),
      minSize: optional(u32),
      /** A rule name. Defaults to the first matching replicated rule. */
      rule: optional(str),
      /** Makes the pool erasure-coded, which determines its size and min_size. */
      erasure: optional(erasureProfileCodec),
      ...layoutFields,
      application: str,
      confirm: bool,
    }),
  },
  poolDelete: { id: 21, body: record({ name: str, nameAgain: str, confirm: bool }) },
  poolRename: { id: 22, body: record({ from: str, to: str }) },
  /** Omitted settings are unchanged. */
  poolSet: {
    id: 23,
    body: record({
      name: str,
      size: optional(u32),
      minSize: optional(u32),
      rule: optional(str),
      ...layoutFields,
      application: optional(str),
      nodelete: optional(bool),
      quotaBytes: optional(u53),
      quotaObjects: optional(u53),
      confirm: bool,
    }),
  },
  /** Omitted settings are unchanged. */
  poolScale: {
    id: 24,
    body: record({ name: str, pgNum: optional(u32), autoscale: optional(bool) }),
  },

  crushAddBucket: { id: 30, body: record({ name: str, bucketType: str, parent: optional(str) }) },
  crushAdd: {
    id: 31,
    body: record({ osd: osdIdCodec, weight: f64, parent: str, deviceClass: optional(str) }),
  },
  crushMove: { id: 32, body: record({ item: str, parent: str }) },
  crushLink: { id: 33, body: record({ item: str, parent: str }) },
  crushUnlink: { id: 34, body: record({ item: str, parent: str }) },
  crushRemove: { id: 35, body: record({ item: str }) },
  crushRename: { id: 36, body: record({ from: str, to: str }) },
  crushSwap: { id: 37, body: record({ first: str, second: str }) },
  /** For a bucket, sets the weight of every device under it. */
  crushReweight: { id: 38, body: record({ item: str, weight: f64 }) },
  crushSetDeviceClass: { id: 39, body: record({ osds, deviceClass: str }) },
  crushRemoveDeviceClass: { id: 40, body: record({ osds }) },
  crushCreateRule: {
    id: 41,
    body: record({
      name: str,
      ruleType,
      root: str,
      failureDomain: str,
      deviceClass: optional(str),
    }),
  },
  crushRemoveRule: { id: 42, body: record({ name: str }) },
  crushTunables: { id: 43, body: record({ profile: str }) },
  /** A complete CRUSH map, in text or binary format. */
  crushSetMap: { id: 44, body: record({ map: bytes }) },

  flagSet: { id: 50, body: record({ flags }) },
  flagUnset: { id: 51, body: record({ flags }) },
  ratiosSet: {
    id: 52,
    body: record({ nearfull: optional(f64), backfillfull: optional(f64), full: optional(f64) }),
  },
  /** The duration defaults to one hour. */
  blocklistAdd: { id: 53, body: record({ address: str, durationMs: optional(u53) }) },
  blocklistRemove: { id: 54, body: record({ address: str }) },

  upmapSet: {
    id: 60,
    body: record({ pg: pgIdCodec, osds: list(osdIdCodec, { max: MAX_UPMAP_LENGTH }) }),
  },
  upmapRemove: { id: 61, body: record({ pg: pgIdCodec }) },
  upmapItemsSet: {
    id: 62,
    body: record({ pg: pgIdCodec, items: list(upmapPair, { max: MAX_UPMAP_LENGTH }) }),
  },
  upmapItemsRemove: { id: 63, body: record({ pg: pgIdCodec }) },
  /** Clears pg_temp and primary_temp. The primary requests them again if it needs them. */
  pgTempClear: { id: 64, body: record({ pg: pgIdCodec }) },
  /** Recreates a PG that is lost on all OSDs (Ceph's force-create-pg). */
  pgRecreate: { id: 65, body: record({ pg: pgIdCodec, confirm: bool }) },
  /** Records a loss before the PG's unfound objects are given up. */
  pgDeclareLost: { id: 66, body: record({ pg: pgIdCodec }) },
  /** Sent by `kelp check`, for the losses that were declared up to this epoch. */
  lostPgsClear: { id: 67, body: record({ epoch: epochCodec, hasDamage: bool }) },

  undo: { id: 70, body: record({ epoch: epochCodec }) },

  featureEnable: { id: 80, body: record({ feature: shortText }) },
  maintenanceEnter: { id: 81, body: record({ host: shortText }) },
  maintenanceExit: { id: 82, body: record({ host: shortText }) },

  planApply: {
    id: 90,
    body: record({
      /** Undefined for replicas. */
      erasure: optional(erasureProfileCodec),
      /** The pools from which data will move, in addition to those that take new data now. */
      sources: list(poolIdCodec, { max: MAX_PLAN_SOURCES }),
      /** Accepts a layout that survives fewer failures than a source. */
      confirm: bool,
    }),
  },
  /** `epoch` is that of the plan. */
  planStop: { id: 91, body: record({ epoch: epochCodec, state: oneOf("paused", "done") }) },
  planClosePool: { id: 92, body: record({ pool: poolIdCodec }) },
  planRemovePool: { id: 93, body: record({ pool: poolIdCodec }) },
} as const;

export const commandCodec = union(COMMANDS);
export type Command = TypeOf<typeof commandCodec>;
export type CommandName = Command["type"];
export type CommandOf<Name extends CommandName> = Extract<Command, { readonly type: Name }>;

export const MAX_PREVIEWED_COMMANDS = 16;
export const MAX_LISTED_UNAVAILABLE_PGS = 100;

const erasurePreview = record({
  profile: erasureProfileCodec,
  ...layoutFields,
  /** The logical bytes that fit into the free space. Undefined if no OSD has reported its size. */
  usableBytes: optional(f64),
  /** The fragments of each object that get an OSD. */
  placedCount: u32,
  /** The number of hosts that may fail while reads, or writes, continue. */
  readHosts: u32,
  writeHosts: u32,
  /** Whether the fragments of any failed OSD can be rebuilt before it is replaced. */
  hasSpareOsd: bool,
  /** If `writeHosts` is 0, a profile for which it would not be. */
  alternative: optional(erasureProfileCodec),
});
export type ErasurePreview = TypeOf<typeof erasurePreview>;

/** The predicted effect of a map change, once recovery and backfill have finished. */
const impactFields = {
  /** The description that the commands would have in the map history. */
  text: str,
  /** PGs that would copy data, and the object replicas and bytes that they would copy. */
  pgs: u32,
  objects: f64,
  bytes: f64,
  /** The OSD with the highest utilization afterwards. Undefined if no OSD has reported its size. */
  fullest: optional(
    record({ osd: osdIdCodec, dataBytes: f64, utilization: f64, isNearfull: bool }),
  ),
  /** PGs that would newly have fewer replicas than their pool's size. */
  undersizedCount: u32,
  /** The number of PGs that would newly fall below min_size, and a truncated list of them. */
  belowMinSizeCount: u32,
  belowMinSize: list(pgIdCodec, { max: MAX_LISTED_UNAVAILABLE_PGS }),
  /** PGs whose size the controller does not know yet. They count as empty. */
  unreportedCount: u32,
  /** The change remaps PGs without a plan, so the balancer may move more data later. */
  mayRebalance: bool,
  /** Set if the change creates an erasure-coded pool or changes its rule. */
  erasure: optional(erasurePreview),
};
export const impactCodec = record(impactFields);

/** The time for the data to move, at a measured or an assumed rate per receiving OSD. */
const duration = optional(record({ seconds: f64, bytesPerSecond: f64, isMeasured: bool }));
export const impactWithDuration = record({ ...impactFields, duration });
export type Impact = TypeOf<typeof impactWithDuration>;

/** The response is `commandDone`, `impact`, `rejected` or `notController` (see osd-report.ts). */
export const COMMAND_MESSAGES = {
  command: {
    id: 0x0340,
    body: messageBody({
      requestId: shortText,
      author: shortText,
      command: commandCodec,
      /** Apply the command even if it endangers a pool. */
      force: optional(bool),
    }),
  },
  commandDone: {
    id: 0x0341,
    body: messageBody({
      /** The epoch that contains the change. */
      epoch: epochCodec,
      text: str,
      /** The machine-readable result. */
      json: optional(str),
    }),
  },
  /** Predicts the effect of applying the commands in order. Changes nothing. */
  preview: {
    id: 0x0342,
    body: messageBody({
      commands: list(commandCodec, { max: MAX_PREVIEWED_COMMANDS }),
      force: optional(bool),
      /** Also adds an OSD like the existing ones, by default where `emptiestHost` puts it. */
      addOsd: optional(record({ host: optional(str) })),
      /** Also starts an OSD on an empty disk of this size. */
      newDisk: optional(record({ osd: osdIdCodec, bytes: u53 })),
      /** The data movement of each command finishes before the next one, as in a drain. */
      isStaged: optional(bool),
    }),
  },
  impact: { id: 0x0343, body: extendedRecord({ impact: impactCodec }, { duration }) },
} as const;

/** Ends the message of a rejection. The admin API omits it, because it cannot force a change. */
export const FORCE_ADVICE = "; nothing was changed, add --force to override";
