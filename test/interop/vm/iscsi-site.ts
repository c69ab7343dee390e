/** A small cluster with iSCSI servers, and a Linux guest as their initiator. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { MULTIPATH_CONFIG_PATH } from "../../../block/initiator/settings.ts";
import type { IscsiAccess } from "../../../block/volume/initiators.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { Daemon } from "../../harness/cluster/daemon.ts";
import { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { TestCluster } from "../../harness/cluster/test-cluster.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import type { Guest } from "./guest.ts";
import { bootLinux, startIscsi, startMultipath } from "./linux-guest.ts";

const BY_HAND = "Attach a volume to a host without Kelp";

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
  const run = (script: string): Promise<string> =>
    runScript(
      guest,
      script,
      `KELP_CONNECT_TIMEOUT=1m KELP_COORDINATOR=${cluster.coordinator} KELP_KEY_FILE=${cluster.keyFile}`,
    );
  const serverAt = (portal: string) => assertDefined(servers.get(portal), `a server at ${portal}`);
  const volume = async (...args: string[]) =>
    JSON.parse(await cluster.kelp("volume", ...args, "--json"));
  const measure = async (name: string) =>
    JSON.parse(await cluster.kelp("df", `volume:${name}`, "--json"));
  return { host, guest, initiator, run, volume, measure, serverAt, startServer };
}

function runScript(guest: Guest, script: string, variables = ""): Promise<string> {
  const path = join(temporaryDirectory(), "script");
  writeFileSync(path, script);
  return guest.run(`${variables} bash -e ${path}`);
}

/** Waits until multipathd sees one active path and two standbys. */
export async function waitForPaths(guest: Guest): Promise<void> {
  const states = () => guest.run("multipathd show paths raw format %T | sort");
  await expect.poll(states, { timeout: 90_000, interval: 1_000 }).toBe("ghost\nghost\nready");
}

/** Attaches the volume as the guide describes, with digests. Returns the script that detaches it. */
export async function attachByHand(guest: Guest, access: IscsiAccess): Promise<string> {
  const { target, portals, wwid, username, secret } = access;
  const variables = `TARGET=${target} PORTALS='${portals.join(" ")}' WWID=${wwid} IQN=${username} SECRET=${secret}\n`;
  await startMultipath(guest);
  await runScript(
    guest,
    `mkdir -p /etc/multipath/conf.d
    echo '${readGuide("Configure multipath")}' >${MULTIPATH_CONFIG_PATH}
    multipathd reconfigure
    echo '${readGuide("Set the timeouts")}' >>/etc/iscsi/iscsid.conf
    printf 'node.conn[0].iscsi.%sDigest = CRC32C\\n' Header Data >>/etc/iscsi/iscsid.conf`,
  );
  await runScript(guest, variables + readGuide(BY_HAND, 1));
  await waitForPaths(guest);
  expect(await guest.run(`udevadm settle; realpath /dev/disk/by-id/scsi-${wwid}`)).toBe(
    "/dev/dm-0",
  );
  expect(await guest.run("sort -u /sys/class/iscsi_connection/*/*_digest")).toBe("1");
  return variables + readGuide(BY_HAND, 2);
}

/** Returns a code block that follows a heading of the iSCSI guide. */
export function readGuide(heading: string, index = 0): string {
  const section = readFileSync("docs/how-to/volumes.md", "utf8").split(`## ${heading}\n`)[1];
  return assertDefined(section?.split(/^```\w*\n/m)[2 * index + 1], `code in "${heading}"`);
}
