/**
 * Builds a bootable raw disk image from Debian's cloud kernel and BusyBox, without mounting anything.
 *
 * The first partition has SYSLINUX, the kernel and an initramfs that loads the drivers. The second is
 * the ext4 root file system, whose init runs each line of the serial console as a shell command.
 */
import { execFile } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { cp, mkdir, open, readdir, readFile, symlink, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { interopTool } from "../../harness/interop.ts";

const execute = promisify(execFile);
const MIB = 2 ** 20;
const SECTOR_BYTES = 512;
const BOOT = { offset: MIB, size: 31 * MIB, type: 0x0e, status: 0x80 };
const ROOT = { offset: 32 * MIB, size: 480 * MIB, type: 0x83, status: 0 };

/** The directory into which the kernel package was unpacked or installed. */
const { KELP_GUEST_KERNEL = "/" } = process.env;
const KERNEL = findKernel();

/** In the order in which they are loaded. The last two deliver the ACPI power button. */
const MODULES = [
  ...["virtio_ring", "virtio", "virtio_pci_modern_dev", "virtio_pci_legacy_dev", "virtio_pci"],
  ...["virtio_blk", "evdev", "button"],
];

/** The network driver and the NFS client, in load order. They are in the guest's root directory. */
export const NFS_MODULES = [
  ...["failover", "net_failover", "virtio_net", "netfs", "fscache", "sunrpc", "grace", "lockd"],
  ...["nfs", "nfs_acl", "nfsv3"],
];

/** Without no_timer_check, an emulated guest on a busy host can panic while it boots. */
const SYSLINUX_CONFIG = `DEFAULT linux
LABEL linux
  LINUX vmlinuz
  INITRD initrd
  APPEND console=ttyS0 quiet no_timer_check cryptomgr.notests mitigations=off
`;

const INITRAMFS_SCRIPTS = {
  init: `mount -t devtmpfs none /dev
    for module in ${MODULES.join(" ")}; do insmod /$module.ko; done
    until [ -e /dev/vda2 ]; do sleep 0.1; done
    mount -t ext4 /dev/vda2 /mnt
    mount --move /dev /mnt/dev
    exec switch_root /mnt /bin/init`,
};

const ROOT_SCRIPTS = {
  "etc/start": `mount -t proc none /proc
    mount -t sysfs none /sys
    mount -t tmpfs none /tmp
    dmesg -n 1`,
  "etc/console": `stty -echo -onlcr
    while read -r line; do (eval "$line"); done`,
  "etc/acpi/PWRF/00000080": "poweroff",
};

const INITTAB = `::sysinit:/etc/start
::respawn:/bin/acpid -f -l /dev/null -p /tmp/acpid.pid
ttyS0::respawn:/etc/console
::shutdown:/bin/sync
`;

/** Declares a suite that boots the guest. */
export const describeWithGuest = interopTool({
  command: KERNEL,
  guestKernelPackage: "linux-image-cloud-amd64",
});

/** Copies the root partition of an image to a file of its own. */
export async function extractRootPartition(image: string, target: string): Promise<void> {
  const source = `driver=raw,offset=${ROOT.offset},file.filename=${image}`;
  await execute("qemu-img", ["convert", "--image-opts", source, target]);
}

/**
 * Creates `directory` for the intermediate files, and returns the path of the image in it.
 * `programs` are paths on the host, which are copied with their shared libraries.
 */
export async function buildGuestImage(directory: string, ...programs: string[]): Promise<string> {
  const image = join(directory, "guest.raw");
  const initramfs = join(directory, "initramfs");
  const root = join(directory, "root");
  await createTree(initramfs, INITRAMFS_SCRIPTS);
  await copyModules(MODULES, initramfs);
  await createTree(root, ROOT_SCRIPTS);
  await copyModules(NFS_MODULES, root);
  for (const program of programs) {
    const libraries = (await execute("ldd", [program])).stdout.match(/\/\S+/g) ?? [];
    for (const path of [program, ...libraries])
      await cp(path, join(root, path), { dereference: true });
  }
  await writeFile(join(root, "etc/inittab"), INITTAB);
  await writeFile(join(directory, "syslinux.cfg"), SYSLINUX_CONFIG);
  await writePartitionTable(image);
  const boot = `guest.raw@@${BOOT.offset}`;
  const script = `PATH=$PATH:/usr/sbin
    (cd initramfs && find . | busybox cpio -o -H newc) > initrd
    mformat -i ${boot} -T ${BOOT.size / SECTOR_BYTES} -H ${BOOT.offset / SECTOR_BYTES} -h 16 -s 32
    mcopy -i ${boot} "$0" ::vmlinuz
    mcopy -i ${boot} initrd syslinux.cfg ::
    syslinux --offset ${BOOT.offset} guest.raw
    mke2fs -q -F -t ext4 -b 4096 -d root -E offset=${ROOT.offset} guest.raw ${ROOT.size / MIB}M`;
  await execute("sh", ["-ec", script, KERNEL], { cwd: directory });
  return image;
}

/** Returns a path that does not exist if there is no kernel. */
function findKernel(): string {
  const boot = join(KELP_GUEST_KERNEL, "boot");
  const names = existsSync(boot) ? readdirSync(boot) : [];
  const name = names.find((each) => each.startsWith("vmlinuz-") && each.endsWith("-cloud-amd64"));
  return join(boot, name ?? "vmlinuz-*-cloud-amd64");
}

async function copyModules(modules: readonly string[], target: string): Promise<void> {
  const version = basename(KERNEL).replace("vmlinuz-", "");
  const source = join(KELP_GUEST_KERNEL, "lib/modules", version);
  const paths = await readdir(source, { recursive: true });
  for (const name of modules.map((module) => `${module}.ko`)) {
    const path = paths.find((each) => basename(each) === name);
    await cp(join(source, assertDefined(path, `${name} in ${source}`)), join(target, name));
  }
}

/** Creates a directory tree with BusyBox, mount points and the given shell scripts. */
async function createTree(root: string, scripts: Record<string, string>): Promise<void> {
  for (const name of ["bin", "dev", "mnt", "proc", "sys", "tmp"])
    await mkdir(join(root, name), { recursive: true });
  await cp("/bin/busybox", join(root, "bin/busybox"));
  const { stdout: applets } = await execute("/bin/busybox", ["--list"]);
  for (const name of applets.trim().split("\n"))
    if (name !== "busybox") await symlink("busybox", join(root, "bin", name));
  for (const [path, script] of Object.entries(scripts)) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }
}

async function writePartitionTable(image: string): Promise<void> {
  const sector = Buffer.alloc(SECTOR_BYTES);
  sector.set(await readFile("/usr/lib/SYSLINUX/mbr.bin"));
  for (const [index, { status, type, offset, size }] of [BOOT, ROOT].entries()) {
    const entry = sector.subarray(446 + 16 * index);
    entry.writeUInt8(status, 0);
    entry.writeUInt8(type, 4);
    entry.writeUInt32LE(offset / SECTOR_BYTES, 8);
    entry.writeUInt32LE(size / SECTOR_BYTES, 12);
  }
  sector.writeUInt16LE(0xaa55, 510);
  const file = await open(image, "wx");
  await file.write(sector);
  await file.truncate(ROOT.offset + ROOT.size);
  await file.close();
}
