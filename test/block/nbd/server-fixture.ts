/** An NBD server on loopback, in front of an in-memory cluster with one volume, "disk". */
import { expect, onTestFinished, vi } from "vitest";
import { NbdServer, type NbdServerOptions } from "../../../block/nbd/server.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { FakeClient, FakeClock } from "../../gateway/store/fake-cluster.ts";
import { MemoryCluster } from "../volume/memory-cluster.ts";
import { NbdClient } from "./nbd-client.ts";

export const OBJECT_SIZE = 64 << 10;
export const DISK_SIZE = 64 << 20;

export function until(check: () => unknown): Promise<unknown> {
  return vi.waitFor(check, { interval: 2, timeout: 4_000 });
}

export async function startServer(options: Pick<NbdServerOptions, "tls" | "observe"> = {}) {
  const cluster = new MemoryCluster();
  /** The volume library of another process. */
  const volumes = cluster.connect("admin");
  await volumes.create("disk", { size: DISK_SIZE, objectSize: OBJECT_SIZE });
  /** Carries all of the server's requests to the cluster. */
  const objects = new FakeClient(cluster.objects);
  /** Drives the server's timeouts. Volumes use the real clock. */
  const clock = new FakeClock();
  const own = cluster.connect("nbd", objects);
  const server = new NbdServer({ ...options, volumes: own, clock, log: SILENT_LOG });
  const address = await server.listen("127.0.0.1:0");
  const clients: NbdClient[] = [];
  onTestFinished(async () => {
    objects.resume();
    for (const client of clients) client.close();
    await server.close();
    await until(() => expect(server.budget.used).toBe(0));
  });
  const connect = async (flags?: number): Promise<NbdClient> => {
    const client = await NbdClient.connect(address, flags);
    clients.push(client);
    return client;
  };
  const open = async (name = "disk", isStructured = true): Promise<NbdClient> =>
    await (await connect()).open(name, { isStructured });
  const record = () => volumes.catalog.require({ name: "disk" });
  return { cluster, volumes, objects, clock, server, connect, open, record };
}
