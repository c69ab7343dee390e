/** `kelp cluster blocklist`: manages the list of clients that OSDs reject. */
import type { Command } from "@commander-js/extra-typings";
import { formatDuration } from "../../../cluster/base/format.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addChangeOptions, runControllerCommand } from "../../connect/controller.ts";
import { addQueryOptions, withMap } from "../../connect/coordinator.ts";
import { print } from "../../output/output.ts";
import { formatTable } from "../../output/table.ts";

export function registerBlocklist(parent: Command): void {
  const blocklist = subcommand(parent, "blocklist", "list or unblock fenced clients").description(
    "List or unblock the clients whose requests OSDs reject, because they have lost a volume or file system to another client.",
  );
  addChangeOptions(subcommand(blocklist, "rm", "remove a client from the blocklist"))
    .argument("<address>", "client address, as shown by kelp cluster blocklist ls")
    .action((address, flags) => runControllerCommand(flags, { type: "blocklistRemove", address }));
  addQueryOptions(subcommand(blocklist, "ls", "list blocklisted clients")).action((flags) =>
    withMap(flags, async (map) => {
      const nowMs = Date.now();
      const entries = [...map.blocklist]
        .map(([address, untilMs]) => ({ address, untilMs, leftMs: untilMs - nowMs }))
        .filter(({ leftMs }) => leftMs > 0)
        .toSorted((left, right) => left.untilMs - right.untilMs);
      const rows = entries.map(({ address, leftMs }) => [address, formatDuration(leftMs)]);
      const columns = [{ title: "ADDRESS" }, { title: "EXPIRES IN" }];
      await print(flags, entries, (_, options) => formatTable(columns, rows, options));
    }),
  );
}
