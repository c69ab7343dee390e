import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { writeLayout } from "../../../../agent/layout/data-directory.ts";
import { newLayout } from "../../../../agent/local/local-layout.ts";
import {
  findQuorumProblem,
  formatMembers,
  membersFromConfig,
} from "../../../../cli/commands/monitor/quorum.ts";
import type { ProbedMember } from "../../../../cluster/coordination/monitor-probe.ts";
import { parseZooCfg } from "../../../../monitor/config/zoo-cfg.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { runInProcess } from "../../kelp-command.ts";
import { FakeFourLetterServer } from "./fake-four-letter-server.ts";

const SRVR = (mode: string): string =>
  [
    "Zookeeper version: 3.8.0-kelp-0.1.0, built on Node v20.0.0",
    "Latency min/avg/max: 0/0.5/12",
    "Connections: 3",
    "Outstanding: 0",
    "Zxid: 0x100000017",
    `Mode: ${mode}`,
    "Node count: 42",
    "",
  ].join("\n");

const directory = useTemporaryDirectory(beforeEach);

async function startServers(...responses: string[]): Promise<string> {
  const servers = await Promise.all(responses.map((text) => FakeFourLetterServer.start(text)));
  for (const server of servers) onTestFinished(() => server.stop());
  return servers.map(({ address }) => address).join(",");
}

const kelp = (...args: string[]) => runInProcess(["monitor", "ls", ...args]);

describe("kelp monitor ls", () => {
  test("lists the members and succeeds with a leader and a majority", async () => {
    const list = await startServers(SRVR("follower"), SRVR("leader"));
    const { out, err, exitCode } = await kelp("--server", list);
    expect({ err, exitCode }).toEqual({ err: "", exitCode: 0 });
    expect(out).toMatch(/^127\.0\.0\.1:\d+ +leader +0x100000017 +3 +42 +0\.5\/12 +3\.8\.0-kelp/m);
  });

  test("uses KELP_COORDINATOR and ignores its chroot", async () => {
    vi.stubEnv("KELP_COORDINATOR", `${await startServers(SRVR("standalone"))}/storage`);
    const { out, err } = await kelp();
    vi.unstubAllEnvs();
    expect(err).toBe("");
    expect(out).toContain("standalone");
  });

  test("finds the members of a local cluster with --dir", async () => {
    const port = Number((await startServers(SRVR("standalone"))).split(":")[1]);
    const layout = newLayout("x", { monitors: 1 });
    await writeLayout(directory, { ...layout, ports: { ...layout.ports, "mon.1": port } });
    expect(await kelp("--dir", directory)).toMatchObject({
      err: "",
      out: expect.stringContaining("standalone"),
    });
    expect(await kelp("--dir", directory, "-c", "zoo.cfg")).toMatchObject({ exitCode: 2 });
  });

  test("prints the table and then fails if there is no quorum", async () => {
    const list = await startServers(SRVR("follower"), "not currently serving requests");
    const { out, err, exitCode } = await kelp("-s", `${list},127.0.0.1:1`);
    expect(exitCode).toBe(1);
    expect(out).toContain("running, but not serving requests");
    expect(out).toContain("connection refused");
    expect(err).toMatch(/^kelp: no quorum: 2 of 3 members running/);
  });

  test("names only the dead members if the quorum is lost", async () => {
    const survivor = await startServers("not currently serving requests");
    const { err } = await kelp("-s", `127.0.0.1:1,${survivor},127.0.0.1:2`);
    expect(err).toBe(
      "kelp: quorum lost: 1 of 3 members running, 2 required; start 127.0.0.1:1, 127.0.0.1:2\n",
    );
  });

  test("prints JSON", async () => {
    const list = await startServers(SRVR("standalone"));
    const { out } = await kelp("-s", list, "--json");
    expect(JSON.parse(out)).toMatchObject({
      isHealthy: true,
      members: [{ name: list, report: { mode: "standalone", latencyMs: { max: 12 } } }],
    });
  });

  test("reads the members from zoo.cfg", async () => {
    const addresses = (await startServers(SRVR("leader"), SRVR("follower"))).split(",");
    const lines = addresses.map(
      (address, index) => `server.${index + 1}=127.0.0.1:1:2;${address.split(":")[1]}`,
    );
    const path = join(directory, "zoo.cfg");
    await writeFile(path, ["dataDir=/nowhere", ...lines].join("\n"));
    const { out, exitCode } = await kelp("--config", path);
    expect(exitCode).toBe(0);
    expect(out).toMatch(/^mon\.1 +leader /m);
  });

  test("rejects conflicting options and invalid addresses", async () => {
    expect(await kelp("-s", "a:1", "-c", "zoo.cfg")).toMatchObject({ exitCode: 2 });
    for (const wrong of ["nonsense", "localhost:99999", "a:1,"]) {
      expect(await kelp("-s", wrong)).toMatchObject({ exitCode: 2 });
    }
  });
});

describe("member addresses in zoo.cfg", () => {
  const membersOf = (...lines: string[]): unknown =>
    membersFromConfig(
      parseZooCfg({ path: "zoo.cfg", text: ["dataDir=/data", ...lines].join("\n") }),
      "zoo.cfg",
    ).map(({ name, address }) => `${name} ${address}`);

  test.each<[string, string[], string[]]>([
    ["one server", ["clientPort=2181"], ["127.0.0.1:2181 127.0.0.1:2181"]],
    [
      "a shared clientPort",
      ["clientPort=2181", "server.1=a:1:2", "server.2=b:1:2"],
      ["mon.1 a:2181", "mon.2 b:2181"],
    ],
    [
      "per-server client ports",
      ["server.1=a:1:2;2181", "server.2=b:1:2;c:2182"],
      ["mon.1 a:2181", "mon.2 c:2182"],
    ],
  ])("with %s", (_, lines, expected) => {
    expect(membersOf(...lines)).toEqual(expected);
  });

  test("must be distinct", () => {
    expect(() => membersOf("clientPort=2181", "server.1=a:1:2", "server.2=a:3:4")).toThrow(
      /list them with --server/,
    );
    expect(() => membersOf("server.1=a:1:2", "server.2=b:3:4")).toThrow(/list them with --server/);
  });
});

function member(id: number, mode?: string): ProbedMember {
  const named = { name: `mon.${id}`, address: `10.0.0.${id}:2181` };
  if (mode === undefined) return { ...named, problem: "connection refused" };
  const report = {
    mode,
    zxid: "0x100000017",
    connections: 3,
    outstanding: 0,
    nodes: 42,
    latencyMs: { min: 0, average: 0.5127, max: 12 },
    version: "3.8.0-kelp-0.1.0",
  };
  return { ...named, report };
}

test("prints one line per member, with the problem if it did not respond", () => {
  expect(formatMembers([member(1, "leader"), member(2, "follower"), member(3)]).join("")).toBe(
    [
      "MEMBER  MODE      ZXID         CONN  NODES  LATENCY  VERSION",
      "mon.1   leader    0x100000017     3     42   0.5/12  3.8.0-kelp-0.1.0",
      "mon.2   follower  0x100000017     3     42   0.5/12  3.8.0-kelp-0.1.0",
      "mon.3   connection refused",
      "",
    ].join("\n"),
  );
});

test("truncates lines to 80 columns", () => {
  const long = { ...member(1, "leader"), name: "a-host-with-a-long-name.example:2181" };
  const silent = { ...member(2), problem: "why ".repeat(40) };
  for (const line of formatMembers([long, silent])) expect(line.length).toBeLessThanOrEqual(81);
});

test.each<[string, readonly ProbedMember[]]>([
  ["a single monitor", [member(1, "standalone")]],
  ["three members", [member(1, "leader"), member(2, "follower"), member(3, "follower")]],
  ["a leader and a majority", [member(1), member(2, "follower"), member(3, "leader")]],
])("%s is healthy", (_, members) => {
  expect(findQuorumProblem(members)).toBeUndefined();
});

test.each<[string, readonly ProbedMember[], RegExp]>([
  [
    "a majority down",
    [member(1), member(2), member(3, "follower")],
    /^quorum lost: 1 of 3 members running, 2 required; start mon.1, mon.2$/,
  ],
  [
    "a leader without a majority",
    [member(1, "leader"), member(2), member(3)],
    /^quorum lost: 1 of 3/,
  ],
  ["no leader", [member(1, "follower"), member(2, "follower"), member(3)], /no leader.*mon.3$/],
  [
    "no leader although all respond",
    [member(1, "follower"), member(2, "follower")],
    /no leader.*mon.1, mon.2$/,
  ],
  [
    "read-only members",
    [member(1, "read-only"), member(2, "read-only"), member(3)],
    /^no quorum: 2 of 3/,
  ],
  ["two leaders", [member(1, "leader"), member(2, "leader")], /^multiple leaders: mon.1, mon.2/],
  [
    "a standalone member",
    [member(1, "leader"), member(2, "standalone")],
    /^mon.2 is in standalone mode/,
  ],
  ["a single follower", [member(1, "follower")], /list all members/],
])("reports %s", (_, members, problem) => {
  expect(findQuorumProblem(members)).toMatch(problem);
});
