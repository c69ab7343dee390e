/**
 * A server that boots systemd and udev in User-Mode Linux, whose kernel has dm-crypt. Its disks are
 * image files. It has this machine's programs, and sees `directory` as /srv.
 */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { dirname, join } from "node:path";
import { onTestFinished } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import type { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { GUEST_TIMEOUT_MS, Guest } from "../../interop/vm/guest.ts";
import { createTap, prepareBoot } from "../../interop/vm/linux-guest.ts";
import { CREATE_ROOT } from "./server.ts";

const MEMORY_MIB = 2_048;
const COMMAND_TIMEOUT_MS = 600_000;
const LOG = ".ci/out/guest-servers.log";
const SHELL_UNIT = `[Service]
Environment=NO_COLOR=1 HOME=/root
WorkingDirectory=/srv
ExecStart=bash /etc/test-shell
`;

export class GuestServer {
  readonly address: string;
  readonly #name: string;
  readonly #net: NetHosts;
  readonly #tap: string;
  readonly #directory: string;
  readonly #systemDisk: string;
  #kernel: Daemon | undefined;
  #shell: Guest | undefined;

  constructor(net: NetHosts, number: number, directory: string) {
    this.address = net.ipOf(number);
    this.#name = `host${number}`;
    this.#net = net;
    this.#tap = createTap(net, number);
    this.#directory = directory;
    this.#systemDisk = join(directory, `${this.#name}.img`);
    mkdirSync(dirname(LOG), { recursive: true });
    onTestFinished(() => this.#kernel?.kill());
  }

  /** Replaces the system disk with a new one, without Kelp. */
  reinstall(): void {
    const tree = join(this.#directory, this.#name);
    for (const path of [tree, this.#systemDisk]) rmSync(path, { recursive: true, force: true });
    mkdirSync(tree, { mode: 0o755 });
    const script = `${CREATE_ROOT}
      rm local-fs.target.wants/disks.service
      mkdir multi-user.target.wants; ln -s ../shell.service multi-user.target.wants
      for unit in ldconfig systemd-firstboot; do ln -s /dev/null $unit.service; done
      cd ${tree}; mkdir dev proc sys run srv mnt tmp .host
      cp /etc/mke2fs.conf etc; echo ${this.#name} >etc/hostname`;
    execFileSync("sh", ["-ec", script], { cwd: tree });
    writeFileSync(join(tree, "etc/systemd/system/shell.service"), SHELL_UNIT);
    execFileSync("mkfs.ext4", ["-q", "-d", tree, this.#systemDisk, "4G"]);
  }

  /** The images in `directory` become /dev/ubdb, /dev/ubdc and so on. */
  async powerOn(...images: string[]): Promise<void> {
    this.#shell = undefined;
    const server = createServer((socket) => {
      this.#shell = new Guest(socket);
    });
    onTestFinished(() => void server.close());
    await once(server.listen(0, this.#net.ipOf(254)), "listening");
    const { address, port } = server.address() as AddressInfo;
    const init = `#!/bin/bash -e
      export PATH=/usr/sbin:/usr/bin
      mount -t proc none /proc; mount -t tmpfs none /run
      mkdir /run/lib; ln -s /usr/lib/uml/modules /run/lib
      modprobe -d /run -a overlay cbc ecb hmac xts algif_skcipher dm-crypt
      ip address add ${this.address}/24 dev vec0; ip link set vec0 up
      mount /dev/ubda /mnt; cd /mnt
      mount -t overlay -o lowerdir=/usr,upperdir=.usr/upper,workdir=.usr/work overlay usr
      mount -t hostfs -o ${this.#directory} none srv
      echo 'exec bash <>/dev/tcp/${address}/${port} >&0 2>&0' >etc/test-shell
      mount --move /proc proc; pivot_root . .host; umount --lazy /.host
      exec /lib/systemd/systemd --unit=multi-user.target`;
    const disks = [this.#systemDisk, ...images.map((image) => join(this.#directory, image))];
    const boot = prepareBoot(join(this.#directory, this.#name), init, this.#tap, MEMORY_MIB, disks);
    this.#kernel = new Daemon(["unshare", "--pid", "--kill-child", "sh", "-c", boot]);
    await this.#kernel.until(`${this.#name} has booted`, () => this.#shell, {
      timeoutMs: GUEST_TIMEOUT_MS,
    });
  }

  async powerOff(): Promise<void> {
    await this.run("systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl poweroff");
    await this.#kernel?.waitForExit();
  }

  /** Runs a shell command of one line as root, and returns its output and error output. */
  async run(command: string): Promise<string> {
    const shell = assertDefined(this.#shell, "a running guest");
    appendFileSync(LOG, `${new Date().toISOString()} ${this.#name}# ${command}\n`);
    const result = shell.run(command, COMMAND_TIMEOUT_MS);
    const explain = async (error: unknown) =>
      `${error}\n${await shell.run("journalctl -n 15; tail -n 3 /var/lib/kelp/log/* || true")}`;
    appendFileSync(LOG, `${await result.catch(explain)}\n`);
    return await result;
  }
}
