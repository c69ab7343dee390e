import { expect, test } from "vitest";
import { ActLog } from "./act-log.ts";
import type { Fault } from "./fault.ts";
import { chaosPage } from "./page.ts";
import { exitCodeOf, type History, isTooLong, reportOf, summaryLines } from "./report.ts";
import { clockOf, lanesOf } from "./timeline.ts";

const KILL: Fault = { type: "kill", daemon: "osd.1" };
const CUT: Fault = { type: "cutOff", host: 2, forMs: 1_000 };

/** A client writes every second and once waits for 12 seconds; somebody reads what it wrote, or nothing. */
function historyOf({ isLost = false }: { readonly isLost?: boolean } = {}): History {
  let nowMs = 0;
  const log = new ActLog(() => nowMs);
  const place = { store: "s3", hasLeft: true, client: "c", key: "k<1>" } as const;
  for (let count = 0; count < 20; count++) {
    const call = log.called();
    nowMs += count === 9 ? 12_000 : 100;
    const operation = { type: "write", value: `w${count}` } as const;
    log.returned(call, { ...place, manner: "put", operation, outcome: { type: "written" } });
    nowMs += 900;
  }
  const value = isLost ? undefined : "w19";
  const outcome = { type: "read", value } as const;
  log.returned(log.called(), { ...place, manner: "audit", operation: { type: "read" }, outcome });
  return {
    ...{ seed: 7, durationMs: 30_000, endMs: nowMs, healMs: 1_500, isAudited: true },
    faults: [
      { fault: CUT, note: undefined, isAlone: true, startMs: 3_000, endMs: 4_000 },
      { fault: KILL, note: undefined, isAlone: true, startMs: 9_000, endMs: 9_000 },
    ],
    acts: log.acts,
    failures: { ECONNRESET: 3 },
    health: [{ atMs: 0, why: undefined }],
  };
}

test("a run in which nothing was lost is good, and says how long clients waited for what", () => {
  const report = reportOf(historyOf());
  expect(exitCodeOf(report)).toBe(0);
  expect(report.operations).toEqual({ s3: 21, znodes: 0, unanswered: 0 });
  expect(report.kinds.map(({ kind, s3WaitMs }) => [kind, s3WaitMs])).toEqual([
    ["cut off a host", 100],
    ["kill -9 an OSD", 12_000],
  ]);
  const text = summaryLines(report).join("\n");
  expect(text).toMatch(/kill -9 an OSD +12\.0 s .*over the target/);
  expect(text).toContain("HEALTH_OK 1.5 s after the last fault");
});

test("a fault on top of another one is no measure of its kind; the first one is, until then", () => {
  const { faults, ...history } = historyOf();
  const together = faults.map((fault, index) => ({ ...fault, isAlone: index === 0 }));
  const { kinds } = reportOf({ ...history, faults: together });
  expect(kinds.map(({ s3WaitMs }) => s3WaitMs)).toEqual([100, undefined]);
});

test("znodes are held to the target, too", () => {
  const { acts, ...history } = historyOf();
  const report = reportOf({ ...history, acts: acts.map((act) => ({ ...act, store: "znodes" })) });
  expect(summaryLines(report).at(-1)).toContain("A client waited 12.0 s");
});

test("one that lost something is not, and shows what", () => {
  const report = reportOf(historyOf({ isLost: true }));
  expect(exitCodeOf(report)).toBe(1);
  expect(report.counts).toMatchObject({ "lost write": 1, "stale read": 0 });
  expect(summaryLines(report).join("\n")).toMatch(/lost write: s3 k<1> at .* s\n/);
});

test("one that did not get well is not, either", () => {
  expect(exitCodeOf(reportOf({ ...historyOf(), healMs: undefined }))).toBe(4);
  expect(exitCodeOf(reportOf({ ...historyOf(), isAudited: false }))).toBe(4);
});

test("one in which a fault could not be done has shown nothing, and says so last", () => {
  const { faults, ...history } = historyOf();
  const [cut, kill] = faults;
  if (cut === undefined || kill === undefined) throw new Error("two faults");
  const report = reportOf({ ...history, faults: [{ ...cut, failure: "no <ip>" }, kill] });
  expect(exitCodeOf(report)).toBe(3);
  const last = summaryLines(report).slice(-2);
  expect(last).toEqual([
    expect.stringMatching(/^This fault could not be done: cut off .* \(no <ip>\)\.$/),
    `A client waited 12.0 s for a write after "kill -9 an OSD"; the target is 10.0 s.`,
  ]);
  const page = chaosPage(report);
  expect(page).toContain("not all harm could be done");
  expect(page).toContain("(no &lt;ip>).");
  expect(page).toContain("A client waited 12.0 s");
});

test("the page needs nothing else, and takes names for text", () => {
  const page = chaosPage(reportOf(historyOf({ isLost: true })));
  expect(page).not.toMatch(/<script|<link|src=|url\(|https?:/);
  expect(page).toContain("lost write: s3 k&lt;1> at");
  expect(page).not.toMatch(/NaN|undefined|Infinity/);
});

test("names of faults do not stand on each other", () => {
  const { faults } = reportOf(historyOf());
  const [first, second] = faults;
  if (first === undefined || second === undefined) throw new Error("two faults");
  expect(lanesOf([first, second], (atMs) => atMs / 10)).toEqual([0, 0]);
  expect(lanesOf([first, second], (atMs) => atMs / 1_000)).toEqual([0, 1]);
});

test.each([
  [0, "0:00"],
  [83_500, "1:23"],
  [3_600_000, "60:00"],
])("%i ms is %s", (ms, text) => {
  expect(clockOf(ms)).toBe(text);
});

test.each(["one-way loss", "drop inbound data"])("%s is held to 15 s", (kind) => {
  const isLate = (s3WaitMs: number) => isTooLong({ kind, count: 1, s3WaitMs, znodeWaitMs: 0 });
  expect([isLate(15_000), isLate(15_001)]).toEqual([false, true]);
});
