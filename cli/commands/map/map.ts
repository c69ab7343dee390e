/** `kelp map`: prints the cluster map as JSON, with PG IDs as strings and weights as decimals. */
import type { Command } from "@commander-js/extra-typings";
import { listPools } from "../../../admin/view/pools.ts";
import { encodeCephOsdMap } from "../../../cluster/map/ceph/ceph-osdmap.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId } from "../../../cluster/map/pg-id.ts";
import { type PgTable, pgEntries } from "../../../cluster/map/pg-table.ts";
import { itemWeightsOf } from "../../../crush/map/make-bucket.ts";
import type { CrushMap } from "../../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../../crush/map/weight.ts";
import { writeOutput } from "../../args/map-file.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { printJson, printLine } from "../../output/output.ts";
import { listCrushRules } from "../crush/crush-items.ts";
import { osdIds } from "../osd/osd-state.ts";
import { registerHistory } from "./epochs.ts";
import { registerUndo } from "./undo.ts";

export function toMapJson(map: OsdMap): object {
  return {
    epoch: map.epoch,
    digest: map.digest.toString(16).padStart(16, "0"),
    features: [...map.features],
    maintenance: [...map.maintenance],
    flags: [...map.flags],
    ratios: map.ratios,
    osds: osdIds(map).map((id) => {
      const reweight = map.reweights.get(id);
      return {
        osd: id,
        ...map.osds.get(id),
        reweight: (reweight?.weight ?? 0) / WEIGHT_ONE,
        primaryAffinity: (reweight?.primaryAffinity ?? 0) / WEIGHT_ONE,
      };
    }),
    slowOsds: [...map.slowOsds],
    rebuiltOsds: [...map.rebuiltOsds],
    poolIdMax: map.poolIdMax,
    pools: listPools(map),
    erasureProfiles: Object.fromEntries(map.erasureProfiles),
    pinnedPools: [...map.pinnedPools],
    automaticPools: Object.fromEntries(map.automaticPools),
    plan: map.plan && { ...map.plan, removablePools: Object.fromEntries(map.plan.removablePools) },
    pgUpmap: pgTableToJson(map.pgUpmap, "osds"),
    pgUpmapItems: pgTableToJson(map.pgUpmapItems, "items"),
    pinnedUpmaps: pgTableToJson(map.pinnedUpmaps, "pinned"),
    pgTemp: pgTableToJson(map.pgTemp, "osds"),
    primaryTemp: pgTableToJson(map.primaryTemp, "osd"),
    creating: pgTableToJson(map.creating, "epoch"),
    lostPgs: pgTableToJson(map.lostPgs, "declared"),
    checkedLostPgs: pgTableToJson(map.checkedLostPgs, "declared"),
    blocklist: [...map.blocklist].map(([address, untilMs]) => ({ address, untilMs })),
    crush: toCrushJson(map.crush),
  };
}

function pgTableToJson<V>(table: PgTable<V>, name: string): object[] {
  return [...pgEntries(table)].map(([pg, value]) => ({ pg: formatPgId(pg), [name]: value }));
}

function toCrushJson(crush: CrushMap): object {
  const { maxDevices, tunables, typeNames, classNames, itemClasses, itemNames } = crush;
  return {
    maxDevices,
    tunables,
    types: [...typeNames].map(([id, name]) => ({ id, name })),
    classes: [...classNames].map(([id, name]) => ({ id, name })),
    devices: [...itemNames]
      .filter(([id]) => id >= 0)
      .map(([id, name]) => ({ id, name, class: classNames.get(itemClasses.get(id) ?? -1) })),
    buckets: crush.buckets.flatMap((bucket) => {
      if (bucket === undefined) return [];
      const { id, type, alg, hash, weight, items } = bucket;
      const weights = itemWeightsOf(bucket);
      return {
        id,
        name: itemNames.get(id),
        type: typeNames.get(type),
        alg,
        hash,
        weight: weight / WEIGHT_ONE,
        items: items.map((item, at) => ({ id: item, weight: (weights[at] ?? 0) / WEIGHT_ONE })),
      };
    }),
    rules: listCrushRules(crush),
  };
}

export function registerMap(program: Command): void {
  const map = subcommand(program, "map", "show the cluster map and its history, or undo a change");
  registerHistory(map);
  registerUndo(map);
  addQueryOptions(subcommand(map, "dump", "print the full cluster map as JSON"))
    .option("--osdmap <file>", "write it in Ceph's format instead, for osdmaptool from Ceph 16")
    .action(({ osdmap: file, ...flags }) =>
      withMap(flags, async (osdMap, { cluster }) => {
        if (file === undefined) return await printJson(toMapJson(osdMap));
        const bytes = encodeCephOsdMap(osdMap, { fsid: cluster.id });
        writeOutput(file, bytes);
        const { epoch } = osdMap;
        await printLine(
          flags,
          { epoch, file, bytes: bytes.byteLength },
          `epoch ${epoch}: wrote ${bytes.byteLength} bytes to ${file}`,
        );
      }),
    );
}
