/** `kelp cluster flag`: sets and clears cluster-wide flags, like `ceph osd set`. */
import { Argument, type Command } from "@commander-js/extra-typings";
import { MAP_FLAGS, type MapFlag } from "../../../cluster/map/osd-map.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addChangeOptions, runControllerCommand } from "../../connect/controller.ts";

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

const FLAGS_HELP = `
Flags:
${MAP_FLAGS.map((name) => `  ${name.padEnd(12)}  ${FLAG_EFFECTS[name]}`).join("\n")}`;

export function registerFlag(parent: Command): void {
  const flag = subcommand(parent, "flag", "set or clear cluster flags such as noout").description(
    "Set or clear cluster-wide flags that suspend I/O or automatic actions. kelp health shows those that are set.",
  );
  const flagsArgument = () => new Argument("<flags...>", "flag names").choices(MAP_FLAGS);
  addChangeOptions(subcommand(flag, "set", "set cluster flags"))
    .addArgument(flagsArgument())
    .addHelpText("after", FLAGS_HELP)
    .action((flags, options) =>
      runControllerCommand(options, { type: "flagSet", flags: [...new Set(flags)] }),
    );
  addChangeOptions(subcommand(flag, "unset", "clear cluster flags"))
    .alias("rm")
    .addArgument(flagsArgument())
    .addHelpText("after", FLAGS_HELP)
    .action((flags, options) =>
      runControllerCommand(options, { type: "flagUnset", flags: [...new Set(flags)] }),
    );
}
