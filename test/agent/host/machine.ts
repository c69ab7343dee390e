/**
 * A simulated machine, with its own host name, /var/lib and /mnt, and optionally its own network.
 * Requires root.
 */
import { execFile, execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { shellQuote } from "../../../cluster/base/format.ts";
import type { NetHost } from "../../harness/cluster/net-hosts.ts";

export interface MachineOptions {
  readonly name: string;
  /** The directory that holds the files of all machines. */
  readonly root: string;
  /** The path of the `kelp` script, as the machine sees it. */
  readonly script: string;
  readonly net?: NetHost;
  /** Further bind mounts, by mount point. */
  readonly mounts?: Readonly<Record<string, string>>;
}

export interface ShellResult {
  readonly isSuccess: boolean;
  readonly out: string;
  readonly err: string;
}

export class Machine {
  readonly #options: MachineOptions;

  constructor(options: MachineOptions) {
    this.#options = options;
    for (const path of ["bin", "var/lib", "mnt/disk1", "mnt/disk2", "mnt/disk3"]) {
      mkdirSync(this.pathOf(path), { recursive: true });
    }
    this.install("kelp", `exec ${process.execPath} ${shellQuote(options.script)} "$@"`);
  }

  /** Returns the path at which the test sees a file of the machine. */
  pathOf(path: string): string {
    return join(this.#options.root, this.#options.name, path);
  }

  /** Puts a shell script on the machine's PATH. */
  install(command: string, body: string): void {
    writeFileSync(this.pathOf(`bin/${command}`), `#!/bin/sh\n${body}\n`, { mode: 0o755 });
  }

  try(line: string): Promise<ShellResult> {
    const { name, net, mounts } = this.#options;
    const binds = { "/var/lib": this.pathOf("var/lib"), "/mnt": this.pathOf("mnt"), ...mounts };
    const script = [
      "set -e",
      `echo ${name} > /proc/sys/kernel/hostname`,
      ...Object.entries(binds).map(([to, from]) => `mkdir -p ${to}; mount --bind ${from} ${to}`),
      line,
    ].join("\n");
    const enter = net === undefined ? [] : ["ip", "netns", "exec", net.namespace];
    const command = [...enter, "unshare", "--mount", "--uts", "sh", "-c", script];
    const { PATH } = process.env;
    const env = { PATH: `${this.pathOf("bin")}:${PATH}:/usr/sbin`, NO_COLOR: "1" };
    return new Promise((resolve) => {
      execFile("env", command, { env, cwd: "/" }, (error, out, err) =>
        resolve({ isSuccess: error === null, out, err }),
      );
    });
  }

  /** Returns standard output, or throws if the command fails. */
  async run(line: string): Promise<string> {
    const { isSuccess, out, err } = await this.try(line);
    if (isSuccess) return out;
    throw new Error(`${this.#options.name}: ${line}\n${out}${err}\n${this.#readLog()}`);
  }

  /** biome-ignore lint/suspicious/noExplicitAny: tests inspect arbitrary JSON output. */
  async json(line: string): Promise<any> {
    return JSON.parse(await this.run(`${line} --json`));
  }

  /** The processes in the machine's network namespace, or else the parent of its daemons. */
  listPids(): number[] {
    const { net } = this.#options;
    const pidFile = this.pathOf("var/lib/kelp/agent.pid");
    if (net === undefined && !existsSync(pidFile)) return [];
    const text = net ? execFileSync("ip", ["netns", "pids", net.namespace]) : readFileSync(pidFile);
    return `${text}`.split("\n").filter(Boolean).map(Number);
  }

  kill(): void {
    // Stop all processes first, so that none can react to the death of another.
    const pids = this.listPids();
    for (const signal of ["SIGSTOP", "SIGKILL"]) {
      for (const pid of pids) {
        try {
          process.kill(pid, signal);
        } catch {
          // It has exited.
        }
      }
    }
  }

  #readLog(): string {
    const path = this.pathOf("var/lib/kelp/log/agent.log");
    return existsSync(path) ? readFileSync(path, "utf8").slice(-2_000) : "";
  }
}
