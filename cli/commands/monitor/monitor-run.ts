/** `kelp monitor`: runs a monitor, or prepares one to rejoin its ensemble. */

import { Argument, type Command, InvalidArgumentError } from "@commander-js/extra-typings";
import { followJournal } from "../../../admin/alerts/journal.ts";
import { startQuorumAlerts } from "../../../admin/alerts/quorum-alerts.ts";
import { sendMessage } from "../../../admin/alerts/send.ts";
import { openAdminPort, registerDashboard } from "../../../admin/daemon/admin-port.ts";
import { forkBackup } from "../../../admin/daemon/backup-process.ts";
import { LeaderJobs } from "../../../admin/daemon/leader-jobs.ts";
import type { LogLevel } from "../../../cluster/base/log.ts";
import { OperationError, usageError } from "../../../cluster/base/operation-error.ts";
import { FloatingIpWatch } from "../../../cluster/coordination/floating-address.ts";
import { advertiseMetrics } from "../../../cluster/coordination/metrics-targets.ts";
import { becomeUser } from "../../../cluster/kv/path-owner.ts";
import { formatAddress } from "../../../cluster/net/address.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { addClusterMetrics } from "../../../controller/daemon/cluster-metrics.ts";
import {
  type RunControllerOptions,
  runController as runControllerIn,
} from "../../../controller/daemon/controller-process.ts";
import {
  CONTROLLER_SESSION_TIMEOUT_MS,
  type RunningController,
} from "../../../controller/daemon/start-controller.ts";
import {
  advertisedControllerAddress,
  buildConnectString,
} from "../../../monitor/config/zoo-cfg.ts";
import { parseServerId } from "../../../monitor/config/zoo-cfg-server.ts";
import { superviseController } from "../../../monitor/daemon/embedded-controller.ts";
import {
  openMonitorKeyring,
  type RunningMonitor,
  readMonitorConfig,
  readOwnedZooCfg,
  runMonitor,
  STORE_MARKER_FILE,
} from "../../../monitor/daemon/monitor-process.ts";
import type { MonitorConfig } from "../../../monitor/daemon/start-monitor.ts";
import { setStoreAside } from "../../../monitor/daemon/store-admin.ts";
import type { DaemonFlags, Foreground } from "../../connect/foreground.ts";
import { addDaemonOptions, type DaemonRunner, runInForeground } from "../../connect/foreground.ts";

const ACTIONS = ["run", "form", "rejoin"] as const;

const ACTIONS_HELP = `
Actions:
  run     run the monitor
  form    like run, but form a new ensemble without the members in --without;
          use it on every member that is present
  rejoin  rename this monitor's store and exit, so that its next start syncs
          from the other members`;

interface Options extends DaemonFlags {
  readonly config: string;
  readonly id?: number;
  readonly forceStandalone?: true;
  readonly without?: readonly number[];
}

export function registerRun(monitor: Command, version: string, runDaemon = runInForeground): void {
  const timeoutHelp = "ZooKeeper session timeout of the embedded controller";
  addDaemonOptions(monitor, CONTROLLER_SESSION_TIMEOUT_MS, timeoutHelp)
    .usage("[options] [action | command]")
    .description(
      "Run a monitor in the foreground, configured by a standard zoo.cfg. Monitors serve " +
        "the ZooKeeper protocol to any client. Prints one line when ready and logs to " +
        "standard error.",
    )
    .addArgument(
      new Argument(
        "[action]",
        "run the monitor, form an ensemble with members absent, or rejoin with an empty store",
      )
        .choices(ACTIONS)
        .default("run"),
    )
    .option("--config <file>", "path to zoo.cfg (required)")
    .option("--id <id>", "server ID; creates the myid file, or must match it", parseId)
    .option("--without <ids>", "with form: IDs of the absent members, e.g. 3 or 3,5", parseIds)
    .option("--force-standalone", "disaster recovery: permanently drop all other members")
    .addHelpText("after", ACTIONS_HELP)
    .action(async (action, { config, ...flags }) => {
      // Commander would demand a required option of the subcommands too.
      if (config === undefined) return monitor.error("error: option '--config <file>' is required");
      const options = { config, ...flags };
      if ((action === "form") !== (options.without !== undefined)) {
        const example = "kelp monitor form --without 3 --config zoo.cfg";
        const problem =
          action === "form"
            ? 'the "form" action requires --without'
            : `--without is only valid with the "form" action, not "${action}"`;
        throw usageError(`${problem}; for example: ${example}`);
      }
      becomeUser((await readOwnedZooCfg(config)).owner);
      if (action === "rejoin") await rejoin(options);
      else await run(version, options, runDaemon);
    });
}

async function run(version: string, options: Options, runDaemon: DaemonRunner): Promise<void> {
  const { config: path, sessionTimeout, logLevel, without: absent = [], forceStandalone } = options;
  const config = await readMonitorConfig(path, options.id);
  checkAbsent(config, absent);
  const name = `mon.${config.member.id}`;
  await runDaemon({ name, label: "the monitor", level: logLevel }, async (foreground, announce) => {
    const running = await runMonitor({ ...foreground, config, absent, forceStandalone, version });
    const http = running.httpAddress === undefined ? "" : `, http://${running.httpAddress}`;
    const floatingIp = new FloatingIpWatch();
    const dashboard = await openDashboard(config, { ...foreground, name, logLevel, floatingIp });
    const page = dashboard === undefined ? "" : `, dashboard at ${dashboard}`;
    const { clientAddress, secureAddress } = running;
    const secure = secureAddress === undefined ? [] : [`${secureAddress} (TLS)`];
    const addresses = clientAddress === secureAddress ? secure : [clientAddress, ...secure];
    const readyLine = `${name}: listening on ${addresses.join(", ")}${http}${page}\n`;
    void running.monitor.waitUntilStarted().then(() => announce(readyLine));
    runController(
      config,
      { ...foreground, name, sessionTimeoutMs: sessionTimeout },
      { dashboardUrl: dashboard, floatingIp },
      running,
    );
    const { keyring, monitor } = running;
    if (keyring === undefined) return;
    const context = { ...foreground, ...config, keyring, state: monitor.state };
    const { close } = startQuorumAlerts({ ...context, clock: realClock, sendMessage });
    foreground.shutdown.register({ name: "alerts", phase: "drain", close });
  });
}

/** Resolves with the port's URL, or with undefined if zoo.cfg configures no dashboard. */
async function openDashboard(
  { cfg, member }: MonitorConfig,
  options: Foreground & { name: string; logLevel: LogLevel; floatingIp: FloatingIpWatch },
): Promise<string | undefined> {
  const { dashboard, clusterKeyFile } = cfg;
  if (dashboard === undefined || clusterKeyFile === undefined) return undefined;
  return await openAdminPort({
    ...options,
    coordinator: buildConnectString(cfg, member),
    keyring: await openMonitorKeyring(cfg, clusterKeyFile),
    listen: formatAddress(dashboard.host, dashboard.port),
    publicUrl: dashboard.url,
    https: dashboard.certificate,
  });
}

/**
 * Starts the embedded controller if zoo.cfg configures one. The controller may have to wait for
 * `kelp cluster init`, so the monitor does not wait for it.
 */
function runController(
  { cfg, member }: MonitorConfig,
  options: Pick<
    RunControllerOptions,
    "machine" | "name" | "sessionTimeoutMs" | "log" | "shutdown" | "fail"
  >,
  { dashboardUrl, floatingIp }: { dashboardUrl: string | undefined; floatingIp: FloatingIpWatch },
  { metrics, httpAddress }: RunningMonitor,
): void {
  const { controller, clusterKeyFile } = cfg;
  if (controller === undefined || clusterKeyFile === undefined) return;
  let current: RunningController | undefined;
  if (metrics !== undefined) addClusterMetrics(metrics, () => current);
  const advertised = advertisedControllerAddress(cfg, member);
  const run = async (attempt: Pick<RunControllerOptions, "shutdown" | "fail">): Promise<void> => {
    current = await runControllerIn({
      ...options,
      ...attempt,
      // The lock on the monitor's store guarantees that this ID is unique.
      id: options.name,
      coordinator: buildConnectString(cfg, member),
      keyring: await openMonitorKeyring(cfg, clusterKeyFile),
      listen: formatAddress(controller.host, controller.port),
      ...(advertised && { advertise: formatAddress(advertised.host, advertised.port) }),
      startLeaderJob: (context) =>
        new LeaderJobs(context, { startBackup: forkBackup, sendMessage }),
    });
    const { address, client } = current;
    options.log.info(`controller listening on ${address}`);
    const target = { kind: "monitor", httpAddress, serviceAddress: address } as const;
    advertiseMetrics(client, { ...options, ...attempt, ...target });
    followJournal(client, options.log);
    if (dashboardUrl === undefined) return;
    const settings = { name: options.name, publicUrl: cfg.dashboard?.url };
    registerDashboard(client, settings, { ...attempt, url: dashboardUrl });
    floatingIp.follow(client, { ...options, ...attempt });
  };
  superviseController({ ...options, run, clock: realClock });
}

async function rejoin({ config: path, id: ownId }: Options): Promise<void> {
  const { cfg, member } = await readMonitorConfig(path, ownId);
  if (cfg.servers.every(({ id }) => id === member.id)) {
    throw new OperationError(
      "FAILED",
      `mon.${member.id} is the only member, so it has no peer to sync from. Restore ` +
        `${cfg.storeDir} from a backup. To start empty, move it away and delete ` +
        `${cfg.dataDir}/${STORE_MARKER_FILE}`,
    );
  }
  const movedTo = await setStoreAside(cfg.storeDir);
  process.stdout.write(
    movedTo === undefined
      ? `mon.${member.id} has no store; it will sync from the other monitors on its next start\n`
      : `moved the store to ${movedTo}; mon.${member.id} will sync from the other monitors on its next start\n`,
  );
}

/** Checks that the absent members exist, exclude this monitor, and leave a majority. */
function checkAbsent({ cfg, member }: MonitorConfig, absent: readonly number[]): void {
  const ids = cfg.servers.map(({ id }) => id);
  const unknown = absent.filter((id) => !ids.includes(id));
  if (unknown.length > 0) {
    const known = ids.length === 0 ? "none" : ids.join(", ");
    throw invalidWithoutOption(
      `zoo.cfg has no server ${unknown.join(", ")}; configured servers: ${known}`,
    );
  }
  if (absent.includes(member.id))
    throw invalidWithoutOption(`cannot exclude ${member.id}, which is this monitor`);
  if (2 * (ids.length - absent.length) <= ids.length && absent.length > 0) {
    throw invalidWithoutOption(
      `excluding ${absent.join(", ")} leaves no majority of the ${ids.length} members`,
    );
  }
}

function invalidWithoutOption(problem: string): OperationError {
  return usageError(`--without: ${problem}`);
}

function parseId(text: string): number {
  const id = parseServerId(text);
  if (id === undefined) throw new InvalidArgumentError("Expected the N of a server.N line.");
  return id;
}

function parseIds(text: string): number[] {
  if (!/^\d{1,9}(?:,\d{1,9})*$/.test(text))
    throw invalidWithoutOption(`invalid server IDs "${text}"; expected e.g. 3 or 3,5`);
  return [...new Set(text.split(",").map(Number))];
}
