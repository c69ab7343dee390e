/** A small cluster with iSCSI servers, and a Linux guest as their initiator. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { Daemon } from "../../harness/cluster/daemon.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { bootLinux, startIscsi } from "./linux-guest.ts";

export type IscsiSite = Awaited<ReturnType<typeof startIscsiSite>>;

/** Starts two servers. Everything stops at the end of the current test. */
export async function startIscsiSite() {
  const net = new NetHosts(1);
  onTestFinished(net.remove);
  const host = net.host(1);
  const cluster = await TestCluster.start({ hosts: [host] });
  onTestFinished(() => cluster.close());
  await cluster.addOsd({ host, flags: ["--listen", `${host.address}:0`] });
  await cluster.createPool({ name: "volumes", pgNum: 4, size: 1 });

  const servers = new Map<string, Daemon>();
  const startServer = async (portal = `${host.address}:${3_260 + servers.size}`) => {
    const server = cluster.spawn(
      ["nbd", "run", "--listen", "127.0.0.1:0", "--iscsi", portal],
      host,
    );
    servers.set(portal, server);
    await server.waitForLine(/listening on/);
  };
  const [guest] = await Promise.all([bootLinux(net, 61, 512), startServer(), startServer()]);
  const initiator = await startIscsi(guest);

  /** Runs a script in the guest, where `kelp` uses this cluster. */
  const run = (script: string): Promise<string> => {
    const path = join(temporaryDirectory(), "script");
    writeFileSync(path, script);
    return guest.run(
      `KELP_CONNECT_TIMEOUT=1m KELP_COORDINATOR=${cluster.coordinator} KELP_KEY_FILE=${cluster.keyFile} bash -e ${path}`,
    );
  };
  const serverAt = (portal: string) => assertDefined(servers.get(portal), `a server at ${portal}`);
  const volume = async (...args: string[]) =>
    JSON.parse(await cluster.kelp("volume", ...args, "--json"));
  return { host, guest, initiator, run, volume, serverAt, startServer };
}

/** Returns a code block that follows a heading of the iSCSI guide. */
export function readGuide(heading: string, index = 0): string {
  const section = readFileSync("docs/how-to/iscsi.md", "utf8").split(`## ${heading}\n`)[1];
  return assertDefined(section?.split(/^```\w*\n/m)[2 * index + 1], `code in "${heading}"`);
}
