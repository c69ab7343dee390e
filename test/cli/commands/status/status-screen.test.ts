import { EventEmitter } from "node:events";
import { beforeEach, describe, expect, test } from "vitest";
import { formatHealth, formatHealthSummary } from "../../../../cli/commands/status/health.ts";
import {
  countInStates,
  formatLog,
  formatOsdOverview,
  formatPgBar,
  formatProgress,
  formatStatus,
  type ScreenOptions,
  type Snapshot,
} from "../../../../cli/commands/status/status-screen.ts";
import {
  canDraw,
  Terminal,
  type TerminalInput,
  type TerminalOutput,
} from "../../../../cli/commands/status/watch.ts";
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
  title: "Global Recovery Event",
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

/** A four-OSD cluster that is recovering after osd.2 was killed. */
const RECOVERING: Snapshot = {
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
    progress: [event({ title: "Rebalancing: osd.2 marked out" }), event({ unit: "pgs" })],
  },
  osds: [
    osdDfRow(0, { rates: { ...noRates(), writtenBytes: 4.8 * MIB } }),
    osdDfRow(1, { rates: { ...noRates(), recoveredBytes: 8.2 * MIB } }),
    osdDfRow(2, { isUp: false, reweight: 0, pgCount: 0 }),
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
    expect(textOf({ status: QUIET, osds: [], events: [] })).toMatchInlineSnapshot(`
      "HEALTH_OK
      monitors  external ZooKeeper; controller.a active for 1m 1s
      osds      0: 0 up, 0 in
      data      0 objects, 0 B in 0 pools
      client    idle
      pgs       none

      OSD  HOST  STATE      DISK     DATA  PGS     CLIENT   RECOVERY

      "
    `);
  });

  test("renders a recovering cluster with health, progress and events", () => {
    const text = textOf(RECOVERING, { columns: 80, rows: 24, topRight: "20:59:59 UTC, q to quit" });
    expect(text).toMatchInlineSnapshot(`
      "HEALTH_WARN                                              20:59:59 UTC, q to quit
        PG_DEGRADED: Degraded data redundancy: 93/537 objects degraded (17.318%), 1...
      monitors  2 of 3 in quorum, missing mon.3; controller.a active for 1m 1s
      osds      4: 3 up (for 51s), 3 in (for 31s); 34.2% of 406 GiB used
      data      179 objects, 704 MiB in 2 pools; 93 replicas missing; 10 misplaced
      tolerance data survives the loss of any 1 host or 1 disk, but I/O may stop
      client    0 B/s read (0 op/s), 4.8 MiB/s written (2.5 op/s)
      pgs       [###############################################~~~~ddddddddddddddddd]
                # 44 clean  ~ 4 misplaced  d 16 degraded
      progress  Rebalancing: osd.2 marked out (for 31s), 8.2 MiB/s
                  [#########---------------]  39.2%  60/153 objects, 31s left

      OSD  HOST  STATE      DISK                  DATA  PGS     CLIENT   RECOVERY
        0  h0    up         [###-------]  34%  1.2 GiB   48  4.8 MiB/s          -
        1  h1    up         [###-------]  34%  1.2 GiB   48          -  8.2 MiB/s
        2  h2    down, out  [###-------]  34%        -    0          -          -
        3  h3    up         [###-------]  34%  1.2 GiB   48          -          -

      20:59:55  osd.2 marked down: connection refused (reported by osd.0, osd.3, co...
      20:59:55  osd.2 marked out: down for 20 s
      20:59:55  set noscrub, by jo@laptop
      "
    `);
    expect(Math.max(...text.split("\n").map((line) => line.length))).toBeLessThanOrEqual(80);
  });

  test("truncates a long progress title but keeps the rate", () => {
    const title = "Rebalancing: osd.4 marked in, osd.1 marked in, CRUSH map changed";
    const progress = RECOVERING.status.progress.map((event) => ({ ...event, title }));
    const text = textOf(
      { ...RECOVERING, status: { ...RECOVERING.status, progress } },
      { columns: 80 },
    );
    const line = text.split("\n").find((each) => each.startsWith("progress"));
    expect(line).toHaveLength(80);
    expect(line).toMatch(/\.\.\., 8\.2 MiB\/s$/);
  });

  test("fits the screen height and keeps the latest events", () => {
    const osds = Array.from({ length: 50 }, (_, osd) => osdDfRow(osd));
    for (const rows of [8, 24, 50]) {
      const lines = formatStatus({ ...RECOVERING, osds }, { rows });
      expect(lines.length).toBeLessThanOrEqual(rows);
      if (rows > 20) expect(lines.at(-1)).toMatch(/set noscrub, by jo@laptop/);
    }
  });

  test("names the down OSDs that undersized PGs are waiting for", () => {
    const pgStates = [{ state: pgState("active", "undersized", "degraded"), count: 48 }];
    const osds = [osdDfRow(0), osdDfRow(2, { isUp: false })];
    const waiting = { ...RECOVERING, osds, status: { ...RECOVERING.status, pgStates } };
    expect(textOf(waiting)).toMatch(/48 PGs wait for osd\.2 to return or be marked out/);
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

test("shows each OSD's state, usage and throughput", () => {
  const rates = { ...osdDfRow(0).rates, readBytes: MIB, writtenBytes: 2 * MIB };
  const recovering = { ...osdDfRow(3).rates, recoveredBytes: 512 * 1024 };
  const osds = [
    osdDfRow(0, { rates }),
    osdDfRow(1, { isUp: false, reweight: 0, pgCount: 0, rates }),
    osdDfRow(2, { isUp: false, isHeard: false }),
    osdDfRow(3, { reweight: 0, utilization: 1, rates: recovering }),
  ];
  expect(formatOsdOverview(osds, 10).join("")).toMatchInlineSnapshot(`
    "OSD  HOST  STATE      DISK                  DATA  PGS     CLIENT   RECOVERY
      0  h0    up         [###-------]  34%  1.2 GiB   48  3.0 MiB/s          -
      1  h1    down, out  [###-------]  34%        -    0          -          -
      2  h2    down       -                        -   48          -          -
      3  h3    up, out    [##########] 100%  1.2 GiB   48          -  512 KiB/s
    "
  `);
});

test("lists down OSDs first and summarizes the OSDs that do not fit", () => {
  const osds = Array.from({ length: 100 }, (_, osd) => osdDfRow(osd, { isUp: osd !== 71 }));
  const lines = formatOsdOverview(osds, 5);
  expect(lines).toHaveLength(5);
  expect(lines.slice(1, 4).map((line) => line.slice(0, 3))).toEqual(["  0", "  1", " 71"]);
  expect(lines.at(-1)).toBe("     and 97 more OSDs, all up and in; see kelp osd df\n");
  const down = osds.map((osd) => ({ ...osd, isUp: false }));
  expect(formatOsdOverview(down, 5).at(-1)).toMatch(/97 of them down or out/);
});

const EVENT = event({
  title: "osd.3 marked out",
  startedAgoMs: 125_000,
  done: 1_000,
  total: 4_000,
  fraction: 0.25,
  etaMs: 300_000,
});

test.each([
  ["with an ETA", {}, "[######------------------]  25.0%  1,000/4,000 objects, 5m left"],
  [
    "that is almost finished",
    { etaMs: 20 },
    "[######------------------]  25.0%  1,000/4,000 objects, 1s left",
  ],
  [
    "without an ETA",
    { etaMs: undefined },
    "[######------------------]  25.0%  1,000/4,000 objects",
  ],
  [
    "that is stalled",
    { etaMs: undefined, perSecond: 0, unit: "pgs" as const },
    "[######------------------]  25.0%  1,000/4,000 PGs, stalled",
  ],
  [
    "without a total",
    { done: 0, total: 0, fraction: 1 },
    "[########################]   100%  0/0 objects, 5m left",
  ],
])("formats an event %s", (_, overrides, bar) => {
  expect(formatProgress([{ ...EVENT, ...overrides }])).toEqual([
    "osd.3 marked out (for 2m 5s)\n",
    `  ${bar}\n`,
  ]);
});

test("lists finished events last, with their duration", () => {
  const done = { ...EVENT, title: "pool created", finishedAgoMs: 65_000, done: 4_000, fraction: 1 };
  const lines = formatProgress([done, EVENT]);
  expect(lines[0]).toBe("osd.3 marked out (for 2m 5s)\n");
  expect(lines.slice(2)).toEqual([
    "pool created (took 1m, done 1m 5s ago)\n",
    "  [########################]   100%  4,000/4,000 objects\n",
  ]);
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
    expect(formatHealth(REPORT, { detail: false }).join("")).toBe(
      [
        "HEALTH_ERR (1 muted)",
        "OSD_FULL: 1 full osd",
        "OSD_DOWN: 1 osd down",
        "(muted) OSDMAP_FLAGS: noout set",
        "",
      ].join("\n"),
    );
    expect(formatHealthSummary(REPORT, { width: 80, maxLines: 4 })).toEqual([
      "OSD_FULL: 1 full osd",
      "OSD_DOWN: 1 osd down",
      "1 muted; see kelp health",
    ]);
    expect(formatHealthSummary(REPORT, { width: 12, maxLines: 1 })).toEqual([
      "2 more, 1 muted; see kelp health",
    ]);
    const [first] = formatHealthSummary(REPORT, { width: 12, maxLines: 2 });
    expect(first).toBe("OSD_FULL:...");
  });

  test("--detail adds the explanation, affected items and a command", () => {
    const lines = formatHealth({ status: "HEALTH_WARN", checks: [DOWN] }, { detail: true });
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
    const lines = formatHealth({ status: "HEALTH_OK", checks: [] }, { detail: true, paint });
    expect(lines).toEqual(["good:HEALTH_OK\n"]);
  });

  test("wraps long explanations without losing words", () => {
    const explanation = Array.from({ length: 60 }, (_, at) => `word${at}`).join(" ");
    const check = { ...DOWN, explanation };
    const lines = formatHealth({ status: "HEALTH_WARN", checks: [check] }, { detail: true });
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

test("replaces the progress bar once undersized PGs have no OSD to move to", () => {
  const hasBar = (inChangedAgoMs: number, ...more: PgStateName[]) => {
    const pgStates = [{ state: pgState("active", "undersized", ...more), count: 64 }];
    const osds = { ...RECOVERING.status.osds, inChangedAgoMs };
    return textOf({ ...RECOVERING, status: { ...RECOVERING.status, pgStates, osds } }).includes(
      "60/153",
    );
  };
  expect([hasBar(1_000), hasBar(60_000, "remapped"), hasBar(60_000)]).toEqual([true, true, false]);
});

test("counts PGs that are in any of several states", () => {
  const states = [
    { state: pgState("active", "recovering"), count: 2 },
    { state: pgState("active", "backfilling", "recovering"), count: 3 },
    { state: pgState("active", "clean"), count: 4 },
  ];
  expect(countInStates(states, ["recovering", "backfilling"])).toBe(5);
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
