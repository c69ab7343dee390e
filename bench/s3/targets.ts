/** Evaluates Kelp's throughput targets. */
import { median } from "../placement/statistics.ts";
import type { WorkloadRounds } from "./rounds.ts";
import { SIDES, type Side } from "./sides.ts";

export interface Ratio {
  readonly other: Side;
  /** Median over the rounds of Kelp's throughput divided by the other side's. */
  readonly value: number;
  readonly atLeast: number;
}

export interface Evaluation {
  /** The required ratios, except those to sides that were not measured. */
  readonly ratios: readonly Ratio[];
  /** The ratio to the floor with the same blob store. Reaching it also meets the target. */
  readonly floorRatio: Ratio | undefined;
  readonly verdict: "met" | "missed" | "unknown";
}

const PEERS: readonly Side[] = Object.values(SIDES).filter(({ kind }) => kind === "peer");

export function evaluateTarget({ workload, rounds }: WorkloadRounds, kelp: Side): Evaluation {
  const rates = (side: Side) => rounds.get(side)?.map(({ perSecond }) => perSecond) ?? [];
  const ratioTo = (other: Side | undefined, atLeast: number | undefined): Ratio | undefined => {
    if (!other || !atLeast || !rounds.has(other) || !rounds.has(kelp)) return undefined;
    const perRound = rates(kelp).map((rate, round) => rate / (rates(other)[round] as number));
    return { other, value: median(perRound), atLeast };
  };
  const measuredPeers = PEERS.filter((peer) => rounds.has(peer));
  const [bestPeer] = measuredPeers.toSorted((a, b) => median(rates(b)) - median(rates(a)));
  const others: Record<string, Side | undefined> = { bestPeer, ...SIDES };

  const isFiles = kelp === SIDES["kelp-files"];
  const target = (isFiles && workload.filesTarget) || workload.target;
  const required = Object.entries(target).map(([name, atLeast]) => ratioTo(others[name], atLeast));
  const ratios = required.filter((ratio) => ratio !== undefined);
  const floor = isFiles ? SIDES["floor-files"] : SIDES.floor;
  const floorRatio = target.floor ? undefined : ratioTo(floor, workload.floorRatio);

  const isReached = ({ value, atLeast }: Ratio): boolean => value >= atLeast;
  if (floorRatio && isReached(floorRatio)) return { ratios, floorRatio, verdict: "met" };
  if (!ratios.every(isReached)) return { ratios, floorRatio, verdict: "missed" };
  // A peer that was not measured might have been the best one.
  const lacksPeer = target.bestPeer !== undefined && measuredPeers.length < PEERS.length;
  const isComplete = ratios.length === required.length && !lacksPeer;
  return { ratios, floorRatio, verdict: isComplete ? "met" : "unknown" };
}
