/**
 * The two disk operations that need root, for an agent that systemd runs unprivileged: `claim`
 * makes the service's user the owner of an empty disk, and `smart` reads a drive's health.
 *
 *   agent (kelp) --- /run/kelp-disk.sock ---> helper (root), one process per request
 *
 * The helper does not trust the agent, and reads none of its files (invariant N11).
 */
import { execFileSync } from "node:child_process";
import { constants, existsSync } from "node:fs";
import { open, readdir, readFile, readlink } from "node:fs/promises";
import { connect } from "node:net";
import type { Readable } from "node:stream";
import { messageOf } from "../../cluster/base/error.ts";
import { LOST_AND_FOUND, parseObject } from "../../osd/daemon/data-directory.ts";
import { type Mount, readMounts } from "../../osd/store/block-devices.ts";
import { runSmartctl, SMART_TIMEOUT_MS } from "./probe.ts";

export const DISK_HELPER_SOCKET = "/run/kelp-disk.sock";
const MAX_REQUEST_LENGTH = 8_192;
/**
 * Only disks below these directories can be claimed. The system loads no programs or configuration
 * from them, unlike from /usr/local or /home.
 */
const DISK_PARENTS = ["/mnt/", "/media/", "/srv/", "/data/"];
const DISK_FILE_SYSTEMS = ["ext4", "xfs", "btrfs", "zfs", "f2fs"];

/**
 * Returns undefined if the response is empty, the helper is unreachable, or the request times out.
 */
function requestHelper(request: { claim: string } | { smart: string }) {
  return new Promise<string | undefined>((resolve) => {
    let response = "";
    const socket = connect(DISK_HELPER_SOCKET).setEncoding("utf8");
    socket.setTimeout(SMART_TIMEOUT_MS, () => socket.destroy());
    socket.on("data", (chunk) => (response += chunk)).on("error", () => {});
    socket.on("close", () => resolve(response || undefined)).end(JSON.stringify(request));
  });
}

/**
 * Asks for the ownership of an empty file system. Returns the reason if the helper refuses.
 * Undefined means either success or no response, so the caller must check its access afterwards.
 */
export const requestOwnership = (path: string) => requestHelper({ claim: path });

/** Like `runSmartctl`, but through the helper if there is one. */
export function readSmart(device: string): Promise<string | undefined> {
  return existsSync(DISK_HELPER_SOCKET) ? requestHelper({ smart: device }) : runSmartctl(device);
}

/**
 * Runs as root in the helper. Reads one request, and returns the response: a SMART result, or the
 * reason that a claim failed. It is empty after a successful claim, for an invalid request, and if
 * SMART is unknown.
 */
export async function runDiskHelper(input: Readable, user: string): Promise<string> {
  let request = "";
  for await (const chunk of input.setEncoding("utf8")) {
    request += chunk;
    if (request.length > MAX_REQUEST_LENGTH) return "";
  }
  const { claim, smart } = parseObject(request);
  if (typeof smart === "string") return (await runSmartctl(smart)) ?? "";
  if (typeof claim !== "string") return "";
  return (await transferOwnership(claim, user).catch(messageOf)) ?? "";
}

/**
 * Makes `user` the owner of the directory, or returns the reason for refusing. Every step uses one
 * descriptor, so that the path cannot be redirected after it was checked.
 */
async function transferOwnership(requested: string, user: string): Promise<string | undefined> {
  const directory = await open(requested, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    const link = `/proc/self/fd/${directory.fd}`;
    const info = await readFile(`/proc/self/fdinfo/${directory.fd}`, "utf8");
    const refusal = whyNotTransferable({
      path: await readlink(link),
      mount: (await readMounts()).find(({ id }) => info.includes(`mnt_id:\t${id}\n`)),
      owner: (await directory.stat()).uid,
      names: await readdir(link),
    });
    const idOf = (option: string) => Number(execFileSync("id", [option, user]));
    if (refusal === undefined) await directory.chown(idOf("-u"), idOf("-g"));
    return refusal;
  } finally {
    await directory.close();
  }
}

/**
 * Whether the root of a disk's file system is mounted at the path. A bind mount of a subdirectory
 * does not count, because it can be another name for a system directory.
 */
export function isDiskRoot(path: string, mount?: Pick<Mount, "point" | "subtree" | "type">) {
  if (mount?.point !== path || mount.subtree !== "/") return false;
  return DISK_FILE_SYSTEMS.includes(mount.type);
}

export function whyNotTransferable(directory: {
  readonly path: string;
  readonly mount: Pick<Mount, "point" | "subtree" | "type"> | undefined;
  readonly owner: number;
  /** The directory's entries. */
  readonly names: readonly string[];
}): string | undefined {
  const { path, mount, owner, names } = directory;
  if (!DISK_PARENTS.some((parent) => path.startsWith(parent)))
    return `it is not below ${DISK_PARENTS.join(" or ")}`;
  if (!isDiskRoot(path, mount)) return "no disk is mounted there";
  if (owner !== 0) return "it belongs to another user";
  return names.every((name) => name === LOST_AND_FOUND) ? undefined : "it is not empty";
}
