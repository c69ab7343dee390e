import { createServer } from "node:net";
import { expect, test } from "vitest";
import { freePorts } from "../../../cli/local-cluster/free-ports.ts";
import { freePorts as somePorts } from "../../support/free-ports.ts";

const among = (taken: readonly number[]) => async (port: number) => !taken.includes(port);

test("what is free is taken, and what is not gives way to the next that nobody wants", async () => {
  const wanted = { a: 100, b: 101, c: 300 };
  const { ports, moved } = await freePorts(wanted, among([100, 102]));
  expect(ports).toEqual({ a: 103, b: 101, c: 300 });
  expect(moved).toEqual([{ what: "a", from: 100, to: 103 }]);
});

test("of two that want the same port the first has it", async () => {
  const { ports, moved } = await freePorts({ s3: 2181, monitor: 2181 }, among([]));
  expect(ports).toEqual({ s3: 2181, monitor: 2182 });
  expect(moved).toEqual([{ what: "monitor", from: 2181, to: 2182 }]);
});

test("any port is one that no outgoing connection gets, and of each its own", async () => {
  const wanted = Object.fromEntries(Array.from({ length: 50 }, (_, index) => [`${index}`, 0]));
  const { ports, moved } = await freePorts(wanted, among([]));
  const chosen = Object.values(ports);
  expect(new Set(chosen).size).toBe(50);
  expect(chosen.every((port) => port >= 20_000 && port < 32_868)).toBe(true);
  expect(moved).toEqual([]);
});

test("where nothing is free it says so", async () => {
  await expect(freePorts({ a: 1 }, async () => false)).rejects.toThrow(/no port is free/);
});

test("a port is taken when a process listens there", async () => {
  const [port = 0] = await somePorts(1);
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  const { moved } = await freePorts({ a: port });
  await new Promise((resolve) => server.close(resolve));
  expect(moved).toMatchObject([{ what: "a", from: port }]);
});
