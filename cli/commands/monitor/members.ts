/** `kelp monitor add` and `kelp monitor rm`: change the members with a `reconfig` request. */

import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "commander";
import { decodeUtf8Lossy } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { readEnsembleConfig } from "../../../cluster/zookeeper/client/ensemble-config.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import { ANY_VERSION } from "../../../cluster/zookeeper/protocol/records.ts";
import {
  editServers,
  parseEnsembleConfig,
  type ServerEdits,
} from "../../../monitor/config/ensemble-config.ts";
import { parseServerId } from "../../../monitor/config/zoo-cfg-server.ts";
import { CommandError, EXIT_CODE, errorWithHint } from "../../args/errors.ts";
import { parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addClusterOptions,
  type CoordinatorFlags,
  resolveCluster,
  withSession,
} from "../../connect/coordinator.ts";
import { openKeyring } from "../../connect/keyring.ts";
import { writeOut } from "../../output/output.ts";

const RETRY_MS = 250;
const PROGRESS_INTERVAL_MS = 5_000;
const DEFAULT_ADD_WAIT_MS = 60_000;
/** Long enough for the followers to respond to a leader that has just been elected. */
const REMOVE_WAIT_MS = 2_000;
/** How long to retry after lost connections, beyond the wait for a quorum. */
const RECONNECT_WAIT_MS = 15_000;

interface Flags extends CoordinatorFlags {
  readonly wait?: number;
  readonly json?: true;
}

export function registerMemberCommands(monitor: Command): void {
  addClusterOptions(subcommand(monitor, "add", "add running monitors to the ensemble"))
    .argument("<line...>", "server lines, e.g. 'server.4=10.0.0.4:2888:3888;10.0.0.4:2181'")
    .option(
      "--wait <duration>",
      "how long to wait for them to catch up (default: 60s)",
      parseDuration,
    )
    .option("--json", "print the new members as JSON")
    .action((lines: string[], flags: Flags) =>
      changeMembers({ joiningServers: lines.join(",") }, flags.wait ?? DEFAULT_ADD_WAIT_MS, flags),
    );
  addClusterOptions(subcommand(monitor, "rm", "remove monitors from the ensemble"))
    .argument("<id...>", "server IDs, e.g. 3 or mon.3")
    .option("--json", "print the new members as JSON")
    .action((names: string[], flags: Flags) => {
      const ids = names.map((name) => name.replace(/^mon\./, ""));
      return changeMembers({ leavingServers: ids.join(",") }, REMOVE_WAIT_MS, flags);
    });
}

async function changeMembers(edits: ServerEdits, waitMs: number, flags: Flags): Promise<void> {
  const location = resolveCluster(flags);
  // `kelp up` regenerates the server lines, possibly with other ports, on every start.
  if (location.remedy !== undefined) {
    const hint = "Pass --coordinator and --key-file to change an ensemble that you run yourself.";
    throw errorWithHint(EXIT_CODE.usage, "kelp up manages the monitors of a local cluster", hint);
  }
  const keyring = await openKeyring(location.keyFile);
  const config = await withSession({ ...location, keyring }, async (client) => {
    // The change may remove every server in the connect string.
    client.followEnsemble();
    await client.sync("/");
    checkEdits(decodeUtf8Lossy(await client.getConfig()), edits);
    const { data } = await reconfigure(client, edits, waitMs);
    // A sync succeeds only under a leader of the new members, so the old ones can then be stopped.
    await retry(() => client.sync("/"), 0);
    return data;
  });
  await writeOut(process.stdout, [formatResult(config, flags.json === true)]);
}

/** The server makes the same checks, but its error code cannot say which one failed. */
function checkEdits(config: string, edits: ServerEdits): void {
  const current = parseEnsembleConfig(config);
  if (current.length === 0) {
    const hint = "Add its own server line to zoo.cfg, create myid, and restart it.";
    throw errorWithHint(EXIT_CODE.rejected, "the monitor has no peer address", hint);
  }
  const result = editServers(current, edits);
  if ("problem" in result) throw new CommandError(EXIT_CODE.usage, result.problem);
  const ids = current.map(({ id }) => id);
  const unknown = edits.leavingServers
    ?.split(",")
    .find((id) => !ids.includes(parseServerId(id) ?? -1));
  if (unknown === undefined) return;
  const problem = `mon.${unknown} is not a member; the members are ${ids.join(", ")}`;
  throw new CommandError(EXIT_CODE.usage, problem);
}

async function reconfigure(client: ZooKeeperClient, edits: ServerEdits, waitMs: number) {
  const { joiningServers, leavingServers } = edits;
  const request = {
    joiningServers,
    leavingServers,
    newMembers: undefined,
    curConfigId: ANY_VERSION,
  };
  try {
    return await retry(() => client.reconfigure(request), waitMs);
  } catch (error) {
    if (!isZooKeeperError(error, "NEWCONFIGNOQUORUM")) throw error;
    const problem =
      joiningServers === undefined
        ? "too few of the remaining members are responsive to form a quorum"
        : "a new member has not caught up, or too few members are responsive";
    const hint =
      "Nothing was changed. The leader's log has the details. Check the members with " +
      "kelp quorum status. A new member must be running with the same server line and cluster key.";
    throw errorWithHint(EXIT_CODE.rejected, problem, hint, error);
  }
}

/** Repeating a change is harmless, so it is also retried if its outcome is unknown. */
async function retry<T>(attempt: () => Promise<T>, waitMs: number): Promise<T> {
  const startMs = performance.now();
  let progressDueMs = REMOVE_WAIT_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      const elapsedMs = performance.now() - startMs;
      const shouldRetry = isZooKeeperError(error, "NEWCONFIGNOQUORUM")
        ? elapsedMs < waitMs
        : isClusterError(error, "CONNECTION_LOST") && elapsedMs < waitMs + RECONNECT_WAIT_MS;
      if (!shouldRetry) throw error;
      if (elapsedMs >= progressDueMs) {
        progressDueMs = elapsedMs + PROGRESS_INTERVAL_MS;
        process.stderr.write(`waiting for the monitors (${Math.round(elapsedMs / 1000)} s)\n`);
      }
      await delay(RETRY_MS);
    }
  }
}

function formatResult(data: Uint8Array, isJson: boolean): string {
  const { version, servers } = readEnsembleConfig(data);
  const lines = decodeUtf8Lossy(data)
    .split("\n")
    .filter((line) => line.startsWith("server."));
  if (isJson) return `${JSON.stringify({ version, servers, lines }, null, 2)}\n`;
  const voterCount = servers.filter(({ isObserver }) => !isObserver).length;
  const warning =
    voterCount % 2 === 0
      ? [`${voterCount} voting members tolerate no more failures than ${voterCount - 1}.`]
      : [];
  const heading = "The membership has changed. Put these lines in every monitor's zoo.cfg:";
  return `${[heading, ...lines.map((line) => `  ${line}`), ...warning].join("\n")}\n`;
}
