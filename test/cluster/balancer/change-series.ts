/** Adds and removes OSDs and hosts at random, and counts the PG copies that move. */
import { planRebuild, planUpmaps } from "../../../cluster/balancer/plan.ts";
import { balanceUpmaps } from "../../../cluster/balancer/upmap.ts";
import { withUpmapChanges } from "../../../cluster/balancer/upmap-changes.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { type OsdId, poolId } from "../../../cluster/base/ids.ts";
import { createPrng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { ErasureProfile } from "../../../cluster/erasure/profile.ts";
import { DEFAULT_REWEIGHT, NEW_OSD } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementMapOf, placementOf } from "../../../cluster/map/osd-map-placement.ts";
import { withoutOsd } from "../../../controller/commands/osd-lifecycle.ts";
import { placeOsd } from "../../../controller/edit/crush-location.ts";
import { findFreeOsdId, withOsds, withReweights } from "../../../controller/edit/osd-edits.ts";
import { keepUpmapTargets } from "../../../controller/edit/upmap-edits.ts";
import { removeItem } from "../../../crush/map/builder.ts";
import { buildOsdMap } from "../map/osd-map-fixture.ts";
import { exactMinimum, minimumMoves } from "./minimum-moves.ts";

export const POOL = poolId(1);

export interface SeriesOptions {
  readonly hosts: number;
  readonly osdsPerHost: number;
  readonly erasure?: ErasureProfile;
  readonly isPlanned: boolean;
}

export interface Movement {
  /** Includes all later balancing. */
  readonly moved: number;
  /** Computed from the old placement and the new weights alone. */
  readonly minimum: number;
}

export function copiesOf(map: OsdMap): Int32Array {
  return placementOf(map).mapPool(POOL, "upmap").osds;
}

export function countMoved(before: Int32Array, after: Int32Array, size = 3): number {
  return after.filter((osd, slot) => {
    const first = slot - (slot % size);
    return !before.subarray(first, first + size).includes(osd);
  }).length;
}

export function balanced(map: OsdMap): OsdMap {
  return withUpmapChanges(map, balanceUpmaps(placementMapOf(map)).changes);
}

export function planned(before: OsdMap, after: OsdMap): OsdMap {
  return withUpmapChanges(after, planUpmaps(placementMapOf(before), placementMapOf(after)));
}

export function addOsd(map: OsdMap, host: string, deviceClass = ""): OsdMap {
  const osd = findFreeOsdId(map);
  const location = placeOsd(map.crush, {
    osd,
    host,
    deviceClass,
    bytes: 2 ** 40,
    isHostNew: false,
  });
  assert(location.type === "placed", "the OSD must have a location");
  return {
    ...map,
    crush: location.crush,
    osds: new Map(map.osds).set(osd, { ...NEW_OSD, host, up: true, isNew: false }),
    reweights: new Map(map.reweights).set(osd, DEFAULT_REWEIGHT),
  };
}

export function markOut(map: OsdMap, osds: readonly OsdId[]): OsdMap {
  return withReweights(
    map,
    osds.map((osd) => [osd, 0]),
  );
}

/** Marks the OSDs down and then out, with the plan that the controller computes in between. */
export function rebuilt(map: OsdMap, osds: readonly OsdId[]): OsdMap {
  const down = withOsds(
    map,
    osds.map((osd) => [osd, { up: false }]),
  );
  const out = markOut(down, osds);
  return withUpmapChanges(out, planRebuild(placementMapOf(down), placementMapOf(out)));
}

function purge(map: OsdMap, osd: OsdId): OsdMap {
  return withoutOsd({ ...map, crush: removeItem(map.crush, `osd.${osd}`) }, osd);
}

/** Starts from a balanced map with 100 PGs per OSD, and stays near its size. */
export class ChangeSeries {
  map: OsdMap;
  readonly #options: SeriesOptions;
  readonly #size: number;
  readonly #prng = createPrng(1);
  #copies: Int32Array;
  #addedHosts = 0;

  constructor(options: SeriesOptions) {
    const { hosts, osdsPerHost: osds, erasure } = options;
    const size = erasure ? erasure.k + erasure.m : 3;
    const pgNum = Math.round((100 * hosts * osds) / size);
    const map = buildOsdMap(
      { racks: 1, hosts, osds },
      {
        steps: ["take default", `chooseleaf ${erasure ? "indep" : "firstn"} 0 type host`, "emit"],
        pools: [{ pgNum, size, type: erasure ? "erasure" : "replicated" }],
      },
    );
    this.#options = options;
    this.#size = size;
    this.map = balanced({ ...map, erasureProfiles: new Map(erasure && [[POOL, erasure]]) });
    this.#copies = copiesOf(this.map);
  }

  /** Adds, or drains and purges, one OSD or host. */
  next(): Movement {
    const held = this.#copies;
    let moved = 0;
    for (const step of this.#chooseSteps()) {
      const after = step(this.map);
      moved += this.#publish(this.#options.isPlanned ? planned(this.map, after) : after);
    }
    moved += this.#balanceUntilIdle();
    const minimum = assertDefined(minimumMoves(held, placementOf(this.map), POOL), "a minimum");
    // The simple bound ignores which hosts each PG already uses, which matters in small clusters.
    if (moved <= 1.05 * minimum || this.map.osds.size > 30) return { moved, minimum };
    const block = assertDefined(placementOf(this.map).constraintsOf(POOL)?.blocks[0], "the rule");
    return { moved, minimum: exactMinimum(held, block) };
  }

  /** What the failure of a random OSD would move, against what that OSD holds. */
  previewFailure(): Movement {
    const { map } = this;
    const osd = randomPick(this.#prng, [...map.osds.keys()]);
    const minimum = this.#copies.filter((each) => each === osd).length;
    const failed = this.#options.isPlanned
      ? rebuilt(map, [osd])
      : keepUpmapTargets(map, markOut(withOsds(map, [[osd, { up: false }]]), [osd]));
    const moved = this.#publish(failed) + this.#balanceUntilIdle();
    this.#publish(map);
    return { moved, minimum };
  }

  #balanceUntilIdle(): number {
    let moved = 0;
    for (let count = 1; count > 0; moved += count) count = this.#publish(balanced(this.map));
    return moved;
  }

  #publish(map: OsdMap): number {
    const before = this.#copies;
    this.map = map;
    this.#copies = copiesOf(map);
    return countMoved(before, this.#copies, this.#size);
  }

  #chooseSteps(): ((map: OsdMap) => OsdMap)[] {
    const { hosts, osdsPerHost } = this.#options;
    const all = [...this.map.osds];
    const [osd, { host }] = randomPick(this.#prng, all);
    const siblings = all.filter(([, info]) => info.host === host).map(([id]) => id);
    const remove = (osds: OsdId[]) => [
      (map: OsdMap) => markOut(map, osds),
      (map: OsdMap) => osds.reduce(purge, map),
    ];
    if (randomChance(this.#prng, 0.7)) {
      const isRemoval = siblings.length > osdsPerHost - Number(randomChance(this.#prng, 0.5));
      return isRemoval && siblings.length > 1 ? remove([osd]) : [(map) => addOsd(map, host)];
    }
    if (new Set(all.map(([, info]) => info.host)).size > hosts) return remove(siblings);
    const disks = new Array<string>(osdsPerHost).fill(`new${this.#addedHosts++}`);
    return [(map) => disks.reduce((result, name) => addOsd(result, name), map)];
  }
}
