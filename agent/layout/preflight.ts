/**
 * Checks that a host's address, ports and disks are usable, and chooses free ports. Nothing on disk
 * changes, except that `checkDisk` may take the ownership of an empty disk.
 */
import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { constants } from "node:fs";
import { access, readdir, readFile, realpath, stat } from "node:fs/promises";
import { createServer, isIP, SocketAddress } from "node:net";
import { networkInterfaces } from "node:os";
import { isAbsolute } from "node:path";
import { ClusterError, isClusterError } from "../../cluster/base/error.ts";
import { errorWithHint, isSystemError, usageError } from "../../cluster/base/operation-error.ts";
import { isLoopbackHost } from "../../cluster/net/address.ts";
import { DEFAULT_NFS_PORT } from "../../fs/nfs/port.ts";
import { isWildcardHost } from "../../monitor/config/ensemble-config.ts";
import { LOST_AND_FOUND, readIdentity } from "../../osd/daemon/data-directory.ts";
import { findMount } from "../../osd/store/block-devices.ts";
import { isMetadataName } from "../../osd/store/metadata-device.ts";
import { requestOwnership } from "../disks/helper.ts";
import { addressOf, ipOf, portOf } from "./daemons.ts";
import { type Layout, LOOPBACK, MAX_PORT } from "./layout.ts";

const FIRST_OSD_PORT = 6_800;
const LAST_OSD_PORT = 7_300;
/**
 * Range of fallback ports. It is below the ephemeral range, so that an outgoing connection cannot
 * take a restarting daemon's port.
 */
const MIN_RANDOM_PORT = 20_000;
const MAX_RANDOM_PORT = 32_767;
const MAX_RETRIES = 1_000;
/** How long a randomly chosen port stays claimed. Its daemon should be listening by then. */
const CLAIM_MS = 60_000;

/**
 * Chooses a free loopback port for each listener: its preferred port, or the next free one above
 * it. A preference of 0 selects a random port. If two listeners prefer the same port, the first
 * gets it. `reassignments` lists the listeners that did not get their preferred port.
 */
export async function assignPorts(
  preferred: Readonly<Record<string, number>>,
  isFree: (port: number) => Promise<boolean> = isPortFree,
) {
  const ports: Record<string, number> = {};
  const reassignments = [];
  // Never fall back to a port that another daemon prefers.
  const reserved = new Set(Object.values(preferred));
  const assigned = new Set<number>();
  for (const [listener, from] of Object.entries(preferred)) {
    const isRandom = from === 0;
    const isTaken = (port: number) => (port === from ? assigned.has(port) : reserved.has(port));
    const port = await findPort(isRandom ? randomPort() : from, async (candidate) => {
      if (isTaken(candidate)) return false;
      if (isRandom) {
        const isClaimed = await claimPort(candidate);
        if (!isClaimed) return false;
      }
      return await isFree(candidate);
    });
    reserved.add(port);
    assigned.add(port);
    ports[listener] = port;
    if (!isRandom && port !== from) reassignments.push({ listener, from, to: port });
  }
  return { ports, reassignments };
}

/** Returns the first port from `first` upwards for which `tryPort` succeeds. */
async function findPort(first: number, tryPort: (port: number) => Promise<boolean>) {
  let port = first;
  for (let retries = 0; retries <= MAX_RETRIES; retries++) {
    const hasSucceeded = await tryPort(port);
    if (hasSucceeded) return port;
    port = port === MAX_PORT ? MIN_RANDOM_PORT : port + 1;
  }
  throw new ClusterError("UNREACHABLE", `no free port on ${LOOPBACK}`);
}

/**
 * Binds the UDP port of the same number for CLAIM_MS, so that another cluster that starts meanwhile
 * chooses another port. Returns false if the port is already claimed.
 */
function claimPort(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createSocket("udp4").unref();
    setTimeout(() => socket.close(), CLAIM_MS).unref();
    socket.on("error", () => resolve(false)).bind(port, LOOPBACK, () => resolve(true));
  });
}

function randomPort(): number {
  return randomInt(MIN_RANDOM_PORT, MAX_RANDOM_PORT);
}

export async function isPortFree(port: number): Promise<boolean> {
  return (await tryListen(LOOPBACK, port)) === undefined;
}

/** Resolves with the error code, or with undefined if the port is free. */
function tryListen(host: string, port: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", ({ code }: NodeJS.ErrnoException) => resolve(code));
    server.listen(port, host, () => server.close(() => resolve(undefined)));
  });
}

export async function isLocalAddress(address: string): Promise<boolean> {
  return (await tryListen(address, 0)) === undefined && !(await isNonlocalBind(address));
}

export async function requireLocalAddress(
  address: string,
  advice = "list them with ip address",
): Promise<void> {
  if (await isLocalAddress(address)) return;
  throw usageError(`${address} is not an address of this host; ${advice}`);
}

/**
 * Whether the address can be bound only because of ip_nonlocal_bind, which Kelp enables for the
 * floating address. The list of interfaces is consulted only if that setting is on, because the
 * list omits interfaces without a carrier.
 */
async function isNonlocalBind(address: string): Promise<boolean> {
  if (isLoopbackHost(address) || isWildcardHost(address)) return false;
  const family = isIP(address) === 6 ? "ipv6" : "ipv4";
  const setting = await readFile(`/proc/sys/net/${family}/ip_nonlocal_bind`, "utf8").catch(() => 0);
  if (Number(setting) === 0) return false;
  const canonical = family === "ipv6" ? new SocketAddress({ address, family }).address : address;
  const assigned = Object.values(networkInterfaces()).flat();
  return !assigned.some((each) => each?.address === canonical);
}

/** `advise` may offer an alternative to freeing the port, as a clause such as ", or use --port". */
export async function requireFreePorts(
  layout: Layout,
  listeners: readonly string[],
  advise: (listener: string) => string,
): Promise<void> {
  const seen = new Set<number>();
  for (const listener of listeners) {
    const port = portOf(layout, listener);
    const code = seen.has(port) ? "EADDRINUSE" : await tryListen(ipOf(layout, listener), port);
    seen.add(port);
    if (code === undefined) continue;
    const reason = code === "EADDRINUSE" ? "the port is in use" : code;
    const owner =
      port === DEFAULT_NFS_PORT
        ? "the kernel's NFS server (systemctl disable --now nfs-server)"
        : "the program that uses it (see ss -ltnp)";
    const problem = `cannot listen on ${addressOf(layout, listener)}: ${reason}`;
    throw errorWithHint("INVALID", problem, `Stop ${owner}${advise(listener)}.`);
  }
}

/** Returns the first of two consecutive free ports that no daemon of the layout uses. */
export async function findOsdPort(layout: Layout): Promise<number> {
  const { address, daemons } = layout;
  const taken = daemons.map(({ name }) => portOf(layout, name));
  for (let port = FIRST_OSD_PORT; port < LAST_OSD_PORT; port += 2) {
    if (taken.includes(port) || taken.includes(port + 1)) continue;
    if ((await tryListen(address, port)) !== undefined) continue;
    if ((await tryListen(address, port + 1)) !== undefined) continue;
    return port;
  }
  throw usageError(`no free port for an OSD between ${FIRST_OSD_PORT} and ${LAST_OSD_PORT}`);
}

export interface DiskContext {
  /** The host's own directory. */
  readonly directory: string;
  /** The real paths of the host's other disks. */
  readonly others: readonly string[];
  /** The UUID that an interrupted setup may have written to the disk. */
  readonly uuid?: string | undefined;
  /** True for a metadata disk, which may already hold the metadata of other OSDs. */
  readonly isMetadata?: boolean;
  /** True during a setup. A running host must not be advised to rejoin, which would stop it. */
  readonly isNewHost?: boolean;
}

export function holdsOnlyMetadata(names: readonly string[]): boolean {
  return names.every((name) => isMetadataName(name) || name === LOST_AND_FOUND);
}

/**
 * Throws unless the directory can be used as a new disk, and returns its real path. A missing
 * directory is an error, since it may be unmounted. If this process cannot write to the directory,
 * it asks the root helper to change the owner (see disks/helper.ts).
 */
export async function checkDisk(disk: string, context: DiskContext): Promise<string> {
  const problem = (text: string) => usageError(`cannot use disk ${disk}: ${text}`);
  try {
    if (!isAbsolute(disk) || /\p{Cc}/u.test(disk)) throw problem("expected an absolute path");
    const path = await realpath(disk);
    if (!(await stat(path)).isDirectory()) {
      throw problem("it is not a directory; mount a file system and pass the mount point");
    }
    const other = context.others.find((each) => contains(each, path) || contains(path, each));
    if (other !== undefined) throw problem(`it repeats or overlaps disk ${other} of an OSD`);
    if (contains(path, context.directory)) throw problem(`it contains ${context.directory}`);
    const requireWritable = () => access(path, constants.W_OK | constants.X_OK);
    await requireWritable().catch(async ({ code }) => {
      if (code === "EACCES") {
        const refusal = await requestOwnership(path);
        if (refusal) throw problem(`${refusal}; it must be empty and writable by the user kelp`);
      }
      await requireWritable();
    });
    if (context.isMetadata) {
      if (holdsOnlyMetadata(await readdir(path))) return path;
      throw problem("it holds other files; use a directory of its own");
    }
    const identity = await readIdentity(path);
    if (identity === undefined || identity.uuid === context.uuid) return path;
    const advice = context.isNewHost
      ? "if this machine replaces a host, get its token from kelp host replace NAME"
      : "use an empty disk, or run that OSD here with kelp disk add";
    throw problem(`it holds the data of another OSD; ${advice}`);
  } catch (error) {
    // `readIdentity` throws this for a directory that is neither empty nor a valid OSD's.
    if (isClusterError(error, "CONFIG_INVALID")) throw problem("it is not empty");
    if (!isSystemError(error)) throw error;
    if (error.code === "ENOENT") throw problem("it does not exist; create or mount it first");
    throw problem(
      error.syscall === "access" ? `it is not writable (${error.code})` : error.message,
    );
  }
}

/** Returns a warning for each disk that is on the system disk. `disks` must be real paths. */
export async function listSystemDiskWarnings(disks: readonly string[]): Promise<string[]> {
  const mounts = await Promise.all(disks.map((disk) => findMount(disk)));
  return disks
    .filter((_, index) => mounts[index]?.isSystemDisk)
    .map((disk) => `warning: ${disk} is on the system disk; is its own disk mounted?`);
}

/** Whether `inner` is `outer`, or is below it. */
function contains(outer: string, inner: string): boolean {
  return `${inner}/`.startsWith(`${outer}/`);
}
