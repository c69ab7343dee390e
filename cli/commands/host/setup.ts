/** `kelp bootstrap` and `kelp join`: make this machine a host of a new or an existing cluster. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { type Command, InvalidArgumentError, Option } from "@commander-js/extra-typings";
import { runOperation } from "../../../admin/core/operation.ts";
import { listReminders } from "../../../admin/doctor/reminders.ts";
import { readDefaultHistory } from "../../../admin/s3/default-period.ts";
import { createJoinToken } from "../../../admin/security/credentials.ts";
import { listPools } from "../../../admin/view/pools.ts";
import { isDevicePath } from "../../../agent/devices/block-device.ts";
import { findManagedDisk } from "../../../agent/devices/mounts.ts";
import { DEFAULT_TOKEN_LIFETIME_MS } from "../../../agent/host/admission.ts";
import { installResealUnits } from "../../../agent/host/disk-keys.ts";
import { findServicePid } from "../../../agent/host/service.ts";
import {
  bootstrapHost,
  isSetupUnfinished,
  joinHost,
  markSetupFinished,
  type SetupOptions,
  waitForDaemons,
} from "../../../agent/host/setup.ts";
import {
  installUnit,
  mustUseSystemd,
  requirePersistent,
  requireSystemd,
  usesSystemdByDefault,
} from "../../../agent/host/systemd.ts";
import { endpointsOf, S3_PORT } from "../../../agent/layout/daemons.ts";
import {
  DEFAULT_HOST_DIRECTORY,
  HOST_DIRECTORY_HELP,
  resolveDirectory,
  withDirectoryErrors,
} from "../../../agent/layout/data-directory.ts";
import {
  type JoinedLayout,
  keyPath,
  listDataDisks,
  listDisks,
  osdsOf,
} from "../../../agent/layout/layout.ts";
import { listSystemDiskWarnings } from "../../../agent/layout/preflight.ts";
import { bootstrapCluster } from "../../../agent/local/bootstrap.ts";
import { createConnectionInfo } from "../../../agent/local/local-cluster.ts";
import { formatDuration } from "../../../cluster/base/format.ts";
import { usageError } from "../../../cluster/base/operation-error.ts";
import { recordDiskEncryption } from "../../../cluster/coordination/disk-encryption.ts";
import { DEFAULT_TOKEN_ROLES } from "../../../cluster/coordination/host-store.ts";
import {
  isHostAddress,
  type JoinToken,
  parseToken,
} from "../../../cluster/coordination/join-tokens.ts";
import { type ErasureProfile, formatProfile } from "../../../cluster/erasure/profile.ts";
import { isRoot } from "../../../cluster/kv/path-owner.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { GATEWAY_POOL_NAMES } from "../../../cluster/map/pool-info.ts";
import { isManagedPath } from "../../../cluster/message/disk.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { integerParser, parseErasure } from "../../args/parsers.ts";
import { addConfirmOption, type FlagsOf, optionGroup } from "../../args/subcommand.ts";
import { withContext } from "../../connect/controller.ts";
import { withSession } from "../../connect/coordinator.ts";
import { startService } from "../../connect/detached.ts";
import { print, printJson, terminalOptions, writeOut } from "../../output/output.ts";
import { DelayedProgress } from "../../output/progress.ts";
import { formatFields } from "../../output/table.ts";
import { hasDevices, notify } from "./devices.ts";
import { mountFirstDisks, mountJoiningDisks } from "./setup-devices.ts";
import { chooseProfile } from "./setup-layout.ts";

const START_TIMEOUT_MS = 120_000;
const TOKEN_VARIABLE = "KELP_TOKEN";

type SetupFlags = FlagsOf<typeof addSetupOptions>;

const addSetupOptions = optionGroup((command) =>
  addConfirmOption(command)
    .option("--disk <path...>", "blank devices or empty directories, one for each OSD")
    .option(
      "--metadata-disk <path>",
      "blank SSD, or empty directory on one, for the journals and metadata of these OSDs",
    )
    .option("--name <name>", "name of this host (default: its short host name)")
    .option("--port <port>", `S3 port (default: ${S3_PORT})`, integerParser(65_535))
    .option("--no-nbd", "run no block server for volumes")
    .option("--no-nfs", "run no NFS server for file systems")
    .option("--dir <path>", HOST_DIRECTORY_HELP)
    .option(
      "--systemd",
      "run as a systemd service that starts at boot (default: as root, from a package)",
    )
    .option("--no-systemd", "run in the background instead")
    .option("--json", "print the result as JSON"),
);

export function parseHostAddress(text: string): string {
  if (!isHostAddress(text)) throw new InvalidArgumentError("Expected an IP address of this host.");
  // The server compares it with the address of the connection, which is in canonical form.
  return text.includes(":") ? new URL(`http://[${text}]`).hostname.slice(1, -1) : text;
}

export function registerBootstrap(program: Command): void {
  addSetupOptions(program.command("bootstrap"))
    .summary("create a cluster with this machine as its first host")
    .description(
      "Create a cluster with this machine as its first host. Starts a monitor, an OSD for " +
        "each disk, and S3, block and NFS servers in the background. Prints S3 keys and the " +
        "kelp join command for the other hosts. If it is interrupted, run it again. Once it " +
        "has finished, repeating it only starts stopped daemons, and prints no keys or token.",
    )
    .requiredOption(
      "--address <ip>",
      "address at which other hosts reach this one",
      parseHostAddress,
    )
    .option(
      "--erasure <k+m>",
      "erasure-code objects and files; needs K+M disks once all hosts have joined (default: ask on a terminal, or use replicas)",
      parseErasure,
    )
    .option(
      "--encrypt <key-file>",
      "encrypt all devices; the cluster key is this saved file from kelp auth create-key",
    )
    .option("--coordinator <list>", "use an existing ZooKeeper: host:port,host:port/path")
    .option("--coordinator-tls <file>", 'CA certificate of that ZooKeeper, or "off" for plaintext')
    .action(async (flags) => {
      let erasure: ErasureProfile | undefined;
      const host = await startHost(flags, async (directory) => {
        const options = { ...flags, directory, notify, withSession };
        // A confirmation runs this action again, so the question about the layout comes after it.
        const mounted = { ...options, ...(await mountFirstDisks(options)) };
        erasure = await chooseProfile(mounted);
        return await bootstrapHost({ ...mounted, erasure });
      });
      const { directory, layout } = host;
      const profile = erasure;
      if (profile)
        await withContext({ dir: directory }, async (context) =>
          requireProfile(await context.map(), profile),
        );
      if (host.isRepeated) return await printRepeat(host, flags);
      await printSummary(directory, layout, { ...flags, erasure });
      await markSetupFinished(directory);
    });
}

export function registerJoin(program: Command): void {
  addSetupOptions(program.command("join"))
    .summary("add this machine to a cluster")
    .description(
      "Add this machine to a cluster that kelp bootstrap created, and start its daemons in " +
        "the background. The token decides which daemons it runs. If it is interrupted, run " +
        "it again. With a token from kelp host replace, this machine takes that host's " +
        "place, and --disk lists its surviving disks and any empty ones.",
    )
    .argument("[token]", `from kelp bootstrap or kelp host add (default: $${TOKEN_VARIABLE})`)
    .option("--force", "when replacing a host: accept small disks and plain directories")
    .option("--token-file <path>", "read the token from a file")
    .addOption(
      new Option(
        "--witness",
        "run only a monitor, as the tie-breaker between two storage hosts",
      ).conflicts(["disk", "metadataDisk", "port"]),
    )
    .option(
      "--address <ip>",
      "address of this host (default: the one that routes to the cluster)",
      parseHostAddress,
    )
    .action(async (text, flags) => {
      const token = await readToken(text, flags.tokenFile);
      const setUp = token.host
        ? (await import("../../../agent/host/rejoin.ts")).rejoinHost
        : joinHost;
      const host = await startHost(
        flags,
        async (directory) => {
          const options = { ...flags, directory, notify };
          const disks = await mountJoiningDisks(token, options);
          // The daemons inherit the environment. A confirmation above runs this action again.
          delete process.env[TOKEN_VARIABLE];
          return await setUp(token, { ...options, ...disks });
        },
        { isRejoin: token.host !== undefined },
      );
      if (host.isRepeated) return await printRepeat(host, flags);
      const { layout } = host;
      await print(flags, describeHost(host), ({ name, address }, { paint }) => [
        `${paint("good", "Joined")} as ${name} after ${formatDuration(performance.now())}.\n`,
        ...formatFields([
          ["  address", address],
          ...osdsOf(layout).map(({ name, disk = "" }) => [`  ${name}`, disk] as const),
          ...Object.entries(endpointsOf(layout)).flatMap(([kind, url]) =>
            url ? [[`  ${kind.toUpperCase()}`, url] as const] : [],
          ),
        ]),
        `\n${describeRestart(flags)}\n`,
      ]);
      await markSetupFinished(host.directory);
    });
}

interface StartedHost {
  readonly directory: string;
  readonly layout: JoinedLayout;
  /** True if an earlier run has finished the setup. */
  readonly isRepeated: boolean;
  /** False if the setup is repeated, and its daemons were running as requested. */
  readonly changed: boolean;
}

function describeHost({ layout, changed }: StartedHost) {
  const { member, address, daemons } = layout;
  return { changed, name: member.name, address, daemons, ...endpointsOf(layout) };
}

function printRepeat(host: StartedHost, flags: SetupFlags): Promise<void> {
  const outcome = host.changed ? describeRestart(flags) : "Nothing was changed.";
  return print(flags, describeHost(host), ({ name }) => [
    `${name} is already set up. ${outcome}\n`,
    "To get a token for another host, run: kelp host add\n",
  ]);
}

async function readToken(argument: string | undefined, tokenFile?: string): Promise<JoinToken> {
  const fromEnvironment = process.env[TOKEN_VARIABLE];
  if (argument !== undefined && tokenFile !== undefined) {
    throw usageError("give either a token or --token-file");
  }
  const fromFile =
    tokenFile && (await withDirectoryErrors(tokenFile, () => readFile(tokenFile, "utf8")));
  const text = argument ?? fromFile ?? fromEnvironment;
  if (!text)
    throw usageError(`no token; pass it before --disk, or use --token-file or ${TOKEN_VARIABLE}`);
  const token = parseToken(text.trim());
  if (token !== undefined) return token;
  throw usageError("the token is malformed; copy all of it, or run kelp host add for another");
}

/**
 * Sets the host up, starts its daemons unless they are running, and waits until they are ready. The
 * caller then calls `markSetupFinished`.
 */
export async function startHost(
  flags: Pick<SetupOptions, "disk" | "metadataDisk"> & {
    dir?: string | undefined;
    systemd?: boolean;
  },
  setUp: (directory: string) => Promise<JoinedLayout>,
  { isRejoin = false } = {},
): Promise<StartedHost> {
  const directory = resolveDirectory(flags.dir, DEFAULT_HOST_DIRECTORY);
  flags.systemd ??= usesSystemdByDefault(directory);
  if (flags.systemd) {
    const disks = [...(flags.disk ?? []), flags.metadataDisk];
    await requirePersistent([directory, ...disks.filter((path) => !isDevicePath(path ?? ""))]);
    requireSystemd();
  } else if (mustUseSystemd(directory))
    throw usageError("this host runs as kelp.service; omit --no-systemd");
  const layout = await withDirectoryErrors(directory, () => setUp(directory));
  for (const warning of await listSystemDiskWarnings(listDataDisks(layout))) notify(warning);
  if (isRoot() && listDisks(layout).some(isManagedPath))
    await installResealUnits(directory, layout.member.name);
  const isRepeated = !isSetupUnfinished(directory);
  if (!isRepeated) notify(`starting the daemons of ${layout.member.name}`);
  const hasStarted = await (flags.systemd
    ? installUnit(directory, layout)
    : ensureService(directory));
  const hint = `The daemons keep trying. Their logs are in ${join(directory, "log")}.`;
  const wait = { timeoutMs: START_TIMEOUT_MS, hint, progress: new DelayedProgress() };
  // After a disaster recovery, the servers may need data from hosts that have yet to rejoin.
  await waitForDaemons(directory, isRejoin ? { ...layout, daemons: osdsOf(layout) } : layout, wait);
  return { directory, layout, isRepeated, changed: !isRepeated || hasStarted };
}

/** Returns false if the daemons were already running. */
async function ensureService(directory: string): Promise<boolean> {
  if ((await findServicePid(directory)) !== undefined) return false;
  await startService(directory);
  return true;
}

/** A repeated bootstrap keeps the pool of the first run. */
function requireProfile(map: OsdMap, profile: ErasureProfile): void {
  const pool = listPools(map).find(({ name }) => name === GATEWAY_POOL_NAMES.data);
  const current = pool?.erasure ? formatProfile(pool.erasure) : "replicas";
  if (pool === undefined || current === formatProfile(profile)) return;
  throw usageError(
    `pool ${pool.name} already uses ${current}; omit --erasure, and convert the data with kelp plan`,
  );
}

function describeRequirements({ k, m }: ErasureProfile): string[] {
  const hostsFor = (spareCount: number) => `needs ${Math.ceil((k + m) / spareCount)} hosts`;
  return [
    `Objects and files use erasure coding ${formatProfile({ k, m })}, and spread out as hosts join. That`,
    `needs ${k + m} disks; uploads over 16 KiB fail while there are fewer than ${k + 1}.`,
    `  reading with one host down  ${hostsFor(m)}`,
    `  writing with one host down  ${m > 1 ? hostsFor(m - 1) : "is not possible, nor with one disk down"}`,
    "",
  ];
}

async function printSummary(
  directory: string,
  layout: JoinedLayout,
  flags: SetupFlags & { readonly erasure: ErasureProfile | undefined },
) {
  const summary = await withContext({ dir: directory }, async (context) => {
    const { session } = context;
    const { client, keyring } = session;
    const key = await bootstrapCluster(client, {
      id: layout.cluster,
      keyring,
      random: REAL_MACHINE,
    });
    // An interrupted bootstrap may be repeated without --encrypt.
    if (listDisks(layout).some((path) => findManagedDisk(path)?.sealedTo))
      await recordDiskEncryption(client);
    const { token, id: tokenId } = await runOperation(context, createJoinToken, {
      roles: ["monitor", ...DEFAULT_TOKEN_ROLES],
      uses: 2,
      lifetimeMs: DEFAULT_TOKEN_LIFETIME_MS,
    });
    const reminders = await runOperation(context, listReminders, {});
    const info = await createConnectionInfo(session, directory, layout, key);
    const historyMs = (await readDefaultHistory(context)) ?? 0;
    return { changed: true, ...info, token, tokenId, reminders, historyMs };
  });
  if (flags.json === true) return await printJson(summary);
  const { paint } = terminalOptions();
  const { s3, nbd, nfs, caFile, dashboard, token, historyMs } = summary;
  const history = `${formatDuration(historyMs)}; deleted data stays restorable, and uses space`;
  const lines = [
    `${paint("good", "Ready")} after ${formatDuration(performance.now())}.`,
    `  S3          ${paint("strong", s3.endpoint)}`,
    `  access key  ${s3.accessKey}`,
    `  secret key  ${s3.secretKey}`,
    ...(nbd ? [`  NBD         ${nbd}`] : []),
    ...(nfs ? [`  NFS         ${nfs}`] : []),
    `  CA          ${caFile}`,
    `  cluster key ${keyPath(directory)}`,
    `  history     ${historyMs > 0 ? history : "off"}`,
    "",
    "Open the dashboard. The link works once; kelp dashboard prints another.",
    `  ${dashboard}`,
    "",
    ...(flags.erasure ? describeRequirements(flags.erasure) : []),
    "To survive the loss of a host, run this on two more. Keep the token secret:",
    "it yields the cluster key. It works for two hosts, within 24 hours.",
    `  ${paint("strong", `kelp join ${token} --disk ${hasDevices(flags) ? "/dev/NAME" : "DIR"}${flags.systemd ? " --systemd" : ""}`)}`,
    "",
    ...summary.reminders.map(({ text, command }) => `${text}: ${paint("strong", command)}`),
    "To give clients one name and address for all hosts, use kelp endpoint set.",
    describeRestart(flags),
  ];
  await writeOut(process.stdout, [`${lines.join("\n")}\n`]);
}

function describeRestart({ systemd, dir }: SetupFlags): string {
  if (systemd) return "The daemons run as kelp.service, and start at boot.";
  const option = dir === undefined ? "" : ` --dir ${dir}`;
  return `The daemons run in the background. After a reboot: kelp agent --detach${option}`;
}
