/**
 * Finds the mount and the drives behind a real path. This reads only /sys and /proc, so it cannot
 * block on a hung disk, and works in a container or the systemd sandbox, where /dev has no disks.
 */
import { readdir, readFile, realpath } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { type Drive, MAX_DRIVES_PER_DISK } from "../../cluster/message/disk.ts";

/** The bytes before the serial number in SCSI's Unit Serial Number page. */
const VPD_HEADER_SIZE = 4;

export type Mount = ReturnType<typeof parseMount>;

export async function readMounts(root = "/"): Promise<Mount[]> {
  return (await readText(root, "proc/self/mountinfo")).split("\n").filter(Boolean).map(parseMount);
}

/** See proc_pid_mountinfo(5). */
function parseMount(line: string) {
  const fields = line.split(" ");
  const [id, , number = "0:0", subtree, escaped = "", options] = fields;
  const [type = "", source = "", superOptions] = fields.slice(fields.indexOf("-") + 1);
  const point = escaped.replaceAll(/\\([0-7]{3})/g, (_, octal) =>
    String.fromCharCode(Number.parseInt(octal, 8)),
  );
  // After an error, ext4 on recent kernels shows "emergency_ro" instead of "ro".
  const isReadOnly = /,(?:emergency_)?ro,/.test(`,${options},${superOptions},`);
  return { id, number, subtree, point, type, source, isReadOnly };
}

export async function findMount(path: string, root = "/") {
  const mounts = (await readMounts(root))
    .filter(({ point }) => point === "/" || `${path}/`.startsWith(`${point}/`))
    .sort((left, right) => left.point.length - right.point.length);
  const [mount, system] = [mounts.at(-1), mounts.findLast(({ point }) => point === "/")];
  return mount && { ...mount, isSystemDisk: mount.number === system?.number };
}

export async function listDrives(path: string, root = "/"): Promise<Drive[]> {
  const describe = async (device: string): Promise<Drive> => {
    const page = await readFile(join(device, "device/vpd_pg80"), "latin1").catch(() => "");
    const serial =
      page.slice(VPD_HEADER_SIZE).replaceAll("\0", "").trim() ||
      (await readText(device, "device/serial")) ||
      (await readText(device, "serial"));
    return {
      device: `/dev/${basename(device)}`,
      model: await readText(device, "device/model"),
      serial,
    };
  };
  const devices = new Set(await findPhysicalDevices(path, root));
  return await Promise.all([...devices].slice(0, MAX_DRIVES_PER_DISK).map(describe));
}

/** Returns the sysfs directories of the whole drives that hold a path. */
export async function findPhysicalDevices(path: string, root: string): Promise<string[]> {
  const mount = await findMount(path, root);
  if (mount === undefined) return [];
  if (!mount.number.startsWith("0:"))
    return await resolveMembers(join(root, "sys/dev/block", mount.number));
  // Btrfs has an anonymous device number, but names its device as the source of the mount.
  const devices = join(root, "sys/class/block");
  for (const name of await readdir(devices).catch(() => [])) {
    const paths = [`/dev/${name}`, `/dev/mapper/${await readText(devices, name, "dm/name")}`];
    if (paths.includes(mount.source)) return await resolveMembers(join(devices, name));
  }
  return [];
}

/** True if dm-crypt lies between the path and each of its drives. */
export async function isEncrypted(path: string): Promise<boolean> {
  const check = async (device: string): Promise<boolean> => {
    if ((await readText(device, "dm/uuid")).startsWith("CRYPT-LUKS")) return true;
    const names = await readdir(join(device, "slaves")).catch(() => []);
    const members = await Promise.all(names.map((name) => check(join(device, "slaves", name))));
    return members.length > 0 && members.every(Boolean);
  };
  return await check(`/sys/dev/block/${(await findMount(path))?.number}`);
}

async function resolveMembers(link: string): Promise<string[]> {
  const device = await realpath(link).catch(() => undefined);
  if (device === undefined) return [];
  if ((await readText(device, "partition")) !== "") return await resolveMembers(dirname(device));
  const names = await readdir(join(device, "slaves")).catch(() => []);
  const members = await Promise.all(
    names.map((name) => resolveMembers(join(device, "slaves", name))),
  );
  return names.length === 0 ? [device] : members.flat();
}

export async function readText(...path: string[]): Promise<string> {
  return (await readFile(join(...path), "utf8").catch(() => "")).trim();
}
