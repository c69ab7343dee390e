/** `kelp pg upmap`: manages explicit PG-to-OSD mappings that override CRUSH. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { formatPgId, type PgId } from "../../../cluster/map/pg-id.ts";
import { type PgTable, pgEntries } from "../../../cluster/map/pg-table.ts";
import type { UpmapPair } from "../../../cluster/map/placement.ts";
import { MAX_POOL_SIZE } from "../../../cluster/map/validate.ts";
import { parseOsd, parseOsdList, parsePg } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addChangeOptions, runControllerCommand } from "../../connect/controller.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { formatTable } from "../../output/table.ts";

const PG = "PG ID, e.g. 1.2f";
const BALANCER_NOTE =
  "\nThe balancer removes upmaps that make the distribution less even. To keep them,\n" +
  "turn the balancer off or set the norebalance flag.";

export function registerUpmap(parent: Command): void {
  const upmap = subcommand(parent, "upmap", "override the CRUSH placement of a PG").description(
    "Manage explicit PG-to-OSD mappings that override CRUSH.",
  );
  addChangeOptions(subcommand(upmap, "set-items", "replace individual OSDs in a PG's mapping"))
    .alias("pg-upmap-items")
    .argument("<pg>", PG, parsePg)
    .argument("<pairs...>", "source and target OSDs, e.g. 3:7 4:8 or 3 7 4 8")
    .addHelpText("after", BALANCER_NOTE)
    .action((pg, args, flags) =>
      runControllerCommand(flags, { type: "upmapItemsSet", pg, items: parsePairs(args) }),
    );
  addChangeOptions(subcommand(upmap, "set", "replace a PG's entire mapping"))
    .alias("pg-upmap")
    .argument("<pg>", PG, parsePg)
    .argument("<osds...>", "OSD IDs, primary first", parseOsdList)
    .addHelpText("after", BALANCER_NOTE)
    .action((pg, osds, flags) =>
      runControllerCommand(flags, { type: "upmapSet", pg, osds: checkLength(osds) }),
    );
  addChangeOptions(subcommand(upmap, "rm", "remove a PG's upmap"))
    .argument("<pg>", PG, parsePg)
    .addOption(
      new Option("--only <kind>", "remove only what set or set-items made").choices([
        "mapping",
        "items",
      ] as const),
    )
    .action(async (pg, flags) => {
      const [hasMapping, hasItems] = await withMap(flags, async ({ pgUpmap, pgUpmapItems }) =>
        [pgUpmap, pgUpmapItems].map((table) => table.get(pg.pool)?.has(pg.seed)),
      );
      if (hasMapping && hasItems && !flags.only) {
        const hint = "Add --only mapping or --only items.";
        throw errorWithHint("REJECTED", `PG ${formatPgId(pg)} has both kinds of upmap`, hint);
      }
      const isMapping = flags.only ? flags.only === "mapping" : hasMapping;
      await runControllerCommand(flags, {
        type: isMapping ? "upmapRemove" : "upmapItemsRemove",
        pg,
      });
    });
  addQueryOptions(subcommand(upmap, "ls", "list all upmaps, including the balancer's")).action(
    (flags) =>
      withMap(flags, async ({ pgUpmap, pgUpmapItems }) => {
        const mappings = sortedByPg(pgUpmap).map(([pg, osds]) => ({ pg: formatPgId(pg), osds }));
        const items = sortedByPg(pgUpmapItems).map(([pg, pairs]) => ({
          pg: formatPgId(pg),
          items: pairs,
        }));
        const texts = [
          ...mappings.map(({ pg, osds }) => [
            pg,
            `to ${osds.map((osd) => `osd.${osd}`).join(", ")}`,
          ]),
          ...items.map(({ pg, items: pairs }) => [pg, pairs.map(formatPair).join(", ")]),
        ];
        const columns = [{ title: "PG" }, { title: "UPMAP" }];
        await print(flags, { mappings, items }, (_, options) =>
          formatTable(columns, texts, options),
        );
      }),
  );
}

function sortedByPg<T>(table: PgTable<T>): (readonly [PgId, T])[] {
  return [...pgEntries(table)].sort(
    ([left], [right]) => left.pool - right.pool || left.seed - right.seed,
  );
}

function formatPair({ from, to }: UpmapPair): string {
  return `osd.${from} -> osd.${to}`;
}

/** Accepts `from:to` pairs, or a flat list as Ceph does. */
export function parsePairs(args: readonly string[]): readonly UpmapPair[] {
  const ids = args.flatMap((arg) => {
    const ends = arg.split(":");
    if (ends.length === (arg.includes(":") ? 2 : 1)) return ends;
    throw invalidPairError();
  });
  if (ids.length % 2 !== 0) throw invalidPairError();
  const pairs: UpmapPair[] = [];
  for (let at = 0; at < ids.length; at += 2) {
    pairs.push({ from: parseOsd(ids[at] ?? ""), to: parseOsd(ids[at + 1] ?? "") });
  }
  return checkLength(pairs);
}

/** Rejects lists that are longer than the maximum pool size, which the message cannot encode. */
function checkLength<T>(items: readonly T[]): readonly T[] {
  if (items.length <= MAX_POOL_SIZE) return items;
  throw new InvalidArgumentError(`A PG can have at most ${MAX_POOL_SIZE} OSDs.`);
}

function invalidPairError(): InvalidArgumentError {
  return new InvalidArgumentError("Expected pairs of source and target OSD, such as 3:7.");
}
