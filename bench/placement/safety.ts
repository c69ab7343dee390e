/**
 * What a placement means when OSDs fail. The chances of data loss are exact: they count the fatal
 * sets of OSDs, whose failure leaves some PG with too few shards, without visiting the safe ones.
 */
import { NONE } from "../../crush/map/types.ts";
import type { Cluster } from "./cluster.ts";
import type { Mapping } from "./mapping.ts";
import { mean, sum } from "./statistics.ts";

export interface Safety {
  /** Mean number of OSDs that share a PG with an OSD, and so can supply data for its rebuild. */
  readonly rebuildPeers: number;
  /** The chance that two random OSDs, failing at once, destroy at least one PG. */
  readonly lossWithTwo: number;
  readonly lossWithThree: number;
}

/** The OSDs of one PG. */
type OsdSet = readonly number[];

/** A PG survives while `needed` of its OSDs do: 1 for replicas, and k for an erasure code. */
export function measureSafety(cluster: Cluster, mapping: Mapping, needed: number): Safety {
  const { replicas } = mapping;
  const slots = Array.from(mapping.devices);
  const pgsOf = new Map<number, OsdSet[]>();
  for (const { id, weight } of cluster.devices) if (weight > 0) pgsOf.set(id, []);
  let isLost = false;
  for (let at = 0; at < slots.length; at += replicas) {
    const pg = slots.slice(at, at + replicas).filter((osd) => osd !== NONE);
    isLost ||= pg.length < needed;
    for (const osd of pg) {
      if (!pgsOf.has(osd)) pgsOf.set(osd, []);
      pgsOf.get(osd)?.push(pg);
    }
  }
  const safe = isLost ? { pairs: 0, triples: 0 } : countSafeSets(pgsOf, needed);
  return {
    rebuildPeers: mean([...pgsOf].map(([osd, pgs]) => peersOf(osd, pgs).size)),
    lossWithTwo: 1 - safe.pairs / Math.max(countPairs(pgsOf.size), 1),
    lossWithThree: 1 - safe.triples / Math.max(countTriples(pgsOf.size), 1),
  };
}

function countSafeSets(pgsOf: ReadonlyMap<number, readonly OsdSet[]>, needed: number) {
  const pgsLostTo = (failureCount: number, osd: number) =>
    pgsOf.get(osd)?.filter((pg) => pg.length - failureCount < needed) ?? [];
  // An OSD whose failure is fatal by itself is in no safe set.
  const osds = new Set([...pgsOf.keys()].filter((osd) => pgsLostTo(1, osd).length === 0));
  const partnersOf = new Map([...osds].map((osd) => [osd, peersOf(osd, pgsLostTo(2, osd))]));
  const isFatalPair = (first: number, second: number) => partnersOf.get(first)?.has(second);
  let pairs = countPairs(osds.size);
  let triples = countTriples(osds.size);
  for (const [osd, allPartners] of partnersOf) {
    const partners = [...allPartners].filter((other) => osds.has(other));
    // Each set is counted at its lowest OSD.
    const higher = partners.filter((other) => other > osd);
    pairs -= higher.length;
    // Inclusion-exclusion over the triples that contain one, two and three fatal pairs.
    triples -= higher.length * (osds.size - 2);
    triples += countPairs(partners.length);
    triples -= sum(higher.map((b) => higher.filter((c) => c > b && isFatalPair(b, c)).length));
    // The remaining fatal triples contain no fatal pair, so they lie within one PG.
    // Each pair b < c is stored as its rank among all pairs.
    const fatal = new Set<number>();
    for (const pg of pgsLostTo(3, osd)) {
      const rest = pg.filter((other) => other > osd && osds.has(other) && !allPartners.has(other));
      for (const b of rest)
        for (const c of rest) if (c > b && !isFatalPair(b, c)) fatal.add(countPairs(c) + b);
    }
    triples -= fatal.size;
  }
  return { pairs, triples };
}

function peersOf(osd: number, pgs: readonly OsdSet[]): Set<number> {
  const peers = new Set<number>();
  for (const pg of pgs) for (const other of pg) if (other !== osd) peers.add(other);
  return peers;
}

const countPairs = (count: number): number => (count * (count - 1)) / 2;
const countTriples = (count: number): number => (countPairs(count) * (count - 2)) / 3;
