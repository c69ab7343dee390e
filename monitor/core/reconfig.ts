/**
 * The leader's handling of ZooKeeper's `reconfig` request, which `kelp monitor add|rm` also sends.
 *
 * The leader decides a request once all earlier slots are applied, so it sees exactly the state
 * that the result will be applied to. Concurrent requests therefore queue instead of failing with
 * RECONFIGINPROGRESS. The checks run in ZooKeeper's order.
 */
import { encode } from "../../cluster/wire/codec.ts";
import { PERMS } from "../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS, type ErrorName } from "../../cluster/zookeeper/protocol/errors.ts";
import { ANY_VERSION, reconfigRequest } from "../../cluster/zookeeper/protocol/records.ts";
import {
  editServers,
  formatEnsembleConfig,
  idsWithRole,
  parseEnsembleConfig,
  peerAddressOf,
} from "../config/ensemble-config.ts";
import type { ServerLine } from "../config/zoo-cfg-server.ts";
import type { Membership } from "../message/paxos.ts";
import { isCaughtUp } from "../paxos/leader.ts";
import { isVoter, majorityOf } from "../paxos/membership.ts";
import { type ConsensusState, logEffect, type NodeId } from "../paxos/state.ts";
import type { Decision } from "../replica/replica.ts";
import { findAccessible } from "../tree/access.ts";
import type { Entry, EntryOf } from "../tree/batch.ts";
import { isClusterClient } from "../tree/quota.ts";
import { RECONFIG_RESULT_OP, type ReconfigResult, reconfigResult } from "../tree/reconfig.ts";
import { lastZxid, type Tree } from "../tree/state.ts";
import { SYSTEM_PATHS } from "../tree/system-nodes.ts";
import { tryDecode } from "../zookeeper/handshake.ts";
import type { MonitorState } from "./monitor-state.ts";

interface Refusal {
  readonly error: ErrorName;
  readonly reason: string;
}

/** A client with the cluster key could impersonate a monitor, so it needs no further permission. */
export function mayReconfigure(state: MonitorState, { identities }: EntryOf<"request">): boolean {
  return state.reconfig.isEnabled || isClusterClient(state.settings, identities);
}

/** Returns the servers of the ensemble, which come from zoo.cfg until the first change. */
export function currentServers(
  { version, config }: Membership,
  configured: readonly ServerLine[],
): readonly ServerLine[] {
  return version === 0 ? configured : parseEnsembleConfig(config);
}

export function decideReconfig(state: MonitorState, entry: EntryOf<"request">): Decision<Entry> {
  // The tree rejects an out-of-sequence entry before it looks at the opcode.
  if (!isNextOfSession(state.stateMachine.tree, entry)) return { entry };
  const withResult = (result: ReconfigResult): Entry => ({
    ...entry,
    op: RECONFIG_RESULT_OP,
    body: encode(reconfigResult, result),
  });
  const planned = planChange(state, entry);
  if (!("error" in planned))
    return { entry: withResult({ error: ERRORS.OK, config: planned.config }), change: planned };
  state.out.push(logEffect("info", `refused a membership change: ${planned.reason}`));
  return { entry: withResult({ error: ERRORS[planned.error], config: "" }) };
}

function isNextOfSession({ sessions }: Tree, entry: EntryOf<"request">): boolean {
  const session = sessions.find(entry.session);
  return (
    session?.serverId === entry.serverId &&
    session.connection === entry.connection &&
    session.lastSequence + 1 === entry.sequence
  );
}

function planChange(
  { replica: { consensus }, stateMachine: { tree }, reconfig, settings, nowMs }: MonitorState,
  { body, identities }: EntryOf<"request">,
): Omit<Membership, "slot"> | Refusal {
  const request = tryDecode(reconfigRequest, body);
  if (request === undefined) return { error: "MARSHALLINGERROR", reason: "malformed request" };
  const current = currentServers(consensus.membership, reconfig.servers);
  if (current.length === 0)
    return { error: "UNIMPLEMENTED", reason: "zoo.cfg has no server line for this monitor" };
  const expected = request.curConfigId;
  if (expected !== ANY_VERSION && expected !== consensus.membership.version)
    return {
      error: "BADVERSION",
      reason: `configuration version ${expected.toString(16)} is not current`,
    };
  const servers = editServers(current, request);
  if ("problem" in servers) return { error: "BADARGUMENTS", reason: servers.problem };
  const reason = findQuorumProblem(consensus, { current, servers }, nowMs);
  if (reason !== undefined) return { error: "NEWCONFIGNOQUORUM", reason };
  const isPermitted =
    isClusterClient(settings, identities) ||
    findAccessible(tree, SYSTEM_PATHS.config, identities, PERMS.WRITE).error === ERRORS.OK;
  if (!isPermitted)
    return { error: "NOAUTH", reason: `the client may not write ${SYSTEM_PATHS.config}` };
  // As in ZooKeeper, the version is the zxid of the request.
  const version = lastZxid(tree) + 1;
  return {
    version,
    voters: idsWithRole(servers, "participant"),
    observers: idsWithRole(servers, "observer"),
    config: formatEnsembleConfig(servers, version),
  };
}

/**
 * Every new voter, and a majority of all voters, must be responsive and caught up. A voter whose
 * peer address changes must already be listening there.
 */
function findQuorumProblem(
  consensus: ConsensusState,
  { current, servers }: Record<"current" | "servers", readonly ServerLine[]>,
  nowMs: number,
): string | undefined {
  const voters = servers.filter(({ role }) => role === "participant");
  let readyCount = 0;
  for (const server of voters) {
    const { id } = server;
    const address = peerAddressOf(server);
    const isSameAddress = current.some((old) => old.id === id && peerAddressOf(old) === address);
    // A mistyped address or id would cut the monitor off as soon as the change takes effect.
    const isReady = isCaughtUp(consensus, id, nowMs);
    if (!isSameAddress && !isAddressOf(server, reportedAddress(consensus, id, isReady)))
      return `mon.${id} is not running at ${address}`;
    if (isReady) readyCount += 1;
    else if (!isVoter(consensus, id)) return `mon.${id} is not responding or has not caught up`;
  }
  const needed = majorityOf({ voters: voters.map(({ id }) => id) });
  if (readyCount >= needed) return undefined;
  return `only ${readyCount} of the ${voters.length} voters are responsive; ${needed} are needed`;
}

/**
 * A member that has moved cannot confirm its incarnation, because messages go to its old address.
 * Its claim counts only while no other process responds under the same id.
 */
function reportedAddress(consensus: ConsensusState, id: NodeId, isReady: boolean): string {
  if (id === consensus.self) return consensus.address;
  const peer = consensus.peers.get(id);
  return (isReady ? peer?.address : peer?.claimedAddress) ?? "";
}

function isAddressOf(server: ServerLine, address: string): boolean {
  const wildcard = `0.0.0.0:${server.addresses[0]?.peerPort}`;
  return address === peerAddressOf(server) || address === wildcard;
}
