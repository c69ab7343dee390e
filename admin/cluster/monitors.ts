/**
 * Adds and removes monitors. The monitors speak ZooKeeper's protocol and form its *ensemble*, whose
 * members are changed with a `reconfig` request.
 */

import { decodeUtf8Lossy } from "../../cluster/base/bytes.ts";
import { sleep } from "../../cluster/base/clock.ts";
import { isClusterError } from "../../cluster/base/error.ts";
import { errorWithHint, usageError } from "../../cluster/base/operation-error.ts";
import { readEnsembleConfig } from "../../cluster/zookeeper/client/ensemble-config.ts";
import { isZooKeeperError } from "../../cluster/zookeeper/protocol/errors.ts";
import {
  editServers,
  formatEnsembleConfig,
  parseEnsembleConfig,
  parseServerLine,
  peerAddressOf,
  type ServerEdits,
} from "../../monitor/config/ensemble-config.ts";
import { parseServerId, type ServerLine } from "../../monitor/config/zoo-cfg-server.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { count, json, text } from "../view/json-schema.ts";

const RETRY_MS = 250;
const FIRST_PROGRESS_MS = 2_000;
const PROGRESS_INTERVAL_MS = 5_000;
const DEFAULT_ADD_WAIT_MS = 60_000;
/** Long enough for the followers to respond to a leader that has just been elected. */
const REMOVE_WAIT_MS = 2_000;
/** How long to retry a lost connection or a concurrent change, beyond the wait for a quorum. */
const TRANSIENT_WAIT_MS = 15_000;

export interface MembershipChange {
  /** The contents of /zookeeper/config. */
  readonly config: Uint8Array;
  readonly isChanged: boolean;
}

export const addMonitors = defineOperation({
  name: "monitor.add",
  summary: "Add running monitors to the ensemble",
  allow: [],
  input: { lines: json.array(text), waitMs: json.optional(count) },
  output: "internal",
  run: (context, { lines, waitMs = DEFAULT_ADD_WAIT_MS }) =>
    reconfigure(context, parseAdditions(lines), waitMs),
  audit: ({ lines }, { isChanged }) =>
    isChanged ? `added monitors: ${lines.join(", ")}` : undefined,
});

export const removeMonitors = defineOperation({
  name: "monitor.remove",
  summary: "Remove monitors from the ensemble",
  allow: [],
  input: { names: json.array(text) },
  output: "internal",
  run: (context, { names }) => reconfigure(context, parseRemovals(names), REMOVE_WAIT_MS),
  audit: ({ names }) => `removed monitors: ${names.join(", ")}`,
});

export function parseAdditions(lines: readonly string[]): ServerEdits {
  const ids = new Set<number>();
  for (const line of lines) {
    const server = parseServerLine(line);
    if ("problem" in server) throw usageError(server.problem);
    if (ids.has(server.id)) throw usageError(`server.${server.id} is given twice`);
    ids.add(server.id);
  }
  return { joiningServers: lines.join(",") };
}

export function parseRemovals(names: readonly string[]): ServerEdits {
  const ids = names.map((name) => {
    const id = parseServerId(name.replace(/^mon\./, ""));
    if (id === undefined) throw usageError(`invalid server id "${name}"; expected N or mon.N`);
    return id;
  });
  return { leavingServers: ids.join(",") };
}

/**
 * Each attempt reads the configuration and changes exactly that version. A retry therefore notices
 * a change whose response was lost, and checks the edits again after a concurrent change.
 */
async function reconfigure(
  context: OperationContext,
  edits: ServerEdits,
  waitMs: number,
): Promise<MembershipChange> {
  const { client } = context.session;
  const { joiningServers, leavingServers } = edits;
  // Track the current members, because the change may remove every server in the connect string.
  client.followEnsemble();
  let wasSent = false;
  // Set once a request has lost its response.
  let mayBeApplied = false;
  let joining: readonly ServerLine[] = [];
  const attempt = async (): Promise<Uint8Array> => {
    await client.sync("/");
    const config = await client.getConfig();
    const current = parseEnsembleConfig(decodeUtf8Lossy(config));
    // Do not check again after a request was sent: it may already have removed the leaving members.
    if (!wasSent) checkMembers(current, edits);
    // The server makes the same checks, but its error code does not say which one failed.
    const servers = editServers(current, edits);
    if ("problem" in servers) throw usageError(servers.problem);
    // Stop if the members are already as requested. Both sides get version 0, so that only the
    // server lines are compared.
    if (formatEnsembleConfig(servers, 0) === formatEnsembleConfig(current, 0)) return config;
    joining = findJoiningVoters(current, servers);
    const curConfigId = readEnsembleConfig(config).version;
    const request = { joiningServers, leavingServers, newMembers: undefined, curConfigId };
    wasSent = true;
    const { data } = await client.reconfigure(request).catch((error: unknown) => {
      if (isClusterError(error, "CONNECTION_LOST")) mayBeApplied = true;
      throw error;
    });
    return data;
  };
  const config = await retry(context, attempt, waitMs).catch((error: unknown) => {
    throw explainFailure(error, { mayBeApplied, joining });
  });
  // Wait for a sync, which succeeds only under a leader of the new members. The removed monitors
  // can then be stopped.
  await retry(context, () => client.sync("/"), 0).catch((error: unknown) => {
    if (!isRequestFailure(error)) throw error;
    const problem = "the change is committed, but the new members are not responding";
    const hint = "Keep the removed monitors running until kelp monitor ls shows a leader.";
    throw errorWithHint("TIMEOUT", problem, hint, error);
  });
  return { config, isChanged: wasSent };
}

/** Throws if the configuration lists no servers, or if a server to remove is not a member. */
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
      const hint = "Nothing was changed. Check the members with kelp monitor ls.";
      return errorWithHint("REJECTED", problem, hint, error);
    }
    const problem = `${joining.map(describeServer).join(" or ")} is not running or has not caught up`;
    const hint =
      "Nothing was changed. Start the monitor with the same id, server line and cluster key, " +
      "or increase --wait. The leader's log has the details.";
    return errorWithHint("REJECTED", problem, hint, error);
  }
  if (!mayBeApplied || !isRequestFailure(error)) return error;
  const problem = "lost contact with the monitors; the change may or may not take effect";
  const hint = "Keep all monitors running, and check the members with kelp monitor ls.";
  return errorWithHint("TIMEOUT", problem, hint, error);
}

function isRequestFailure(error: unknown): error is Error {
  return isClusterError(error) || isZooKeeperError(error);
}

function shouldRetry(error: unknown, elapsedMs: number, quorumWaitMs: number): boolean {
  if (isZooKeeperError(error, "NEWCONFIGNOQUORUM")) return elapsedMs < quorumWaitMs;
  const isTransient =
    isClusterError(error, "CONNECTION_LOST") || isZooKeeperError(error, "BADVERSION");
  return isTransient && elapsedMs < quorumWaitMs + TRANSIENT_WAIT_MS;
}

/**
 * Retries `attempt`. While the new members lack a quorum, it retries for `waitMs`. After a lost
 * connection or a concurrent change, it retries for TRANSIENT_WAIT_MS longer.
 */
async function retry<T>(
  { clock, caller: { progress } }: OperationContext,
  attempt: () => Promise<T>,
  waitMs: number,
): Promise<T> {
  const startMs = clock.nowMs();
  let progressDueMs = FIRST_PROGRESS_MS;
  for (;;) {
    try {
      return await attempt();
    } catch (error) {
      const elapsedMs = clock.nowMs() - startMs;
      if (!shouldRetry(error, elapsedMs, waitMs)) throw error;
      if (elapsedMs >= progressDueMs) {
        progressDueMs = elapsedMs + PROGRESS_INTERVAL_MS;
        const seconds = Math.round(elapsedMs / 1000);
        progress?.printLine(`waiting for the monitors to respond and catch up (${seconds} s)`);
      }
      await sleep(clock, RETRY_MS);
    }
  }
}
