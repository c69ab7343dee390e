/** `kelp gateway run` and `kelp gateway gc`. */

import { hostname } from "node:os";
import { type Command, Option } from "commander";
import { readClusterKey } from "../../../cluster/coordination/key-file.ts";
import { tuneGarbageCollector } from "../../../cluster/runtime/gc-tuning.ts";
import { LOG_LEVELS, type LogLevel } from "../../../cluster/runtime/pino-log.ts";
import { GATEWAY_SESSION_TIMEOUT_MS, runGateway } from "../../../gateway/daemon/gateway-process.ts";
import { type PublicUrl, parsePublicUrl } from "../../../gateway/s3/protocol/request.ts";
import { CommandError, EXIT_CODE } from "../../args/errors.ts";
import { parseCount, parseDuration, parseLogLevel } from "../../args/parsers.ts";
import { subcommand } from "../../args/subcommand.ts";
import {
  addClusterOptions,
  type CoordinatorFlags,
  resolveCluster,
} from "../../connect/coordinator.ts";
import { runInForeground } from "../../connect/foreground.ts";
import { addOsdOptions, type OsdFlags, withOsds } from "../../connect/osd-access.ts";
import { type GcFlags, runGc } from "./gc.ts";
import { isWorker, reportReady, startWorkers } from "./workers.ts";

const DAY_MS = 86_400_000;
const ADMIN_ADDRESS = "127.0.0.1:9001";

interface Flags extends CoordinatorFlags {
  readonly listen: string;
  readonly admin?: string;
  readonly http?: string;
  readonly domain: readonly string[];
  readonly publicUrl: readonly PublicUrl[];
  readonly region: string;
  readonly workers: number;
  readonly lifecycleDay: number;
  readonly sessionTimeout: number;
  readonly logLevel: LogLevel;
}

export function registerGateway(program: Command): void {
  const gateway = program
    .command("gateway")
    .summary("run an S3 gateway or collect its garbage")
    .description("Run an S3 gateway, or collect deleted S3 data.");
  addClusterOptions(gateway.command("run"))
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
      new Option("--admin [address]", "serve the admin API on this address").preset(ADMIN_ADDRESS),
    )
    .option("--http <address>", "serve /metrics, /healthz and /readyz on this address")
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
    .option("--region <name>", "S3 region name", "us-east-1")
    .option("--workers <count>", "number of worker processes sharing the port", parseCount, 1)
    .addOption(
      new Option("--lifecycle-day <duration>", "length of a day in lifecycle rules, for testing")
        .argParser(parseDuration)
        .default(DAY_MS, "24h"),
    )
    .addOption(
      new Option("--session-timeout <duration>", "ZooKeeper session timeout")
        .argParser(parseDuration)
        .default(GATEWAY_SESSION_TIMEOUT_MS, `${GATEWAY_SESSION_TIMEOUT_MS / 1000}s`),
    )
    .option("--log-level <level>", `log level: ${LOG_LEVELS.join(", ")}`, parseLogLevel, "info")
    .action((flags: Flags) => run(flags, program.version() ?? ""));
  addOsdOptions(subcommand(gateway, "gc", "collect deleted and overwritten S3 data"))
    .option("--now", "skip the 10-minute grace period for data that is not being read")
    .action((flags: OsdFlags & GcFlags) => withOsds(flags, (access) => runGc(access, flags)));
}

function addPublicUrl(text: string, urls: readonly PublicUrl[]): readonly PublicUrl[] {
  const url = parsePublicUrl(text);
  if (url !== undefined) return [...urls, url];
  const message = `invalid public URL "${text}"; expected a URL such as https://s3.example.com`;
  throw new CommandError(EXIT_CODE.usage, message);
}

async function run(flags: Flags, version: string): Promise<void> {
  const { listen, admin, http, domain, publicUrl, region, workers, lifecycleDay } = flags;
  const { sessionTimeout, logLevel } = flags;
  if (workers > 1 && http !== undefined) {
    const message =
      "--http cannot be used with --workers because metrics are per process; run " +
      "several gateways instead";
    throw new CommandError(EXIT_CODE.usage, message);
  }
  const location = resolveCluster(flags);
  const key = await readClusterKey(location.keyFile);
  const daemon = { name: "gateway", label: "the gateway", level: logLevel };
  await runInForeground(daemon, async (foreground) => {
    if (workers > 1 && !isWorker()) {
      const lines = await startWorkers(workers, foreground);
      process.stdout.write(lines.join(""));
      return;
    }
    tuneGarbageCollector();
    const { name, address, adminAddress, httpAddress } = await runGateway({
      ...foreground,
      coordinator: location.coordinator,
      key,
      listen,
      admin,
      http,
      domains: domain.map((each) => each.toLowerCase()),
      publicUrls: publicUrl,
      region,
      dayMs: lifecycleDay,
      host: hostname().split(".")[0] ?? "",
      sessionTimeoutMs: sessionTimeout,
      version,
    });
    const others = [
      ...(adminAddress === undefined ? [] : [`, admin API at http://${adminAddress}`]),
      ...(httpAddress === undefined ? [] : [`, metrics at http://${httpAddress}`]),
    ];
    const line = `gateway.${name}: listening on http://${address}${others.join("")}\n`;
    if (isWorker()) reportReady(line, foreground);
    else process.stdout.write(line);
  });
}
