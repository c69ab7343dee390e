/**
 * Permanently removes a host that is drained or dead. Nothing is deleted until its
 * OSDs are safe to destroy. The host record is deleted last, so an interrupted run can be repeated.
 *
 * A *joined* host was added with `kelp join`, and has a host record. Any other host is known only
 * from the map. The *agent* is the process that runs a host's daemons. Only hosts with the monitor
 * role hold the *cluster key*, the cluster's root secret.
 */
import { assert } from "../../cluster/base/assert.ts";
import type { OsdId } from "../../cluster/base/ids.ts";
import { errorWithHint, refusalError } from "../../cluster/base/operation-error.ts";
import {
  type AgentEndpoint,
  listAgentOsds,
  readAgents,
  requestAgent,
  runAgentCommand,
} from "../../cluster/coordination/agent-requests.ts";
import { CredentialStore } from "../../cluster/coordination/credential-store.ts";
import { findHostOsds } from "../../cluster/coordination/host-osds.ts";
import {
  deleteHost,
  type HostRecord,
  type Hosts,
  hostCredentials,
  readJoinedHosts,
  updateHost,
} from "../../cluster/coordination/host-store.ts";
import { readRegistrations } from "../../cluster/coordination/registration.ts";
import { listEmptyHosts } from "../../cluster/map/osd-hosts.ts";
import { isInState } from "../../cluster/map/pg-state.ts";
import { readEnsembleConfig } from "../../cluster/zookeeper/client/ensemble-config.ts";
import type { OperationContext, WaitOptions } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { count, json, optionalFlag, text } from "../view/json-schema.ts";
import {
  confirmDrain,
  type Drain,
  type DrainPreview,
  previewDrain,
  startDrain,
  whyNotDrained,
  whyRejected,
} from "./drain.ts";
import { destroyOsd } from "./osds.ts";

const DEFAULT_TIMEOUT_MS = 86_400_000;
/** Long enough for a controller failover and for the host's OSDs to be marked down. */
export const SETTLE_TIMEOUT_MS = 60_000;
const PROBE_TIMEOUT_MS = 5_000;

interface RemovalOptions {
  readonly timeoutMs?: number | undefined;
  readonly reduceRedundancy?: boolean | undefined;
}

interface RemovalPlan {
  /** Undefined if the host has not joined, and is known only from the map. */
  readonly host: HostRecord | undefined;
  /** Undefined if no agent responds, in which case the host counts as dead. */
  readonly agent: AgentEndpoint | undefined;
  /** Undefined if the host has no OSDs. */
  readonly drain: (Drain & { readonly preview: DrainPreview }) | undefined;
  readonly result: {
    readonly host: string;
    readonly osds: OsdId[];
    /** Whether the cluster key stays on the host, because no agent can delete it. */
    readonly keepsKey: boolean;
  };
}

export const removeHost = defineOperation({
  name: "host.remove",
  summary: "Permanently remove a drained or dead host",
  allow: [],
  input: { host: text, timeoutMs: json.optional(count), reduceRedundancy: optionalFlag },
  output: "internal",
  run: (context, { host, ...options }) => remove(context, host, options),
  async dryRun(context, { host, ...options }) {
    const { result, drain } = await planRemoval(context, host, options);
    return { ...result, mapChange: drain?.preview.impact.text };
  },
  audit: ({ host }) => `removed host ${host}`,
});

/** Changes nothing. Throws if the host cannot be removed safely. */
async function planRemoval(
  context: OperationContext,
  name: string,
  { timeoutMs = DEFAULT_TIMEOUT_MS, reduceRedundancy }: RemovalOptions,
): Promise<RemovalPlan> {
  const { client } = context.session;
  // The removal may take away the monitor that this session is connected to.
  client.followEnsemble();
  const hosts = await readJoinedHosts(client);
  const host = hosts.get(name);
  const osds = [...findHostOsds(await context.map(), name, host).keys()];
  const exists =
    host !== undefined || osds.length > 0 || (await hasEmptyCrushBucket(context, name));
  if (!exists) {
    throw refusalError(`host ${name} does not exist`, "List the hosts with kelp host ls.");
  }
  requireAnotherKeyHolder(hosts, await readRegistrations(client, "agent"), name);
  const agent = await findResponsiveAgent(context, name);
  let drain: RemovalPlan["drain"];
  if (osds.length > 0) {
    const settleMs = Math.min(timeoutMs, SETTLE_TIMEOUT_MS);
    const request = { subject: `host ${name}`, host: name, osds, reduceRedundancy };
    drain = { ...request, preview: await previewDrain(context, request) };
    if (agent === undefined) await requireDataElsewhere(context, name, osds, settleMs);
    else await requireDrained(context, name, osds);
  }
  const keepsKey = agent === undefined && host !== undefined && holdsClusterKey(host);
  return { host, agent, drain, result: { host: name, osds, keepsKey } };
}

async function hasEmptyCrushBucket(context: OperationContext, name: string): Promise<boolean> {
  const { crush } = await context.map();
  return listEmptyHosts(crush).includes(name);
}

async function findResponsiveAgent(
  { session: { client, keyring, machine } }: OperationContext,
  name: string,
): Promise<AgentEndpoint | undefined> {
  const location = (await readAgents(client)).get(name);
  if (location === undefined) return undefined;
  const agent = { ...location, keyring, machine };
  const response = await requestAgent(agent, { type: "queryAgent" }, PROBE_TIMEOUT_MS);
  return response === undefined ? undefined : agent;
}

function holdsClusterKey({ roles }: HostRecord): boolean {
  return roles.includes("monitor");
}

async function remove(context: OperationContext, name: string, options: RemovalOptions) {
  const { timeoutMs = DEFAULT_TIMEOUT_MS } = options;
  const { host, agent, drain, result } = await planRemoval(context, name, options);
  if (drain !== undefined) confirmDrain(context, drain, drain.preview);
  const { osds } = result;
  context.caller.signal?.throwIfAborted();
  await context.audit(`started removing host ${name}`);
  const hint = `Check kelp status, then run kelp host rm ${name} again.`;
  const wait = { timeoutMs, hint };
  if (drain !== undefined) await startDrain(context, drain);
  // Replace the monitor first: recovery can take hours, and another failure would end the quorum.
  if (host !== undefined) await retireMonitor(context, name, host, wait);
  if (osds.length > 0) {
    context.caller.progress?.printLine(`waiting until no data depends on ${name}`);
    await context.waitUntil(() => whyNotDrained(context, osds), wait);
  }
  const remaining = findHostOsds(await context.map(), name, host);
  const added = [...remaining.keys()].find((osd) => !osds.includes(osd));
  if (added !== undefined) {
    const problem = `osd.${added} was added to ${name} during its removal, and may hold data`;
    throw errorWithHint("REJECTED", problem, hint);
  }
  for (const [osd, info] of remaining) {
    assert(osds.includes(osd), `osd.${osd} was not checked to be safe to destroy`);
    const text = await destroyOsd(context, osd, info, agent);
    if (agent === undefined) continue;
    for (const line of text.split("\n")) context.caller.progress?.printLine(line);
  }
  // The agent of `kelp up` also runs the OSDs of the other hosts.
  if (host !== undefined && agent !== undefined) await stopStrayOsds(context, agent);
  if (await hasEmptyCrushBucket(context, name))
    await context.execute({ type: "crushRemove", item: name });
  if ((await context.map()).maintenance.has(name)) {
    await context.execute({ type: "maintenanceExit", host: name });
  }
  if (host !== undefined) await forgetHost(context, name, agent);
  return result;
}

/**
 * Throws if the host has the cluster key, and no other running host has it. The agent of the other
 * host has to take over the monitor, and to admit new hosts.
 */
function requireAnotherKeyHolder(
  hosts: Hosts,
  running: ReadonlyMap<string, unknown>,
  name: string,
): void {
  const removed = hosts.get(name);
  if (removed === undefined || !holdsClusterKey(removed)) return;
  for (const [other, host] of hosts) {
    if (other === name || host.isLeaving) continue;
    if (holdsClusterKey(host) && running.has(other)) return;
  }
  throw refusalError("no other host with the monitor role is running", "Start or join one first.");
}

/** Throws unless the other hosts have the data of a host whose agent does not respond. */
async function requireDataElsewhere(
  context: OperationContext,
  name: string,
  osds: readonly OsdId[],
  timeoutMs: number,
): Promise<void> {
  // This waits, because a host that has just lost power is still up in the map for a few seconds.
  const findRisk = async (): Promise<string | undefined> => {
    const map = await context.map();
    const up = osds.find((osd) => map.osds.get(osd)?.up);
    if (up !== undefined) return `osd.${up} is up, but no agent responds on ${name}`;
    const { status } = await context.request({ type: "queryStatus" }, "status");
    const isServed = (state: number) => isInState(state, "active") && !isInState(state, "stale");
    const isComplete = status.pgStates.every(({ state, count }) => count === 0 || isServed(state));
    if (isComplete && status.unfound === 0) return undefined;
    return `some data is unavailable, and ${name} may have its only copy`;
  };
  await context.waitUntil(findRisk, {
    timeoutMs,
    hint: "Nothing was changed. See kelp health --detail.",
  });
}

/**
 * Throws unless the OSDs are all marked out or are safe to destroy. A drain may still be running:
 * `remove` waits for it.
 */
async function requireDrained(context: OperationContext, name: string, osds: readonly OsdId[]) {
  const { reweights } = await context.map();
  if (osds.every((osd) => reweights.get(osd)?.weight === 0)) return;
  if ((await whyRejected(context, { type: "osdSafeToDestroy", osds })) === undefined) return;
  throw refusalError(`${name} still holds data`, `Run kelp host drain ${name} first.`);
}

/** Marks the host as leaving, and waits until the agents have replaced its monitor. */
async function retireMonitor(
  context: OperationContext,
  name: string,
  host: HostRecord,
  wait: WaitOptions,
): Promise<void> {
  const { client } = context.session;
  await updateHost(client, name, (current) => ({ ...current, isLeaving: true }));
  await context.waitUntil(async () => {
    await client.sync();
    const { servers } = readEnsembleConfig(await client.getConfig());
    const isOwn = (server: (typeof servers)[number]): boolean =>
      server.id === host.id && server.address?.includes(host.address) === true;
    return servers.some(isOwn) ? `mon.${host.id} has not been replaced` : undefined;
  }, wait);
}

/**
 * Stops the OSDs that the agent still tries to run, such as one that was purged while the host was
 * down. The agent would otherwise refuse to leave. Nothing has checked their data, so it is kept.
 */
async function stopStrayOsds(context: OperationContext, agent: AgentEndpoint): Promise<void> {
  for (const osd of await listAgentOsds(agent)) {
    const info = (await context.map()).osds.get(osd);
    if (info?.host === agent.uuid) continue;
    await runAgentCommand(agent, { type: "killOsd", osd });
    context.caller.progress?.printLine(
      `stopped osd.${osd}, which the map does not list here; its data is kept`,
    );
  }
}

/** Tells the agent to stop and delete its keys, revokes its credentials, and deletes the record. */
async function forgetHost(
  context: OperationContext,
  name: string,
  agent: AgentEndpoint | undefined,
): Promise<void> {
  const { session } = context;
  if (agent !== undefined) await runAgentCommand(agent, { type: "leaveCluster" });
  const store = new CredentialStore(session);
  const issued = await store.list();
  for (const credential of hostCredentials(name)) {
    if (issued.has(credential)) await store.revoke(credential);
  }
  await deleteHost(session.client, name);
}
