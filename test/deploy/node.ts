/**
 * A Kubernetes Node in namespaces of its own. Its processes and mounts end with its first process,
 * and all of its cgroups are below those that this module creates.
 */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { Daemon } from "../harness/cluster/daemon.ts";
import type { NetHost } from "../harness/cluster/net-hosts.ts";
import { waitFor } from "../harness/cluster/wait.ts";
import { condaToolPath } from "../harness/interop.ts";

const CGROUPS = "/sys/fs/cgroup";
const CONTAINERD_CONFIG = `version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/busybox:latest"
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "cni"
`;

export interface NodeOptions {
  readonly name: string;
  readonly address: string;
  /** Its parent holds the kubeconfig and the image archives. */
  readonly directory: string;
  readonly podCidr: string;
  readonly clusterCidr: string;
  readonly dnsAddress: string;
}

/** Writes a Node's configuration, and returns the shell command that runs it. */
export function configureNode(options: NodeOptions): string {
  const { name, address, directory, podCidr, clusterCidr, dnsAddress } = options;
  const write = (file: string, value: object) =>
    writeFileSync(join(directory, file), JSON.stringify(value));
  mkdirSync(join(directory, "cni"), { recursive: true });
  writeFileSync(join(directory, "containerd.toml"), CONTAINERD_CONFIG);
  write("cni/pods.conf", {
    cniVersion: "0.4.0",
    name: "pods",
    type: "bridge",
    isDefaultGateway: true,
    hairpinMode: true,
    ipam: { type: "host-local", subnet: podCidr },
  });
  write("kube-proxy.json", {
    apiVersion: "kubeproxy.config.k8s.io/v1alpha1",
    kind: "KubeProxyConfiguration",
    clientConnection: { kubeconfig: "../kubeconfig" },
    clusterCIDR: clusterCidr,
    // The size of the table is a setting of the whole machine.
    conntrack: { maxPerCore: 0 },
    oomScoreAdj: 0,
  });
  write("kubelet.json", {
    apiVersion: "kubelet.config.k8s.io/v1beta1",
    kind: "KubeletConfiguration",
    authentication: { x509: { clientCAFile: "../client.crt" } },
    authorization: { mode: "AlwaysAllow" },
    clusterDNS: [dnsAddress],
    clusterDomain: "cluster.local",
    resolvConf: "",
    cgroupsPerQOS: false,
    enforceNodeAllocatable: [],
    // A mounted volume grows only when its pod is synced.
    syncFrequency: "30s",
    failSwapOn: false,
    protectKernelDefaults: true,
    oomScoreAdj: 0,
    volumePluginDir: "/var/lib/kubelet/volume-plugins",
    // The test machine's disk may be almost full.
    evictionHard: { "nodefs.available": "0%" },
    imageGCHighThresholdPercent: 100,
  });
  const script = join(import.meta.dirname, "node.sh");
  return `env -i TMPDIR=/run XDG_RUNTIME_DIR=/run PATH=${condaToolPath("")}:/usr/sbin:/usr/bin bash ${script} ${name} ${address} ${directory}`;
}

export class Node {
  readonly daemon: Daemon;
  readonly #cgroups: readonly string[];

  /** The Node's /var and /mnt are subdirectories of its directory. */
  constructor({ namespace }: NetHost, options: NodeOptions) {
    this.#cgroups = createCgroups(namespace);
    const init = `for cgroup in ${this.#cgroups.join(" ")}; do echo $$ >$cgroup/cgroup.procs; done
      cd ${options.directory}; mkdir -p var/log mnt; ln -sfn /run var/run
      mount -t tmpfs none /run; mount --bind var /var; mount --bind mnt /mnt
      umount --lazy /sys; mount -t sysfs none /sys
      exec unshare --cgroup ${configureNode(options)}`;
    const enter = `nsenter --net=/run/netns/${namespace} unshare --pid --uts --ipc --mount-proc --kill-child`;
    this.daemon = new Daemon([...enter.split(" "), "sh", "-ec", init]);
  }

  async stop(): Promise<void> {
    await this.daemon.kill();
    await waitFor("the Node's processes have exited", () => this.#cgroups.every(removeCgroup));
  }
}

/** Creates a cgroup in each hierarchy. */
function createCgroups(name: string): string[] {
  const parents = readFileSync("/proc/self/cgroup", "utf8")
    .split("\n")
    .map((line) => line.replace("name=", "").split(":"))
    .flatMap(([, controllers, path = ""]) => (controllers ? join(CGROUPS, controllers, path) : []));
  // In version 2, the cgroup of this process cannot delegate its controllers.
  return (parents.length === 0 ? [CGROUPS] : parents).map((parent) => {
    const cgroup = join(parent, name);
    mkdirSync(cgroup);
    for (const file of ["cpuset.cpus", "cpuset.mems"].filter((each) =>
      existsSync(join(parent, each)),
    ))
      writeFileSync(join(cgroup, file), readFileSync(join(parent, file)));
    // By default, all pods together would get the CPU time of one process.
    for (const [file, value] of Object.entries({ "cpu.shares": "6144", "cpu.weight": "600" }))
      if (existsSync(join(cgroup, file))) writeFileSync(join(cgroup, file), value);
    return cgroup;
  });
}

/** Returns false if the cgroup still has processes. */
function removeCgroup(path: string): boolean {
  if (!existsSync(path)) return true;
  // runc freezes a container while it sets its limits, and frozen processes do not die.
  if (existsSync(join(path, "freezer.state"))) writeFileSync(join(path, "freezer.state"), "THAWED");
  for (const entry of readdirSync(path, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroup(join(path, entry.name));
  try {
    rmdirSync(path);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EBUSY") return false;
    throw error;
  }
}
