/** iSCSI servers on loopback, in front of an in-memory cluster with one volume, "disk". */

import { expect, onTestFinished } from "vitest";
import { createMeteredIscsiServer } from "../../../block/daemon/iscsi-metrics.ts";
import { targetNameOf } from "../../../block/volume/initiators.ts";
import { TextSeal } from "../../../cluster/auth/text-seal.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { LoadMeter } from "../../../cluster/coordination/load-meter.ts";
import { Budget, REQUEST_MEMORY } from "../../../cluster/net/budget.ts";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { FakeClient, FakeClock } from "../../gateway/store/fake-cluster.ts";
import { DISK_SIZE, OBJECT_SIZE, until } from "../nbd/server-fixture.ts";
import { MemoryCluster } from "../volume/memory-cluster.ts";
import { type Account, BLOCK, IscsiClient, type Keys } from "./iscsi-client.ts";

export const HOST = "iqn.2026-01.test:host";
export const OTHER_HOST = "iqn.2026-01.test:other";
export const SEAL = new TextSeal([new Uint8Array(32)], REAL_MACHINE);
export const OLD = Buffer.alloc(BLOCK, "old");
export const NEW = Buffer.alloc(BLOCK, "new");
export const ZERO = Buffer.alloc(BLOCK);

export async function startTarget() {
  const cluster = new MemoryCluster();
  /** The volume library of another process. */
  const volumes = cluster.connect("admin");
  await volumes.create("disk", { size: DISK_SIZE, objectSize: OBJECT_SIZE });
  let secretCount = 0;
  /** Each call sets a new secret. */
  const grant = async (username: string, access: "read" | "write" = "write", name = "disk") => {
    const secret = `test-secret-${secretCount++}`;
    if ((await volumes.catalog.require({ name })).initiators?.has(username))
      await volumes.revokeInitiator(name, username);
    const volume = await volumes.grantInitiator(name, username, { access, newSecret: secret });
    return { target: targetNameOf(volume), username, secret };
  };
  const account = await grant(HOST);
  const portals: string[] = [];
  const addServer = () => startServer(cluster, account, portals);
  const record = () => volumes.catalog.require({ name: "disk" });
  return { cluster, volumes, account, grant, record, addServer, ...(await addServer()) };
}

async function startServer(cluster: MemoryCluster, account: Account, portals: string[]) {
  /** Carries all of the server's requests to the cluster. */
  const objects = new FakeClient(cluster.objects);
  /** Drives the server's timeouts. Volumes use the real clock. */
  const clock = new FakeClock();
  const budget = new Budget(clock, REQUEST_MEMORY);
  const metrics = new Metrics();
  const ownVolumes = cluster.connect("iscsi", objects);
  const server = createMeteredIscsiServer(metrics, {
    meter: new LoadMeter(),
    volumes: ownVolumes,
    seal: SEAL,
    randomBytes: REAL_MACHINE.randomBytes,
    clock,
    budget,
    log: SILENT_LOG,
    listPortals: () => portals,
    portalOf: (address) => address,
  });
  const portal = await server.listen("127.0.0.1:0");
  portals.push(portal);
  onTestFinished(async () => {
    objects.resume();
    await server.close();
    await until(() => expect([budget.used, budget.parked]).toEqual([0, 0]));
  });
  const connect = () => IscsiClient.connect(portal);
  const open = async (as = account, keys?: Keys) => await (await connect()).open(as, keys);
  /** Delays the next request for a data object until `release` is called. */
  const holdNextRequest = () => {
    const [reached, gate] = [new Latch(), new Latch()];
    const operate = objects.operate.bind(objects);
    objects.operate = async (address, ...rest) => {
      if (address.object.startsWith("data.") && !reached.isReleased) {
        reached.release();
        await gate.released;
      }
      return await operate(address, ...rest);
    };
    onTestFinished(gate.release);
    return { reached: reached.released, release: gate.release };
  };
  /** Takes all request memory, and returns the function that frees it. */
  const exhaustMemory = () => {
    const other = { principal: "other", stalledSinceMs: () => Infinity, close: () => {} };
    budget.charge(other, REQUEST_MEMORY.capacity);
    return () => budget.release(other, REQUEST_MEMORY.capacity);
  };
  return {
    server,
    portal,
    ownVolumes,
    objects,
    clock,
    budget,
    metrics,
    connect,
    open,
    holdNextRequest,
    exhaustMemory,
  };
}
