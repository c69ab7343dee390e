/** ext4 file systems on the disks of volatile-disks.c. Use them in a private mount namespace. */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { type Prng, randomU32 } from "../../../cluster/base/prng.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { sourcePath } from "../../harness/kelp-script.ts";

const MKFS_OPTIONS = "-qF -b 4096 -m 0 -N 8192 -J size=16 -E nodiscard,lazy_journal_init";

const run = (file: string, ...args: string[]) => promisify(execFile)(file, args);

export class VolatileDisks {
  readonly #directory: string;
  readonly #indexes: readonly number[];

  private constructor(directory: string, count: number) {
    this.#directory = directory;
    this.#indexes = Array.from({ length: count }, (_, index) => index);
  }

  /** Runs `body` on new, mounted disks. */
  static async use<T>(
    { count, bytes, prng }: { count: number; bytes: number; prng: Prng },
    body: (disks: VolatileDisks) => Promise<T>,
  ): Promise<T> {
    const program = join(tmpdir(), "volatile-disks");
    const source = sourcePath("test/campaigns/power/volatile-disks.c");
    if (!existsSync(program)) await run("gcc", "-O", "-o", program, source, "-lfuse3");
    const disks = new VolatileDisks(await mkdtemp(join(tmpdir(), "disks-")), count);
    const [fuse, marker] = [disks.#pathOf("fuse"), disks.#pathOf("cut")];
    await mkdir(fuse);
    const server = new Daemon([program, fuse, marker, `${bytes}`, `${randomU32(prng)}`]);
    await server.waitForLine(/^ready$/);
    for (const index of disks.#indexes) {
      await mkdir(disks.mountPointOf(index));
      await run("mkfs.ext4", ...MKFS_OPTIONS.split(" "), `${fuse}/${index}`);
    }
    await disks.#mount();
    // After a failure, the disks may be busy. They disappear with the namespace.
    const result = await body(disks);
    await disks.#unmount();
    await server.kill();
    return result;
  }

  mountPointOf(index: number): string {
    return this.#pathOf(`disk-${index}`);
  }

  /** Becomes true before the first ineffective flush returns. */
  get isCut(): boolean {
    return existsSync(this.#pathOf("cut"));
  }

  /** Cuts the power in place of a later flush, or at once for 0. The cut kills `pids`. */
  scheduleCut(flushCount: number, pids: readonly number[] = []): Promise<void> {
    return this.#send(`cut ${flushCount} ${pids.join(" ")}`);
  }

  /** Cuts the power if it is still on, and mounts what has survived. All files must be closed. */
  async reboot(): Promise<void> {
    await this.scheduleCut(0);
    await this.#unmount();
    await this.#send("restore");
    await this.#mount();
  }

  /** The kernel frees these loop devices when they are unmounted. */
  async #mount(): Promise<void> {
    for (const index of this.#indexes) {
      const paths = [this.#pathOf(`fuse/${index}`), this.mountPointOf(index)];
      await run("mount", "-t", "ext4", "-o", "loop,noinit_itable", ...paths);
    }
  }

  /** Retries, because the children of a killed daemon outlive it for a moment. */
  async #unmount(): Promise<void> {
    for (const index of this.#indexes) {
      const path = this.mountPointOf(index);
      const unmount = () => run("umount", path).catch(() => undefined);
      await waitFor(`${path} is unmounted`, unmount, { intervalMs: 100 });
    }
  }

  #send(command: string): Promise<void> {
    return writeFile(this.#pathOf("fuse/power"), command, { flag: "r+" });
  }

  #pathOf(name: string): string {
    return join(this.#directory, name);
  }
}
