/**
 * Runs the host's programs, and manages its mounts.
 *
 * Only child processes touch devices and mount points. A system call on an unreachable volume can
 * block indefinitely, and four of those would exhaust libuv's thread pool.
 */
import { readFile } from "node:fs/promises";
import { basename, dirname, isAbsolute, join } from "node:path";
import { describeFailure, NOT_INSTALLED, type Run } from "../../block/initiator/programs.ts";
import { CsiError } from "../protocol/server.ts";

/** For programs that take longer on a large volume, or cannot be killed while it is unreachable. */
export const SLOW = { timeoutMs: 24 * 3_600_000 };

interface ProgramOptions {
  /** The exit statuses, besides 0, that are not failures. */
  readonly accept?: readonly number[];
  readonly timeoutMs?: number;
}

export interface Mount {
  readonly path: string;
  readonly type: string;
  readonly options: readonly string[];
}

/** Returns a `Run` for a privileged container that shares the host's PID namespace. */
export function enterHost(run: Run): Run {
  // An NFS mount keeps its network namespace and host name. Device mapper uses System V semaphores.
  const namespaces = ["--target=1", "--mount", "--net", "--uts", "--ipc"];
  return (file, args, timeoutMs) => run("nsenter", [...namespaces, "--", file, ...args], timeoutMs);
}

export class Host {
  readonly #run: Run;
  readonly #mountTablePath: string;

  constructor(run: Run, mountTablePath = "/proc/self/mounts") {
    this.#run = run;
    this.#mountTablePath = mountTablePath;
  }

  async run(
    file: string,
    args: readonly string[],
    { accept = [], timeoutMs }: ProgramOptions = {},
  ) {
    const result = await this.#run(file, args, timeoutMs);
    if (result.status === 0 || accept.includes(result.status)) return result;
    if (result.status === NOT_INSTALLED)
      throw new CsiError("FAILED_PRECONDITION", `${file} is not installed on this node`);
    throw new CsiError("INTERNAL", `${file} failed: ${describeFailure(result)}`);
  }

  async readDeviceSize(device: string): Promise<number> {
    return Number((await this.run("blockdev", ["--getsize64", device], SLOW)).stdout);
  }

  /** Does not access the mounted file system. */
  async findMount(path: string): Promise<Mount | undefined> {
    if (!isAbsolute(path)) return undefined;
    const mounts = (await readFile(this.#mountTablePath, "utf8")).split("\n").map(parseMount);
    const find = (wanted: string) => mounts.findLast((mount) => mount.path === wanted);
    return find(path) ?? find(await this.#resolve(path));
  }

  async mount(type: string, source: string, path: string, options: readonly string[]) {
    await this.run("mkdir", ["-p", path]);
    // The kernel mounts NFSv4 by itself, so nodes do not need the helper mount.nfs.
    await this.run(
      "mount",
      ["--internal-only", "-t", type, "-o", options.join(), "--", source, path],
      SLOW,
    );
  }

  async unmount(path: string): Promise<void> {
    const mount = await this.findMount(path);
    if (mount) await this.run("umount", ["--internal-only", "--no-canonicalize", mount.path]);
  }

  /** The kubelet's directory is often a symbolic link. */
  async #resolve(path: string): Promise<string> {
    const { stdout } = await this.run("realpath", ["--canonicalize-missing", dirname(path)]);
    return join(stdout.slice(0, -1), basename(path));
  }
}

function parseMount(line: string): Mount {
  const [, escaped = "", type = "", options = ""] = line.split(" ");
  const path = escaped.replaceAll(/\\([0-7]{3})/g, (_, code) =>
    String.fromCharCode(Number.parseInt(code, 8)),
  );
  return { path, type, options: options.split(",") };
}
