import { expect, test } from "vitest";
import {
  rateBackup,
  rateBucket,
  readProtection,
  sumRestoreBytes,
} from "../../../admin/backup/status.ts";
import { parseSeriesName } from "../../../admin/backup/subjects.ts";
import type { OperationContext } from "../../../admin/core/context.ts";
import { seriesToTarget } from "../../../admin/view/protection.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { storedReplication } from "../../../gateway/store/bucket-replication.ts";

const NOW_MS = 10_000_000;

test.each([
  ["protected", 5, "", {}],
  ["partial", 5, "a/", {}],
  ["protected", 70, "", { versions: 1, oldestMs: NOW_MS - 70 }],
  ["behind", NOW_MS - 9, "", { versions: 1, oldestMs: 9 }],
  ["behind", 5, "", { failed: 1 }],
  ["behind", 5, "", { problem: { message: "refused", sinceMs: 0 } }],
  ["behind", undefined, "", { isBackfilling: true, backfilledAtMs: undefined }],
  ["behind", undefined, "", { versions: 1, oldestMs: NOW_MS - 70, backfilledAtMs: NOW_MS - 60 }],
  ["unknown", undefined, "", { epoch: 6 }],
  ["unknown", undefined, "", { checkedAtMs: 9 }],
])("a bucket is %s with the age %s for the prefix %j and %j", (state, ageMs, prefix, fields) => {
  const rules = [{ prefix, tags: [], copiesDeleteMarkers: true }];
  const target = { remote: { id: "1", name: "vault" }, bucket: "photos", isByOperator: true };
  const setting = encode(storedReplication, { ...target, epoch: 7, rules, document: EMPTY_BYTES });
  const counts = { versions: 0, bytes: 0, failed: 0, failures: [], isBackfilling: false };
  const report = { epoch: 7, checkedAtMs: NOW_MS - 5, backfilledAtMs: 1, ...counts, ...fields };
  const rating = rateBucket({ settings: new Map([["replication", setting]]) }, report, NOW_MS);
  expect([rating.state, rating.ageMs]).toEqual([state, ageMs]);
});

test.each([
  ["protected", { newestMs: NOW_MS - 150, provenMs: NOW_MS }, true],
  ["behind", { newestMs: NOW_MS - 201 }, true],
  ["behind", { newestMs: NOW_MS, error: "incomplete" }, true],
  ["behind", { newestMs: NOW_MS + 201 }, true],
  ["pending", {}, true],
  ["pending", { newestMs: NOW_MS }, true],
  ["behind", { newestMs: NOW_MS, provenMs: NOW_MS - 201 }, true],
  ["unprotected", { error: "refused" }, true],
  ["excluded", { newestMs: NOW_MS, exclusion: "it is a replica" }, true],
  ["unprotected", { newestMs: NOW_MS }, false],
])("a backup is %s for %j if saving the key is %s", (state, outcome, isKeySaved) => {
  const schedule = {
    target: "vault/backups",
    intervalMs: 100,
    keepMs: 900,
    verifyMs: 0,
    excluded: [],
    isKeySaved,
  };
  expect(rateBackup(outcome, schedule, NOW_MS).state).toBe(state);
});

test("a restore needs each shared series once, and an unknown size is not zero", () => {
  const resultOf = (ownBytes: number, shared: number) => {
    const space = { ownBytes, shared: new Map([["template", shared]]) };
    return { repositoryId: "", newestMs: 1, space };
  };
  const results = [resultOf(1, 90), resultOf(2, 100), resultOf(4, 80), { repositoryId: "" }];
  expect(sumRestoreBytes(results)).toBe(107);
  expect(sumRestoreBytes([...results, { repositoryId: "", newestMs: 1 }])).toBeUndefined();
});

test("a status that times out is an error, and not a cluster without backups", async () => {
  const hang = () => new Promise(() => {});
  const client = { clock: realClock, sync: hang, getData: hang };
  const view = await readProtection(
    { session: { client }, clock: realClock } as unknown as OperationContext,
    1,
  );
  expect(view.error).toBeDefined();
  expect(view.groups.map(({ items }) => items[0]?.state)).toEqual(Array(4).fill("unknown"));
});

test.each(["s3://photos", "volume:web", "fs:shared"])("shows %s as it was entered", (target) => {
  expect(seriesToTarget(parseSeriesName(target).series)).toBe(target);
});
