/** `kelp osd run`: runs an OSD in the foreground. */

import { realpath } from "node:fs/promises";
import { hostname } from "node:os";
import { resolve } from "node:path";
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { DIRECTORY_VARIABLE } from "../../../agent/layout/data-directory.ts";
import {
  COORDINATOR_TLS_VARIABLE,
  openKeyringAt,
  TLS_VARIABLE,
} from "../../../agent/layout/keyring.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import { errorWithHint, withUsageErrors } from "../../../cluster/base/operation-error.ts";
import { loadConfig } from "../../../cluster/config/config.ts";
import { keyToName } from "../../../cluster/config/config-reader.ts";
import { asUser, becomeUser } from "../../../cluster/kv/path-owner.ts";
import { describeDisk } from "../../../cluster/message/disk.ts";
import { formatAddress, parseAddress } from "../../../cluster/net/address.ts";
import { tuneGarbageCollector } from "../../../cluster/runtime/gc-tuning.ts";
import { osdConfig } from "../../../osd/config/osd-config.ts";
import { MIN_OSD_MEMORY, memoryBudget } from "../../../osd/config/osd-memory.ts";
import { findDiskOwner, readIdentity } from "../../../osd/daemon/data-directory.ts";
import { directoryDisk } from "../../../osd/daemon/directory-disk.ts";
import { runOsd } from "../../../osd/daemon/osd-process.ts";
import { OSD_SESSION_TIMEOUT_MS } from "../../../osd/daemon/start-osd.ts";
import { listDrives } from "../../../osd/store/block-devices.ts";
import { detectDeviceClass } from "../../../osd/store/device-class.ts";
import { parseOsd, parseSize } from "../../args/parsers.ts";
import type { FlagsOf } from "../../args/subcommand.ts";
import {
  addClusterOptions,
  COORDINATOR_VARIABLE,
  KEY_FILE_VARIABLE,
  resolveCluster,
} from "../../connect/coordinator.ts";
import {
  addDaemonOptions,
  type DaemonRunner,
  rejectLoopback,
  runInForeground,
} from "../../connect/foreground.ts";
import { CONNECT_TIMEOUT_VARIABLE } from "../../connect/zookeeper.ts";

type Flags = FlagsOf<typeof declareRun> & Partial<Record<keyof typeof osdConfig, string>>;

export function registerRun(osd: Command, version: string, runDaemon = runInForeground): void {
  const run = declareRun(osd);
  for (const [key, { about }] of Object.entries(osdConfig)) {
    run.addOption(new Option(`--${keyToName(key)} <value>`, about).hideHelp());
  }
  run.action((flags) => startOsd(flags, version, runDaemon));
}

function declareRun(osd: Command) {
  return addDaemonOptions(
    addClusterOptions(osd.command("run").requiredOption("--dir <path>", "OSD data directory")),
    OSD_SESSION_TIMEOUT_MS,
  )
    .summary("run an OSD")
    .description(
      "Run an OSD in the foreground. With an empty data directory, the OSD joins the " +
        "cluster and is assigned an ID. Prints one line when ready and logs to standard " +
        "error.",
    )
    .option(
      "--listen <address>",
      "address for clients and other OSDs; port 0 picks a free port",
      "127.0.0.1:0",
    )
    .option(
      "--heartbeat-listen <address>",
      "address for heartbeats (default: a free port on the --listen host)",
    )
    .option("--advertise <host>", "host name or IP address that other hosts use to reach this OSD")
    .option(
      "--http <address>",
      "serve /metrics, /healthz, /readyz, /status and /slow on this address",
    )
    .addOption(
      new Option("--host <name>", "host bucket in the CRUSH map").default(
        hostname().split(".")[0] ?? "",
        "this machine's host name",
      ),
    )
    .option(
      "--class <name>",
      'device class of an OSD that has none yet, or "none" (default: hdd or ssd, if detected)',
    )
    .option(
      "--metadata-dir <path>",
      "directory on an SSD for the journal and metadata; OSDs can share it",
    )
    .option(
      "--osd <osd>",
      "OSD ID for an empty directory (default: the lowest unused ID)",
      parseOsd,
    )
    .option("--existing", "fail if the directory is empty, e.g. because its disk is not mounted")
    .option(
      "--memory <size>",
      "memory target, e.g. 200MiB (default: about 400 MiB under load)",
      parseMemory,
    )
    .addHelpText("after", "\nEvery OSD setting is also accepted as an option; see kelp config ls.");
}

function parseMemory(text: string): number {
  const bytes = parseSize(text);
  if (bytes >= MIN_OSD_MEMORY) return bytes;
  throw new InvalidArgumentError(`An OSD needs at least ${formatBytes(MIN_OSD_MEMORY)}.`);
}

async function startOsd(flags: Flags, version: string, runDaemon: DaemonRunner): Promise<void> {
  const { dir, listen, advertise, http, host, sessionTimeout, logLevel } = flags;
  const owner = findDiskOwner(dir) ?? findDiskOwner(flags.metadataDir ?? dir);
  if (flags.existing && (await asUser(owner, () => readIdentity(dir))) === undefined) {
    const hint = "Mount its disk. To replace a lost disk, run kelp disk replace.";
    throw errorWithHint("FAILED", `${dir} holds no OSD`, hint);
  }
  const location = resolveCluster({ ...flags, dir: undefined });
  const config = loadSettings(flags);
  const heartbeatListen = flags.heartbeatListen ?? formatAddress(parseAddress(listen).host, 0);
  if (advertise === undefined) {
    await rejectLoopback({ ...location, flag: "--listen", address: listen });
    await rejectLoopback({ ...location, flag: "--heartbeat-listen", address: heartbeatListen });
  }
  const deviceClass = flags.class ?? (await detectDeviceClass(dir)) ?? "none";
  const path = await realpath(dir).catch(() => resolve(dir));
  // On Kubernetes, the machine's name is that of the pod.
  const name = `${hostname()}:${describeDisk({ path, drives: await listDrives(path) })}`;
  const keyring = await openKeyringAt(location);
  becomeUser(owner);
  await runDaemon(
    { name: "osd", label: "the OSD", level: logLevel },
    async (foreground, announce) => {
      for (const warning of config.warnings) foreground.log.warn(warning);
      const memory = memoryBudget(flags.memory);
      tuneGarbageCollector(memory);
      const osd = await runOsd({
        ...foreground,
        disk: { ...directoryDisk(dir, memory, flags.metadataDir), name },
        coordinator: location.coordinator,
        keyring,
        listen,
        heartbeatListen,
        advertise,
        http,
        host,
        deviceClass: deviceClass === "none" ? "" : deviceClass,
        osd: flags.osd,
        sessionTimeoutMs: sessionTimeout,
        config,
        version,
      });
      const httpUrl = osd.httpAddress === undefined ? "" : `, http://${osd.httpAddress}`;
      announce(`osd.${osd.osd}: listening on ${osd.address}${httpUrl}\n`);
    },
  );
}

function loadSettings(flags: Flags) {
  const settingFlags = Object.keys(osdConfig).flatMap((key) => {
    const text = flags[key as keyof typeof osdConfig];
    return text === undefined ? [] : [[keyToName(key), text] as const];
  });
  // These variables share the KELP_ prefix but are not OSD settings.
  const cliVariables = [
    COORDINATOR_VARIABLE,
    KEY_FILE_VARIABLE,
    DIRECTORY_VARIABLE,
    TLS_VARIABLE,
    COORDINATOR_TLS_VARIABLE,
    CONNECT_TIMEOUT_VARIABLE,
  ];
  const environment = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !cliVariables.includes(name)),
  );
  return withUsageErrors(() =>
    loadConfig(osdConfig, { flags: Object.fromEntries(settingFlags), environment }),
  );
}
