import { createServer } from "node:net";
import { expect, test } from "vitest";
import { assignPorts } from "../../../cli/local-cluster/free-ports.ts";
import { freePorts as somePorts } from "../../support/free-ports.ts";

const isFreeExcept = (taken: readonly number[]) => async (port: number) => !taken.includes(port);

test("keeps free ports and replaces a busy one with the next unreserved port", async () => {
  const wanted = { a: 100, b: 101, c: 300 };
  const { ports, moved } = await assignPorts(wanted, isFreeExcept([100, 102]));
  expect(ports).toEqual({ a: 103, b: 101, c: 300 });
  expect(moved).toEqual([{ listener: "a", from: 100, to: 103 }]);
});

test("if two listeners request the same port, the first gets it", async () => {
  const { ports, moved } = await assignPorts({ s3: 2181, monitor: 2181 }, isFreeExcept([]));
  expect(ports).toEqual({ s3: 2181, monitor: 2182 });
  expect(moved).toEqual([{ listener: "monitor", from: 2181, to: 2182 }]);
});

test("port 0 picks distinct ports below the ephemeral range", async () => {
  const wanted = Object.fromEntries(Array.from({ length: 50 }, (_, index) => [`${index}`, 0]));
  const { ports, moved } = await assignPorts(wanted, isFreeExcept([]));
  const chosen = Object.values(ports);
  expect(new Set(chosen).size).toBe(50);
  expect(chosen.every((port) => port >= 20_000 && port < 32_868)).toBe(true);
  expect(moved).toEqual([]);
});

test("fails if no port is free", async () => {
  await expect(assignPorts({ a: 1 }, async () => false)).rejects.toThrow(/no free port/);
});

test("detects a port that is in use", async () => {
  const [port = 0] = await somePorts(1);
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  const { moved } = await assignPorts({ a: port });
  await new Promise((resolve) => server.close(resolve));
  expect(moved).toMatchObject([{ listener: "a", from: port }]);
});
