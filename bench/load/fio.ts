/** Runs fio against an NBD export. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";

export interface FioJob {
  readonly mode: "read" | "write" | "randread" | "randwrite" | "trim";
  readonly blockSize: number;
  /** Requests in flight. The default is 16. */
  readonly depth?: number;
  /** Distance between the starts of sequential requests. The default is `blockSize`. */
  readonly stride?: number;
  /** The job covers `size` bytes from `offset`. */
  readonly offset?: number;
  readonly size: number;
  /** Without a duration, the job covers its range once. */
  readonly seconds?: number;
}

export interface FioExport {
  readonly uri: string;
  /** A home directory with the client's TLS certificates in .pki/libnbd. */
  readonly home?: string;
  /** Writes an offset and a checksum into every 4 KiB or sector, and checks them in every read. */
  readonly verifiesData?: boolean;
}

const VERIFY = ["--verify=crc32c", "--verify_fatal=1", "--verify_state_save=0"];
const PAGE_SIZE = 4_096;
const SECTOR_SIZE = 512;

export async function runFio(
  { uri, home, verifiesData }: FioExport,
  job: FioJob,
): Promise<{ count: number; perSecond: number }> {
  const { mode, blockSize, depth = 16, stride, offset = 0, size, seconds } = job;
  const verify = [
    ...VERIFY,
    `--verify_interval=${blockSize % PAGE_SIZE === 0 ? PAGE_SIZE : SECTOR_SIZE}`,
    `--do_verify=${Number(mode.endsWith("read"))}`,
  ];
  const access =
    stride === undefined
      ? [`--rw=${mode}`]
      : [`--rw=${mode}:${stride - blockSize}`, `--io_size=${(size / stride) * blockSize}`];
  const args = [
    ...["--name=bench", "--ioengine=nbd", `--uri=${uri}`, "--output-format=json"],
    ...[...access, `--bs=${blockSize}`, `--offset=${offset}`, `--size=${size}`],
    // Each round must visit other blocks, or it would read what the last one left in the caches.
    ...[`--iodepth=${depth}`, "--randrepeat=0"],
    ...(seconds === undefined ? [] : ["--time_based", `--runtime=${seconds * 1_000}ms`]),
    ...(verifiesData ? verify : []),
  ];
  // fio accepts no certificates in the URI, and libnbd looks in HOME only if the user is not root.
  const prefix = home === undefined ? [] : [`HOME=${home}`, "unshare", "--user"];
  const { stdout } = await promisify(execFile)("env", [...prefix, "fio", ...args]);
  // The NBD engine prints a line before the report.
  const [{ read, write, trim }] = JSON.parse(stdout.slice(stdout.indexOf("{"))).jobs;
  return {
    count: read.total_ios + write.total_ios + trim.total_ios,
    perSecond: read.iops + write.iops + trim.iops,
  };
}
