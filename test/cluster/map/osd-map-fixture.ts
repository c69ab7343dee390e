/** Builds complete OSD maps for the clusters of placement-fixture.ts, with all OSDs up and in. */

import { epoch, osdId, poolId } from "../../../cluster/base/ids.ts";
import { ALL_FEATURES } from "../../../cluster/map/features.ts";
import { diffMaps, EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import {
  DEFAULT_REWEIGHT,
  NEW_OSD,
  type OsdInfo,
  type OsdReweight,
} from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { PoolInfo, PoolSettings } from "../../../cluster/map/pool-info.ts";
import { compileText } from "../../../crush/format/text.ts";
import { STRING_HASH } from "../../../crush/mapper/hash.ts";
import { uuidOf } from "../../harness/uuid-of.ts";
import { crushText, hostOf, osdCountOf, type Tree } from "./placement-fixture.ts";

/** Omitted fields get default values. */
export interface PoolSpec extends Partial<PoolInfo>, Partial<PoolSettings> {
  /** Defaults to the position in the list, starting at 1. */
  readonly id?: number;
  readonly pgNum: number;
}

export interface OsdMapOptions {
  /** The steps of rule 0 (replicated) and rule 1 (erasure). */
  readonly steps?: readonly string[];
  readonly pools?: readonly PoolSpec[];
  /** Per-OSD overrides. */
  readonly osd?: (osd: number) => Partial<OsdInfo & OsdReweight>;
  /** A final edit before the map is published. */
  readonly edit?: (map: OsdMap) => OsdMap;
}

/** Returns a map of epoch 1. */
export function buildOsdMap(tree: Tree, options: OsdMapOptions = {}): OsdMap {
  const { steps, pools = [], osd = () => ({}), edit = (map) => map } = options;
  const ids = Array.from({ length: osdCountOf(tree) }, (_, id) => osdId(id));
  const given = new Map(ids.map((id) => [id, osd(id)]));
  const built = pools.map((pool, index) => buildPool(pool, index + 1));
  return published(
    EMPTY_MAP,
    edit({
      ...EMPTY_MAP,
      features: ALL_FEATURES,
      crush: compileText(crushText(tree, steps)),
      osds: new Map(ids.map((id) => [id, infoOf(tree, id, given.get(id))])),
      reweights: new Map(
        ids.map((id) => [id, withOverrides(DEFAULT_REWEIGHT, given.get(id) ?? {})]),
      ),
      pools: new Map(built.map(({ id, info }) => [id, info])),
      poolSettings: new Map(built.map(({ id, settings }) => [id, settings])),
      poolIdMax: Math.max(0, ...built.map(({ id }) => id)),
    }),
  );
}

/** Returns the next epoch, or `before` if nothing changed. */
export function published(before: OsdMap, edited: OsdMap): OsdMap {
  return diffMaps(before, edited)?.map ?? before;
}

function infoOf(tree: Tree, id: number, given: Partial<OsdInfo> = {}): OsdInfo {
  const info: OsdInfo = {
    ...NEW_OSD,
    uuid: uuidOf(id),
    born: epoch(1),
    nonce: 1000 + id,
    up: true,
    address: `127.0.0.1:${6800 + 2 * id}`,
    heartbeatAddress: `127.0.0.1:${6801 + 2 * id}`,
    host: `host${hostOf(tree, id)}`,
    version: "0.1.0",
    upFrom: epoch(1),
    upThru: epoch(1),
    isNew: false,
  };
  return withOverrides(info, given);
}

/** `position` is the default pool ID. */
export function buildPool(given: PoolSpec, position: number) {
  const { id = position, pgNum, type = "replicated" } = given;
  const info: PoolInfo = {
    created: epoch(1),
    type,
    pgNum,
    pgpNum: pgNum,
    hashpspool: true,
    objectHash: STRING_HASH.rjenkins,
    isQuotaFull: false,
  };
  const settings: PoolSettings = {
    name: `pool${id}`,
    size: 3,
    minSize: Math.min(2, given.size ?? 3),
    rule: type === "replicated" ? 0 : 1,
    application: "",
    nodelete: false,
    quotaBytes: 0,
    quotaObjects: 0,
  };
  return {
    id: poolId(id),
    info: withOverrides(info, given),
    settings: withOverrides(settings, given),
  };
}

/** Overrides the fields of `defaults` that `given` has. */
function withOverrides<T extends object>(defaults: T, given: Partial<T>): T {
  const own = Object.entries(given).filter(([field]) => field in defaults);
  return { ...defaults, ...Object.fromEntries(own) };
}
