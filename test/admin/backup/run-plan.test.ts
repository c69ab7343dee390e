import { expect, test } from "vitest";
import {
  mayQueue,
  needsBackup,
  planInventory,
  planStateBackup,
  type RoundFacts,
  type ScheduleFacts,
  type StateFacts,
} from "../../../admin/backup/run-plan.ts";
import { type RoundTask, RunQueue } from "../../../admin/backup/run-queue.ts";
import { STATE } from "../../../admin/repository/series.ts";

const createSubject = (name: string) => ({
  id: `${name}-id`,
  name,
  subject: { createdMs: 20, shared: [`${name}-snapshot`] },
});
const ROUND: RoundFacts = { ...new RunQueue(1).beginRound(), stateMs: 10, isCatchUp: false };

test.each<[string, Partial<RoundFacts>, boolean]>([
  ["is new", {}, true],
  ["the state covers, in a catch-up round", { isCatchUp: true, stateMs: 20 }, true],
  ["is new, in a catch-up round", { isCatchUp: true }, false],
  ["is queued", { queuedIds: new Set(["a-id"]) }, false],
  ["has a queued namesake", { queuedNames: new Set(["a"]) }, false],
  ["is postponed", { postponedIds: new Set(["a-id"]) }, false],
])("whether a round may queue a subject that %s", (_, facts, expected) => {
  expect(mayQueue({ ...ROUND, ...facts }, createSubject("a"))).toBe(expected);
});

const START = { isStateDue: false, queued: [createSubject("a")] };

test.each<[string, Partial<StateFacts>, string]>([
  ["no change", { roundStart: START }, "skip"],
  ["its schedule", { roundStart: { ...START, isStateDue: true } }, "backUp"],
  ["a new subject", { roundStart: START, last: { newestMs: 10, error: "failed" } }, "backUp"],
  ["new keys at the start of a round", { roundStart: START, keyDigest: "new" }, "backUp"],
  ["new keys at the end of a round", { keyDigest: "new" }, "backUp"],
  ["new keys after a failure", { keyDigest: "new", last: { error: "failed" } }, "skip"],
])("plans the state's backup for %s", (_, facts, expected) => {
  const last = { newestMs: 20, keyDigest: "old" };
  expect(planStateBackup({ roundStart: undefined, last, keyDigest: "old", ...facts })).toBe(
    expected,
  );
});

test.each<[string, Partial<ScheduleFacts>, boolean]>([
  ["no backup", { last: undefined }, true],
  ["an old backup", { last: { newestMs: 1 } }, true],
  ["a recent backup", {}, false],
  ["a recent backup, in a manual run", { isManualRun: true }, true],
  ["a backup from this manual run", { isManualRun: true, hasBackupFromThisRun: true }, false],
  ["a failure", { last: { newestMs: 9, error: "failed" } }, true],
  ["a recent retry that stored a backup", { last: { retryBackupMs: 9, error: "failed" } }, false],
  ["an old retry that stored a backup", { last: { retryBackupMs: 1, error: "failed" } }, true],
])("whether a subject with %s needs a backup", (_, facts, expected) => {
  const defaults = { isManualRun: false, hasBackupFromThisRun: false, last: { newestMs: 9 } };
  expect(needsBackup({ ...defaults, isDue: (backupMs) => backupMs < 5, ...facts })).toBe(expected);
});

test("P30: a late subject is postponed once the tasks of the first round have ended", () => {
  const queue = new RunQueue<RoundTask>(1);
  const fields = { kind: "fs", bytes: 1, isFirst: false, isOpen: true } as const;
  const task = { ...createSubject("a"), ...fields, round: queue.beginRound().number };
  queue.add([task]);
  expect(queue.beginRound().postponedIds).toEqual(new Set());
  queue.remove(task);
  expect(queue.beginRound().postponedIds).toEqual(new Set([task.id]));
});

const FACTS = {
  listed: [createSubject("a"), { ...createSubject("excluded"), exclusion: "by the schedule" }],
  previous: new Map([["unlisted", 1]]),
  queued: [createSubject("removed")],
  newestMs: new Map(Object.entries({ [STATE]: 5, "a-id": 6, "excluded-id": 7 })),
};

test("P29: the inventory omits a removed subject, but keeps its series while it is queued", () => {
  const { inventory, cleanup } = planInventory({ ...FACTS, isComplete: true });
  expect(Object.fromEntries(inventory)).toEqual({ [STATE]: 5, a: 6 });
  expect(cleanup).toEqual({
    forgottenIds: ["excluded-id"],
    keptNames: ["a", STATE, "removed"],
    keptShared: ["a-snapshot", "removed-snapshot"],
  });
});

test("an incomplete listing removes nothing", () => {
  const { inventory, cleanup } = planInventory({ ...FACTS, isComplete: false });
  expect(Object.fromEntries(inventory)).toEqual({ [STATE]: 5, a: 6, unlisted: 1 });
  expect(cleanup).toBeUndefined();
});
