/** Makes the host h0 of a FaultyCluster a joined one, with a real agent. */
import { mkdir, rename, symlink } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "vitest";
import { queryDisks } from "../../../admin/cluster/disks.ts";
import { HostAgent } from "../../../agent/host/host-agent.ts";
import { readLayout } from "../../../agent/layout/data-directory.ts";
import { LAYOUT_FORMAT } from "../../../agent/layout/layout.ts";
import type { RunContext } from "../../../agent/testing/in-process-cluster.ts";
import { createMemoryDisk } from "../../../agent/testing/storage.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { osdId } from "../../../cluster/base/ids.ts";
import { readAgents } from "../../../cluster/coordination/agent-requests.ts";
import { createHost, readHostTotals } from "../../../cluster/coordination/host-store.ts";
import { HOSTS_PATH } from "../../../cluster/coordination/paths.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { ensurePath } from "../../../cluster/zookeeper/recipe/ensure-path.ts";
import { claimDirectory, recordOsd, storeDirectory } from "../../../osd/daemon/data-directory.ts";
import type { OsdDisk } from "../../../osd/daemon/osd-disk.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { type FaultyCluster, FaultyOsd } from "./faulty-cluster.ts";

/** Agents use a fixed port, so this one gets a loopback address that no other test has. */
const address = `127.78.${process.pid % 250}.1`;
const name = "h0";

/** A disk is a directory with the identity of a store. The store itself is in memory. */
export async function joinHost(cluster: FaultyCluster) {
  const { client, keyring, coordinator, osds } = cluster;
  const directory = temporaryDirectory();
  const [disk, spare] = [join(directory, "disk"), join(directory, "spare")];
  const { cluster: clusterId, uuid } = await cluster.osd(0).disk.claim("");
  const stores = new Map<string, OsdDisk>([[uuid, cluster.osd(0).disk]]);
  const identity = await claimDirectory(disk, clusterId, uuid);
  for (const path of [spare, storeDirectory(disk)]) await mkdir(path);
  await recordOsd(disk, identity, osdId(0));

  const running = new Set(["osd.0"]);
  const idOf = (daemon: string) => Number(daemon.slice("osd.".length));
  const kill = async (daemon: string) => {
    await osds[idOf(daemon)]?.kill();
    running.delete(daemon);
  };
  const waitForStartup = async (daemon: string) => {
    const entry = readLayout(directory)?.daemons.find((each) => each.name === daemon);
    const path = assertDefined(entry?.disk, `the disk of ${daemon}`);
    const found = await claimDirectory(path, clusterId);
    const store = stores.get(found.uuid) ?? createMemoryDisk(path);
    stores.set(found.uuid, store);
    await mkdir(storeDirectory(path), { recursive: true });
    const osd = new FaultyOsd(idOf(daemon), cluster);
    osd.host = name;
    osd.disk = {
      ...store,
      claim: async () => found,
      record: (...args) => recordOsd(path, ...args),
    };
    osds[idOf(daemon)] = osd;
    running.add(daemon);
    await osd.start();
    return undefined;
  };

  const ignore = () => {};
  const createAgent = (context: RunContext) =>
    new HostAgent({
      ...context,
      directory,
      layout: {
        format: LAYOUT_FORMAT,
        cluster: clusterId,
        address,
        tls: true,
        ports: {},
        member: { id: 1, name, hasClusterKey: false, coordinator },
        daemons: [{ name: "osd.0", host: name, disk }],
      },
      supervisor: {
        run: ignore,
        stop: kill,
        kill,
        waitForStartup,
        isRunning: (daemon) => running.has(daemon),
      },
      notify: ignore,
      restart: ignore,
      shutdown: () => expect.unreachable("the host was stopped"),
    });
  await cluster.startService("agent", async (context) => {
    const agent = createAgent(context);
    await agent.listen();
    context.shutdown.register({ name: "agent", phase: "drain", close: () => agent.close() });
  });
  await ensurePath(client, HOSTS_PATH);
  const fields = { address, stores: [uuid], secretHash: name, isLeaving: false };
  await createHost(client, name, { ...fields, roles: ["osd"] }, await readHostTotals(client));

  /** Puts an empty or an unreadable disk in place of that of osd.0, and lets the agent notice. */
  const swapDisk = async (successor: "empty" | "unreadable") => {
    await kill("osd.0");
    await rename(disk, join(directory, `before-${successor}`));
    await (successor === "empty" ? mkdir(disk) : symlink(disk, disk));
    const location = assertDefined((await readAgents(client)).get(name), "the agent");
    await queryDisks({ ...location, keyring, machine: REAL_MACHINE }, osdId(0));
  };
  return { disk, spare, swapDisk };
}
