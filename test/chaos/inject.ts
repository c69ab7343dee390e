/** Does a fault to a cluster, and undoes it when its time is over. What follows from it is the cluster's own business. */
import { setTimeout as delay } from "node:timers/promises";
import { present } from "../../cluster/base/assert.ts";
import { damageTable } from "../osd/process/damaged-table.ts";
import type { NetHost } from "../osd/process/net-hosts.ts";
import type { ChaosCluster } from "./chaos-cluster.ts";
import { CONTROLLER, type Fault } from "./fault.ts";
import { firewallRules } from "./firewall.ts";

const LOOK_MS = 50;

/** Resolves with what it came to, if there is more to say than the fault itself. */
export async function inject(cluster: ChaosCluster, fault: Fault): Promise<string | undefined> {
  switch (fault.type) {
    case "kill": {
      const daemon = await found(cluster, fault.daemon);
      signal(cluster, daemon, "SIGKILL");
      return daemon === fault.daemon ? undefined : daemon;
    }
    case "killAll":
      for (const { name } of cluster.daemons) signal(cluster, name, "SIGKILL");
      return undefined;
    case "stop": {
      const daemon = await found(cluster, fault.daemon);
      signal(cluster, daemon, "SIGSTOP");
      await delay(fault.forMs);
      signal(cluster, daemon, "SIGCONT");
      return daemon === fault.daemon ? undefined : daemon;
    }
    case "fillDisk":
      return await fillDisk(cluster, fault);
    case "damageCopies":
      return await damageCopies(cluster, fault.osd);
    case "restartAll":
      return await restartAll(cluster);
    case "addOsd":
      return `osd.${await cluster.addOsd()}`;
    case "removeOsd":
      await cluster.removeOsd(fault.osd);
      return undefined;
    case "firewall": {
      const host = cluster.netHostOf(`osd.${fault.osd}`);
      host.setFirewall(firewallRules(fault, await cluster.map()));
      await delay(fault.forMs);
      host.setFirewall([]);
      return undefined;
    }
    case "cutOff": {
      const host = hostAt(cluster, fault.host);
      host.cutOff();
      await delay(fault.forMs);
      host.reconnect();
      return undefined;
    }
    case "loseOneWay": {
      const [from, to] = [hostAt(cluster, fault.from), hostAt(cluster, fault.to)];
      from.sendNothingTo(to);
      await delay(fault.forMs);
      from.sendAgainTo(to);
      return undefined;
    }
  }
}

function hostAt({ net }: ChaosCluster, index: number): NetHost {
  return present(net, "networks of hosts").host(index + 1);
}

/** False if it does not run at this moment. */
function signal({ supervisor }: ChaosCluster, daemon: string, name: NodeJS.Signals): boolean {
  const pid = supervisor.pidOf(daemon);
  return pid !== undefined && process.kill(pid, name);
}

/** The controller is in a monitor's process. */
async function found(cluster: ChaosCluster, daemon: string): Promise<string> {
  if (daemon !== CONTROLLER) return daemon;
  const { controller } = await cluster.status();
  return `mon.${present(/\d+$/.exec(controller.name)?.[0], controller.name)}`;
}

async function fillDisk(
  { disks, supervisor }: ChaosCluster,
  { osd, forMs }: { readonly osd: number; readonly forMs: number },
): Promise<string> {
  const disk = present(disks.get(osd), "a disk");
  const pid = supervisor.pidOf(`osd.${osd}`);
  disk.fill();
  await delay(forMs);
  const hasEnded = supervisor.pidOf(`osd.${osd}`) !== pid;
  disk.free();
  return hasEnded ? "the OSD ended, as it should" : "the OSD ran on";
}

/** A store has tables when it has started a second time. */
async function damageCopies(cluster: ChaosCluster, osd: number): Promise<undefined> {
  const name = `osd.${osd}`;
  const { supervisor, directory } = cluster;
  const daemon = present(
    cluster.daemons.find((each) => each.name === name),
    name,
  );
  await supervisor.kill(name);
  supervisor.run(daemon);
  await supervisor.serving(name);
  await supervisor.kill(name);
  try {
    await damageTable({ directory: `${directory}/${name}` }, { store: "extent", part: "rows" });
  } finally {
    supervisor.run(daemon);
  }
}

async function restartAll(cluster: ChaosCluster): Promise<undefined> {
  const { daemons, supervisor } = cluster;
  for (const { name } of daemons) {
    if (name.startsWith("osd.")) await cluster.untilOkToStop(Number(name.slice("osd.".length)));
    const pid = supervisor.pidOf(name);
    if (!signal(cluster, name, "SIGTERM")) continue;
    while (supervisor.pidOf(name) === pid) await delay(LOOK_MS);
    await supervisor.serving(name);
  }
}
