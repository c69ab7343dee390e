import { expect, test } from "vitest";
import { parseSrvr } from "../../../cluster/coordination/monitor-probe.ts";

/** A response as sent by Apache ZooKeeper 3.8 and by Kelp. */
const SRVR = [
  "Zookeeper version: 3.8.0-1--1, built on 2022-03-27 00:00 UTC",
  "Latency min/avg/max: 0/0.5/12",
  "Received: 10",
  "Sent: 9",
  "Connections: 3",
  "Outstanding: 2",
  "Zxid: 0x100000017",
  "Mode: follower",
  "Node count: 42",
  "",
].join("\n");

test("parses a srvr response", () => {
  expect(parseSrvr(SRVR)).toEqual({
    mode: "follower",
    zxid: "0x100000017",
    connections: 3,
    outstanding: 2,
    nodes: 42,
    latencyMs: { min: 0, average: 0.5, max: 12 },
    version: "3.8.0-1--1",
  });
});

test("ignores the extra lines in a leader's response", () => {
  const text = SRVR.replace("follower", "leader");
  const leader = `${text}Proposal sizes last/min/max: 36/36/260\n`;
  expect(parseSrvr(leader)).toMatchObject({ mode: "leader", nodes: 42 });
});

test.each([
  [
    "This ZooKeeper instance is not currently serving requests\n",
    "running, but not serving requests",
  ],
  [
    "srvr is not executed because it is not in the whitelist.\n",
    "srvr is not in 4lw.commands.whitelist",
  ],
  ["", "connection closed without a response"],
  ["HTTP/1.1 400 Bad Request\r\n", "not a ZooKeeper server"],
])("explains the response %j", (response, problem) => {
  expect(parseSrvr(response)).toBe(problem);
});
