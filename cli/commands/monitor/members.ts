/** `kelp monitor add` and `kelp monitor rm`: change the members with a `reconfig` request. */

import type { Command } from "@commander-js/extra-typings";
import {
  addMonitors,
  type MembershipChange,
  parseAdditions,
  parseRemovals,
  removeMonitors,
} from "../../../admin/cluster/monitors.ts";
import type { OperationContext } from "../../../admin/core/context.ts";
import { runOperation } from "../../../admin/core/operation.ts";
import { openKeyringAt } from "../../../agent/layout/keyring.ts";
import { decodeUtf8Lossy } from "../../../cluster/base/bytes.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import { MONITOR_COUNT } from "../../../cluster/coordination/host-store.ts";
import { readEnsembleConfig } from "../../../cluster/zookeeper/client/ensemble-config.ts";
import { parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import { withContextOn } from "../../connect/controller.ts";
import {
  addClusterOptions,
  type MapFlags,
  resolveCluster,
  withSession,
} from "../../connect/coordinator.ts";
import { writeOut } from "../../output/output.ts";
import { registerMonitorBackup } from "./backup.ts";
import { addQuorumStatus } from "./quorum.ts";

export function registerMonitor(program: Command): void {
  const monitor = subcommand(
    program,
    "monitor",
    "run and manage monitors (ZooKeeper-compatible servers)",
  );
  registerMonitorBackup(monitor);
  addQuorumStatus(subcommand(monitor, "ls", "list the monitors and their roles"));
  addClusterOptions(subcommand(monitor, "add", "add running monitors to the ensemble"))
    .argument("<line...>", "server lines, e.g. 'server.4=10.0.0.4:2888:3888;10.0.0.4:2181'")
    .option(
      "--wait <duration>",
      "how long to wait for them to catch up (default: 60s)",
      parseDuration,
    )
    .option("--json", "print the new members as JSON")
    .action((lines, flags) => {
      parseAdditions(lines); // Report a typo without waiting for a connection.
      return changeMembers(flags, (context) =>
        runOperation(context, addMonitors, { lines, waitMs: flags.wait }),
      );
    });
  addClusterOptions(subcommand(monitor, "rm", "remove monitors from the ensemble"))
    .argument("<id...>", "server IDs, e.g. 3 or mon.3")
    .option("--json", "print the new members as JSON")
    .action((names, flags) => {
      parseRemovals(names);
      const run = (context: OperationContext) => runOperation(context, removeMonitors, { names });
      return changeMembers(flags, run, names.length === 1);
    });
}

async function changeMembers(
  flags: MapFlags,
  change: (context: OperationContext) => Promise<MembershipChange>,
  removesOne = false,
): Promise<void> {
  const location = resolveCluster(flags);
  const isManaged = location.host !== undefined;
  if (isManaged && !removesOne) throw managedError();
  // `kelp up` regenerates the server lines, possibly with other ports, on every start.
  if (!isManaged && location.remedy !== undefined) {
    const hint = "Pass --coordinator and --key-file to change an ensemble that you run yourself.";
    throw errorWithHint("INVALID", "cannot change the monitors of a kelp up cluster", hint);
  }
  const keyring = await openKeyringAt(location);
  const result = await withSession({ ...location, keyring }, async (client) => {
    if (isManaged && readEnsembleConfig(await client.getConfig()).servers.length < MONITOR_COUNT)
      throw managedError();
    return await withContextOn({ ...location, client, keyring }, flags, change);
  });
  await writeOut(process.stdout, [formatResult(result, flags.json === true, isManaged)]);
}

function managedError(): Error {
  const hint = "Use kelp join and kelp host rm; the agents keep three monitors running.";
  return errorWithHint("INVALID", "the agents manage this cluster's monitors", hint);
}

function formatResult({ config, isChanged }: MembershipChange, isJson: boolean, isManaged = false) {
  const { version, servers } = readEnsembleConfig(config);
  const lines = decodeUtf8Lossy(config)
    .split("\n")
    .filter((line) => line.startsWith("server."));
  if (isJson) return `${JSON.stringify({ isChanged, version, servers, lines }, null, 2)}\n`;
  if (isManaged) return "removed; the agents add a monitor once a monitor host is available\n";
  const heading = isChanged
    ? "The membership has changed. Put these lines in every monitor's zoo.cfg:"
    : "Nothing to change. The members are:";
  const output = [heading, ...lines.map((line) => `  ${line}`)];
  const count = servers.filter(({ isObserver }) => !isObserver).length;
  if (count % 2 === 0)
    output.push(
      `Use an odd number of voters: ${count} tolerate no more failures than ${count - 1}.`,
    );
  return `${output.join("\n")}\n`;
}
