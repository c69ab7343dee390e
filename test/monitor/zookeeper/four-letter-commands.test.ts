import { describe, expect, test } from "vitest";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import {
  CommandOutput,
  collectMntrValues,
  decodeFourLetterCommand,
  javaAddress,
  MAX_COMMAND_OUTPUT,
} from "../../../monitor/zookeeper/four-letter-commands.ts";
import { javaDate, javaDouble, javaHex } from "../../../monitor/zookeeper/java-format.ts";
import {
  addLatency,
  averageMs,
  newLatency,
  resetLatency,
} from "../../../monitor/zookeeper/server-state.ts";
import { ENSEMBLE, runCommand, serverInfo } from "./command-helpers.ts";
import { ServerFixture, withClient } from "./server-fixture.ts";

const NOT_SERVING = "This ZooKeeper instance is not currently serving requests\n";
const LEADER = {
  electedAtMs: 0,
  followerCount: 2,
  syncedFollowerCount: 2,
  pendingSyncCount: 0,
  deadlines: [],
  proposalSizes: { last: 9, min: 1, max: 99 },
};
const lines = (...all: string[]): string => all.map((line) => `${line}\n`).join("");

test("a command is recognized in place of the packet length", () => {
  const sizeOf = (command: string): number => Buffer.from(command).readInt32BE();
  const known = "conf cons crst dirs dump envi gtmk hash isro mntr ruok srst srvr stat stmk".split(
    " ",
  );
  for (const command of [...known, "wchc", "wchp", "wchs"])
    expect(decodeFourLetterCommand(sizeOf(command))).toBe(command);
  for (const command of ["xxxx", "ruoK", "\0\0\0 "])
    expect(decodeFourLetterCommand(sizeOf(command))).toBeUndefined();
  expect(decodeFourLetterCommand(0xfff4fffd | 0)).toBe("telnet close");
});

describe("the whitelist", () => {
  test("always allows srvr, and other commands only if listed", () => {
    const fixture = new ServerFixture({ commands: ["ruok"] });
    expect(runCommand(fixture, "srvr")).toContain("Mode: standalone");
    expect(runCommand(fixture, "ruok")).toBe("imok");
    expect(runCommand(fixture, "stat")).toBe(
      "stat is not executed because it is not in the whitelist.\n",
    );
    expect(runCommand(fixture, "isro")).toContain("not in the whitelist");
  });

  test("a telnet interrupt gets no output", () => {
    expect(runCommand(new ServerFixture({ commands: [] }), "telnet close")).toBe("");
  });
});

test("without a quorum, only commands that describe the server process respond", () => {
  const fixture = new ServerFixture({ isServing: false });
  const serving = "conf cons crst dirs dump mntr srst srvr stat wchc wchp wchs".split(" ");
  for (const command of serving) expect(runCommand(fixture, command)).toBe(NOT_SERVING);
  expect(runCommand(fixture, "isro")).toBe("null");
  expect(runCommand(fixture, "ruok")).toBe("imok");
  expect(runCommand(fixture, "envi")).toContain("Environment:\n");
});

test("srvr prints a summary, and stat adds the clients", () => {
  const { fixture, client } = withClient();
  client.request("exists", { path: "/", watch: false });
  client.request("sync", { path: "/" });
  const summary = [
    "Latency min/avg/max: 0/0.0/0",
    "Received: 4",
    "Sent: 2",
    "Connections: 2",
    "Outstanding: 1",
    "Zxid: 0x100000001",
    "Mode: leader",
    "Node count: 5",
    "Proposal sizes last/min/max: 9/1/99",
  ];
  const version = "Zookeeper version: 3.8.0-kelp-0.1.0, built on 2026-11-25 10:00 UTC";
  expect(runCommand(fixture, "srvr", serverInfo({ mode: "leader", leader: LEADER }))).toBe(
    lines(version, ...summary),
  );
  expect(runCommand(fixture, "stat")).toBe(
    lines(
      version,
      "Clients:",
      " /10.0.0.1:5000[1](queued=1,recved=3,sent=2)",
      " /127.0.0.1:4000[0](queued=0,recved=1,sent=0)",
      "",
      "Latency min/avg/max: 0/0.0/0",
      "Received: 5",
      "Sent: 3",
      "Connections: 2",
      "Outstanding: 1",
      "Zxid: 0x100000001",
      "Mode: standalone",
      "Node count: 5",
    ),
  );
});

test("conf of a standalone server and of an ensemble member", () => {
  const fixture = new ServerFixture();
  const common = [
    "clientPort=2181",
    "secureClientPort=-1",
    "dataDir=/data/kelp",
    "dataDirSize=10",
    "dataLogDir=/data/kelp",
    "dataLogSize=20",
    "tickTime=2000",
    "maxClientCnxns=0",
    "minSessionTimeout=4000",
    "maxSessionTimeout=40000",
    "clientPortListenBacklog=-1",
  ];
  expect(runCommand(fixture, "conf")).toBe(lines(...common, "serverId=0"));
  const member = serverInfo({ memberId: 3 }, ...ENSEMBLE);
  expect(runCommand(fixture, "conf", member)).toBe(
    `${lines(
      ...common,
      "serverId=3",
      "initLimit=10",
      "syncLimit=5",
      "electionAlg=3",
      "electionPort=2|4",
      "quorumPort=1|3",
      "peerType=0",
      "membership: ",
      "server.1=127.0.0.1:23982:24982:participant",
      "server.2=[::1]:23983:24983:participant",
      "server.3=a:1:2|b:3:4:participant;c:5",
    )}version=0`,
  );
});

test("dirs, isro, gtmk, stmk, hash and envi print ZooKeeper's formats", () => {
  const fixture = new ServerFixture();
  expect(runCommand(fixture, "dirs")).toBe(lines("datadir_size: 10", "logdir_size: 20"));
  expect(runCommand(fixture, "isro")).toBe("rw");
  expect(runCommand(fixture, "gtmk")).toBe("0");
  expect(runCommand(fixture, "stmk") + runCommand(fixture, "hash")).toBe("");
  expect(runCommand(fixture, "envi")).toBe(
    lines(
      "Environment:",
      "zookeeper.version=3.8.0-kelp-0.1.0, built on 2026-11-25 10:00 UTC",
      "host.name=localhost",
    ),
  );
});

test("srst and crst reset the statistics", () => {
  const { fixture, client } = withClient();
  client.request("exists", { path: "/", watch: false });
  expect(runCommand(fixture, "srst")).toBe("Server stats reset.\n");
  expect(runCommand(fixture, "srvr")).toContain("Received: 1\nSent: 1\n");
  expect(runCommand(fixture, "crst")).toBe("Connection stats reset.\n");
  expect(runCommand(fixture, "cons")).toContain("recved=0,sent=0,sid=0x100000001,lop=NA");
});

function busyServer(): ServerFixture {
  const fixture = new ServerFixture();
  const [one, two] = [fixture.session(), fixture.session()];
  one.request("create", { path: "/e", data: undefined, acl: OPEN_ACL, flags: 1 });
  fixture.nowMs += 3;
  fixture.commit();
  one.request("getData", { path: "/e", watch: true });
  one.request("getChildren", { path: "/", watch: true });
  one.request("exists", { path: "/zz", watch: true });
  two.request("getData", { path: "/e", watch: true });
  return fixture;
}

test("cons lists each connection's statistics", () => {
  const established = 1_795_601_887_000 - 3;
  expect(runCommand(busyServer(), "cons")).toBe(
    lines(
      " /10.0.0.1:5000[1](queued=0,recved=5,sent=5,sid=0x100000001,lop=EXIS," +
        `est=${established},to=10000,lcxid=0x4,lzxid=0x100000003,lresp=1003,llat=0,` +
        "minlat=0,avglat=0,maxlat=3)",
      " /10.0.0.1:5000[1](queued=0,recved=2,sent=2,sid=0x100000002,lop=GETD," +
        `est=${established},to=10000,lcxid=0x1,lzxid=0x100000003,lresp=1003,llat=0,` +
        "minlat=0,avglat=0,maxlat=0)",
      " /127.0.0.1:4000[0](queued=0,recved=1,sent=0)",
      "",
    ),
  );
});

test("wchs, wchc and wchp report data watches", () => {
  const fixture = busyServer();
  expect(runCommand(fixture, "wchs")).toBe(
    lines("2 connections watching 2 paths", "Total watches:3"),
  );
  expect(runCommand(fixture, "wchc")).toBe(
    lines("0x100000001", "\t/e", "\t/zz", "0x100000002", "\t/e", ""),
  );
  expect(runCommand(fixture, "wchp")).toBe(
    lines("/e", "\t0x100000001", "\t0x100000002", "/zz", "\t0x100000001", ""),
  );
});

describe("dump", () => {
  const connections = lines(
    "Connections dump:",
    "Connections Sets (2)/(3):",
    "1 expire at Wed Nov 25 10:18:08 UTC 2026:",
    "\tip: /127.0.0.1:4000 sessionId: 0x0",
    "2 expire at Wed Nov 25 10:18:17 UTC 2026:",
    "\tip: /10.0.0.1:5000 sessionId: 0x100000001",
    "\tip: /10.0.0.1:5000 sessionId: 0x100000002",
  );
  const ephemerals = lines(
    "ephemeral nodes dump:",
    "Sessions with Ephemerals (1):",
    "0x100000001:",
    "\t/e",
  );

  test("on a follower lists session timeouts", () => {
    expect(runCommand(busyServer(), "dump", serverInfo({ mode: "follower" }))).toBe(
      lines(
        "SessionTracker dump:",
        "Global Sessions(2):",
        "0x100000001\t10000ms",
        "0x100000002\t10000ms",
      ) +
        ephemerals +
        connections,
    );
  });

  test.each([
    ["leader", "Global Session Sets"],
    ["standalone", "Session Sets"],
  ] as const)("on a %s lists session deadlines", (mode, title) => {
    const deadlines = [
      { session: 0x1_0000_0001, deadlineMs: 2_003 },
      { session: 0x1_0000_0002, deadlineMs: 2_003 },
    ];
    const leader = { ...LEADER, deadlines };
    expect(runCommand(busyServer(), "dump", serverInfo({ mode, leader }))).toBe(
      lines(
        "SessionTracker dump:",
        `${title} (1)/(2):`,
        "2 expire at Wed Nov 25 10:18:08 UTC 2026:",
        "\t0x100000001",
        "\t0x100000002",
      ) +
        ephemerals +
        connections,
    );
  });
});

test("addresses are formatted as in Java", () => {
  expect(javaAddress("127.0.0.1:5")).toBe("/127.0.0.1:5");
  expect(javaAddress("[::1]:5")).toBe("/[0:0:0:0:0:0:0:1]:5");
});

test("mntr prints one line per value, with ZooKeeper's key names", () => {
  const { fixture, client } = withClient();
  client.request("create", { path: "/e", data: new Uint8Array(3), acl: OPEN_ACL, flags: 1 });
  fixture.nowMs += 8;
  fixture.commit();
  client.request("getData", { path: "/e", watch: true });
  client.request("create", { path: "/x", data: undefined, acl: OPEN_ACL, flags: 0 });
  const text = runCommand(fixture, "mntr");
  const values = new Map(
    text
      .trimEnd()
      .split("\n")
      .map((line) => line.split("\t") as [string, string]),
  );
  expect(text.startsWith("zk_version\t3.8.0-kelp")).toBe(true);
  expect(Object.fromEntries(values)).toMatchObject({
    zk_server_state: "standalone",
    zk_ephemerals_count: "1",
    zk_num_alive_connections: "2",
    zk_avg_latency: "4.0",
    zk_min_latency: "0",
    zk_max_latency: "8",
    zk_outstanding_requests: "1",
    zk_znode_count: "6",
    zk_global_sessions: "1",
    zk_watch_count: "1",
    zk_packets_received: "5",
    zk_packets_sent: "3",
    zk_connection_rejected: "2",
    zk_open_file_descriptor_count: "30",
    zk_max_file_descriptor_count: "40",
    zk_uptime: "8",
    zk_cnt_readlatency: "1",
    zk_sum_updatelatency: "8",
    zk_avg_updatelatency: "8.0",
  });
  expect(values.has("zk_learners")).toBe(false);
});

test("mntr reports the peer state, and follower counts on the leader", () => {
  const fixture = new ServerFixture();
  const leader = { ...LEADER, electedAtMs: 400, syncedFollowerCount: 1, pendingSyncCount: 3 };
  const info = serverInfo({ mode: "leader", leader }, ...ENSEMBLE);
  const values = Object.fromEntries(collectMntrValues(fixture.server, { info, nowMs: 1000 }));
  expect(values).toMatchObject({
    peer_state: "leading - broadcast",
    quorum_size: 3,
    learners: 2,
    synced_followers: 1,
    pending_syncs: 3,
    leader_uptime: 600,
  });
  const follower = serverInfo({ mode: "follower" }, ...ENSEMBLE);
  expect(
    Object.fromEntries(collectMntrValues(fixture.server, { info: follower, nowMs: 1000 })),
  ).toMatchObject({ peer_state: "following - broadcast" });
});

test("command output is truncated at the limit, with a notice", () => {
  const text = new CommandOutput();
  const line = "x".repeat(1023);
  let lines = 0;
  while (!text.isTruncated) {
    text.line(line);
    lines += 1;
  }
  text.line("more");
  const bytes = text.toBytes();
  expect(lines).toBe(MAX_COMMAND_OUTPUT / 1024);
  expect(Buffer.from(bytes.subarray(MAX_COMMAND_OUTPUT)).toString()).toBe(
    "\n(cut here: there is more)\n",
  );
});

describe("Java number and date formats", () => {
  test.each([
    [0, "0.0"],
    [3, "3.0"],
    [1.25, "1.25"],
    [1.22543, "1.2254"],
    [0.00004, "0.0"],
  ])("%d is printed as %s", (value, text) => {
    expect(javaDouble(value)).toBe(text);
  });

  test.each([
    [0, "0"],
    [0x1_0000_0002, "100000002"],
    [-1, "ffffffffffffffff"],
  ])("%d in hexadecimal is %s", (value, text) => {
    expect(javaHex(value)).toBe(text);
  });

  test("javaDate has the format of Date.toString in Java", () => {
    expect(javaDate(1_795_601_887_000)).toBe("Wed Nov 25 10:18:07 UTC 2026");
    expect(javaDate(0)).toBe("Thu Jan 01 00:00:00 UTC 1970");
  });
});

test("latency tracks the minimum, maximum and average since the last reset", () => {
  const latency = newLatency();
  expect(averageMs(latency)).toBe(0);
  for (const ms of [5, 1, 3]) addLatency(latency, ms);
  expect(latency).toEqual({ count: 3, totalMs: 9, minMs: 1, maxMs: 5 });
  expect(averageMs(latency)).toBe(3);
  resetLatency(latency);
  expect(latency).toEqual(newLatency());
  addLatency(latency, 7);
  expect([latency.minMs, latency.maxMs]).toEqual([7, 7]);
});
