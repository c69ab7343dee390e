/** How much each OSD serves. Several may share a disk, whose use then tells nothing of any one of them. */
import type { OsdId } from "../../../cluster/base/ids.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { belongingIn, pgCountOf } from "./pg-mappings.ts";
import type { PgBoard } from "./pg-stats.ts";

export interface OsdLoad {
  readonly pgCount: number;
  /** Of the objects in its PGs. */
  readonly dataBytes: number;
}

/**
 * Costs by PGs: some milliseconds for 100,000. None for an OSD that is down. While a PG moves it counts where it is served, and not
 * where it will belong.
 */
export function osdLoads(
  { pools, places }: PgBoard,
  { osds, pgTemp }: OsdMap,
): (osd: OsdId) => OsdLoad {
  const idEnd = 1 + [...osds.keys()].reduce<number>((most, osd) => Math.max(most, osd), -1);
  // What names no OSD is beyond the end, where nothing is kept.
  const bytesOf = new Float64Array(idEnd);
  const movedOf = new Float64Array(idEnd);
  const add = (sums: Float64Array, osd: number, amount: number): void => {
    if (osd < idEnd) sums[osd] = (sums[osd] as number) + amount;
  };
  for (const [id, { pgNum, figures }] of pools) {
    const { belongs, size } = belongingIn(places, id);
    for (let at = 0; at < pgNum * size; at++) {
      add(bytesOf, belongs[at] as number, figures.bytes[Math.floor(at / size)] as number);
    }
    for (const [seed, acting] of pgTemp.get(id) ?? []) {
      const bytes = figures.bytes[seed] ?? 0;
      for (const osd of belongs.subarray(seed * size, (seed + 1) * size)) {
        add(bytesOf, osd, -bytes);
        add(movedOf, osd, -1);
      }
      for (const osd of acting) {
        add(bytesOf, osd, bytes);
        add(movedOf, osd, 1);
      }
    }
  }
  return (osd) => {
    if (osds.get(osd)?.up !== true) return { pgCount: 0, dataBytes: 0 };
    const pgCount = Math.max(0, pgCountOf(places, osd) + (movedOf[osd] ?? 0));
    return { pgCount, dataBytes: Math.max(0, bytesOf[osd] ?? 0) };
  };
}
