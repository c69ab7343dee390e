/**
 * Checks disks from child processes. A system call on a hung disk can block forever, and four of
 * them would exhaust the agent's thread pool.
 */
import { execFile } from "node:child_process";
import { basename } from "node:path";
import { formatQuantity } from "../../cluster/base/format.ts";
import { parseObject } from "../../osd/daemon/data-directory.ts";

export const SMART_TIMEOUT_MS = 30_000;
export const SMART_PASSED = "passed";
/**
 * The SMART attributes Current_Pending_Sector and Offline_Uncorrectable. Drives often pass their
 * self-assessment although these are not zero.
 */
const UNREADABLE_SECTOR_ATTRIBUTES = [197, 198];

/**
 * Resolves once the process has exited, which on a hung disk can be long after the timeout. Never
 * rejects: `exitCode` is undefined if the process was killed or could not be started.
 */
function runProgram(file: string, args: readonly string[], timeout: number) {
  const { PATH } = process.env;
  const env = { PATH: `${PATH}:/usr/sbin`, LC_ALL: "C" };
  return new Promise<{ exitCode: number | undefined; out: string; err: string }>((resolve) => {
    execFile(file, args, { env, timeout, killSignal: "SIGKILL" }, (error, out, err) => {
      const code = error === null ? 0 : error.code;
      resolve({ exitCode: typeof code === "number" ? code : undefined, out, err });
    });
  }).catch(() => ({ exitCode: undefined, out: "", err: "" }));
}

/**
 * Reads the start of a file, bypassing the page cache if the file system allows it. Returns
 * undefined if the probe timed out or could not be started.
 */
export async function probeFile(path: string, timeoutMs: number) {
  const read = (...flags: string[]) =>
    runProgram("dd", [`if=${path}`, "bs=4096", "count=1", ...flags], timeoutMs);
  const direct = await read("iflag=direct");
  const isUnsupported = /Invalid argument|iflag/.test(direct.err);
  const { exitCode, out, err } = isUnsupported ? await read() : direct;
  if (exitCode === undefined) return undefined;
  if (exitCode === 0) return { state: "ok", text: out } as const;
  const isAbsent = /No such file|Not a directory|Permission denied/.test(err);
  return { state: isAbsent ? "unmounted" : "failed", text: out } as const;
}

/**
 * Matches whole SCSI, SATA and NVMe drives. This check limits the devices that the root helper
 * opens: opening others, such as a watchdog, has side effects (invariant N11).
 */
export function supportsSmart(device: string): boolean {
  const name = basename(device);
  return device === `/dev/${name}` && /^(?:sd[a-z]{1,3}|nvme\d{1,3}n\d{1,3})$/.test(name);
}

/** Returns SMART_PASSED, a description of the problem, or undefined if unknown. Needs root. */
export async function runSmartctl(device: string): Promise<string | undefined> {
  if (!supportsSmart(device)) return undefined;
  const args = ["--json", "--health", "--attributes", device];
  const { out } = await runProgram("smartctl", args, SMART_TIMEOUT_MS);
  const { smart_status: status, ata_smart_attributes: attributes } = parseObject(out);
  // `Object` turns a missing section of the output into an empty object.
  const { passed } = Object(status);
  if (passed === false) return "its self-assessment failed";
  const table: { id: number; raw?: { string?: string } }[] = Object(attributes).table ?? [];
  const counts = table
    .filter(({ id }) => UNREADABLE_SECTOR_ATTRIBUTES.includes(id))
    // Some drives pack other counters into the raw value, which smartctl separates in the string.
    .map(({ raw }) => Number.parseInt(raw?.string ?? "", 10) || 0);
  const count = Math.max(0, ...counts);
  if (count > 0) return formatQuantity(count, "unreadable sector");
  return passed === true ? SMART_PASSED : undefined;
}
