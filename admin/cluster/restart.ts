/**
 * Rolling restart: restarts every daemon, one at a time, through the *agent* that runs the daemons
 * of its host.
 *
 * Each restart waits until the daemon is safe to stop. The operation keeps no state and sets no map
 * flag, and an agent finishes a restart that it has begun, so the operation may be interrupted.
 *
 * With `force`, OSDs are restarted even if they are not ok to stop, and monitors that no agent runs
 * may be out of quorum.
 */
import { assertDefined } from "../../cluster/base/assert.ts";
import { formatQuantity } from "../../cluster/base/format.ts";
import { osdId } from "../../cluster/base/ids.ts";
import { errorWithHint } from "../../cluster/base/operation-error.ts";
import {
  type AgentEndpoint,
  readAgents,
  requestAgent,
  runAgentCommand,
} from "../../cluster/coordination/agent-requests.ts";
import { coordinatorNetwork } from "../../cluster/coordination/identity.ts";
import { type ProbedMember, probeMember } from "../../cluster/coordination/monitor-probe.ts";
import { RESTART_PATH, SERVICE_ROLES } from "../../cluster/coordination/paths.ts";
import { listServerHosts, readRegistrations } from "../../cluster/coordination/registration.ts";
import { parseAddress } from "../../cluster/net/address.ts";
import { readEnsembleConfig } from "../../cluster/zookeeper/client/ensemble-config.ts";
import { withRetries } from "../../cluster/zookeeper/recipe/retry.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { count, json, optionalFlag, type Shape } from "../view/json-schema.ts";

export const DEFAULT_TIMEOUT_MS = 600_000;
const QUERY_TIMEOUT_MS = 10_000;
const PROBE_TIMEOUT_MS = 2_000;
/** The prefixes of daemon names, in the order of their restart. */
const KINDS = ["mon", "controller", "osd", ...SERVICE_ROLES, "agent"];

export const restartOptions = { force: optionalFlag, timeoutMs: json.optional(count) };
type RestartOptions = Shape<typeof restartOptions>;

interface Step {
  /** The daemon's name, KIND.ID, such as "osd.3". */
  readonly name: string;
  readonly agent: AgentEndpoint;
}

const kindOf = ({ name }: Step): string => name.slice(0, name.indexOf("."));

export const restartDaemons = defineOperation({
  name: "cluster.restart",
  summary: "Restart all daemons without downtime",
  allow: [],
  input: restartOptions,
  output: "internal",
  run: (context, input) => restartAll(context, input, false),
  dryRun: (context, input) => restartAll(context, input, true),
  audit: (_, { daemons }) => `restarted ${formatQuantity(daemons.length, "daemon")}`,
});

/**
 * Throws if a host is in maintenance or, without `force`, if a replicated pool can spare no OSD.
 */
export async function requireRestartable(context: OperationContext, input: RestartOptions) {
  const [host] = (await context.map()).maintenance;
  if (host !== undefined) {
    // Its OSDs may stop at any moment, so ok-to-stop would prove nothing about the others.
    const hint = `Run kelp host maintenance exit ${host} first.`;
    throw errorWithHint("REJECTED", `host ${host} is in maintenance`, hint);
  }
  if (input.force !== true) await requireRedundancy(context);
}

async function restartAll(context: OperationContext, input: RestartOptions, isDryRun: boolean) {
  const agents = await listAgents(context);
  if (agents.length === 0) {
    const hint = "This command needs kelp bootstrap or kelp up. Restart the daemons yourself.";
    throw errorWithHint("REJECTED", "the cluster has no agents", hint);
  }
  await requireRestartable(context, input);
  const steps = await listSteps(context, agents);
  if (!isDryRun) await context.audit("started a rolling restart");
  return await runSteps(context, new RollingRestart(context, steps, input), steps, isDryRun);
}

/** Restarts the named daemons of these agents. Call `requireRestartable` first. */
export async function restartSelected(
  context: OperationContext,
  input: RestartOptions,
  agents: readonly AgentEndpoint[],
  names: ReadonlySet<string>,
): Promise<void> {
  const steps = await listSteps(context, agents);
  const selected = steps.filter(({ name }) => names.has(name));
  await runSteps(context, new RollingRestart(context, steps, input), selected, false);
}

async function runSteps(
  context: OperationContext,
  restart: RollingRestart,
  steps: readonly Step[],
  isDryRun: boolean,
) {
  const remaining = [...steps];
  const restarted: string[] = [];
  while (remaining.length > 0) {
    const step = await restart.takeNext(remaining);
    restarted.push(step.name);
    if (isDryRun) continue;
    context.caller.progress?.printLine(
      `[${restarted.length}/${steps.length}] restarting ${step.name}`,
    );
    await restart.perform(step);
  }
  return { daemons: restarted };
}

export async function listAgents({
  session: { client, keyring, machine },
}: OperationContext): Promise<AgentEndpoint[]> {
  // The agent of `kelp up` is registered for several hosts.
  const agents = new Map([...(await readAgents(client)).values()].map((each) => [each.uuid, each]));
  return [...agents.values()].map((location) => ({ ...location, keyring, machine }));
}

async function listSteps(
  { session: { client } }: OperationContext,
  agents: readonly AgentEndpoint[],
): Promise<Step[]> {
  const steps: Step[] = [];
  for (const agent of agents) {
    const response = await requestAgent(agent, { type: "queryDaemons" }, QUERY_TIMEOUT_MS);
    if (response?.type !== "daemons") {
      const problem = `no response from the agent of ${agent.uuid}; nothing was restarted`;
      const hint = "Start it with kelp agent, or remove the host with kelp host rm.";
      throw errorWithHint("TIMEOUT", problem, hint);
    }
    steps.push(...response.daemons.map(({ name }) => ({ name, agent })));
  }
  // Restart the active NFS server first. A restarted server goes to the end of its failover group's
  // queue, so the first one is active again after the others, at the address that clients have
  // mounted.
  const servers = [...(await readRegistrations(client, "nfs"))];
  const activeHosts = listServerHosts(new Map(servers.filter(([, { group }]) => group?.isActive)));
  const isActiveNfs = (step: Step) =>
    kindOf(step) === "nfs" && activeHosts.has(parseAddress(step.agent.address).host);
  return steps.toSorted((left, right) => {
    const byKind = KINDS.indexOf(kindOf(left)) - KINDS.indexOf(kindOf(right));
    if (byKind !== 0) return byKind;
    return Number(isActiveNfs(right)) - Number(isActiveNfs(left));
  });
}

async function requireRedundancy(context: OperationContext): Promise<void> {
  const { poolSettings, erasureProfiles } = await context.map();
  for (const [pool, { name, size, minSize }] of poolSettings) {
    if (size > minSize) continue;
    if (erasureProfiles.has(pool)) {
      context.caller.progress?.printLine(
        `pool ${name} has one parity fragment, so writes to it fail while an OSD restarts`,
      );
      continue;
    }
    const problem = `pool ${name} has size ${size} and min_size ${minSize}, so no OSD is ok to stop`;
    const hint = "Add hosts, or use --force to accept that requests wait during each restart.";
    throw errorWithHint("REJECTED", problem, hint);
  }
}

class RollingRestart {
  readonly #context: OperationContext;
  /** All daemons of the agents, including those that will not be restarted. */
  readonly #steps: readonly Step[];
  readonly #input: RestartOptions;

  constructor(context: OperationContext, steps: readonly Step[], input: RestartOptions) {
    this.#context = context;
    this.#steps = steps;
    this.#input = input;
  }

  /**
   * Removes and returns the next step. The leader is the last monitor to restart. Leadership can
   * move, so it is looked up every time.
   */
  async takeNext(remaining: Step[]): Promise<Step> {
    let index = 0;
    const monitors = remaining.filter((step) => kindOf(step) === "mon");
    if (monitors.length > 1) {
      const members = await this.#probeMonitors();
      const leader = members.find(({ report }) => report?.mode === "leader");
      if (leader !== undefined && remaining[0]?.name === leader.name) index = 1;
    }
    const [step] = remaining.splice(index, 1);
    return assertDefined(step, "the next step of the restart");
  }

  /** Waits until the daemon is safe to stop, restarts it, and waits until it has recovered. */
  async perform(step: Step): Promise<void> {
    const { name, agent } = step;
    const { timeoutMs = DEFAULT_TIMEOUT_MS } = this.#input;
    const wait = (whyNot: () => Promise<string | undefined>, outcome: string) => {
      const hint = `${name} ${outcome}. Check kelp status, then run this command again.`;
      return this.#context.waitUntil(whyNot, { timeoutMs, hint });
    };
    await wait(() => this.#whyUnsafeToStop(step), "was not restarted");
    const oldPid = kindOf(step) === "agent" ? await queryPid(agent) : undefined;
    // Create a marker znode that suppresses the alerts about this restart. It is ephemeral, and
    // nothing else depends on it, so errors in creating or deleting it are ignored.
    const { client } = this.#context.session;
    await client
      .create(RESTART_PATH, Buffer.from(`${name} ${agent.uuid}`), { mode: "EPHEMERAL" })
      .catch(() => {});
    await runAgentCommand(agent, { type: "restartDaemon", name }, timeoutMs);
    await wait(() => this.#whyNotRecovered(step, oldPid), "was restarted, but has not recovered");
    await withRetries(client, () => client.delete(RESTART_PATH)).catch(() => {});
  }

  /**
   * Returns the reason that the daemon is not safe to stop now, or undefined if it is safe. Call it
   * through `waitUntil`, which also treats a thrown operational error as a reason to wait.
   */
  async #whyUnsafeToStop(step: Step): Promise<string | undefined> {
    switch (kindOf(step)) {
      case "mon":
        return await this.#findMissingMonitor();
      case "osd":
        if (this.#input.force === true) return undefined;
        // A rejection is thrown, and becomes the reason.
        await this.#context.execute({ type: "osdOkToStop", osds: [osdOf(step)] });
        return undefined;
      default:
        return await this.#findMissingServer(kindOf(step));
    }
  }

  async #whyNotRecovered(step: Step, oldPid: number | undefined): Promise<string | undefined> {
    switch (kindOf(step)) {
      case "agent": {
        const pid = await queryPid(step.agent);
        return pid === undefined || pid === oldPid ? `${step.name} has not started` : undefined;
      }
      case "controller":
        // This throws until a controller responds, and `waitUntil` then keeps waiting.
        await this.#context.request({ type: "queryStatus" }, "status");
        return undefined;
      default:
        // An OSD is ok to stop again once its PGs have reported that they are not degraded.
        return await this.#whyUnsafeToStop(step);
    }
  }

  async #probeMonitors(): Promise<ProbedMember[]> {
    const { client, keyring, machine } = this.#context.session;
    const network = coordinatorNetwork(machine.network, keyring);
    const { servers } = readEnsembleConfig(await withRetries(client, () => client.getConfig()));
    return await Promise.all(
      servers.map(({ id, address = "" }) =>
        probeMember({ name: `mon.${id}`, address }, PROBE_TIMEOUT_MS, network, client.clock),
      ),
    );
  }

  async #findMissingMonitor(): Promise<string | undefined> {
    const isRequired = (name: string) =>
      this.#input.force !== true || this.#steps.some((step) => step.name === name);
    const members = await this.#probeMonitors();
    const missing = members.find(({ name, report }) => report === undefined && isRequired(name));
    return missing && `${missing.name} is out of quorum: ${missing.problem}`;
  }

  /** Describes a shortfall of registered servers of this kind. Controllers and agents pass. */
  async #findMissingServer(kind: string): Promise<string | undefined> {
    const role = SERVICE_ROLES.find((each) => each === kind);
    if (role === undefined) return undefined;
    const expected = this.#steps.filter((step) => kindOf(step) === role).length;
    const { size } = await readRegistrations(this.#context.session.client, role);
    return size < expected ? `only ${size} of ${expected} ${role} servers are running` : undefined;
  }
}

function osdOf({ name }: Step) {
  return osdId(Number(name.slice("osd.".length)));
}

async function queryPid(agent: AgentEndpoint): Promise<number | undefined> {
  const response = await requestAgent(agent, { type: "queryAgent" }, PROBE_TIMEOUT_MS);
  return response?.type === "agent" ? response.pid : undefined;
}
