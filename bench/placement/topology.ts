/** Generates CRUSH maps with one root, one rule, and a hierarchy of racks, hosts and OSDs. */

import { createPrng, randomPick } from "../../cluster/base/prng.ts";
import { addRule } from "../../crush/map/builder.ts";
import { makeBucket } from "../../crush/map/make-bucket.ts";
import { MapDraft } from "../../crush/map/map-draft.ts";
import { OPTIMAL_TUNABLES } from "../../crush/map/tunables.ts";
import type { CrushMap } from "../../crush/map/types.ts";
import { WEIGHT_ONE } from "../../crush/map/weight.ts";

export const WEIGHTS = ["equal", "uneven"] as const;
const TYPES = ["osd", "host", "rack", "root"] as const;
export const DOMAINS = ["osd", "host", "rack"] as const;

export interface Topology {
  readonly racks: number;
  /** Hosts per rack. */
  readonly hosts: number;
  /** OSDs per host. */
  readonly osds: number;
  readonly weights: (typeof WEIGHTS)[number];
  readonly domain: (typeof DOMAINS)[number];
  readonly seed: number;
}

export const RULE_ID = 0;

/** Has the usual 100 PGs per OSD, and takes only seconds to measure. */
export const DEFAULT_SIZE = { racks: 4, hosts: 5, osds: 6, pgs: 4096 } as const;

/** Drive sizes in TB for uneven weights. */
const UNEVEN = [4, 8, 12, 16] as const;

export function buildMap({ racks, hosts, osds, weights, domain, seed }: Topology): CrushMap {
  const draft = new MapDraft();
  draft.tunables = OPTIMAL_TUNABLES;
  for (const [id, name] of TYPES.entries()) draft.typeNames.set(id, name);
  const prng = createPrng(seed);
  const addBucket = (name: string, type: number, items: readonly Item[]): Item => {
    const id = draft.findFreeBucketId();
    const content = { items: items.map((item) => item.id), weights: items.map(weightOf) };
    const bucket = makeBucket({ id, type, alg: "straw2", hash: 0, ...content }, 1);
    draft.addBucket(bucket);
    draft.itemNames.set(id, name);
    return bucket;
  };
  const addOsd = (id: number): Item => {
    draft.itemNames.set(id, `osd.${id}`);
    const weight = weights === "equal" ? 1 : randomPick(prng, UNEVEN);
    return { id, weight: weight * WEIGHT_ONE };
  };
  const addHost = (host: number): Item =>
    addBucket(
      `host${host}`,
      1,
      range(osds).map((osd) => addOsd(host * osds + osd)),
    );
  const addRack = (rack: number): Item =>
    addBucket(
      `rack${rack}`,
      2,
      range(hosts).map((host) => addHost(rack * hosts + host)),
    );
  addBucket("default", 3, range(racks).map(addRack));
  return addRule(draft.finish(), {
    name: "placement",
    root: "default",
    failureDomain: domain,
    type: "replicated",
  });
}

interface Item {
  readonly id: number;
  readonly weight: number;
}

function weightOf({ weight }: Item): number {
  return weight;
}

function range(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index);
}
