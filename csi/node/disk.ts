/**
 * Creates, checks and grows the file system on a block volume (invariant K1).
 *
 * A missing signature does not show that a volume is empty: blkid reports the same for raw data, a
 * damaged superblock and a read error. A volume is formatted only if it reads as zeros, or if it is
 * marked as an interrupted format. The mark is in the last MiB, which a new file system leaves out
 * until the volume grows.
 */
import { type FileSystemType, isFileSystemType } from "../protocol/capabilities.ts";
import { CsiError } from "../protocol/server.ts";
import { type Host, SLOW } from "./host.ts";

const MIB = 1 << 20;
const SECTOR_SIZE = 512;
const MARKS = { started: "Kelp CSI: format started", finished: "Kelp CSI: format finished" };
/** mkfs.xfs writes the superblock first, and clears this flag last. mke2fs writes its own last. */
const XFS_IN_PROGRESS_OFFSET = 126;

export class Disk {
  readonly #host: Host;
  readonly #device: string;
  readonly #size: number;
  readonly #markOffset: number;

  constructor(host: Host, device: string, size: number) {
    this.#host = host;
    this.#device = device;
    this.#size = size;
    this.#markOffset = size - MIB;
  }

  /** Returns the type of the existing file system. Writes nothing. */
  async identify(): Promise<FileSystemType> {
    const type = await this.#probe();
    if (type !== undefined && isFileSystemType(type)) return type;
    throw new CsiError(
      "FAILED_PRECONDITION",
      `found ${type ?? "no signature"} instead of ext4 or xfs on ${this.#device}, and will not format it; ` +
        "repair the file system, restore a snapshot, or use volumeMode: Block",
    );
  }

  /**
   * Prepares for a read-write mount, and returns the file system's type. `unwrittenSize` is the
   * volume's size if Kelp stored no data for it when it was attached to this node.
   */
  async prepare(newType: FileSystemType, unwrittenSize?: number): Promise<FileSystemType> {
    const signature = await this.#probe();
    const isInterrupted = await this.#hasMark("started");
    const needsFormat = isInterrupted
      ? await this.#isIncomplete(signature)
      : signature === undefined && (await this.#isEmpty(unwrittenSize));
    if (needsFormat) await this.#format(newType);
    const type = await this.identify();
    if (needsFormat || isInterrupted) await this.#writeMark("finished");
    // The statuses 1 and 2 report corrected errors. XFS recovers when it is mounted.
    else if (type === "ext4")
      await this.#host.run("e2fsck", ["-p", this.#device], { ...SLOW, accept: [1, 2] });
    return type;
  }

  /** Grows the mounted file system, unless the volume still has the size at which it was formatted. */
  async grow(type: string, mountPoint: string): Promise<void> {
    if (await this.#hasMark("finished")) return;
    if (type === "xfs") await this.#host.run("xfs_growfs", ["-d", mountPoint], SLOW);
    else await this.#host.run("resize2fs", [this.#device], SLOW);
  }

  async #probe(): Promise<string | undefined> {
    const args = ["--probe", "--output=export", this.#device];
    const { status, stdout } = await this.#host.run("blkid", args, { accept: [2] });
    return status === 2 ? undefined : (/^TYPE=(.+)$/m.exec(stdout)?.[1] ?? "a partition table");
  }

  async #isIncomplete(signature: string | undefined): Promise<boolean> {
    if (signature === "xfs") return !(await this.#isZero(XFS_IN_PROGRESS_OFFSET, 1));
    return signature === undefined;
  }

  async #isEmpty(unwrittenSize: number | undefined): Promise<boolean> {
    if (unwrittenSize !== this.#size) return await this.#isZero(0, this.#size);
    // Only this node has had access since. If it had formatted the volume, it would have left a mark.
    return (await this.#isZero(0, MIB)) && (await this.#isZero(this.#markOffset, MIB));
  }

  /** Stops at the first byte that is not zero. Throws on a read error. */
  async #isZero(offset: number, length: number): Promise<boolean> {
    const args = ["-n", `${length}`, this.#device, "/dev/zero", `${offset}`];
    return (await this.#host.run("cmp", args, { ...SLOW, accept: [1] })).status === 0;
  }

  async #format(type: FileSystemType): Promise<void> {
    const size = `${Math.floor(this.#markOffset / 4_096) * 4}k`;
    // A discard would erase the mark. "-T default" keeps a small file system suitable for growth.
    const args = {
      ext4: ["-F", "-T", "default", "-m", "0", "-E", "nodiscard", this.#device, size],
      xfs: ["-f", "-K", "-d", `size=${size}`, this.#device],
    };
    await this.#writeMark("started");
    await this.#host.run(`mkfs.${type}`, ["-q", ...args[type]], SLOW);
  }

  async #hasMark(mark: keyof typeof MARKS): Promise<boolean> {
    const args = [`if=${this.#device}`, `skip=${this.#markOffset / SECTOR_SIZE}`, "count=1"];
    return (
      (await this.#host.run("dd", args, SLOW)).stdout === MARKS[mark].padEnd(SECTOR_SIZE, "\0")
    );
  }

  async #writeMark(mark: keyof typeof MARKS): Promise<void> {
    const script = 'printf %s "$0" | dd of="$1" seek="$2" conv=sync,notrunc,nocreat,fsync';
    const args = [MARKS[mark], this.#device, `${this.#markOffset / SECTOR_SIZE}`];
    await this.#host.run("sh", ["-c", script, ...args], SLOW);
  }
}
