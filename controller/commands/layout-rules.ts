/** Chooses and creates the CRUSH rules that limit the copies per failure domain (invariants C19, C21). */

import { assertDefined } from "../../cluster/base/assert.ts";
import { formatQuantity } from "../../cluster/base/format.ts";
import type { PoolId } from "../../cluster/base/ids.ts";
import {
  type ErasureProfile,
  formatProfile,
  MAX_DATA_FRAGMENTS,
  MAX_PARITY_FRAGMENTS,
} from "../../cluster/erasure/profile.ts";
import type { OsdMap } from "../../cluster/map/osd-map.ts";
import { osdCount } from "../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../cluster/map/pg-id.ts";
import { withoutPgEntries } from "../../cluster/map/pg-table.ts";
import { isGeneratedReplicatedRule } from "../../cluster/map/pool.ts";
import type { PoolSettings } from "../../cluster/map/pool-info.ts";
import {
  buildSteps,
  findMinPerDomain,
  hasSameSteps,
  layoutSettingsOf,
  listDomainWeights,
  type PoolLayout,
  readLayout,
} from "../../cluster/map/pool-layout.ts";
import { analyzeRule } from "../../cluster/map/rule-constraints.ts";
import type { CommandOf } from "../../cluster/message/command.ts";
import { findFreeRuleId } from "../../crush/map/builder.ts";
import { editMap } from "../../crush/map/edit.ts";
import { findIdByName } from "../../crush/map/map-draft.ts";
import { type CrushMap, RULE_TYPE, type Rule } from "../../crush/map/types.ts";
import { type Rejection, rejected } from "../edit/edit.ts";
import { SSD_RULE_SUFFIX } from "../edit/pool-overrides.ts";
import { editCrush } from "./crush-tree.ts";
import { formatChoices, isRejection } from "./format.ts";
import { countOsds, samplePgs } from "./pool-hazards.ts";

export type LayoutRequest = Pick<CommandOf<"poolSet">, "failureDomain" | "fragmentsPerDomain">;

const ERASURE_HEAD = {
  type: RULE_TYPE.erasure,
  minSize: 3,
  maxSize: MAX_DATA_FRAGMENTS + MAX_PARITY_FRAGMENTS,
};

const REPLICATED_HEAD = { type: RULE_TYPE.replicated, minSize: 1, maxSize: 10 };

/** The rule from which the others are derived: by default, the first replicated one. */
export function findTemplateId(
  { rules, ruleNames }: CrushMap,
  name: string | undefined,
): number | undefined {
  if (name !== undefined) return findIdByName(ruleNames, name);
  return rules.findIndex(
    (rule, id) =>
      rule?.type === RULE_TYPE.replicated &&
      !isGeneratedReplicatedRule(rule) &&
      !ruleNames.get(id)?.endsWith(SSD_RULE_SUFFIX),
  );
}

/** Takes the root, and the default type of failure domain, from the rule `template`. */
export function chooseLayout(
  map: OsdMap,
  profile: ErasureProfile,
  template: Rule | undefined,
  { failureDomain, fragmentsPerDomain }: LayoutRequest,
): PoolLayout | Rejection {
  const { typeNames } = map.crush;
  const size = profile.k + profile.m;
  const base = readLayout(template?.steps ?? []);
  if (base === undefined)
    return rejected("NOT_FOUND", "no CRUSH rule to derive the placement from; specify a rule");
  const domainType =
    failureDomain === undefined ? base.domainType : findIdByName(typeNames, failureDomain);
  if (domainType === undefined) {
    const choices = formatChoices("types", [...typeNames.values()]);
    return rejected("NOT_FOUND", `CRUSH type "${failureDomain}" does not exist${choices}`);
  }
  const layout = { ...base, domainType };
  const perDomain = fragmentsPerDomain ?? findMinPerDomain(surveyDomains(map, layout, "in"), size);
  const max = domainType === 0 ? 1 : size;
  const domain = typeNames.get(domainType);
  if (perDomain < 1 || perDomain > max)
    return rejected(
      "INVALID",
      `fragments per ${domain} must be between 1 and ${max}, got ${perDomain}`,
    );
  if (failureDomain !== undefined && fragmentsPerDomain === undefined && perDomain > profile.m) {
    const problem = `${formatProfile(profile)} cannot survive the loss of a ${domain}, which would hold ${perDomain} fragments`;
    return rejected("INVALID", `${problem}; add a ${domain}, or use more parity fragments`);
  }
  return { ...layout, perDomain };
}

/** Counts the OSDs in each failure domain under the layout's root. */
export function surveyDomains(map: OsdMap, layout: PoolLayout, counted: "in" | "all"): number[] {
  return weighDomains(map, layout, counted).map(({ length }) => length);
}

/** Lists the CRUSH weights of the OSDs in each failure domain under the layout's root. */
export function weighDomains(map: OsdMap, layout: PoolLayout, counted: "in" | "all"): number[][] {
  const reweights = new Uint8Array(osdCount(map));
  for (const [osd, { weight }] of map.reweights)
    reweights[osd] = Number(counted === "all" || weight > 0);
  const rules = [
    { ...ERASURE_HEAD, ruleset: 0, steps: buildSteps({ ...layout, perDomain: 1 }, 1) },
  ];
  return listDomainWeights(analyzeRule({ ...map.crush, rules }, 0, { size: 1, reweights }));
}

/** Stores the pool's settings with a rule for the layout, which is created if necessary. */
export function withLayout(
  map: OsdMap,
  pool: PoolId,
  settings: PoolSettings,
  layout: PoolLayout,
): OsdMap | Rejection {
  const { size } = settings;
  const steps = buildSteps(layout, size);
  const type = map.erasureProfiles.has(pool) ? "erasure" : "replicated";
  const head = type === "erasure" ? ERASURE_HEAD : REPLICATED_HEAD;
  const findRule = ({ rules }: CrushMap) =>
    rules.find(
      (rule) => rule?.type === head.type && rule.maxSize >= size && hasSameSteps(rule.steps, steps),
    );
  const name = `${type}_${layout.perDomain}_per_${map.crush.typeNames.get(layout.domainType)}`;
  const result = findRule(map.crush) ? { map } : addRuleWithSteps(map, name, { ...head, steps });
  if (isRejection(result)) return result;
  const { ruleset } = assertDefined(findRule(result.map.crush), "the rule of the layout");
  return withRule(result.map, pool, { ...settings, rule: ruleset });
}

/** Appends the rule's ID to a name that is taken. */
export function addRuleWithSteps(map: OsdMap, name: string, rule: Omit<Rule, "ruleset">) {
  const add = (crush: CrushMap) =>
    editMap(crush, ({ draft }) => {
      const id = findFreeRuleId(crush);
      draft.addRule(id, { ...rule, ruleset: id });
      draft.ruleNames.set(
        id,
        findIdByName(crush.ruleNames, name) === undefined ? name : `${name}_${id}`,
      );
    });
  return editCrush(map, add, "");
}

/**
 * Drops the upmaps and pg_temp entries that list more OSDs than their pool's size, as happens after
 * the size is lowered.
 */
export function dropOversizedMappings(map: OsdMap): OsdMap {
  const isOversized = (osds: readonly number[], { pool }: PgId): boolean =>
    osds.length > (map.poolSettings.get(pool)?.size ?? 0);
  const pgUpmap = withoutPgEntries(map.pgUpmap, isOversized);
  const pgTemp = withoutPgEntries(map.pgTemp, isOversized);
  if (pgUpmap === map.pgUpmap && pgTemp === map.pgTemp) return map;
  return { ...map, pgUpmap, pgTemp };
}

/** A new rule drops the pool's upmaps, which could exceed its limit per failure domain. */
export function withRule(map: OsdMap, pool: PoolId, settings: PoolSettings): OsdMap {
  const isNewRule = map.poolSettings.get(pool)?.rule !== settings.rule;
  const isObsolete = (_: unknown, pg: PgId) => isNewRule && pg.pool === pool;
  return dropOversizedMappings({
    ...map,
    poolSettings: new Map(map.poolSettings).set(pool, settings),
    pgUpmap: withoutPgEntries(map.pgUpmap, isObsolete),
    pgUpmapItems: withoutPgEntries(map.pgUpmapItems, isObsolete),
  });
}

/** The fewest OSDs, up or not, that the pool's rule gives to any sampled PG. */
export function countPlaced(map: OsdMap, pool: PoolId): number {
  return Math.min(...samplePgs(map, pool).map((pg) => countOsds(map, pg)));
}

export function checkFilled(
  map: OsdMap,
  pool: PoolId,
  profile: ErasureProfile,
): Rejection | undefined {
  const size = profile.k + profile.m;
  const placed = countPlaced(map, pool);
  if (placed >= size) return undefined;
  const { failureDomain, fragmentsPerDomain } = layoutSettingsOf(map, pool);
  const limit = failureDomain
    ? `with at most ${fragmentsPerDomain} per ${failureDomain}`
    : "with this rule";
  return rejected(
    "INVALID",
    `${formatProfile(profile)} needs ${size} OSDs, but only ${formatQuantity(placed, "OSD")} can be used ${limit}; add OSDs or hosts, or choose another profile or placement`,
  );
}
