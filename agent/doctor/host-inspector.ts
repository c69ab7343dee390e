/**
 * The agent's side of `kelp doctor`: reports on the host's system, ports, disks and credentials,
 * and reads its files for a diagnostic bundle. These requests bypass the agent's queue, which may
 * be stuck.
 */
import { execFile } from "node:child_process";
import { constants, open, statfs } from "node:fs/promises";
import { freemem, release } from "node:os";
import { basename, join } from "node:path";
import { promisify } from "node:util";
import { attempt, probePorts, STEP_TIMEOUT_MS } from "../../admin/cluster/probes.ts";
import { expiryOf } from "../../cluster/auth/certificate.ts";
import { readKeyring } from "../../cluster/auth/key-file.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { checkRevocation, type Revocations } from "../../cluster/auth/revocations.ts";
import { utf8 } from "../../cluster/base/bytes.ts";
import { RELEASE } from "../../cluster/map/build.ts";
import type { AgentMessage } from "../../cluster/message/agent.ts";
import {
  type CredentialSample,
  type HostFile,
  type HostReport,
  MAX_HOST_FILE_BYTES,
  MAX_HOST_ITEMS,
} from "../../cluster/message/doctor.ts";
import { readMaxOpenFiles } from "../../cluster/runtime/open-files.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";
import { storeDirectory } from "../../osd/daemon/data-directory.ts";
import { definitionOf, ipOf, listListeners, portOf } from "../layout/daemons.ts";
import { DETACHED_LOG } from "../layout/data-directory.ts";
import { credentialPath, isJoined, kindOf, type Layout, layoutPath } from "../layout/layout.ts";
import { SyncProbe } from "./sync-probe.ts";

export class HostInspector {
  readonly #syncProbe = new SyncProbe();
  readonly #directory: string;
  readonly #keyring: Keyring;
  readonly #extraPorts: readonly number[];

  constructor(directory: string, keyring: Keyring, extraPorts: readonly number[]) {
    this.#directory = directory;
    this.#keyring = keyring;
    this.#extraPorts = extraPorts;
  }

  /** Returns undefined for a request that is not part of `kelp doctor`. */
  async handle(message: AgentMessage, layout: Layout): Promise<AgentMessage | undefined> {
    const directory = this.#directory;
    switch (message.type) {
      case "queryClock":
        return { type: "hostClock", wallMs: Date.now() };
      case "probePorts":
        return { type: "portOutcomes", outcomes: await probePorts(message.addresses) };
      case "readHostFiles":
        return {
          type: "hostFiles",
          files: await readHostFiles(directory, layout, message.maxBytes),
        };
      case "inspectHost": {
        const [system, syncs, credentials] = await Promise.all([
          describeSystem(directory, layout),
          this.#syncProbe.measure(listStores(directory, layout)),
          readCredentials(directory, layout, this.#keyring.revocations()),
        ]);
        const listeners = listPorts(layout, this.#extraPorts);
        return { type: "hostReport", report: { ...system, listeners, syncs, credentials } };
      }
      default:
        return undefined;
    }
  }
}

async function describeSystem(directory: string, layout: Layout) {
  const { bavail, bsize } = await statfs(directory);
  const args = ["show", "--property=NTPSynchronized", "--value"];
  const ntp = await attempt(
    realClock,
    promisify(execFile)("timedatectl", args, { timeout: STEP_TIMEOUT_MS }),
  );
  const { version, platform, arch } = process;
  return {
    software: `Kelp ${RELEASE}, Node ${version}, ${platform} ${release()} ${arch}`,
    isJoined: isJoined(layout),
    // Undefined if timedatectl is missing, fails or does not respond.
    isClockSynchronized: ntp.value && ntp.value.stdout.trim() === "yes",
    // Report this only on Linux: other systems do not count their page cache as available.
    availableMemoryBytes: platform === "linux" ? freemem() : undefined,
    freeBytes: bavail * bsize,
    maxOpenFiles: await readMaxOpenFiles(),
  };
}

/** Returns the fixed ports on which the agent and its daemons listen at the host's address. */
function listPorts(layout: Layout, extraPorts: readonly number[]): HostReport["listeners"] {
  const own = [portOf(layout, "agent"), ...extraPorts];
  const ports = own.map((port) => ({ name: "agent", port, mayBeClosed: false }));
  for (const { name, isStopped } of layout.daemons) {
    if (isStopped) continue;
    const listeners =
      kindOf(name) === "osd" ? [name, `${name} heartbeat`] : listListeners(layout, name);
    for (const listener of listeners) {
      if (![layout.address, "0.0.0.0", "::"].includes(ipOf(layout, listener))) continue;
      // A standby NFS server does not listen, and a standalone monitor has no peer port.
      const optionalListener = kindOf(name) === "nfs" ? name : `${name} peers`;
      const mayBeClosed = listener === optionalListener;
      ports.push({ name, port: portOf(layout, listener), mayBeClosed });
    }
  }
  return ports.filter(({ port }) => port !== 0).slice(0, MAX_HOST_ITEMS);
}

/**
 * Returns the directories in which the sync probe writes its file. For an OSD these are
 * subdirectories, which exist only while the disk is mounted. Do not return the mount point itself:
 * with the disk unmounted, it must stay empty.
 */
function listStores(directory: string, { daemons }: Layout) {
  const stores: { name: string; path: string }[] = [];
  for (const { name, isStopped, disk = join(directory, name), metadata } of daemons) {
    if (kindOf(name) === "mon") stores.push({ name, path: disk });
    if (kindOf(name) !== "osd" || isStopped) continue;
    stores.push({ name, path: storeDirectory(disk) });
    if (metadata) stores.push({ name, path: metadata });
  }
  return stores.slice(0, MAX_HOST_ITEMS);
}

/**
 * Returns the expiry of each credential that the host uses, or the reason that it is unusable. A
 * process that uses the cluster key has no credential file, and is omitted.
 */
export function readCredentials(
  directory: string,
  { tls, daemons, member }: Layout,
  revocations: Revocations = new Map(),
): Promise<CredentialSample[]> {
  const names = daemons
    .filter(({ name, isStopped }) => tls && !isStopped && definitionOf(name).role !== undefined)
    .map(({ name }) => name);
  if (member?.hasClusterKey === false) names.push(`agent.${member.name}`);
  const samples = names.slice(0, MAX_HOST_ITEMS).map(async (name) => {
    const path = credentialPath(directory, name);
    const credential = (await attempt(realClock, readKeyring(path))).value?.credential;
    if (credential === undefined) return { name, error: `cannot load a credential from ${path}` };
    const error = checkRevocation(revocations, credential.principal, Date.now());
    return error ? { name, error } : { name, expiresMs: expiryOf(credential.certificate) };
  });
  return Promise.all(samples);
}

/**
 * Returns the ends of the host's layout and logs, which share `maxBytes` equally. An unreadable
 * file yields its error message as its contents.
 *
 * These paths are the allowlist of a host's files in a bundle (invariant N15). Add no file that can
 * hold a secret. The contents are not redacted here, but when they enter the archive.
 */
export async function readHostFiles(
  directory: string,
  layout: Layout,
  maxBytes = MAX_HOST_FILE_BYTES,
): Promise<HostFile[]> {
  const logOf = (name: string) => join(directory, "log", `${name}.log`);
  // Each path can yield two files, the current one and the rotated one, so allow half as many.
  const paths = [
    layoutPath(directory),
    ...(isJoined(layout) ? ["agent", "service"].map(logOf) : [join(directory, DETACHED_LOG)]),
    ...layout.daemons.map(({ name }) => logOf(name)),
  ].slice(0, MAX_HOST_ITEMS / 2);
  const share = Math.floor(Math.min(maxBytes, MAX_HOST_FILE_BYTES) / paths.length);
  const files: HostFile[] = [];
  for (const path of paths) {
    const data = await readTail(path, share).catch((error: Error) => utf8(error.message));
    files.push({ name: basename(path), data });
    // The log may just have been rotated, so the cause of a crash may be in the previous one.
    const rest = Math.max(0, share - data.byteLength);
    const older = await readTail(`${path}.1`, rest).catch(() => undefined);
    if (older?.byteLength) files.push({ name: `${basename(path)}.1`, data: older });
  }
  return files;
}

/**
 * Reads at most the last `maxBytes` of a file, and drops a partial first line. Throws if the file
 * is a symbolic link, which could lead to a key. Links in parent directories are followed.
 */
async function readTail(path: string, maxBytes: number): Promise<Uint8Array> {
  const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const { size } = await file.stat();
    const buffer = Buffer.alloc(Math.min(size, maxBytes));
    const { bytesRead } = await file.read(buffer, 0, buffer.length, size - buffer.length);
    if (size <= maxBytes) return buffer.subarray(0, bytesRead);
    const newline = buffer.indexOf("\n");
    return buffer.subarray(newline === -1 ? bytesRead : newline + 1, bytesRead);
  } finally {
    await file.close();
  }
}
