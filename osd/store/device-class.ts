/**
 * Detects whether a directory is on hard disks or SSDs. It uses only /sys and /proc, because /dev
 * has no disks in a container or in the systemd sandbox.
 */
import { readdir, readFile, realpath } from "node:fs/promises";
import { basename, dirname, join } from "node:path";

export type DeviceClass = "hdd" | "ssd";

/** The rotational flag of these drivers says nothing about the storage behind them. */
const OPAQUE_DEVICE = /^(?:loop|nbd|rbd|ram|zram)\d/;
/** Hypervisors and iSCSI targets report their disks as rotational by default. */
const VIRTUAL_DEVICE = /^x?vd[a-z]/;
const VIRTUAL_MODEL = /qemu|vmware|vbox|virtual|msft|google|blockvolume|lio-org/i;

/** Returns undefined if the class is unknown. The directory need not exist yet. */
export async function detectDeviceClass(
  directory: string,
  root = "/",
): Promise<DeviceClass | undefined> {
  const path = await realpath(directory).catch(() => undefined);
  if (path === undefined) {
    const parent = dirname(directory);
    return parent === directory ? undefined : await detectDeviceClass(parent, root);
  }
  const device = await findDevice(path, root);
  return device === undefined ? undefined : await classifyDevice(device);
}

/** Returns the sysfs directory of the block device that holds a path. */
async function findDevice(path: string, root: string): Promise<string | undefined> {
  const mounts = (await readText(root, "proc/self/mountinfo")).split("\n").map(parseMount);
  const mount = mounts
    .filter(({ point }) => point === "/" || `${path}/`.startsWith(`${point}/`))
    .sort((left, right) => left.point.length - right.point.length)
    .at(-1);
  if (mount === undefined) return undefined;
  if (!mount.number.startsWith("0:")) return join(root, "sys/dev/block", mount.number);
  // Btrfs has an anonymous device number, but names its device as the source of the mount.
  const devices = join(root, "sys/class/block");
  for (const name of await readdir(devices).catch(() => [])) {
    const paths = [`/dev/${name}`, `/dev/mapper/${await readText(devices, name, "dm/name")}`];
    if (paths.includes(mount.source)) return join(devices, name);
  }
  return undefined;
}

/** See proc_pid_mountinfo(5). */
function parseMount(line: string) {
  const fields = line.split(" ");
  const [, , number = "0:0", , escaped = ""] = fields;
  const point = escaped.replaceAll(/\\([0-7]{3})/g, (_, octal) =>
    String.fromCharCode(Number.parseInt(octal, 8)),
  );
  return { number, point, source: fields[fields.indexOf("-") + 2] ?? "" };
}

async function classifyDevice(link: string): Promise<DeviceClass | undefined> {
  const device = await realpath(link).catch(() => undefined);
  if (device === undefined || OPAQUE_DEVICE.test(basename(device))) return undefined;
  if ((await readText(device, "partition")) !== "") return await classifyDevice(dirname(device));
  // LVM, dm-crypt, md and bcache devices get the class of their slowest member.
  const members = await readdir(join(device, "slaves")).catch(() => []);
  if (members.length > 0) {
    const classes = await Promise.all(
      members.map((name) => classifyDevice(join(device, "slaves", name))),
    );
    if (classes.includes("hdd")) return "hdd";
    return classes.includes(undefined) ? undefined : "ssd";
  }
  const rotational = await readText(device, "queue/rotational");
  if (rotational === "0") return "ssd";
  const model = `${await readText(device, "device/vendor")} ${await readText(device, "device/model")}`;
  const isVirtual = VIRTUAL_DEVICE.test(basename(device)) || VIRTUAL_MODEL.test(model);
  return rotational === "1" && !isVirtual ? "hdd" : undefined;
}

async function readText(...path: string[]): Promise<string> {
  return (await readFile(join(...path), "utf8").catch(() => "")).trim();
}
