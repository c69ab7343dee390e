/** Network faults that leave an OSD running, and reachable on some paths. */
import type { OsdId, PeerName } from "../../../cluster/base/ids.ts";
import { type Prng, randomPick } from "../../../cluster/base/prng.ts";
import type { FirewallRule, Flow } from "../engine/stream-network.ts";
import { DATA_PORT, type OsdNode, osdName } from "./daemons.ts";

/** `near` is the faulty OSD or host, and `far` is the other end of a faulty link. */
interface FaultEndpoints {
  readonly near: (name: PeerName) => boolean;
  readonly far: (name: PeerName) => boolean;
}

const isBetween = ({ from, to }: Flow, { near, far }: FaultEndpoints): boolean =>
  (near(from) && far(to)) || (far(from) && near(to));

const MATCHERS = {
  "inbound data": ({ to, port }, { near }) => near(to) && port === DATA_PORT,
  "inbound heartbeats": ({ to, port }, { near }) => near(to) && port !== DATA_PORT,
  "all inbound": ({ to }, { near }) => near(to),
  "outbound data": ({ from, port }, { near }) => near(from) && port === DATA_PORT,
  "all outbound": ({ from }, { near }) => near(from),
  "link for data in one direction": ({ from, to, port }, { near, far }) =>
    near(from) && far(to) && port === DATA_PORT,
  "link between two OSDs": isBetween,
  "link between two hosts": isBetween,
} satisfies Record<string, (flow: Flow, ends: FaultEndpoints) => boolean>;

export type GrayFaultKind = keyof typeof MATCHERS;
export const GRAY_FAULT_KINDS = Object.keys(MATCHERS) as GrayFaultKind[];

export interface GrayFault extends FirewallRule {
  /** Marking down any one of these sets restores connectivity. */
  readonly remedies: readonly (readonly OsdId[])[];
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
  const isAt = (end: OsdNode): FaultEndpoints["near"] => {
    const names = new Set(osdsAt(end).map(osdName));
    return (name) => names.has(name);
  };
  const ends = { near: isAt(first), far: isAt(second) };
  const remedies = (kind.startsWith("link") ? [first, second] : [first]).map(osdsAt);
  const name = `${kind} (${remedies.map((osds) => osds.map(osdName)).join(" - ")})`;
  return { name, action, remedies, matches: (flow) => MATCHERS[kind](flow, ends) };
}
