/** A PostgreSQL server on ext4 on a volume. nbdfuse and a loop device stand in for the NBD driver. */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, readFile, rm } from "node:fs/promises";
import { basename, join } from "node:path";
import { promisify } from "node:util";
import { waitFor } from "../../test/harness/cluster/wait.ts";
import { withDirectory } from "../support/bench.ts";

const BIN_DIR = "/usr/lib/postgresql/15/bin";
/** PostgreSQL refuses to run as root. */
const AS_OWNER = ["--reuid=postgres", "--regid=postgres", "--init-groups"];
const SETTINGS = "--listen_addresses= --recovery_init_sync_method=syncfs";
const SECTOR_SIZE = 512;
/** The index of the written sectors in /sys/block/DEVICE/stat. */
const WRITTEN_SECTORS = 6;

const execute = promisify(execFile);

export class Postgres {
  /** Holds the mount points, the socket and the log. */
  readonly #directory: string;
  readonly #cleanups: (() => Promise<unknown>)[] = [];
  #device = "";

  private constructor(directory: string) {
    this.#directory = directory;
  }

  /** Runs `body` with a server on the volume at `uri`. "create" formats the volume first. */
  static use<T>(
    uri: string,
    mode: "create" | "recover",
    body: (server: Postgres) => Promise<T>,
  ): Promise<T> {
    return withDirectory("kelp-postgres-", async (directory) => {
      const server = new Postgres(directory);
      try {
        await server.#attach(uri);
        await server.#start(mode);
        return await body(server);
      } finally {
        for (const cleanup of server.#cleanups.toReversed()) await cleanup();
      }
    });
  }

  /** Runs one of PostgreSQL's programs. Rejects if it fails. */
  run(program: string, ...args: string[]) {
    const cwd = this.#directory;
    const env = { ...process.env, LC_ALL: "C", PGHOST: cwd, PGDATA: join(cwd, "ext4/data") };
    return execute("setpriv", [...AS_OWNER, join(BIN_DIR, program), ...args], { cwd, env });
  }

  async queryNumber(sql: string): Promise<number> {
    return Number((await this.run("psql", "-XAtc", sql)).stdout);
  }

  async countWrittenBytes(): Promise<number> {
    const stat = await readFile(`/sys/block/${basename(this.#device)}/stat`, "utf8");
    return SECTOR_SIZE * Number(stat.trim().split(/\s+/)[WRITTEN_SECTORS]);
  }

  async #attach(uri: string): Promise<void> {
    const mountPoint = join(this.#directory, "fuse");
    const file = join(mountPoint, "disk");
    await mkdir(mountPoint);
    const exited = execute("nbdfuse", ["--connections=1", file, uri]);
    await Promise.race([exited, waitFor("nbdfuse has mounted the volume", () => existsSync(file))]);
    // The kernel releases a loop device's file asynchronously.
    this.#cleanups.push(() => execute("umount", ["--lazy", mountPoint]).then(() => exited));
    const { stdout } = await execute("losetup", ["--find", "--show", "--direct-io=on", file]);
    this.#device = stdout.trim();
    this.#cleanups.push(() => execute("losetup", ["--detach", this.#device]));
  }

  async #start(mode: "create" | "recover"): Promise<void> {
    const directory = this.#directory;
    const mountPoint = join(directory, "ext4");
    if (mode === "create") await execute("mkfs.ext4", ["-E", "lazy_itable_init=0", this.#device]);
    await mkdir(mountPoint);
    await execute("mount", [this.#device, mountPoint]);
    this.#cleanups.push(() => execute("umount", [mountPoint]));
    await execute("chown", ["postgres", directory, mountPoint]);
    if (mode === "create") await this.run("initdb", "--data-checksums", "--no-sync");
    // The process that a clone's lock file names is still running.
    else await rm(join(mountPoint, "data/postmaster.pid"));
    await execute("sync", ["--file-system", mountPoint]);
    const log = join(directory, "log");
    await this.run(
      "pg_ctl",
      "start",
      "-l",
      log,
      "-t",
      "240",
      "-o",
      `${SETTINGS} -k ${directory}`,
    ).catch(async (cause: unknown) => {
      throw new Error(`PostgreSQL did not start:\n${await readFile(log, "utf8")}`, { cause });
    });
    this.#cleanups.push(() => this.run("pg_ctl", "stop", "--mode=immediate"));
  }
}
