import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { StatusPoll } from "../../../cluster/coordination/status-poll.ts";
import type { StreamNetwork } from "../../../cluster/net/stream.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { MAX_POLLS_PER_CONNECTION } from "../../../monitor/daemon/client-port.ts";
import { NOT_SERVING } from "../../../monitor/zookeeper/four-letter-commands.ts";
import { startSingleMonitor } from "../../monitor/daemon/single-monitor.ts";

const TIMEOUT_MS = 30_000;
const MONITOR_STATUS = "Zookeeper version: 3.8.0-kelp-0.4.0\nMode: leader\n";

function openPoll(address: string, { mayKeepOpen = true } = {}) {
  const counts = { connections: 0 };
  const network: StreamNetwork = {
    listen: tcpNetwork.listen,
    connect(...args) {
      counts.connections += 1;
      return tcpNetwork.connect(...args);
    },
  };
  const options = {
    network,
    probeNetwork: tcpNetwork,
    clock: realClock,
    mayKeepOpen: () => mayKeepOpen,
  };
  const poll = new StatusPoll(address, options);
  onTestFinished(() => poll.close());
  return { poll, counts };
}

async function startMonitor() {
  const monitor = await startSingleMonitor();
  onTestFinished(() => monitor.close());
  return monitor;
}

/** `respond` receives the number of the request, starting at 1. */
async function startServer(respond: (socket: Socket, number: number) => void) {
  const requests: string[] = [];
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.on("data", (chunk) => respond(socket, requests.push(chunk.toString())));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, requests, server };
}

test("a monitor responds to a bounded number of polls on one connection", async () => {
  const { poll, counts } = openPoll((await startMonitor()).address);
  await poll.query(TIMEOUT_MS);
  // The poll that exceeds the limit gets a response too.
  for (let count = 0; count <= MAX_POLLS_PER_CONNECTION; count++)
    expect(await poll.query(TIMEOUT_MS)).toContain("Mode: ");
  expect(counts.connections).toBe(2);
  expect(await poll.query(TIMEOUT_MS)).toContain("Mode: ");
  expect(counts.connections).toBe(3);
});

test("an open connection shows the loss of the quorum, and of the monitor", async () => {
  const monitor = await startMonitor();
  const { poll } = openPoll(monitor.address);
  for (let count = 0; count < 2; count++) await poll.query(TIMEOUT_MS);
  monitor.server.isServing = false;
  expect(await poll.query(TIMEOUT_MS)).toContain(NOT_SERVING);
  await monitor.close();
  expect(await poll.query(TIMEOUT_MS)).toBeUndefined();
});

test.each([
  ["Apache ZooKeeper", "Zookeeper version: 3.8.0\n", true, "srvr"],
  ["a monitor before the feature is enabled", MONITOR_STATUS, false, "srvr"],
  ["a monitor that always disconnects", MONITOR_STATUS, true, "srvr\0"],
])("polls %s", async (_, status, mayKeepOpen, secondRequest) => {
  const { address, requests } = await startServer((socket) => socket.end(status));
  const { poll } = openPoll(address, { mayKeepOpen });
  for (let count = 0; count < 2; count++) expect(await poll.query(TIMEOUT_MS)).toBe(status);
  expect(requests).toEqual(["srvr", secondRequest]);
});

test("a connection that closes during a poll does not count as a failure", async () => {
  const { address } = await startServer((socket, number) => {
    if (number === 3) socket.destroy();
    else socket.write(`${MONITOR_STATUS}\0`);
  });
  const { poll, counts } = openPoll(address);
  for (let count = 0; count < 3; count++) expect(await poll.query(TIMEOUT_MS)).toContain("leader");
  expect(counts.connections).toBe(2);
});

test("a port that refuses new connections fails the next poll of an open one", async () => {
  const { address, server } = await startServer((socket) => socket.write(`${MONITOR_STATUS}\0`));
  const { poll } = openPoll(address);
  for (let count = 0; count < 2; count++) expect(await poll.query(TIMEOUT_MS)).toContain("leader");
  server.close();
  expect(await poll.query(TIMEOUT_MS)).toBeUndefined();
});

test("a silent connection fails after one timeout, and is replaced", async () => {
  const { address } = await startServer((socket, number) => {
    if (number === 1 || number === 2) socket.write(`${MONITOR_STATUS}\0`);
  });
  const { poll, counts } = openPoll(address);
  for (let count = 0; count < 2; count++) await poll.query(TIMEOUT_MS);
  expect(await poll.query(1)).toBeUndefined();
  expect(counts.connections).toBe(1);
  await poll.query(1);
  expect(counts.connections).toBe(2);
});
