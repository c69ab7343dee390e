/**
 * The OSD map of one epoch, as immutable data (Ceph's OSDMap).
 *
 * An edit returns a new map that shares its unchanged parts with the old one; incremental.ts finds
 * the changes by comparing the two.
 *
 * Configuration (reweights, pool settings, CRUSH, upmaps, flags) is kept separate from cluster
 * state (which OSDs are up, which pools exist). Only configuration can be undone (invariant C8).
 */

import { OPTIMAL_TUNABLES } from "../../crush/map/tunables.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import { type Epoch, epoch, type OsdId, type PoolId } from "../base/ids.ts";
import type { ErasureProfile } from "../erasure/profile.ts";
import type { AppliedPlan } from "./applied-plan.ts";
import type { Feature } from "./features.ts";
import type { OsdInfo, OsdReweight } from "./osd-info.ts";
import type { PgTable } from "./pg-table.ts";
import type { OsdOrNone, UpmapPair } from "./placement.ts";
import type { PoolInfo, PoolScaling, PoolSettings } from "./pool-info.ts";

/** Cluster-wide flags, with the same meanings as in Ceph. */
export const MAP_FLAGS = [
  "pause",
  "noup",
  "nodown",
  "noin",
  "noout",
  "nobackfill",
  "norebalance",
  "norecover",
  "noscrub",
  "nodeep-scrub",
] as const;
export type MapFlag = (typeof MAP_FLAGS)[number];

/** Disk utilization thresholds, from 0 to 1. */
export interface FullRatios {
  readonly nearfull: number;
  readonly backfillfull: number;
  readonly full: number;
}

export interface OsdMap {
  readonly epoch: Epoch;
  /**
   * The sum of the hashes of all entries. Equal maps have equal digests, regardless of their
   * history.
   */
  readonly digest: bigint;

  // Configuration, which can be undone.
  readonly crush: CrushMap;
  readonly reweights: ReadonlyMap<OsdId, OsdReweight>;
  readonly poolSettings: ReadonlyMap<PoolId, PoolSettings>;
  readonly pgUpmap: PgTable<readonly OsdId[]>;
  readonly pgUpmapItems: PgTable<readonly UpmapPair[]>;
  /** The PGs whose upmap items an operator has set, and the balancer keeps (invariant C25). */
  readonly pinnedUpmaps: PgTable<true>;
  readonly flags: ReadonlySet<MapFlag>;
  readonly ratios: FullRatios;

  // Cluster state.
  /** The enabled cluster features (see features.ts). A feature is never disabled. */
  readonly features: ReadonlySet<Feature>;
  /** The hosts in maintenance. */
  readonly maintenance: ReadonlySet<string>;
  readonly osds: ReadonlyMap<OsdId, OsdInfo>;
  /** OSDs with slow disks. Placement treats their primary affinity as 0 (invariant C27). */
  readonly slowOsds: ReadonlySet<OsdId>;
  /** The OSDs that are out, and whose data has all its copies elsewhere (invariant C28). */
  readonly rebuiltOsds: ReadonlySet<OsdId>;
  readonly pools: ReadonlyMap<PoolId, PoolInfo>;
  /** Pools without an entry have the defaults; see `scalingOf`. */
  readonly poolScaling: ReadonlyMap<PoolId, PoolScaling>;
  /** One entry for each erasure-coded pool, which never changes (invariant C18). */
  readonly erasureProfiles: ReadonlyMap<PoolId, ErasureProfile>;
  /** The highest pool ID ever allocated. IDs are never reused. */
  readonly poolIdMax: number;
  readonly pgTemp: PgTable<readonly OsdOrNone[]>;
  readonly primaryTemp: PgTable<OsdId>;
  /** PGs that no OSD has created yet, with their creation epochs (invariant O29). */
  readonly creating: PgTable<Epoch>;
  /** The epoch and pg_num at which each PG was declared lost (see lost-pgs.ts). */
  readonly lostPgs: PgTable<{ readonly epoch: Epoch; readonly pgNum: number }>;
  /** Former entries of `lostPgs`, which are kept while any data is still damaged. */
  readonly checkedLostPgs: OsdMap["lostPgs"];
  /** Metadata and erasure-coded pools whose rule an operator has chosen, and the controller keeps. */
  readonly pinnedPools: ReadonlySet<PoolId>;
  /** True for a replicated pool whose size, min_size and rule follow the hardware (invariant C21). */
  readonly automaticPools: ReadonlyMap<PoolId, boolean>;
  /** Undefined until a plan is applied. */
  readonly plan: AppliedPlan | undefined;
  /** Blocklisted client addresses, with their wall-clock expiry times. */
  readonly blocklist: ReadonlyMap<string, number>;
}

const EMPTY = new Map();

export const EMPTY_CRUSH: CrushMap = {
  buckets: [],
  rules: [],
  maxDevices: 0,
  tunables: OPTIMAL_TUNABLES,
  typeNames: EMPTY,
  itemNames: EMPTY,
  ruleNames: EMPTY,
  classNames: EMPTY,
  itemClasses: EMPTY,
  classBuckets: EMPTY,
  chooseArgs: EMPTY,
};

/** The map of epoch 0 without its digest. Use EMPTY_MAP instead. */
export const BLANK_MAP: OsdMap = {
  epoch: epoch(0),
  digest: 0n,
  crush: EMPTY_CRUSH,
  reweights: EMPTY,
  poolSettings: EMPTY,
  pgUpmap: EMPTY,
  pgUpmapItems: EMPTY,
  pinnedUpmaps: EMPTY,
  flags: new Set(),
  ratios: { nearfull: 0.85, backfillfull: 0.9, full: 0.95 },
  features: new Set(),
  maintenance: new Set(),
  osds: EMPTY,
  slowOsds: new Set(),
  rebuiltOsds: new Set(),
  pools: EMPTY,
  poolScaling: EMPTY,
  erasureProfiles: EMPTY,
  poolIdMax: 0,
  pgTemp: EMPTY,
  primaryTemp: EMPTY,
  creating: EMPTY,
  lostPgs: EMPTY,
  checkedLostPgs: EMPTY,
  pinnedPools: new Set(),
  automaticPools: EMPTY,
  plan: undefined,
  blocklist: EMPTY,
};
