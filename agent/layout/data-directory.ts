/** Creates, reads and cleans the data directory of `kelp up`. */

import { closeSync, existsSync, fstatSync, openSync, readFileSync, statSync } from "node:fs";
import { readdir, rm } from "node:fs/promises";
import { basename, dirname, join, resolve } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import { isSystemError, OperationError } from "../../cluster/base/operation-error.ts";
import { createDirectory } from "../../cluster/kv/durable-directory.ts";
import { writeDurableFile } from "../../cluster/kv/durable-file.ts";
import { formatZooCfg } from "./daemons.ts";
import { type HostLayout, readHostLayout, resolveHostDirectory } from "./host-layout.ts";
import {
  connectStringOf,
  formatLayout,
  keyPath,
  type Layout,
  layoutPath,
  monitorIds,
  osdDirectory,
  parseLayout,
  RESTORE_ADVICE,
} from "./layout.ts";

export const DIRECTORY_VARIABLE = "KELP_DIR";
export const DEFAULT_DIRECTORY = ".kelp";
export const DIRECTORY_HELP = `data directory of a local cluster (default: $${DIRECTORY_VARIABLE} or ./${DEFAULT_DIRECTORY})`;

/** Log of `kelp up --detach`. It is opened before the cluster is created, so --fresh keeps it. */
export const DETACHED_LOG = "up.log";
const DETACHED_LOGS: readonly string[] = [DETACHED_LOG, `${DETACHED_LOG}.1`];

/** The first monitor's directory. Every cluster has it, and it is created before cluster.json. */
const FIRST_MONITOR = "mon.1";

const POLL_INTERVAL_MS = 1_000;

/** Returns an absolute path, so that daemons do not depend on the working directory. */
export function resolveDirectory(dir: string | undefined): string {
  // Usually an unset shell variable; it would resolve to the working directory.
  if (dir === "") throw new OperationError("INVALID", "--dir must not be empty");
  return resolve(dir ?? (process.env[DIRECTORY_VARIABLE] || DEFAULT_DIRECTORY));
}

/** True even if cluster.json is corrupt. Throws if cluster.json belongs to another program. */
export function hasCluster(directory: string): boolean {
  if (hasMonitorConfig(directory)) return existsSync(layoutPath(directory));
  return readLayout(directory) !== undefined;
}

/**
 * Other programs also use the names cluster.json, key and log, so check for a monitor's zoo.cfg.
 */
function hasMonitorConfig(directory: string): boolean {
  return existsSync(join(directory, FIRST_MONITOR, "zoo.cfg"));
}

/**
 * Calls `callback` when the directory is deleted or replaced, or its cluster.json is deleted. Other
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

/** Returns true on I/O errors, which do not prove that the directory is gone. */
function isIntact(directory: string, ino: bigint): boolean {
  try {
    if (statSync(layoutPath(directory), { throwIfNoEntry: false }) === undefined) return false;
    return statSync(directory, { bigint: true, throwIfNoEntry: false })?.ino === ino;
  } catch {
    return true;
  }
}

/**
 * Returns undefined if the directory has no cluster. Throws if cluster.json is unreadable or
 * invalid.
 */
export function readLayout(directory: string): Layout | undefined {
  const path = layoutPath(directory);
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === "ENOENT" || code === "ENOTDIR") return undefined;
    throw directoryError(directory, cause as Error);
  }
  const layout = parseLayout(text);
  if (layout !== undefined) return layout;
  const message = hasMonitorConfig(directory)
    ? `${path} is corrupt or from another version of Kelp. ${RESTORE_ADVICE}`
    : `${path} was not created by Kelp; use another directory`;
  throw new ClusterError("CONFIG_INVALID", message);
}

/** True if the file is the cluster key in the data directory of `kelp up --tls`. */
export function isKeyOfTlsCluster(keyFile: string): boolean {
  const path = resolve(keyFile);
  const directory = dirname(path);
  const isLocalKey = path === keyPath(directory) && hasMonitorConfig(directory);
  return isLocalKey && readLayout(directory)?.tls === true;
}

export interface LocalLocation {
  readonly coordinator: string;
  readonly keyFile: string;
  readonly remedy: string;
  /** Set if the directory belongs to a host, rather than to `kelp up`. */
  readonly host?: HostLayout;
}

/** Returns this host's directory, unless `dir` or the default selects a cluster of `kelp up`. */
export function findHost(dir?: string): { directory: string; layout: HostLayout } | undefined {
  if (existsSync(layoutPath(resolveDirectory(dir)))) return undefined;
  const directory = resolveHostDirectory(dir);
  const layout = readHostLayout(directory);
  return layout && { directory, layout };
}

/**
 * Returns the connection details of the cluster in `dir` or in the default data directory. If there
 * is no cluster, throws for an explicit `dir` and returns undefined for the default.
 */
export function findLocalCluster(dir?: string): LocalLocation | undefined {
  const host = findHost(dir);
  if (host !== undefined) {
    const remedy = "Start the daemons of the monitors' hosts with kelp agent.";
    const { coordinator } = host.layout;
    return { coordinator, keyFile: keyPath(host.directory), remedy, host: host.layout };
  }
  const directory = resolveDirectory(dir);
  const layout = readLayout(directory);
  if (layout === undefined) {
    if (dir === undefined) return undefined;
    const hint = `no cluster exists in ${dir}; create one with kelp up --dir ${dir}`;
    throw new OperationError("FAILED", hint);
  }
  const remedy = `Run kelp up to start the cluster in ${directory}.`;
  return { coordinator: connectStringOf(layout), keyFile: keyPath(directory), remedy };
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

function directoryError(directory: string, cause: Error): OperationError {
  const message = `cannot use ${directory}: ${cause.message}`;
  return new OperationError("FAILED", message, { cause });
}

/** Writes cluster.json and regenerates each monitor's zoo.cfg and myid. */
export async function writeLayout(directory: string, layout: Layout): Promise<void> {
  await withDirectoryErrors(directory, async () => {
    for (const id of monitorIds(layout)) {
      const path = join(directory, `mon.${id}`);
      await createDirectory(path);
      await writeDurableFile(join(path, "myid"), `${id}\n`);
      await writeDurableFile(join(path, "zoo.cfg"), formatZooCfg(id, layout, directory));
    }
    await writeDurableFile(layoutPath(directory), formatLayout(layout));
  });
}

/** Counts the monitors whose store directory exists. */
export function countMonitorStores(directory: string, layout: Layout): number {
  return monitorIds(layout).filter((id) => existsSync(join(directory, `mon.${id}`, "kelp"))).length;
}

export async function removeOsdDirectory(directory: string, osd: number): Promise<void> {
  const path = osdDirectory(directory, osd);
  await withDirectoryErrors(path, () => rm(path, { recursive: true, force: true }));
}

/** Throws if a state file is missing beside a store, which a new file would make unusable. */
export async function requireStateFile(path: string): Promise<void> {
  const directory = dirname(path);
  if (existsSync(path) || !existsSync(directory)) return;
  const names = await withDirectoryErrors(directory, () => readdir(directory));
  const hasStore = (name: string): boolean =>
    (/^mon\.\d+$/.test(name) && existsSync(join(directory, name, "kelp"))) ||
    (/^osd\.\d+$/.test(name) && existsSync(join(directory, name, "store")));
  const daemon = names.find(hasStore);
  if (daemon === undefined) return;
  const problem = `${path} is missing, but the directory holds the data of ${daemon}`;
  throw new ClusterError("CONFIG_INVALID", `${problem}. ${RESTORE_ADVICE}`);
}

/** Throws CONFIG_INVALID if the directory contains unrelated files. */
export async function createDataDirectory(directory: string): Promise<void> {
  const names = await withDirectoryErrors(directory, async () => {
    await createDirectory(directory);
    return await readdir(directory);
  });
  const others = names.filter((name) => !DETACHED_LOGS.includes(name) && !isLeftover(name));
  if (others.length === 0) return;
  throw new ClusterError(
    "CONFIG_INVALID",
    `${directory} contains other files (${others[0]}) and no cluster; use an empty directory`,
  );
}

/** Deletes the cluster's files and leaves unrelated ones. */
export async function emptyDirectory(directory: string): Promise<void> {
  const names = (await readdir(directory)).filter(isClusterFile);
  const markers = [FIRST_MONITOR, basename(layoutPath(directory))];
  // Delete the files that identify a cluster last, so that an interrupted deletion can be retried.
  for (const name of names.sort((left, right) => markers.indexOf(left) - markers.indexOf(right))) {
    await rm(join(directory, name), { recursive: true });
  }
}

function isClusterFile(name: string): boolean {
  return isLeftover(name) || /^(?:cluster\.json|osd\.\d+|tls)$/.test(name);
}

/** Matches files left by an interrupted first start, or by the daemons of a deleted cluster. */
function isLeftover(name: string): boolean {
  return /^(?:cluster\.json\.(?:new|[0-9a-f]+)|key(?:\.[0-9a-f]+)?|log|mon\.\d+)$/.test(name);
}
