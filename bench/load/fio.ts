/** Runs fio against an NBD export. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";

export interface FioJob {
  readonly mode: "read" | "write" | "randread" | "randwrite" | "trim";
  readonly blockSize: number;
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
  /** Writes an offset and a checksum into every 4 KiB, and checks them in every read. */
  readonly verifiesData?: boolean;
}

const VERIFY = [
  "--verify=crc32c",
  "--verify_interval=4096",
  "--verify_fatal=1",
  "--verify_state_save=0",
];
const QUEUE_DEPTH = 16;

export async function runFio(
  { uri, home, verifiesData }: FioExport,
  job: FioJob,
): Promise<{ count: number; perSecond: number }> {
  const { mode, blockSize, offset = 0, size, seconds } = job;
  const args = [
    ...["--name=bench", "--ioengine=nbd", `--uri=${uri}`, "--output-format=json"],
    ...[`--rw=${mode}`, `--bs=${blockSize}`, `--offset=${offset}`, `--size=${size}`],
    // Each round must visit other blocks, or it would read what the last one left in the caches.
    ...[`--iodepth=${QUEUE_DEPTH}`, "--randrepeat=0"],
    ...(seconds === undefined ? [] : ["--time_based", `--runtime=${seconds * 1_000}ms`]),
    ...(verifiesData ? [...VERIFY, `--do_verify=${Number(mode.endsWith("read"))}`] : []),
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
