/**
 * The ideal placement that schemes are measured against: each device holds replicas in proportion
 * to its weight, with at most one replica of a PG per failure domain.
 */
import type { Device } from "./cluster.ts";
import { sum } from "./statistics.ts";

/** For each device ID, the probability that the device holds a replica of a given PG. */
export type Shares = ReadonlyMap<number, number>;

export function fairShares(devices: readonly Device[], replicas: number): Shares {
  const weightOfDomain = new Map<number, number>();
  for (const { domain, weight } of devices) {
    weightOfDomain.set(domain, (weightOfDomain.get(domain) ?? 0) + weight);
  }
  const shareOfDomain = domainShares(weightOfDomain, replicas);
  return new Map(
    devices.map(({ id, domain, weight }) => {
      const part = weight === 0 ? 0 : weight / (weightOfDomain.get(domain) ?? weight);
      return [id, part * (shareOfDomain.get(domain) ?? 0)];
    }),
  );
}

/**
 * Visits domains from heaviest to lightest. A domain's share is capped at one replica per PG, and
 * the excess is distributed among the lighter domains.
 */
function domainShares(
  weightOfDomain: ReadonlyMap<number, number>,
  replicas: number,
): Map<number, number> {
  const heaviestFirst = [...weightOfDomain].sort(([, left], [, right]) => right - left);
  const shares = new Map<number, number>();
  let replicasLeft = replicas;
  let weightLeft = sum(heaviestFirst.map(([, weight]) => weight));
  for (const [domain, weight] of heaviestFirst) {
    if (weight === 0) break;
    const share = Math.min((replicasLeft * weight) / weightLeft, 1);
    shares.set(domain, share);
    replicasLeft -= share;
    weightLeft -= weight;
  }
  return shares;
}

/**
 * Returns the replicas per PG, which is less than requested if there are too few failure domains.
 */
export function placeableReplicas(shares: Shares): number {
  return sum([...shares.values()]);
}

/**
 * Returns the smallest fraction of replicas that any scheme must move: the sum of all share
 * increases.
 */
export function optimalMovement(before: Shares, after: Shares): number {
  const total = placeableReplicas(before);
  let gained = 0;
  for (const [id, share] of after) gained += Math.max(0, share - (before.get(id) ?? 0));
  return total === 0 ? 0 : gained / total;
}
