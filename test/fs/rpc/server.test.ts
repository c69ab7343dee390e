import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect as connectTcp } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { MAX_STALL_MS, REQUEST_MEMORY } from "../../../cluster/net/budget.ts";
import { record } from "../../../cluster/wire/codec.ts";
import { MAX_RECORD_SIZE } from "../../../fs/rpc/connection.ts";
import { encodeResult, LAST_FRAGMENT, payload } from "../../../fs/rpc/message.ts";
import { MAX_CONNECTIONS, RpcServer, UNAUTHORIZED_RESERVE } from "../../../fs/rpc/server.ts";
import { createService } from "../../../fs/rpc/service.ts";
import { empty, uint } from "../../../fs/rpc/xdr.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { RpcClient } from "./rpc-client.ts";

const MIB = 1 << 20;
const STRANGER = "127.0.0.9";
const blob = record({ data: payload });
const PROGRAM = {
  id: 77,
  version: 3,
  procedures: {
    null: { id: 0, args: empty, result: empty },
    echo: { id: 1, args: blob, result: blob },
    /** Waits until the test opens the gate. */
    fetch: { id: 2, args: record({ size: uint }), result: blob },
  },
};

async function start() {
  const clock = new FakeClock();
  const gate = new Latch();
  const observe = vi.fn();
  const zeros = new Uint8Array(MIB);
  const service = createService(PROGRAM, {
    null: { run: async () => ({}) },
    echo: { run: async (args) => args },
    fetch: {
      run: ({ size }) => gate.released.then(() => ({ data: [zeros.subarray(0, size)] })),
      resultCost: ({ size }) => size,
    },
  });
  const isAuthorized = (host: string) => host !== STRANGER;
  const options = { services: [service], clock, log: SILENT_LOG, observe, isAuthorized };
  const server = new RpcServer(options);
  const address = await server.listen("127.0.0.1:0");
  const clients: RpcClient[] = [];
  onTestFinished(async () => {
    gate.release();
    for (const client of clients) client.close();
    await server.close();
    expect(server.budget.used).toBe(0);
  });
  const connect = async (localAddress = "127.0.0.1") => {
    const client = new RpcClient(address, { localAddress });
    clients.push(client);
    clock.advance(1);
    await ping(client);
    return client;
  };
  return { server, clock, gate, observe, connect, client: await connect() };
}

const ping = (client: RpcClient) => client.call(PROGRAM, "null", {});
const fetchMany = (client: RpcClient, length: number, size = MIB) =>
  Promise.all(Array.from({ length }, () => client.call(PROGRAM, "fetch", { size })));
const words = (...values: number[]) => Buffer.from(new Uint32Array(values).buffer).swap32();
const recordOf = (...values: number[]) => words(LAST_FRAGMENT + 4 * values.length, ...values);
const NO_AUTH = [0, 0, 0, 0];
const zeroWords = (count: number) => new Array<number>(count).fill(0);

// Each call starts at its RPC version, and each reply at its reply_stat (RFC 5531, section 9).
test.each([
  ["AUTH_SYS", [2, 77, 3, 0, 1, 24, 9, 0, 5, 5, 1, 6, 0, 0], [0, 0, 0, 0]],
  ["trailing bytes", [2, 77, 3, 0, ...NO_AUTH, 1], [0, 0, 0, 0]],
  ["another RPC version", [3, 77, 3, 0, ...NO_AUTH], [1, 0, 2, 2]],
  ["an unknown program", [2, 78, 3, 0, ...NO_AUTH], [0, 0, 0, 1]],
  ["another program version", [2, 77, 4, 0, ...NO_AUTH], [0, 0, 0, 2, 3, 3]],
  ["an unknown procedure", [2, 77, 3, 9, ...NO_AUTH], [0, 0, 0, 3]],
  ["truncated arguments", [2, 77, 3, 1, ...NO_AUTH, 2 ** 32 - 1], [0, 0, 0, 4]],
  ["RPCSEC_GSS", [2, 77, 3, 0, 6, 0, 0, 0], [1, 1, 1]],
  ["17 groups", [2, 77, 3, 0, 1, 88, 0, 0, 0, 0, 17, ...zeroWords(19)], [1, 1, 1]],
])("answers a call with %s, and keeps the connection", async (_, call, reply) => {
  const { client } = await start();
  const socket = connectTcp({ host: "127.0.0.1", port: client.socket.remotePort as number });
  for (const xid of [1, 2 ** 32 - 1]) {
    socket.write(recordOf(xid, 0, ...call));
    expect(await once(socket, "data")).toEqual([recordOf(xid, 1, ...reply)]);
  }
});

test.each([
  ["an empty record", recordOf()],
  ["a reply", recordOf(1, 1, ...zeroWords(999))],
  ["an oversized record", words(LAST_FRAGMENT + MAX_RECORD_SIZE + 1)],
  ["oversized fragments", words(4_000, ...zeroWords(1_000), MAX_RECORD_SIZE)],
])("closes the connection after %s", async (_, bytes) => {
  const { client } = await start();
  await expect(client.send(1, [bytes])).rejects.toThrow("closed");
});

test.each([
  [40, 1],
  [5_000, 333],
  [MIB, 100_000],
])("reassembles %i bytes from fragments of %i and of 0", async (size, step) => {
  const { client, observe } = await start();
  const data = randomBytes(size);
  const call = Buffer.concat([words(1, 0, 2, 77, 3, 1, ...NO_AUTH, size), data]);
  const parts = [];
  for (let offset = 0; offset < call.length; offset += step) {
    const fragment = call.subarray(offset, offset + step);
    parts.push(words(0, fragment.length), fragment);
  }
  const { input } = await client.send(1, [...parts, words(LAST_FRAGMENT)]);
  expect(Buffer.concat(payload.decode(input)).equals(data)).toBe(true);
  const summary = { procedure: "echo", receivedBytes: size + 4, sentBytes: size + 32 };
  expect(observe).toHaveBeenLastCalledWith({ ...summary, client: "127.0.0.1" }, 0, undefined);
});

test("serves other connections during a flood of fragments", async () => {
  const { client, connect, observe } = await start();
  const flooder = await connect(STRANGER);
  const flood = [new Uint8Array(32 << 10), recordOf(1, 0, 2, 77, 3, 1, ...NO_AUTH, 0)];
  await Promise.all([flooder.send(1, flood), ping(client).then(() => ping(client))]);
  expect(observe.mock.lastCall?.[0].procedure).toBe("echo");
});

test("does not copy a large payload, even if other fields follow it", () => {
  const part = new Uint8Array(4_097);
  const reply = encodeResult(1, record({ data: payload, last: uint }), { data: [part], last: 9 });
  expect(reply[1]).toBe(part);
  expect(reply[2]).toEqual(Uint8Array.of(0, 0, 0, 0, 0, 0, 9));
});

test("charges a call for both a large record and a large result", async () => {
  const { server, client, gate } = await start();
  const reply = client.send(1, [recordOf(1, 0, 2, 77, 3, 2, ...NO_AUTH, MIB, ...zeroWords(9_999))]);
  await ping(client);
  expect(server.budget.used).toBeGreaterThan(MIB + 40_000);
  gate.release();
  expect((await reply).input.remaining).toBe(4 + MIB);
});

test("answers out of order, and finishes running calls before it closes", async () => {
  const { server, client, gate } = await start();
  const slow = fetchMany(client, 1);
  await ping(client);
  const closed = server.close();
  gate.release();
  await Promise.all([slow, closed]);
  expect(server.connectionCount).toBe(0);
});

test("stops reading a connection whose results fill its memory", async () => {
  const { server, client, gate, connect } = await start();
  const calls = fetchMany(client, 30);
  await ping(await connect());
  await expect.poll(() => server.budget.used).toBeGreaterThan(REQUEST_MEMORY.maxPerAccount - MIB);
  expect(server.budget.used).toBeLessThanOrEqual(REQUEST_MEMORY.maxPerAccount);
  gate.release();
  await calls;
});

test("charges a host for the running calls of its closed connections", async () => {
  const { server, connect } = await start();
  const first = await connect("127.0.0.2");
  fetchMany(first, 19).catch(() => {});
  await ping(first);
  first.close();
  await expect.poll(() => server.connectionCount).toBe(1);
  const wait = vi.spyOn(server.budget, "wait");
  fetchMany(await connect("127.0.0.2"), 30).catch(() => {});
  await expect.poll(() => wait).toHaveBeenCalled();
  expect(server.budget.used).toBeLessThanOrEqual(32 * MIB);
});

test("closes connections that read no replies when others need the memory", async () => {
  const { server, client, clock, gate, connect } = await start();
  gate.release();
  for (const stalled of [client, await connect()]) {
    stalled.socket.pause();
    fetchMany(stalled, 100).catch(() => {});
  }
  await vi.waitFor(() => {
    clock.advance(MAX_STALL_MS);
    expect(server.connectionCount).toBeLessThan(2);
  }, 10_000);
});

test("unauthorized hosts can exhaust neither connections nor memory", async () => {
  const { server, client, gate, connect } = await start();
  gate.release();
  for (let count = 0; count < MAX_CONNECTIONS + 5; count++)
    (await connect(STRANGER)).socket.write(words(LAST_FRAGMENT + MIB));
  expect(server.connectionCount).toBe(MAX_CONNECTIONS);
  await fetchMany(client, 4);
});

test("evicts the idlest connection of the host with the most", async () => {
  const { server, client, connect } = await start();
  const [busy, idle] = [await connect("127.0.0.2"), await connect("127.0.0.2")];
  const limit = MAX_CONNECTIONS - UNAUTHORIZED_RESERVE;
  while (server.connectionCount < limit) {
    const length = Math.min(64, limit - server.connectionCount);
    await Promise.all(Array.from({ length }, () => connect("127.0.0.2")));
  }
  await ping(busy);
  await connect();
  await expect(ping(idle)).rejects.toThrow("closed");
  await Promise.all([ping(client), ping(busy)]);
  expect(server.connectionCount).toBe(limit);
});

test("refuses the connections of a host whose abandoned calls overcommit the memory", async () => {
  const { server, connect } = await start();
  const abandoned = { principal: "127.0.0.1", stalledSinceMs: () => 0, close() {} };
  server.budget.tryAcquire(abandoned, 97 * MIB);
  await expect(connect()).rejects.toThrow("closed");
  await connect("127.0.0.2");
  server.budget.release(abandoned, 97 * MIB);
  await connect();
});
