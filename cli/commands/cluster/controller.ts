/** `kelp controller`: runs a standalone controller against Kelp's monitors or any ZooKeeper. */

import { hostname } from "node:os";
import { type Command, Option } from "@commander-js/extra-typings";
import { followJournal } from "../../../admin/alerts/journal.ts";
import { sendMessage } from "../../../admin/alerts/send.ts";
import { openAdminPort, registerDashboard } from "../../../admin/daemon/admin-port.ts";
import { forkBackup } from "../../../admin/daemon/backup-process.ts";
import { LeaderJobs } from "../../../admin/daemon/leader-jobs.ts";
import { openKeyringAt } from "../../../agent/layout/keyring.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { FloatingIpWatch } from "../../../cluster/coordination/floating-address.ts";
import { advertiseMetrics } from "../../../cluster/coordination/metrics-targets.ts";
import { serveMetrics } from "../../../cluster/runtime/http-port.ts";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { addClusterMetrics } from "../../../controller/daemon/cluster-metrics.ts";
import { runController } from "../../../controller/daemon/controller-process.ts";
import {
  CONTROLLER_SESSION_TIMEOUT_MS,
  type RunningController,
} from "../../../controller/daemon/start-controller.ts";
import { parseOrigin } from "../../../monitor/config/zoo-cfg.ts";
import { addCertificateOptions, readCertificatePaths } from "../../args/certificate-options.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import { addClusterOptions, resolveCluster } from "../../connect/coordinator.ts";
import type { Foreground } from "../../connect/foreground.ts";
import { addDaemonOptions, rejectLoopback, runInForeground } from "../../connect/foreground.ts";

type Flags = FlagsOf<typeof declareController>;

export function registerController(program: Command): void {
  declareController(program).action(run);
}

function declareController(program: Command) {
  const timeoutHelp = "ZooKeeper session timeout; a standby controller takes over when it expires";
  const controller = addClusterOptions(program.command("controller"));
  return addDaemonOptions(
    addCertificateOptions(controller),
    CONTROLLER_SESSION_TIMEOUT_MS,
    timeoutHelp,
  )
    .summary("run a standalone controller")
    .description(
      "Run a controller in the foreground. One controller is elected active and is the " +
        "only writer of the cluster map: it marks OSDs up, down and out, creates pools, " +
        "runs the balancer and executes operator commands. Monitors can embed a controller; " +
        "a standalone one also works with any ZooKeeper. Prints one line when ready and " +
        "logs to standard error.",
    )
    .addOption(
      new Option("--name <name>", "unique name of this controller").default(
        defaultName(),
        "HOST-PID",
      ),
    )
    .option("--listen <address>", "address to listen on; port 0 picks a free port", "127.0.0.1:0")
    .option(
      "--advertise <address>",
      "address that other hosts use to reach this controller (default: the --listen address)",
    )
    .option("--http <address>", "serve /metrics, /healthz and /readyz on this address")
    .option("--dashboard <address>", "serve the dashboard and the admin API on this address")
    .option("--dashboard-url <url>", "URL of the dashboard behind a reverse proxy", parseUrl);
}

async function run(flags: Flags): Promise<void> {
  const { name, listen, advertise, sessionTimeout, logLevel } = flags;
  if (!/^[a-z0-9][a-z0-9._-]{0,40}$/.test(name)) {
    throw usageError(
      `--name: invalid controller name "${name}"; use lower-case letters, digits, ".", "_" and "-"`,
    );
  }
  const https = readCertificatePaths(flags);
  if (https !== undefined && flags.dashboard === undefined) {
    throw usageError("--tls-cert applies to the dashboard; add --dashboard");
  }
  const location = resolveCluster(flags);
  if (advertise === undefined)
    await rejectLoopback({ ...location, flag: "--listen", address: listen });
  const keyring = await openKeyringAt(location);
  const daemon = { name: `controller.${name}`, label: "the controller", level: logLevel };
  await runInForeground(daemon, async (foreground) => {
    const running = await runController({
      ...foreground,
      name,
      coordinator: location.coordinator,
      keyring,
      listen,
      ...(advertise !== undefined && { advertise }),
      sessionTimeoutMs: sessionTimeout,
      startLeaderJob: (context) =>
        new LeaderJobs(context, { startBackup: forkBackup, sendMessage }),
    });
    const { address, client } = running;
    followJournal(client, foreground.log);
    const httpAddress = await openHttp(flags.http, running, foreground);
    const target = { name: daemon.name, httpAddress, serviceAddress: address };
    advertiseMetrics(client, { ...foreground, ...target, kind: "controller" });
    const http = httpAddress === undefined ? "" : `, metrics at http://${httpAddress}`;
    let page = "";
    if (flags.dashboard !== undefined) {
      const settings = { name: daemon.name, publicUrl: flags.dashboardUrl, keyring, logLevel };
      const options = { ...foreground, ...location, ...settings, listen: flags.dashboard };
      const floatingIp = new FloatingIpWatch().follow(client, foreground);
      const url = await openAdminPort({ ...options, https, floatingIp });
      registerDashboard(client, settings, { ...foreground, url });
      page = `, dashboard at ${url}`;
    }
    process.stdout.write(`controller.${name}: listening on ${address}${http}${page}\n`);
  });
}

async function openHttp(
  listen: string | undefined,
  running: RunningController,
  { shutdown }: Foreground,
): Promise<string | undefined> {
  if (listen === undefined) return undefined;
  const metrics = new Metrics();
  metrics.addProcessMetrics();
  addClusterMetrics(metrics, () => running);
  const whyNotReady = () =>
    running.client.status === "connected" ? undefined : "not connected to the coordinator";
  return await serveMetrics({ http: listen, shutdown }, { metrics, whyNotReady });
}

function parseUrl(text: string): string {
  const origin = parseOrigin(text);
  if (origin !== undefined) return origin;
  const expected = "a URL without a path, such as https://kelp.example.com";
  throw usageError(`--dashboard-url must be ${expected}, got "${text}"`);
}

function defaultName(): string {
  const host = hostname()
    .toLowerCase()
    .replace(/[^a-z0-9._-]/g, "-")
    .slice(0, 24);
  return `${host === "" ? "host" : host}-${process.pid}`;
}
