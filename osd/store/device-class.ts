/** Detects whether a directory is on hard disks or SSDs. */
import { realpath } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { findPhysicalDevices, readText } from "./block-devices.ts";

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
  // LVM, dm-crypt, md and bcache devices get the class of their slowest member.
  const classes = await Promise.all((await findPhysicalDevices(path, root)).map(classifyDevice));
  if (classes.includes("hdd")) return "hdd";
  return classes.includes(undefined) ? undefined : classes[0];
}

async function classifyDevice(device: string): Promise<DeviceClass | undefined> {
  if (OPAQUE_DEVICE.test(basename(device))) return undefined;
  const rotational = await readText(device, "queue/rotational");
  if (rotational === "0") return "ssd";
  const model = `${await readText(device, "device/vendor")} ${await readText(device, "device/model")}`;
  const isVirtual = VIRTUAL_DEVICE.test(basename(device)) || VIRTUAL_MODEL.test(model);
  return rotational === "1" && !isVirtual ? "hdd" : undefined;
}
