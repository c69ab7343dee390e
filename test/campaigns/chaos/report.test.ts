import { expect, test } from "vitest";
import type { Fault } from "./fault.ts";
import { OperationLog, type OperationRecord } from "./history.ts";
import { assignRows, chaosPage } from "./page.ts";
import {
  buildReport,
  byProtocol,
  computeSamples,
  computeWaits,
  exitCodeOf,
  longestWaits,
  missesTarget,
  type RunResult,
  summaryLines,
} from "./report.ts";

const KILL: Fault = { type: "kill", daemon: "osd.1" };
const CUT: Fault = { type: "cutOff", host: 2, forMs: 1_000 };

/** A client writes once per second, with one write taking 12 s. The final read may find nothing. */
function buildRunResult({ isLost = false }: { readonly isLost?: boolean } = {}): RunResult {
  let nowMs = 0;
  const log = new OperationLog(() => nowMs);
  const target = { protocol: "S3", wasSent: true, client: "c", key: "k<1>" } as const;
  for (let count = 0; count < 20; count++) {
    const call = log.invoke();
    nowMs += count === 9 ? 12_000 : 100;
    const operation = { type: "write", value: `w${count}` } as const;
    log.complete(call, { ...target, method: "put", operation, outcome: { type: "written" } });
    nowMs += 900;
  }
  const value = isLost ? undefined : "w19";
  const outcome = { type: "read", value } as const;
  log.complete(log.invoke(), { ...target, method: "audit", operation: { type: "read" }, outcome });
  return {
    seed: 7,
    durationMs: 30_000,
    endMs: nowMs,
    healMs: 1_500,
    isAudited: true,
    faults: [
      { fault: CUT, note: undefined, isAlone: true, startMs: 3_000, endMs: 4_000 },
      { fault: KILL, note: undefined, isAlone: true, startMs: 9_000, endMs: 9_000 },
    ],
    records: log.records,
    problems: [],
    failures: { ECONNRESET: 3 },
    health: [{ atMs: 0, why: undefined }],
  };
}

test("a run without anomalies exits with 0 and reports waits by fault kind", () => {
  const report = buildReport(buildRunResult());
  expect(exitCodeOf(report)).toBe(0);
  expect(report.operations).toEqual({
    S3: 21,
    Swift: 0,
    NBD: 0,
    iSCSI: 0,
    NFS: 0,
    NFSv4: 0,
    znodes: 0,
    unanswered: 0,
  });
  expect(report.kinds.map(({ kind, waitsMs }) => [kind, waitsMs?.S3])).toEqual([
    ["cut off a host", 100],
    ["kill -9 an OSD", 12_000],
  ]);
  const text = summaryLines(report).join("\n");
  expect(text).toMatch(/kill -9 an OSD +12\.0 s .*over the target/);
  expect(text).toContain("HEALTH_OK 1.5 s after the last fault");
});

test("overlapping faults are excluded from the waits by kind", () => {
  const { faults, ...history } = buildRunResult();
  const overlapping = faults.map((fault, index) => ({ ...fault, isAlone: index === 0 }));
  const { kinds } = buildReport({ ...history, faults: overlapping });
  expect(kinds.map(({ waitsMs }) => waitsMs?.S3)).toEqual([100, undefined]);
});

test("the wait target also applies to znodes", () => {
  const { records, ...history } = buildRunResult();
  const report = buildReport({
    ...history,
    records: records.map((record) => ({ ...record, protocol: "znodes" })),
  });
  expect(summaryLines(report).at(-1)).toContain("A client waited 12.0 s");
});

test("a lost write exits with 1 and is described in the summary", () => {
  const report = buildReport(buildRunResult({ isLost: true }));
  expect(exitCodeOf(report)).toBe(1);
  expect(report.counts).toMatchObject({ "lost write": 1, "stale read": 0 });
  expect(summaryLines(report).join("\n")).toMatch(/lost write: S3 k<1> at .* s\n/);
});

test.each([
  ["Swift", 1],
  ["NFS", 0],
] as const)("a key that S3 wrote and %s does not find exits with %i", (protocol, exitCode) => {
  const result = buildRunResult({ isLost: true });
  const records = result.records.map((each) =>
    each.method === "audit" ? { ...each, protocol } : each,
  );
  expect(exitCodeOf(buildReport({ ...result, records }))).toBe(exitCode);
});

test("a problem outside the history exits with 1 and is reported", () => {
  const report = buildReport({ ...buildRunResult(), problems: ["inode <7> is orphaned"] });
  expect(exitCodeOf(report)).toBe(1);
  expect(summaryLines(report)).toContain("inode <7> is orphaned");
  expect(chaosPage(report)).toContain("inode &lt;7> is orphaned");
});

test("a failure to recover exits with 4", () => {
  expect(exitCodeOf(buildReport({ ...buildRunResult(), healMs: undefined }))).toBe(4);
  expect(exitCodeOf(buildReport({ ...buildRunResult(), isAudited: false }))).toBe(4);
});

test("a failed fault injection exits with 3 and is reported at the end", () => {
  const { faults, ...history } = buildRunResult();
  const [cut, kill] = faults;
  if (cut === undefined || kill === undefined) throw new Error("expected two faults");
  const report = buildReport({ ...history, faults: [{ ...cut, failure: "no <ip>" }, kill] });
  expect(exitCodeOf(report)).toBe(3);
  const last = summaryLines(report).slice(-2);
  expect(last).toEqual([
    expect.stringMatching(/^Fault injection failed: cut off .* \(no <ip>\)\.$/),
    `A client waited 12.0 s for a write to S3 after "kill -9 an OSD"; the target is 10.0 s.`,
  ]);
  const page = chaosPage(report);
  expect(page).toContain("fault injection failed");
  expect(page).toContain("(no &lt;ip>).");
  expect(page).toContain("A client waited 12.0 s");
});

test("the page is self-contained and escapes key names", () => {
  const page = chaosPage(buildReport(buildRunResult({ isLost: true })));
  expect(page).not.toMatch(/<script|<link|src=|url\(|https?:/);
  expect(page).toContain("lost write: S3 k&lt;1> at");
  expect(page).not.toMatch(/NaN|undefined|Infinity/);
});

test("overlapping fault labels go on separate rows", () => {
  const { faults } = buildReport(buildRunResult());
  const [first, second] = faults;
  if (first === undefined || second === undefined) throw new Error("expected two faults");
  expect(assignRows([first, second], (atMs) => atMs / 10)).toEqual([0, 0]);
  expect(assignRows([first, second], (atMs) => atMs / 1_000)).toEqual([0, 1]);
});

test.each(["one-way loss", "drop inbound data"])("the wait target for %s is 15 s", (kind) => {
  const isLate = (waitMs: number) =>
    missesTarget({ kind, count: 1, waitsMs: byProtocol(() => waitMs) });
  expect([isLate(15_000), isLate(15_001)]).toEqual([false, true]);
});

const DONE = { type: "written" } as const;

/** Each tuple is [client, invoked at, completed at, succeeded]. */
function buildHistory(
  ...rows: readonly (readonly [string, number, number, boolean])[]
): readonly OperationRecord[] {
  let nowMs = 0;
  const log = new OperationLog(() => nowMs);
  for (const [client, calledMs, returnedMs, hasResponse] of rows) {
    nowMs = calledMs;
    const call = log.invoke();
    nowMs = returnedMs;
    const operation = { type: "write", value: "x" } as const;
    const outcome = hasResponse ? DONE : undefined;
    log.complete(call, {
      protocol: "S3",
      wasSent: true,
      client,
      key: "k",
      method: "put",
      operation,
      outcome,
    });
  }
  return log.records;
}

test("a client waits from its first attempt until one succeeds", () => {
  const records = buildHistory(
    ["a", 0, 10, true],
    ["b", 5, 15, true],
    ["a", 20, 520, false],
    ["a", 600, 700, true],
  );
  expect(computeWaits(records, "S3")).toEqual([
    { startMs: 0, endMs: 10 },
    { startMs: 5, endMs: 15 },
    { startMs: 20, endMs: 700 },
  ]);
  expect(computeWaits(records, "znodes")).toEqual([]);
});

test("a failed read starts a wait, and a failed conditional write does not end it", () => {
  const differences: readonly Partial<OperationRecord>[] = [
    { operation: { type: "read" } },
    { outcome: { type: "compared", swapped: false } },
  ];
  const writes = buildHistory(["a", 0, 500, false], ["a", 500, 510, true], ["a", 510, 900, true]);
  const records = writes.map((record, index) => ({ ...record, ...differences[index] }));
  expect(computeWaits(records, "S3")).toEqual([{ startMs: 0, endMs: 900 }]);
});

test("a client that never succeeds again waits until the end of the run", () => {
  const records = buildHistory(["a", 0, 100, false], ["b", 800, 900, true]);
  expect(computeWaits(records, "S3")).toContainEqual({ startMs: 0, endMs: 900 });
});

test("audit reads do not count as waits", () => {
  const records = buildHistory(["a", 0, 100, false], ["a", 200, 900, true]);
  const audit = records.map((record): OperationRecord => ({ ...record, method: "audit" }));
  expect(computeWaits(audit, "S3")).toEqual([]);
});

test("waits are attributed to the interval between two faults", () => {
  const spans = [
    { startMs: 90, endMs: 400 },
    { startMs: 210, endMs: 250 },
  ];
  expect(longestWaits(spans, [100, 200, 500])).toEqual([100, 200, 0]);
});

test("samples report throughput and latency per interval", () => {
  const records = buildHistory(["a", 0, 10, true], ["b", 0, 30, true], ["a", 900, 2_100, false]);
  expect(computeSamples(records, "S3", 1_000)).toEqual([
    { atMs: 0, answered: 2, failed: 0, medianMs: 30, slowestMs: 30 },
    { atMs: 1_000, answered: 0, failed: 0, medianMs: 0, slowestMs: 0 },
    { atMs: 2_000, answered: 0, failed: 1, medianMs: 0, slowestMs: 0 },
  ]);
});
