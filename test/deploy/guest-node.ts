/** A Kubernetes Node in User-Mode Linux, whose kernel can attach iSCSI and NFS volumes. */
import { join } from "node:path";
import type { NetHosts } from "../harness/cluster/net-hosts.ts";
import type { Guest } from "../interop/vm/guest.ts";
import { bootLinux, startIscsi, startMultipath } from "../interop/vm/linux-guest.ts";
import { run } from "./containers.ts";
import type { Kubernetes } from "./kubernetes.ts";
import { configureNode } from "./node.ts";

/** Unpacking images in a guest takes minutes, so it copies those of node0, which must have no pods. */
export async function bootGuestNode(
  kubernetes: Kubernetes,
  network: NetHosts,
  index: number,
): Promise<Guest> {
  const options = kubernetes.optionsOf(index);
  const { address, directory } = options;
  const start = configureNode(options);
  const images = join(kubernetes.optionsOf(0).directory, "var/lib/containerd");
  await run(["mkfs.ext4", "-O", "^has_journal", "-d", images, join(directory, "images"), "4G"]);
  const guest = await bootLinux(network, Number(address.split(".")[3]), 1_536);
  await startIscsi(guest);
  await startMultipath(guest);
  for (const command of [
    `mount --mkdir -t hostfs -o ${directory} none host`,
    "mount --mkdir -o loop host/images /var/lib/containerd",
    "mount --mkdir -t tmpfs none /var/lib/kubelet",
    `printf '#!/bin/sh\\nexec modprobe -d /run "$@"' >modprobe && chmod +x modprobe`,
    "echo /run/modprobe >/proc/sys/kernel/modprobe && modprobe -a nf_conntrack br_netfilter",
    // The guest's nftables has no IP support.
    "for each in ip{,6}tables; do update-alternatives --set $each /usr/sbin/$each-legacy; done",
    // The kubelet does not start without a clock speed.
    "sed '1a cpu MHz : 1000.0' /proc/cpuinfo >cpuinfo && mount --bind cpuinfo /proc/cpuinfo",
    kubernetes.routesFor(address),
    `${start} &>/var/log/node.log &`,
  ])
    await guest.run(command);
  return guest;
}
