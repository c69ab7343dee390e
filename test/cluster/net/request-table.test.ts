import { beforeEach, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { RequestTable } from "../../../cluster/net/request-table.ts";
import { virtualClock } from "../../harness/virtual-clock.ts";
import { Scheduler } from "../../sim/engine/scheduler.ts";

let scheduler: Scheduler;
let table: RequestTable<string>;
/** The requests that have timed out, each with the time. */
let timeouts: string[];
beforeEach(() => {
  scheduler = new Scheduler();
  table = new RequestTable(virtualClock(scheduler));
  timeouts = [];
});

function start(name: string, timeoutMs: number): number {
  const correlation = table.nextCorrelation();
  const cancel = () => timeouts.push(`${name} at ${scheduler.nowMs}`);
  table.wait(correlation, { timeoutMs }, cancel).catch(() => {});
  return correlation;
}

function settle(correlation: number): void {
  table.reject(correlation, new ClusterError("REMOTE_FAILED", "the handler failed"));
}

test("requests with mixed timeouts each expire at their own deadline", async () => {
  start("long", 900);
  start("short", 100);
  start("medium", 500);
  start("tied", 500);
  scheduler.after(200, () => start("late", 50));
  await scheduler.run(() => false, 1_000);
  expect(timeouts).toEqual([
    "short at 100",
    "late at 250",
    "medium at 500",
    "tied at 500",
    "long at 900",
  ]);
  expect(table.size).toBe(0);
});

test("a request still expires after the one with the earliest deadline has settled", async () => {
  settle(start("alone", 50));
  const earliest = start("earliest", 100);
  start("remaining", 300);
  settle(earliest);
  await scheduler.run(() => false, 1_000);
  expect(timeouts).toEqual(["remaining at 300"]);
});
