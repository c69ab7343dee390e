/** Collects what `kelp plan` needs to know about the cluster. The plan itself is computed by the caller. */
import type { PoolId } from "../../cluster/base/ids.ts";
import { isFormerPool, isPlanPool } from "../../cluster/map/applied-plan.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import {
  FS_APPLICATION,
  FS_POOL_NAME,
  GATEWAY_APPLICATION,
  GATEWAY_POOL_NAMES,
} from "../../cluster/map/pool-info.ts";
import { readPoolLayout } from "../../cluster/map/pool-layout.ts";
import type { OsdDf, OsdDfRow, PoolDfRow } from "../../cluster/message/query.ts";
import { type Inventory, sumBy } from "../../cluster/plan/inventory.ts";
import type { StoredData } from "../../cluster/plan/movement.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import { BUILT_IN_CLASSES } from "../../gateway/service/storage-classes.ts";
import { defineOperation } from "../core/operation.ts";
import { readClasses } from "../s3/config.ts";
import { count, json, text, type View } from "../view/json-schema.ts";

const TEBIBYTE = 2 ** 40;
/** An external coordinator is assumed to survive the loss of a host. */
const EXTERNAL_MONITOR_COUNT = 3;
/** A CRUSH weight is rounded to this many bytes. */
const WEIGHT_PRECISION_BYTES = TEBIBYTE / 10_000;
const MAX_WEIGHT_DEVIATION = 0.05;

const surveyView = json.object({
  inventory: json.array(
    json.object({ name: text, disks: json.array(json.object({ name: text, bytes: count })) }),
  ),
  stored: json.array(
    json.object({
      bytes: json.number(),
      layout: json.object({ k: count, m: count, perHost: count, minSize: count }),
      isConvertible: json.boolean(),
      hasMetadata: json.boolean(),
      isPinned: json.boolean(),
    }),
    {
      description:
        "One entry for each pool: that of the applied plan, and then the largest first. For replicas, `k` is 1.",
    },
  ),
  outNames: json.array(text, {
    description: "The hosts and OSDs that the inventory omits, because they are out.",
  }),
  monitorCount: count,
  nearfullRatio: json.number(),
  caveats: json.array(text, { description: "Where the cluster differs from what a plan assumes." }),
  exceptions: json.array(text, {
    description: "The data that applying a plan leaves where it is.",
  }),
});
export type ClusterSurvey = View<typeof surveyView>;

export const getSurvey = defineOperation({
  name: "space.survey.get",
  summary: "Get the disks and the layouts of the stored data, from which a plan is computed",
  allow: ["apiAdmin"],
  input: {},
  output: surveyView,
  async run(context): Promise<ClusterSurvey> {
    const [{ monitors }, { df }, { rows }, map, classes] = await Promise.all([
      context.request({ type: "queryQuorum" }, "quorum"),
      context.request({ type: "queryOsdDf" }, "osdDf"),
      context.request({ type: "queryPoolDf" }, "poolDf"),
      context.map(),
      readClasses(context.session.client),
    ]);
    return surveyCluster(map, df, rows, monitors.length || EXTERNAL_MONITOR_COUNT, classes);
  },
  audit: "read-only",
});

export function surveyCluster(
  map: OsdMap,
  df: OsdDf,
  pools: readonly PoolDfRow[],
  monitorCount: number,
  classes: ReadonlyMap<string, string> = new Map(),
): ClusterSurvey {
  const osds = df.rows.filter(({ reweight, crushWeight }) => reweight > 0 && crushWeight > 0);
  // OSDs on one file system each report its whole size, but the total counts it once.
  const sharedRatio = Math.min(1, df.totalBytes / sumBy(osds, ({ totalBytes }) => totalBytes) || 1);
  const rankOf = ({ pool, storedBytes }: PoolDfRow) =>
    pool === map.plan?.objectPool ? Number.MAX_VALUE : Math.max(storedBytes, MIN_RANKED_BYTES);
  const stored = pools
    .filter(({ pool, objects }) => objects > 0 || !isFormerPool(map, pool))
    // The layout of an empty cluster is that of its erasure-coded pool, if it has one.
    .toSorted((a, b) => rankOf(b) - rankOf(a) || (b.erasure?.k ?? 1) - (a.erasure?.k ?? 1))
    .flatMap(({ pool, storedBytes }) => describePool(map, pool, storedBytes) ?? []);
  const caveats = [
    osds.some(({ isUp }) => !isUp) &&
      "Some OSDs are down. The plan assumes that they return; if they are lost for good, name them after --remove.",
    df.rows.some(({ isUp, reweight }) => !isUp && reweight === 0) &&
      "Some OSDs are down and out, and the plan does not count them. If they will return, wait for that.",
    sharedRatio < 1 &&
      "Some OSDs share a file system. The plan treats each as a disk of its own, with a part of that space.",
    osds.some(hasCustomWeight) &&
      "Some weights differ from the size of their disk. The plan assumes that they do not.",
    pools.some(({ pool, storedBytes }) => storedBytes > 0 && hasCustomPlacement(map, pool)) &&
      "Some pools use only part of the disks, or separate racks. The plan assumes all disks, and separates only hosts.",
  ].filter((caveat) => caveat !== false);
  const inventory = listHosts(osds, sharedRatio);
  const namesOf = (rows: OsdDf["rows"]) =>
    new Set(rows.flatMap(({ osd, host }) => [host, `osd.${osd}`]));
  return {
    inventory,
    stored,
    outNames: [...namesOf(df.rows).difference(namesOf(osds))],
    monitorCount,
    nearfullRatio: df.nearfullRatio,
    caveats,
    exceptions: listExceptions(map, pools, classes),
  };
}

/** An operator's choices of pools take precedence over a plan. */
function listExceptions(
  map: OsdMap,
  pools: readonly PoolDfRow[],
  classes: ReadonlyMap<string, string>,
): string[] {
  const isChosenForFiles = ({ pool, name, objects }: PoolDfRow) =>
    map.poolSettings.get(pool)?.application === FS_APPLICATION &&
    name !== FS_POOL_NAME &&
    objects > 0 &&
    !isPlanPool(map, pool);
  const forFiles = pools.filter(isChosenForFiles).map(({ name }) => name);
  const exceptions = Array.from(classes, ([name, pool]) => {
    const remedy = ` To convert them too, run kelp gateway class rm ${name} and apply the plan again.`;
    const isBuiltIn = BUILT_IN_CLASSES.includes(name);
    return `Objects of class ${name} stay in pool ${pool}.${isBuiltIn ? remedy : ""}`;
  });
  return [...exceptions, ...forFiles.map((name) => `File systems in pool ${name} stay there.`)];
}

/** Less data than this may be only metadata, which says nothing about the layout in use. */
const MIN_RANKED_BYTES = 16 << 20;

function listHosts(osds: readonly OsdDfRow[], sharedRatio: number): Inventory {
  return Array.from(
    Map.groupBy(osds, ({ host }) => host),
    ([name, rows]) => ({
      name,
      disks: rows.map(({ osd, totalBytes, crushWeight }) => ({
        name: `osd.${osd}`,
        // An OSD that has been down since the controller started has not reported its size.
        bytes: Math.ceil(sharedRatio * (totalBytes || crushWeight * TEBIBYTE)),
      })),
    }),
  );
}

function describePool(map: OsdMap, pool: PoolId, bytes: number): StoredData | undefined {
  const settings = map.poolSettings.get(pool);
  if (settings === undefined) return undefined;
  const { name, application, size, minSize } = settings;
  const profile = map.erasureProfiles.get(pool);
  const rule = readPoolLayout(map, pool);
  const perHost = rule === undefined || rule.domainType === 0 ? size : rule.perDomain;
  const isIndex = name === GATEWAY_POOL_NAMES.index;
  return {
    bytes,
    layout: { ...(profile ?? { k: 1, m: size - 1 }), perHost, minSize },
    isConvertible: [GATEWAY_APPLICATION, FS_APPLICATION].includes(application) && !isIndex,
    hasMetadata: isIndex || name === FS_POOL_NAME,
    isPinned: profile ? map.pinnedPools.has(pool) : map.automaticPools.get(pool) !== true,
  };
}

function hasCustomWeight({ totalBytes, crushWeight, reweight }: OsdDfRow): boolean {
  const differenceBytes = Math.abs(crushWeight * reweight * TEBIBYTE - totalBytes);
  return (
    totalBytes > 0 && differenceBytes > MAX_WEIGHT_DEVIATION * totalBytes + WEIGHT_PRECISION_BYTES
  );
}

/** Kelp itself places metadata on SSDs, which takes too little space to matter. */
function hasCustomPlacement(map: OsdMap, pool: PoolId): boolean {
  if (map.poolSettings.get(pool)?.name === GATEWAY_POOL_NAMES.index) return false;
  const { itemNames, typeNames } = map.crush;
  const rule = readPoolLayout(map, pool);
  const domainTypes = [0, findIdByName(typeNames, "host")];
  return itemNames.get(rule?.root ?? 0) !== "default" || !domainTypes.includes(rule?.domainType);
}
