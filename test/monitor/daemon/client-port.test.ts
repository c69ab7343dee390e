import { describe, expect, onTestFinished, test, vi } from "vitest";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { digestOf, openCoordinator } from "../../../cluster/coordination/identity.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { existsRequest, OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import { PROVISIONAL_TIMEOUT_MS } from "../../../monitor/daemon/client-port.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";
import { rawPacket } from "../zookeeper/server-fixture.ts";
import { RawClient } from "./raw-client.ts";
import {
  type SingleMonitor,
  type SingleMonitorOptions,
  startSingleMonitor,
} from "./single-monitor.ts";

async function start(options: SingleMonitorOptions = {}): Promise<SingleMonitor> {
  const monitor = await startSingleMonitor(options);
  onTestFinished(() => monitor.close());
  return monitor;
}

function client({ address }: SingleMonitor, localAddress = "127.0.0.1"): RawClient {
  const rawClient = new RawClient(address, { localAddress });
  onTestFinished(() => void rawClient.socket.destroy());
  return rawClient;
}

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await new Promise((resolve) => setImmediate(resolve));
}

const exists = (xid: number, path: string): Uint8Array =>
  rawPacket(xid, OPCODES.exists, encode(existsRequest, { path, watch: false }));
const xidOf = (packet: Uint8Array): number => Buffer.from(packet).readInt32BE(0);

test("packets split at any byte are answered in order", async () => {
  const first = client(await start());
  expect((await first.connect()).byteLength).toBe(37);
  const frames = [1, 2, 3].map((xid) => {
    const body = exists(xid, "/");
    const size = Buffer.alloc(4);
    size.writeInt32BE(body.byteLength);
    return Buffer.concat([size, body]);
  });
  for (const byte of Buffer.concat(frames)) first.socket.write(Uint8Array.of(byte));
  for (const xid of [1, 2, 3]) expect(xidOf(await first.packet())).toBe(xid);
});

describe("four-letter commands", () => {
  test("are answered, and the connection is closed", async () => {
    const first = client(await start());
    first.socket.write("ruok");
    await first.closed();
    expect(first.text).toBe("imok");
  });

  test("are answered after the client half-closes", async () => {
    const monitor = await start();
    for (const command of ["srvr", "mntr", "envi", "stat"]) {
      const first = client(monitor);
      first.socket.end(command);
      await first.closed();
      expect(first.text.length).toBeGreaterThan(20);
    }
    await until(() => monitor.port.connectionCount === 0);
  });

  test("are not recognized after the handshake", async () => {
    const first = client(await start());
    await first.connect();
    first.socket.write("ruok");
    await first.closed();
    expect(first.text).not.toContain("imok");
  });
});

describe("packet lengths", () => {
  test.each([
    ["larger than jute.maxbuffer", 0xfffff + 1],
    ["negative", -1],
  ])("%s: close the connection and log the limit", async (_, size) => {
    const monitor = await start();
    const [bad, good] = [client(monitor), client(monitor)];
    await good.connect();
    const bytes = Buffer.alloc(4);
    bytes.writeInt32BE(size);
    bad.socket.write(bytes);
    await bad.closed();
    expect(monitor.logs.at(-1)).toContain("jute.maxbuffer");
    good.send(exists(1, "/"));
    expect(xidOf(await good.packet())).toBe(1);
  });

  test("packets received before an invalid length are still processed", async () => {
    const monitor = await start();
    const first = client(monitor);
    await first.connect();
    const packet = exists(7, "/");
    const bytes = Buffer.concat([Buffer.alloc(4), packet, Buffer.from([0x7f, 0, 0, 0])]);
    bytes.writeInt32BE(packet.byteLength);
    first.socket.write(bytes);
    await first.closed();
    await until(() => monitor.server.counts.packetsReceived === 2);
  });
});

test("a large partial packet over the global limit closes its connection", async () => {
  const monitor = await start({ port: { maxPartialBytes: 1_500_000 } });
  const part = (bytes: number): Buffer => {
    const packet = Buffer.alloc(4 + bytes);
    packet.writeInt32BE(900_000);
    return packet;
  };
  const [first, second, small] = [client(monitor), client(monitor), client(monitor)];
  await Promise.all([first, second, small].map((each) => each.connect()));
  small.socket.write(part(10));
  for (const large of [first, second]) large.socket.write(part(800_000));
  const survivor = await Promise.race([
    first.closed().then(() => second),
    second.closed().then(() => first),
  ]);
  expect(monitor.logs.at(-1)).toContain("memory");
  expect(monitor.port.connectionCount).toBe(2);
  survivor.socket.write(Buffer.alloc(100_000));
  await until(() => monitor.server.counts.packetsReceived === 4);
});

describe("the number of connections", () => {
  test("is bounded per address", async () => {
    const monitor = await start({ port: { maxConnectionsPerAddress: 2 } });
    const [first, second] = [client(monitor), client(monitor)];
    await Promise.all([first.connect(), second.connect()]);
    const third = client(monitor);
    await third.closed();
    expect(monitor.port.rejectedCount).toBe(1);
    expect(monitor.logs.at(-1)).toContain("maxClientCnxns");
    first.socket.destroy();
    await until(() => monitor.port.connectionCount === 1);
    await client(monitor).connect();
  });

  test("is shared between addresses at the total limit", async () => {
    const monitor = await start({ port: { maxConnections: 3 } });
    for (let count = 0; count < 2; count++) await client(monitor).connect();
    const newest = client(monitor);
    await newest.connect();
    await client(monitor, "127.0.0.2").connect();
    await newest.closed();
    await client(monitor, "127.0.0.2").closed();
  });

  test("is bounded in total", async () => {
    const monitor = await start({ port: { maxConnections: 1 } });
    await client(monitor).connect();
    await client(monitor).closed();
    expect(monitor.port.rejectedCount).toBe(1);
  });
});

test("a full event queue pauses connections without losing requests", async () => {
  const monitor = await start({ queueCapacity: 2 });
  const clients = Array.from({ length: 20 }, () => client(monitor));
  await Promise.all(clients.map((each) => each.connect()));
  for (const each of clients) {
    for (let xid = 1; xid <= 50; xid++) each.send(exists(xid, "/"));
  }
  for (const each of clients) {
    for (let xid = 1; xid <= 50; xid++) expect(xidOf(await each.packet())).toBe(xid);
  }
});

test("responses to a client that does not read are paused", async () => {
  const monitor = await start({ limits: { pauseOutputBytes: 200_000 } });
  const [slow, healthy] = [client(monitor), client(monitor)];
  await Promise.all([slow.connect(), healthy.connect()]);
  slow.socket.pause();
  const path = "/".padEnd(50_000, "x");
  const sync = rawPacket(1, OPCODES.sync, exists(0, path).subarray(8));
  const COUNT = 400;
  for (let count = 0; count < COUNT; count++) slow.send(sync);
  await until(() => [...monitor.server.clients.values()].some(({ isPaused }) => isPaused));
  expect(monitor.server.unsentBytes).toBeLessThan(1_000_000);
  healthy.send(exists(1, "/"));
  expect(xidOf(await healthy.packet())).toBe(1);
  slow.socket.resume();
  for (let count = 0; count < COUNT; count++) {
    expect((await slow.packet()).byteLength).toBe(16 + 4 + path.length);
  }
});

test("a reset connection is released, and closing the port closes all connections", async () => {
  const monitor = await start();
  const [first, second] = [client(monitor), client(monitor)];
  await Promise.all([first.connect(), second.connect()]);
  first.socket.resetAndDestroy();
  const { port } = monitor;
  await until(() => port.connectionCount === 1 && monitor.server.clients.size === 1);
  await monitor.close();
  await second.closed();
  expect(port.connectionCount).toBe(0);
});

test("a connection over the public limits is closed unless it authenticates in time", async () => {
  const scheduler = new Scheduler();
  const clock = virtualClock(scheduler);
  const monitor = await start({
    port: { clock, maxConnectionsPerAddress: 1, hasReservedCapacity: (id) => id === 2 },
  });
  await client(monitor).connect();
  await client(monitor).connect();
  const outsider = client(monitor);
  await outsider.connect();
  await scheduler.run(() => false, scheduler.nowMs + PROVISIONAL_TIMEOUT_MS + 1);
  expect(monitor.port.connectionCount).toBe(2);
  await outsider.closed();
});

test("watch capacity is reserved for the cluster, and a refused client logs why", async () => {
  const { address: coordinator, server } = await start({ limits: { watchBytes: 4_000 } });
  const keyring = new Keyring(new Uint8Array(32).fill(1));
  const quota = { maxBytes: 1 << 20, clusterDigest: digestOf(keyring, "owner") };
  server.tree.settings = { ...server.tree.settings, quota };
  const log = { ...SILENT_LOG, warn: vi.fn() };
  const outsider = openCoordinator({
    ...REAL_MACHINE,
    coordinator,
    keyring: new Keyring(new Uint8Array(32)),
    log,
  });
  const daemon = openCoordinator({ ...REAL_MACHINE, coordinator, keyring });
  const watch = (): void => {};
  await outsider.exists("/".padEnd(2_800, "x"), { watch });
  for (const path of ["/a", "/b"]) {
    await expect(outsider.exists(path, { watch })).rejects.toMatchObject({ code: "THROTTLEDOP" });
    await daemon.exists(path, { watch });
  }
  expect(log.warn.mock.calls).toEqual([
    [expect.stringContaining("watch limit"), { operation: "exists", path: "/a" }],
  ]);
  await Promise.all([outsider.close(), daemon.close()]);
});
