/**
 * `kelp restart --rolling`: restarts every daemon through its agent, one at a time.
 *
 * Each restart waits until the daemon is safe to stop. The command keeps no state and sets no
 * flag, and an agent finishes a restart that it has begun, so the command may be interrupted.
 */
import type { Command } from "@commander-js/extra-typings";
import { formatDuration, formatQuantity } from "../../../cluster/base/format.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { errorWithHint } from "../../../cluster/base/operation-error.ts";
import {
  type AgentEndpoint,
  readAgents,
  requestAgent,
  runAgentCommand,
} from "../../../cluster/coordination/agent-requests.ts";
import { coordinatorNetwork } from "../../../cluster/coordination/identity.ts";
import { readRegistrations } from "../../../cluster/coordination/registration.ts";
import { DEFAULT_MACHINE } from "../../../cluster/runtime/machine.ts";
import { readEnsembleConfig } from "../../../cluster/zookeeper/client/ensemble-config.ts";
import { withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import { parseDuration } from "../../args/parsers.ts";
import { type ControllerSession, withController } from "../../connect/controller.ts";
import { addQueryOptions, type MapFlags } from "../../connect/latest-map.ts";
import { type ProbedMember, probeMember } from "../../connect/monitor-probe.ts";
import { print } from "../../output/output.ts";
import { waitUntil } from "./wait.ts";

const DEFAULT_TIMEOUT_MS = 600_000;
const QUERY_TIMEOUT_MS = 10_000;
const PROBE_TIMEOUT_MS = 2_000;
/** The prefixes of daemon names, in the order of their restart. */
const KINDS = ["mon", "controller", "osd", "gateway", "nbd", "nfs", "agent"];

interface Flags extends MapFlags {
  readonly timeout?: number;
  readonly dryRun?: true;
  readonly force?: true;
}

interface Step {
  readonly name: string;
  readonly agent: AgentEndpoint;
}

const kindOf = ({ name }: Step): string => name.slice(0, name.indexOf("."));

export function registerRestart(program: Command): void {
  addQueryOptions(program.command("restart"))
    .summary("restart all daemons without downtime, e.g. to upgrade")
    .description(
      "Restart every daemon with the build that is now installed on its host: the monitors " +
        "with the leader last, then the OSDs, gateways, NBD and NFS servers, and agents. A " +
        "monitor waits for a full quorum, and an OSD until it is ok to stop. It is safe to " +
        "interrupt this command and to run it again.",
    )
    .requiredOption("--rolling", "restart one daemon at a time")
    .option("--dry-run", "list the restarts, without changing anything")
    .option("--force", "restart OSDs even if that makes PGs unavailable")
    .option("--timeout <duration>", "how long to wait at each step (default: 10m)", parseDuration)
    .action((flags) =>
      withController({ ...flags, timeout: QUERY_TIMEOUT_MS }, (controller) =>
        restartAll(controller, flags),
      ),
    );
}

async function restartAll(controller: ControllerSession, flags: Flags): Promise<void> {
  const [host] = (await controller.map()).maintenance;
  if (host !== undefined) {
    // Its OSDs may stop at any moment, so ok-to-stop would prove nothing about the others.
    const hint = `Run kelp host maintenance exit ${host} first.`;
    throw errorWithHint("REJECTED", `host ${host} is in maintenance`, hint);
  }
  const steps = await listSteps(controller);
  if (flags.force !== true) await requireRedundancy(controller);
  const restart = new RollingRestart(controller, steps, flags);
  const remaining = [...steps];
  const restarted: string[] = [];
  while (remaining.length > 0) {
    const step = await restart.takeNext(remaining);
    restarted.push(step.name);
    if (flags.dryRun === true) continue;
    process.stderr.write(`[${restarted.length}/${steps.length}] restarting ${step.name}\n`);
    await restart.perform(step);
  }
  const took = formatDuration(performance.now());
  await print(flags, { daemons: restarted }, () =>
    flags.dryRun === true
      ? [...restarted.map((name) => `would restart ${name}\n`), "Dry run: nothing was changed.\n"]
      : [`restarted ${formatQuantity(restarted.length, "daemon")} in ${took}\n`],
  );
}

async function listSteps({ session: { client, keyring } }: ControllerSession): Promise<Step[]> {
  // The agent of `kelp up` is registered for several hosts.
  const agents = new Map([...(await readAgents(client)).values()].map((each) => [each.uuid, each]));
  if (agents.size === 0) {
    const hint = "This command needs kelp bootstrap or kelp up. Restart the daemons yourself.";
    throw errorWithHint("REJECTED", "the cluster has no agents", hint);
  }
  const steps: Step[] = [];
  for (const location of agents.values()) {
    const agent = { ...location, keyring };
    const response = await requestAgent(agent, { type: "queryDaemons" }, QUERY_TIMEOUT_MS);
    if (response?.type !== "daemons") {
      const problem = `no response from the agent of ${agent.uuid}; nothing was restarted`;
      const hint = "Start it with kelp agent, or remove the host with kelp host rm.";
      throw errorWithHint("TIMEOUT", problem, hint);
    }
    steps.push(...response.daemons.map(({ name }) => ({ name, agent })));
  }
  return steps.toSorted(
    (left, right) => KINDS.indexOf(kindOf(left)) - KINDS.indexOf(kindOf(right)),
  );
}

async function requireRedundancy(controller: ControllerSession): Promise<void> {
  for (const { name, size, minSize } of (await controller.map()).poolSettings.values()) {
    if (size > minSize) continue;
    const problem = `pool ${name} has size ${size} and min_size ${minSize}, so no OSD is ok to stop`;
    const hint = "Add hosts, or use --force to accept that requests wait during each restart.";
    throw errorWithHint("REJECTED", problem, hint);
  }
}

class RollingRestart {
  readonly #controller: ControllerSession;
  readonly #steps: readonly Step[];
  readonly #flags: Flags;

  constructor(controller: ControllerSession, steps: readonly Step[], flags: Flags) {
    this.#controller = controller;
    this.#steps = steps;
    this.#flags = flags;
  }

  /** Removes the next step. Leadership can move, so the leader is looked up every time. */
  async takeNext(remaining: Step[]): Promise<Step> {
    const monitors = remaining.filter((step) => kindOf(step) === "mon");
    const members = monitors.length > 1 ? await this.#probeMonitors() : [];
    const leader = members.find(({ report }) => report?.mode === "leader");
    return remaining.splice(remaining[0]?.name === leader?.name ? 1 : 0, 1)[0] as Step;
  }

  async perform(step: Step): Promise<void> {
    const { name, agent } = step;
    const { timeout: timeoutMs = DEFAULT_TIMEOUT_MS } = this.#flags;
    const advice = "Check kelp status, then run this command again.";
    const before = { timeoutMs, hint: `${name} was not restarted. ${advice}` };
    await waitUntil(() => this.#whyUnsafeToStop(step), before);
    const oldPid = kindOf(step) === "agent" ? await queryPid(agent) : undefined;
    await runAgentCommand(agent, { type: "restartDaemon", name }, timeoutMs);
    const after = { timeoutMs, hint: `${name} was restarted, but has not recovered. ${advice}` };
    await waitUntil(() => this.#whyNotRecovered(step, oldPid), after);
  }

  /** Returns the reason that the daemon is not safe to stop now. */
  async #whyUnsafeToStop(step: Step): Promise<string | undefined> {
    switch (kindOf(step)) {
      case "mon":
        return await this.#findMissingMonitor();
      case "osd":
        if (this.#flags.force === true) return undefined;
        // A rejection is thrown, and becomes the reason.
        await this.#controller.execute({ type: "osdOkToStop", osds: [osdOf(step)] });
        return undefined;
      case "gateway":
        return await this.#findMissingGateway();
      default:
        return undefined;
    }
  }

  async #whyNotRecovered(step: Step, oldPid: number | undefined): Promise<string | undefined> {
    switch (kindOf(step)) {
      case "agent": {
        const pid = await queryPid(step.agent);
        return pid === undefined || pid === oldPid ? `${step.name} has not started` : undefined;
      }
      case "controller":
        await this.#controller.request({ type: "queryStatus" }, "status");
        return undefined;
      default:
        // An OSD is ok to stop again once its PGs have reported that they are not degraded.
        return await this.#whyUnsafeToStop(step);
    }
  }

  async #probeMonitors(): Promise<ProbedMember[]> {
    const { client, keyring } = this.#controller.session;
    const network = coordinatorNetwork(DEFAULT_MACHINE.network, keyring);
    const { servers } = readEnsembleConfig(await withRetries(client, () => client.getConfig()));
    return await Promise.all(
      servers.map(({ id, address = "" }) =>
        probeMember({ name: `mon.${id}`, address }, PROBE_TIMEOUT_MS, network),
      ),
    );
  }

  async #findMissingMonitor(): Promise<string | undefined> {
    const missing = (await this.#probeMonitors()).find(({ report }) => report === undefined);
    return missing && `${missing.name} is out of quorum: ${missing.problem}`;
  }

  async #findMissingGateway(): Promise<string | undefined> {
    const expected = this.#steps.filter((step) => kindOf(step) === "gateway").length;
    const { size } = await readRegistrations(this.#controller.session.client, "gateway");
    return size < expected ? `only ${size} of ${expected} gateways are running` : undefined;
  }
}

function osdOf({ name }: Step) {
  return osdId(Number(name.slice("osd.".length)));
}

async function queryPid(agent: AgentEndpoint): Promise<number | undefined> {
  const response = await requestAgent(agent, { type: "queryAgent" }, PROBE_TIMEOUT_MS);
  return response?.type === "agent" ? response.pid : undefined;
}
