/**
 * Whether what clients were told can be true. The history of each key must be linearizable (test/sim/checker): that is all that is
 * promised, and every broken promise shows there. For a key whose history is not, the judge looks for the first answer that cannot be
 * explained by what was asked before it, and names the kind of lie that it is.
 *
 * Only what had no answer is in doubt: it may have happened within some minutes, or never.
 */
import { present } from "../../cluster/base/assert.ts";
import { checkLinearizable, History, registerModel } from "../sim/checker/linearizability.ts";
import { type Act, hasWritten, isWrite, type StoreName } from "./act-log.ts";

/** Histories that can be explained need some per operation. */
const CONFIGURATIONS_MAX = 200_000;
/** A gateway gives an operation up after two minutes, and may have stood still before. */
const DOUBT_MS_MAX = 300_000;

export const FINDING_KINDS = [
  "lost write",
  "resurrected delete",
  "stale read",
  "torn read",
  "wrong winner",
  "wrong listing",
  "undecided",
] as const;
export type FindingKind = (typeof FINDING_KINDS)[number];

export interface Finding {
  readonly kind: FindingKind;
  readonly store: StoreName;
  readonly key: string;
  /** When the answer came. */
  readonly atMs: number;
  readonly explanation: string;
  /** All that happened to the key. */
  readonly acts: readonly Act[];
}

/** In their order in time, and at most one for each key: what follows on a lie proves nothing. */
export function judge(acts: readonly Act[]): Finding[] {
  const keys = new Map<string, Act[]>();
  for (const act of acts) {
    if (!act.hasLeft) continue;
    const name = `${act.store} ${act.key}`;
    const group = keys.get(name);
    if (group === undefined) keys.set(name, [act]);
    else group.push(act);
  }
  const findings = [...keys.values()].flatMap((group) => judgeKey(group) ?? []);
  return findings.toSorted((one, other) => one.atMs - other.atMs);
}

function judgeKey(acts: readonly Act[]): Finding | undefined {
  const verdict = verdictAt(acts, Number.POSITIVE_INFINITY);
  if (verdict.ok) return lateChange(acts);
  const answered = acts
    .filter(({ outcome }) => outcome !== undefined)
    .toSorted((one, other) => one.returnedAt - other.returnedAt);
  const last = present(answered.at(-1), "an answer, as without one nothing can be wrong");
  const { store, key } = last;
  const { explanation } = verdict;
  if (verdict.code === "UNDECIDED") {
    return { kind: "undecided", store, key, atMs: last.returnedMs, explanation, acts };
  }
  const liar = firstLie(acts, answered);
  return { kind: kindOf(liar, acts), store, key, atMs: liar.returnedMs, explanation, acts };
}

/**
 * In a linearizable history a write without an answer may happen at any time. But one that shows long after the last write of its key
 * was brought back by somebody who should have dropped it, in place of what was acknowledged.
 */
function lateChange(acts: readonly Act[]): Finding | undefined {
  const lastWriteMs = Math.max(...acts.filter(isWrite).map(({ returnedMs }) => returnedMs));
  const [first, ...later] = acts.flatMap(({ outcome, ...act }) =>
    outcome?.type === "read" && act.calledMs > lastWriteMs + DOUBT_MS_MAX
      ? { ...act, value: outcome.value ?? "nothing" }
      : [],
  );
  const other = later.find(({ value }) => value !== first?.value);
  if (other === undefined) return undefined;
  const { store, key, returnedMs: atMs, value } = other;
  const explanation = `Minutes after anybody wrote, ${first?.value} was read, and later ${value}.`;
  return { kind: "lost write", store, key, atMs, explanation, acts };
}

/** Every beginning of a history that can be explained can be, too: so the first answer too many is found by halving. */
function firstLie(acts: readonly Act[], answered: readonly Act[]): Act {
  let [explained, unexplained] = [-1, answered.length - 1];
  while (unexplained - explained > 1) {
    const middle = (explained + unexplained) >> 1;
    if (verdictAt(acts, present(answered[middle], "an answer").returnedAt).ok) explained = middle;
    else unexplained = middle;
  }
  return present(answered[unexplained], "the first lie");
}

/** Of what was known then: what had not been answered yet is in doubt. */
function verdictAt(acts: readonly Act[], endAt: number): ReturnType<typeof checkLinearizable> {
  const events = acts.flatMap((act) => [
    { at: act.calledAt, act, isReturn: false },
    ...(act.outcome === undefined ? [] : [{ at: act.returnedAt, act, isReturn: true }]),
  ]);
  const history = new History<Act["operation"], NonNullable<Act["outcome"]>>();
  const ids = new Map<Act, number>();
  for (const { at, act, isReturn } of events.toSorted((one, other) => one.at - other.at)) {
    if (at > endAt) break;
    if (!isReturn) ids.set(act, history.invoke(act));
    else history.complete(present(ids.get(act), "a call"), present(act.outcome, "an answer"));
  }
  return checkLinearizable(history, registerModel, CONFIGURATIONS_MAX);
}

function kindOf({ manner, outcome, calledAt }: Act, acts: readonly Act[]): FindingKind {
  if (outcome?.type !== "read") return "wrong winner";
  const { value } = outcome;
  if (value !== undefined && !acts.some((act) => writtenBy(act) === value)) return "torn read";
  if (manner === "list") return "wrong listing";
  if (value === undefined) return "lost write";
  const thereAt = Math.min(
    ...acts.filter((act) => isProofOf(act, value)).map(({ returnedAt }) => returnedAt),
  );
  const isDeleted = acts.some(
    (act) =>
      act.operation.type === "write" &&
      act.operation.value === undefined &&
      act.outcome !== undefined &&
      act.calledAt > thereAt &&
      act.returnedAt < calledAt,
  );
  if (isDeleted) return "resurrected delete";
  // Nobody writes any more, so what should be there will not come.
  return manner === "audit" ? "lost write" : "stale read";
}

/** What it writes. */
function writtenBy({ operation }: Act): string | number | undefined {
  return operation.type === "read" ? undefined : operation.value;
}

/** Whether the value was there when this was answered. */
function isProofOf(act: Act, value: string | number): boolean {
  const { outcome } = act;
  if (outcome?.type === "read") return outcome.value === value;
  return writtenBy(act) === value && hasWritten(act);
}
