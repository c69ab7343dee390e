/**
 * Map changes requested by running OSDs: up_thru, pg_temp, PG creation, fullness and shutdown.
 *
 * Only the incarnation that is up in the map is accepted (invariant C5). Entries for PGs that no
 * longer exist are skipped, since the sender may have an older map.
 */

import { formatQuantity } from "../../cluster/base/format.ts";
import type { Epoch, OsdId } from "../../cluster/base/ids.ts";
import { FULLNESS, type Fullness } from "../../cluster/map/osd-info.ts";
import type { FullRatios, OsdMap } from "../../cluster/map/osd-map.ts";
import { placementOf } from "../../cluster/map/osd-map-placement.ts";
import { formatPgId, type PgId } from "../../cluster/map/pg-id.ts";
import { isSameList, membersOf } from "../../cluster/map/pg-interval.ts";
import { pgEntry, updatePgTable } from "../../cluster/map/pg-table.ts";
import type { OsdOrNone } from "../../cluster/map/placement.ts";
import type { ControllerMessageOf } from "../../cluster/message/controller.ts";
import type { OSD_REPORTS, OsdSpace } from "../../cluster/message/osd-report.ts";
import { peakUtilization } from "../../cluster/message/osd-report.ts";
import type { TypeOf } from "../../cluster/wire/codec.ts";
import { NONE } from "../../crush/map/types.ts";
import {
  type Edit,
  type EditResult,
  edit,
  type Rejection,
  rejected,
  routineEdit,
} from "../edit/edit.ts";
import {
  changesState,
  type Deferral,
  deferred,
  downFields,
  type PendingView,
  withOsds,
} from "../edit/osd-edits.ts";
import type { Membership } from "./membership-state.ts";

/**
 * An OSD leaves a fullness level only once its utilization is this far below the level's ratio.
 * Otherwise an OSD at a threshold would change the map with every report.
 */
const HYSTERESIS = 0.01;

/** The fullness level for a utilization, with hysteresis on the way down. */
export function fullnessAt(usedRatio: number, ratios: FullRatios, before: Fullness): Fullness {
  const rankBefore = FULLNESS.indexOf(before);
  let found: Fullness = "ok";
  for (const [rank, level] of FULLNESS.entries()) {
    if (level === "ok") continue;
    const threshold = ratios[level] - (rank <= rankBefore ? HYSTERESIS : 0);
    if (usedRatio >= threshold) found = level;
  }
  return found;
}

/** The requests that PGs cause while they peer and recover. */
export type RoutineMessage = ControllerMessageOf<"upThru" | "pgTemp" | "pgsCreated">;
export type StoppingMessage = TypeOf<typeof OSD_REPORTS.stopping.body>;

type OsdList = readonly OsdOrNone[];

interface Sender {
  readonly osd: OsdId;
  readonly nonce: number;
}

export interface FullnessReport extends Sender {
  readonly stat: OsdSpace;
}

/**
 * Applies routine requests to the pending map. Each table of the map is copied at most once, however
 * many requests change it.
 */
export class RoutineBatch {
  readonly #view: PendingView;
  readonly #upThru = new Map<OsdId, Epoch>();
  /** Keyed by formatted PG ID, like `#created`. */
  readonly #pgTemp = new Map<string, readonly [PgId, OsdList | undefined]>();
  readonly #created = new Map<string, readonly [PgId, undefined]>();

  constructor(view: PendingView) {
    this.#view = view;
  }

  /** Returns undefined if the request is accepted. */
  add(message: RoutineMessage): Rejection | undefined {
    const problem = checkIncarnation(this.#view.pending, message);
    if (problem !== undefined) return problem;
    if (message.type === "upThru") return this.#addUpThru(message);
    if (message.type === "pgTemp") this.#addPgTemp(message);
    else this.#addCreated(message);
    return undefined;
  }

  toEdit(): Edit {
    const { pending } = this.#view;
    const pgTemp = [...this.#pgTemp.values()].filter(
      ([pg, list]) => pgEntry(pending.pgTemp, pg)?.join() !== list?.join(),
    );
    const created = [...this.#created.values()];
    const parts: string[] = [];
    let map = withOsds(
      pending,
      Array.from(this.#upThru, ([osd, upThru]) => [osd, { upThru }]),
    );
    if (map !== pending)
      parts.push(`updated up_thru of ${formatQuantity(this.#upThru.size, "OSD")}`);
    if (pgTemp.length > 0) {
      map = { ...map, pgTemp: updatePgTable(map.pgTemp, pgTemp) };
      parts.push(`updated pg_temp of ${formatQuantity(pgTemp.length, "PG")}`);
    }
    if (created.length > 0) {
      map = { ...map, creating: updatePgTable(map.creating, created) };
      parts.push(`created ${formatQuantity(created.length, "PG")}`);
    }
    return routineEdit(map, parts.join(", "));
  }

  #addUpThru({ osd, epoch }: ControllerMessageOf<"upThru">): Rejection | undefined {
    const { pending } = this.#view;
    if (epoch > pending.epoch) {
      return rejected("INVALID", `osd.${osd} requested up_thru ${epoch}, which is a future epoch`);
    }
    const current = this.#upThru.get(osd) ?? pending.osds.get(osd)?.upThru ?? 0;
    if (epoch > current) this.#upThru.set(osd, epoch);
    return undefined;
  }

  #addPgTemp({ entries }: ControllerMessageOf<"pgTemp">): void {
    const { base, pending } = this.#view;
    for (const { pg, osds } of entries) {
      if (!isValidPgTemp(pending, pg, osds)) continue;
      // Compare with the base map's up set, because the sender cannot know the pending map. If the
      // pending map changes the up set, the PG peers again anyway.
      const isRemoval =
        osds.length === 0 || isSameList(membersOf(placementOf(base).pgToUp(pg)), osds);
      this.#pgTemp.set(formatPgId(pg), [pg, isRemoval ? undefined : osds]);
    }
  }

  #addCreated({ pgs }: ControllerMessageOf<"pgsCreated">): void {
    for (const pg of pgs) {
      if (pgEntry(this.#view.pending.creating, pg) !== undefined)
        this.#created.set(formatPgId(pg), [pg, undefined]);
    }
  }
}

/** Marks the OSD down without failure reports, unless `nodown` is set. */
export function handleStopping(
  state: Membership,
  view: PendingView,
  message: StoppingMessage,
): EditResult | Deferral {
  const { pending } = view;
  const { osd, nonce } = message;
  const info = pending.osds.get(osd);
  if (info?.nonce === nonce && !info.up) return edit(pending, `osd.${osd} is already down`);
  const problem = checkIncarnation(pending, message);
  if (problem !== undefined) return problem;
  if (changesState(view, osd))
    return deferred(`osd.${osd} already changes state in the pending epoch`);
  if (pending.flags.has("nodown")) {
    return rejected("FORBIDDEN", `cannot mark osd.${osd} down while nodown is set`);
  }
  if (info !== undefined) state.stoppedIncarnations.set(osd, info.upFrom);
  return edit(
    withOsds(pending, [[osd, downFields(pending)]]),
    `osd.${osd} marked down: clean shutdown`,
  );
}

export function handleFullness(pending: OsdMap, report: FullnessReport): EditResult {
  const { osd, stat } = report;
  const problem = checkIncarnation(pending, report);
  if (problem !== undefined) return problem;
  const before = pending.osds.get(osd)?.fullness ?? "ok";
  // A total of 0 means that the disk size is unknown.
  const fullness =
    stat.totalBytes > 0 ? fullnessAt(peakUtilization(stat), pending.ratios, before) : before;
  return edit(withOsds(pending, [[osd, { fullness }]]), `osd.${osd} is ${fullness}`);
}

function checkIncarnation({ osds }: OsdMap, { osd, nonce }: Sender): Rejection | undefined {
  const info = osds.get(osd);
  if (info?.up === true && info.nonce === nonce) return undefined;
  const status = info?.up === true ? "up as another process" : "not up";
  return rejected("MISMATCH", `osd.${osd} is ${status} in the map; it must boot first`);
}

function isValidPgTemp(
  { osds, pools, poolSettings }: OsdMap,
  pg: PgId,
  list: readonly OsdOrNone[],
): boolean {
  const pool = pools.get(pg.pool);
  const size = poolSettings.get(pg.pool)?.size ?? 0;
  if (pool === undefined || pg.seed >= pool.pgNum || list.length > size) return false;
  // Only erasure-coded pools may have holes.
  const named = pool.type === "erasure" ? list.filter((osd) => osd !== NONE) : list;
  return new Set(named).size === named.length && named.every((osd) => osds.has(osd as OsdId));
}
