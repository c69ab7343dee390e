/**
 * The first phase of a host's agent: waits for the host's address, and completes a pending move.
 * Only the monitor or controller runs until the cluster has recorded the move (invariant N27).
 *
 * A pending move is a change of addresses that `kelp host set-address` has written to the layout,
 * but that the cluster may not have recorded yet (see address-change.ts).
 */
import { execFile } from "node:child_process";
import { setTimeout as delay } from "node:timers/promises";
import { isExpected } from "../../admin/core/context.ts";
import { coversHost } from "../../cluster/auth/certificate.ts";
import type { Log } from "../../cluster/base/log.ts";
import { usageError } from "../../cluster/base/operation-error.ts";
import {
  type ControllerAccess,
  withControllerClient,
} from "../../cluster/coordination/client-messenger.ts";
import { renewCertificate } from "../../cluster/coordination/credential-renewal.ts";
import { readCredential } from "../../cluster/coordination/credential-store.ts";
import { ipOf, updateEndpoint } from "../../cluster/coordination/endpoint.ts";
import { issueClusterCertificate } from "../../cluster/coordination/endpoint-certificates.ts";
import { commitMoves, describeMoves, readMoves } from "../../cluster/coordination/host-moves.ts";
import { readJoinedHosts } from "../../cluster/coordination/host-store.ts";
import { openCoordinator } from "../../cluster/coordination/identity.ts";
import { isInLocalSubnet } from "../../cluster/net/floating-ip.ts";
import { REAL_MACHINE } from "../../cluster/runtime/real-machine.ts";
import { requestKeeper } from "../address/keeper-client.ts";
import { LAYER, listDaemons } from "../layout/daemons.ts";
import { writeConfigFiles, writeLayout } from "../layout/data-directory.ts";
import { openKeyring } from "../layout/keyring.ts";
import { credentialPath, type JoinedLayout, type PendingMove } from "../layout/layout.ts";
import { isLocalAddress } from "../layout/preflight.ts";
import type { DaemonAgentOptions } from "../supervisor/daemon-agent.ts";
import {
  readSavedAddresses,
  requireOwnRecord,
  selectListening,
  selectOccupied,
  withoutMove,
} from "./address-change.ts";
import { findAddressIncident } from "./address-incident.ts";
import { kelpProgram } from "./service.ts";

const RETRY_MS = 1_000;
const STATUS_INTERVAL_MS = 5_000;

/** "copy" means that this machine is a copy, whose original still runs at the old address. */
type MoveOutcome = "recorded" | "waiting" | "copy";

type StartupOptions = { readonly log: Log } & Pick<
  DaemonAgentOptions<JoinedLayout>,
  "directory" | "layout" | "keyring" | "supervisor" | "shutdown"
>;

/** Keeps the status line of `systemctl status kelp` current. Never resolves. */
export async function reportAddress(directory: string, getLayout: () => JoinedLayout, log: Log) {
  let shown: string | undefined;
  for (;;) {
    const incident = await findAddressIncident(directory, getLayout());
    const status = incident ? `${incident.headline}; run ${incident.command}` : "";
    if (status !== shown) {
      shown = status;
      if (incident) log.warn(status);
      if ("NOTIFY_SOCKET" in process.env)
        execFile("systemd-notify", [`STATUS=${status}`], () => {});
    }
    await delay(STATUS_INTERVAL_MS, 0, { ref: false });
  }
}

/**
 * Waits until the host has its address, and completes any pending move. Resolves with a layout that
 * has no pending move. If this machine turns out to be a copy, it shuts the host down instead, and
 * never resolves.
 */
export async function settleAddress(options: StartupOptions): Promise<JoinedLayout> {
  const { directory, layout, keyring, supervisor, log } = options;
  const { move, ...settled } = layout;
  while (!(await isLocalAddress(layout.address))) await delay(RETRY_MS);
  if (move === undefined) return layout;
  // There may be no quorum yet, so check peers against the saved revocation list.
  const { revocations } = await readSavedAddresses(directory, layout);
  keyring.revocations = () => revocations;
  if (move.isOffline) {
    const ownMoves = move.hosts.filter(({ name }) => name === layout.member.name);
    const occupied = await selectOccupied(keyring, ownMoves);
    if (occupied.length > 0) return await cancelMove(options, move);
  }
  await writeConfigFiles(directory, layout);
  const daemons = listDaemons(layout, directory);
  for (const daemon of daemons) if (daemon.layer === LAYER.monitor) supervisor.run(daemon);
  const { coordinator, externalTls } = layout.member;
  const client = openCoordinator({ coordinator, keyring, log, ...REAL_MACHINE });
  const access = { machine: REAL_MACHINE, client, keyring };
  const warn = createWarner(log);
  for (;;) {
    // An expected error leaves `outcome` undefined, and is retried like "waiting".
    const outcome = await recordMove(access, layout, move).catch(warn);
    if (outcome === "recorded") break;
    if (outcome === "copy") return await cancelMove(options, move);
    await delay(RETRY_MS);
  }
  // Only log failures of the next two steps, because they must not keep the data offline. Health
  // checks report both, and the agent retries renewals.
  await moveFloatingAddresses(access, options, move.floating).catch(warn);
  for (const { name } of daemons.filter(({ layer }) => layer === LAYER.server)) {
    await openKeyring(credentialPath(directory, name))
      .then((own) =>
        renewForAddress({ machine: REAL_MACHINE, client, keyring: own }, layout.address),
      )
      .catch(warn);
  }
  if (!keyring.hasClusterKey && !externalTls) {
    // Keep only the monitors that listen, if any do. The connect string also has the old addresses,
    // which would delay every connection.
    const monitors = await selectListening(coordinator.split(","));
    settled.member = { ...layout.member, coordinator: monitors.join() || coordinator };
  }
  await writeLayout(directory, settled);
  await client.close();
  return settled;
}

/**
 * Returns an error handler that logs an expected error, unless it repeats the previous one. It
 * rethrows any other error.
 */
function createWarner(log: Log): (error: unknown) => void {
  let lastProblem = "";
  return (error) => {
    if (!isExpected(error)) throw error;
    if (error.message !== lastProblem) log.warn("the change of address is incomplete", { error });
    lastProblem = error.message;
  };
}

/**
 * Restores the old addresses in the layout, and shuts the host down. Never resolves. A copy that
 * kept its pending move would take over as soon as the original restarts.
 */
async function cancelMove(options: StartupOptions, move: PendingMove): Promise<never> {
  const layout = withoutMove(options.layout, move);
  await writeLayout(options.directory, layout);
  options.log.warn(`cancelled the move, because another machine runs as ${layout.member.name}`);
  options.shutdown();
  return await new Promise(() => {});
}

/**
 * Makes one attempt to write the move to the host records. That needs the cluster key
 * (invariant N26), so any other host only checks whether its move has been recorded.
 */
export async function recordMove(
  access: ControllerAccess,
  { address, member }: JoinedLayout,
  move: PendingMove,
): Promise<MoveOutcome> {
  const { client, keyring } = access;
  if (!keyring.hasClusterKey) {
    const hasMoved = move.hosts.some(({ from, to }) => from !== to);
    const isRecorded = (await readMoves(client)).get(member.name)?.to === address;
    return isRecorded || !hasMoved ? "recorded" : "waiting";
  }
  const hosts = await readJoinedHosts(client);
  // Always record this host's own address, even over a mistyped one that another host has recorded.
  const own = { name: member.name, from: requireOwnRecord(hosts, member).address, to: address };
  const others = move.hosts.filter(({ name }) => name !== own.name);
  const due = [own, ...others].filter(
    ({ name, from, to }) => from !== to && hosts.get(name)?.address === from,
  );
  // Check the old addresses again: the command may have run long ago, or while the network was
  // down.
  const occupied = await selectOccupied(keyring, due);
  if (occupied.includes(own)) return "copy";
  const vacated = due.filter((each) => !occupied.includes(each));
  const committed = await commitMoves(access, vacated, move);
  const text = describeMoves(committed);
  const entry = { type: "audit", author: `agent.${member.name}`, text } as const;
  if (text) await withControllerClient(access, (controller) => controller.request(entry));
  const record = requireOwnRecord(await readJoinedHosts(client), member);
  return record.address === address ? "recorded" : "waiting";
}

/**
 * Replaces the endpoint's floating addresses, but only if the old first one is in none of this
 * host's subnets. A host that completes its move late therefore undoes no later change.
 */
async function moveFloatingAddresses(
  { client, keyring, machine }: ControllerAccess,
  { directory, layout: { address: source } }: StartupOptions,
  addresses: readonly string[],
): Promise<void> {
  const [first, ...extras] = addresses;
  if (first === undefined || !keyring.hasClusterKey) return;
  await updateEndpoint(client, async (old) => {
    if (old?.address === undefined || isInLocalSubnet(ipOf(old.address))) return old;
    // Check the whole list, and then each further address alone. The keeper checks that a list
    // shares one subnet, but probes only its first address.
    for (const address of [addresses.join(), ...extras]) {
      const check = { type: "check", address, source, candidates: [source] } as const;
      const problem = await requestKeeper(kelpProgram(), directory, check);
      if (problem !== undefined) throw usageError(`cannot use ${address}: ${problem}`);
    }
    const moved = { ...old, address: first, extraAddresses: extras[0] ? extras : undefined };
    const clusterCertificate = await issueClusterCertificate({ keyring, machine }, moved);
    return { ...moved, clusterCertificate };
  });
}

/**
 * Renews the session's certificate if it lacks `ip` although the credential's record has it.
 * Returns true only if it was renewed and now covers `ip`.
 */
export async function renewForAddress(session: ControllerAccess, ip: string): Promise<boolean> {
  const { credential, isRotating } = session.keyring;
  if (!credential || isRotating || coversHost(credential.certificate, ip)) return false;
  const stored = await readCredential(session.client, credential.principal.name);
  if (!stored?.record.hosts.includes(ip)) return false;
  await renewCertificate(session);
  return coversHost((await session.keyring.certificate()).certificate, ip);
}
