/** Checks that a host's address, ports and disks are usable. Nothing here changes anything. */
import { constants } from "node:fs";
import { access, realpath, stat } from "node:fs/promises";
import { createServer } from "node:net";
import { isAbsolute } from "node:path";
import { isClusterError } from "../../cluster/base/error.ts";
import { isSystemError, usageError } from "../../cluster/base/operation-error.ts";
import { formatAddress } from "../../cluster/net/tcp.ts";
import { readIdentity } from "../../osd/daemon/data-directory.ts";
import { FIRST_OSD_PORT } from "../layout/host-layout.ts";

const LAST_OSD_PORT = 7_300;

/** Resolves with the error code, or with undefined if the port is free. */
function tryListen(host: string, port: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", ({ code }: NodeJS.ErrnoException) => resolve(code));
    server.listen(port, host, () => server.close(() => resolve(undefined)));
  });
}

export async function requireLocalAddress(address: string): Promise<void> {
  if ((await tryListen(address, 0)) === undefined) return;
  throw usageError(`${address} is not an address of this host; list them with ip address`);
}

export async function requireFreePorts(address: string, ports: readonly number[]): Promise<void> {
  for (const [index, port] of ports.entries()) {
    const code = ports.indexOf(port) < index ? "EADDRINUSE" : await tryListen(address, port);
    if (code === undefined) continue;
    const reason = code === "EADDRINUSE" ? "the port is in use" : code;
    throw usageError(`cannot listen on ${formatAddress(address, port)}: ${reason}`);
  }
}

/** Returns the first of two consecutive free ports that does not overlap the `taken` pairs. */
export async function findOsdPort(address: string, taken: readonly number[]): Promise<number> {
  for (let port = FIRST_OSD_PORT; port < LAST_OSD_PORT; port += 2) {
    if (taken.includes(port)) continue;
    if (!((await tryListen(address, port)) || (await tryListen(address, port + 1)))) return port;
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
}

/** Returns the disk's real path. A missing directory is an error, since it may be unmounted. */
export async function checkDisk(disk: string, context: DiskContext): Promise<string> {
  const problem = (text: string) => usageError(`cannot use disk ${disk}: ${text}`);
  try {
    if (!isAbsolute(disk) || /\p{Cc}/u.test(disk)) throw problem("expected an absolute path");
    const path = await realpath(disk);
    if (!(await stat(path)).isDirectory()) {
      throw problem("it is not a directory; mount a file system and pass the mount point");
    }
    await access(path, constants.W_OK | constants.X_OK);
    const other = context.others.find((each) => contains(each, path) || contains(path, each));
    if (other !== undefined) throw problem(`it repeats or overlaps disk ${other}`);
    if (contains(path, context.directory)) throw problem(`it contains ${context.directory}`);
    const identity = await readIdentity(path);
    if (identity === undefined || identity.uuid === context.uuid) return path;
    throw problem("it holds the data of another OSD");
  } catch (error) {
    if (isClusterError(error, "CONFIG_INVALID")) throw problem("it is not empty");
    if (!isSystemError(error)) throw error;
    if (error.code === "ENOENT") throw problem("it does not exist; create or mount it first");
    throw problem(
      error.syscall === "access" ? `it is not writable (${error.code})` : error.message,
    );
  }
}

function contains(outer: string, inner: string): boolean {
  return `${inner}/`.startsWith(`${outer}/`);
}
