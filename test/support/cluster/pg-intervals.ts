/** Tracks the epoch in which each PG's current interval began, to recognise stale PG stats. */
import { type Epoch, epoch, type PoolId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import {
  isSamePgMapping,
  mayMovePgs,
  type PgMapping,
  pgMappingOf,
} from "../../../cluster/map/pg-interval.ts";

export class PgIntervals {
  readonly #pgs = new Map<string, { readonly mapping: PgMapping; readonly since: Epoch }>();
  #map: OsdMap | undefined;

  /** Must be called for every epoch, in order. */
  follow(map: OsdMap): void {
    const mayHaveMoved = this.#map === undefined || mayMovePgs(this.#map, map);
    this.#map = map;
    if (!mayHaveMoved) return;
    for (const [pool, { pgNum }] of map.pools) {
      for (let seed = 0; seed < pgNum; seed++) this.#update(map, { pool: pool as PoolId, seed });
    }
  }

  since(pg: PgId): Epoch {
    return this.#pgs.get(formatPgId(pg))?.since ?? epoch(0);
  }

  #update(map: OsdMap, pg: PgId): void {
    const name = formatPgId(pg);
    const mapping = pgMappingOf(map, pg);
    if (mapping === undefined || isSamePgMapping(this.#pgs.get(name)?.mapping, mapping)) {
      return;
    }
    this.#pgs.set(name, { mapping, since: map.epoch });
  }
}
