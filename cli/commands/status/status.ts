/** `kelp status`, `health` and `log`. */
import { type Command, Option } from "@commander-js/extra-typings";
import { muteHealthCheck, unmuteHealthCheck } from "../../../admin/cluster/cluster.ts";
import { readHealth, readIncidents } from "../../../admin/incidents/operations.ts";
import { formatUnknownName } from "../../../admin/view/did-you-mean.ts";
import { listNfsServers } from "../../../admin/view/file-systems.ts";
import { type Incident, quorumIncident } from "../../../admin/view/incidents.ts";
import { findLayout } from "../../../agent/layout/data-directory.ts";
import { daemonsOf } from "../../../agent/layout/layout.ts";
import { formatQuantity } from "../../../cluster/base/format.ts";
import {
  isOperationError,
  OperationError,
  usageError,
} from "../../../cluster/base/operation-error.ts";
import {
  ClusterLogFollower,
  MAX_EVENTS,
  type NumberedEvent,
  readClusterLog,
} from "../../../cluster/coordination/cluster-log.ts";
import { readPlanProgress } from "../../../cluster/coordination/plan-progress.ts";
import { readRackTolerance } from "../../../cluster/coordination/rack-tolerance.ts";
import { readRebuildLimit } from "../../../cluster/coordination/rebuild-limit.ts";
import { listPortals, readRegistrations } from "../../../cluster/coordination/registration.ts";
import { readSecurityLog } from "../../../cluster/coordination/security-log.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import type { HealthReport } from "../../../cluster/message/query.ts";
import { HEALTH_CODES } from "../../../controller/health/health-codes.ts";
import { EXIT_CODE } from "../../args/errors.ts";
import { parseDuration, parsePositive } from "../../args/parsers.ts";
import { type FlagsOf, subcommand } from "../../args/subcommand.ts";
import {
  addControllerOptions,
  type CommandContext,
  type ControllerFlags,
  perform,
  withContext,
} from "../../connect/controller.ts";
import {
  addQueryOptions,
  findLocalIncident,
  resolveCluster,
  withCluster,
} from "../../connect/coordinator.ts";
import { isQuorumLoss } from "../../connect/zookeeper.ts";
import {
  formatJsonLine,
  print,
  printJson,
  terminalOptions,
  writeOut,
} from "../../output/output.ts";
import { formatFields } from "../../output/table.ts";
import { readClusterState } from "./cluster-feed.ts";
import { formatHealth, type Health } from "./health.ts";
import { formatRecovery } from "./recovery-screen.ts";
import { formatLog, formatStatus } from "./status-screen.ts";

/** The status that can be derived from the cluster map alone, when no controller responds. */
type PartialStatus = ReturnType<typeof buildPartialStatus>;

export function buildPartialStatus(map: OsdMap, clusterId: string) {
  const ids = [...map.osds.keys()];
  return {
    clusterId,
    epoch: map.epoch,
    controller: null,
    osds: {
      count: ids.length,
      up: ids.filter((id) => map.osds.get(id)?.up === true).length,
      in: ids.filter((id) => (map.reweights.get(id)?.weight ?? 0) > 0).length,
    },
    poolCount: map.pools.size,
    pgCount: [...map.pools.values()].reduce((sum, { pgNum }) => sum + pgNum, 0),
    flags: [...map.flags],
  };
}

export function formatPartialStatus(status: PartialStatus): string[] {
  const { osds, flags, poolCount, pgCount } = status;
  return formatFields([
    ["id", status.clusterId],
    ["epoch", String(status.epoch)],
    ["controller", { text: "not responding; showing the last published map", style: "bad" }],
    ["osds", `${osds.count}: ${osds.up} up, ${osds.in} in`],
    ["pools", `${formatQuantity(poolCount, "pool")}, ${formatQuantity(pgCount, "PG")}`],
    ["flags", flags.length === 0 ? "none" : flags.join(", ")],
  ]);
}

const LOG_LINES = 20;
/** Number of log events that `kelp status` shows. */
const EVENTS_SHOWN = 8;

export function registerStatus(program: Command): void {
  addControllerOptions(
    subcommand(program, "status", "show cluster health, capacity and activity")
      .alias("-s")
      .summary("show cluster health, capacity and activity (also: kelp -s)"),
  )
    .option("--progress", "show only the progress of recovery and rebalancing")
    .action((flags) =>
      withQuorum(flags, (context) => (flags.progress ? showProgress : status)(context, flags)),
    );
  registerHealth(program);
  registerLog(program);
}

async function showProgress(context: CommandContext, flags: ControllerFlags): Promise<void> {
  const cluster = await readClusterState(context);
  await print(flags, cluster.status.progress, (_, { paint }) =>
    formatRecovery(cluster, process.stdout.columns || 80, paint).map((line) => `${line}\n`),
  );
}

function registerLog(program: Command): void {
  addQueryOptions(subcommand(program, "log", "print the cluster log"))
    .option("-n, --lines <n>", `number of events to print (default: ${LOG_LINES})`, parsePositive)
    .option("-f, --follow", "keep printing new events until Ctrl-C")
    .addOption(new Option("--security", "print the security log instead").conflicts("follow"))
    .action(async ({ lines = LOG_LINES, ...flags }) => {
      const format = (events: readonly NumberedEvent[]): string[] =>
        flags.json === true ? events.map(formatJsonLine) : formatLog(events, terminalOptions());
      await withCluster(flags, async ({ client }) => {
        const events = flags.security
          ? (await readSecurityLog(client)).slice(-lines)
          : await readClusterLog(client, Math.min(lines, MAX_EVENTS));
        if (flags.follow !== true) {
          await print(flags, events, format);
          return;
        }
        await writeOut(process.stdout, format(events));
        const from = events.at(-1);
        await new Promise<void>((resolve, reject) => {
          const follower = new ClusterLogFollower({
            client,
            ...(from !== undefined && { from: from.number + 1 }),
            onEvents: (newEvents) => process.stdout.write(format(newEvents).join("")),
            onFailure: (error) => {
              process.off("SIGINT", onInterrupt);
              reject(error);
            },
          });
          const onInterrupt = (): void => {
            process.exitCode = EXIT_CODE.interrupted;
            follower.stop().then(resolve, reject);
          };
          process.once("SIGINT", onInterrupt);
        });
      });
    });
}

/** If no controller responds, prints what the cluster map shows and then rethrows the timeout. */
async function status(context: CommandContext, flags: ControllerFlags): Promise<void> {
  try {
    const { client } = context.session;
    const nbd = await readRegistrations(client, "nbd");
    const { bytes: rebuildLimitBytes, spaceLimit } = await readRebuildLimit(client);
    const extras = {
      nbdServers: [...nbd.values()].map((each) => each.publicUrl ?? each.address).sort(),
      iscsiPortals: listPortals(nbd).sort(),
      nfsServers: listNfsServers(await readRegistrations(client, "nfs")),
      rebuildLimitBytes,
      spaceLimit,
    };
    if (flags.json === true) {
      const response = await context.request({ type: "queryStatus" }, "status");
      const incidents = await readIncidents(context, response.status);
      const rackTolerance = await readRackTolerance(client, response.status);
      const conversion = await readPlanProgress(client);
      await printJson({ ...response.status, incidents, rackTolerance, conversion, ...extras });
      return;
    }
    const cluster = await readClusterState(context);
    const rackTolerance = await readRackTolerance(client, cluster.status);
    const events = await readClusterLog(client, EVENTS_SHOWN);
    const snapshot = { ...cluster, ...extras, rackTolerance, events };
    const topRight = `cluster ${cluster.status.clusterId}, epoch ${cluster.status.epoch}`;
    const columns = process.stdout.columns || undefined;
    const { paint } = terminalOptions();
    await writeOut(process.stdout, formatStatus(snapshot, { columns, paint, topRight }));
  } catch (error) {
    if (!isOperationError(error, "TIMEOUT")) throw error;
    const partial = buildPartialStatus(await context.map(), context.session.cluster.id);
    await print(flags, partial, () => formatPartialStatus(partial));
    throw error;
  }
}

/** Like `withContext`, but prints the incident of a lost address or quorum before it fails. */
async function withQuorum(
  flags: ControllerFlags,
  body: (context: CommandContext) => Promise<void>,
) {
  const show = (incident: Incident) =>
    printHealth(flags, { status: "HEALTH_ERR", checks: [], incidents: [incident] });
  const local = await findLocalIncident(flags);
  if (local !== undefined) {
    await show(local);
    throw new OperationError("FAILED", "this host is offline; other hosts may still be serving");
  }
  await withContext(flags, body).catch(async (error: unknown) => {
    if (isQuorumLoss(error)) await show(quorumIncident([]));
    throw error;
  });
}

type HealthFlags = FlagsOf<typeof declareHealth>;

function registerHealth(program: Command): void {
  const health = declareHealth(program).action((flags) =>
    withQuorum(flags, async (context) => {
      const isStarting = flags.check === true && (await lacksLocalGateways(context, flags));
      const report = await readHealth(context);
      await printHealth(flags, report, isStarting ? ["An S3 gateway is not listening.\n"] : []);
      if (isStarting || (flags.check === true && report.status !== "HEALTH_OK")) {
        process.exitCode = EXIT_CODE.failure;
      }
    }),
  );
  addControllerOptions(subcommand(health, "mute", "mute a health check"))
    .argument("<code>", "health code, e.g. OSD_DOWN", parseHealthCode)
    .option("--for <duration>", "how long to mute, e.g. 1h (default: no time limit)", parseDuration)
    .option("--sticky", "stay muted even if the check clears or gets worse")
    .action(async (code, flags) => {
      const mute = { code, durationMs: flags.for, isSticky: flags.sticky };
      const report = await perform(flags, muteHealthCheck, mute);
      const isActive = report.checks.some((check) => check.code === code);
      // An inactive check is absent from the report, so confirm the mute explicitly.
      const notes = isActive ? [] : [`${code} is not active; it will be muted when raised\n`];
      await printHealth(flags, report, notes);
    });
  addControllerOptions(subcommand(health, "unmute", "unmute a health check"))
    .argument("<code>", "health code, e.g. OSD_DOWN", parseHealthCode)
    .action(async (code, flags) =>
      printHealth(flags, await perform(flags, unmuteHealthCheck, { code })),
    );
}

function declareHealth(program: Command) {
  return (
    addControllerOptions(subcommand(program, "health", "show or mute health checks"))
      // Lets `health mute` take options with the same names as `health`.
      .enablePositionalOptions()
      .option("--detail", "also list the health checks, with their codes and affected items")
      .option("--check", "exit with 1 unless the status is HEALTH_OK and kelp up's gateways listen")
  );
}

/** `kelp up` starts its gateways last, so its cluster is healthy before it has any buckets. */
async function lacksLocalGateways({ session }: CommandContext, flags: HealthFlags) {
  const isLocal = resolveCluster(flags).remedy !== undefined;
  const layout = isLocal ? findLayout(flags.dir)?.layout : undefined;
  if (layout === undefined || layout.member) return false;
  const listening = await readRegistrations(session.client, "gateway");
  return listening.size < daemonsOf(layout, "gateway").length;
}

/** Rejects unknown codes, because muting a misspelled code would silently do nothing. */
function parseHealthCode(text: string): string {
  const code = text.toUpperCase();
  const known = Object.keys(HEALTH_CODES);
  if (known.includes(code)) return code;
  throw usageError(formatUnknownName({ kind: "health code" }, code, known));
}

async function printHealth(
  flags: HealthFlags,
  report: HealthReport | Health,
  notes: readonly string[] = [],
): Promise<void> {
  const health =
    "incidents" in report ? report : await withContext(flags, (each) => readHealth(each, report));
  await print(flags, health, (_, { paint }) => [
    ...formatHealth(health, { detail: flags.detail === true, paint }),
    ...notes,
  ]);
}
