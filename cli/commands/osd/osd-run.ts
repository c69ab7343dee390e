/** `kelp osd run`: an OSD in the foreground. */
import { hostname } from "node:os";
import { type Command, InvalidArgumentError, Option } from "commander";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { nameOfKey } from "../../../cluster/config/config-names.ts";
import { readClusterKey } from "../../../cluster/coordination/key-file.ts";
import { formatAddress, parseAddress } from "../../../cluster/net/tcp.ts";
import { setGarbageLimit } from "../../../cluster/runtime/gc-tuning.ts";
import { LOG_LEVELS, type LogLevel } from "../../../cluster/runtime/pino-log.ts";
import { osdConfig } from "../../../osd/daemon/osd-config.ts";
import { directoryDisk } from "../../../osd/daemon/osd-disk.ts";
import { memoryShares, OSD_MEMORY_MIN } from "../../../osd/daemon/osd-memory.ts";
import {
  OSD_SESSION_TIMEOUT_MS,
  type RunningOsd,
  runOsd,
} from "../../../osd/daemon/osd-process.ts";
import { asWrongUsage } from "../../args/failure.ts";
import { osdOperand, sizeOperand } from "../../args/operand.ts";
import { parseDuration, parseLevel } from "../../args/option.ts";
import {
  COORDINATOR_VARIABLE,
  type CoordinatorFlags,
  KEY_FILE_VARIABLE,
  placeOf,
  takesCoordinator,
} from "../../connect/coordinator.ts";
import { runInForeground } from "../../connect/foreground.ts";
import { refuseLoopback } from "../../connect/loopback.ts";
import { DIRECTORY_VARIABLE } from "../../local-cluster/data-directory.ts";
import { formatBytes } from "../../output/amount.ts";

interface Flags extends CoordinatorFlags, Partial<Record<keyof typeof osdConfig, string>> {
  readonly dir: string;
  readonly listen: string;
  readonly heartbeatListen?: string;
  readonly advertise?: string;
  readonly http?: string;
  readonly host: string;
  readonly class?: string;
  readonly osd?: OsdId;
  readonly sessionTimeout: number;
  readonly memory?: number;
  readonly logLevel: LogLevel;
}

export function registerOsdRun(osd: Command, version: () => string): void {
  const run = takesCoordinator(
    osd.command("run").requiredOption("--dir <path>", "where its data is"),
  )
    .summary("run an OSD, which holds data")
    .description(
      "Runs an OSD in the foreground, with the data in a directory. An empty one joins the cluster by itself and gets an id. " +
        "Prints a line when it serves, and logs to standard error.",
    )
    .option(
      "--listen <address>",
      "where clients and other OSDs reach it; port 0: any that is free",
      "127.0.0.1:0",
    )
    .option("--heartbeat-listen <address>", "where it is asked whether it lives (any free port)")
    .option("--advertise <host>", "how others reach this host, if that is another address")
    .option("--http <address>", "where /metrics, /healthz, /readyz and /slow are")
    .option("--host <name>", "its host in the CRUSH map", hostname().split(".")[0])
    .option("--class <name>", "its device class: hdd, ssd, nvme or another")
    .option("--osd <osd>", "the id that an empty directory gets (the lowest free one)", osdOperand)
    .addOption(
      new Option("--session-timeout <duration>", "after which it counts as gone if it is")
        .argParser(parseDuration)
        .default(OSD_SESSION_TIMEOUT_MS, `${OSD_SESSION_TIMEOUT_MS / 1000}s`),
    )
    .option("--memory <size>", "aim at so much, as 200MiB (some 400 MiB when busy)", memoryOperand)
    .option("--log-level <level>", `how much to log: ${LOG_LEVELS.join(", ")}`, parseLevel, "info")
    .addHelpText(
      "after",
      "\nEvery setting of an OSD is a flag, too: kelp config ls explains them.",
    );
  for (const [key, { about }] of Object.entries(osdConfig)) {
    run.addOption(new Option(`--${nameOfKey(key)} <value>`, about).hideHelp());
  }
  run.action((flags: Flags) => runWith(flags, version()));
}

function memoryOperand(text: string): number {
  const bytes = sizeOperand(text);
  if (bytes >= OSD_MEMORY_MIN) return bytes;
  throw new InvalidArgumentError(`An OSD needs ${formatBytes(OSD_MEMORY_MIN)} at least.`);
}

async function runWith(flags: Flags, version: string): Promise<void> {
  const { dir, listen, advertise, http, host, sessionTimeout, logLevel } = flags;
  const place = placeOf({ ...flags, dir: undefined });
  const config = settingsOf(flags);
  const heartbeatListen = flags.heartbeatListen ?? formatAddress(parseAddress(listen).host, 0);
  if (advertise === undefined) {
    await refuseLoopback({ ...place, flag: "--listen", address: listen });
    await refuseLoopback({ ...place, flag: "--heartbeat-listen", address: heartbeatListen });
  }
  const key = await readClusterKey(place.keyFile);
  await runInForeground({ name: "osd", what: "the OSD", level: logLevel }, async (foreground) => {
    for (const warning of config.warnings) foreground.log.warn(warning);
    const memory = memoryShares(flags.memory);
    setGarbageLimit(memory);
    const osd = await runOsd({
      ...foreground,
      disk: directoryDisk(dir, memory),
      coordinator: place.coordinator,
      key,
      listen,
      heartbeatListen,
      advertise,
      http,
      host,
      deviceClass: flags.class ?? "",
      osd: flags.osd,
      sessionTimeoutMs: sessionTimeout,
      config,
      version,
    });
    process.stdout.write(`${servingLine(osd)}\n`);
  });
}

function servingLine({ osd, address, httpAddress }: RunningOsd): string {
  const http = httpAddress === undefined ? "" : `, http://${httpAddress}`;
  return `osd.${osd}: serves at ${address}${http}`;
}

function settingsOf(flags: Flags) {
  const given = Object.keys(osdConfig).flatMap((key) => {
    const text = flags[key as keyof typeof osdConfig];
    return text === undefined ? [] : [[nameOfKey(key), text] as const];
  });
  // What says where the cluster is, is no setting.
  const places = [COORDINATOR_VARIABLE, KEY_FILE_VARIABLE, DIRECTORY_VARIABLE];
  const environment = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !places.includes(name)),
  );
  try {
    return loadConfig(osdConfig, { flags: Object.fromEntries(given), environment });
  } catch (error) {
    throw asWrongUsage(error);
  }
}
