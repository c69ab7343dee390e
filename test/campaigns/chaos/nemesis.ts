/** Injects a fault and removes it when its duration ends. The cluster must recover by itself. */
import { setTimeout as delay } from "node:timers/promises";
import { listPools } from "../../../admin/view/pools.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { NetHost } from "../../harness/cluster/net-hosts.ts";
import { corruptTable } from "../../osd/process/corrupt-table.ts";
import type { ChaosCluster } from "./cluster.ts";
import { CONTROLLER, type Fault, firewallRules, NFS_SERVER } from "./fault.ts";

const POLL_MS = 50;
const PGS_PER_SPLIT = 12;
/** Keeps four pools on four OSDs below the limit of PGs per OSD. */
const MAX_PG_NUM = 56;

/** Resolves with a note for the report, such as the daemon that was hit. */
export async function inject(cluster: ChaosCluster, fault: Fault): Promise<string | undefined> {
  switch (fault.type) {
    case "kill": {
      const daemon = await resolveDaemon(cluster, fault.daemon);
      signal(cluster, daemon, "SIGKILL");
      return daemon === fault.daemon ? undefined : daemon;
    }
    case "killAll":
      for (const { name } of cluster.daemons) signal(cluster, name, "SIGKILL");
      return undefined;
    case "stop": {
      const daemon = await resolveDaemon(cluster, fault.daemon);
      signal(cluster, daemon, "SIGSTOP");
      await delay(fault.forMs);
      signal(cluster, daemon, "SIGCONT");
      return daemon === fault.daemon ? undefined : daemon;
    }
    case "fillDisk":
      return await fillDisk(cluster, fault);
    case "corruptStore":
      return await corruptStore(cluster, fault.osd);
    case "restartAll":
      return await restartAll(cluster);
    case "splitPgs":
      return await splitPgs(cluster);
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
      host.disconnect();
      await delay(fault.forMs);
      host.reconnect();
      return undefined;
    }
    case "loseOneWay": {
      const [from, to] = [hostAt(cluster, fault.from), hostAt(cluster, fault.to)];
      from.blockTrafficTo(to);
      await delay(fault.forMs);
      from.unblockTrafficTo(to);
      return undefined;
    }
  }
}

async function splitPgs(cluster: ChaosCluster): Promise<string> {
  const notes: string[] = [];
  for (const { name, pgNumTarget } of listPools(await cluster.map())) {
    const pgNum = Math.max(pgNumTarget, Math.min(pgNumTarget + PGS_PER_SPLIT, MAX_PG_NUM));
    await cluster.sendCommand({ type: "poolScale", name, pgNum });
    notes.push(`${name} to ${pgNum} PGs`);
  }
  return notes.join(", ");
}

function hostAt({ net }: ChaosCluster, index: number): NetHost {
  return assertDefined(net, "network namespaces").host(index + 1);
}

/** Returns false if the daemon is not running. */
function signal({ supervisor }: ChaosCluster, daemon: string, name: NodeJS.Signals): boolean {
  const pid = supervisor.pidOf(daemon);
  return pid !== undefined && process.kill(pid, name);
}

/** Resolves CONTROLLER and NFS_SERVER to the process that currently has that role. */
async function resolveDaemon(cluster: ChaosCluster, daemon: string): Promise<string> {
  if (daemon === NFS_SERVER) return await cluster.findActiveNfsServer();
  if (daemon !== CONTROLLER) return daemon;
  const { controller } = await cluster.status();
  return `mon.${assertDefined(/\d+$/.exec(controller.name)?.[0], controller.name)}`;
}

async function fillDisk(
  { disks, supervisor }: ChaosCluster,
  { osd, forMs }: { readonly osd: number; readonly forMs: number },
): Promise<string> {
  const disk = assertDefined(disks.get(osd), "a disk");
  const pid = supervisor.pidOf(`osd.${osd}`);
  disk.fill();
  await delay(forMs);
  const hasExited = supervisor.pidOf(`osd.${osd}`) !== pid;
  disk.free();
  return hasExited ? "the OSD exited, as expected" : "the OSD kept running";
}

/** Restarts the OSD once first, so that LevelDB flushes its log to a table. */
async function corruptStore(cluster: ChaosCluster, osd: number): Promise<undefined> {
  const name = `osd.${osd}`;
  const { supervisor, directory } = cluster;
  const daemon = assertDefined(
    cluster.daemons.find((each) => each.name === name),
    name,
  );
  await supervisor.kill(name);
  supervisor.run(daemon);
  await supervisor.waitUntilReady(name);
  await supervisor.kill(name);
  try {
    await corruptTable(
      { directory: `${directory}/${name}` },
      { store: "partitions", part: "object records" },
    );
  } finally {
    supervisor.run(daemon);
  }
}

async function restartAll(cluster: ChaosCluster): Promise<undefined> {
  const { daemons, supervisor } = cluster;
  for (const { name } of daemons) {
    if (name.startsWith("osd.")) await cluster.waitUntilOkToStop(Number(name.slice("osd.".length)));
    const pid = supervisor.pidOf(name);
    if (!signal(cluster, name, "SIGTERM")) continue;
    while (supervisor.pidOf(name) === pid) await delay(POLL_MS);
    await supervisor.waitUntilReady(name);
  }
}
