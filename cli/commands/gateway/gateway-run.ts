/**
 * `kelp gateway run`. With --workers, several processes share one port, using
 * node:cluster. The primary process only distributes connections and restarts workers that exit.
 */

import cluster, { type Worker } from "node:cluster";
import { hostname } from "node:os";
import { type Command, Option } from "@commander-js/extra-typings";
import { openAdminPort } from "../../../admin/daemon/admin-port.ts";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import {
  type CertificateChoice,
  toCertificateHosts,
} from "../../../cluster/auth/https-certificate.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { parseAddress } from "../../../cluster/net/tcp.ts";
import { tuneGarbageCollector } from "../../../cluster/runtime/gc-tuning.ts";
import { GATEWAY_SESSION_TIMEOUT_MS, runGateway } from "../../../gateway/daemon/gateway-process.ts";
import { type PublicUrl, parsePublicUrl } from "../../../gateway/s3/protocol/request.ts";
import { readKeystoneConfig } from "../../../gateway/swift/keystone-config.ts";
import { addCertificateOptions, readCertificatePaths } from "../../args/certificate-options.ts";
import { parseCount, parseDuration } from "../../args/parsers.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import { addClusterOptions, resolveCluster } from "../../connect/coordinator.ts";
import { addDaemonOptions, type Foreground, runInForeground } from "../../connect/foreground.ts";

const RESTART_DELAY_MS = 1_000;

interface ReadyMessage {
  readonly line: string;
}

const SHUTDOWN_MESSAGE = "end";

/** Called in a worker. Reports readiness to the primary process and shuts down on its request. */
function reportReady(line: string, { shutdown, fail }: Foreground): void {
  process.on("message", (message) => {
    if (message !== SHUTDOWN_MESSAGE) return;
    // The worker may also have received Ctrl-C directly; close() is idempotent.
    shutdown.close().then(() => process.exit(0), fail);
  });
  process.send?.({ line } satisfies ReadyMessage);
}

/** Called in the primary process. Resolves with the workers' ready lines once all are listening. */
async function startWorkers(
  count: number,
  { log, shutdown, fail }: Foreground,
): Promise<readonly string[]> {
  const running = new Set<Worker>();
  let isStopping = false;
  const start = (): Promise<string> =>
    new Promise((resolve) => {
      const worker = cluster.fork();
      running.add(worker);
      let isReady = false;
      worker.on("message", ({ line }: ReadyMessage) => {
        isReady = true;
        resolve(line);
      });
      worker.on("error", (error) => {
        // A worker that was never spawned emits no exit event. Other errors are failed sends.
        if (worker.process.pid === undefined) fail(error);
        else log.warn("cannot send a message to a worker", { error });
      });
      worker.on("exit", (code, signal) => {
        running.delete(worker);
        if (isStopping) return;
        const reason = signal ?? `exit code ${code}`;
        if (!isReady) fail(new Error(`a worker exited during startup: ${reason}`));
        log.error(`a worker exited (${reason}); restarting it`);
        setTimeout(() => {
          if (!isStopping) void start();
        }, RESTART_DELAY_MS);
      });
    });
  shutdown.register({
    name: "workers",
    phase: "stop accepting",
    close: async () => {
      isStopping = true;
      const exits = [...running].map(
        (worker) => new Promise((resolve) => worker.once("exit", resolve)),
      );
      for (const worker of running) worker.send(SHUTDOWN_MESSAGE);
      await Promise.all(exits);
    },
  });
  return await Promise.all(Array.from({ length: count }, start));
}

const DAY_MS = 86_400_000;
const ADMIN_ADDRESS = "127.0.0.1:9001";

export function registerRun(gateway: Command, version: string): void {
  declareRun(gateway).action((flags) => run(flags, version));
}

type Flags = FlagsOf<typeof declareRun>;

function declareRun(gateway: Command) {
  return addDaemonOptions(
    addCertificateOptions(addClusterOptions(gateway.command("run"))),
    GATEWAY_SESSION_TIMEOUT_MS,
  )
    .summary("run an S3 gateway")
    .description(
      "Run an S3 gateway in the foreground. A cluster can have any number of gateways. " +
        "Prints one line when ready and logs to standard error.",
    )
    .option(
      "--listen <address>",
      "address to listen on; port 0 picks a free port",
      "127.0.0.1:9000",
    )
    .addOption(
      new Option(
        "--admin [address]",
        "serve the admin API and the dashboard on this address",
      ).preset(ADMIN_ADDRESS),
    )
    .option("--http <address>", "serve /metrics, /healthz and /readyz on this address")
    .option("--access-log", "log every request, overriding the access-log setting")
    .option("--access-log-file <path>", "destination of the access log (default: standard output)")
    .addOption(
      new Option(
        "--domain <names...>",
        "domains for virtual-hosted-style requests (bucket.domain)",
      ).default([], "none"),
    )
    .addOption(
      new Option("--public-url <urls...>", "external URLs of the gateway when it is behind a proxy")
        .argParser(addPublicUrl)
        .default([], "none"),
    )
    .addOption(
      new Option(
        "--keystone-config <path>",
        "JSON file that enables Keystone tokens for Swift",
      ).env("KELP_KEYSTONE_CONFIG"),
    )
    .option("--region <name>", "S3 region name", "us-east-1")
    .option("--workers <count>", "number of worker processes sharing the port", parseCount, 1)
    .addOption(
      new Option("--lifecycle-day <duration>", "length of a day in lifecycle rules, for testing")
        .argParser(parseDuration)
        .default(DAY_MS, "24h"),
    )
    .addOption(
      new Option("--tls", "serve HTTPS with a certificate from the cluster's CA").conflicts(
        "tlsCert",
      ),
    );
}

function addPublicUrl(text: string, urls: readonly PublicUrl[]): readonly PublicUrl[] {
  const url = parsePublicUrl(text);
  if (url !== undefined) return [...urls, url];
  throw usageError(`invalid public URL "${text}"; expected a URL such as https://s3.example.com`);
}

/** Returns the names for the certificate that a gateway with the cluster key issues to itself. */
function listHostNames({ listen, domain, publicUrl }: Flags, shortName: string): string[] {
  return toCertificateHosts([
    shortName,
    parseAddress(listen).host,
    ...domain.flatMap((name) => [name, `*.${name}`]),
    ...publicUrl.map(({ host }) => new URL(`http://${host}`).hostname),
  ]);
}

async function run(flags: Flags, version: string): Promise<void> {
  const { listen, admin, http, domain, publicUrl, region, workers, lifecycleDay } = flags;
  const { sessionTimeout, logLevel } = flags;
  if (workers > 1 && http !== undefined) {
    const message =
      "--http cannot be used with --workers because metrics are per process; run " +
      "several gateways instead";
    throw usageError(message);
  }
  const https: CertificateChoice | undefined =
    readCertificatePaths(flags) ?? (flags.tls && "cluster");
  const host = hostname().split(".")[0] ?? "";
  const location = resolveCluster(flags);
  const keyring = await openKeyring(location.keyFile, listHostNames(flags, host));
  if (admin !== undefined && !keyring.hasClusterKey) {
    throw usageError("--admin needs the cluster key; use the admin API of a monitor or controller");
  }
  const { keystoneConfig } = flags;
  const keystone = keystoneConfig ? await readKeystoneConfig(keystoneConfig) : undefined;
  const daemon = { name: "gateway", label: "the gateway", level: logLevel };
  await runInForeground(daemon, async (foreground) => {
    if (workers > 1 && !cluster.isWorker) {
      const lines = await startWorkers(workers, foreground);
      process.stdout.write(lines.join(""));
      return;
    }
    tuneGarbageCollector();
    const { name, address, metrics, httpAddress } = await runGateway({
      ...foreground,
      coordinator: location.coordinator,
      keyring,
      listen,
      https,
      http,
      accessLog: flags.accessLog,
      accessLogFile: flags.accessLogFile,
      domains: domain.map((each) => each.toLowerCase()),
      publicUrls: publicUrl,
      keystone,
      region,
      dayMs: lifecycleDay,
      host,
      sessionTimeoutMs: sessionTimeout,
      version,
    });
    // Process metrics are global, so an embedded gateway does not collect them.
    if (http !== undefined || admin !== undefined) metrics.addProcessMetrics();
    const adminOptions = { ...foreground, ...location, keyring, https, metrics, logLevel };
    const adminUrl =
      admin && (await openAdminPort({ ...adminOptions, name: `gateway.${name}`, listen: admin }));
    const others = [
      ...(adminUrl === undefined ? [] : [`, admin API at ${adminUrl}`]),
      ...(httpAddress === undefined ? [] : [`, metrics at http://${httpAddress}`]),
    ];
    const scheme = https === undefined ? "http" : "https";
    const line = `gateway.${name}: listening on ${scheme}://${address}${others.join("")}\n`;
    if (cluster.isWorker) reportReady(line, foreground);
    else process.stdout.write(line);
  });
}
