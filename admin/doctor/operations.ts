/** The parts of `kelp doctor` that need the coordinator. */
import { OperationError } from "../../cluster/base/operation-error.ts";
import { readAgents } from "../../cluster/coordination/agent-requests.ts";
import { listCentralConfig } from "../../cluster/coordination/central-config.ts";
import { readClusterLog } from "../../cluster/coordination/cluster-log.ts";
import { readEndpoint } from "../../cluster/coordination/endpoint.ts";
import { MAX_PG_PAGE_SIZE } from "../../cluster/message/query.ts";
import { controllerConfig } from "../../controller/daemon/controller-config.ts";
import { readProtection } from "../backup/status.ts";
import { attempt, probeEndpoint, STEP_TIMEOUT_MS } from "../cluster/probes.ts";
import type { OperationContext } from "../core/context.ts";
import { defineOperation } from "../core/operation.ts";
import { listPools } from "../view/pools.ts";
import { resolveSettings } from "../view/settings.ts";
import { surveyExposures } from "./disk-encryption.ts";
import { listReminders } from "./reminders.ts";
import { LOCAL_HOST, type NamedAgent, type Survey, surveyHosts } from "./survey.ts";

const MAX_BUNDLED_EVENTS = 2_000;

/**
 * Collects the measurements for `diagnose`. Do not add an input: a caller must not be able to
 * choose the addresses to probe (invariant N15).
 */
export const surveyCluster = defineOperation({
  name: "diagnosis.get",
  summary: "Check clocks, ports, limits, disks, certificates and backups",
  allow: ["apiAdmin"],
  input: {},
  output: "internal",
  async run(context): Promise<Survey> {
    const { value: agents, error } = await attempt(context.clock, listHosts(context));
    if (agents === undefined) throw new OperationError("FAILED", `cannot list the hosts: ${error}`);
    const [hosts, health, snapshots, endpoint, protection, reminders, exposures] =
      await Promise.all([
        surveyHosts(context.session, agents),
        attempt(context.clock, readHealth(context)),
        attempt(context.clock, readSnapshotState(context)),
        attempt(context.clock, sampleEndpoint(context), 2 * STEP_TIMEOUT_MS),
        readProtection(context, STEP_TIMEOUT_MS),
        attempt(context.clock, listReminders.run(context, {})),
        attempt(context.clock, surveyExposures(context, agents), 2 * STEP_TIMEOUT_MS),
      ]);
    return {
      hosts,
      exposures,
      cluster: { value: { health, snapshots, endpoint, protection, reminders } },
    };
  },
  audit: "read-only",
});

/** The allowlist of cluster state in a bundle. Never add raw znodes (invariant N15). */
export const readBundleState = defineOperation({
  name: "bundle.get",
  summary: "Read the cluster's state for a bug report",
  allow: [],
  input: {},
  output: "internal",
  async run(context): Promise<Record<string, unknown>> {
    const { client } = context.session;
    const query: OperationContext["request"] = (message, type) =>
      context.request(message, type, STEP_TIMEOUT_MS);
    const filter = {
      states: 0,
      unknown: false,
      stuck: { state: "unclean", minDurationMs: 0 },
    } as const;
    const sources: Record<string, Promise<unknown>> = {
      status: query({ type: "queryStatus" }, "status"),
      osds: query({ type: "queryOsdDf" }, "osdDf"),
      "unclean-pgs": query({ type: "queryPgs", filter, limit: MAX_PG_PAGE_SIZE }, "pgs"),
      pools: context.map().then(listPools),
      settings: listCentralConfig(client),
      "cluster-log": readClusterLog(client, MAX_BUNDLED_EVENTS),
    };
    const entries = Object.entries(sources).map(async ([name, source]) => {
      const result = await attempt(context.clock, source);
      // A source that failed appears in the bundle as `{ error }`.
      return [name, result.value ?? result] as const;
    });
    return Object.fromEntries(await Promise.all(entries));
  },
  audit: "read-only",
});

async function listHosts({ session: { client } }: OperationContext): Promise<NamedAgent[]> {
  // The agent of a joined host has the host's name as its UUID. That of `kelp up` registers once
  // for each simulated host, with one UUID, and is listed once as LOCAL_HOST.
  const agents = new Map<string, NamedAgent>();
  for (const [name, { uuid, address }] of await readAgents(client)) {
    agents.set(uuid, { name: name === uuid ? name : LOCAL_HOST, uuid, address });
  }
  return [...agents.values()];
}

async function readHealth(context: OperationContext) {
  const { health } = await context.request({ type: "queryHealth" }, "health", STEP_TIMEOUT_MS);
  return health;
}

/**
 * Returns whether snapshots of the znode tree are configured, or "external" if the coordinator is
 * Apache ZooKeeper. It does not check that they succeed, which the health check SNAPSHOT_STALE
 * does.
 */
async function readSnapshotState(context: OperationContext) {
  const central = await listCentralConfig(context.session.client);
  const settings = resolveSettings(controllerConfig, central, "controller");
  if (settings.some(({ name, value }) => name === "snapshot-pool" && value)) return "on";
  const { monitors } = await context.request({ type: "queryQuorum" }, "quorum", STEP_TIMEOUT_MS);
  return monitors.length > 0 ? "off" : "external";
}

async function sampleEndpoint({ session: { client, keyring } }: OperationContext) {
  const endpoint = await readEndpoint(client);
  if (endpoint === undefined) return undefined;
  return await probeEndpoint(endpoint, await keyring.exportAuthorities());
}
