import { createServer } from "node:net";
import { expect, test } from "vitest";
import { assignPorts } from "../../../agent/layout/preflight.ts";
import { freePorts } from "../../harness/free-ports.ts";

const isFreeExcept = (busyPorts: readonly number[]) => async (port: number) =>
  !busyPorts.includes(port);

test("keeps free ports and replaces a busy one with the next unreserved port", async () => {
  const preferred = { a: 100, b: 101, c: 300 };
  const { ports, reassignments } = await assignPorts(preferred, isFreeExcept([100, 102]));
  expect(ports).toEqual({ a: 103, b: 101, c: 300 });
  expect(reassignments).toEqual([{ listener: "a", from: 100, to: 103 }]);
});

test("if two listeners request the same port, the first gets it", async () => {
  const { ports, reassignments } = await assignPorts({ s3: 2181, monitor: 2181 }, isFreeExcept([]));
  expect(ports).toEqual({ s3: 2181, monitor: 2182 });
  expect(reassignments).toEqual([{ listener: "monitor", from: 2181, to: 2182 }]);
});

test("port 0 picks distinct ports below the ephemeral range", async () => {
  const preferred = Object.fromEntries(Array.from({ length: 50 }, (_, index) => [`${index}`, 0]));
  const { ports, reassignments } = await assignPorts(preferred, isFreeExcept([]));
  const chosen = Object.values(ports);
  expect(new Set(chosen).size).toBe(50);
  expect(chosen.every((port) => port >= 20_000 && port < 32_868)).toBe(true);
  expect(reassignments).toEqual([]);
});

test("clusters that start together get different ports", async () => {
  const assignments = await Promise.all(
    Array.from({ length: 400 }, () => assignPorts({ a: 0 }, isFreeExcept([]))),
  );
  expect(new Set(assignments.flatMap(({ ports }) => Object.values(ports))).size).toBe(400);
});

test("fails if no port is free", async () => {
  await expect(assignPorts({ a: 1 }, async () => false)).rejects.toThrow(/no free port/);
});

test("detects a port that is in use", async () => {
  const [port = 0] = await freePorts(1);
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  const { reassignments } = await assignPorts({ a: port });
  await new Promise((resolve) => server.close(resolve));
  expect(reassignments).toMatchObject([{ listener: "a", from: port }]);
});
