/** An NFS server of a local cluster and a Linux client, until the end of the current test. */
import { onTestFinished } from "vitest";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import type { LocalCluster } from "../../harness/cluster/local-cluster.ts";
import type { NetHosts } from "../../harness/cluster/net-hosts.ts";
import { bootLinux } from "./linux-guest.ts";

/** The numbers of their addresses. */
export const GUEST = 61;
export const SERVER = 254;
/** The mount options of version 3. The server has no port mapper and no lock manager. */
export const VERSION_3 = "vers=3,proto=tcp,port=2049,mountport=2049,nolock";

/** The file system `name` must be in a group of the same name. */
export async function exportToGuest(cluster: LocalCluster, net: NetHosts, name: string) {
  const startServer = async ({ directory } = cluster) => {
    const args = ["nfs", "run", "--group", name, "--listen", `${net.ipOf(SERVER)}:2049`];
    const server = spawnKelp(args, { env: { ...process.env, KELP_DIR: directory } });
    onTestFinished(() => server.kill());
    await server.waitForLine(/2049/);
    return server;
  };
  const [server, guest] = await Promise.all([startServer(), bootLinux(net, GUEST, 512)]);
  /** Mounts the file system at /mnt, with an empty cache. */
  const mount = (options: string) =>
    guest.run(`umount -q /mnt; mount -t nfs -o ${options} ${net.ipOf(SERVER)}:/${name} /mnt`);
  return { server, startServer, guest, mount };
}
