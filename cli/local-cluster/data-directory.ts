/** Where the cluster of this machine is: what `kelp up` keeps in its data directory, and how other commands find it there. */
import { closeSync, existsSync, fstatSync, openSync, readFileSync, statSync } from "node:fs";
import { mkdir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { basename, join, resolve } from "node:path";
import { ClusterError } from "../../cluster/base/error.ts";
import { EXIT_CODE } from "../args/exit-code.ts";
import { CommandError } from "../args/failure.ts";
import { zooCfg } from "./daemons.ts";
import {
  coordinatorOf,
  formatLayout,
  keyPath,
  type Layout,
  layoutPath,
  monitorIds,
  osdDirectory,
  parseLayout,
} from "./layout.ts";

export const DIRECTORY_VARIABLE = "KELP_DIR";
export const DIRECTORY = ".kelp";
/** Of the flag --dir. */
export const DIRECTORY_HELP = `of a cluster that kelp up started (${DIRECTORY_VARIABLE}, or ./${DIRECTORY})`;

/**
 * What a detached `kelp up` says, and beside it what it said long ago. It is open before anything else is there, so it stays where a
 * fresh cluster begins.
 */
export const DETACHED_LOG = "up.log";
const DETACHED_LOGS: readonly string[] = [DETACHED_LOG, `${DETACHED_LOG}.1`];

/** Every cluster has it, and before it has a layout. */
const FIRST_MONITOR = "mon.1";

const LOOK_MS = 1_000;

const OWNER_ONLY = { directory: 0o700, file: 0o600 } as const;

/** Absolute, so that daemons need not run where this process does. */
export function directoryOf(dir: string | undefined): string {
  // Of a shell's variable that is not set; it would mean where this process is.
  if (dir === "") throw new CommandError(EXIT_CODE.usage, "--dir: name a directory");
  return resolve(dir ?? (process.env[DIRECTORY_VARIABLE] || DIRECTORY));
}

/** Also one that nobody can read. Throws if the file that would say so is somebody else's. */
export function hasCluster(directory: string): boolean {
  if (hasSecondMark(directory)) return existsSync(layoutPath(directory));
  return readLayout(directory) !== undefined;
}

/** Other programs have a cluster.json, too, and a key and a log beside it. */
function hasSecondMark(directory: string): boolean {
  return existsSync(join(directory, FIRST_MONITOR, "zoo.cfg"));
}

/** Calls it when the directory is gone from where it was, or its layout: no command finds a cluster that goes on without them. */
export function onceGone(directory: string, callback: () => void): void {
  // As long as it is open, no other directory has its number.
  const handle = openSync(directory, "r");
  const { ino } = fstatSync(handle, { bigint: true });
  const timer = setInterval(() => {
    if (isAt(directory, ino)) return;
    clearInterval(timer);
    closeSync(handle);
    callback();
  }, LOOK_MS).unref();
}

/** Also if a file system that hangs or fails cannot say so. */
function isAt(directory: string, ino: bigint): boolean {
  try {
    if (statSync(layoutPath(directory), { throwIfNoEntry: false }) === undefined) return false;
    return statSync(directory, { bigint: true, throwIfNoEntry: false })?.ino === ino;
  } catch {
    return true;
  }
}

/** Undefined where no cluster is. Throws if what is there cannot be read. */
export function readLayout(directory: string): Layout | undefined {
  const path = layoutPath(directory);
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === "ENOENT" || code === "ENOTDIR") return undefined;
    throw unusable(directory, cause as Error);
  }
  const layout = parseLayout(text);
  if (layout !== undefined) return layout;
  const what = hasSecondMark(directory)
    ? `${path} is of another version of Kelp, or damaged; kelp up --fresh begins anew`
    : `${path} is not Kelp's; name another directory`;
  throw new ClusterError("CONFIG_INVALID", what);
}

export interface LocalPlace {
  readonly coordinator: string;
  readonly keyFile: string;
  readonly remedy: string;
}

/**
 * What other commands need to know of a cluster in that directory, or where `kelp up` has one if none is named. Undefined if there is none;
 * where somebody said that there is one, that is thrown.
 */
export function localPlace(dir?: string): LocalPlace | undefined {
  const directory = directoryOf(dir);
  const layout = readLayout(directory);
  if (layout === undefined) {
    if (dir === undefined) return undefined;
    const hint = `there is no cluster in ${dir}; kelp up --dir ${dir} makes one`;
    throw new CommandError(EXIT_CODE.failure, hint);
  }
  const remedy = `kelp up starts the cluster in ${directory}.`;
  return { coordinator: coordinatorOf(layout), keyFile: keyPath(directory), remedy };
}

/** What a file system refuses concerns whoever named the directory, or whose disk is full: it is no bug. */
export async function usable<Result>(
  directory: string,
  work: () => Result | Promise<Result>,
): Promise<Result> {
  try {
    return await work();
  } catch (error) {
    throw isRefusal(error) ? unusable(directory, error) : error;
  }
}

function isRefusal(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && "syscall" in error;
}

function unusable(directory: string, cause: Error): CommandError {
  const what = `cannot use ${directory}: ${cause.message}`;
  return new CommandError(EXIT_CODE.failure, what, { cause });
}

/** With whatever the daemons read at their start. */
export async function writeLayout(directory: string, layout: Layout): Promise<void> {
  await usable(directory, () => writeFiles(directory, layout));
}

async function writeFiles(directory: string, layout: Layout): Promise<void> {
  for (const id of monitorIds(layout)) {
    const own = join(directory, `mon.${id}`);
    await mkdir(own, { recursive: true, mode: OWNER_ONLY.directory });
    await writeFile(join(own, "myid"), `${id}\n`);
    await writeFile(join(own, "zoo.cfg"), zooCfg(id, layout, directory));
  }
  // Under another name until it is whole.
  const draft = `${layoutPath(directory)}.new`;
  await writeFile(draft, formatLayout(layout), { mode: OWNER_ONLY.file });
  await rename(draft, layoutPath(directory));
}

export async function removeOsdDirectory(directory: string, osd: number): Promise<void> {
  const own = osdDirectory(directory, osd);
  await usable(own, () => rm(own, { recursive: true, force: true }));
}

/** Throws CONFIG_INVALID if something else is there already. */
export async function createDirectory(directory: string): Promise<void> {
  const names = await usable(directory, async () => {
    await mkdir(directory, { recursive: true, mode: OWNER_ONLY.directory });
    return await readdir(directory);
  });
  const others = names.filter((name) => !DETACHED_LOGS.includes(name) && !isBeginning(name));
  if (others.length === 0) return;
  const what = `${directory} holds other things (${others[0]}) and no cluster; name an empty directory`;
  throw new ClusterError("CONFIG_INVALID", what);
}

/** All that a cluster has left there, and nothing else. */
export async function emptyDirectory(directory: string): Promise<void> {
  const names = (await readdir(directory)).filter(isOwn);
  const marks = [FIRST_MONITOR, basename(layoutPath(directory))];
  // What says that a cluster is there goes last: an attempt that was cut short can be made again.
  for (const name of names.sort((left, right) => marks.indexOf(left) - marks.indexOf(right))) {
    await rm(join(directory, name), { recursive: true });
  }
}

function isOwn(name: string): boolean {
  return isBeginning(name) || /^(?:cluster\.json|osd\.\d+)$/.test(name);
}

/** What a first start leaves that was cut short before there was a cluster, or the last gasp of one that was deleted. */
function isBeginning(name: string): boolean {
  return /^(?:cluster\.json\.new|key(?:\.[0-9a-f]+)?|log|mon\.\d+)$/.test(name);
}
