/** `kelp cluster flag`: sets and clears cluster-wide flags, like `ceph osd set`. */
import { Argument, type Command } from "@commander-js/extra-typings";
import { MAP_FLAGS, type MapFlag } from "../../../cluster/map/osd-map.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addChangeOptions, runControllerCommand } from "../../connect/controller.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { type Cell, formatTable } from "../../output/table.ts";

const FLAG_EFFECTS: Readonly<Record<MapFlag, string>> = {
  pause: "block client reads and writes",
  noup: "do not mark booting OSDs up",
  nodown: "do not mark OSDs down",
  noin: "do not mark booting OSDs in",
  noout: "do not automatically mark OSDs out",
  nobackfill: "suspend backfill",
  norebalance: "suspend backfill of PGs that are not degraded",
  norecover: "suspend recovery",
  noscrub: "suspend scrubbing",
  "nodeep-scrub": "suspend deep scrubbing",
};

export function registerFlag(parent: Command): void {
  const flag = subcommand(parent, "flag", "set or clear cluster flags such as noout").description(
    "Set or clear cluster-wide flags that suspend I/O or automatic actions.",
  );
  const flagsArgument = () => new Argument("<flags...>", "flag names").choices(MAP_FLAGS);
  addChangeOptions(subcommand(flag, "set", "set cluster flags"))
    .addArgument(flagsArgument())
    .action((flags, options) =>
      runControllerCommand(options, { type: "flagSet", flags: [...new Set(flags)] }),
    );
  addChangeOptions(subcommand(flag, "unset", "clear cluster flags"))
    .alias("rm")
    .addArgument(flagsArgument())
    .action((flags, options) =>
      runControllerCommand(options, { type: "flagUnset", flags: [...new Set(flags)] }),
    );
  addQueryOptions(subcommand(flag, "ls", "list all flags and show which are set")).action(
    (options) =>
      withMap(options, async ({ flags }) => {
        const columns = [{ title: "FLAG" }, { title: "SET" }, { title: "EFFECT" }];
        const rows = MAP_FLAGS.map((name) => [name, setCell(flags.has(name)), FLAG_EFFECTS[name]]);
        await print(options, [...flags], (_, terminal) => formatTable(columns, rows, terminal));
      }),
  );
}

function setCell(isSet: boolean): Cell {
  return isSet ? { text: "set", style: "warning" } : "-";
}
