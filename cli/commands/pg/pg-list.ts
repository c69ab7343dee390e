/** `kelp pg ls`: builds the PG filter and formats the matching PGs as a table. */

import { unknownOsdError } from "../../../admin/operations/osds.ts";
import { formatUnknownName } from "../../../admin/view/did-you-mean.ts";
import { formatBytes, formatCount, formatDuration } from "../../../cluster/base/format.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId } from "../../../cluster/map/pg-id.ts";
import {
  formatPgState,
  isInState,
  PG_STATES,
  type PgState,
  type PgStateName,
  pgState,
} from "../../../cluster/map/pg-state.ts";
import type { PgFilter, PgRow, StuckState } from "../../../cluster/message/query.ts";
import { NONE } from "../../../crush/map/types.ts";
import {
  type Cell,
  type Column,
  formatTable,
  RIGHT,
  type TableOptions,
} from "../../output/table.ts";
import { requirePool } from "../pool/pool-list.ts";
import { formatOsdSet } from "./pg-mapping.ts";

const PG_COLUMNS: readonly Column[] = [
  { title: "PG", minWidth: 6 },
  { title: "OBJECTS", ...RIGHT },
  { title: "BYTES", ...RIGHT, minWidth: 8 },
  { title: "DEGR", ...RIGHT },
  { title: "MISPL", ...RIGHT },
  { title: "UP", minWidth: 9 },
  { title: "ACTING", minWidth: 9 },
];
const STATE: Column = { title: "STATE" };
const STUCK: Column = { title: "FOR", ...RIGHT, minWidth: 7 };

export interface PgTableOptions extends TableOptions {
  /** Adds a column showing how long each PG has been stuck in this condition. */
  readonly stuck?: StuckState | undefined;
}

export function formatPgs(
  rows: readonly PgRow[],
  { stuck, ...options }: PgTableOptions = {},
): string[] {
  const columns = [...PG_COLUMNS, ...(stuck === undefined ? [] : [STUCK]), STATE];
  const cells = rows.map((row) => [
    formatPgId(row.pg),
    formatCount(row.objects),
    formatBytes(row.bytes),
    formatCount(row.degraded),
    formatCount(row.misplaced),
    formatSetWithPrimary(row.up, row.upPrimary),
    formatSetWithPrimary(row.acting, row.actingPrimary),
    ...(stuck === undefined ? [] : [formatStuckTime(row, stuck)]),
    stateCell(row),
  ]);
  return formatTable(columns, cells, options);
}

export interface PgJson extends Omit<PgRow, "pg" | "state"> {
  readonly pg: string;
  readonly state: string;
}

export function toPgJson({ pg, state, ...row }: PgRow): PgJson {
  return { ...row, pg: formatPgId(pg), state: formatPgState(state) };
}

function stateCell({ state, unfound }: PgRow): Cell {
  const text = `${formatPgState(state)}${unfound > 0 ? ` (${unfound} unfound)` : ""}`;
  if (state === 0 || !isInState(state, "active")) return { text, style: "bad" };
  return isInState(state, "clean") ? text : { text, style: "warning" };
}

function formatStuckTime({ troubleMs }: PgRow, stuck: StuckState): string {
  const sinceMs = troubleMs[stuck];
  return sinceMs === undefined ? "-" : formatDuration(sinceMs);
}

/** Appends the primary, as in "[1,2,3]p3", if it is not the first OSD. */
function formatSetWithPrimary(osds: readonly number[], primary: number | undefined): string {
  const shown = osds.map((osd) => (osd === NONE ? null : osd));
  const first = shown.find((osd) => osd !== null);
  const isPrimaryFirst = primary === undefined || primary === first;
  return `${formatOsdSet(shown)}${isPrimaryFirst ? "" : `p${primary}`}`;
}

const UNKNOWN = "unknown";

export interface PgFilterFlags {
  readonly pool?: string;
  readonly osd?: OsdId;
  /** State names, separated by + or commas. */
  readonly state?: readonly string[];
  readonly stuck?: StuckState;
  /** Minimum time stuck, in milliseconds. */
  readonly for?: number;
}

/** Converts `pg ls` options to the controller's filter. Reads the map only for --pool and --osd. */
export async function buildPgFilter(
  { pool, osd, state = [], stuck, for: sinceMs = 0 }: PgFilterFlags,
  map: () => Promise<OsdMap>,
): Promise<PgFilter> {
  if (stuck === undefined && sinceMs > 0) {
    throw new OperationError("INVALID", "--for requires --stuck, e.g. --stuck inactive --for 5m");
  }
  const stateNames = state
    .flatMap((text) => text.split(/[+,]/))
    .filter((stateName) => stateName !== "");
  const poolId = pool === undefined ? undefined : requirePool(await map(), pool).pool;
  if (osd !== undefined && !(await map()).osds.has(osd)) throw unknownOsdError(osd);
  return {
    pool: poolId,
    osd,
    states: stateNames
      .filter((stateName) => stateName !== UNKNOWN)
      .reduce((bits, stateName) => bits | parseState(stateName), 0),
    unknown: stateNames.includes(UNKNOWN),
    stuck: stuck === undefined ? undefined : { state: stuck, minDurationMs: sinceMs },
  };
}

function parseState(stateName: string): PgState {
  const name = PG_STATES.find((known): known is PgStateName => known === stateName);
  if (name !== undefined) return pgState(name);
  const known = [...PG_STATES, UNKNOWN];
  throw new OperationError("INVALID", formatUnknownName({ kind: "state" }, stateName, known));
}
