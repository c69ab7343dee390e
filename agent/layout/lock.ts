/**
 * Exclusive lock on a data directory (invariant N35).
 *
 * The holder listens on a Unix socket in the directory, so only a user who can write there can take
 * the lock. The kernel accepts connections for as long as the holder exists, even if it is stopped
 * or unresponsive. Each socket has a random name, so removing a stale one cannot affect a new holder.
 *
 * The holder also binds a Linux abstract socket, which has no file. Release 0.3 used only that
 * socket, and it is still the only lock if no socket file can be created, as on a full disk. Any
 * user can bind its name, so it counts only while a process of root, of the caller or of the
 * directory's owner appears to have the directory open.
 */
import { randomBytes, randomInt } from "node:crypto";
import {
  type BigIntStats,
  closeSync,
  existsSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  unlinkSync,
} from "node:fs";
import { connect, createServer, type Server } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import { isSystemError } from "../../cluster/base/operation-error.ts";
import { hasCode } from "../../cluster/kv/durable-directory.ts";
import { asUser, O_PATH } from "../../cluster/kv/path-owner.ts";
import { findHostOwner, isLockFile } from "./data-directory.ts";

/** Two processes that claim the lock together both withdraw, and retry after a random delay. */
const MAX_ATTEMPTS = 10;
const MAX_RETRY_DELAY_MS = 50;

/** The socket files of this process. `process.exit` would leave them behind. */
const ownSockets = new Set<Server>();
process.on("exit", () => {
  for (const server of ownSockets) server.close();
});

/**
 * Holds the lock until the process exits or `signal` aborts. Returns false if another process has
 * it.
 */
export async function lockDirectory(directory: string, signal?: AbortSignal): Promise<boolean> {
  const stats = statSync(directory, { bigint: true });
  const abstract = createLockServer();
  const file = createLockServer();
  // Systems other than Linux fail with another code. The lock is not enforced there.
  const isNameTaken = (await listen(abstract, abstractNameOf(stats))) === "EADDRINUSE";
  if (isNameTaken && hasTrustedHolder(stats)) return false;
  // Keep the directory open while the lock is held. Its inode number then cannot be reused, and
  // `hasTrustedHolder` in another process finds this one.
  const handle = openSync(directory, "r");
  const release = (): void => {
    ownSockets.delete(file);
    file.close();
    abstract.close();
    closeSync(handle);
  };
  // Create the socket as the directory's owner, who must be able to probe it even if root holds the
  // lock.
  const outcome = await asUser(findHostOwner(directory), () => claimSocketFile(file, handle));
  // Without a socket file, the abstract socket is the only lock, so this process must have bound
  // it.
  if (outcome === "busy" || (outcome === "unwritable" && isNameTaken)) {
    release();
    return false;
  }
  ownSockets.add(file);
  signal?.addEventListener("abort", release);
  return true;
}

export async function isDirectoryLocked(directory: string): Promise<boolean> {
  const stats = statSync(directory, { bigint: true });
  if (await hasLiveSocketFile(directory)) return true;
  return (await isListening(abstractNameOf(stats))) && hasTrustedHolder(stats);
}

async function hasLiveSocketFile(directory: string): Promise<boolean> {
  const handle = tryCall(() => openSync(directory, "r"));
  if (handle === undefined) return false;
  return await isAnyListening(listSocketFiles(handle)).finally(() => closeSync(handle));
}

/**
 * Tries to make `server` the only listening socket file in the directory that `handle` has open,
 * and then deletes the stale ones. Each process listens before it looks for others, so at most one
 * finds itself alone.
 */
async function claimSocketFile(server: Server, handle: number) {
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    if (await isAnyListening(listSocketFiles(handle))) return "busy";
    const own = `${pathOf(handle)}/lock.${randomBytes(8).toString("hex")}`;
    const errorCode = await listen(server, own);
    if (errorCode !== undefined) return "unwritable";
    const others = listSocketFiles(handle).filter((path) => path !== own);
    // Check that the file still exists: an earlier holder may have removed it as stale, between its
    // bind and its listen.
    if (!(await isAnyListening(others)) && existsSync(own)) {
      for (const path of others) tryCall(() => unlinkSync(path));
      return "acquired";
    }
    server.close();
    await delay(randomInt(MAX_RETRY_DELAY_MS));
  }
  return "busy";
}

/**
 * Returns a short path to the open directory. A socket's path is limited to 107 bytes, which the
 * directory's own path may exceed.
 */
const pathOf = (handle: number): string => `/proc/self/fd/${handle}`;

function listSocketFiles(handle: number): string[] {
  const names = tryCall(() => readdirSync(pathOf(handle))) ?? [];
  return names.filter(isLockFile).map((name) => `${pathOf(handle)}/${name}`);
}

/** Derived from the device and inode, so every path to the directory gives the same name. */
const abstractNameOf = ({ dev, ino }: BigIntStats): string => `\0kelp-up.${dev}.${ino}`;

/** Whether a process of root, of this user or of the directory's owner has the directory open. */
function hasTrustedHolder(directory: BigIntStats): boolean {
  const users = [Number(directory.uid), process.geteuid?.()];
  const pids = (tryCall(() => readdirSync("/proc")) ?? []).filter((name) => /^\d+$/.test(name));
  return pids.some((pid) => {
    const status = tryCall(() => readFileSync(`/proc/${pid}/status`, "utf8")) ?? "";
    const uid = Number(/^Uid:\t(\d+)/m.exec(status)?.[1]);
    if (uid !== 0 && !users.includes(uid)) return false;
    const isOpen = hasOpenFile(pid, directory);
    if (isOpen !== undefined) return isOpen;
    // The process hides its files, as one does that has given up root. Assume that it is the holder
    // if it looks like `kelp up` or `kelp agent`, unless it is root's or this process's parent.
    if (uid === 0 || Number(pid) === process.ppid) return false;
    const args = tryCall(() => readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0")) ?? [];
    return args.includes("up") || args.includes("agent");
  });
}

/** Whether the process has the file open. Returns undefined if the process cannot be inspected. */
function hasOpenFile(pid: string, { dev, ino }: BigIntStats): boolean | undefined {
  const mayMatch = (fd: string): boolean => {
    const info = tryCall(() => readFileSync(`/proc/${pid}/fdinfo/${fd}`, "utf8")) ?? "";
    const flags = Number.parseInt(/^flags:\t(\d+)/m.exec(info)?.[1] ?? "0", 8);
    // Ignore O_PATH descriptors: any user can open the directory that way, and have a setuid
    // program inherit the descriptor.
    if (flags & O_PATH) return false;
    // Rule out other files without a stat, which could hang on a dead disk. fdinfo has the inode
    // number only since Linux 5.14.
    return !info.includes("\nino:") || info.includes(`\nino:\t${ino}\n`);
  };
  const isMatch = (fd: string): boolean => {
    const file = statSync(`/proc/${pid}/fd/${fd}`, { bigint: true, throwIfNoEntry: false });
    return file?.dev === dev && file.ino === ino;
  };
  return tryCall(() => readdirSync(`/proc/${pid}/fd`).filter(mayMatch).some(isMatch));
}

/** Returns undefined if the system call fails, as it does for a file that is gone or protected. */
function tryCall<Result>(call: () => Result): Result | undefined {
  try {
    return call();
  } catch (error) {
    if (isSystemError(error)) return undefined;
    throw error;
  }
}

const createLockServer = (): Server => createServer((socket) => socket.destroy()).unref();

/** Returns the error code, or undefined on success. */
async function listen(server: Server, path: string): Promise<string | undefined> {
  return await new Promise((resolve) => {
    server.removeAllListeners("error");
    server.on("error", ({ code = "UNKNOWN" }: NodeJS.ErrnoException) => resolve(code));
    server.listen({ path, exclusive: true }, () => resolve(undefined));
  });
}

async function isAnyListening(paths: readonly string[]): Promise<boolean> {
  return (await Promise.all(paths.map(isListening))).includes(true);
}

function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path);
    // EAGAIN means that the backlog is full, as it is when the holder is stopped.
    socket.once("error", (error) => resolve(hasCode(error, "EAGAIN")));
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
  });
}
