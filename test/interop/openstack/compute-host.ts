/** A User-Mode Linux guest with libvirt, and the initiator settings of docs/how-to/volumes.md. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { MULTIPATH_CONFIG_PATH } from "../../../block/initiator/settings.ts";
import type { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import type { Guest } from "../vm/guest.ts";
import { readGuide } from "../vm/iscsi-site.ts";
import { bootLinux, startIscsi, startMultipath } from "../vm/linux-guest.ts";

const HOST_NUMBER = 61;
const MEMORY_MIB = 2_048;
/** User-Mode Linux lacks most of the mechanisms with which libvirt confines QEMU. */
const QEMU_CONFIG = `user = "root"
group = "root"
security_driver = "none"
cgroup_controllers = []
namespaces = []
seccomp_sandbox = 0
remember_owner = 0`;

export interface ComputeHost {
  readonly address: string;
  readonly initiator: string;
  readonly shell: Guest;
}

/** The host runs until the end of the current test. */
export async function bootComputeHost(net: NetHosts): Promise<ComputeHost> {
  const shell = await bootLinux(net, HOST_NUMBER, MEMORY_MIB);
  const initiator = await startIscsi(shell);
  await installFiles(shell, {
    [MULTIPATH_CONFIG_PATH]: readGuide("Configure multipath"),
    "/etc/iscsi/iscsid.conf": readGuide("Set the timeouts"),
    "/etc/libvirt/libvirtd.conf": 'auth_unix_rw = "none"',
    "/etc/libvirt/qemu.conf": QEMU_CONFIG,
    "/etc/hosts": `127.0.0.1 localhost client${HOST_NUMBER}`,
    "/etc/machine-id": "0123456789abcdef".repeat(2),
  });
  await startMultipath(shell);
  for (const command of [
    // libvirtd looks up its default user before it reads qemu.conf.
    "id libvirt-qemu || useradd libvirt-qemu",
    "mkdir -p /var/log/libvirt/qemu && virtlogd --daemon",
    "libvirtd &>libvirtd.log & until [ -e libvirt/libvirt-sock ]; do sleep 0.1; done",
  ])
    await shell.run(command);
  return { address: net.ipOf(HOST_NUMBER), initiator, shell };
}

/** `files` maps paths in the guest to their contents. */
export async function installFiles(shell: Guest, files: Record<string, string>): Promise<void> {
  for (const [path, text] of Object.entries(files)) {
    const source = join(temporaryDirectory(), "file");
    await writeFile(source, `${text}\n`);
    await shell.run(`install -D --mode=644 ${source} ${path}`);
  }
}
