/** User-Mode Linux guests, which provide the kernel's NFS client, iSCSI initiator and multipath. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { dirname, join } from "node:path";
import { describe, onTestFinished } from "vitest";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { checkNamespaceSupport, type NetHosts } from "../../harness/cluster/net-hosts.ts";
import { interopTool, type Suite } from "../../harness/interop.ts";
import { KELP_SCRIPT } from "../../harness/kelp-script.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { GUEST_TIMEOUT_MS, Guest } from "./guest.ts";

/** The output of `kernel` is the guest's /dev/console. */
export type LinuxGuest = Guest & { readonly kernel: Daemon };

/** Declares a suite that calls `bootLinux`. */
export const describeWithLinux: Suite = (name, body) =>
  describe.skipIf(checkNamespaceSupport())("as root", { timeout: 600_000 }, () =>
    interopTool({ command: "linux.uml", debianPackage: "user-mode-linux" })(name, body),
  );

/**
 * Boots a guest named clientNUMBER at `net.ipOf(number)`, until the end of the current test. It sees
 * this machine's files read-only, and so has its programs, including `node` and `kelp`. Commands run
 * in /run, which is writable.
 */
export async function bootLinux(
  net: NetHosts,
  number: number,
  memoryMib = 256,
): Promise<LinuxGuest> {
  let guest: Guest | undefined;
  const server = createServer((socket) => {
    guest = new Guest(socket);
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, net.ipOf(254)), "listening");
  const { address, port } = server.address() as AddressInfo;
  const directory = temporaryDirectory();
  const init = `#!/bin/bash
    export PATH=${directory}:/usr/sbin:/usr/bin:${dirname(process.execPath)}
    export HOME=/run TMPDIR=/run MODPROBE_OPTIONS="-d /run"
    mount -t proc none /proc; mount -t sysfs none /sys; mount -t tmpfs none /run; cd /run
    mkdir lib; ln -s /usr/lib/uml/modules lib; modprobe -a nfsv3 nfsv4
    hostname client${number}
    ip address add ${net.ipOf(number)}/24 dev vec0; ip link set vec0 up; ip link set lo up
    exec bash <>/dev/tcp/${address}/${port} >&0 2>&0`;
  const kelp = `#!/bin/sh\nexec ${process.execPath} ${KELP_SCRIPT} "$@"`;
  writeFileSync(join(directory, "kelp"), kelp, { mode: 0o755 });

  const boot = prepareBoot(directory, init, createTap(net, number), memoryMib);
  // The PID namespace ends all of the kernel's processes.
  const kernel = new Daemon(["unshare", "--pid", "--kill-child", "sh", "-c", boot]);
  onTestFinished(() => kernel.kill());
  const booted = kernel.until("the guest has booted", () => guest, { timeoutMs: GUEST_TIMEOUT_MS });
  return Object.assign(await booted, { kernel });
}

export function createTap(net: NetHosts, number: number): string {
  const tap = `${net.bridge}-${number}`;
  execFileSync("ip", ["tuntap", "add", tap, "mode", "tap"]);
  onTestFinished(() => void execFileSync("ip", ["link", "delete", tap]));
  execFileSync("ip", ["link", "set", tap, "master", net.bridge, "up"]);
  return tap;
}

/** Returns a shell command that boots a guest with the script `init`. */
export function prepareBoot(
  directory: string,
  init: string,
  tap: string,
  memoryMib: number,
  disks: readonly string[] = [],
) {
  writeFileSync(join(directory, "init"), init, { mode: 0o755 });
  const library = join(directory, "pad-xstate.so");
  const source = join(import.meta.dirname, "pad-xstate.c");
  execFileSync("cc", ["-shared", "-fPIC", "-Wl,-z,now", "-o", library, source]);
  // Large transfers stall without gro=1.
  return `LD_PRELOAD=${library} linux.uml mem=${memoryMib}M uml_dir=${directory} \\
    root=/dev/root rootfstype=hostfs ro quiet con=null con0=null,fd:1 \\
    ${disks.map((image, index) => `ubd${index}=${image}`).join(" ")} \\
    vec0:transport=tap,ifname=${tap},gro=1 init=${directory}/init | cat`;
}

/** Starts udev and iscsid, and returns the initiator's name. /etc and /var become writable. */
export async function startIscsi(guest: Guest): Promise<string> {
  const name = `iqn.2000-01.test.example:${await guest.run("hostname")}`;
  for (const command of [
    "modprobe -a overlay loop iscsi_tcp sd_mod dm-multipath dm-service-time",
    "mkdir -p lock /dev/shm {upper,work}/{etc,var}; ln -s /proc/self/fd /dev/fd",
    ...["etc", "var"].map(
      (each) =>
        `mount -t overlay -o lowerdir=/${each},upperdir=upper/${each},workdir=work/${each} none /${each}`,
    ),
    "rm -rf /etc/multipath* /etc/iscsi/nodes",
    `echo InitiatorName=${name} >/etc/iscsi/initiatorname.iscsi`,
    "/lib/systemd/systemd-udevd --daemon &>udevd.log",
    "iscsid --foreground &>iscsid.log & until grep -q ISCSIADM /proc/net/unix; do sleep 0.1; done",
  ])
    await guest.run(command);
  return name;
}

/** Starts multipathd with its default settings. Call `startIscsi` first. */
export async function startMultipath(guest: Guest): Promise<void> {
  await guest.run("multipathd -d &>multipathd.log &");
  await guest.run("until multipathd show daemon | grep -E 'idle|running'; do sleep 0.1; done");
}
