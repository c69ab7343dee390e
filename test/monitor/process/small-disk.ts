/** A small tmpfs that tests can fill without affecting the machine. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const PROBE_BYTES = 64 << 10;
const MAX_ATTEMPTS = 100;

export class SmallDisk {
  readonly directory: string;
  readonly #sizeBytes: number;

  private constructor(directory: string, sizeBytes: number) {
    this.directory = directory;
    this.#sizeBytes = sizeBytes;
  }

  static mount(sizeBytes: number): SmallDisk {
    const directory = mkdtempSync(join(tmpdir(), "kelp-small-disk-"));
    const { status, stderr } = mountTmpfs(directory, sizeBytes);
    if (status === 0) return new SmallDisk(directory, sizeBytes);
    rmSync(directory, { recursive: true });
    throw new Error(`cannot mount a tmpfs: ${stderr}`);
  }

  /** Fills the disk instantly by shrinking it to its used size. */
  fill(): void {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const { blocks, bfree, bsize } = statfsSync(this.directory);
      // The remount fails if usage has grown meanwhile.
      if (this.#resize((blocks - bfree) * bsize)) return;
    }
    throw new Error(`${this.directory} grows too fast to be filled`);
  }

  free(): void {
    if (!this.#resize(this.#sizeBytes)) throw new Error(`${this.directory} cannot grow again`);
  }

  unmount(): void {
    // Lazy, because a process being killed may still have files open.
    spawnSync("umount", ["--lazy", this.directory]);
    rmSync(this.directory, { recursive: true, force: true });
  }

  #resize(sizeBytes: number): boolean {
    const options = `remount,size=${sizeBytes}`;
    return spawnSync("mount", ["-o", options, this.directory]).status === 0;
  }
}

/** Mounting requires root, and may still be denied in a container. */
export function canMountTmpfs(): boolean {
  if (process.getuid?.() !== 0) return false;
  const directory = mkdtempSync(join(tmpdir(), "kelp-small-disk-"));
  try {
    if (mountTmpfs(directory, PROBE_BYTES).status !== 0) return false;
    return spawnSync("umount", [directory]).status === 0;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

function mountTmpfs(
  directory: string,
  sizeBytes: number,
): { status: number | null; stderr: string } {
  const options = `size=${sizeBytes}`;
  return spawnSync("mount", ["-t", "tmpfs", "-o", options, "tmpfs", directory], {
    encoding: "utf8",
  });
}
