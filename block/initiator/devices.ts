/** Reads the kernel's iSCSI sessions and block devices. Devices have kernel names, such as sda. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdir, readFile, readlink } from "node:fs/promises";
import { getSystemErrorName } from "node:util";
import { withDeadline } from "../../cluster/base/clock.ts";
import { isSystemError, OperationError } from "../../cluster/base/operation-error.ts";
import { formatAddress } from "../../cluster/net/address.ts";
import { realClock } from "../../cluster/runtime/real-clock.ts";

const SESSIONS = "/sys/class/iscsi_session";
const BLOCK = "/sys/class/block";
const SYSFS_SECTOR_SIZE = 512;
const OPEN_TIMEOUT_MS = 5_000;
/** A script that prints a line once it runs, and exits with the errno of its open. */
const OPEN_EXCLUSIVELY = `const { openSync, writeSync, constants } = fs;
  writeSync(1, "opening\\n");
  try { openSync(process.argv[1], constants.O_EXCL); } catch ({ errno }) { process.exit(-errno); }`;
/** Errors from sysfs and procfs for an object that is being created or removed. */
const ABSENT = ["ENOENT", "ENODEV", "ENXIO", "ENOTCONN", "ESRCH"];
/** Programs that open every disk to examine it. */
const PROBERS = /udev|^(?:multipathd?|kpartx|scsi_id|sg_inq)$/;

export interface Session {
  readonly id: string;
  readonly portal: string;
  readonly username: string;
  readonly secret: string;
  readonly isLoggedIn: boolean;
  /** Undefined until the kernel has scanned the target. */
  readonly disk: string | undefined;
}

export interface MultipathMap {
  readonly device: string;
  readonly name: string;
  readonly wwid: string;
  readonly disks: readonly string[];
}

export class Devices {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  /** Returns the target of each session, by session ID. */
  async readTargets(): Promise<Map<string, string>> {
    const targets = new Map<string, string>();
    for (const name of await this.#list(SESSIONS)) {
      const target = await this.#read(`${SESSIONS}/${name}/targetname`);
      if (target !== "") targets.set(name.slice("session".length), target);
    }
    return targets;
  }

  async listSessions(target: string): Promise<Session[]> {
    const matching = [...(await this.readTargets())].filter(([, name]) => name === target);
    return Promise.all(matching.map(([id]) => this.readSession(id)));
  }

  async findMap(sessions: readonly Session[]): Promise<MultipathMap | undefined> {
    for (const disk of disksOf(sessions)) {
      for (const device of await this.#list(`${BLOCK}/${disk}/holders`)) {
        const wwid = /^mpath-(.+)/.exec(await this.#read(`${BLOCK}/${device}/dm/uuid`))?.[1];
        if (wwid === undefined) continue;
        const name = await this.#read(`${BLOCK}/${device}/dm/name`);
        return { device, name, wwid, disks: await this.#list(`${BLOCK}/${device}/slaves`) };
      }
    }
    return undefined;
  }

  /** Returns the WWID in the notation of udev and multipath. */
  async readWwid(disk: string): Promise<string> {
    return (await this.#read(`${BLOCK}/${disk}/device/wwid`)).replace("naa.", "3");
  }

  async readSize(device: string): Promise<number> {
    return Number(await this.#read(`${BLOCK}/${device}/size`)) * SYSFS_SECTOR_SIZE;
  }

  /** Describes how the device or one of its partitions is in use, if it is. */
  async findUse(device: string): Promise<string | undefined> {
    // The partitions of a multipath device are further device-mapper devices, which claim it.
    const holders = await this.#list(`${BLOCK}/${device}/holders`);
    for (const holder of holders) {
      if (!(await this.#read(`${BLOCK}/${holder}/dm/uuid`)).startsWith("part"))
        return `in use by /dev/${holder}`;
    }
    for (const each of holders.length > 0 ? holders : [device]) {
      if (await this.#isClaimed(each)) return "mounted, or in exclusive use";
    }
    const entries = await this.#list(`${BLOCK}/${device}`);
    const partitions = entries.filter((name) => name.startsWith(device));
    return this.#findOpener([device, ...holders, ...partitions].map((name) => `/dev/${name}`));
  }

  /**
   * Opens the device exclusively. That can wait for a server, so it happens in a child process instead
   * of libuv's thread pool. The kernel checks claims first, so an open that waits has found none.
   */
  async #isClaimed(device: string): Promise<boolean> {
    const args = ["--eval", OPEN_EXCLUSIVELY, `${this.#root}/dev/${device}`];
    const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "ignore"] });
    const exited = once(child, "exit");
    try {
      await Promise.race([once(child.stdout, "data"), exited]);
      const [status] = (await withDeadline(exited, OPEN_TIMEOUT_MS, realClock)) ?? [0];
      const code = status ? getSystemErrorName(-status) : `${child.signalCode}`;
      if (status === 0 || ABSENT.includes(code)) return false;
      if (code === "EBUSY") return true;
      throw new OperationError("FAILED", `cannot check whether /dev/${device} is in use: ${code}`);
    } finally {
      child.kill("SIGKILL");
    }
  }

  /** Loop devices and most programs, including QEMU, open a device without claiming it. */
  async #findOpener(paths: readonly string[]): Promise<string | undefined> {
    for (const loop of await this.#list(BLOCK, /^loop\d+$/)) {
      if (paths.includes(await this.#read(`${BLOCK}/${loop}/loop/backing_file`)))
        return `in use by /dev/${loop}`;
    }
    for (const pid of await this.#list("/proc", /^\d+$/)) {
      // A security module can hide a process's files even from root.
      const directory = `${this.#root}/proc/${pid}/fd`;
      const descriptors = await readdir(directory).catch(() => []);
      const files = descriptors.map((fd) => readlink(`${directory}/${fd}`).catch(() => ""));
      if (!(await Promise.all(files)).some((file) => paths.includes(file))) continue;
      const program = await this.#read(`/proc/${pid}/comm`);
      if (program !== "" && !PROBERS.test(program)) return `open in process ${pid} (${program})`;
    }
    return undefined;
  }

  async readSession(id: string): Promise<Session> {
    const session = `${SESSIONS}/session${id}`;
    const connection = `/sys/class/iscsi_connection/connection${id}:0`;
    const disks: string[] = [];
    for (const target of await this.#list(`${session}/device`, /^target/)) {
      for (const lun of await this.#list(`${session}/device/${target}`, /^\d/))
        disks.push(...(await this.#list(`${session}/device/${target}/${lun}/block`)));
    }
    return {
      id,
      portal: formatAddress(
        await this.#read(`${connection}/persistent_address`),
        Number(await this.#read(`${connection}/persistent_port`)),
      ),
      username: await this.#read(`${session}/username`),
      secret: await this.#read(`${session}/password`),
      isLoggedIn: (await this.#read(`${session}/state`)) === "LOGGED_IN",
      disk: disks[0],
    };
  }

  async #read(path: string): Promise<string> {
    return (await ignoreAbsent(readFile(this.#root + path, "utf8")))?.trim() ?? "";
  }

  async #list(path: string, pattern = /./): Promise<string[]> {
    const names = await ignoreAbsent(readdir(this.#root + path));
    return names?.filter((name) => pattern.test(name)) ?? [];
  }
}

export function disksOf(sessions: readonly Session[]): string[] {
  return sessions.flatMap(({ disk }) => disk ?? []);
}

function ignoreAbsent<T>(operation: Promise<T>): Promise<T | undefined> {
  return operation.catch((error: unknown) => {
    if (isSystemError(error) && ABSENT.includes(error.code ?? "")) return undefined;
    throw error;
  });
}
