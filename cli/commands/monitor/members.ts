/** `kelp monitor add` and `kelp monitor rm`: change the members with a `reconfig` request. */

import { setTimeout as delay } from "node:timers/promises";
import type { Command } from "@commander-js/extra-typings";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { decodeUtf8Lossy } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import { errorWithHint, usageError } from "../../../cluster/base/operation-error.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { readEnsembleConfig } from "../../../cluster/zookeeper/client/ensemble-config.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import {
  editServers,
  formatEnsembleConfig,
  parseEnsembleConfig,
  parseServerLine,
  peerAddressOf,
  type ServerEdits,
} from "../../../monitor/config/ensemble-config.ts";
import { parseServerId, type ServerLine } from "../../../monitor/config/zoo-cfg-server.ts";
import { parseDuration } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addClusterOptions,
  type CoordinatorFlags,
  resolveCluster,
  withSession,
} from "../../connect/coordinator.ts";
import { writeOut } from "../../output/output.ts";
import { registerMonitorBackup } from "./backup.ts";
import { addQuorumStatus } from "./quorum.ts";

const RETRY_MS = 250;
const FIRST_PROGRESS_MS = 2_000;
const PROGRESS_INTERVAL_MS = 5_000;
const DEFAULT_ADD_WAIT_MS = 60_000;
/** Long enough for the followers to respond to a leader that has just been elected. */
const REMOVE_WAIT_MS = 2_000;
/** How long to retry a lost connection or a concurrent change, beyond the wait for a quorum. */
const TRANSIENT_WAIT_MS = 15_000;

interface Flags extends CoordinatorFlags {
  readonly wait?: number;
  readonly json?: true;
}

interface ChangeResult {
  /** The contents of /zookeeper/config. */
  readonly config: Uint8Array;
  readonly isChanged: boolean;
}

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
    .action((lines, flags) =>
      changeMembers(parseAdditions(lines), flags.wait ?? DEFAULT_ADD_WAIT_MS, flags),
    );
  addClusterOptions(subcommand(monitor, "rm", "remove monitors from the ensemble"))
    .argument("<id...>", "server IDs, e.g. 3 or mon.3")
    .option("--json", "print the new members as JSON")
    .action((names, flags) => changeMembers(parseRemovals(names), REMOVE_WAIT_MS, flags));
}

function parseAdditions(lines: readonly string[]): ServerEdits {
  const ids = new Set<number>();
  for (const line of lines) {
    const server = parseServerLine(line);
    if ("problem" in server) throw usageError(server.problem);
    if (ids.has(server.id)) throw usageError(`server.${server.id} is given twice`);
    ids.add(server.id);
  }
  return { joiningServers: lines.join(",") };
}

function parseRemovals(names: readonly string[]): ServerEdits {
  const ids = names.map((name) => {
    const id = parseServerId(name.replace(/^mon\./, ""));
    if (id === undefined) throw usageError(`invalid server id "${name}"; expected N or mon.N`);
    return id;
  });
  return { leavingServers: ids.join(",") };
}

async function changeMembers(edits: ServerEdits, waitMs: number, flags: Flags): Promise<void> {
  const location = resolveCluster(flags);
  if (location.host !== undefined) {
    const hint = "Use kelp join and kelp host rm; the agents keep three monitors running.";
    throw errorWithHint("INVALID", "the agents manage this cluster's monitors", hint);
  }
  // `kelp up` regenerates the server lines, possibly with other ports, on every start.
  if (location.remedy !== undefined) {
    const hint = "Pass --coordinator and --key-file to change an ensemble that you run yourself.";
    throw errorWithHint("INVALID", "cannot change the monitors of a kelp up cluster", hint);
  }
  const keyring = await openKeyring(location.keyFile);
  const result = await withSession({ ...location, keyring }, (client) => {
    // The change may remove every server in the connect string.
    client.followEnsemble();
    return reconfigure(client, edits, waitMs);
  });
  await writeOut(process.stdout, [formatResult(result, flags.json === true)]);
}

/**
 * Each attempt reads the configuration and changes exactly that version. A retry therefore notices
 * a change whose response was lost, and checks the edits again after a concurrent change.
 */
async function reconfigure(
  client: ZooKeeperClient,
  edits: ServerEdits,
  waitMs: number,
): Promise<ChangeResult> {
  const { joiningServers, leavingServers } = edits;
  let wasSent = false;
  let mayBeApplied = false;
  let joining: readonly ServerLine[] = [];
  const attempt = async (): Promise<Uint8Array> => {
    await client.sync("/");
    const config = await client.getConfig();
    const current = parseEnsembleConfig(decodeUtf8Lossy(config));
    if (!wasSent) checkMembers(current, edits);
    // The server makes the same checks, but its error code does not say which one failed.
    const servers = editServers(current, edits);
    if ("problem" in servers) throw usageError(servers.problem);
    if (formatEnsembleConfig(servers, 0) === formatEnsembleConfig(current, 0)) return config;
    joining = findJoiningVoters(current, servers);
    const curConfigId = readEnsembleConfig(config).version;
    const request = { joiningServers, leavingServers, newMembers: undefined, curConfigId };
    wasSent = true;
    const { data } = await client.reconfigure(request).catch((error: unknown) => {
      mayBeApplied ||= isClusterError(error, "CONNECTION_LOST");
      throw error;
    });
    return data;
  };
  const config = await retry(attempt, waitMs).catch((error: unknown) => {
    throw explainFailure(error, { mayBeApplied, joining });
  });
  // A sync succeeds only under a leader of the new members, so the old ones can then be stopped.
  await retry(() => client.sync("/"), 0).catch((error: unknown) => {
    if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
    const problem = "the change is committed, but the new members are not responding";
    const hint = "Keep the removed monitors running until kelp quorum status shows a leader.";
    throw errorWithHint("TIMEOUT", problem, hint, error);
  });
  return { config, isChanged: wasSent };
}

function checkMembers(current: readonly ServerLine[], { leavingServers }: ServerEdits): void {
  if (current.length === 0) {
    const hint = "Add its own server line to zoo.cfg, create myid, and restart it.";
    throw errorWithHint("REJECTED", "the running monitor has no server line", hint);
  }
  const ids = current.map(({ id }) => id);
  const unknown = leavingServers?.split(",").find((id) => !ids.includes(Number(id)));
  if (unknown === undefined) return;
  throw usageError(`mon.${unknown} is not a member; the members are ${ids.join(", ")}`);
}

/** Returns the voters that are new, or have a new peer address. */
function findJoiningVoters(
  current: readonly ServerLine[],
  servers: readonly ServerLine[],
): ServerLine[] {
  const isVoter = ({ role }: ServerLine): boolean => role === "participant";
  const existing = current.filter(isVoter).map(describeServer);
  return servers.filter((server) => isVoter(server) && !existing.includes(describeServer(server)));
}

function describeServer(server: ServerLine): string {
  return `mon.${server.id} at ${peerAddressOf(server)}`;
}

function explainFailure(
  error: unknown,
  { mayBeApplied, joining }: { mayBeApplied: boolean; joining: readonly ServerLine[] },
): unknown {
  if (isZooKeeperError(error, "NEWCONFIGNOQUORUM")) {
    if (joining.length === 0) {
      const problem = "too few of the remaining voters are responsive to form a quorum";
      const hint = "Nothing was changed. Check the members with kelp quorum status.";
      return errorWithHint("REJECTED", problem, hint, error);
    }
    const problem = `${joining.map(describeServer).join(" or ")} is not running or has not caught up`;
    const hint =
      "Nothing was changed. Start the monitor with the same id, server line and cluster key, " +
      "or increase --wait. The leader's log has the details.";
    return errorWithHint("REJECTED", problem, hint, error);
  }
  if (!mayBeApplied || (!isClusterError(error) && !isZooKeeperError(error))) return error;
  const problem = "lost contact with the monitors; the change may or may not take effect";
  const hint = "Keep all monitors running, and check the members with kelp quorum status.";
  return errorWithHint("TIMEOUT", problem, hint, error);
}

async function retry<T>(attempt: () => Promise<T>, waitMs: number): Promise<T> {
  const startMs = performance.now();
  let progressDueMs = FIRST_PROGRESS_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      const elapsedMs = performance.now() - startMs;
      const isTransient =
        isClusterError(error, "CONNECTION_LOST") || isZooKeeperError(error, "BADVERSION");
      const shouldRetry = isZooKeeperError(error, "NEWCONFIGNOQUORUM")
        ? elapsedMs < waitMs
        : isTransient && elapsedMs < waitMs + TRANSIENT_WAIT_MS;
      if (!shouldRetry) throw error;
      if (elapsedMs >= progressDueMs) {
        progressDueMs = elapsedMs + PROGRESS_INTERVAL_MS;
        const seconds = Math.round(elapsedMs / 1000);
        process.stderr.write(`waiting for the monitors to respond and catch up (${seconds} s)\n`);
      }
      await delay(RETRY_MS);
    }
  }
}

function formatResult({ config, isChanged }: ChangeResult, isJson: boolean): string {
  const { version, servers } = readEnsembleConfig(config);
  const lines = decodeUtf8Lossy(config)
    .split("\n")
    .filter((line) => line.startsWith("server."));
  if (isJson) return `${JSON.stringify({ isChanged, version, servers, lines }, null, 2)}\n`;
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
