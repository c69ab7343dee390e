import { describe, expect, test } from "vitest";
import { type Log, SILENT_LOG } from "../../../cluster/base/log.ts";
import type { ByteStream, StreamNetwork } from "../../../cluster/net/stream.ts";
import { CLUSTER_KEY_SIZE } from "../../../cluster/wire/handshake.ts";
import { parseServer, type ServerLine } from "../../../monitor/config/zoo-cfg-server.ts";
import { deriveKeyFromServers } from "../../../monitor/daemon/ensemble-key.ts";
import { KnownHosts, restrictToKnownHosts } from "../../../monitor/daemon/peer-network.ts";

const FROZEN_CLOCK = { nowMs: () => 0 };

test("recognizes members by name, address and IPv4-mapped address", async () => {
  const known = new KnownHosts(["localhost", "10.1.2.3"], FROZEN_CLOCK);
  expect(await known.has("127.0.0.1")).toBe(true);
  expect(await known.has("::ffff:127.0.0.1")).toBe(true);
  expect(await known.has("10.1.2.3")).toBe(true);
  expect(await known.has("10.1.2.4")).toBe(false);
});

test("unknown hosts trigger only rate-limited DNS lookups", async () => {
  let nowMs = 0;
  const hosts = ["10.1.2.3"];
  const known = new KnownHosts(hosts, { nowMs: () => nowMs });
  expect(await known.has("10.1.2.4")).toBe(false);
  // Simulates a member's name resolving to a new address.
  hosts[0] = "10.1.2.4";
  expect(await known.has("10.1.2.4")).toBe(false);
  nowMs += 5_000;
  expect(await known.has("10.1.2.4")).toBe(true);
});

test("a member's former address is no longer accepted", async () => {
  let nowMs = 0;
  const hosts = ["10.1.2.3"];
  const known = new KnownHosts(hosts, { nowMs: () => nowMs });
  expect(await known.has("10.1.2.3")).toBe(true);
  hosts[0] = "10.1.2.4";
  nowMs += 5_000;
  expect(await known.has("10.1.2.3")).toBe(false);
});

test("concurrent connections share the first lookup", async () => {
  const known = new KnownHosts(["10.1.2.3", "10.1.2.4"], FROZEN_CLOCK);
  expect(await Promise.all([known.has("10.1.2.3"), known.has("10.1.2.4")])).toEqual([true, true]);
});

test("an unresolvable name matches no address", async () => {
  const known = new KnownHosts(["not a host name"], FROZEN_CLOCK);
  expect(await known.has("127.0.0.1")).toBe(false);
});

/** A fake network whose incoming connections the test triggers. */
function createFakeNetwork(has: (host: string) => Promise<boolean>) {
  const accepted: ByteStream[] = [];
  const rejected: string[] = [];
  const warnings: unknown[] = [];
  let accept: ((stream: ByteStream) => void) | undefined;
  const inner: StreamNetwork = {
    connect: () => Promise.reject(new Error("unexpected connect")),
    listen: (address, handler) => {
      accept = handler;
      return Promise.resolve({ address, close: () => Promise.resolve() });
    },
  };
  const log: Log = { ...SILENT_LOG, warn: (_, fields) => warnings.push(fields) };
  const network = restrictToKnownHosts(inner, { knownHosts: { has }, log });
  const connectFrom = async (remoteAddress: string): Promise<void> => {
    const stream = { remoteAddress, destroy: () => rejected.push(remoteAddress) };
    accept?.(stream as unknown as ByteStream);
    await new Promise(setImmediate);
  };
  return { network, connectFrom, accepted, rejected, warnings };
}

test("accepts a member's connection, and closes and logs any other", async () => {
  const { network, connectFrom, accepted, rejected, warnings } = createFakeNetwork((host) =>
    Promise.resolve(host === "10.0.0.1"),
  );
  await network.listen("0.0.0.0:1", (stream) => accepted.push(stream));
  await connectFrom("10.0.0.1:5000");
  await connectFrom("10.0.0.2:5000");
  expect(accepted.map(({ remoteAddress }) => remoteAddress)).toEqual(["10.0.0.1:5000"]);
  expect(rejected).toEqual(["10.0.0.2:5000"]);
  expect(warnings).toEqual([{ host: "10.0.0.2" }]);
});

test("rejects a connection if the lookup fails", async () => {
  const { network, connectFrom, accepted, rejected } = createFakeNetwork(() =>
    Promise.reject(new Error("no DNS")),
  );
  await network.listen("0.0.0.0:1", (stream) => accepted.push(stream));
  await connectFrom("10.0.0.1:5000");
  expect({ accepted, rejected }).toEqual({ accepted: [], rejected: ["10.0.0.1:5000"] });
});

describe("a key derived from server lines", () => {
  const lines = ["a:1:2", "b:1:2;2181", "[::1]:1:2|c:1:2"];
  const parsed = (id: number, text: string): ServerLine => {
    const server = parseServer(id, text);
    if ("problem" in server) throw new Error(server.problem);
    return server;
  };
  const servers = lines.map((text, index) => parsed(index + 1, text));
  const [one, two, three] = servers as [ServerLine, ServerLine, ServerLine];
  const hex = (from: readonly ServerLine[]): string =>
    Buffer.from(deriveKeyFromServers(from)).toString("hex");

  test("does not depend on their order", () => {
    expect(hex(servers.toReversed())).toBe(hex(servers));
    expect(deriveKeyFromServers(servers)).toHaveLength(CLUSTER_KEY_SIZE);
  });

  test.each([
    ["the default role", 1, "a:1:2:participant"],
    ["an uppercase role", 1, "a:1:2:PARTICIPANT"],
    ["spaces", 1, " a:1:2 "],
    ["the default client host", 2, "b:1:2;0.0.0.0:2181"],
    ["leading zeros", 1, "a:01:0002"],
  ])("is the same if a line is written with %s", (_, id, text) => {
    const others = servers.map((server) => (server.id === id ? parsed(id, text) : server));
    expect(hex(others)).toBe(hex(servers));
  });

  test.each([
    ["is missing", [two, three]],
    ["has another port", [parsed(1, "a:1:3"), two, three]],
    ["has another id", [{ ...one, id: 4 }, two, three]],
    ["has another client port", [one, parsed(2, "b:1:2;2182"), three]],
  ])("differs if a line %s", (_, others) => {
    expect(hex(others)).not.toBe(hex(servers));
  });
});
