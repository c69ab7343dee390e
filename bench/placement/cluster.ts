/**
 * The benchmark's cluster model: a CRUSH map with one rule, and a flat device list derived from
 * them for the non-hierarchical schemes. Changes edit the map and then derive the list again.
 */

import { assert } from "../../cluster/base/assert.ts";
import { CrushError } from "../../crush/map/error.ts";
import { itemWeightsOf } from "../../crush/map/make-bucket.ts";
import { bucketOf, type CrushMap, isChooseStep, OPCODE } from "../../crush/map/types.ts";

/** The reweight of a device that is fully in: 1.0 in 16.16 fixed point. */
export const FULL_WEIGHT = 0x10000;

export interface Device {
  readonly id: number;
  /** CRUSH weight multiplied by the reweight, in 16.16 fixed point. */
  readonly weight: number;
  /** Failure domain: the ID of a bucket, or of the device itself. */
  readonly domain: number;
}

export interface Cluster {
  readonly map: CrushMap;
  readonly ruleId: number;
  readonly replicas: number;
  /** Reweights by device ID, in 16.16 fixed point. 0 means out. */
  readonly deviceWeights: Uint32Array;
  /** The devices that the rule can reach, sorted by ID. */
  readonly devices: readonly Device[];
}

export interface RuleShape {
  /** The bucket in the rule's take step. */
  readonly root: number;
  /** CRUSH type of the failure domain; 0 for devices. */
  readonly domainType: number;
  /**
   * True for indep rules, where a replica that changes position counts as moved, like an EC shard.
   */
  readonly isPositional: boolean;
}

export function createCluster(
  map: CrushMap,
  { ruleId, replicas }: { ruleId: number; replicas: number },
  deviceWeights: Uint32Array = new Uint32Array(map.maxDevices).fill(FULL_WEIGHT),
): Cluster {
  const devices = listDevices(map, analyzeRule(map, ruleId), deviceWeights);
  return { map, ruleId, replicas, deviceWeights, devices };
}

/** Returns the cluster, or throws CrushError if no reachable device has weight. */
export function requireDevices(cluster: Cluster): Cluster {
  const { devices, map, ruleId } = cluster;
  if (devices.some(({ weight }) => weight > 0)) return cluster;
  const name = map.ruleNames.get(ruleId) ?? ruleId;
  throw new CrushError("MISPLACED", `rule "${name}" reaches no device with nonzero weight`);
}

/**
 * For a rule with several choose steps, only the lowest bucket type is used as the failure domain,
 * because the other schemes support only one level.
 */
export function analyzeRule(map: CrushMap, ruleId: number): RuleShape {
  const rule = map.rules[ruleId];
  if (rule === undefined) throw new CrushError("UNKNOWN", `the map has no rule ${ruleId}`);
  const taken = rule.steps.filter(({ op }) => op === OPCODE.take);
  const choices = rule.steps.filter(({ op }) => isChooseStep(op));
  const [root] = taken;
  const last = choices.findLast(({ arg2 }) => arg2 > 0) ?? choices.at(-1);
  if (root === undefined || root.arg1 >= 0 || last === undefined || taken.length > 1) {
    const name = map.ruleNames.get(ruleId) ?? ruleId;
    throw new CrushError(
      "MISPLACED",
      `rule "${name}" cannot be measured: it must take exactly one bucket and choose from it`,
    );
  }
  return {
    root: root.arg1,
    domainType: last.arg2,
    isPositional: last.op === OPCODE.chooseIndep || last.op === OPCODE.chooseleafIndep,
  };
}

/**
 * Whether the rule only puts each replica into a different failure domain. The fair shares and the
 * non-CRUSH schemes cannot model other rules, such as "two racks, and two hosts in each".
 */
export function hasSimpleRule({ map, ruleId, replicas }: Cluster): boolean {
  const [first, ...rest] = map.rules[ruleId]?.steps.filter(({ op }) => isChooseStep(op)) ?? [];
  const choosesAll = first !== undefined && (first.arg1 === 0 || first.arg1 >= replicas);
  return choosesAll && rest.every(({ arg1, arg2 }) => arg1 === 1 && arg2 === 0);
}

function listDevices(
  map: CrushMap,
  { root, domainType }: RuleShape,
  deviceWeights: Uint32Array,
): Device[] {
  const devices = new Map<number, Device>();
  const visit = (bucketId: number, domainAbove: number | undefined): void => {
    const bucket = bucketOf(map, bucketId);
    assert(bucket !== undefined, `bucket ${bucketId} below the rule's root must exist`);
    const domain = bucket.type === domainType ? bucketId : domainAbove;
    const weights = itemWeightsOf(bucket);
    for (const [index, id] of bucket.items.entries()) {
      if (id < 0) {
        visit(id, domain);
        continue;
      }
      const deviceDomain = domainType === 0 ? id : domain;
      // The rule never selects a device that is outside every failure domain.
      if (deviceDomain === undefined) continue;
      const share = (deviceWeights[id] ?? 0) / FULL_WEIGHT;
      devices.set(id, { id, weight: (weights[index] ?? 0) * share, domain: deviceDomain });
    }
  };
  visit(root, undefined);
  return [...devices.values()].sort((left, right) => left.id - right.id);
}
