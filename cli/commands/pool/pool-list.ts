/** Looks up and formats the pools in the cluster map. */
import type { PoolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { PoolInfo, PoolSettings } from "../../../cluster/map/pool-info.ts";
import { formatUnknownName } from "../../args/did-you-mean.ts";
import { CommandError, EXIT_CODE } from "../../args/errors.ts";
import { formatQuota } from "../../output/format.ts";
import { type Cell, type Column, formatTable, type TableOptions } from "../../output/table.ts";

export interface PoolEntry
  extends Omit<PoolInfo, "hashpspool" | "objectHash">,
    Omit<PoolSettings, "rule"> {
  readonly pool: PoolId;
  /** Rule name, or undefined if no rule matches the pool. */
  readonly rule: string | undefined;
}

/** Returns the pools sorted by ID. */
export function listPools(map: OsdMap): PoolEntry[] {
  const ids = [...map.pools.keys()].sort((left, right) => left - right);
  return ids.flatMap((id) => {
    const info = map.pools.get(id);
    const settings = map.poolSettings.get(id);
    return info === undefined || settings === undefined
      ? []
      : [toPoolEntry(map, { id, facts: info, settings })];
  });
}

/** Throws CommandError with a suggestion if the pool does not exist. */
export function requirePool(map: OsdMap, name: string): PoolEntry {
  const pools = listPools(map);
  const found = pools.find((pool) => pool.name === name);
  if (found !== undefined) return found;
  const names = pools.map((pool) => pool.name);
  throw new CommandError(EXIT_CODE.refused, formatUnknownName({ kind: "pool" }, name, names));
}

interface Pool {
  readonly id: PoolId;
  readonly facts: PoolInfo;
  readonly settings: PoolSettings;
}

function toPoolEntry(map: OsdMap, { id, facts: info, settings }: Pool): PoolEntry {
  const { hashpspool: _, objectHash: __, ...kept } = info;
  const ruleId = placementOf(map).ruleIdOf(id);
  const rule = ruleId === undefined ? undefined : (map.crush.ruleNames.get(ruleId) ?? `${ruleId}`);
  return { pool: id, ...settings, ...kept, rule };
}

const RIGHT = { align: "right" } as const;
const COLUMNS: readonly Column[] = [
  { title: "ID", ...RIGHT },
  { title: "NAME" },
  { title: "SIZE", ...RIGHT },
  { title: "MIN", ...RIGHT },
  { title: "PGS", ...RIGHT },
  { title: "RULE" },
  { title: "APPLICATION" },
  { title: "FLAGS" },
  { title: "QUOTA" },
];

export function formatPools(pools: readonly PoolEntry[], options: TableOptions = {}): string[] {
  return formatTable(COLUMNS, pools.map(formatRow), options);
}

function formatRow(pool: PoolEntry): Cell[] {
  const { size, minSize, pgNum, rule, application } = pool;
  return [
    String(pool.pool),
    pool.name,
    String(size),
    String(minSize),
    String(pgNum),
    rule ?? { text: "no match", style: "bad" },
    application === "" ? "-" : application,
    formatFlags(pool),
    formatQuota(pool),
  ];
}

function formatFlags({ nodelete, isQuotaFull, type }: PoolEntry): string {
  const flags = [
    ...(type === "erasure" ? ["erasure"] : []),
    ...(nodelete ? ["nodelete"] : []),
    ...(isQuotaFull ? ["full"] : []),
  ];
  return flags.length === 0 ? "-" : flags.join(",");
}
