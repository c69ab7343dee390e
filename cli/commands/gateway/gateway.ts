/** `kelp gateway run` and `kelp gateway gc`. */

import { hostname } from "node:os";
import { type Command, Option } from "commander";
import { readClusterKey } from "../../../cluster/coordination/key-file.ts";
import { setGarbageLimit } from "../../../cluster/runtime/gc-tuning.ts";
import { LOG_LEVELS, type LogLevel } from "../../../cluster/runtime/pino-log.ts";
import { GATEWAY_SESSION_TIMEOUT_MS, runGateway } from "../../../gateway/daemon/gateway-process.ts";
import { type PublicUrl, parsePublicUrl } from "../../../gateway/s3/protocol/public-url.ts";
import { EXIT_CODE } from "../../args/exit-code.ts";
import { CommandError } from "../../args/failure.ts";
import { countOperand } from "../../args/operand.ts";
import { parseDuration, parseLevel } from "../../args/option.ts";
import { subcommand } from "../../args/subcommand.ts";
import { type CoordinatorFlags, placeOf, takesCoordinator } from "../../connect/coordinator.ts";
import { runInForeground } from "../../connect/foreground.ts";
import { type OsdFlags, takesOsds, withOsds } from "../../connect/osd-access.ts";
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
    .summary("run an S3 gateway")
    .description("Serves objects over HTTP, as S3 does.");
  takesCoordinator(gateway.command("run"))
    .summary("run an S3 gateway")
    .description(
      "Runs an S3 gateway in the foreground. Any number can run on one cluster. Prints a line when it serves, and logs to standard error.",
    )
    .option(
      "--listen <address>",
      "where clients reach it; port 0: any that is free",
      "127.0.0.1:9000",
    )
    .addOption(
      new Option(
        "--admin [address]",
        `serve the admin API, at ${ADMIN_ADDRESS} if not said`,
      ).preset(ADMIN_ADDRESS),
    )
    .option("--http <address>", "where /metrics, /healthz and /readyz are")
    .addOption(
      new Option(
        "--domain <names...>",
        "buckets of these can be named by the host: bucket.domain",
      ).default([], "none"),
    )
    .addOption(
      new Option("--public-url <urls...>", "under which clients reach it through proxies")
        .argParser(addPublicUrl)
        .default([], "none"),
    )
    .option("--region <name>", "as clients are told", "us-east-1")
    .option("--workers <count>", "processes behind the port, for more cores", countOperand, 1)
    .addOption(
      new Option("--lifecycle-day <duration>", "how long a day of lifecycle rules is, for tests")
        .argParser(parseDuration)
        .default(DAY_MS, "24h"),
    )
    .addOption(
      new Option("--session-timeout <duration>", "after which it counts as gone if it is")
        .argParser(parseDuration)
        .default(GATEWAY_SESSION_TIMEOUT_MS, `${GATEWAY_SESSION_TIMEOUT_MS / 1000}s`),
    )
    .option("--log-level <level>", `how much to log: ${LOG_LEVELS.join(", ")}`, parseLevel, "info")
    .action((flags: Flags) => run(flags, program.version() ?? ""));
  takesOsds(subcommand(gateway, "gc", "collect deleted and overwritten S3 data"))
    .option("--now", "skip the 10-minute grace period for data that is not being read")
    .action((flags: OsdFlags & GcFlags) => withOsds(flags, (access) => runGc(access, flags)));
}

function addPublicUrl(text: string, urls: readonly PublicUrl[]): readonly PublicUrl[] {
  const url = parsePublicUrl(text);
  if (url !== undefined) return [...urls, url];
  const message = `"${text}" is no public URL; write one as https://s3.example.com`;
  throw new CommandError(EXIT_CODE.usage, message);
}

async function run(flags: Flags, version: string): Promise<void> {
  const { listen, admin, http, domain, publicUrl, region, workers, lifecycleDay } = flags;
  const { sessionTimeout, logLevel } = flags;
  if (workers > 1 && http !== undefined) {
    const message = "--http shows what one process counts: start several gateways, not --workers";
    throw new CommandError(EXIT_CODE.usage, message);
  }
  const place = placeOf(flags);
  const key = await readClusterKey(place.keyFile);
  const about = { name: "gateway", what: "the gateway", level: logLevel };
  await runInForeground(about, async (foreground) => {
    if (workers > 1 && !isWorker()) {
      const lines = await startWorkers(workers, foreground);
      process.stdout.write(lines.join(""));
      return;
    }
    setGarbageLimit();
    const { name, address, adminAddress, httpAddress } = await runGateway({
      ...foreground,
      coordinator: place.coordinator,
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
    const line = `gateway.${name}: serves at http://${address}${others.join("")}\n`;
    if (isWorker()) reportReady(line, foreground);
    else process.stdout.write(line);
  });
}
