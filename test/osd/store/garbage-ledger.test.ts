import { expect, test } from "vitest";
import { openSealedStore } from "../../../cluster/kv/checksummed-store.ts";
import { MemoryStore } from "../../../cluster/kv/memory-store.ts";
import { GarbageLedger } from "../../../osd/store/garbage-ledger.ts";
import { EXTENT_BYTES } from "../../../osd/store/object-data.ts";

const ALL = { first: 0, end: 1_024 };
const NUMBERING = { nextExtent: ALL.end, orphans: [] };
const openMeta = () => openSealedStore(new MemoryStore(), { name: "meta", remedy: "none" });

test("keeps deletes recorded during a measurement, also across a restart", async () => {
  const meta = await openMeta();
  const ledger = await GarbageLedger.open(meta, NUMBERING);
  await ledger.recordDeleted([1, 130, 131, 300]);
  const estimates = ledger.entriesIn(ALL);
  await ledger.recordDeleted([132]);
  await ledger.replace(estimates, [0, 7]);
  for (const each of [ledger, await GarbageLedger.open(meta, NUMBERING)]) {
    expect(Object.fromEntries(each.entriesIn(ALL))).toEqual({ 0: 7, 128: EXTENT_BYTES });
    expect(each.totalBytes).toBe(EXTENT_BYTES + 7);
  }
});

test("resumes the audit after a restart and records the orphans of a crash", async () => {
  const meta = await openMeta();
  const before = await GarbageLedger.open(meta, NUMBERING);
  expect(before.auditEnd).toBe(ALL.end);
  await before.setAuditEnd(512);
  const after = await GarbageLedger.open(meta, {
    ...NUMBERING,
    orphans: [{ first: 127, end: 129 }],
  });
  expect([after.auditEnd, after.takeDue(), after.takeDue()]).toEqual([512, [128, 0], []]);
});
