/**
 * Guesses which OSD holds which fragment position of a PG. An OSD's index in the up set is only a
 * hint, because the OSD keeps its position when CRUSH moves it. A wrong guess costs one request.
 */
import type { Epoch, OsdId } from "../cluster/base/ids.ts";
import type { OsdMap } from "../cluster/map/osd-map.ts";
import { placementOf } from "../cluster/map/osd-map-placement.ts";
import type { PgId } from "../cluster/map/pg-id.ts";
import { membersOf } from "../cluster/map/pg-interval.ts";

export class PositionHints {
  readonly pg: PgId;
  readonly epoch: Epoch;
  /** The acting set, then the backfill targets. */
  readonly osds: readonly OsdId[];
  readonly #up: readonly number[];
  readonly #observed: Map<OsdId, number>;

  /** Keeps the observations of `previous` for the OSDs that are still members. */
  constructor(map: OsdMap, pg: PgId, previous: PositionHints | undefined) {
    const placement = placementOf(map);
    const up = placement.pgToUp(pg);
    this.pg = pg;
    this.epoch = map.epoch;
    this.osds = [...new Set([...membersOf(placement.pgToActing(pg)), ...membersOf(up)])];
    this.#up = up.osds;
    const observed = previous === undefined ? [] : [...previous.#observed];
    this.#observed = new Map(observed.filter(([osd]) => this.osds.includes(osd)));
  }

  guess(osd: OsdId): number | undefined {
    const observed = this.#observed.get(osd);
    if (observed !== undefined) return observed;
    const index = this.#up.indexOf(osd);
    return index < 0 || [...this.#observed.values()].includes(index) ? undefined : index;
  }

  observe(osd: OsdId, position: number): void {
    this.#observed.set(osd, position);
  }
}
