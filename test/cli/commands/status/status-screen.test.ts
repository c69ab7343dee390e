import { describe, expect, test } from "vitest";
import {
  type ScreenOptions,
  type Snapshot,
  statusLines,
} from "../../../../cli/commands/status/status-screen.ts";
import { epoch } from "../../../../cluster/base/ids.ts";
import type { ClusterEvent } from "../../../../cluster/coordination/cluster-log.ts";
import { pgState } from "../../../../cluster/map/pg-state.ts";
import type {
  ClusterStatus,
  HealthCheck,
  ProgressEvent,
} from "../../../../cluster/message/query.ts";
import {
  type HealthCode,
  healthCheck,
} from "../../../../monitor/controller/health/health-codes.ts";
import { noRates } from "../../../../monitor/controller/stats/osd-stats.ts";
import { osdDfRow } from "./osd-df-row.ts";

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

const event = (given: Partial<ProgressEvent>): ProgressEvent => ({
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
  ...given,
});

const happened = (text: string): ClusterEvent => ({
  wallMs: Date.UTC(2026, 0, 1, 20, 59, 55),
  level: "info",
  text,
});

/** As it was when osd.2 of four had been killed. */
const HEALING: Snapshot = {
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
    progress: [event({ title: "Rebalancing after osd.2 marked out" }), event({ unit: "pgs" })],
  },
  osds: [
    osdDfRow(0, { rates: { ...noRates(), writtenBytes: 4.8 * MIB } }),
    osdDfRow(1, { rates: { ...noRates(), recoveredBytes: 8.2 * MIB } }),
    osdDfRow(2, { isUp: false, reweight: 0, pgCount: 0 }),
    osdDfRow(3),
  ],
  events: [
    happened("mark osd.2 down: refuses osd.3 (h3), refuses osd.0 (h0), refuses the controller"),
    happened("health: 1 osds down (OSD_DOWN)"),
    happened("mark osd.2 out: down for 20 s"),
    happened("set noscrub, by jo@laptop"),
  ],
};

const textOf = (snapshot: Snapshot, options?: ScreenOptions): string =>
  statusLines(snapshot, options).join("");

describe("the picture of a cluster", () => {
  test("with nothing in it is short", () => {
    expect(textOf({ status: QUIET, osds: [], events: [] })).toMatchInlineSnapshot(`
      "HEALTH_OK
      monitors  none of Kelp's: another ZooKeeper; controller.a for 1m 1s
      osds      0: 0 up, 0 in
      data      0 objects, 0 B in 0 pools
      client    idle
      pgs       none

      OSD  HOST  STATE      DISK     DATA  PGS     CLIENT   RECOVERY

      "
    `);
  });

  test("that heals shows what is wrong, what is done about it, and until when", () => {
    const text = textOf(HEALING, { columns: 80, rows: 24, corner: "20:59:59 UTC, q ends" });
    expect(text).toMatchInlineSnapshot(`
      "HEALTH_WARN                                                 20:59:59 UTC, q ends
        PG_DEGRADED: Degraded data redundancy: 93/537 objects degraded (17.318%), 1...
      monitors  2 of 3 in quorum, without mon.3; controller.a for 1m 1s
      osds      4: 3 up (for 51s), 3 in (for 31s); 34.2% of 406 GiB used
      data      179 objects, 704 MiB in 2 pools; 93 copies missing; 10 misplaced
      client    0 B/s read (0 op/s), 4.8 MiB/s written (2.5 op/s)
      pgs       [###############################################~~~~ddddddddddddddddd]
                # 44 clean  ~ 4 misplaced  d 16 degraded
      progress  Rebalancing after osd.2 marked out (for 31s), 8.2 MiB/s
                  [#########---------------]  39.2%  60/153 copies, 31s left

      OSD  HOST  STATE      DISK                  DATA  PGS     CLIENT   RECOVERY
        0  h0    up         [###-------]  34%  1.2 GiB   48  4.8 MiB/s          -
        1  h1    up         [###-------]  34%  1.2 GiB   48          -  8.2 MiB/s
        2  h2    down, out  [###-------]  34%        -    0          -          -
        3  h3    up         [###-------]  34%  1.2 GiB   48          -          -

      20:59:55  mark osd.2 down: refuses osd.3 (h3), refuses osd.0 (h0), refuses th...
      20:59:55  mark osd.2 out: down for 20 s
      20:59:55  set noscrub, by jo@laptop
      "
    `);
    expect(Math.max(...text.split("\n").map((line) => line.length))).toBeLessThanOrEqual(80);
  });

  test("cuts a long title of what goes on, and not its rate", () => {
    const title = "Rebalancing after osd.4 marked in, osd.1 marked in, the CRUSH map changed";
    const progress = HEALING.status.progress.map((event) => ({ ...event, title }));
    const text = textOf({ ...HEALING, status: { ...HEALING.status, progress } }, { columns: 80 });
    const line = text.split("\n").find((each) => each.startsWith("progress"));
    expect(line).toHaveLength(80);
    expect(line).toMatch(/\.\.\., 8\.2 MiB\/s$/);
  });

  test("never has more lines than the screen, and keeps the last events", () => {
    const osds = Array.from({ length: 50 }, (_, osd) => osdDfRow(osd));
    for (const rows of [8, 24, 50]) {
      const lines = statusLines({ ...HEALING, osds }, { rows });
      expect(lines.length).toBeLessThanOrEqual(rows);
      if (rows > 20) expect(lines.at(-1)).toMatch(/set noscrub, by jo@laptop/);
    }
  });

  test("says for whom PGs wait while their copies are not made anew", () => {
    const pgStates = [{ state: pgState("active", "undersized", "degraded"), count: 48 }];
    const osds = [osdDfRow(0), osdDfRow(2, { isUp: false })];
    const waiting = { ...HEALING, osds, status: { ...HEALING.status, pgStates } };
    expect(textOf(waiting)).toMatch(/48 PGs wait for osd\.2 to come back, or to be marked out/);
  });

  test("has colours where somebody paints it", () => {
    const paint = (style: string, text: string): string => `<${style}:${text}>`;
    const text = textOf(HEALING, { paint, corner: { text: "no answer for 5s", style: "bad" } });
    expect(text).toMatch(/^<warning:HEALTH_WARN> +<bad:no answer for 5s>\n/);
    expect(text).toContain("osds      4: <warning:3 up> (for 51s)");
  });
});
