/** Finds, reads and writes the directory that holds a layout (see layout.ts). */

import {
  closeSync,
  existsSync,
  fstatSync,
  lstatSync,
  openSync,
  readdirSync,
  statSync,
} from "node:fs";
import { readdir, rm } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { ClusterError, configError } from "../../cluster/base/error.ts";
import {
  errorWithHint,
  isSystemError,
  OperationError,
  usageError,
} from "../../cluster/base/operation-error.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { findOwner, readConfinedFile } from "../../cluster/kv/path-owner.ts";
import { connectStringOf, definitionOf } from "./daemons.ts";
import {
  caPath,
  credentialPath,
  idOf,
  isJoined,
  type JoinedLayout,
  keyPath,
  kindOf,
  type Layout,
  layoutPath,
  OUTDATED_REASON,
  parseLayout,
  RESTORE_ADVICE,
  tlsDirectory,
} from "./layout.ts";

export const DIRECTORY_VARIABLE = "KELP_DIR";
export const DEFAULT_DIRECTORY = ".kelp";
export const DEFAULT_HOST_DIRECTORY = "/var/lib/kelp";
export const HOST_DIRECTORY_HELP = `this host's directory (default: $${DIRECTORY_VARIABLE} or ${DEFAULT_HOST_DIRECTORY})`;
export const DIRECTORY_HELP = `data directory of a local cluster (default: $${DIRECTORY_VARIABLE} or ./${DEFAULT_DIRECTORY})`;

/**
 * The log of `kelp up --detach`. It is opened before the cluster is created, so --fresh keeps it.
 */
export const DETACHED_LOG = "up.log";
const DETACHED_LOGS: readonly string[] = [DETACHED_LOG, `${DETACHED_LOG}.1`];

/** In format 1, the layout of `kelp up` had this name. */
const OUTDATED_LAYOUT_FILE = "cluster.json";

const POLL_INTERVAL_MS = 1_000;

/** The user who started this process. It is read now, because a command may give up root later. */
const STARTING_UID = process.getuid?.() ?? 0;

/** The directories that this process has already reported as ignored. */
const reportedDirectories = new Set<string>();

/**
 * Returns an absolute path, so that daemons do not depend on the working directory. Throws if it
 * would default to a ./.kelp that belongs to another user.
 */
export function resolveDirectory(dir: string | undefined, fallback = DEFAULT_DIRECTORY): string {
  // An empty --dir is usually an unset shell variable, and would mean the working directory.
  if (dir === "") throw usageError("--dir must not be empty");
  const problem = fallback === DEFAULT_DIRECTORY ? whyDefaultIsForeign(dir) : undefined;
  if (problem !== undefined) {
    const hint = "Run this in another directory, or name the data directory with --dir.";
    throw errorWithHint("INVALID", `cannot use ${problem}`, hint);
  }
  return resolve(dir ?? (process.env[DIRECTORY_VARIABLE] || fallback));
}

/** Whether commands use the directory without --dir. */
export function isDefaultDirectory(directory: string): boolean {
  return whyDefaultIsForeign(undefined) === undefined && directory === resolveDirectory(undefined);
}

/** Whether the user has chosen a directory, with --dir or $KELP_DIR. */
const isDirectoryNamed = (dir: string | undefined): boolean =>
  dir !== undefined || Boolean(process.env[DIRECTORY_VARIABLE]);

/**
 * Describes ./.kelp and its owner if the user cannot trust it (invariant N34). Returns undefined if
 * it can be trusted, or another directory was named.
 */
function whyDefaultIsForeign(dir: string | undefined): string | undefined {
  if (isDirectoryNamed(dir)) return undefined;
  const path = resolve(DEFAULT_DIRECTORY);
  const stranger = findUntrustedOwner(path);
  return stranger === undefined ? undefined : `${path}, which belongs to user ${stranger}`;
}

/** Returns a user other than root and the caller who owns the directory or its layout. */
function findUntrustedOwner(path: string): number | undefined {
  const { SUDO_UID } = process.env;
  const trusted = [0, STARTING_UID];
  if (STARTING_UID === 0 && SUDO_UID) trusted.push(Number(SUDO_UID));
  // The path may be a symbolic link, so check the owners of both the link and its target.
  const owners = [
    lstatSync(path, { throwIfNoEntry: false })?.uid,
    existsSync(path) ? statSync(path).uid : undefined,
    findLayoutUid(path),
  ];
  return owners.find((uid) => uid !== undefined && !trusted.includes(uid));
}

/** Returns the directories in which to look for a cluster, and reports one that it skips. */
function listSearchDirectories(dir: string | undefined): string[] {
  const host = resolveDirectory(dir, DEFAULT_HOST_DIRECTORY);
  if (isDirectoryNamed(dir)) return [host];
  const local = resolve(DEFAULT_DIRECTORY);
  if (!existsSync(local)) return [host];
  const problem = whyDefaultIsForeign(dir);
  if (problem === undefined) return [local, host];
  if (!reportedDirectories.has(local))
    process.stderr.write(`kelp: ignoring ${problem}; if you trust it, name it with --dir\n`);
  reportedDirectories.add(local);
  return [host];
}

/**
 * Returns the user as whom root must access the directory, or undefined if this process can use it
 * as it is, for example because it is not root (invariant N18).
 */
export const findHostOwner = (directory: string) => findOwner(layoutPath(directory));

/**
 * Returns the owner of host.json, or undefined if it is missing. A symbolic link is not followed.
 */
export function findLayoutUid(directory: string): number | undefined {
  const path = layoutPath(directory);
  return existsSync(path) ? lstatSync(path).uid : undefined;
}

/**
 * Calls `callback` when the directory is deleted or replaced, or its host.json is deleted. Other
 * commands could no longer find the running cluster.
 */
export function onDirectoryRemoved(directory: string, callback: () => void): void {
  // Keep the directory open, so that its inode number cannot be reused.
  const handle = openSync(directory, "r");
  const { ino } = fstatSync(handle, { bigint: true });
  const timer = setInterval(() => {
    if (isIntact(directory, ino)) return;
    clearInterval(timer);
    closeSync(handle);
    callback();
  }, POLL_INTERVAL_MS).unref();
}

/**
 * Whether the directory still has this inode and a layout. Returns true on I/O errors, which do not
 * prove that the directory is gone.
 */
function isIntact(directory: string, ino: bigint): boolean {
  try {
    if (statSync(layoutPath(directory), { throwIfNoEntry: false }) === undefined) return false;
    return statSync(directory, { bigint: true, throwIfNoEntry: false })?.ino === ino;
  } catch {
    return true;
  }
}

/**
 * Whether the directory has a monitor's or the CA's files. host.json, key and log are not enough
 * evidence, because other programs use those names too.
 */
export function isKelpDirectory(directory: string): boolean {
  return [join(directory, "mon.1", "zoo.cfg"), caPath(directory)].some(existsSync);
}

/** Returns undefined if the directory has no layout. Throws if it is unreadable, outdated or invalid. */
export function readLayout(directory: string): Layout | undefined {
  const path = layoutPath(directory);
  const text = readIfPresent(path);
  if (text === undefined) {
    const oldPath = join(directory, OUTDATED_LAYOUT_FILE);
    if (existsSync(oldPath) && isKelpDirectory(directory))
      throw outdatedLayoutError(oldPath, OUTDATED_REASON);
    return undefined;
  }
  const parsed = parseLayout(text);
  if (parsed.type === "valid") return parsed.layout;
  if (!isKelpDirectory(directory))
    throw configError(`${path} was not created by Kelp; use another directory`);
  if (parsed.type === "outdated") throw outdatedLayoutError(path, parsed.reason);
  throw configError(`cannot use ${path}: ${parsed.reason}. ${RESTORE_ADVICE}`);
}

function outdatedLayoutError(path: string, reason: string): ClusterError {
  return new ClusterError("DATA_OUTDATED", `cannot use ${path}: ${reason}`);
}

function readIfPresent(path: string): string | undefined {
  try {
    return readConfinedFile(path).toString();
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === "ENOENT" || code === "ENOTDIR") return undefined;
    throw directoryError(path, cause as Error);
  }
}

/** Like `readLayout`, but throws if the directory belongs to a joined host or has lost its layout. */
export function readLocalLayout(directory: string): Layout | undefined {
  const layout = readLayout(directory);
  if (layout === undefined) requireStateFile(layoutPath(directory));
  if (layout?.member === undefined) return layout;
  const problem = `${directory} belongs to host ${layout.member.name}, not to kelp up`;
  throw usageError(`${problem}; start its daemons with kelp agent`);
}

/** Like `readLayout`, but throws if the directory belongs to `kelp up`. */
export function readJoinedLayout(directory: string): JoinedLayout | undefined {
  const layout = readLayout(directory);
  if (layout === undefined || isJoined(layout)) return layout;
  throw usageError(`${directory} holds a cluster of kelp up; choose another --dir`);
}

/**
 * Looks in `dir` or $KELP_DIR, or else in the default directories of `kelp up` and of hosts. Throws
 * if a directory's layout is invalid, or is missing beside a store.
 */
export function findLayout(dir?: string): { directory: string; layout: Layout } | undefined {
  for (const directory of listSearchDirectories(dir)) {
    const layout = readLayout(directory);
    if (layout !== undefined) return { directory, layout };
    if (isKelpDirectory(directory)) requireStateFile(layoutPath(directory));
  }
  return undefined;
}

/** If there is no cluster, throws for an explicit `dir` and returns undefined for the default. */
export function findLocalCluster(dir?: string) {
  const found = findLayout(dir);
  if (found === undefined) {
    if (dir === undefined) return undefined;
    const hint = `no cluster exists in ${dir}; create one with kelp up --dir ${dir}`;
    throw new OperationError("FAILED", hint);
  }
  const { directory, layout } = found;
  const remedy = layout.member
    ? "Start the daemons of the monitors' hosts with kelp agent."
    : `Run kelp up to start the cluster in ${directory}.`;
  return {
    coordinator: connectStringOf(layout),
    keyFile: keyPath(directory),
    directory,
    remedy,
    host: layout.member,
    /** If true, the layout and the key beside it may both be forged (invariant S33). */
    hasUntrustedOwner: findUntrustedOwner(directory) !== undefined,
  };
}

/** Runs `work` and converts file system errors into an OperationError that names the directory. */
export async function withDirectoryErrors<Result>(
  directory: string,
  work: () => Result | Promise<Result>,
): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    throw isSystemError(error) ? directoryError(directory, error) : error;
  }
}

function directoryError(path: string, cause: NodeJS.ErrnoException): OperationError {
  const remedy =
    STARTING_UID === 0
      ? "root acts as the directory's owner, so give that user the file with chown"
      : "run this command as its owner, or with sudo";
  const advice = cause.code === "EACCES" ? `; ${remedy}` : "";
  return new OperationError("FAILED", `cannot use ${path}: ${cause.message}${advice}`, { cause });
}

/** Regenerates the daemons' configuration files, and then writes the layout. */
export async function writeLayout(directory: string, layout: Layout): Promise<void> {
  await withDirectoryErrors(directory, async () => {
    await writeConfigFiles(directory, layout);
    await writeDurableFile(layoutPath(directory), `${JSON.stringify(layout, undefined, 2)}\n`);
  });
}

export async function writeConfigFiles(directory: string, layout: Layout): Promise<void> {
  for (const entry of layout.daemons) {
    const files = definitionOf(entry.name).files?.(entry, layout, directory);
    if (files === undefined) continue;
    await createDirectory(join(directory, entry.name));
    for (const [file, text] of Object.entries(files)) {
      await writeDurableFile(join(directory, entry.name, file), text);
    }
  }
}

/** Saves the credential of a daemon, or the CA's certificate if the name is "ca". */
export function saveCredential(directory: string, name: string, pem: string): Promise<void> {
  return withDirectoryErrors(directory, async () => {
    await createDirectory(tlsDirectory(directory));
    await writeDurableFile(credentialPath(directory, name), pem);
  });
}

/** Returns the names of the monitors or OSDs that have a store in the directory. */
export function listStores(directory: string, kind: "mon" | "osd"): string[] {
  const store = kind === "mon" ? "kelp" : "store";
  // The suffix "/." makes the test fail for a path that is not a directory.
  const names = existsSync(`${directory}/.`) ? readdirSync(directory) : [];
  return names.filter(
    (name) =>
      kindOf(name) === kind && /^\d+$/.test(idOf(name)) && existsSync(join(directory, name, store)),
  );
}

/**
 * Throws if a state file, such as host.json or the key, is missing although the directory holds a
 * daemon's store. Creating a new file would make that store unusable.
 */
export function requireStateFile(path: string): void {
  if (existsSync(path)) return;
  const [daemon] = [...listStores(dirname(path), "mon"), ...listStores(dirname(path), "osd")];
  if (daemon === undefined) return;
  const problem = `${path} is missing, but the directory holds the data of ${daemon}`;
  throw configError(`${problem}. ${RESTORE_ADVICE}`);
}

/** Creates the directory if necessary. Throws CONFIG_INVALID if it contains unrelated files. */
export async function createDataDirectory(directory: string): Promise<void> {
  const names = await withDirectoryErrors(directory, async () => {
    await createDirectory(directory);
    return await readdir(directory);
  });
  const ignored = [...DETACHED_LOGS, "lost+found"];
  const others = names.filter(
    (name) => !ignored.includes(name) && !isLeftover(name) && !isLockFile(name),
  );
  if (others.length === 0) return;
  throw configError(
    `${directory} contains other files (${others[0]}) and no cluster; use an empty directory`,
  );
}

/** Deletes the cluster's files, including its key and all stores. Leaves unrelated files. */
export async function emptyDirectory(directory: string): Promise<void> {
  for (const name of await readdir(directory)) {
    if (isLeftover(name) || /^(?:osd\.\d+|tls)$/.test(name))
      await rm(join(directory, name), { recursive: true });
  }
  // The layout is deleted last, so that an interrupted deletion can be repeated.
  await rm(layoutPath(directory));
}

/** Matches the socket of a process that holds the directory's lock, or that died with it. */
export const isLockFile = (name: string): boolean => /^lock\.[0-9a-f]{16}$/.test(name);

/**
 * Matches files that an interrupted first start, or the daemons of a deleted cluster, can leave. A
 * live cluster's key, logs and monitors match too, and `emptyDirectory` relies on that.
 */
function isLeftover(name: string): boolean {
  return /^(?:(?:host\.json|key)\.[0-9a-f]+|key|log|mon\.\d+)$/.test(name);
}
