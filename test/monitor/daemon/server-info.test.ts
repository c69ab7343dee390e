import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { readMaxOpenFiles } from "../../../cluster/runtime/open-files.ts";
import { OPEN_ACL } from "../../../cluster/zookeeper/protocol/acl.ts";
import { parseZooCfg } from "../../../monitor/config/zoo-cfg.ts";
import type { MonitorState } from "../../../monitor/core/monitor-state.ts";
import { capConnections, RESERVED_FILE_DESCRIPTORS } from "../../../monitor/daemon/client-port.ts";
import { describeProcess } from "../../../monitor/daemon/process-info.ts";
import { ServerInfoCollector } from "../../../monitor/daemon/server-info.ts";
import { addServerMetrics } from "../../../monitor/daemon/server-metrics.ts";
import { becomeLeader } from "../../../monitor/paxos/leader.ts";
import { type LeaderRole, progressOf } from "../../../monitor/paxos/state.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { CoreFixture } from "../core/core-fixture.ts";
import { runCommand } from "../zookeeper/command-helpers.ts";
import { ServerFixture } from "../zookeeper/server-fixture.ts";

/** Makes the monitor the leader of `round`, with followers at the given match slots. */
function makeLeader(state: MonitorState, round: number, matches: readonly number[]): void {
  const { consensus } = state.replica;
  becomeLeader(consensus, { round, preparedAtMs: 0, values: [new Uint8Array(10)] }, 0, []);
  const role = consensus.role as LeaderRole;
  for (const [index, match] of matches.entries()) progressOf(role, index + 2).match = match;
  state.leaderEpoch = round;
}

describe("server info", () => {
  let directory: string;
  let nowMs: number;
  beforeEach(() => {
    nowMs = 1_000;
    directory = temporaryDirectory();
  });

  function createCollector(state: MonitorState): ServerInfoCollector {
    const text = `dataDir=/nowhere\nkelp.dataDir=${directory}\nclientPort=2181`;
    return new ServerInfoCollector({
      state,
      cfg: parseZooCfg({ path: "zoo.cfg", text }),
      memberId: 1,
      client: { host: "0.0.0.0", port: 2181 },
      version: "1.2.3",
      clock: { nowMs: () => nowMs, wallMs: () => 1_700_000_000_000 + nowMs },
      maxOpenFiles: 1_024,
      processInfo: describeProcess(directory),
      rejectedCount: () => 7,
    });
  }

  test("starts the version with the emulated ZooKeeper version", () => {
    expect(createCollector(new CoreFixture([1]).state).collect()).toMatchObject({
      version: expect.stringMatching(/^3\.9\.7-kelp-1\.2\.3, built on /),
      memberId: 1,
      maxOpenFiles: 1_024,
      rejectedCount: 7,
      wallMs: 1_700_000_001_000,
    });
  });

  test("reports the mode as standalone, leader or follower", () => {
    expect(createCollector(new CoreFixture([1]).state).collect().mode).toBe("standalone");
    const state = new CoreFixture([1, 2, 3]).state;
    expect(createCollector(state).collect()).toMatchObject({ mode: "follower", leader: undefined });
    makeLeader(state, 4, [0, 0]);
    expect(createCollector(state).collect().mode).toBe("leader");
  });

  test("counts followers and synced followers", () => {
    const state = new CoreFixture([1, 2, 3]).state;
    makeLeader(state, 4, [1, 0]);
    expect(createCollector(state).collect().leader).toMatchObject({
      followerCount: 1,
      syncedFollowerCount: 1,
    });
  });

  test("reports the zxid of the last checkpoint, not of the tree", () => {
    const { state } = new CoreFixture([1, 2, 3]);
    const { tree } = state.stateMachine;
    tree.counter = 5;
    state.stateMachine.takeCheckpoint(1);
    tree.counter = 6;
    expect(createCollector(state).collect().snapshot.zxid).toBe(5);
  });

  test("restarts the leader uptime with each round", () => {
    const state = new CoreFixture([1, 2, 3]).state;
    const collector = createCollector(state);
    makeLeader(state, 4, []);
    expect(collector.collect().leader?.electedAtMs).toBe(1_000);
    nowMs = 2_000;
    expect(collector.collect().leader?.electedAtMs).toBe(1_000);
    makeLeader(state, 5, []);
    expect(collector.collect().leader?.electedAtMs).toBe(2_000);
  });

  test("samples disk usage and open files periodically", async () => {
    await writeFile(join(directory, "file"), "12345");
    const collector = createCollector(new CoreFixture([1]).state);
    expect(collector.collect().dataBytes).toBe(0);
    await expect.poll(() => collector.collect().dataBytes).toBe(5);
    expect(collector.collect().openFileCount).toBeGreaterThan(0);
    await writeFile(join(directory, "file"), "1234567");
    expect(collector.collect().dataBytes).toBe(5);
    nowMs += 10_001;
    await expect.poll(() => collector.collect().dataBytes).toBe(7);
  });

  test("reports size 0 for a missing directory", async () => {
    const collector = createCollector(new CoreFixture([1]).state);
    await rm(directory, { recursive: true });
    collector.collect();
    await expect.poll(() => collector.collect().openFileCount).toBeGreaterThan(0);
    expect(collector.collect().dataBytes).toBe(0);
    await mkdir(directory);
  });
});

describe("server metrics", () => {
  test("exports the core's counts, and counters survive srst", async () => {
    const fixture = new ServerFixture();
    const metrics = new Metrics();
    let rejected = 3;
    const collect = addServerMetrics(metrics, fixture.server, () => rejected);
    const client = fixture.session();
    client.request("create", { path: "/e", data: undefined, acl: OPEN_ACL, flags: 1 });
    fixture.nowMs += 500;
    fixture.commit();
    client.request("exists", { path: "/e", watch: true });
    collect();
    const first = (await metrics.expose()).text.split("\n");
    expect(first).toEqual(
      expect.arrayContaining([
        "kelp_monitor_connections 1",
        "kelp_monitor_serving 1",
        "kelp_monitor_watches 1",
        "kelp_monitor_znodes 5",
        "kelp_monitor_ephemerals 1",
        "kelp_monitor_sessions 1",
        "kelp_monitor_packets_received_total 3",
        "kelp_monitor_packets_sent_total 3",
        "kelp_monitor_connections_rejected_total 3",
        'kelp_monitor_requests_total{kind="read"} 1',
        'kelp_monitor_request_seconds_total{kind="write"} 0.5',
      ]),
    );
    runCommand(fixture, "srst");
    rejected = 5;
    collect();
    const second = (await metrics.expose()).text;
    expect(second).toContain("kelp_monitor_packets_sent_total 4");
    expect(second).toContain("kelp_monitor_connections_rejected_total 5");
  });
});

describe("the open file limit", () => {
  const HEADER_LINE =
    "Limit                     Soft Limit           Hard Limit           Units     \n";
  const PROCESSES_LINE =
    "Max processes             31                   31                   processes \n";

  test.each([
    ["1024                 4096                 files     \n", 1024],
    ["unlimited            unlimited            files     \n", undefined],
  ] as const)("reads the soft open file limit: %s", async (limits, expected) => {
    const path = join(temporaryDirectory(), "limits");
    await writeFile(path, `${HEADER_LINE}${PROCESSES_LINE}Max open files            ${limits}`);
    expect(await readMaxOpenFiles(path)).toBe(expected);
  });

  test("reports no limit if the limits file is missing", async () => {
    expect(await readMaxOpenFiles(join(temporaryDirectory(), "none"))).toBeUndefined();
  });

  test.each([
    [undefined, 20_000, 20_000],
    [1_048_576, 20_000, 20_000],
    [10_000, 20_000, 10_000 - RESERVED_FILE_DESCRIPTORS],
    [10_000, 100, 100],
    [1_024, 20_000, 512],
    [1_024, 60, 60],
  ])("with %s files and %i wanted connections, allows %i", (maxOpenFiles, wanted, expected) => {
    expect(capConnections(maxOpenFiles, wanted)).toBe(expected);
  });
});
