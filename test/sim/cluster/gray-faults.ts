/** Network faults that leave an OSD running, and reachable on some paths. */
import type { OsdId, PeerName } from "../../../cluster/base/ids.ts";
import { type Prng, randomPick } from "../../../cluster/base/prng.ts";
import { osdName } from "../controller/daemons.ts";
import type { FirewallRule, Flow } from "../engine/stream-network.ts";
import { DATA_PORT, type OsdNode } from "./daemons.ts";

/** `isFaulty` matches the faulty OSD or host, and `isOtherEnd` the far end of a faulty link. */
interface FaultEndpoints {
  readonly isFaulty: (name: PeerName) => boolean;
  readonly isOtherEnd: (name: PeerName) => boolean;
}

const isBetween = ({ from, to }: Flow, { isFaulty, isOtherEnd }: FaultEndpoints): boolean =>
  (isFaulty(from) && isOtherEnd(to)) || (isOtherEnd(from) && isFaulty(to));

const MATCHERS = {
  "inbound data": ({ to, port }, { isFaulty }) => isFaulty(to) && port === DATA_PORT,
  "inbound heartbeats": ({ to, port }, { isFaulty }) => isFaulty(to) && port !== DATA_PORT,
  "all inbound": ({ to }, { isFaulty }) => isFaulty(to),
  "outbound data": ({ from, port }, { isFaulty }) => isFaulty(from) && port === DATA_PORT,
  "all outbound": ({ from }, { isFaulty }) => isFaulty(from),
  "link for data in one direction": ({ from, to, port }, { isFaulty, isOtherEnd }) =>
    isFaulty(from) && isOtherEnd(to) && port === DATA_PORT,
  "link between two OSDs": isBetween,
  "link between two hosts": isBetween,
} satisfies Record<string, (flow: Flow, ends: FaultEndpoints) => boolean>;

export type GrayFaultKind = keyof typeof MATCHERS;
export const GRAY_FAULT_KINDS = Object.keys(MATCHERS) as GrayFaultKind[];

export interface GrayFault extends FirewallRule {
  /** Marking down any one of these sets restores connectivity. */
  readonly isolatingSets: readonly (readonly OsdId[])[];
}

export interface GrayFaultChoice {
  readonly kind?: GrayFaultKind;
  readonly action?: FirewallRule["action"];
}

export function drawGrayFault(
  prng: Prng,
  osdNodes: readonly OsdNode[],
  {
    kind = randomPick(prng, GRAY_FAULT_KINDS),
    action = randomPick(prng, ["drop", "reject"] as const),
  }: GrayFaultChoice = {},
): GrayFault {
  const first = randomPick(prng, osdNodes);
  const second = randomPick(
    prng,
    osdNodes.filter(({ host }) => host !== first.host),
  );
  const osdsAt = (end: OsdNode): OsdId[] =>
    kind === "link between two hosts"
      ? osdNodes.filter(({ host }) => host === end.host).map(({ osd }) => osd)
      : [end.osd];
  const isAt = (end: OsdNode): FaultEndpoints["isFaulty"] => {
    const names = new Set(osdsAt(end).map(osdName));
    return (name) => names.has(name);
  };
  const ends = { isFaulty: isAt(first), isOtherEnd: isAt(second) };
  const isolatingSets = (kind.startsWith("link") ? [first, second] : [first]).map(osdsAt);
  const name = `${kind} (${isolatingSets.map((osds) => osds.map(osdName)).join(" - ")})`;
  return { name, action, isolatingSets, matches: (flow) => MATCHERS[kind](flow, ends) };
}
