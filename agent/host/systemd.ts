/** `--systemd`: runs a host's daemons as a sandboxed service, and each server under its own user. */
import { type SpawnSyncOptions, spawnSync } from "node:child_process";
import { closeSync, constants, existsSync, openSync, readdirSync, readFileSync } from "node:fs";
import { isIPv6 } from "node:net";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { errorWithHint, OperationError, usageError } from "../../cluster/base/operation-error.ts";
import { SERVICE_ROLES, type ServiceRole } from "../../cluster/coordination/paths.ts";
import { WORLD_READABLE, writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { formatAddress } from "../../cluster/net/tcp.ts";
import { IDENTITY_FILE } from "../../osd/daemon/data-directory.ts";
import { isMetadataName } from "../../osd/store/metadata-device.ts";
import { CLEANUP_FILE, KEEPER_NAME, KEEPER_SOCKET } from "../address/keeper-client.ts";
import { DISK_HELPER_SOCKET } from "../disks/helper.ts";
import { portOf } from "../layout/daemons.ts";
import { withDirectoryErrors } from "../layout/data-directory.ts";
import {
  kindOf,
  type Layout,
  layoutPath,
  listMetadataDisks,
  parseLayout,
} from "../layout/layout.ts";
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
const DISK_HELPER = "kelp-disk";
/** The service's sandbox makes these read-only. Disks elsewhere can come and go while it runs. */
const PROTECTED_PATH = /^\/(?:usr|boot|efi|etc|home|root)\//;
const NOBODY = 65_534;
const FIRST_UNPRIVILEGED_PORT = 1_024;

/** True if root runs a package with its own Node, and systemd can take the host in `directory`. */
export function usesSystemdByDefault(directory: string): boolean {
  return (
    process.execPath === fileURLToPath(new URL("../../../libexec/node", import.meta.url)) &&
    process.getuid?.() === 0 &&
    existsSync("/run/systemd/system") &&
    (readInstalledUnit()?.directory ?? directory) === directory
  );
}

function readInstalledUnit(): { text: string; directory: string } | undefined {
  const path = join(UNIT_DIRECTORY, UNIT);
  const text = existsSync(path) ? readFileSync(path, "utf8") : "";
  const layout = /^ConditionPathExists=(.+)$/m.exec(text)?.[1]?.replaceAll("%%", "%");
  return layout === undefined ? undefined : { text, directory: dirname(layout) };
}

/** Updates the units after an upgrade, if they run this installation. Restarts nothing. */
export async function refreshUnits(): Promise<void> {
  const unit = readInstalledUnit();
  if (!unit?.text.includes(`\nExecStart=${formatCommand(kelpProgram())} `)) return;
  // The service can write host.json, so an unattended upgrade must not derive privileges from it.
  const layout = parseLayout(unit.text.split(LAYOUT_COMMENT)[1] ?? "");
  if (typeof layout === "string") throw usageError(`cannot use the layout in ${UNIT}: ${layout}`);
  await writeUnits(unit.directory, layout);
  // This starts any new units that the running service wants.
  if (isServiceActive()) run(["systemctl", "start", UNIT]);
}

const isServiceActive = () => tryRun(["systemctl", "is-active", "--quiet", UNIT]) === undefined;

/** Throws if the unit could not be installed or would not start. */
export function requireSystemd(): void {
  if (process.getuid?.() !== 0)
    throw usageError("--systemd needs root; run this command with sudo");
  if (tryRun(["systemctl", "show", "--property=Version"]) !== undefined) {
    throw usageError("systemd is not running on this host; omit --systemd");
  }
  const program = kelpProgram();
  if (tryRun([...program, "--version"], { uid: NOBODY, gid: NOBODY, cwd: "/" }) === undefined)
    return;
  const hint = "Install Node and Kelp where all users can read them, such as in /opt.";
  throw errorWithHint("INVALID", `the user ${USER} could not run ${program.join(" ")}`, hint);
}

/** Installs or updates the units, and starts the service unless it is running. */
export async function installUnit(directory: string, layout: Layout): Promise<void> {
  const isActive = isServiceActive();
  if (!isActive && (await findServicePid(directory)) !== undefined) {
    throw usageError("the daemons are running outside systemd; stop them with kelp down first");
  }
  await writeUnits(directory, layout);
  if (!isActive) {
    const handOver = (path: string) => run(["chown", "-R", "--", `${USER}:`, path]);
    handOver(directory);
    forEachOsdDisk(layout, handOver);
  }
  run(["systemctl", "enable", "--now", UNIT]);
}

/** Creates the units and their users. */
async function writeUnits(directory: string, layout: Layout): Promise<void> {
  const units = new Map([
    ...SERVICE_ROLES.flatMap((role) => formatServerUnits(role, directory, layout)),
    ...formatDashboardUnits(layout),
    ...formatDiskHelperUnits(),
    ...(layout.member?.hasClusterKey ? formatKeeperUnits() : []),
    [
      UNIT,
      `${formatUnit(kelpProgram(), directory, layout)}${LAYOUT_COMMENT}${JSON.stringify(layout)}\n`,
    ],
  ]);
  for (const user of [USER, KEEPER_NAME, ...SERVICE_ROLES.map(serverNameOf)]) {
    if (tryRun(["id", user]) === undefined) continue;
    const account = ["--home-dir", directory, "--shell", "/usr/sbin/nologin", user];
    run(["useradd", "--system", "--user-group", "--no-create-home", ...account]);
  }
  for (const [name, text] of units) {
    const path = join(UNIT_DIRECTORY, name);
    await withDirectoryErrors(path, () => writeDurableFile(path, text, { mode: WORLD_READABLE }));
  }
  run(["systemctl", "daemon-reload"]);
}

/**
 * The service can write host.json, so root must not give it a directory only because it is listed.
 * `visit` gets a path through the descriptor that was checked, which no symbolic link can redirect.
 */
export function forEachOsdDisk({ daemons }: Layout, visit: (path: string) => void): void {
  const listed = [...daemons.flatMap(({ disk }) => disk ?? []), ...listMetadataDisks({ daemons })];
  for (const descriptor of listed.flatMap(openIfOsdDisk)) {
    try {
      visit(pathThrough(descriptor));
    } finally {
      closeSync(descriptor);
    }
  }
}

const pathThrough = (descriptor: number): string => `/proc/${process.pid}/fd/${descriptor}/.`;

function openIfOsdDisk(disk: string): number[] {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(disk, constants.O_DIRECTORY);
    const names = readdirSync(pathThrough(descriptor));
    const isMetadataDisk = names.some(isMetadataName) && holdsOnlyMetadata(names);
    if (isMetadataDisk || names.includes(IDENTITY_FILE)) return [descriptor];
  } catch {
    // A missing or failed disk must not keep the other daemons from starting.
  }
  if (descriptor !== undefined) closeSync(descriptor);
  return [];
}

export function formatUnit(
  program: readonly string[],
  directory: string,
  { daemons, ports, member }: Layout,
): string {
  const command = [...program, "agent", "--dir", directory, "--isolate-servers"];
  const disks = [...daemons.flatMap(({ disk }) => disk ?? []), ...listMetadataDisks({ daemons })];
  // The prefix "-" lets the service start although a disk is missing.
  const writable = [
    directory,
    ...disks.flatMap((disk) => (PROTECTED_PATH.test(disk) ? `-${disk}` : [])),
  ];
  const sockets = SERVICE_ROLES.map((role) => `${serverNameOf(role)}.socket`).join(" ");
  return `# Generated by kelp --systemd. Make changes with systemctl edit ${UNIT}.
[Unit]
Description=Kelp object store
Wants=network-online.target ${sockets}
After=network-online.target local-fs.target time-sync.target ${sockets}
Wants=${DISK_HELPER}.socket
After=${DISK_HELPER}.socket
ConditionPathExists=${layoutPath(directory).replaceAll("%", "%%")}
# Removing the package keeps this unit.
AssertFileIsExecutable=${program[0]?.replaceAll("%", "%%")}
${formatKeeperDependency(member)}${formatDashboardDependency(member)}
[Service]
ExecStart=${formatCommand(command)}
User=${USER}
Restart=on-failure
RestartSec=2
# The main process stops the daemons in order.
KillMode=mixed
TimeoutStopSec=${SERVICE_STOP_TIMEOUT_MS / 1_000 + 10}
# Kelp restarts a daemon that the kernel has killed.
OOMPolicy=continue
ReadWritePaths=${writable.map(quote).join(" ")}
${formatSandbox(Object.values(ports))}
# A disk that is mounted later must be writable without a restart.
ProtectSystem=full

[Install]
WantedBy=multi-user.target
`;
}

/**
 * systemd holds the dashboard's port for as long as the service or any server runs, so that a server
 * cannot take it (invariant S8). Any host with the cluster key may get a monitor later, and a
 * floating address, which the wildcard covers.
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

function formatKeeperDependency(member: Layout["member"]): string {
  return member?.hasClusterKey ? `Wants=${KEEPER_NAME}.socket\nAfter=${KEEPER_NAME}.socket\n` : "";
}

/** Returns the units of address/keeper.ts. They exist in advance, so setting an address needs no root. */
function formatKeeperUnits(): [name: string, text: string][] {
  const socket = `# Generated by kelp --systemd.
[Unit]
Description=Kelp floating address requests

[Socket]
ListenStream=${KEEPER_SOCKET}
SocketUser=${USER}
SocketMode=0600
`;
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
${formatSandbox([])}
CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW
AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW
# For gratuitous ARP.
RestrictAddressFamilies=AF_PACKET
ReadWritePaths=-/proc/sys/net/ipv4/ip_nonlocal_bind -/proc/sys/net/ipv6/ip_nonlocal_bind
`;
  return [
    [`${KEEPER_NAME}.socket`, socket],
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
  const ownPorts = Object.entries(ports).flatMap(([key, port]) =>
    kindOf(key) === role ? port : [],
  );
  const socket = `# Generated by kelp --systemd.
[Unit]
Description=Kelp ${role} launcher

[Socket]
ListenStream=${runnerSocketOf(role)}
Accept=yes
SocketUser=${USER}
SocketMode=0600
`;
  const service = `# Generated by kelp --systemd. Make changes with systemctl edit ${name}@.service.
[Unit]
Description=Kelp ${role} server
# ${UNIT} stops its servers itself. Afterwards, systemd ends any that have ignored it.
Before=${UNIT}
StopPropagatedFrom=${UNIT}
CollectMode=inactive-or-failed
${formatDashboardDependency(member)}
[Service]
ExecStart=${formatCommand([...kelpProgram(), "agent", "--runner"])}
User=${name}
StandardInput=socket
StandardError=journal
KillMode=mixed
# A runner that ignores SIGTERM delays the release of the dashboard's port.
TimeoutStopSec=2
TemporaryFileSystem=${quote(`${directory}:mode=0777,size=16M`)}
LogsDirectory=${name}
BindPaths=/var/log/${name}:${quote(join(directory, "log"))}
${formatSandbox(ownPorts)}
`;
  return [
    [`${name}.socket`, socket],
    [`${name}@.service`, service],
  ];
}

/** Returns the units of ../disks/helper.ts. */
function formatDiskHelperUnits(): [name: string, text: string][] {
  const socket = `# Generated by kelp --systemd.
[Unit]
Description=Kelp disk helper

[Socket]
ListenStream=${DISK_HELPER_SOCKET}
Accept=yes
MaxConnections=8
SocketUser=${USER}
SocketMode=0600
`;
  const service = `# Generated by kelp --systemd.
[Unit]
Description=Kelp disk helper
CollectMode=inactive-or-failed

[Service]
ExecStart=${formatCommand([...kelpProgram(), "agent", "--disk-helper", USER])}
StandardInput=socket
StandardError=journal
RuntimeMaxSec=60
${formatSandbox([])}
ProtectSystem=full
ProtectHome=yes
PrivateNetwork=yes
IPAddressDeny=any
RestrictAddressFamilies=
RestrictAddressFamilies=AF_UNIX
# smartctl needs CAP_SYS_RAWIO for SATA and SAS, and CAP_SYS_ADMIN for NVMe.
CapabilityBoundingSet=CAP_CHOWN CAP_SYS_RAWIO CAP_SYS_ADMIN
SystemCallFilter=~@resources
PrivateDevices=no
DeviceAllow=block-sd rw
DeviceAllow=block-blkext r
`;
  return [
    [`${DISK_HELPER}.socket`, socket],
    [`${DISK_HELPER}@.service`, service],
  ];
}

function formatSandbox(ports: readonly number[]): string {
  const isPrivileged = ports.some((port) => port < FIRST_UNPRIVILEGED_PORT);
  const capability = isPrivileged ? "CAP_NET_BIND_SERVICE" : "";
  return `LimitNOFILE=1048576
TasksMax=infinity
UMask=0077

ProtectSystem=strict
ProtectHome=read-only
PrivateTmp=yes
PrivateDevices=yes
NoNewPrivileges=yes
CapabilityBoundingSet=${capability}
AmbientCapabilities=${capability}
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
# Node lists network interfaces through netlink.
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
LockPersonality=yes
RemoveIPC=yes
SystemCallArchitectures=native
# V8 uses memory protection keys, and its JIT rules out MemoryDenyWriteExecute.
SystemCallFilter=@system-service @pkey
SystemCallErrorNumber=EPERM`;
}

export function formatCommand(words: readonly string[]): string {
  return words.map((word) => quote(word).replaceAll("$", "$$$$")).join(" ");
}

function quote(word: string): string {
  if (/\p{Cc}/u.test(word)) {
    throw usageError(`cannot write ${JSON.stringify(word)} to ${UNIT}: it has a control character`);
  }
  const escaped = word.replaceAll("%", "%%");
  return /^[\w%./-]+$/.test(escaped) ? escaped : `"${escaped.replaceAll(/["\\]/g, "\\$&")}"`;
}

/** Returns the reason that the command failed, or undefined. */
function tryRun([file = "", ...args]: readonly string[], options: SpawnSyncOptions = {}) {
  const { status, stderr, error } = spawnSync(file, args, options);
  return status === 0 ? undefined : (error?.message ?? `${stderr}`.trim());
}

export function run(command: readonly string[]): void {
  const reason = tryRun(command);
  if (reason === undefined) return;
  throw new OperationError("FAILED", `${command.join(" ")} failed: ${reason}`);
}
