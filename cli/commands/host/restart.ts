/** `kelp restart --rolling`. */
import type { Command } from "@commander-js/extra-typings";
import { restartDaemons } from "../../../admin/cluster/restart.ts";
import { previewOperation, runOperation } from "../../../admin/core/operation.ts";
import { formatDuration, formatQuantity } from "../../../cluster/base/format.ts";
import { parseDuration } from "../../args/parsers.ts";
import { withInterrupt } from "../../connect/controller.ts";
import { addQueryOptions } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";

export function registerRestart(program: Command): void {
  addQueryOptions(program.command("restart"))
    .summary("restart all daemons without downtime, e.g. to upgrade")
    .description(
      "Restart every daemon with the build that is now installed on its host: the monitors " +
        "with the leader last, then the OSDs, gateways, block and NFS servers, and agents. A " +
        "monitor waits for a full quorum, and an OSD until it is ok to stop. It is safe to " +
        "interrupt this command and to run it again.",
    )
    .requiredOption("--rolling", "restart one daemon at a time")
    .option("--dry-run", "list the restarts, without changing anything")
    .option("--force", "restart OSDs even if that makes PGs unavailable")
    .option("--timeout <duration>", "how long to wait at each step (default: 10m)", parseDuration)
    .action(async ({ force, timeout: timeoutMs, ...flags }) => {
      const input = { force, timeoutMs };
      const result = await withInterrupt(flags, (context) =>
        flags.dryRun
          ? previewOperation(context, restartDaemons, input)
          : runOperation(context, restartDaemons, input),
      );
      const took = formatDuration(performance.now());
      await print(flags, result, ({ daemons }) =>
        flags.dryRun
          ? [...daemons.map((name) => `would restart ${name}\n`), "Dry run: nothing was changed.\n"]
          : [`restarted ${formatQuantity(daemons.length, "daemon")} in ${took}\n`],
      );
    });
}
