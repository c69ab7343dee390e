/** `kelp pg upmap`: manages explicit PG-to-OSD mappings that override CRUSH. */
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { formatPgId } from "../../../cluster/map/pg-id.ts";
import type { UpmapPair } from "../../../cluster/map/placement.ts";
import { MAX_POOL_SIZE } from "../../../cluster/map/validate.ts";
import { parseOsd, parseOsdList, parsePg } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addChangeOptions, runControllerCommand } from "../../connect/controller.ts";
import { withMap } from "../../connect/coordinator.ts";

const PG = "PG ID, e.g. 1.2f";
const BALANCER_NOTE =
  "\nThe balancer removes upmaps that make the distribution less even. To keep them,\n" +
  "turn the balancer off or set the norebalance flag.";

export function registerUpmap(parent: Command): void {
  const upmap = subcommand(parent, "upmap", "override the CRUSH placement of a PG").description(
    "Manage explicit PG-to-OSD mappings that override CRUSH. kelp map dump lists them.",
  );
  addChangeOptions(subcommand(upmap, "set", "replace some or all of a PG's OSDs"))
    .argument("<pg>", PG, parsePg)
    .argument(
      "<osds...>",
      "source and target OSDs, e.g. 3:7 4:8, or all OSDs with the primary first",
    )
    .addHelpText("after", BALANCER_NOTE)
    .action((pg, args, flags) => {
      if (args.some((arg) => arg.includes(":")))
        return runControllerCommand(flags, { type: "upmapItemsSet", pg, items: parsePairs(args) });
      const osds = checkLength(args.flatMap((arg) => parseOsdList(arg)));
      return runControllerCommand(flags, { type: "upmapSet", pg, osds });
    });
  addChangeOptions(subcommand(upmap, "rm", "remove a PG's upmap"))
    .argument("<pg>", PG, parsePg)
    .addOption(
      new Option("--only <kind>", "remove only the full list, or only the pairs").choices([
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
}

export function parsePairs(args: readonly string[]): readonly UpmapPair[] {
  const pairs = args.map((arg) => {
    const [from, to, ...more] = arg.split(":");
    if (!from || !to || more.length > 0)
      throw new InvalidArgumentError("Expected pairs of source and target OSD, such as 3:7.");
    return { from: parseOsd(from), to: parseOsd(to) };
  });
  return checkLength(pairs);
}

/** Rejects lists that are longer than the maximum pool size, which the message cannot encode. */
function checkLength<T>(items: readonly T[]): readonly T[] {
  if (items.length <= MAX_POOL_SIZE) return items;
  throw new InvalidArgumentError(`A PG can have at most ${MAX_POOL_SIZE} OSDs.`);
}
