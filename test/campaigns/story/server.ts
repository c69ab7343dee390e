/**
 * A server that boots systemd in a container. Its system disk and data disks are ext4 file systems
 * on loop devices, so a power cut loses the writes that were not synced. By default, it has
 * this machine's programs, except Node.
 */
import { execFile, execFileSync } from "node:child_process";
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { vi } from "vitest";
import { Daemon } from "../../harness/cluster/daemon.ts";
import type { NetHost } from "../../harness/cluster/net-hosts.ts";
import { failLoopDisks } from "../../harness/loop-disks.ts";

export const CREATE_ROOT = `
  mkdir -p usr .usr/upper/bin .usr/work etc/systemd/system/local-fs.target.wants root \\
    etc/apt/apt.conf.d etc/apt/preferences.d var/cache/apt/archives/partial var/log/apt var/log/journal \\
    var/lib/dpkg/info var/lib/dpkg/updates
  for each in bin sbin lib lib64; do ln -s usr/$each $each; done
  mknod .usr/upper/bin/node c 0 0
  cp -L /etc/os-release /etc/passwd /etc/group /etc/login.defs /etc/ld.so.cache etc
  cp -a /etc/alternatives etc
  cp /var/lib/dpkg/status var/lib/dpkg; cp /var/lib/dpkg/info/format var/lib/dpkg/info
  (cd var/lib/dpkg/info; ls /var/lib/dpkg/info | grep '[.]list$' | xargs touch)
  touch etc/machine-id etc/apt/sources.list
  cd etc/systemd/system
  for unit in getty.target systemd-logind.service; do ln -s /dev/null $unit; done
  ln -s ../disks.service local-fs.target.wants`;

const COPY_ROOT = `
  cp -a "$0/." .; : > etc/machine-id
  cd etc/systemd/system
  for unit in getty.target systemd-logind.service; do ln -s /dev/null $unit; done
  mkdir -p local-fs.target.wants; ln -s ../disks.service local-fs.target.wants`;

/** In a container, systemd ignores the block devices in /etc/fstab. */
const DISKS_UNIT = `[Unit]
DefaultDependencies=no
Before=local-fs.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=mount --all
`;

export interface ServerOptions {
  readonly name: string;
  /** Holds the disks of all servers. Its subdirectory `shared` is their working directory. */
  readonly root: string;
  readonly net: NetHost;
  readonly diskCount: number;
  /** A root file system to copy and boot, instead of this machine's programs. */
  readonly system?: string | undefined;
}

export class Server {
  readonly name: string;
  readonly net: NetHost;
  /** The data disks' devices, by mount point. */
  readonly disks = new Map<string, string>();
  readonly #root: string;
  readonly #systemDisk: string;
  readonly #hasOwnSystem: boolean;
  readonly #descriptors: number[] = [];
  #container: Daemon | undefined;
  #initPid = "";

  constructor({ name, root, net, diskCount, system }: ServerOptions) {
    this.name = name;
    this.net = net;
    this.#root = root;
    this.#hasOwnSystem = system !== undefined;
    const tree = join(root, name);
    mkdirSync(tree, { mode: 0o755 });
    execFileSync("sh", system ? ["-ec", COPY_ROOT, system] : ["-ec", CREATE_ROOT], { cwd: tree });
    for (let number = 1; number <= diskCount; number++) {
      mkdirSync(join(tree, `mnt/disk${number}`), { recursive: true });
      this.disks.set(`/mnt/disk${number}`, this.#createDisk());
    }
    const fstab = [...this.disks].map(([path, device]) => `${device} ${path} ext4 nofail\n`);
    writeFileSync(join(tree, "etc/fstab"), fstab.join(""));
    writeFileSync(join(tree, "etc/systemd/system/disks.service"), DISKS_UNIT);
    this.#systemDisk = this.#createDisk("-d", tree);
  }

  get isOn(): boolean {
    return this.#initPid !== "";
  }

  async powerOn(): Promise<void> {
    const { name, net } = this;
    const tree = join(this.#root, name);
    const binds = [
      ...this.disks.values(),
      `${this.#root}/shared:/srv`,
      `${this.#root}/shared/hosts:/etc/hosts`,
    ];
    // From version 256 on, systemd refuses cgroup v1, which this machine may use.
    const prepareSystem = this.#hasOwnSystem
      ? "export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1"
      : "mount -t overlay -o lowerdir=/usr,upperdir=.usr/upper,workdir=.usr/work overlay usr";
    const script = `mount ${this.#systemDisk} ${tree}; cd ${tree}
      ${prepareSystem}
      export SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
      exec systemd-nspawn -D ${tree} --machine=${net.namespace} --hostname=${name} --register=no \\
        --keep-unit --console=pipe --network-namespace-path=/run/netns/${net.namespace} \\
        --capability=CAP_NET_ADMIN ${binds.map((each) => `--bind=${each}`).join(" ")} \\
        --boot systemd.unit=multi-user.target`;
    net.resetAddresses();
    net.reconnect();
    const container = new Daemon(["unshare", "--mount", "sh", "-ec", this.#enterCgroup() + script]);
    this.#container = container;
    const probe = async () => {
      if (!container.isRunning) return;
      this.#initPid = `${execFileSync("pgrep", ["-xP", `${container.pid}`, "systemd"])}`.trim();
      await this.run("systemctl is-active multi-user.target");
    };
    await vi.waitFor(probe, { timeout: 120_000, interval: 250 });
    if (!container.isRunning) throw new Error(`${name} did not boot: ${container.outputTail}`);
  }

  async cutPower(): Promise<void> {
    if (!this.isOn) return;
    this.net.disconnect();
    // Servers that lose power together all leave the network before any disk fails.
    await Promise.resolve();
    try {
      this.failDisks(...this.disks.keys(), "/");
    } finally {
      process.kill(Number(this.#initPid), "SIGKILL");
    }
    this.#initPid = "";
    await this.#container?.waitForExit();
  }

  failDisks(...paths: string[]): void {
    failLoopDisks(paths.map((path) => `/proc/${this.#initPid}/root${path}`));
  }

  /** Runs a script as root, and returns its standard output. */
  run(script: string): Promise<string> {
    const env = { PATH: "/usr/sbin:/usr/bin", NO_COLOR: "1" };
    const args = ["--all", "--target", this.#initPid, "sh", "-ec", `cd /srv; ${script}`];
    return new Promise((resolve, reject) => {
      execFile("nsenter", args, { env, maxBuffer: 1 << 26 }, (error, out, err) => {
        if (error === null) resolve(out.trim());
        else reject(new Error(`${this.name}: ${script}\n${out}${err.slice(-4_000)}`));
      }).stdin?.end();
    });
  }

  async remove(): Promise<void> {
    await this.cutPower();
    for (const descriptor of this.#descriptors) closeSync(descriptor);
    execFileSync("sh", ["-c", this.#forEachCgroup("find $group -type d -delete || true")]);
  }

  /** With --keep-unit, all containers would otherwise manage the same control groups. */
  #enterCgroup(): string {
    return this.#forEachCgroup("mkdir -p $group; echo $$ > $group/cgroup.procs");
  }

  #forEachCgroup(script: string): string {
    const [, own] = /^0::(.*)/m.exec(readFileSync("/proc/self/cgroup", "utf8")) ?? [];
    return `for mount in $(findmnt -no TARGET -t cgroup2; findmnt -no TARGET -O name=systemd); do
      group=$mount${own}/${this.net.namespace}; ${script}
    done\n`;
  }

  #createDisk(...options: string[]): string {
    const image = join(this.#root, `${this.name}.${this.#descriptors.length}.img`);
    execFileSync("mkfs.ext4", ["-q", ...options, image, "8G"]);
    const device = `${execFileSync("losetup", ["--find", "--show", image])}`.trim();
    this.#descriptors.push(openSync(device, "r"));
    // The kernel postpones this until the last close, so a killed test leaves no device behind.
    execFileSync("losetup", ["--detach", device]);
    return device;
  }
}
