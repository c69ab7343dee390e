/** `kelp pg`: inspects, scrubs and repairs placement groups. */

import { type Command, Option } from "@commander-js/extra-typings";
import { unknownOsdError } from "../../../admin/cluster/osds.ts";
import { formatUnknownName } from "../../../admin/view/did-you-mean.ts";
import { formatBytes, formatCount, formatDuration } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import {
  formatPgState,
  isInState,
  PG_STATES,
  type PgStateName,
  pgState,
} from "../../../cluster/map/pg-state.ts";
import {
  MAX_PG_PAGE_SIZE,
  type PgFilter,
  type PgRow,
  STUCK_STATES,
  type StuckState,
} from "../../../cluster/message/query.ts";
import { NONE } from "../../../crush/map/types.ts";
import { parseDuration, parseOsd, parsePg } from "../../args/parsers.ts";
import { addConfirmOption, type FlagsOf, subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  addControllerOptions,
  type CommandContext,
  type ControllerFlags,
  runControllerCommand,
  withContext,
} from "../../connect/controller.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import {
  formatJsonArray,
  pageOut,
  print,
  terminalOptions,
  writeOutAsync,
} from "../../output/output.ts";
import {
  type Cell,
  numberColumn,
  type TableOptions,
  tabulate,
  textColumn,
} from "../../output/table.ts";
import { registerBalancer } from "../map/balancer.ts";
import { registerUpmap } from "../map/upmap.ts";
import { requirePool } from "../pool/pool-list.ts";
import { buildPgMapping, findObject, formatOsdSet, formatPgMapping } from "./pg-mapping.ts";
import { registerPgPrimaryCommands } from "./pg-primary.ts";

const PG = "PG ID, e.g. 1.2f";

export function registerPg(program: Command): void {
  const pg = subcommand(program, "pg", "inspect, scrub and repair placement groups");
  registerMap(pg);
  registerList(pg);
  registerPgPrimaryCommands(pg);
  registerUpmap(pg);
  registerBalancer(pg);
  const recreate = subcommand(pg, "recreate", "recreate a PG as empty after all its OSDs are lost");
  addConfirmOption(addChangeOptions(recreate))
    .argument("<pg>", PG, parsePg)
    .action((id, flags) => {
      const confirm = flags.yes === true;
      return runControllerCommand(flags, { type: "pgRecreate", pg: id, confirm });
    });
}

function registerMap(pg: Command): void {
  addQueryOptions(subcommand(pg, "map", "show how a PG or an object maps to OSDs"))
    .argument("[pg]", PG, parsePg)
    .option("--pool <name>", "pool of --object")
    .option("--object <name>", "map this object instead of a PG")
    .option("--key <text>", "locator key, hashed instead of the object name")
    .option("--namespace <name>", "namespace of --object")
    .action((id, flags) => {
      const { pool, object, key, namespace } = flags;
      if (
        (id === undefined) === (object === undefined) ||
        (object !== undefined && pool === undefined)
      ) {
        throw usageError("specify either a PG, or --pool and --object");
      }
      return withMap(flags, async (map) => {
        const found =
          id === undefined
            ? findObject(map, {
                pool: pool ?? "",
                name: object ?? "",
                ...(key !== undefined && { key }),
                ...(namespace !== undefined && { namespace }),
              })
            : { pg: id };
        const mapping = buildPgMapping(map, found.pg, found);
        await print(flags, mapping, formatPgMapping);
      });
    });
}

function registerList(pg: Command): void {
  declareList(pg).action((flags) =>
    withContext(flags, async (context) => {
      const filter = await buildPgFilter(flags, () => context.map());
      await streamOut(formatListing(context, filter, flags), flags);
    }),
  );
}

function declareList(pg: Command) {
  return addControllerOptions(subcommand(pg, "ls", "list PGs"))
    .option("--pool <name>", "only PGs in this pool")
    .option("--osd <osd>", "only PGs on this OSD", parseOsd)
    .option("--state <states...>", "only PGs in all of these states, e.g. active+degraded")
    .addOption(
      new Option("--stuck <condition>", "only PGs stuck in this condition").choices(STUCK_STATES),
    )
    .option("--for <duration>", "with --stuck: minimum time stuck, e.g. 5m", parseDuration);
}

/** JSON output bypasses the pager. */
async function streamOut(chunks: AsyncIterable<string>, { json }: ControllerFlags): Promise<void> {
  if (json === true) await writeOutAsync(process.stdout, chunks);
  else await pageOut(chunks);
}

/** Streams the listing page by page, so memory use is bounded even for JSON. */
async function* formatListing(
  context: CommandContext,
  filter: PgFilter,
  { json, stuck }: { readonly json?: true; readonly stuck?: StuckState },
): AsyncGenerator<string> {
  if (json === true) {
    yield* formatJsonArray(listPages(context, filter), toPgJson);
    yield "\n";
    return;
  }
  let isFirst = true;
  for await (const rows of listPages(context, filter)) {
    yield formatPgs(rows, { ...terminalOptions(), stuck, omitHeader: !isFirst }).join("");
    isFirst = false;
  }
}

async function* listPages(
  context: CommandContext,
  filter: PgFilter,
): AsyncGenerator<readonly PgRow[]> {
  let after: PgId | undefined;
  do {
    const request = { type: "queryPgs", filter, after, limit: MAX_PG_PAGE_SIZE } as const;
    const { rows, next } = await context.request(request, "pgs");
    yield rows;
    after = next;
  } while (after !== undefined);
}

interface PgTableOptions extends TableOptions {
  /** Adds a column showing how long each PG has been stuck in this condition. */
  readonly stuck?: StuckState | undefined;
}

export function formatPgs(
  rows: readonly PgRow[],
  { stuck, ...options }: PgTableOptions = {},
): string[] {
  return tabulate(rows, options, [
    textColumn("PG", (row) => formatPgId(row.pg), 6),
    numberColumn("OBJECTS", (row) => formatCount(row.objects)),
    numberColumn("BYTES", (row) => formatBytes(row.bytes), 8),
    numberColumn("DEGR", (row) => formatCount(row.degraded)),
    numberColumn("MISPL", (row) => formatCount(row.misplaced)),
    textColumn("UP", (row) => formatSetWithPrimary(row.up, row.upPrimary), 9),
    textColumn("ACTING", (row) => formatSetWithPrimary(row.acting, row.actingPrimary), 9),
    ...(stuck ? [numberColumn("FOR", (row: PgRow) => formatStuckTime(row, stuck), 7)] : []),
    textColumn("STATE", stateCell),
  ]);
}

export function toPgJson({ pg, state, ...row }: PgRow) {
  const [up, acting] = [withNullHoles(row.up), withNullHoles(row.acting)];
  return { ...row, up, acting, pg: formatPgId(pg), state: formatPgState(state) };
}

function withNullHoles(osds: readonly number[]): (number | null)[] {
  return osds.map((osd) => (osd === NONE ? null : osd));
}

function stateCell({ state, unfound }: PgRow): Cell {
  const text = `${formatPgState(state)}${unfound > 0 ? ` (${unfound} unfound)` : ""}`;
  if (!isInState(state, "active") || isInState(state, "read_only")) return { text, style: "bad" };
  return isInState(state, "clean") ? text : { text, style: "warning" };
}

function formatStuckTime({ troubleMs }: PgRow, stuck: StuckState): string {
  const sinceMs = troubleMs[stuck];
  return sinceMs === undefined ? "-" : formatDuration(sinceMs);
}

/** Appends the primary, as in "[1,2,3]p3", if it is not the first OSD. */
function formatSetWithPrimary(osds: readonly number[], primary: number | undefined): string {
  const shown = withNullHoles(osds);
  const first = shown.find((osd) => osd !== null);
  const isPrimaryFirst = primary === undefined || primary === first;
  return `${formatOsdSet(shown)}${isPrimaryFirst ? "" : `p${primary}`}`;
}

const UNKNOWN = "unknown";

export type PgFilterFlags = FlagsOf<typeof declareList>;

/** Converts `pg ls` options to the controller's filter. Reads the map only for --pool and --osd. */
export async function buildPgFilter(
  { pool, osd, state = [], stuck, for: sinceMs = 0 }: PgFilterFlags,
  map: () => Promise<OsdMap>,
): Promise<PgFilter> {
  if (stuck === undefined && sinceMs > 0) {
    throw usageError("--for requires --stuck, e.g. --stuck inactive --for 5m");
  }
  const stateNames = state
    .flatMap((text) => text.split(/[+,]/))
    .filter((stateName) => stateName !== "");
  const poolId = pool === undefined ? undefined : requirePool(await map(), pool).pool;
  if (osd !== undefined && !(await map()).osds.has(osd)) throw unknownOsdError(osd);
  return {
    pool: poolId,
    osd,
    states: pgState(...stateNames.filter((stateName) => stateName !== UNKNOWN).map(parseState)),
    unknown: stateNames.includes(UNKNOWN),
    stuck: stuck === undefined ? undefined : { state: stuck, minDurationMs: sinceMs },
  };
}

function parseState(stateName: string): PgStateName {
  const name = PG_STATES.find((known): known is PgStateName => known === stateName);
  if (name !== undefined) return name;
  const known = [...PG_STATES, UNKNOWN];
  throw usageError(formatUnknownName({ kind: "state" }, stateName, known));
}
