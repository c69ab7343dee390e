/** A CloudStack zone without system VMs, whose only KVM host is a User-Mode Linux guest. */
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import type { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { waitFor } from "../../harness/cluster/wait.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { buildGuestImage } from "../vm/guest-image.ts";
import { API_URL, type Api } from "./cloudstack-api.ts";
import { bootComputeHost, type ComputeHost, installFiles } from "./compute-host.ts";

export const { KELP_CLOUDSTACK_AGENT: AGENT_DIRECTORY = "" } = process.env;
export const AGENT_LOG = "/run/agent.log";
export const POLL = { timeout: 600_000, interval: 3_000 };
const CONFIG_DIRECTORY = "/etc/cloudstack/agent";
/** The default is a minute, which could miss a failover. The timeout and retries are unchanged. */
const HEARTBEAT_INTERVAL_MS = 3_000;

/** The guest has no KVM, cgroups or traffic shaping. The agent's hook leaves the disks as they are. */
const DOMAIN_HOOK = `#!/bin/sh
printf '%s\\n' "$2" | sed -e "s/<domain type='kvm'/<domain type='qemu'/" -e '/<emulator>/d' \\
  -e '/<cputune>/,/<.cputune>/d' -e '/<bandwidth>/,/<.bandwidth>/d'`;

const LOG_CONFIG = `<Configuration>
  <Appenders><Console name="out"><PatternLayout pattern="%d %p %c{1} %m%n"/></Console></Appenders>
  <Loggers><Root level="INFO"><AppenderRef ref="out"/></Root></Loggers>
</Configuration>`;

/** Returns the parameters with which other calls refer to the zone and its cluster. */
export async function createZone(api: Api, net: NetHosts, name: string) {
  const gateway = net.ipOf(254);
  const dns = { dns1: gateway, internaldns1: gateway };
  const zoneid = (await api("createZone", { name, networktype: "Advanced", ...dns })).zone.id;
  const physical = { name, zoneid, isolationmethods: "VLAN", vlan: "100-110" };
  const { id } = (await api("createPhysicalNetwork", physical)).physicalnetwork;
  for (const traffictype of ["Guest", "Management", "Public"])
    await api("addTrafficType", { physicalnetworkid: id, traffictype });
  await api("updatePhysicalNetwork", { id, state: "Enabled" });
  const range = { gateway, netmask: "255.255.255.0", startip: net.ipOf(70), endip: net.ipOf(79) };
  const podid = (await api("createPod", { name, zoneid, ...range })).pod.id;
  const kind = { hypervisor: "KVM", clustertype: "CloudManaged" };
  const { cluster } = await api("addCluster", { clustername: name, zoneid, podid, ...kind });
  await api("updateZone", { id: zoneid, allocationstate: "Enabled" });
  onTestFinished(() => api("updateZone", { id: zoneid, allocationstate: "Disabled" }));
  return { zoneid, podid, clusterid: cluster[0].id };
}

/** The agent registers itself in the zone, pod and cluster called `name`, which needs no SSH. */
export async function startKvmHost(api: Api, net: NetHosts, name: string): Promise<ComputeHost> {
  await api("updateConfiguration", { name: "ca.plugin.root.auth.strictness", value: "false" });
  const host = await bootComputeHost(net);
  await installFiles(host.shell, {
    [`${CONFIG_DIRECTORY}/agent.properties`]: Object.entries({
      resource: "com.cloud.hypervisor.kvm.resource.LibvirtComputingResource",
      guid: randomUUID(),
      host: new URL(API_URL).hostname,
      zone: name,
      pod: name,
      cluster: name,
      "private.network.device": "vec0",
      "public.network.device": "cloudbr0",
      "guest.network.device": "cloudbr0",
      "host.cpu.manual.speed.mhz": 2_000,
      "vddk.lib.dir": "/run/vddk",
      "kvm.heartbeat.update.frequency": HEARTBEAT_INTERVAL_MS,
    })
      .map((entry) => entry.join("="))
      .join("\n"),
    [`${CONFIG_DIRECTORY}/environment.properties`]: `paths.script=${AGENT_DIRECTORY}`,
    // Otherwise the agent searches the whole file system for VMware's library, several times.
    "/run/vddk/lib64/libvixDiskLib.so": "",
    [`${CONFIG_DIRECTORY}/log4j-cloud.xml`]: LOG_CONFIG,
    [`${CONFIG_DIRECTORY}/hooks/libvirt-vm-xml-transformer.sh`]: DOMAIN_HOOK,
  });
  const java = "java -Xmx384m -XX:TieredStopAtLevel=1 -Djava.io.tmpdir=/run -Djna.tmpdir=/run";
  for (const command of [
    `chmod +x ${CONFIG_DIRECTORY}/hooks/*`,
    "mount -t tmpfs none /mnt; mkdir -p /var/lib/libvirt/images /dev/pts",
    "mount -t devpts none /dev/pts; modprobe -a 8021q bridge dummy tun",
    "ip link add cloudbr0 up type bridge && ip link add eth0 up master cloudbr0 type dummy",
    `ip route add default via ${net.ipOf(254)}`,
    `${java} -cp '${CONFIG_DIRECTORY}:${AGENT_DIRECTORY}/lib/*' com.cloud.agent.AgentShell &>${AGENT_LOG} &`,
  ])
    await host.shell.run(command);
  const isUp = async () => {
    await host.shell.run(`pgrep java || ! tail -n 40 ${AGENT_LOG}`);
    const { host: hosts = [] } = await api("listHosts", { type: "Routing", state: "Up" });
    return hosts.some(({ zonename = "" }) => zonename === name);
  };
  await waitFor("the KVM host is up", isUp, { timeoutMs: POLL.timeout, intervalMs: POLL.interval });
  return host;
}

/** The KVM host downloads this template itself, so it needs no secondary storage VM. */
export async function registerTemplate(api: Api, net: NetHosts, zoneid: string): Promise<string> {
  const directory = temporaryDirectory();
  const path = join(directory, "guest.qcow2");
  execFileSync("qemu-img", ["convert", "-O", "qcow2", await buildGuestImage(directory), path]);
  const image = readFileSync(path);
  const server = createServer((_, response) =>
    response.setHeader("content-length", image.length).end(image),
  );
  onTestFinished(() => void server.close());
  await once(server.listen(0, net.ipOf(254)), "listening");
  const { address, port } = server.address() as AddressInfo;
  const { ostype } = await api("listOsTypes", { description: "Other PV (64-bit)" });
  const { template } = await api("registerTemplate", {
    name: "guest",
    url: `http://${address}:${port}/guest.qcow2`,
    directdownload: "true",
    format: "QCOW2",
    hypervisor: "KVM",
    ostypeid: ostype[0].id,
    zoneid,
  });
  return template[0].id;
}
