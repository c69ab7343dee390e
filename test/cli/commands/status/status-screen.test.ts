import { EventEmitter } from "node:events";
import { beforeEach, describe, expect, test } from "vitest";
import { groupIncidents } from "../../../../admin/view/incidents.ts";
import { groupOsds } from "../../../../admin/view/osd-groups.ts";
import { type Activity, describeRecovery } from "../../../../admin/view/recovery.ts";
import { formatHealth, summarizeIncidents } from "../../../../cli/commands/status/health.ts";
import {
  formatLog,
  formatPgBar,
  formatStatus,
  formatWatch,
  type ScreenOptions,
  type Snapshot,
} from "../../../../cli/commands/status/status-screen.ts";
import {
  canDraw,
  Terminal,
  type TerminalInput,
  type TerminalOutput,
} from "../../../../cli/commands/status/watch.ts";
import { WatchKeys } from "../../../../cli/commands/status/watch-keys.ts";
import { plain } from "../../../../cli/output/text.ts";
import { epoch, osdId, poolId } from "../../../../cluster/base/ids.ts";
import type { ClusterEvent } from "../../../../cluster/coordination/cluster-log.ts";
import { countPgKinds, type PgStateName, pgState } from "../../../../cluster/map/pg-state.ts";
import type {
  ClusterStatus,
  HealthCheck,
  OsdDfRow,
  ProgressEvent,
} from "../../../../cluster/message/query.ts";
import { type HealthCode, healthCheck } from "../../../../controller/health/health-codes.ts";
import { noRates } from "../../../../controller/stats/osd-stats.ts";

const GIB = 2 ** 30;

/** Returns the statistics of a healthy OSD on its own host. */
function osdDfRow(osd: number, overrides: Partial<OsdDfRow> = {}): OsdDfRow {
  return {
    osd: osdId(osd),
    host: `h${osd}`,
    deviceClass: "",
    crushWeight: 0.1,
    reweight: 1,
    isUp: true,
    totalBytes: 100 * GIB,
    usedBytes: 34 * GIB,
    utilization: 0.34,
    variance: 1,
    pgCount: 48,
    dataBytes: 1.2 * GIB,
    rates: noRates(),
    isHeard: true,
    ...overrides,
  };
}

const MIB = 2 ** 20;
const DEGRADED = "Degraded data redundancy: 93/537 objects degraded (17.318%), 16 pgs degraded";

const QUIET: ClusterStatus = {
  clusterId: "6b1d1a0e-93a5-4f0c-8f0e-2d9c3c1b7a55",
  epoch: epoch(42),
  health: { status: "HEALTH_OK", checks: [] },
  monitors: [],
  controller: { name: "controller.a", electedAgoMs: 61_000 },
  osds: { count: 0, up: 0, in: 0 },
  poolCount: 0,
  erasurePools: [],
  pgCount: 0,
  pgStates: [],
  objects: 0,
  copies: 0,
  degraded: 0,
  misplaced: 0,
  unfound: 0,
  storedBytes: 0,
  usedBytes: 0,
  totalBytes: 0,
  rates: noRates(),
  progress: [],
};

const check = (code: HealthCode, summary: string): HealthCheck =>
  healthCheck(code, { summary, count: 1, details: [] });

const event = (overrides: Partial<ProgressEvent>): ProgressEvent => ({
  id: "1",
  title: "osd.2 marked out",
  startedAgoMs: 31_000,
  unit: "copies",
  done: 60,
  total: 153,
  grown: 0,
  fraction: 60 / 153,
  perSecond: 3,
  etaMs: 31_000,
  ...overrides,
});

const logEvent = (text: string): ClusterEvent => ({
  wallMs: Date.UTC(2026, 0, 1, 20, 59, 55),
  level: "info",
  text,
});

const EPISODE = {
  event: event({}),
  copiedBytes: 240 * MIB,
  remainingBytes: 372 * MIB,
  copyingMs: 20_000,
  isStalled: false,
};
const flow = (from: number, to: number) => ({
  from: osdId(from),
  to: osdId(to),
  pgs: 10,
  activePgs: 1,
});

/** A four-OSD cluster that is recovering after osd.2 was killed. */
const RECOVERING: Snapshot = {
  incidents: groupIncidents({
    health: { status: "HEALTH_WARN", checks: [check("PG_DEGRADED", DEGRADED)] },
  }),
  flows: [flow(1, 0), flow(3, 0)],
  activity: { isLocal: true, markOuts: [], episode: EPISODE },
  status: {
    ...QUIET,
    health: { status: "HEALTH_WARN", checks: [check("PG_DEGRADED", DEGRADED)] },
    monitors: [
      { name: "mon.1", isInQuorum: true, isLeader: false },
      { name: "mon.2", isInQuorum: true, isLeader: true },
      { name: "mon.3", isInQuorum: false, isLeader: false },
    ],
    osds: { count: 4, up: 3, in: 3, upChangedAgoMs: 51_000, inChangedAgoMs: 31_000 },
    poolCount: 2,
    tolerance: { service: { hosts: 0, disks: 0 }, data: { hosts: 1, disks: 1 } },
    pgCount: 64,
    pgStates: [
      { state: pgState("active", "clean"), count: 44 },
      { state: pgState("active", "undersized", "degraded", "recovering"), count: 16 },
      { state: pgState("active", "remapped", "backfilling"), count: 4 },
    ],
    objects: 179,
    copies: 537,
    degraded: 93,
    misplaced: 10,
    storedBytes: 704 * MIB,
    usedBytes: 139 * 2 ** 30,
    totalBytes: 406 * 2 ** 30,
    rates: { ...noRates(), writeOps: 2.5, writtenBytes: 4.8 * MIB, recoveredBytes: 8.2 * MIB },
    progress: [event({})],
  },
  osds: [
    osdDfRow(0, { rates: { ...noRates(), writtenBytes: 4.8 * MIB } }),
    osdDfRow(1, { rates: { ...noRates(), recoveredBytes: 8.2 * MIB } }),
    osdDfRow(2, { isUp: false, reweight: 0, pgCount: 0, dataBytes: 0 }),
    osdDfRow(3),
  ],
  events: [
    logEvent("osd.2 marked down: connection refused (reported by osd.0, osd.3, controller)"),
    logEvent("health check failed: 1 osd down (OSD_DOWN)"),
    logEvent("osd.2 marked out: down for 20 s"),
    logEvent("set noscrub, by jo@laptop"),
  ],
};

const textOf = (snapshot: Snapshot, options?: ScreenOptions): string =>
  formatStatus(snapshot, options).join("");

describe("the status screen", () => {
  test("renders an empty cluster", () => {
    expect(
      textOf({ ...RECOVERING, status: QUIET, osds: [], events: [], incidents: [] }),
    ).toMatchInlineSnapshot(`
      "HEALTH_OK
      monitors  external ZooKeeper; controller.a active for 1m 1s
      osds      0: 0 up, 0 in
      data      0 objects, 0 B in 0 pools
      client    idle
      pgs       none

      OSD  HOST  STATE       DATA  PGS  DISK  RECEIVING

      "
    `);
  });

  test("renders a recovering cluster with health, progress and events", () => {
    const text = textOf(RECOVERING, { columns: 80, topRight: "epoch 42" });
    expect(text).toMatchInlineSnapshot(`
      "HEALTH_WARN                                                             epoch 42
        Some data has too few copies
          It is not known whether all data is intact. Rebuilding.
          Next: Keep all disks, and find out what the data is waiting for.
          > kelp pg ls --state degraded
      monitors  2 of 3 in quorum, missing mon.3; controller.a active for 1m 1s
      osds      4: 3 up (for 51s), 3 in (for 31s); 34.2% of 406 GiB used
      data      179 objects, 704 MiB in 2 pools; 93 replicas missing; 10 misplaced
      tolerance data survives the loss of any 1 host or 1 disk, but I/O may stop
      client    0 B/s read (0 op/s), 4.8 MiB/s written (2.5 op/s)
      pgs       [###############################################~~~~ddddddddddddddddd]
                # 44 clean  ~ 4 misplaced  d 16 degraded
      recovery  Rebuilding: osd.2 marked out
                [###############-------------------------] 39%, about 31s left
                240 MiB copied at 12 MiB/s, 372 MiB to go

      OSD  HOST  STATE       DATA                  PGS  DISK  RECEIVING
        0  h0    up          [##########] 1.2 GiB   48   34%  20 PGs <- osd.1,3
        1  h1    up          [##########] 1.2 GiB   48   34%
        2  h2    down, out   [----------]       -    0     -
        3  h3    up          [##########] 1.2 GiB   48   34%

      20:59:55  osd.2 marked down: connection refused (reported by osd.0, osd.3, co...
      20:59:55  osd.2 marked out: down for 20 s
      20:59:55  set noscrub, by jo@laptop
      "
    `);
    expect(Math.max(...text.split("\n").map((line) => line.length))).toBeLessThanOrEqual(80);
  });

  test("applies styles", () => {
    const paint = (style: string, text: string): string => `<${style}:${text}>`;
    const text = textOf(RECOVERING, {
      paint,
      topRight: { text: "no response for 5s", style: "bad" },
    });
    expect(text).toMatch(/^<warning:HEALTH_WARN> +<bad:no response for 5s>\n/);
    expect(text).toContain("osds      4: <warning:3 up> (for 51s)");
  });
});

test("formats each log event on one line", () => {
  const at = { wallMs: 1_795_621_749_000, number: 1 };
  const events = [
    { ...at, level: "info" as const, text: "osd.3 boots" },
    { ...at, level: "error" as const, text: "two\nlines" },
  ];
  expect(formatLog(events)).toEqual([
    "2026-11-25 15:49:09  info   osd.3 boots\n",
    "2026-11-25 15:49:09  error  two?lines\n",
  ]);
});

const withActivity = (activity: Partial<Activity>): Snapshot => ({
  ...RECOVERING,
  activity: { ...RECOVERING.activity, ...activity },
});

describe("kelp watch at 80x24", () => {
  function draw(snapshot: Snapshot): string {
    const lines = formatWatch(snapshot, "keys", { rows: 24 }).map((line) => line.trimEnd());
    expect(lines.slice(23)).toEqual(["keys"]);
    expect(lines.filter((line) => line.length > 80)).toEqual([]);
    return lines.join("\n");
  }

  test("fits eight OSDs, their flows, a countdown, an obstacle, progress and the load", () => {
    const osds = Array.from({ length: 8 }, (_, osd) =>
      osdDfRow(osd, { isUp: osd !== 2, host: `storage-server-${osd}.example.com` }),
    );
    const blocked = {
      ...check("OSD_DOWN", `${"cause ".repeat(17)}remedy`),
      code: "RECOVERY_BLOCKED",
    };
    const text = draw({
      ...withActivity({
        markOuts: [{ osd: osdId(2), dueInMs: 11_200 }],
        load: { state: "running", requests: 987, failures: 0, slowestMs: 5 },
      }),
      osds,
      status: { ...RECOVERING.status, health: { status: "HEALTH_WARN", checks: [blocked] } },
    });
    for (const part of [
      ...osds.map(({ osd }) => `server-${osd}`),
      "12s",
      "osd.1,3",
      "39%",
      "372 MiB",
      "987",
      "remedy",
    ])
      expect(text).toContain(part);
  });

  test("gives the reason instead of a time left while a target is too full", () => {
    const pgStates = [{ state: pgState("active", "misplaced", "backfill_toofull"), count: 1 }];
    const text = draw({ ...RECOVERING, status: { ...RECOVERING.status, pgStates } });
    expect(draw(RECOVERING)).toMatch(/\ds left/);
    expect(text).not.toMatch(/\ds left/);
    expect(text).toContain("full");
  });

  test("shows the failed and the receiving hosts among 100, and sums up the rest", () => {
    const osds = Array.from({ length: 1_000 }, (_, osd) =>
      osdDfRow(osd, { isUp: osd !== 715, host: `h${Math.floor(osd / 10)}` }),
    );
    const snapshot = { ...RECOVERING, osds, flows: [flow(500, 900), flow(600, 901)] };
    expect(draw(snapshot)).toMatch(/^h71 +9\/10 .*\nh90 .* 20 PGs .*\n93 .* 930 /m);
    expect(groupOsds(snapshot).groups.flatMap((group) => group.osds)).toHaveLength(1_000);
  });

  test("has no countdown and no time left while a mark-out is blocked", () => {
    const snapshot = withActivity({
      markOuts: [{ osd: osdId(2), dueInMs: 12_000, obstacle: "noout" }],
    });
    const text = draw({ ...snapshot, osds: [osdDfRow(2, { isUp: false })] });
    expect(text).toContain("noout");
    expect(text).not.toMatch(/12s|31s/);
    expect(describeRecovery({ ...snapshot, flows: [] }).bar).toBeUndefined();
  });

  test("shows the progress that an older controller reports", () => {
    expect(draw(withActivity({ episode: undefined }))).toMatch(/39%.* 31s/);
  });

  test("never shows zero bytes to go while PGs are not clean", () => {
    for (const remainingBytes of [0, 0.01]) {
      const text = draw(withActivity({ episode: { ...EPISODE, remainingBytes } }));
      expect(text).toContain("240 MiB copied");
      expect(text).not.toMatch(/\b0 B to go/);
    }
  });

  test("ends with the duration, and the bytes copied against the minimum", () => {
    const episode = { ...EPISODE, event: event({ finishedAgoMs: 2_000 }), minimumBytes: 200 * MIB };
    expect(draw({ ...withActivity({ episode }), status: QUIET })).toMatch(
      /29s\n240 MiB .* 1\.20 .* 200 MiB/,
    );
  });
});

describe("the keys of kelp watch", () => {
  const load = { state: "running", requests: 0, failures: 0, slowestMs: 0 } as const;

  test.each<[string, Partial<Activity>, object[]]>([
    ["k13\x7f2\r", {}, [{ action: "kill", osd: 12 }]],
    ["r0\ra\r", {}, [{ action: "start", osd: 0 }, { action: "add" }]],
    ["k1\x1b\r\x1b[Aa", {}, []],
    ["l", {}, [{ action: "start-load" }]],
    ["l", { load }, [{ action: "stop-load" }]],
    ["n\r", { isLocal: false, canRebuildNow: true }, [{ action: "rebuild" }]],
    ["n\r", { canRebuildNow: false }, []],
    ["k1\ra\rl", { isLocal: false }, []],
  ])("%j with %j run %j", async (typed, activity, expected) => {
    const inputs: object[] = [];
    const keys = new WatchKeys(async (input) => inputs.push(input));
    for (const key of typed) await keys.press(key, withActivity(activity));
    expect(inputs).toEqual(expected);
  });

  test("show a failed action", async () => {
    const keys = new WatchKeys(() => Promise.reject(new Error("refused")));
    await keys.press("l", RECOVERING);
    expect(keys.formatFooter(RECOVERING, plain)).toBe("refused");
  });
});

describe("health output", () => {
  const DOWN = healthCheck("OSD_DOWN", {
    summary: "1 osd down",
    count: 1,
    details: ["osd.3 is down"],
  });
  const FULL = healthCheck("OSD_FULL", { summary: "1 full osd", count: 1, details: [] });
  const FLAGS = healthCheck("OSDMAP_FLAGS", { summary: "noout set", count: 1, details: [] });
  const REPORT = {
    status: "HEALTH_ERR" as const,
    checks: [DOWN, { ...FLAGS, isMuted: true }, FULL],
  };

  test("sorts errors first and muted checks last", () => {
    const incidents = groupIncidents({ health: REPORT });
    expect(incidents.map(({ id }) => id)).toEqual(["capacity", "osds", "osdmap_flags"]);
    expect(summarizeIncidents(incidents, 2, 80, plain)).toEqual([
      incidents[0]?.headline,
      expect.stringContaining("2 more"),
    ]);
  });

  test("--detail adds the explanation, affected items and a command", () => {
    const lines = formatHealth(
      { status: "HEALTH_WARN", checks: [DOWN], incidents: [] },
      { detail: true },
    );
    expect(lines.join("")).toMatchInlineSnapshot(`
    "HEALTH_WARN
    OSD_DOWN: 1 osd down
        One or more OSDs are marked down: the daemon has stopped or cannot be
        reached. If you stopped or killed one, run "kelp osd start OSD".
        - osd.3 is down
        > kelp osd tree down
    "
  `);
  });

  test("a healthy cluster prints only HEALTH_OK", () => {
    const paint = (style: string, text: string): string => `${style}:${text}`;
    const lines = formatHealth(
      { status: "HEALTH_OK", checks: [], incidents: [] },
      { detail: true, paint },
    );
    expect(lines).toEqual(["good:HEALTH_OK\n"]);
  });

  test("wraps long explanations without losing words", () => {
    const explanation = Array.from({ length: 60 }, (_, at) => `word${at}`).join(" ");
    const check = { ...DOWN, explanation };
    const lines = formatHealth(
      { status: "HEALTH_WARN", checks: [check], incidents: [] },
      { detail: true },
    );
    expect(Math.max(...lines.map((line) => line.length))).toBeLessThanOrEqual(80);
    const prose = lines.filter((line) => line.includes("word")).map((line) => line.trim());
    expect(prose.join(" ")).toBe(explanation);
  });
});

test.each<[readonly PgStateName[], string]>([
  [["active", "clean"], "clean"],
  [["active", "clean", "scrubbing", "deep"], "clean"],
  [["active", "remapped", "misplaced", "backfilling"], "misplaced"],
  [["active", "undersized"], "undersized"],
  [["active", "undersized", "degraded", "recovering"], "degraded"],
  [["active", "undersized", "degraded", "read_only"], "read_only"],
  [["active", "read_only", "stale"], "down"],
  [["peering"], "peering"],
  [["creating"], "peering"],
  [["active", "clean", "stale"], "down"],
  [["peering", "down"], "down"],
  [["peered", "undersized", "degraded"], "down"],
  [["incomplete"], "down"],
  [[], "unknown"],
])("a PG that is %o counts as %s", (names, kind) => {
  const kinds = countPgKinds([{ state: pgState(...names), count: 3 }]);
  expect(Object.entries(kinds).filter(([, count]) => count > 0)).toEqual([[kind, 3]]);
});

test("counts missing fragments separately from missing replicas", () => {
  const erasurePools = [{ pool: poolId(2), name: "data", profile: { k: 4, m: 2 }, degraded: 90 }];
  const text = textOf({ ...RECOVERING, status: { ...RECOVERING.status, erasurePools } });
  expect(text).toMatch(/^data .* 3 replicas/m);
  expect(text).toMatch(/^erasure +4\+2 .* 90 fragments/m);
});

describe("the PG bar", () => {
  const none = countPgKinds([]);

  test("has the requested width and shows every category", () => {
    const kinds = { ...none, clean: 10_000, degraded: 3_000, down: 1 };
    expect(formatPgBar(kinds, 22)).toEqual([
      "[###############ddddX]",
      "# 10,000 clean  d 3,000 degraded  X 1 down",
    ]);
  });

  test('is replaced by "none" if there are no PGs', () =>
    expect(formatPgBar(none, 22)).toEqual(["none"]));
});

describe("Terminal", () => {
  class FakeTerminal extends EventEmitter {
    isTTY = true;
    isRaw = false;
    columns = 10;
    text = "";

    setRawMode(isRaw: boolean): this {
      this.isRaw = isRaw;
      return this;
    }
    resume = () => this;
    pause = () => this;
    write(text: string): boolean {
      this.text += text;
      return true;
    }
  }

  let fake: FakeTerminal;
  let keys: string;
  let resizeCount: number;
  beforeEach(() => {
    [fake, keys, resizeCount] = [new FakeTerminal(), "", 0];
  });

  function open(): Terminal {
    return new Terminal({
      input: fake as unknown as TerminalInput,
      output: fake as unknown as TerminalOutput,
      onKey: (key) => {
        keys += key;
      },
      onResize: () => {
        resizeCount += 1;
      },
    });
  }

  test("enters the alternate screen and restores the terminal on close", () => {
    const terminal = open();
    expect([fake.text, fake.isRaw]).toEqual(["\x1b[?1049h\x1b[?25l", true]);
    fake.text = "";
    terminal.close();
    terminal.close();
    terminal.draw(["too late\n"]);
    expect([fake.text, fake.isRaw]).toEqual(["\x1b[?25h\x1b[?1049l", false]);
    fake.emit("data", Buffer.from("q"));
    fake.emit("resize");
    expect([keys, resizeCount]).toEqual(["", 0]);
  });

  test("redraws in place without scrolling", () => {
    const terminal = open();
    fake.text = "";
    terminal.draw(["one\n", "\n", "three, and more\n"]);
    expect(fake.text).toBe("\x1b[H\x1b[2Kone\r\n\x1b[2K\r\n\x1b[J\x1b[2Kthree, and");
  });

  test("reports keys and resizes", () => {
    open();
    fake.emit("data", Buffer.from("aq\x03"));
    fake.emit("resize");
    expect([keys, resizeCount]).toEqual(["aq\x03", 1]);
  });

  test("works if stdin is not a TTY", () => {
    fake.isTTY = false;
    open().close();
    expect(fake.isRaw).toBe(false);
  });

  test("does not draw on a pipe or a dumb terminal", () => {
    expect(canDraw({ isTTY: true }, { TERM: "xterm" })).toBe(true);
    expect(canDraw({ isTTY: true }, { TERM: "dumb" })).toBe(false);
    expect(canDraw({}, { TERM: "xterm" })).toBe(false);
  });
});
