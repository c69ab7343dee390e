/** `kelp gateway run`. */

import { fork } from "node:child_process";
import { hostname } from "node:os";
import { type Command, Option } from "@commander-js/extra-typings";
import { openAdminPort } from "../../../admin/daemon/admin-port.ts";
import { countGatewayProcesses, readCgroupLimits } from "../../../agent/layout/gateway-size.ts";
import { findHomeOfKey, openKeyringAt } from "../../../agent/layout/keyring.ts";
import {
  type CertificateChoice,
  toCertificateHosts,
} from "../../../cluster/auth/https-certificate.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { advertiseBuild } from "../../../cluster/map/build.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { tuneGarbageCollector } from "../../../cluster/runtime/gc-tuning.ts";
import { locateEntryPoint } from "../../../cluster/runtime/installation.ts";
import { runGateway } from "../../../gateway/daemon/gateway-process.ts";
import { PrimaryLink } from "../../../gateway/daemon/primary-link.ts";
import { GATEWAY_SESSION_TIMEOUT_MS } from "../../../gateway/daemon/start-gateway.ts";
import { type PublicUrl, parsePublicUrl } from "../../../gateway/s3/protocol/request.ts";
import { readKeystoneConfig } from "../../../gateway/swift/keystone-config.ts";
import { addCertificateOptions, readCertificatePaths } from "../../args/certificate-options.ts";
import { parseCount, parseDuration, parseSize } from "../../args/parsers.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import { addClusterOptions, resolveCluster } from "../../connect/coordinator.ts";
import { addDaemonOptions, type DaemonRunner, runInForeground } from "../../connect/foreground.ts";

const ADMIN_ADDRESS = "127.0.0.1:9001";

export function registerRun(gateway: Command, version: string, runDaemon = runInForeground): void {
  declareRun(gateway).action((flags) => run(flags, version, runDaemon));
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
    .option("--floating-address", "also listen on the endpoint's floating address")
    .option("--https-port", "also listen on port 443")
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
    .option("--workers <count>", "number of processes, overriding the workers setting", parseCount)
    .addOption(
      new Option("--memory <size>", "run as many processes as fit this memory and the cores")
        .argParser(parseSize)
        .env("KELP_GATEWAY_MEMORY"),
    )
    .addOption(new Option("--worker-of <build>", "serve a primary of this build").hideHelp())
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

function planWorkers({ workers, memory }: Flags, keyFile: string) {
  // A joined host needs no option, because its agent may be of an older build.
  const layout = findHomeOfKey(keyFile)?.layout;
  const { cores, bytes } = readCgroupLimits();
  const limits = { cores, bytes: Math.min(bytes, memory ?? Infinity) };
  const host = memory === undefined && layout?.member ? layout : undefined;
  const defaultCount = memory || host ? countGatewayProcesses(host, limits) : 1;
  const args = [...process.argv.slice(2), "--worker-of", advertiseBuild()];
  return {
    count: (setting?: number) => workers ?? setting ?? defaultCount,
    fork: () => fork(locateEntryPoint("cli/main.js"), args),
  };
}

async function run(flags: Flags, version: string, runDaemon: DaemonRunner): Promise<void> {
  const { listen, admin, http, domain, publicUrl, region, workerOf, lifecycleDay } = flags;
  const { sessionTimeout, logLevel } = flags;
  // The cluster enables features by the build that the primary has registered (invariant G56).
  if (workerOf !== undefined && workerOf !== advertiseBuild())
    throw usageError("cannot start a worker: another build was installed; restart the gateway");
  const primary = workerOf === undefined ? undefined : new PrimaryLink();
  const mayFork = !primary && runDaemon === runInForeground;
  const https: CertificateChoice | undefined =
    readCertificatePaths(flags) ?? (flags.tls && "cluster");
  const host = hostname().split(".")[0] ?? "";
  const location = resolveCluster(flags);
  const keyring = await openKeyringAt(location, listHostNames(flags, host));
  if (admin !== undefined && !keyring.hasClusterKey) {
    throw usageError("--admin needs the cluster key; use the admin API of a monitor or controller");
  }
  const { keystoneConfig } = flags;
  const keystone = keystoneConfig ? await readKeystoneConfig(keystoneConfig) : undefined;
  const daemon = { name: "gateway", label: "the gateway", level: logLevel };
  await runDaemon(daemon, async (foreground, announce) => {
    tuneGarbageCollector();
    const { name, address, metrics, httpAddress } = await runGateway({
      ...foreground,
      coordinator: location.coordinator,
      floatingAddress: flags.floatingAddress,
      httpsPort: flags.httpsPort,
      keyring,
      listen,
      https,
      http,
      accessLog: flags.accessLog,
      accessLogFile: flags.accessLogFile,
      domains: domain.map((each) => each.toLowerCase()),
      publicUrls: publicUrl,
      primary,
      workers: mayFork ? planWorkers(flags, location.keyFile) : undefined,
      keystone,
      region,
      dayMs: lifecycleDay,
      host,
      sessionTimeoutMs: sessionTimeout,
      version,
    });
    // Process metrics are global, so an embedded gateway does not collect them.
    if (http !== undefined || admin !== undefined) metrics.addProcessMetrics();
    if (primary !== undefined) return;
    const adminOptions = { ...foreground, ...location, keyring, https, metrics, logLevel };
    const adminUrl =
      admin && (await openAdminPort({ ...adminOptions, name: `gateway.${name}`, listen: admin }));
    const others = [
      ...(adminUrl === undefined ? [] : [`, admin API at ${adminUrl}`]),
      ...(httpAddress === undefined ? [] : [`, metrics at http://${httpAddress}`]),
    ];
    const scheme = https === undefined ? "http" : "https";
    announce(`gateway.${name}: listening on ${scheme}://${address}${others.join("")}\n`);
  });
}
