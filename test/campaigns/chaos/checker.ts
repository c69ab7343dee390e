/**
 * Checks that the history of each key is linearizable, using test/sim/checker. For a key that
 * fails, it finds the first response that no linearization explains and classifies the anomaly.
 *
 * An operation without a response may take effect within a few minutes, or never.
 */

import { assertDefined } from "../../../cluster/base/assert.ts";
import {
  checkLinearizable,
  History,
  type RegisterOperation,
  type RegisterOutcome,
  registerModel,
  type Verdict,
} from "../../sim/checker/linearizability.ts";
import { hasWritten, isWrite, type OperationRecord, type Protocol } from "./history.ts";

/** Valid histories need only a few configurations per operation. */
const MAX_CONFIGURATIONS = 200_000;
/**
 * How late an unknown write may take effect. A gateway retries for two minutes, and may also be
 * paused.
 */
const MAX_UNKNOWN_WRITE_DELAY_MS = 300_000;

export const ANOMALY_KINDS = [
  "lost write",
  "resurrected delete",
  "stale read",
  "torn read",
  // A conditional write succeeded or failed when it should not have.
  "wrong winner",
  "wrong listing",
  "undecided",
] as const;
export type AnomalyKind = (typeof ANOMALY_KINDS)[number];

export interface Anomaly {
  readonly kind: AnomalyKind;
  readonly protocol: Protocol;
  readonly key: string;
  /** When the offending response arrived. */
  readonly atMs: number;
  readonly explanation: string;
  /** All operations on the key. */
  readonly records: readonly OperationRecord[];
}

/**
 * Returns the anomalies in time order, at most one per key, since later ones may be consequences of
 * the first.
 */
export function findAnomalies(records: readonly OperationRecord[]): Anomaly[] {
  const sentRecords = records.filter(({ wasSent }) => wasSent);
  // Swift and S3 clients share their objects.
  const groups = Map.groupBy(
    sentRecords,
    ({ protocol, key }) => `${protocol === "Swift" ? "S3" : protocol} ${key}`,
  );
  const findings = [...groups.values()].flatMap((group) => checkKey(group) ?? []);
  return findings.toSorted((one, other) => one.atMs - other.atMs);
}

function checkKey(records: readonly OperationRecord[]): Anomaly | undefined {
  const verdict = checkPrefix(records, Number.POSITIVE_INFINITY);
  if (verdict.ok) return findLateWrite(records);
  const completed = records
    .filter(({ outcome }) => outcome !== undefined)
    .toSorted((one, other) => one.returnedAt - other.returnedAt);
  const last = assertDefined(completed.at(-1), "the last response of an invalid history");
  const { protocol, key } = last;
  const { explanation } = verdict;
  if (verdict.code === "UNDECIDED") {
    return { kind: "undecided", protocol, key, atMs: last.returnedMs, explanation, records };
  }
  const invalid = findFirstInvalid(records, completed);
  return {
    kind: classify(invalid, records),
    protocol: invalid.protocol,
    key,
    atMs: invalid.returnedMs,
    explanation,
    records,
  };
}

/**
 * Linearizability lets an unknown write take effect at any time. One that appears long after the
 * key's last write, however, is a stale write that has been resurrected over an acknowledged one.
 */
function findLateWrite(records: readonly OperationRecord[]): Anomaly | undefined {
  const lastWriteAtMs = Math.max(...records.filter(isWrite).map(({ returnedMs }) => returnedMs));
  const [first, ...later] = records.flatMap(({ outcome, ...record }) =>
    outcome?.type === "read" && record.calledMs > lastWriteAtMs + MAX_UNKNOWN_WRITE_DELAY_MS
      ? { ...record, value: outcome.value ?? "nothing" }
      : [],
  );
  const other = later.find(({ value }) => value !== first?.value);
  if (other === undefined) return undefined;
  const { protocol, key, returnedMs: atMs, value } = other;
  const explanation = `Minutes after the last write, reads returned ${first?.value} and then ${value}.`;
  return { kind: "lost write", protocol, key, atMs, explanation, records };
}

/** Linearizability is prefix-closed, so a binary search finds the first invalid response. */
function findFirstInvalid(
  records: readonly OperationRecord[],
  completed: readonly OperationRecord[],
): OperationRecord {
  let [lastValid, firstInvalid] = [-1, completed.length - 1];
  while (firstInvalid - lastValid > 1) {
    const middle = (lastValid + firstInvalid) >> 1;
    if (checkPrefix(records, assertDefined(completed[middle], "a response").returnedAt).ok)
      lastValid = middle;
    else firstInvalid = middle;
  }
  return assertDefined(completed[firstInvalid], "the first invalid response");
}

/** Checks the history up to `endAt`. Operations still pending at that point count as unknown. */
function checkPrefix(records: readonly OperationRecord[], endAt: number): Verdict {
  const events = records.flatMap((record) => [
    { at: record.calledAt, record, isReturn: false },
    ...(record.outcome === undefined ? [] : [{ at: record.returnedAt, record, isReturn: true }]),
  ]);
  const history = new History<RegisterOperation, RegisterOutcome>();
  const ids = new Map<OperationRecord, number>();
  for (const { at, record, isReturn } of events.toSorted((one, other) => one.at - other.at)) {
    if (at > endAt) break;
    if (!isReturn) ids.set(record, history.invoke(record));
    else
      history.complete(
        assertDefined(ids.get(record), "a call"),
        assertDefined(record.outcome, "a response"),
      );
  }
  return checkLinearizable(history, registerModel, MAX_CONFIGURATIONS);
}

function classify(
  { method, outcome, calledAt }: OperationRecord,
  records: readonly OperationRecord[],
): AnomalyKind {
  if (outcome?.type !== "read") return "wrong winner";
  const { value } = outcome;
  if (value !== undefined && !records.some((record) => writtenBy(record) === value))
    return "torn read";
  if (method === "list") return "wrong listing";
  if (value === undefined) return "lost write";
  const presentAt = Math.min(
    ...records.filter((record) => provesValue(record, value)).map(({ returnedAt }) => returnedAt),
  );
  const isDeleted = records.some(
    (record) =>
      record.operation.type === "write" &&
      record.operation.value === undefined &&
      record.outcome !== undefined &&
      record.calledAt > presentAt &&
      record.returnedAt < calledAt,
  );
  if (isDeleted) return "resurrected delete";
  // Writes have ended by the audit, so an old value is permanent.
  return method === "audit" ? "lost write" : "stale read";
}

function writtenBy({ operation }: OperationRecord): string | number | undefined {
  return operation.type === "read" ? undefined : operation.value;
}

/** Whether this operation proves that the key had held `value` by the time it completed. */
function provesValue(record: OperationRecord, value: string | number): boolean {
  const { outcome } = record;
  if (outcome?.type === "read") return outcome.value === value;
  return writtenBy(record) === value && hasWritten(record);
}
