/** `kelp pg`: inspects, scrubs and repairs placement groups. */

import { type Command, Option } from "@commander-js/extra-typings";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import {
  MAX_PG_PAGE_SIZE,
  type PgFilter,
  type PgRow,
  STUCK_STATES,
  type StuckState,
} from "../../../cluster/message/query.ts";
import { parseDuration, parseOsd, parsePg } from "../../args/parsers.ts";
import { addConfirmOption, subcommand } from "../../args/subcommand.ts";
import {
  addChangeOptions,
  addControllerOptions,
  type CommandContext,
  type ControllerFlags,
  runControllerCommand,
  withController,
} from "../../connect/controller.ts";
import { addQueryOptions, withMap } from "../../connect/latest-map.ts";
import {
  formatJsonArray,
  pageOut,
  print,
  terminalOptions,
  writeOutAsync,
} from "../../output/output.ts";
import { buildPgFilter, formatPgs, type PgFilterFlags, toPgJson } from "./pg-list.ts";
import { buildPgMapping, findObject, formatPgMapping } from "./pg-mapping.ts";
import { registerPgPrimaryCommands } from "./pg-primary.ts";

const PG = "PG ID, e.g. 1.2f";

export function registerPg(program: Command): void {
  const pg = program
    .command("pg")
    .summary("inspect, scrub and repair placement groups")
    .description("Inspect, scrub and repair placement groups (PGs).");
  registerMap(pg);
  registerListings(pg);
  registerPgPrimaryCommands(pg);
  const recreate = subcommand(pg, "recreate", "recreate a PG as empty after all its OSDs are lost");
  addConfirmOption(addChangeOptions(recreate))
    .argument("<pg>", PG, parsePg)
    .action((id, flags) => {
      const confirm = flags.yes === true;
      return runControllerCommand(flags, { type: "pgRecreate", pg: id, confirm });
    });
  addChangeOptions(subcommand(pg, "clear-temp", "remove a PG's pg_temp entry"))
    .argument("<pg>", PG, parsePg)
    .addHelpText("after", "\nThe primary requests a new pg_temp entry if it still needs one.")
    .action((id, flags) => runControllerCommand(flags, { type: "pgTempClear", pg: id }));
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
        throw new OperationError("INVALID", "specify either a PG, or --pool and --object");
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

interface ListFlags extends ControllerFlags, PgFilterFlags {}

function registerListings(pg: Command): void {
  addControllerOptions(subcommand(pg, "ls", "list PGs"))
    .option("--pool <name>", "only PGs in this pool")
    .option("--osd <osd>", "only PGs on this OSD", parseOsd)
    .option("--state <states...>", "only PGs in all of these states, e.g. active+degraded")
    .addOption(
      new Option("--stuck <condition>", "only PGs stuck in this condition").choices(STUCK_STATES),
    )
    .option("--for <duration>", "with --stuck: minimum time stuck, e.g. 5m", parseDuration)
    .action((flags) =>
      withController(flags, async (controller) => {
        const filter = await buildPgFilter(flags, () => controller.map());
        await streamOut(formatListing(controller, filter, flags), flags);
      }),
    );
  addControllerOptions(
    subcommand(pg, "dump", "list all PGs; with --json, add pool and OSD statistics"),
  ).action((flags) =>
    withController(flags, (controller) =>
      streamOut(
        flags.json === true ? dump(controller) : formatListing(controller, ALL_PGS, flags),
        flags,
      ),
    ),
  );
}

/** JSON output bypasses the pager. */
async function streamOut(chunks: AsyncIterable<string>, { json }: ListFlags): Promise<void> {
  if (json === true) await writeOutAsync(process.stdout, chunks);
  else await pageOut(chunks);
}

const ALL_PGS: PgFilter = {
  pool: undefined,
  osd: undefined,
  states: 0,
  unknown: false,
  stuck: undefined,
};

/** Streams the listing page by page, so memory use is bounded even for JSON. */
async function* formatListing(
  controller: CommandContext,
  filter: PgFilter,
  { json, stuck }: { readonly json?: true; readonly stuck?: StuckState },
): AsyncGenerator<string> {
  if (json === true) {
    yield* formatJsonArray(listPages(controller, filter), toPgJson);
    yield "\n";
    return;
  }
  let isFirst = true;
  for await (const rows of listPages(controller, filter)) {
    yield formatPgs(rows, { ...terminalOptions(), stuck, omitHeader: !isFirst }).join("");
    isFirst = false;
  }
}

async function* dump(controller: CommandContext): AsyncGenerator<string> {
  const { status } = await controller.request({ type: "queryStatus" }, "status");
  const { df } = await controller.request({ type: "queryOsdDf" }, "osdDf");
  const { rows } = await controller.request({ type: "queryPoolDf" }, "poolDf");
  yield `{"epoch":${status.epoch},"pools":${JSON.stringify(rows)},"osds":${JSON.stringify(df)},"pgs":`;
  yield* formatJsonArray(listPages(controller, ALL_PGS), toPgJson);
  yield "}\n";
}

async function* listPages(
  controller: CommandContext,
  filter: PgFilter,
): AsyncGenerator<readonly PgRow[]> {
  let after: PgId | undefined;
  do {
    const request = { type: "queryPgs", filter, after, limit: MAX_PG_PAGE_SIZE } as const;
    const { rows, next } = await controller.request(request, "pgs");
    yield rows;
    after = next;
  } while (after !== undefined);
}
