/**
 * `--systemd`: writes and installs the units that run a host's daemons in sandboxes.
 *
 * kelp.service ("the service") runs the agent, the monitor and the OSDs as the user kelp. Each
 * server (gateway, block or NFS), the keeper of the floating address and the disk helper has its
 * own socket-activated unit. Servers and the keeper also have their own users.
 *
 * Root installs the units, but the user kelp can write the layout (host.json). Treat the layout as
 * untrusted input (invariant N18).
 */
import { type SpawnSyncOptions, spawnSync } from "node:child_process";
import { constants, existsSync, readFileSync } from "node:fs";
import { lstat, open, readdir, realpath } from "node:fs/promises";
import { isIPv6 } from "node:net";
import { dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { errorWithHint, usageError } from "../../cluster/base/operation-error.ts";
import { SERVICE_ROLES, type ServiceRole } from "../../cluster/coordination/paths.ts";
import { WORLD_READABLE, writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import { HTTPS_PORT } from "../../cluster/net/tcp.ts";
import { locateInstalledFile } from "../../cluster/runtime/installation.ts";
import { IDENTITY_FILE } from "../../osd/daemon/data-directory.ts";
import { findMount } from "../../osd/store/block-devices.ts";
import { isMetadataName } from "../../osd/store/metadata-device.ts";
import { CLEANUP_FILE, KEEPER_NAME, KEEPER_SOCKET } from "../address/keeper-client.ts";
import { runTool } from "../devices/block-device.ts";
import { DISK_HELPER_SOCKET } from "../disks/helper.ts";
import { portOf } from "../layout/daemons.ts";
import { withDirectoryErrors } from "../layout/data-directory.ts";
import { kindOf, type Layout, layoutPath, listDisks, parseLayout } from "../layout/layout.ts";
import { holdsOnlyMetadata } from "../layout/preflight.ts";
import { runnerSocketOf } from "./isolated-server.ts";
import { findServicePid, kelpProgram, SERVICE_STOP_TIMEOUT_MS } from "./service.ts";

const UNIT = "kelp.service";
/** Begins the last line of UNIT, which records the layout that root has installed. */
const LAYOUT_COMMENT = "\n# Layout: ";
const DASHBOARD_UNIT = "kelp.socket";
export const UNIT_DIRECTORY = "/etc/systemd/system";
export const USER = "kelp";
/** Names the user and the units of a server. */
const serverNameOf = (role: ServiceRole): string => `kelp-${role}`;
const SERVER_USERS = SERVICE_ROLES.map(serverNameOf);
const DISK_HELPER = "kelp-disk";
/**
 * The service's sandbox makes these directories read-only, so a disk below them must be listed in
 * ReadWritePaths. Disks elsewhere can come and go while the service runs.
 */
const PROTECTED_PATH = /^\/(?:usr|boot|efi|etc|home|root)\//;
/** The sandbox replaces these with private directories, which systemd deletes when it stops. */
const PRIVATE_PATH = /^\/(?:tmp|var\/tmp|dev)(?:\/|$)/;
const MEMORY_FILE_SYSTEMS = ["tmpfs", "ramfs"];
const NOBODY = 65_534;
const FIRST_UNPRIVILEGED_PORT = 1_024;

const canManageUnits = () => process.getuid?.() === 0 && existsSync("/run/systemd/system");

/** Whether kelp.service is installed, and runs the host in `directory`. */
export const hasUnit = (directory: string) => readInstalledUnit()?.directory === directory;

/**
 * Whether this process must start the daemons through systemd. If it started them itself, they
 * would run as root, outside their sandbox.
 */
export function mustUseSystemd(directory: string): boolean {
  return canManageUnits() && hasUnit(directory);
}

/**
 * Whether --systemd is implied. It is for root, if the installed unit belongs to `directory`, or if
 * there is no unit and Kelp runs from a package with its own Node.
 */
export function usesSystemdByDefault(directory: string): boolean {
  const bundledNode = fileURLToPath(locateInstalledFile("libexec/node"));
  if (readInstalledUnit() !== undefined) return mustUseSystemd(directory);
  return canManageUnits() && process.execPath === bundledNode;
}

function readInstalledUnit(): { text: string; directory: string } | undefined {
  const path = join(UNIT_DIRECTORY, UNIT);
  const text = existsSync(path) ? readFileSync(path, "utf8") : "";
  // The unit names its host directory in the path of host.json. See `formatUnit`.
  const layout = /^ConditionPathExists=(.+)$/m.exec(text)?.[1]?.replaceAll("%%", "%");
  return layout === undefined ? undefined : { text, directory: dirname(layout) };
}

/** Rewrites the units after an upgrade, if they run this installation. Restarts nothing. */
export async function refreshUnits(): Promise<void> {
  const unit = readInstalledUnit();
  if (!unit?.text.includes(`\nExecStart=${formatCommand(kelpProgram())} `)) return;
  // Use the copy of the layout that root stored in the unit. The service can write host.json, so an
  // unattended upgrade must not derive privileges from that file.
  const parsed = parseLayout(unit.text.split(LAYOUT_COMMENT)[1] ?? "");
  if (parsed.type !== "valid")
    throw usageError(`cannot use the layout in ${UNIT}: ${parsed.reason}`);
  await writeUnits(unit.directory, parsed.layout);
  // This starts any new units that the running service wants.
  if (isServiceActive()) startUnit();
}

export const startUnit = () => runTool(["systemctl", "start", UNIT]);
export const stopUnit = () => runTool(["systemctl", "stop", UNIT]);
const isServiceActive = () => tryRun(["systemctl", "is-active", "--quiet", UNIT]) === undefined;

/** Throws if the unit could not be installed or would not start. */
export function requireSystemd(): void {
  if (process.getuid?.() !== 0)
    throw usageError("--systemd needs root; run this command with sudo");
  if (tryRun(["systemctl", "show", "--property=Version"]) !== undefined) {
    throw usageError("systemd is not running on this host; omit --systemd");
  }
  const program = kelpProgram();
  // The service user may not exist yet, so test the program as the user nobody.
  const failure = tryRun([...program, "--version"], { uid: NOBODY, gid: NOBODY, cwd: "/" });
  if (failure === undefined) return;
  const hint = "Install Node and Kelp where all users can read them, such as in /opt.";
  throw errorWithHint("INVALID", `the user ${USER} could not run ${program.join(" ")}`, hint);
}

/** Throws if the service would lose the contents of a directory (invariant N22). */
export async function requirePersistent(paths: readonly (string | undefined)[]): Promise<void> {
  for (const path of paths.filter((each) => each !== undefined)) {
    const real = await resolveExisting(resolve(path));
    const { type = "", source = "" } = (await findMount(real)) ?? {};
    const isInMemory = MEMORY_FILE_SYSTEMS.includes(type) || /^\/dev\/z?ram\d/.test(source);
    const isPrivate = PRIVATE_PATH.test(real) || PRIVATE_PATH.test(resolve(path));
    if (!isInMemory && !isPrivate) continue;
    const cause = isInMemory ? "a reboot" : `a restart of ${UNIT}`;
    throw usageError(`cannot use ${path}: ${cause} would erase it; use a disk mounted below /mnt`);
  }
}

/** Returns the real path of the directory, or of its nearest parent that exists. */
function resolveExisting(path: string): Promise<string> {
  return realpath(path).catch(() => resolveExisting(dirname(path)));
}

/**
 * Installs or updates the units. Unless the service is running, also gives the host's directory and
 * disks to the user kelp, and starts the service. Returns false if it was running with these units.
 */
export async function installUnit(directory: string, layout: Layout): Promise<boolean> {
  await requirePersistent([directory, ...listDisks(layout)]);
  const isActive = isServiceActive();
  if (!isActive && (await findServicePid(directory)) !== undefined) {
    throw usageError("the daemons are running outside systemd; stop them with kelp down first");
  }
  const hasNewUnits = await writeUnits(directory, layout);
  if (!isActive) {
    const handOver = (path: string) => runTool(["chown", "-R", "--", `${USER}:`, path]);
    handOver(directory);
    for await (const disk of openOsdDisks(layout)) handOver(disk);
  }
  runTool(["systemctl", "enable", "--now", UNIT]);
  return hasNewUnits || !isActive;
}

/** Creates the units and their users. Returns false if every unit already had its settings. */
async function writeUnits(directory: string, layout: Layout): Promise<boolean> {
  const unit = formatUnit(kelpProgram(), directory, layout);
  const units = new Map([
    ...SERVICE_ROLES.flatMap((role) => formatServerUnits(role, directory, layout)),
    ...formatDashboardUnits(layout),
    ...formatDiskHelperUnits(),
    ...(layout.member?.hasClusterKey ? formatKeeperUnits() : []),
    [UNIT, `${unit}${LAYOUT_COMMENT}${JSON.stringify(layout)}\n`],
  ]);
  for (const user of [USER, KEEPER_NAME, ...SERVER_USERS]) {
    const exists = tryRun(["id", user]) === undefined;
    if (exists) continue;
    const account = ["--home-dir", directory, "--shell", "/usr/sbin/nologin", user];
    runTool(["useradd", "--system", "--user-group", "--no-create-home", ...account]);
  }
  const isChanged = [...units].some(([name, text]) => !hasSettings(name, text));
  for (const [name, text] of units) {
    const path = join(UNIT_DIRECTORY, name);
    await withDirectoryErrors(path, () => writeDurableFile(path, text, { mode: WORLD_READABLE }));
  }
  runTool(["systemctl", "daemon-reload"]);
  return isChanged;
}

/** Ignores the copy of the layout, which also differs after a change of the monitors. */
function hasSettings(name: string, text: string): boolean {
  const path = join(UNIT_DIRECTORY, name);
  const settingsOf = (unit: string) => unit.split(LAYOUT_COMMENT)[0];
  return existsSync(path) && settingsOf(readFileSync(path, "utf8")) === settingsOf(text);
}

/**
 * Yields a path for each disk in the layout that really holds an OSD's data or metadata. The
 * service can write host.json, so root must not give it a directory only because it is listed.
 *
 * Each path leads through the descriptor that was checked, so no symbolic link can redirect it. It
 * is valid only until the next iteration.
 */
export async function* openOsdDisks(layout: Layout): AsyncGenerator<string> {
  for (const disk of listDisks(layout)) {
    // A missing or failed disk must not keep the other daemons from starting.
    const handle = await open(disk, constants.O_DIRECTORY).catch(() => undefined);
    if (handle === undefined) continue;
    try {
      const path = `/proc/${process.pid}/fd/${handle.fd}/.`;
      if (await holdsOsd(path).catch(() => false)) yield path;
    } finally {
      await handle.close();
    }
  }
}

async function holdsOsd(path: string): Promise<boolean> {
  const names = await readdir(path);
  const metadataName = holdsOnlyMetadata(names) ? names.find(isMetadataName) : undefined;
  const marker = metadataName ?? IDENTITY_FILE;
  if (!names.includes(marker)) return false;
  const directory = await lstat(path);
  if ((directory.mode & constants.S_IWOTH) === 0) return true;
  // In a world-writable directory such as /dev/shm, the service could have planted the marker.
  // Accept it only if it belongs to root or to the directory's owner.
  const { uid } = await lstat(join(path, marker));
  return uid === 0 || uid === directory.uid;
}

/** Returns the text of kelp.service. `readInstalledUnit` and `refreshUnits` parse parts of it. */
export function formatUnit(
  program: readonly string[],
  directory: string,
  { daemons, ports, member }: Layout,
): string {
  const command = [...program, "agent", "--dir", directory, "--isolate-servers"];
  const disks = listDisks({ daemons }).filter((disk) => PROTECTED_PATH.test(disk));
  // The prefix "-" lets the service start although a disk is missing.
  const writable = [directory, ...disks.map((disk) => `-${disk}`)];
  const helpers = member?.hasClusterKey ? [DISK_HELPER, KEEPER_NAME] : [DISK_HELPER];
  const sockets = [...SERVER_USERS, ...helpers].map((name) => `${name}.socket`).join(" ");
  return `# Generated by kelp --systemd. Make changes with systemctl edit ${UNIT}.
[Unit]
Description=Kelp object store
Wants=network-online.target ${sockets}
After=network-online.target local-fs.target time-sync.target ${sockets}
ConditionPathExists=${layoutPath(directory).replaceAll("%", "%%")}
# Removing the package keeps this unit.
AssertFileIsExecutable=${program[0]?.replaceAll("%", "%%")}
${formatDashboardDependency(member)}
[Service]
ExecStart=${formatCommand(command)}
User=${USER}
Restart=on-failure
RestartSec=2
# The agent sets the status line if the host has lost its address.
NotifyAccess=all
# The main process stops the daemons in order.
KillMode=mixed
TimeoutStopSec=${SERVICE_STOP_TIMEOUT_MS / 1_000 + 10}
# Kelp restarts a daemon that the kernel has killed.
OOMPolicy=continue
ReadWritePaths=${writable.map(quote).join(" ")}
# ProtectSystem=full keeps a disk writable that is mounted after the service has started.
${formatSandbox(capabilityForPorts(Object.values(ports)), { ProtectSystem: "full" })}

[Install]
WantedBy=multi-user.target
`;
}

/**
 * Returns the socket unit of the dashboard's port. systemd holds that port for as long as the
 * service or any server runs, so that a server cannot take it (invariant N8).
 *
 * Every host with the cluster key gets the unit, because it may get a monitor later. The socket
 * binds the wildcard address, which also covers a floating address.
 */
export function formatDashboardUnits(layout: Layout): [name: string, text: string][] {
  const { member } = layout;
  if (!member?.hasClusterKey) return [];
  const daemon = member.externalTls ? `controller.${member.name}` : `mon.${member.id}`;
  const wildcard = isIPv6(layout.address) ? "::" : "0.0.0.0";
  const socket = `# Generated by kelp --systemd.
[Unit]
Description=Kelp dashboard port
StopWhenUnneeded=yes

[Socket]
ListenStream=${formatAddress(wildcard, portOf(layout, `${daemon} dashboard`))}
# Connections that are waiting when ${UNIT} stops must not start it again.
FlushPending=yes
`;
  return [[DASHBOARD_UNIT, socket]];
}

function formatDashboardDependency(member: Layout["member"]): string {
  return member?.hasClusterKey ? `BindsTo=${DASHBOARD_UNIT}\nAfter=${DASHBOARD_UNIT}\n` : "";
}

/** Returns the units of address/keeper.ts. They exist in advance, so setting an address needs no root. */
export function formatKeeperUnits(): [name: string, text: string][] {
  // Gratuitous ARP needs packet sockets.
  const families = `${SANDBOX.RestrictAddressFamilies} AF_PACKET`;
  const service = `# Generated by kelp --systemd. Make changes with systemctl edit ${KEEPER_NAME}.service.
[Unit]
Description=Kelp floating address
After=network.target
Before=${UNIT}
StopPropagatedFrom=${UNIT}
StartLimitIntervalSec=0

[Service]
ExecStart=${formatCommand([...kelpProgram(), "agent", "--address-keeper", `/run/${KEEPER_NAME}`])}
# Removes the address if keepalived was killed together with its keeper.
ExecStopPost=-find /run/${KEEPER_NAME} -name ${CLEANUP_FILE} -exec ip -batch {} +
User=${KEEPER_NAME}
RuntimeDirectory=${KEEPER_NAME}
RuntimeDirectoryMode=0700
KillMode=mixed
TimeoutStopSec=5
# A hung keeper could not end its lease.
WatchdogSec=20
WatchdogSignal=SIGKILL
NotifyAccess=all
${formatSandbox("CAP_NET_ADMIN CAP_NET_RAW", { RestrictAddressFamilies: families })}
ReadWritePaths=-/proc/sys/net/ipv4/ip_nonlocal_bind -/proc/sys/net/ipv6/ip_nonlocal_bind
ReadWritePaths=-/proc/sys/net/ipv4/conf/all/promote_secondaries
`;
  return [
    [`${KEEPER_NAME}.socket`, formatPrivateSocket("floating address requests", KEEPER_SOCKET)],
    [`${KEEPER_NAME}.service`, service],
  ];
}

/** Returns the units of isolated-server.ts. Every role has them, so that adding one needs no root. */
export function formatServerUnits(
  role: ServiceRole,
  directory: string,
  { ports, member }: Layout,
): [name: string, text: string][] {
  if (directory.includes(":"))
    throw usageError(`--systemd needs a --dir without ":", got ${directory}`);
  const name = serverNameOf(role);
  const ownPorts = Object.entries(ports)
    .filter(([listener]) => kindOf(listener) === role)
    .map(([, port]) => port);
  // A gateway may need port 443 later, so its unit always has the capability to bind low ports. If
  // none of its own ports needs that, the runner withholds it until the endpoint uses port 443.
  const isOnDemand = role === "gateway" && capabilityForPorts(ownPorts) === "";
  // The server could start the runner's inspector with SIGUSR1, and take over the runner. This
  // option keeps the inspector from publishing its URL over HTTP.
  const program = kelpProgram().toSpliced(1, 0, "--inspect-publish-uid=stderr");
  const service = `# Generated by kelp --systemd. Make changes with systemctl edit ${name}@.service.
[Unit]
Description=Kelp ${role} server
# ${UNIT} stops its servers itself. Afterwards, systemd ends any that have ignored it.
Before=${UNIT}
StopPropagatedFrom=${UNIT}
CollectMode=inactive-or-failed
${formatDashboardDependency(member)}
[Service]
ExecStart=${formatCommand([...program, "agent", "--runner"])}
Environment=KELP_CAPABILITY_ON_DEMAND=${isOnDemand}
User=${name}
StandardInput=socket
StandardError=journal
KillMode=mixed
# A runner that ignores SIGTERM delays the release of the dashboard's port.
TimeoutStopSec=2
OOMPolicy=continue
TemporaryFileSystem=${quote(`${directory}:mode=0777,size=16M`)}
LogsDirectory=${name}
BindPaths=/var/log/${name}:${quote(join(directory, "log"))}
${formatSandbox(capabilityForPorts(isOnDemand ? [HTTPS_PORT] : ownPorts))}
`;
  return [
    [`${name}.socket`, formatPrivateSocket(`${role} launcher`, runnerSocketOf(role), "Accept=yes")],
    [`${name}@.service`, service],
  ];
}

/** Returns the units of ../disks/helper.ts, which runs as root with only a few capabilities. */
function formatDiskHelperUnits(): [name: string, text: string][] {
  // smartctl needs CAP_SYS_RAWIO for SATA and SAS, and CAP_SYS_ADMIN for NVMe.
  const sandbox = formatSandbox("CAP_CHOWN CAP_SYS_RAWIO CAP_SYS_ADMIN", {
    AmbientCapabilities: "",
    ProtectSystem: "full",
    ProtectHome: "yes",
    PrivateDevices: "no",
    RestrictAddressFamilies: "AF_UNIX",
  });
  const settings = ["Accept=yes", "MaxConnections=8"];
  const service = `# Generated by kelp --systemd.
[Unit]
Description=Kelp disk helper
CollectMode=inactive-or-failed

[Service]
ExecStart=${formatCommand([...kelpProgram(), "agent", "--disk-helper", USER])}
StandardInput=socket
StandardError=journal
RuntimeMaxSec=60
${sandbox}
PrivateNetwork=yes
IPAddressDeny=any
DeviceAllow=block-sd rw
DeviceAllow=block-blkext r
`;
  return [
    [`${DISK_HELPER}.socket`, formatPrivateSocket("disk helper", DISK_HELPER_SOCKET, ...settings)],
    [`${DISK_HELPER}@.service`, service],
  ];
}

/** Returns a socket unit that only the user kelp can connect to. */
export function formatPrivateSocket(description: string, path: string, ...settings: string[]) {
  return `# Generated by kelp.
[Unit]
Description=Kelp ${description}

[Socket]
ListenStream=${path}
SocketUser=${USER}
SocketMode=0600
${settings.join("\n")}
`;
}

const SANDBOX = {
  LimitNOFILE: "1048576",
  TasksMax: "infinity",
  UMask: "0077",
  ProtectSystem: "strict",
  ProtectHome: "read-only",
  PrivateTmp: "yes",
  PrivateDevices: "yes",
  PrivateMounts: "yes",
  NoNewPrivileges: "yes",
  AmbientCapabilities: "",
  ProtectClock: "yes",
  ProtectControlGroups: "yes",
  ProtectHostname: "yes",
  ProtectKernelLogs: "yes",
  ProtectKernelModules: "yes",
  ProtectKernelTunables: "yes",
  ProtectProc: "invisible",
  // Node lists network interfaces through netlink.
  RestrictAddressFamilies: "AF_INET AF_INET6 AF_UNIX AF_NETLINK",
  RestrictNamespaces: "yes",
  RestrictRealtime: "yes",
  RestrictSUIDSGID: "yes",
  LockPersonality: "yes",
  RemoveIPC: "yes",
  SystemCallArchitectures: "native",
  // V8 uses memory protection keys, and its JIT rules out MemoryDenyWriteExecute.
  SystemCallFilter: "@system-service @pkey",
  SystemCallErrorNumber: "EPERM",
};

/**
 * Returns the sandbox's lines for a unit. `capabilities` is a space-separated list, or "" for none.
 * `exceptions` overrides both SANDBOX and the ambient capabilities.
 */
function formatSandbox(capabilities: string, exceptions: Partial<typeof SANDBOX> = {}): string {
  const granted = { CapabilityBoundingSet: capabilities, AmbientCapabilities: capabilities };
  const settings = Object.entries({ ...SANDBOX, ...granted, ...exceptions });
  // The denied calls must follow the allowed ones.
  settings.push(["SystemCallFilter", "~@resources"]);
  return settings.map(([name, value]) => `${name}=${value}`).join("\n");
}

function capabilityForPorts(ports: readonly number[]): string {
  return ports.some((port) => port < FIRST_UNPRIVILEGED_PORT) ? "CAP_NET_BIND_SERVICE" : "";
}

export function formatCommand(words: readonly string[]): string {
  // systemd reads "$$" as a literal "$". In a replacement string, "$$$$" produces "$$".
  return words.map((word) => quote(word).replaceAll("$", "$$$$")).join(" ");
}

function quote(word: string): string {
  if (/\p{Cc}/u.test(word)) {
    throw usageError(`cannot write ${JSON.stringify(word)} to ${UNIT}: it has a control character`);
  }
  const escaped = word.replaceAll("%", "%%");
  return /^[\w%./-]+$/.test(escaped) ? escaped : `"${escaped.replaceAll(/["\\]/g, "\\$&")}"`;
}

/** Runs the command. Returns undefined if it succeeds, or else the reason for the failure. */
function tryRun([file = "", ...args]: readonly string[], options: SpawnSyncOptions = {}) {
  const { status, stderr, error } = spawnSync(file, args, options);
  return status === 0 ? undefined : (error?.message ?? `${stderr}`.trim());
}
